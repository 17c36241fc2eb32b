//! Compares new translations with those in force, and divides an upgrade into commands.

use aerodb_ddl::{NewTranslation, encode_translation, plan_upgrade};
use aerodb_engine::StateView;
use aerodb_proto::catalog_change::Change;
use aerodb_proto::change_policies::Change as PolicyChange;
use aerodb_proto::{
    ChangeSql, ChangeSqlTable, Collection, NativeTable, Policy, SqlTranslation, SqlUpgradeFinding,
    SqlUpgradeOutcome,
};

use super::super::errors::convert_error;
use super::super::{ownership, stored};
use crate::routes::admin::policies::find_collection;
use crate::routes::admin::project::collections::CollectionDefinition;
use crate::routes::admin::project::policies;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The size of the tables' SQL from which a command takes no further table.
const BATCH_SOURCE_BYTES_MAX: usize = 64 << 10;
/// What is reported if a table keeps its earlier JSON Schema, indexes and references.
const REFUSED_REBUILD: &str = "a refused change of the schema or indexes";

/// One atomic change.
#[derive(Default)]
pub(super) struct UpgradeCommand {
    /// The changes of native definitions.
    pub(super) changes: Vec<Change>,
    pub(super) records: ChangeSql,
    /// What to report, with its collection.
    pub(super) findings: Vec<(String, SqlUpgradeFinding)>,
}

pub(super) struct UpgradeStep {
    pub(super) command: UpgradeCommand,
    /// Tried in order if the leader refuses it. Each keeps more of what is in force.
    pub(super) fallbacks: Vec<UpgradeCommand>,
}

impl UpgradeStep {
    /// A table that changes has its own step, so that a refusal affects no other.
    fn can_join(&self, next: &Self) -> bool {
        let tables = self.command.records.tables.iter().flat_map(|change| &change.table);
        self.fallbacks.is_empty()
            && next.fallbacks.is_empty()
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
        steps.push(UpgradeStep { command, fallbacks: Vec::new() });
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
    let CurrentOwners { in_force, native, ambiguous } = CurrentOwners::find(view, &live, new)?;
    let build = |table: &NativeTable, mut findings: Vec<SqlUpgradeFinding>, changes| {
        findings.extend(list_findings(SqlUpgradeOutcome::Ambiguous, &ambiguous));
        findings.extend(list_findings(SqlUpgradeOutcome::Rebound, &new.rebound));
        UpgradeCommand {
            changes,
            records: store(encode_translation(table, findings.clone())),
            findings: findings.into_iter().map(|found| (name.clone(), found)).collect(),
        }
    };
    let keep = |causes: &[String]| {
        build(&in_force, list_findings(SqlUpgradeOutcome::Kept, causes), Vec::new())
    };
    let merged = new.merge(&in_force.policies, &ambiguous);
    let Ok(wanted) = policies::add_derived(native, &merged.policies, state) else {
        let names: Vec<_> = merged.policies.into_iter().map(|policy| policy.name).collect();
        return Ok(UpgradeStep { command: keep(&names), fallbacks: Vec::new() });
    };
    let changes = policies::changes(name, &live.policies, &wanted)?;
    let changed: Vec<_> = changes.iter().filter_map(name_changed_policy).collect();
    let mut findings = list_findings(SqlUpgradeOutcome::Changed, &changed);
    findings.extend(list_findings(SqlUpgradeOutcome::Kept, &new.untranslated));
    let mut fallbacks = Vec::from_iter((!changes.is_empty()).then(|| keep(&changed)));
    let only_policies = NativeTable { policies: merged.policies.clone(), ..in_force.clone() };
    if only_policies == merged {
        return Ok(UpgradeStep { command: build(&merged, findings, changes), fallbacks });
    }
    let refused = list_findings(SqlUpgradeOutcome::Rebuilt, &[REFUSED_REBUILD.to_owned()]);
    let mut command = build(&only_policies, [findings.clone(), refused].concat(), changes.clone());
    if let Ok(rebuilds) = list_rebuilds(state, &live, &in_force, &merged) {
        let mut rebuilt: Vec<_> = rebuilds.iter().filter_map(describe_rebuild).collect();
        rebuilt.sort();
        rebuilt.dedup();
        findings.extend(list_findings(SqlUpgradeOutcome::Rebuilt, &rebuilt));
        fallbacks.insert(0, command);
        command = build(&merged, findings, [rebuilds, changes].concat());
    }
    Ok(UpgradeStep { command, fallbacks })
}

/// Who owns the definitions of a collection before its upgrade.
struct CurrentOwners {
    /// What SQL owns.
    in_force: NativeTable,
    /// The other policies.
    native: Vec<Policy>,
    /// The names of those that look generated, which new translations must avoid.
    ambiguous: Vec<String>,
}

impl CurrentOwners {
    fn find(view: &StateView, live: &Collection, new: &NewTranslation) -> Result<Self, Problem> {
        let name = &new.plan.name;
        // Releases without records have derived the same indexes and references as this one.
        let mut in_force = ownership::read_recorded(view, name).unwrap_or_else(|| {
            let mut assumed = new.plan.clone();
            if let Some(schema) = &live.schema
                && !assumed.schema.is_empty()
            {
                assumed.schema = schema.json.clone();
            }
            assumed
        });
        let mut ambiguous = ownership::infer_unrecorded(view, name, &in_force.policies)?.ambiguous;
        let native =
            ownership::list_native_policies(view, name, &live.policies, &in_force.policies)?;
        let contested =
            native.iter().filter(|own| new.plan.policies.iter().any(|it| it.name == own.name));
        ambiguous.extend(contested.map(|policy| policy.name.clone()));
        in_force.policies =
            live.policies.iter().filter(|it| !native.contains(it)).cloned().collect();
        Ok(Self { in_force, native, ambiguous })
    }
}

/// The changes of the JSON Schema, the indexes and the references. One that has failed is not
/// tried again unless its definition changes.
fn list_rebuilds(
    state: &ApiState,
    live: &Collection,
    before: &NativeTable,
    after: &NativeTable,
) -> Result<Vec<Change>, Problem> {
    let subtract = |table: &NativeTable, other: &NativeTable| {
        let mut rest = table.clone();
        rest.indexes.retain(|index| !other.indexes.contains(index));
        if rest.references == other.references {
            rest.references.clear();
        }
        rest
    };
    let kept = CollectionDefinition::of(live).without_table(&subtract(before, after));
    kept.with_table(&subtract(after, before), state)?.changes_from(&CollectionDefinition::of(live))
}

fn describe_rebuild(change: &Change) -> Option<String> {
    match change {
        Change::DropIndex(drop) => Some(format!("index {}", drop.name)),
        Change::CreateIndex(create) => Some(format!("index {}", create.index.as_ref()?.name)),
        Change::ChangeSettings(it) => it.references.is_some().then(|| "references".to_owned()),
        _ => None,
    }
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
