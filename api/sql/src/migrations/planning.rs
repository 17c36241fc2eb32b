//! Plans migration files, with what is needed to keep access closed and to revert.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{
    CatalogExposure, CollectionChange, CollectionSet, DefinitionPlan, MigrationInputs,
    MigrationStep, StepAction, StoredCatalog, StoredCollection, plan_migration,
};
use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{
    CodeFacts, CodeFeature, QualifiedName, SessionZone, SqlCatalog, SqlError, SqlResult, SqlState,
};
use serde_json::Value;

use super::definitions::{compute_fingerprint, compute_view_fingerprint};
use super::online_request::MigrationAtomicity;
use super::waiting_writers::{describe_waits, list_locked};
use super::{SqlMigrationFile, SqlMigrationStatus};
use crate::base::errors::convert_error;
use crate::catalog::migration_records::{MigrationPlan, OnlineRequest};
use crate::catalog::{builds, changes, stored};
use crate::online::undo::DefinitionUndo;
use crate::sessions::planning::read_inputs;

/// The notices that one check returns.
const NOTICES_MAX: usize = 200;

/// The state that the files so far would leave.
struct SimulatedCluster<'a> {
    state: &'a ApiState,
    view: &'a StateView,
    catalog: StoredCatalog,
    inputs: MigrationInputs,
    notices: Vec<String>,
    /// The collections that have rows before the first file.
    populated_at_start: CollectionSet,
    /// The collections that have row-level security before the first file, under all their names.
    /// Only a check fills it.
    secured_at_start: BTreeSet<String>,
    /// How the files can destroy those rows.
    dangers: BTreeSet<String>,
    /// A step drops a column and adds a constraint, which only a migration can undo.
    drops_before_validation: bool,
}

/// Plans `files` in order, and returns the fields of the status that describe a check.
pub(super) fn check_files(
    state: &ApiState,
    caller: &Caller,
    view: &Arc<StateView>,
    files: &[SqlMigrationFile],
) -> Result<SqlMigrationStatus, Problem> {
    let mut cluster = SimulatedCluster::read(state, caller, view)?;
    let mut needs_migration = false;
    // SQL can also delete users, which no snapshot contains.
    let has_users = match view.system_collection(USERS.name) {
        Some(users) => view.stats(&users)?.documents > 0,
        None => false,
    };
    let initial = CatalogExposure::load(&cluster.catalog).map_err(|it| convert_error(&it))?;
    cluster.secured_at_start = initial.list_secured_collections();
    let mut atomicity = Vec::new();
    for file in files {
        let plan = cluster.plan_file(file)?;
        let waits = describe_waits(view, &cluster.catalog, &cluster.populated_at_start, &plan);
        atomicity.push(MigrationAtomicity::predict(&file.version, &plan).with_waits(waits));
        let script = plan.script;
        if has_users
            || view.collections().iter().any(|it| cluster.populated_at_start.contains(&it.name))
        {
            let deletes = script
                .steps
                .iter()
                .filter(|step| read_facts(&step.action).has(CodeFeature::Deletion));
            let describe = |step: &MigrationStep| {
                format!("{}: line {} can delete rows", file.version, step.line)
            };
            cluster.dangers.extend(deletes.map(describe));
        }
        let mut actions = script.steps.iter().map(|step| &step.action);
        needs_migration |= script.has_expansions
            || cluster.drops_before_validation
            || actions.any(|it| {
                matches!(
                    it,
                    StepAction::Verify { .. }
                        | StepAction::Load(_)
                        | StepAction::Truncate { .. }
                        | StepAction::Write { fires_triggers: false, .. }
                )
            });
        if script.is_partial {
            let notice = "a definition depends on a temporary object or a setting, so what follows \
                          it is checked only when it runs";
            cluster.notices.push(format!("{}: {notice}", file.version));
            break;
        }
    }
    cluster.notices.extend(builds::list_unenforced(view).into_iter().map(|it| it.message));
    // Later files usually settle what the first notices are about.
    let skipped = cluster.notices.len().saturating_sub(NOTICES_MAX);
    let exposure = CatalogExposure::load(&cluster.catalog).map_err(|it| convert_error(&it))?;
    let schema = stored::compile_catalog(&cluster.catalog, view);
    Ok(SqlMigrationStatus {
        unprotected: exposure.list_unprotected(&schema),
        unsecured_tables: exposure.list_unsecured_tables(&cluster.secured_at_start),
        has_default_grants: exposure.has_default_grants(),
        notices: cluster.notices.split_off(skipped),
        needs_migration,
        atomicity,
        dangers: cluster.dangers.into_iter().take(NOTICES_MAX).collect(),
        ..SqlMigrationStatus::default()
    })
}

fn list_table_warnings(catalog: &StoredCatalog) -> SqlResult<BTreeSet<String>> {
    Ok(CatalogExposure::load(catalog)?.list_table_warnings())
}

/// What the data statements of a step do.
pub(super) fn read_facts(action: &StepAction) -> CodeFacts {
    let mut facts = CodeFacts::default();
    match action {
        StepAction::Run(statements) | StepAction::Load(statements) => {
            statements.iter().for_each(|statement| facts.merge(&CodeFacts::of_script(statement)));
        }
        StepAction::Write { head, rows, .. } => {
            facts = CodeFacts::of_script(&format!("{head} where ({})", rows.filter));
        }
        StepAction::Truncate { tables, partitions, .. } => {
            let names = [tables.as_slice(), partitions.as_slice()].concat();
            facts = CodeFacts::of_script(&format!("truncate {}", names.join(", ")));
        }
        StepAction::Define { .. } | StepAction::Retype { .. } | StepAction::Verify { .. } => {}
    }
    facts
}

/// Describes the loss of a table or of columns by `change`.
fn describe_loss(before: &StoredCatalog, change: &CollectionChange) -> Option<String> {
    if change.is_recreated || stored::is_drop(change) {
        return Some(format!("drops table {} and its rows", change.name));
    }
    let found = before.collections.get(change.stored_name())?;
    let (old, new) = found.table.as_ref().zip(change.table.as_ref())?;
    let lost = old.columns.iter().find(|old| new.columns.iter().all(|new| new.name != old.name))?;
    Some(format!("drops or replaces column {} of {}", lost.name, change.name))
}

/// Plans one file on the current state.
pub(super) fn plan_start(
    state: &ApiState,
    caller: &Caller,
    view: &Arc<StateView>,
    file: &SqlMigrationFile,
    zone: SessionZone,
) -> Result<MigrationPlan, Problem> {
    let mut cluster = SimulatedCluster::read(state, caller, view)?;
    cluster.catalog.zone = zone;
    let before = cluster.catalog.clone();
    let mut plan = cluster.plan_file(file)?;
    let is_move =
        |it: &MigrationStep| matches!(it.action, StepAction::Define { temporary: Some(_), .. });
    let has_moves = plan.script.steps.iter().any(is_move);
    let translated = if has_moves { stored::read_translations(&before)? } else { BTreeMap::new() };
    let mut moved = Vec::new();
    let catalog = view.sql_schema().catalog();
    for step in &plan.script.steps {
        let StepAction::Define { temporary: Some(column), .. } = &step.action else { continue };
        let found = before.collections.get(&column.collection);
        moved.extend(found.map(|it| name_table(it)));
        // A policy must not decide on a column whose values are being moved.
        let reads_table = |policy: &aerodb_proto::Policy| {
            has_operand(
                &aerodb_ddl::render_policy_body(policy),
                &|operator, operand| match operator {
                    "$from" => operand == column.collection,
                    "$sql" => can_use_tables(catalog, CodeFacts::of_expression(operand), &moved),
                    _ => false,
                },
            )
        };
        let readers = translated
            .values()
            .filter(|it| it.name != changes::OBJECTS && it.policies.iter().any(reads_table));
        plan.closed.extend(readers.map(|it| it.name.clone()).chain([column.collection.clone()]));
    }
    let moves_values = !moved.is_empty();
    let readers = catalog
        .functions()
        .filter(|it| moves_values && can_use_tables(catalog, it.facts().clone(), &moved));
    let readers: BTreeSet<_> = readers.map(|function| function.source()).collect();
    let kept = before.definitions.functions.iter().filter(|it| {
        cluster.catalog.definitions.functions.contains(it) && !readers.contains(it.source.as_str())
    });
    plan.open_functions = kept.map(compute_fingerprint).collect();
    // A view shows the rows of the views and tables beneath it, so it stays open only if no view
    // changes and no values move between columns.
    if before.definitions.views == cluster.catalog.definitions.views && !moves_values {
        plan.open_functions.extend(before.definitions.views.iter().map(compute_view_fingerprint));
    }
    plan.affected = list_affected(view, &before, &plan);
    plan.start_revision = view.revision();
    let sequences = before.definitions.sequences.iter();
    plan.sequences = sequences.map(|it| (it.schema.clone(), it.name.clone())).collect();
    for table in plan.originals.keys().filter_map(|name| view.sql_schema().find_table(name)) {
        if let Some((schema, name)) = table.id_sequence()
            && let Some(collection) = view.collection(&table.collection)
        {
            plan.counters.insert(collection.id.to_string(), (schema.to_owned(), name.to_owned()));
        }
    }
    let originals = plan.originals.keys().filter_map(|name| view.collection(name));
    plan.collection_ids = originals.map(|it| (it.name.clone(), it.id)).collect();
    Ok(plan)
}

impl<'a> SimulatedCluster<'a> {
    fn read(
        state: &'a ApiState,
        caller: &Caller,
        view: &'a Arc<StateView>,
    ) -> Result<Self, Problem> {
        let inputs = read_inputs(state, caller, view)?;
        let populated_at_start = inputs.populated.clone();
        Ok(Self {
            state,
            view,
            catalog: stored::read_catalog_for(view, caller.login()),
            inputs,
            notices: Vec::new(),
            populated_at_start,
            secured_at_start: BTreeSet::new(),
            dangers: BTreeSet::new(),
            drops_before_validation: false,
        })
    }

    fn plan_file(&mut self, file: &SqlMigrationFile) -> Result<MigrationPlan, Problem> {
        let Self { state, view, catalog, inputs, notices, populated_at_start, dangers, .. } = self;
        let secured_at_start = &mut self.secured_at_start;
        let drops_before_validation = &mut self.drops_before_validation;
        let initial = catalog.clone();
        let mut planned = MigrationPlan::default();
        let mut file_policies = None;
        // Tables are closed until the file finishes, so their warnings describe its result. This
        // has those that were true before the first step that caused one.
        let mut known_warnings = None;
        let mut review = |before: &StoredCatalog,
                          plan: &DefinitionPlan|
         -> SqlResult<StoredCatalog> {
            changes::check_definitions(state, view, before, plan).map_err(|problem| {
                let sqlstate = problem.sql().map_or(sqlstate::INVALID_OBJECT_DEFINITION, |it| {
                    SqlState::decode(&it.sqlstate)
                });
                SqlError::new(sqlstate, problem.detail())
            })?;
            file_policies.get_or_insert_with(|| plan.file_policies_before.clone());
            let tables =
                plan.collections.iter().flat_map(|it| [it.name.as_str(), it.stored_name()]);
            for name in tables.chain(plan.definitions.iter().map(|_| stored::DEFINITIONS_FILE)) {
                let original = planned.originals.entry(name.to_owned());
                original.or_insert_with(|| stored::render_script(&initial, name));
            }
            for change in &plan.collections {
                planned.altered.extend(list_locked(change));
                let policies =
                    [&change.before, &change.after].map(|it| it.as_ref().map(|it| &it.policies));
                if policies[0] != policies[1]
                    || change.is_recreated
                    || change.renamed_from.is_some()
                    || loses_guard(before, change)
                    || change.adds_constraint()
                {
                    planned.closed.insert(change.name.clone());
                }
                if change.is_recreated || stored::is_drop(change) || change.drops_column() {
                    planned.affected.insert(change.name.clone());
                }
                if let Some(former) = &change.renamed_from {
                    // Later statements write to it under the new name.
                    planned.affected.insert(former.clone());
                    if secured_at_start.contains(former) {
                        secured_at_start.insert(change.name.clone());
                    }
                    if populated_at_start.contains(former) {
                        populated_at_start.insert(change.name.clone());
                    }
                }
                if populated_at_start.contains(&change.name) {
                    let loss = describe_loss(before, change);
                    dangers.extend(loss.map(|loss| format!("{}: {loss}", file.version)));
                }
            }
            *drops_before_validation |= DefinitionUndo::check_dropped_columns(view, plan).is_err();
            let after = stored::apply_plan(before, plan);
            let mut warnings: Vec<_> =
                plan.notices.iter().filter(|notice| notice.level == "warning").collect();
            if !warnings.is_empty() && !plan.collections.is_empty() {
                let deferred = list_table_warnings(&after)?;
                warnings.retain(|notice| !deferred.contains(&notice.message));
                if known_warnings.is_none() && !deferred.is_empty() {
                    known_warnings = Some(list_table_warnings(before)?);
                }
            }
            notices.extend(warnings.iter().map(|it| format!("{}: {}", file.version, it.message)));
            Ok(after)
        };
        let script = plan_migration(catalog, inputs, &file.sql, &mut review)
            .map_err(|error| convert_error(&error).with("version", file.version.as_str()))?;
        if let Some(known) = known_warnings {
            let remaining = list_table_warnings(catalog).map_err(|it| convert_error(&it))?;
            notices
                .extend(remaining.difference(&known).map(|it| format!("{}: {it}", file.version)));
        }
        planned.script = script;
        planned.file_policies = file_policies.unwrap_or_default();
        let rows_max = state.limits().large_documents_max;
        planned.online_request = OnlineRequest::find(view, catalog, &planned, &file.sql, rows_max)
            .map_err(|problem| problem.with("version", file.version.as_str()))?;
        Ok(planned)
    }
}

/// Whether `change` removes a trigger or a check, which a later step may be meant to restore.
fn loses_guard(before: &StoredCatalog, change: &CollectionChange) -> bool {
    let found = before.collections.get(&change.name);
    let tables = found.and_then(|it| it.table.as_ref()).zip(change.table.as_ref());
    tables.is_some_and(|(old, new)| {
        old.triggers.iter().any(|it| !new.triggers.contains(it))
            || old
                .triggers
                .iter()
                .any(|it| old.trigger_states.get(it) != new.trigger_states.get(it))
            || old.checks.iter().any(|it| !new.checks.contains(it))
    })
}

/// The name by which SQL refers to a collection.
pub(super) fn name_table(found: &StoredCollection) -> QualifiedName {
    let table = found.table.as_ref();
    let name = table.map(|it| &it.name).filter(|it| !it.is_empty()).unwrap_or(&found.name);
    let schema = table.map(|it| it.schema.clone()).filter(|it| !it.is_empty());
    QualifiedName { schema, name: name.clone() }
}

pub(super) fn can_mean_table(written: &QualifiedName, table: &QualifiedName) -> bool {
    written.can_mean(table.schema.as_deref().unwrap_or("public"), &table.name)
}

/// Whether code can use one of `tables`, directly or through functions, views and triggers.
fn can_use_tables(catalog: &SqlCatalog, mut facts: CodeFacts, tables: &[QualifiedName]) -> bool {
    catalog.add_reachable_code(&mut facts);
    facts.has(CodeFeature::DynamicSql)
        || facts.relations().any(|name| tables.iter().any(|table| can_mean_table(name, table)))
}

/// Whether `test` holds for an operator of a policy and its string operand.
fn has_operand(policy: &Value, test: &dyn Fn(&str, &str) -> bool) -> bool {
    match policy {
        Value::Array(items) => items.iter().any(|item| has_operand(item, test)),
        Value::Object(members) => members.iter().any(|(key, value)| match value {
            Value::String(operand) => test(key, operand),
            nested => has_operand(nested, test),
        }),
        _ => false,
    }
}

/// The collections that the script drops or writes to, directly or through functions, triggers and
/// cascades. A revert discards later writes to them, so those that it only reads are left out.
fn list_affected(
    view: &StateView,
    before: &StoredCatalog,
    plan: &MigrationPlan,
) -> BTreeSet<String> {
    let mut facts = CodeFacts::default();
    for step in &plan.script.steps {
        facts.merge(&read_facts(&step.action));
        // The functions and triggers that the file creates can run in its later steps.
        if let StepAction::Define { statements, .. } = &step.action {
            statements.iter().for_each(|statement| facts.merge(&CodeFacts::of_script(statement)));
        }
    }
    let mut affected = BTreeSet::new();
    loop {
        let known = affected.len();
        view.sql_schema().catalog().add_reachable_code(&mut facts);
        for found in before.collections.iter() {
            let table = name_table(found);
            let cascades = view.collection(&found.name).is_some_and(|collection| {
                let mut references =
                    collection.indexes.iter().filter_map(|it| it.reference.as_ref());
                references.any(|it| affected.contains(&it.collection))
            });
            if cascades
                || plan.affected.contains(&found.name)
                || facts.writes.iter().any(|name| can_mean_table(name, &table))
            {
                affected.insert(found.name.clone());
                facts.writes.insert(table);
            }
        }
        if known == affected.len() {
            return affected;
        }
    }
}
