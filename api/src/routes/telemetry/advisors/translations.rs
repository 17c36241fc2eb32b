//! What an upgrade has found when it translated the SQL definitions again.

use aerodb_engine::StateView;
use aerodb_proto::{Collection, SqlTranslation, SqlUpgradeOutcome};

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
    if let Some(translation) = view.sql_definitions().file_translation {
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
                "This release cannot translate this SQL policy, so it keeps the translation \
                 of the earlier release. After a change that can affect access, this one admits \
                 no rows. Replace it with ALTER POLICY.",
            ),
            SqlUpgradeOutcome::Ambiguous if exists => (
                AdvisorKind::PolicyOwnerUnknown,
                AdvisorSeverity::Warning,
                "An earlier release may have generated this policy from SQL. It now counts as a \
                 native policy, which SQL statements do not change. Delete it unless you created \
                 it.",
            ),
            SqlUpgradeOutcome::Ambiguous => continue,
            SqlUpgradeOutcome::Rebound => (
                AdvisorKind::FunctionCallChanged,
                AdvisorSeverity::Warning,
                "If your function accepts these arguments, this now calls it, as PostgreSQL \
                 does. Earlier releases called the built-in function of that name. To keep that, \
                 remove the schema from the call. Otherwise, rename your function.",
            ),
            SqlUpgradeOutcome::Rebuilt => (
                AdvisorKind::IndexTranslationChanged,
                AdvisorSeverity::Info,
                "An upgrade has translated this differently than the earlier release. Check that \
                 the table's indexes are ready with `aerodb index list`.",
            ),
        };
        let (object, is_shared) = match found.outcome() {
            SqlUpgradeOutcome::Rebound => (found.policy.clone(), collection.sql_table.is_none()),
            SqlUpgradeOutcome::Rebuilt => {
                (format!("{} on {}", found.policy, collection.name), false)
            }
            _ => (format!("policy {:?} on {}", found.policy, collection.name), false),
        };
        findings.push(AdvisorFinding {
            kind,
            severity,
            object,
            collection: (!is_shared).then(|| collection.name.clone()),
            detail: detail.to_owned(),
            sql: None,
        });
    }
    findings
}
