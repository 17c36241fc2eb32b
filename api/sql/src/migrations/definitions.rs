//! The catalog changes of a migration and of its revert.
//!
//! Between steps, a table whose policies the migration changes has only its restrictive policies, a
//! changed function has no grantees, and files keep their earlier policies. Such a table also
//! responds with 503. The stored SQL of a table is always complete, so opening it only translates
//! that SQL again.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_api_core::access::TypedCollection;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{
    CollectionChange, DefinitionPlan, StoredCatalog, TemporaryColumn, UnappliedStatements,
    classify_script, plan_statements,
};
use aerodb_engine::StateView;
use aerodb_engine::decide::read_last_id;
use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::sql::interpreter::{BACKEND_ROLE, SessionZone};
use aerodb_engine::sql::{SQL_COLLECTION, quote_always, quote_string};
use aerodb_proto as proto;
use proto::sql_sequence_location::Kind;
use serde_json::Value;

use crate::base::errors::convert_error;
use crate::catalog::migration_records::{MigrationPlan, RunState, compute_checksum};
use crate::catalog::rewrites::{add_temporary_column, add_unchanged_tables};
use crate::catalog::stored;
use crate::online::undo::plan_originals;

/// Has the last value of each sequence that was used.
const SEQUENCE_VALUES: SystemCollection =
    SystemCollection { name: SQL_COLLECTION, indexes: &[], history_seconds: 0 };
/// The role that can call a function while it is closed.
const SERVICE_ROLE: &str = "service_role";

/// Identifies a function together with its grantees.
pub(super) fn compute_fingerprint(function: &proto::SqlFunctionSource) -> String {
    compute_checksum(&format!("{:?}{}", function.grantees, function.source))
}

/// Identifies a view together with its grantees and options.
pub(super) fn compute_view_fingerprint(view: &proto::SqlViewSource) -> String {
    compute_checksum(&format!("{view:?}"))
}

/// The key under which the grantees of a view are withheld.
fn name_view(view: &proto::SqlViewSource) -> String {
    compute_checksum(&format!("view {}.{}", view.schema, view.name))
}

/// The key under which the privileges to write to a view are withheld.
fn name_view_writes(view: &proto::SqlViewSource) -> String {
    compute_checksum(&format!("writes to view {}.{}", view.schema, view.name))
}

/// The definitions as the statements so far have left them.
fn read_catalog(view: &StateView, run: &RunState) -> StoredCatalog {
    let mut catalog = stored::read_catalog_for(view, run.login.as_deref());
    catalog.zone = SessionZone::of_connection(&run.time_zone);
    // The steps were checked as a whole script, possibly by an earlier release.
    catalog.unapplied = UnappliedStatements::Warn;
    for stored in &mut catalog.definitions.views {
        if let Some(grantees) = run.withheld.get(&name_view(stored)) {
            stored.grantees.clone_from(grantees);
        }
        if let Some(grants) = run.withheld.get(&name_view_writes(stored)) {
            stored.write_grants.clone_from(grants);
        }
    }
    for function in &mut catalog.definitions.functions {
        if let Some(grantees) = run.withheld.get(&compute_checksum(&function.source)) {
            function.grantees.clone_from(grantees);
        }
    }
    catalog
}

/// Adds the tables that the migration manages and `plan` leaves alone, and the shared definitions.
fn complete_plan(
    catalog: &StoredCatalog,
    migration: &MigrationPlan,
    plan: &mut DefinitionPlan,
) -> Result<(), Problem> {
    plan.definitions.get_or_insert_with(|| (*catalog.definitions).clone());
    let needed = migration.closed.iter().chain(migration.originals.keys());
    add_unchanged_tables(catalog, plan, needed.map(String::as_str).collect())
}

fn close_table(change: &mut CollectionChange) {
    if let Some(after) = &mut change.after {
        after.policies.retain(|policy| policy.restrictive);
    }
}

/// Makes requests for the `closed` tables fail. Under the rule for a missing policy, a read would
/// return no rows, an update would succeed without changing one, and an insert would run the
/// table's BEFORE triggers.
fn refuse_requests(run: &RunState, plan: &mut DefinitionPlan, closed: &BTreeSet<String>) {
    let Some(definitions) = &mut plan.definitions else { return };
    let known = &mut definitions.closed_access;
    known.retain(|it| !it.sqlstate.is_empty() || !closed.contains(&it.collection));
    let reasons = closed.iter().map(|name| (name.clone(), run.progress.version.clone()));
    definitions.unavailable = reasons.collect();
}

/// Closes the changed functions and views, and returns their grantees.
pub(super) fn close_functions(
    migration: &MigrationPlan,
    plan: &mut DefinitionPlan,
) -> BTreeMap<String, Vec<String>> {
    let mut withheld = BTreeMap::new();
    for view in plan.definitions.iter_mut().flat_map(|it| &mut it.views) {
        if !migration.open_functions.contains(&compute_view_fingerprint(view)) {
            withheld.insert(name_view(view), std::mem::take(&mut view.grantees));
            withheld.insert(name_view_writes(view), std::mem::take(&mut view.write_grants));
        }
    }
    for function in plan.definitions.iter_mut().flat_map(|it| &mut it.functions) {
        if !migration.open_functions.contains(&compute_fingerprint(function)) {
            let grantees = std::mem::take(&mut function.grantees);
            if grantees
                .iter()
                .any(|it| ["public", BACKEND_ROLE, SERVICE_ROLE].contains(&it.as_str()))
            {
                function.grantees.push(SERVICE_ROLE.to_owned());
            }
            withheld.insert(compute_checksum(&function.source), grantees);
        }
    }
    withheld
}

/// Plans a step of definitions, and advances `run` past it.
pub(super) fn plan_step(
    view: &StateView,
    migration: &MigrationPlan,
    run: RunState,
    (statements, is_rewrite, temporary): (&[String], bool, Option<&TemporaryColumn>),
) -> Result<(DefinitionPlan, RunState), Problem> {
    let catalog = read_catalog(view, &run);
    let script = statements.join("\n;\n");
    let statements = classify_script(&script).map_err(|error| convert_error(&error))?;
    let mut plan =
        plan_statements(&catalog, &statements).map_err(|failure| convert_error(&failure.error))?;
    complete_plan(&catalog, migration, &mut plan)?;
    let mut run = run.finish_step();
    let is_last = run.progress.step == run.progress.step_count;
    run.progress.has_changes = true;
    plan.file_policies_before.clone_from(&migration.file_policies);
    for change in &mut plan.collections {
        if change.is_recreated || stored::is_drop(change) {
            (run.progress.has_writes, run.only_drops_columns) = (true, false);
        } else if change.drops_column() && !run.progress.has_writes {
            (run.progress.has_writes, run.only_drops_columns) = (true, true);
        }
        if is_rewrite && !change.is_recreated {
            change.requires_empty = None;
        }
        if let Some((table, column)) = change.table.as_mut().zip(temporary)
            && column.belongs_to(&change.name, table)
        {
            add_temporary_column(table, column);
        }
        if !is_last && migration.closed.contains(&change.name) {
            close_table(change);
        }
    }
    note_dropped_sequences(view, migration, &plan, &mut run)?;
    note_replaced_counters(view, migration, &plan, &mut run)?;
    if is_last {
        run.withheld.clear();
    } else {
        refuse_requests(&run, &mut plan, &migration.closed);
        run.withheld = close_functions(migration, &mut plan);
        plan.file_policies_after.clone_from(&plan.file_policies_before);
    }
    Ok((plan, run))
}

/// Keeps the values of the sequences that `plan` drops, which would start again after a revert.
/// Clients can take further values until the step commits, so that revert is not automatic.
fn note_dropped_sequences(
    view: &StateView,
    migration: &MigrationPlan,
    plan: &DefinitionPlan,
    run: &mut RunState,
) -> Result<(), Problem> {
    for (schema, name) in &migration.sequences {
        if plan.drops_sequence(schema, name)
            && let Some(stored) = SEQUENCE_VALUES.get::<Value>(view, &format!("{schema}.{name}"))?
            && let Some(last) = stored["last"].as_i64()
        {
            let quoted = format!("{}.{}", quote_always(schema), quote_always(name));
            if !run.dropped_sequences.contains_key(&quoted)
                && let Some(sequence) = view.sql_schema().sequence(&format!("{schema}.{name}"))
                && last < sequence.start
            {
                let next = last.saturating_add(sequence.increment);
                run.restarted_sequences.insert(quoted.clone(), next);
            }
            run.dropped_sequences.entry(quoted).or_insert(last);
            (run.progress.has_writes, run.only_drops_columns) = (true, false);
        }
    }
    Ok(())
}

/// Like [`note_dropped_sequences`], for the ID counters that another sequence takes over. The
/// revert can stay automatic, because inserts skip the keys that clients have taken meanwhile.
fn note_replaced_counters(
    view: &StateView,
    migration: &MigrationPlan,
    plan: &DefinitionPlan,
    run: &mut RunState,
) -> Result<(), Problem> {
    for moved in &plan.sequence_moves {
        let source = moved.source.as_ref().and_then(|it| it.kind.as_ref());
        let destination = moved.destination.as_ref().and_then(|it| it.kind.as_ref());
        if !matches!(source, Some(Kind::Counter(_)))
            && let Some(Kind::Counter(owner)) = destination
            && let Some(collection) = view.collection(find_stored_name(plan, owner))
            && let Some((schema, name)) = migration.counters.get(&collection.id.to_string())
        {
            let last = read_last_id(view, collection.id)?.cast_signed();
            if last > 0 {
                let quoted = format!("{}.{}", quote_always(schema), quote_always(name));
                run.dropped_sequences.entry(quoted).or_insert(last);
            }
        }
    }
    Ok(())
}

/// The name that the collection `name` has before `plan`.
fn find_stored_name<'p>(plan: &'p DefinitionPlan, name: &'p str) -> &'p str {
    let change = plan.collections.iter().find(|it| it.name == name && it.after.is_some());
    change.map_or(name, CollectionChange::stored_name)
}

/// The `setval` calls with which a revert restores dropped sequences and replaced counters.
pub(super) fn list_sequence_restores(
    view: &StateView,
    migration: &MigrationPlan,
    run: &RunState,
) -> Result<Vec<String>, Problem> {
    let mut values = run.dropped_sequences.clone();
    for (id, (schema, name)) in &migration.counters {
        let quoted = format!("{}.{}", quote_always(schema), quote_always(name));
        let id = id.parse::<u32>().map_err(Problem::internal)?;
        // Lowering a counter that has passed its earlier value would repeat keys.
        if let Some(last) = values.get(&quoted).copied()
            && view.collection_by_id(id).is_some()
            && read_last_id(view, id)?.cast_signed() >= last
        {
            values.remove(&quoted);
        }
    }
    let restores = values.iter().map(|(name, last)| match run.restarted_sequences.get(name) {
        Some(next) => format!("select setval({}, {next}, false)", quote_string(name)),
        None => format!("select setval({}, {last})", quote_string(name)),
    });
    Ok(restores.collect())
}

/// Plans the return to the earlier definitions. While `awaits_rows`, the tables stay closed, and
/// lack the native constraints that their half-migrated rows may violate.
pub(super) fn plan_revert(
    view: &StateView,
    migration: &MigrationPlan,
    run: &RunState,
    awaits_rows: bool,
) -> Result<DefinitionPlan, Problem> {
    let catalog = read_catalog(view, run);
    let find_origin = |(name, id): (&String, &u32)| {
        Some((name.clone(), view.collection_by_id(*id)?.name.clone()))
    };
    let origins = migration.collection_ids.iter().filter_map(find_origin).collect();
    let mut plan = plan_originals(&catalog, &migration.originals, &origins)?;
    complete_plan(&catalog, migration, &mut plan)?;
    plan.revert_columns(migration.start_revision);
    if run.progress.step < run.progress.step_count {
        // The last step has not replaced them yet.
        plan.file_policies_before.clone_from(&migration.file_policies);
    }
    if awaits_rows {
        let tables = plan.collections.iter().filter(|it| it.after.is_some());
        let closed: BTreeSet<_> = tables.map(|it| it.name.clone()).collect();
        refuse_requests(run, &mut plan, &closed);
    }
    for change in &mut plan.collections {
        change.requires_empty = None;
        if !awaits_rows {
            continue;
        }
        close_table(change);
        let live = view.collection(change.stored_name());
        let (Some(after), Some(live)) = (&mut change.after, live) else {
            continue;
        };
        after.schema.clear();
        let before = change.before.as_ref();
        after.indexes.retain(|index| {
            before.is_some_and(|it| it.indexes.contains(index))
                && live.indexes.iter().any(|it| index.name == it.name)
        });
        after.references.retain(|reference| {
            before.is_some_and(|it| it.references.contains(reference))
                && live
                    .indexes
                    .iter()
                    .filter(|it| it.reference.is_some())
                    .flat_map(|it| &it.fields)
                    .any(|it| reference.field == it.path)
        });
    }
    Ok(plan)
}
