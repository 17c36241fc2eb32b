//! Advisor findings about upgrades of SQL definitions.
//!
//! After an upgrade, the leader translates each SQL table into native policies and indexes again,
//! and stores what changed or failed with the translation. This module explains those entries.

use aerodb_ddl::{GeneratedColumn, render_reindex};
use aerodb_engine::StateView;
use aerodb_proto::{Collection, SqlTranslation, SqlUpgradeFinding, SqlUpgradeOutcome};

use super::{AdvisorFinding, AdvisorKind, AdvisorSeverity};

pub(super) fn list_findings(view: &StateView) -> Vec<AdvisorFinding> {
    let mut findings = Vec::new();
    for collection in view.collections() {
        if let Some(translation) =
            collection.sql_table.as_ref().and_then(|it| it.translation.as_ref())
        {
            findings.extend(describe_findings(&collection, translation));
        }
    }
    // The policies of `storage.objects`. Findings about definitions outside tables are here too.
    if let Some(translation) = view.sql_definitions().file_translation.clone() {
        let objects = view.system_collection("_objects").unwrap_or_default();
        findings.extend(describe_findings(&objects, &translation));
    }
    findings
}

fn describe_findings(collection: &Collection, translation: &SqlTranslation) -> Vec<AdvisorFinding> {
    let mut findings = Vec::new();
    for found in &translation.findings {
        let exists = collection.policies.iter().any(|policy| policy.name == found.policy);
        let (kind, severity, detail) = match found.outcome() {
            SqlUpgradeOutcome::Changed => (
                AdvisorKind::PolicyTranslationChanged,
                AdvisorSeverity::Info,
                "An upgrade has translated this SQL policy differently than the earlier release. \
                 If the earlier translation was wrong, clients now get other rows. Check it with \
                 `aerodb policy test`.",
            ),
            SqlUpgradeOutcome::Kept => (
                AdvisorKind::PolicyTranslationKept,
                AdvisorSeverity::Warning,
                "This release cannot translate the SQL policy, so the earlier translation stays in \
                 force. After the next schema change that can affect access, the policy will \
                 admit no rows. Rewrite it with ALTER POLICY.",
            ),
            SqlUpgradeOutcome::Ambiguous if exists => (
                AdvisorKind::PolicyOwnerUnknown,
                AdvisorSeverity::Warning,
                "An earlier release may have generated this policy from SQL. It now counts as a \
                 native policy, which SQL statements do not change. Delete it unless you created \
                 it.",
            ),
            // The operator has since deleted the policy.
            SqlUpgradeOutcome::Ambiguous => continue,
            SqlUpgradeOutcome::Rebound => (
                AdvisorKind::FunctionCallChanged,
                AdvisorSeverity::Warning,
                "One of your functions has the name of a built-in function. Earlier releases \
                 called the built-in one here. As in PostgreSQL, the call now goes to your \
                 function if it accepts the arguments. To call the built-in function, remove the \
                 schema from the call or rename your function.",
            ),
            SqlUpgradeOutcome::Rebuilt => (
                AdvisorKind::IndexTranslationChanged,
                AdvisorSeverity::Info,
                "An upgrade is rebuilding or has rebuilt an index or the references of the table. \
                 Check that its indexes are ready with `aerodb index list`.",
            ),
            SqlUpgradeOutcome::RebuildRefused => (
                AdvisorKind::IndexTranslationChanged,
                AdvisorSeverity::Warning,
                "An upgrade could not rebuild the table's JSON Schema, indexes or references, so \
                 those of the earlier release stay in force. Compare `aerodb index list` with the \
                 table's definition, and drop and create any index that is missing.",
            ),
            SqlUpgradeOutcome::KeysPending => (
                AdvisorKind::UniqueKeyOutdated,
                AdvisorSeverity::Info,
                "An upgrade is converting the keys on intervals, JSON paths and `name` columns to \
                 compare as SQL does. They stay enforced meanwhile.",
            ),
            SqlUpgradeOutcome::KeysKept => (
                AdvisorKind::UniqueKeyOutdated,
                AdvisorSeverity::Warning,
                "The keys on intervals and JSON paths still compare stored values, so '24 hours' \
                 differs from '1 day', and 1 from \"1\". Keys on lower() or upper() of a `name` \
                 column still convert non-ASCII letters.",
            ),
            SqlUpgradeOutcome::ValuesPending => (
                AdvisorKind::GeneratedValueStale,
                AdvisorSeverity::Info,
                "An upgrade is computing outdated values again.",
            ),
            SqlUpgradeOutcome::ValuesStale => (
                AdvisorKind::GeneratedValueStale,
                AdvisorSeverity::Warning,
                "The fix updates the rows, which fires triggers and webhooks, and then repeats \
                 this check. For a large table, run it with `aerodb sql --batched`. Some stored \
                 values may differ from the result of the column's expression.",
            ),
        };
        // For outcomes that are not about a policy, the field `policy` describes the definition.
        let subject = &found.policy;
        let object = match found.outcome() {
            SqlUpgradeOutcome::Rebound => subject.clone(),
            SqlUpgradeOutcome::Rebuilt | SqlUpgradeOutcome::RebuildRefused => {
                format!("{subject} on {}", collection.name)
            }
            SqlUpgradeOutcome::KeysPending | SqlUpgradeOutcome::KeysKept => {
                format!("unique keys on {}", collection.name)
            }
            SqlUpgradeOutcome::ValuesPending => format!("generated columns of {}", collection.name),
            SqlUpgradeOutcome::ValuesStale => format!("column {subject} of {}", collection.name),
            _ => format!("policy {subject:?} on {}", collection.name),
        };
        let is_outside_tables =
            found.outcome() == SqlUpgradeOutcome::Rebound && collection.sql_table.is_none();
        findings.push(AdvisorFinding {
            kind,
            severity,
            object,
            collection: (!is_outside_tables).then(|| collection.name.clone()),
            detail: format!("{detail} {}", found.detail).trim_end().to_owned(),
            sql: render_fix(collection, found),
        });
    }
    findings
}

fn render_fix(collection: &Collection, finding: &SqlUpgradeFinding) -> Option<String> {
    let record = collection.sql_table.as_deref()?;
    let reindex = render_reindex(&collection.name, record)?;
    match finding.outcome() {
        SqlUpgradeOutcome::KeysKept => Some(reindex),
        SqlUpgradeOutcome::ValuesStale => {
            let columns = GeneratedColumn::list(&collection.name, record);
            let column = columns.iter().find(|column| column.name == finding.policy)?;
            Some(format!("{}\n{reindex}", column.render_repair()))
        }
        _ => None,
    }
}
