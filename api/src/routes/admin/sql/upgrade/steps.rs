//! Compares new translations with the policies in force, and divides an upgrade into commands.

use aerodb_ddl::{CollectionPlan, NewTranslation, encode_translation, plan_upgrade};
use aerodb_engine::StateView;
use aerodb_proto::catalog_change::Change;
use aerodb_proto::change_policies::Change as PolicyChange;
use aerodb_proto::{
    ChangeSql, ChangeSqlTable, Policy, SqlTranslation, SqlUpgradeFinding, SqlUpgradeOutcome,
};

use super::super::errors::convert_error;
use super::super::{native, ownership, stored};
use crate::routes::admin::policies::find_collection;
use crate::routes::admin::project::policies;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The size of the tables' SQL from which a command takes no further table.
const BATCH_SOURCE_BYTES_MAX: usize = 64 << 10;

/// One atomic change.
#[derive(Default)]
pub(super) struct UpgradeCommand {
    /// The changes of native policies.
    pub(super) changes: Vec<Change>,
    pub(super) records: ChangeSql,
    /// What to report, with its collection.
    pub(super) findings: Vec<(String, SqlUpgradeFinding)>,
}

pub(super) struct UpgradeStep {
    pub(super) command: UpgradeCommand,
    /// Keeps the policies in force, in case the leader refuses the new ones.
    pub(super) fallback: Option<UpgradeCommand>,
}

impl UpgradeStep {
    /// A table whose policies change has its own step, so that a refusal affects no other.
    fn can_join(&self, next: &Self) -> bool {
        let tables = self.command.records.tables.iter().flat_map(|change| &change.table);
        self.fallback.is_none()
            && next.fallback.is_none()
            && tables.map(|table| table.source.len()).sum::<usize>() < BATCH_SOURCE_BYTES_MAX
    }
}

pub(super) fn plan_steps(state: &ApiState, view: &StateView) -> Result<Vec<UpgradeStep>, Problem> {
    let catalog = stored::read_catalog(view);
    let upgrade = plan_upgrade(&catalog).map_err(|error| convert_error(&error))?;
    let mut steps: Vec<UpgradeStep> = Vec::new();
    for (record, new) in &upgrade.tables {
        let step = plan_step(state, view, new, |translation| {
            let mut table = record.clone();
            table.translation = Some(Box::new(translation));
            let change = ChangeSqlTable {
                collection: new.plan.name.clone(),
                table: Some(table),
                requires_empty: false,
            };
            ChangeSql { tables: vec![change], ..ChangeSql::default() }
        })?;
        match steps.last_mut() {
            Some(last) if last.can_join(&step) => {
                last.command.records.tables.extend(step.command.records.tables);
                last.command.findings.extend(step.command.findings);
            }
            _ => steps.push(step),
        }
    }
    if let Some(files) = &upgrade.files {
        steps.push(plan_step(state, view, files, |translation| {
            let mut definitions = upgrade.definitions.clone();
            definitions.file_translation = Some(Box::new(translation));
            ChangeSql { definitions: Some(definitions), ..ChangeSql::default() }
        })?);
    } else if upgrade.definitions != catalog.definitions {
        let records = ChangeSql { definitions: Some(upgrade.definitions), ..ChangeSql::default() };
        let command = UpgradeCommand { records, ..UpgradeCommand::default() };
        steps.push(UpgradeStep { command, fallback: None });
    }
    Ok(steps)
}

/// The step for one collection. `store` puts a translation into its record.
fn plan_step(
    state: &ApiState,
    view: &StateView,
    new: &NewTranslation,
    store: impl Fn(SqlTranslation) -> ChangeSql,
) -> Result<UpgradeStep, Problem> {
    let name = &new.plan.name;
    let live = find_collection(view, name)?;
    let recorded = ownership::read_recorded(view, name)?;
    let known = &recorded.as_ref().unwrap_or(&new.plan).policies;
    let inferred = ownership::infer_unrecorded(view, name, known)?;
    let (owned, added): (Vec<Policy>, Vec<Policy>) =
        live.policies.iter().cloned().partition(|policy| {
            inferred.former.contains(&policy.name)
                || known.iter().any(|it| it["name"] == policy.name)
        });
    let build = |plan: &CollectionPlan, mut findings: Vec<SqlUpgradeFinding>| {
        findings.extend(list_findings(SqlUpgradeOutcome::Ambiguous, &inferred.ambiguous));
        UpgradeCommand {
            changes: Vec::new(),
            records: store(encode_translation(plan, findings.clone())),
            findings: findings.into_iter().map(|found| (name.clone(), found)).collect(),
        }
    };
    let in_force = policies::file(&owned)?.as_array().cloned().unwrap_or_default();
    let kept = CollectionPlan { policies: in_force, ..new.plan.clone() };
    let keep = |causes: &[String]| build(&kept, list_findings(SqlUpgradeOutcome::Kept, causes));
    let merged = new.merge(&kept.policies);
    let wanted = native::add_policies(policies::file(&added)?, &merged.policies);
    let Ok(wanted) = wanted.and_then(|file| policies::read(&file, state)) else {
        let names = merged.policies.iter().filter_map(|policy| policy["name"].as_str());
        let names: Vec<_> = names.map(str::to_owned).collect();
        return Ok(UpgradeStep { command: keep(&names), fallback: None });
    };
    let changes = policies::changes(name, &live.policies, &wanted)?;
    let changed: Vec<_> = changes.iter().filter_map(name_changed_policy).collect();
    let mut findings = list_findings(SqlUpgradeOutcome::Changed, &changed);
    findings.extend(list_findings(SqlUpgradeOutcome::Kept, &new.untranslated));
    let command = build(&merged, findings);
    let fallback = (!changes.is_empty()).then(|| keep(&changed));
    Ok(UpgradeStep { command: UpgradeCommand { changes, ..command }, fallback })
}

fn list_findings(outcome: SqlUpgradeOutcome, policies: &[String]) -> Vec<SqlUpgradeFinding> {
    let describe =
        |policy: &String| SqlUpgradeFinding { outcome: outcome.into(), policy: policy.clone() };
    policies.iter().map(describe).collect()
}

fn name_changed_policy(change: &Change) -> Option<String> {
    let Change::ChangePolicies(change) = change else { return None };
    match &change.change {
        Some(PolicyChange::Put(policy)) => Some(policy.name.clone()),
        Some(PolicyChange::Drop(name)) => Some(name.clone()),
        _ => None,
    }
}
