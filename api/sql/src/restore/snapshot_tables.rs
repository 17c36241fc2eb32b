//! Plans the definitions that change when a snapshot restore brings back or removes SQL tables:
//! their sequences, the types and functions that they use, and what is derived from them, such as
//! the foreign keys that other tables know of.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::{
    CollectionChange, DefinitionPlan, SqlFile, StoredCatalog, plan_restored_files,
    render_definitions_file,
};
use aerodb_engine::StateView;
use aerodb_engine::snapshots::NamedSnapshot;
use aerodb_engine::sql::RowLayout;
use aerodb_proto as proto;

use super::{SqlBackupScripts, check_layouts};
use crate::base::planner_threads::run_planner;
use crate::catalog::migration_records::check_idle;
use crate::catalog::stored::DEFINITIONS_FILE;
use crate::catalog::{changes, ownership, stored};

/// The catalog change for the end of a restore of `collections`, if it needs one.
pub async fn plan_restored_tables(
    state: &ApiState,
    caller: &Caller,
    view: Arc<StateView>,
    snapshot: NamedSnapshot,
    collections: &[String],
) -> Result<Option<proto::ChangeCatalog>, Problem> {
    let Some((after, returning)) = view.preview_restored_tables(&snapshot, collections)? else {
        return Ok(None);
    };
    check_idle(&view)?;
    let planning = state.clone();
    run_planner(state, caller, move || {
        let plan = plan_definitions(&after, &snapshot, &returning)?;
        let changes = changes::list_changes(&planning, &after, &plan)?;
        if changes.is_empty() {
            return Ok(None);
        }
        let changes = changes.into_iter().map(|it| proto::CatalogChange { change: Some(it) });
        Ok(Some(proto::ChangeCatalog { changes: changes.collect(), documents: None }))
    })
    .await
}

fn refuse(reason: &str) -> Problem {
    let detail = format!(
        "the tables cannot be restored with their definitions: {reason}; fix that first, or \
         restore under a new name"
    );
    Problem::new(Code::DefinitionsDiffer, detail)
}

/// `after` already has the `returning` tables, with the definitions that they return with.
fn plan_definitions(
    after: &StateView,
    snapshot: &NamedSnapshot,
    returning: &[String],
) -> Result<DefinitionPlan, Problem> {
    let mut catalog = stored::read_catalog(after);
    let in_force = catalog.definitions.clone();
    let saved = snapshot.read_sql();
    release_taken_ids(&mut catalog, returning);
    let mut scripts = stored::render_scripts(&catalog);
    let saved_definitions = saved.as_ref().and_then(|it| it.definitions.as_ref());
    let mut tables = scripts.clone();
    tables.retain(|name, _| returning.contains(name));
    let needed = SqlBackupScripts::new(
        tables,
        saved_definitions.map(render_definitions_file).unwrap_or_default(),
    );
    let shared = scripts.entry(DEFINITIONS_FILE.to_owned()).or_default();
    for statement in needed.list_missing_definitions(shared) {
        let statement = format!("\n{statement};\n");
        // The planner cannot read a table without its schema and types.
        let kinds = ["schema", "collation", "type", "domain", "sequence"];
        if kinds.iter().any(|kind| statement.trim_start().starts_with(&format!("create {kind} "))) {
            catalog.definitions.source.push_str(&statement);
            catalog.definitions.declaration = None;
        }
        shared.push_str(&statement);
    }
    let files: Vec<_> = scripts.iter().map(|(name, content)| SqlFile { name, content }).collect();
    let mut plan =
        plan_restored_files(&catalog, &files, &in_force).map_err(|it| refuse(&it.error.message))?;
    let planned = stored::apply_plan(&catalog, &plan);
    let is_new = |it: &&proto::SqlSequence| !catalog.definitions.sequences.contains(it);
    if let Some(sequence) = planned.definitions.sequences.iter().find(is_new)
        && saved.is_none()
    {
        return Err(refuse(&format!("the snapshot lacks the value of sequence {}", sequence.name)));
    }
    let layouts = catalog.collections.iter().filter(|it| returning.contains(&it.name));
    let layouts =
        layouts.filter_map(|it| Some((it.name.clone(), RowLayout::of(it.table.as_ref())?)));
    check_layouts(&layouts.collect(), &planned)?;
    include_tables(&mut plan, &planned, returning)?;
    for change in plan.collections.iter_mut().filter(|it| returning.contains(&it.name)) {
        // The rows have met the constraints before.
        change.requires_empty = None;
        add_unrecorded(after, change)?;
    }
    Ok(plan)
}

/// Adds the `returning` tables to `plan`. Their native indexes and policies date from the drop, and
/// a function or setting that they were translated with may have changed since.
fn include_tables(
    plan: &mut DefinitionPlan,
    planned: &StoredCatalog,
    returning: &[String],
) -> Result<(), Problem> {
    let mut translated = stored::read_translations(planned)?;
    for found in planned.collections.iter().filter(|it| returning.contains(&it.name)) {
        if plan.collections.iter().all(|it| it.name != found.name)
            && let Some(table) = translated.remove(&found.name)
        {
            plan.collections.push(CollectionChange {
                name: found.name.clone(),
                before: Some(table.clone()),
                after: Some(table),
                table: found.table.clone(),
                ..CollectionChange::default()
            });
        }
    }
    Ok(())
}

/// Without a recorded translation, `before` was derived with today's functions, and can lack what
/// SQL had defined. That must not stay behind as if the native API had added it.
fn add_unrecorded(view: &StateView, change: &mut CollectionChange) -> Result<(), Problem> {
    if let Some((before, after)) = change.before.as_mut().zip(change.after.as_ref())
        && ownership::read_recorded(view, &change.name).is_none()
    {
        let inferred = ownership::infer_unrecorded(view, &change.name, &before.policies)?;
        let names = inferred.former.into_iter().chain(inferred.ambiguous).chain(inferred.contested);
        before.policies.extend(names.map(|name| proto::Policy { name, ..Default::default() }));
        before.indexes.extend(after.indexes.iter().cloned());
    }
    Ok(())
}

/// Clears the IDs of the `returning` tables that other objects have taken since, so that the plan
/// assigns new ones.
fn release_taken_ids(catalog: &mut StoredCatalog, returning: &[String]) {
    let others = catalog.collections.iter().filter(|it| !returning.contains(&it.name));
    let objects = others.flat_map(|it| &it.table).flat_map(|table| &table.identities);
    let parts = objects.chain(&catalog.definitions.identities).flat_map(|object| &object.parts);
    let taken: BTreeSet<_> = parts.map(|part| part.id).collect();
    let tables = catalog.collections.iter_mut().filter(|it| returning.contains(&it.name));
    let objects = tables.flat_map(|it| &mut it.table).flat_map(|table| &mut table.identities);
    for part in objects.flat_map(|object| &mut object.parts) {
        if part.kind() != proto::SqlPartKind::Column && taken.contains(&part.id) {
            part.id = 0;
        }
    }
}
