//! Divides the upgrade of stored SQL definitions into commands.
//!
//! A SQL table is enforced through its *translation*: the policies, JSON Schema, indexes and
//! references that AeroDB derives for its collection. The collection can also have *native*
//! policies, which were created without SQL and which an upgrade must preserve.
//!
//! For each outdated table, the first of these commands that the leader accepts takes effect:
//!
//! 1. Install the whole new translation.
//! 2. Install only the new policies, and keep the JSON Schema, indexes and references.
//! 3. Keep the whole old translation.
//!
//! Each of them marks the table as upgraded, and stores findings for the advisors to show.

use aerodb_api_core::catalog_change::collections::CollectionDefinition;
use aerodb_api_core::catalog_change::policies::{self, find_collection, list_policy_changes};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{NewTranslation, encode_translation, plan_upgrade};
use aerodb_engine::StateView;
use aerodb_proto::catalog_change::Change;
use aerodb_proto::change_policies::Change as PolicyChange;
use aerodb_proto::{
    ChangeSql, ChangeSqlTable, Collection, NativeTable, Policy, SqlTableSchema, SqlTranslation,
    SqlUpgradeFinding, SqlUpgradeOutcome,
};

use super::text_indexes;
use crate::base::errors::convert_error;
use crate::catalog::{ownership, stored};

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::routes::admin::sql::upgrade::steps";

/// Tables are added to a command until their SQL reaches this size.
const BATCH_SOURCE_BYTES_MAX: usize = 64 << 10;
/// The subject of the finding that a table keeps its JSON Schema, indexes and references.
const REFUSED_REBUILD: &str = "the JSON Schema, indexes and references";

/// One atomic change.
#[derive(Clone, Default)]
pub(super) struct UpgradeCommand {
    /// The changes of policies, indexes and collection settings.
    pub(super) changes: Vec<Change>,
    /// The stored SQL definitions, with the translations that are in force afterwards.
    pub(super) records: ChangeSql,
    /// Pairs of a collection name and a finding, for the log and the audit entry.
    pub(super) findings: Vec<(String, SqlUpgradeFinding)>,
}

impl UpgradeCommand {
    /// Stores `record`, with `findings` in place of those that have one of the outcomes `replaced`.
    pub(super) fn replace_findings(
        collection: &str,
        mut record: SqlTableSchema,
        replaced: &[SqlUpgradeOutcome],
        findings: Vec<SqlUpgradeFinding>,
    ) -> Self {
        if let Some(translation) = &mut record.translation {
            translation.findings.retain(|finding| !replaced.contains(&finding.outcome()));
            translation.findings.extend_from_slice(&findings);
        }
        let table = ChangeSqlTable {
            collection: collection.to_owned(),
            table: Some(record),
            requires_empty: false,
        };
        Self {
            changes: Vec::new(),
            records: ChangeSql { tables: vec![table], ..ChangeSql::default() },
            findings: findings.into_iter().map(|found| (collection.to_owned(), found)).collect(),
        }
    }
}

pub(super) struct UpgradeStep {
    pub(super) command: UpgradeCommand,
    /// Tried in order if the leader refuses `command`. Each changes less than the one before.
    pub(super) fallbacks: Vec<UpgradeCommand>,
}

impl UpgradeStep {
    /// Adds `changes` to the command, which is repeated without them if the leader refuses it.
    fn add_optional_changes(&mut self, changes: Vec<Change>) {
        if !changes.is_empty() {
            self.fallbacks.insert(0, self.command.clone());
            self.command.changes.extend(changes);
        }
    }

    /// Whether `next` can become part of this step's command. Only a step that changes a
    /// collection has fallbacks. It stays separate, so that its refusal affects no other table.
    fn can_join(&self, next: &Self) -> bool {
        let tables = self.command.records.tables.iter().flat_map(|change| &change.table);
        self.fallbacks.is_empty()
            && next.fallbacks.is_empty()
            && tables.map(|table| table.source.len()).sum::<usize>() < BATCH_SOURCE_BYTES_MAX
    }
}

/// Adds the step for a table to the last of `steps` if possible, and otherwise after it.
fn append_step(steps: &mut Vec<UpgradeStep>, step: UpgradeStep) {
    match steps.last_mut() {
        Some(last) if last.can_join(&step) => {
            last.command.records.tables.extend(step.command.records.tables);
            last.command.findings.extend(step.command.findings);
        }
        _ => steps.push(step),
    }
}

/// Plans the steps for the outdated tables, and then one for the definitions outside tables,
/// which include the policies of `storage.objects`.
pub(super) fn plan_steps(state: &ApiState, view: &StateView) -> Result<Vec<UpgradeStep>, Problem> {
    let catalog = stored::read_catalog(view);
    let upgrade = plan_upgrade(&catalog).map_err(|error| convert_error(&error))?;
    let mut steps: Vec<UpgradeStep> = Vec::new();
    let mut awaits_builds = false;
    for (record, new) in &upgrade.tables {
        let mut step = plan_step(state, view, new, |mut translation| {
            translation.findings.extend_from_slice(&new.row_checks);
            let mut table = record.clone();
            table.translation = Some(Box::new(translation));
            let change = ChangeSqlTable {
                collection: new.plan.name.clone(),
                table: Some(table),
                requires_empty: false,
            };
            ChangeSql { tables: vec![change], ..ChangeSql::default() }
        })?;
        if record.translation.is_none() {
            let live = find_collection(view, &new.plan.name)?;
            if text_indexes::has_staged_build(&live) {
                awaits_builds = true;
                continue;
            }
            let changes = text_indexes::list_staged_builds(&live, &step.command.changes);
            step.add_optional_changes(text_indexes::list_extra_builds(&live, &new.plan));
            if !changes.is_empty() {
                awaits_builds = true;
                let staging = UpgradeCommand { changes, ..UpgradeCommand::default() };
                step.fallbacks.insert(0, std::mem::replace(&mut step.command, staging));
            }
        }
        append_step(&mut steps, step);
    }
    if awaits_builds {
        return Ok(steps);
    }
    if let Some(files) = &upgrade.files {
        steps.push(plan_step(state, view, files, |translation| {
            let mut definitions = upgrade.definitions.clone();
            definitions.file_translation = Some(Box::new(translation));
            ChangeSql { definitions: Some(definitions), ..ChangeSql::default() }
        })?);
    } else if upgrade.definitions != *catalog.definitions {
        let records = ChangeSql { definitions: Some(upgrade.definitions), ..ChangeSql::default() };
        let command = UpgradeCommand { records, ..UpgradeCommand::default() };
        steps.push(UpgradeStep { command, fallbacks: Vec::new() });
    }
    Ok(steps)
}

/// Plans the step for one collection. `store` wraps a translation in the change that stores it.
fn plan_step(
    state: &ApiState,
    view: &StateView,
    new: &NewTranslation,
    store: impl Fn(SqlTranslation) -> ChangeSql,
) -> Result<UpgradeStep, Problem> {
    let name = &new.plan.name;
    let live = find_collection(view, name)?;
    let owners = CurrentOwners::find(view, &live, new)?;
    let old = owners.translation;

    // Every command records the translation that it leaves in force. It also reports policies of
    // unknown origin (`Ambiguous`), and calls that now resolve to another function (`Rebound`).
    let build_command = |table: &NativeTable, mut findings: Vec<SqlUpgradeFinding>, changes| {
        findings.extend(list_findings(SqlUpgradeOutcome::Ambiguous, &owners.ambiguous_names));
        findings.extend(list_findings(SqlUpgradeOutcome::Rebound, &new.rebound));
        UpgradeCommand {
            changes,
            records: store(encode_translation(table, findings.clone())),
            findings: findings.into_iter().map(|found| (name.clone(), found)).collect(),
        }
    };
    let keep_old = |policy_names: &[String]| {
        build_command(&old, list_findings(SqlUpgradeOutcome::Kept, policy_names), Vec::new())
    };

    // The commands are built in reverse order, starting with the one that changes nothing.
    let target = new.merge(&old.policies, &owners.ambiguous_names);
    let Ok(all_policies) = policies::add_derived(owners.native_policies, &target.policies, state)
    else {
        // The new policies are invalid together, so each is reported as kept.
        let names: Vec<_> = target.policies.into_iter().map(|policy| policy.name).collect();
        return Ok(UpgradeStep { command: keep_old(&names), fallbacks: Vec::new() });
    };
    let policy_changes = list_policy_changes(name, &live.policies, &all_policies)?;
    let changed_names: Vec<_> = policy_changes.iter().filter_map(name_changed_policy).collect();
    let mut fallbacks = Vec::new();
    if !policy_changes.is_empty() {
        fallbacks.push(keep_old(&changed_names));
    }

    // Install only the policies. That is all there is to do if nothing else differs.
    let mut findings = list_findings(SqlUpgradeOutcome::Changed, &changed_names);
    findings.extend(list_findings(SqlUpgradeOutcome::Kept, &new.untranslated));
    let with_new_policies = NativeTable { policies: target.policies.clone(), ..old.clone() };
    if with_new_policies == target {
        let command = build_command(&target, findings, policy_changes);
        return Ok(UpgradeStep { command, fallbacks });
    }
    let refusal = list_findings(SqlUpgradeOutcome::RebuildRefused, &[REFUSED_REBUILD.to_owned()]);
    let install_policies = build_command(
        &with_new_policies,
        [findings.clone(), refusal].concat(),
        policy_changes.clone(),
    );

    // Install the whole translation.
    let rebuilds = match list_rebuilds(state, &live, &old, &target) {
        Ok(rebuilds) => rebuilds,
        Err(problem) => {
            log_refusal(name, &problem);
            return Ok(UpgradeStep { command: install_policies, fallbacks });
        }
    };
    let mut rebuilt: Vec<_> = rebuilds.iter().filter_map(describe_rebuild).collect();
    rebuilt.sort();
    rebuilt.dedup();
    findings.extend(list_findings(SqlUpgradeOutcome::Rebuilt, &rebuilt));
    fallbacks.insert(0, install_policies);
    let command = build_command(&target, findings, [rebuilds, policy_changes].concat());
    Ok(UpgradeStep { command, fallbacks })
}

fn log_refusal(collection: &str, problem: &Problem) {
    tracing::warn!(
        target: LOG_TARGET,
        event = "sql_upgrade_failed",
        collection,
        code = problem.code().name(),
        "the new JSON Schema, indexes or references are invalid; the table keeps its earlier ones"
    );
}

/// The definitions of a collection before its upgrade, divided by who manages them.
struct CurrentOwners {
    /// What an earlier release derived from SQL.
    translation: NativeTable,
    native_policies: Vec<Policy>,
    /// The native policies that look as if SQL had generated them, or whose name the new
    /// translation also uses. The new translation must avoid these names.
    ambiguous_names: Vec<String>,
}

impl CurrentOwners {
    fn find(view: &StateView, live: &Collection, new: &NewTranslation) -> Result<Self, Problem> {
        let name = &new.plan.name;
        // Older releases did not record their translation. Apart from text indexes, they derived
        // the same indexes and references as this one, and their JSON Schema is the collection's.
        let mut in_force = ownership::read_recorded(view, name).unwrap_or_else(|| {
            let mut assumed = new.plan.clone();
            text_indexes::restore_earlier_forms(&mut assumed.indexes, live);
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
        Ok(Self { translation: in_force, native_policies: native, ambiguous_names: ambiguous })
    }
}

/// The changes that take the JSON Schema, indexes and references from `before` to `after`. What
/// both have in common is left alone, so an index whose build has failed is not built again.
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
    // Remove the objects that only `before` has, and add those that only `after` has.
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

pub(super) fn list_findings(
    outcome: SqlUpgradeOutcome,
    policies: &[String],
) -> Vec<SqlUpgradeFinding> {
    let describe = |policy: &String| SqlUpgradeFinding {
        outcome: outcome.into(),
        policy: policy.clone(),
        detail: String::new(),
    };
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
