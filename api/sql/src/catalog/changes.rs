//! Turns planned definitions into one atomic catalog change. Indexes, references, policies and
//! settings that SQL did not define are left as they are.

use aerodb_api_core::caller::DatabaseLogin;
use aerodb_api_core::catalog_change::collections::CollectionDefinition;
use aerodb_api_core::catalog_change::policies::{self, find_collection, list_policy_changes};
use aerodb_api_core::catalog_change::settle::find_reference_failure;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{CollectionChange, DefinitionPlan, FullName, StoredCatalog};
use aerodb_engine::StateView;
use aerodb_engine::credential::{USERS, list_login_roles};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use proto::catalog_change::Change;

use super::columns::{RemappedTable, ReplacedNames};
use super::moved_fields::check_moved_fields;
pub(crate) use super::ownership::OBJECTS;
use super::ownership::{changes_file_policies, list_native_policies};
use super::renamed_lookups::{list_lookup_changes, rename_lookups};
use super::stored;
use crate::base::dependencies::get_dependencies;
use crate::base::errors::{OBJECT, sql_problem};

/// Checks what the planner cannot: the limits of native definitions, and RPC names.
pub(crate) fn check_definitions(
    state: &ApiState,
    view: &StateView,
    catalog: &StoredCatalog,
    plan: &DefinitionPlan,
) -> Result<(), Problem> {
    for change in &plan.collections {
        let Some(after) = &change.after else { continue };
        CollectionDefinition::new(&change.name, state)
            .and_then(|empty| empty.with_table(after, state))
            .and_then(|_| policies::add_derived(Vec::new(), &after.policies, state))
            .map_err(|problem| attribute(problem, &change.name))?;
    }
    if plan.definitions.is_none() {
        return Ok(());
    }
    for role in list_login_roles(plan.definitions.as_ref()) {
        if DatabaseLogin::find(view, &role.name)?.is_some() {
            let message = format!(
                "an API key has the database user {:?}: revoke it, or choose another role name",
                role.name
            );
            return Err(sql_problem(sqlstate::DUPLICATE_OBJECT, message));
        }
    }
    let files = get_dependencies(state).queries.files(view)?;
    check_function_names(&stored::apply_plan(catalog, plan), view, files.keys())
}

/// Refuses a function in `public` whose RPC name is taken. `files` are paths of project files.
pub fn check_function_names<'a>(
    wanted: &StoredCatalog,
    view: &StateView,
    files: impl Iterator<Item = &'a String>,
) -> Result<(), Problem> {
    // Most functions are unchanged, and have been parsed already.
    let parsed = view.sql_schema().catalog().functions().map(|it| (it.source(), it.name()));
    let parsed: std::collections::BTreeMap<_, _> = parsed.collect();
    let name_function = |source: &str| match parsed.get(source) {
        Some(&(schema, name)) => FullName::new(schema, name),
        None => aerodb_ddl::find_defined_object(source),
    };
    let defined: Vec<_> =
        wanted.definitions.functions.iter().map(|it| name_function(&it.source)).collect();
    let taken = files.filter_map(|file| Some((file.strip_prefix("queries/")?, "a stored query")));
    for (name, owner) in taken.chain([("transaction", "the built-in transaction endpoint")]) {
        if defined.contains(&FullName::new("public", name)) {
            let message = format!(
                "function \"{name}\" has the same RPC name as {owner}; rename the function"
            );
            return Err(sql_problem(sqlstate::DUPLICATE_FUNCTION, message).with(OBJECT, name));
        }
    }
    Ok(())
}

/// The change that stores the SQL definitions of `plan`. It must be the last of its command.
pub fn build_sql_change(view: &StateView, plan: &DefinitionPlan) -> Change {
    // The leader also checks that the dropped collection of a renamed table is empty.
    let remaining =
        plan.collections.iter().filter(|it| !stored::is_drop(it) || it.requires_empty.is_some());
    let tables = remaining.map(|change| proto::ChangeSqlTable {
        collection: change.name.clone(),
        table: change.table.clone(),
        requires_empty: change.requires_empty.is_some(),
    });
    let mut change = proto::ChangeSql {
        catalog_revision: view.catalog_revision(),
        definitions: plan.definitions.clone(),
        tables: tables.collect(),
        recreated_sequences: plan.recreated_sequences.clone(),
        sequence_moves: plan.sequence_moves.clone(),
        objects: None,
    };
    view.omit_unchanged_objects(&mut change);
    Change::ChangeSql(change)
}

/// Refuses a change that is valid only for an empty table if the table has rows.
pub fn check_empty(view: &StateView, change: &CollectionChange) -> Result<(), Problem> {
    if let Some(message) = &change.requires_empty
        && !view.has_planned_catalog()
        && has_rows(view, &change.name)?
    {
        return Err(sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message.clone()));
    }
    Ok(())
}

/// Whether the collection `name` exists and has documents.
pub(crate) fn has_rows(view: &StateView, name: &str) -> Result<bool, Problem> {
    let Some(collection) = view.collection(name) else { return Ok(false) };
    Ok(view.stats(&collection)?.documents > 0)
}

/// Refuses a plan that needs an empty table which has rows in `view`.
pub(crate) fn check_all_empty(view: &StateView, plan: &DefinitionPlan) -> Result<(), Problem> {
    plan.collections.iter().try_for_each(|change| check_empty(view, change))
}

pub(crate) fn list_changes(
    state: &ApiState,
    view: &StateView,
    plan: &DefinitionPlan,
) -> Result<Vec<Change>, Problem> {
    let names = ReplacedNames::list(view, plan);
    let drop = |name: &str| Change::DropCollection(proto::DropCollection { name: name.to_owned() });
    // A recreated collection is dropped first, and other collections last, when nothing needs them.
    let mut first = Vec::new();
    let mut changes = Vec::new();
    let mut last = Vec::new();
    for change in &plan.collections {
        check_empty(view, change).map_err(|problem| problem.with(OBJECT, change.name.as_str()))?;
        if stored::is_drop(change) {
            last.push(drop(&change.name));
            continue;
        }
        let (releases, updates) = list_table_changes(state, view, change, &names)
            .map_err(|problem| attribute(problem, &change.name))?;
        first.extend(releases);
        changes.extend(updates);
    }
    changes.extend(plan.native_histories.iter().map(|(name, is_on)| {
        Change::ChangeSettings(proto::ChangeSettings {
            collection: name.clone(),
            client_history: Some(proto::ClientHistory::chosen(*is_on).into()),
            ..Default::default()
        })
    }));
    first.extend(names.dropped.into_iter().map(drop));
    if !names.renamed.is_empty() {
        let new_names = names.renamed.clone();
        first.push(Change::RenameCollections(proto::RenameCollections { new_names }));
        changes.extend(list_lookup_changes(view, plan, &names.renamed)?);
    }
    if changes_file_policies(view, plan)? {
        let live = find_collection(view, OBJECTS)?.policies.clone();
        let native = list_native_policies(view, OBJECTS, &live, &plan.file_policies_before)?;
        let native = rename_lookups(native, &names.renamed)?;
        let wanted = policies::add_derived(native, &plan.file_policies_after, state)?;
        changes.extend(list_policy_changes(OBJECTS, &live, &wanted)?);
    }
    let mut changes: Vec<Change> = [first, changes, last].into_iter().flatten().collect();
    if !changes.is_empty() || !plan.collections.is_empty() || plan.definitions.is_some() {
        changes.push(build_sql_change(view, plan));
    }
    Ok(changes)
}

/// The changes to one table before collections give up their `names`, and those after.
fn list_table_changes(
    state: &ApiState,
    view: &StateView,
    change: &CollectionChange,
    names: &ReplacedNames<'_>,
) -> Result<(Vec<Change>, Vec<Change>), Problem> {
    let (name, Some(after)) = (&change.name, &change.after) else { return Ok(Default::default()) };
    let existing = change.before.as_ref().zip(view.collection(change.stored_name()));
    // `DROP TABLE` followed by `CREATE TABLE` starts over, unlike a change of the primary key.
    let changes_key = change.requires_empty.is_some() || names.renamed.contains_key(name);
    let existing = existing.filter(|_| !change.is_recreated || changes_key);
    if existing.is_some() {
        check_moved_fields(state, view, change)?;
    }
    let remapped =
        existing.as_ref().map(|(before, it)| RemappedTable::new(view, it, before, change, names));
    let remapped = remapped.transpose()?;
    let (own, own_policies) = match &remapped {
        Some(RemappedTable { before, live, .. }) => (
            CollectionDefinition::of(live).without_table(before),
            list_native_policies(view, change.stored_name(), &live.policies, &before.policies)?,
        ),
        None => (CollectionDefinition::new(name, state)?, Vec::new()),
    };
    let wanted = own.with_table(after, state)?;
    let own_policies = rename_lookups(own_policies, &names.renamed)?;
    let wanted_policies = policies::add_derived(own_policies, &after.policies, state)?;
    let Some(((_, stored), remapped)) = existing.zip(remapped).filter(|_| !change.is_recreated)
    else {
        let mut changes = wanted.creation();
        changes.extend(list_policy_changes(name, &[], &wanted_policies)?);
        return Ok((Vec::new(), changes));
    };
    let released = CollectionDefinition::of(&stored).without_references_to(&names.dropped);
    let releases = released.changes_from(&CollectionDefinition::of(&stored))?;
    let RemappedTable { before, live, .. } = &remapped;
    let mut changes = wanted.changes_from(&CollectionDefinition::of(&remapped.released))?;
    // Failed references are in no collection file either. Declaring the references again removes
    // them, or validates those that are still wanted.
    if find_reference_failure(live).is_some() && before.references != after.references {
        changes.push(wanted.redeclare_references());
    }
    changes.extend(list_failed_index_drops(live, &before.indexes, &after.indexes));
    changes.extend(list_policy_changes(name, &live.policies, &wanted_policies)?);
    remapped.add_to(&mut changes);
    Ok((releases, changes))
}

/// Failed indexes are in no collection file, so comparing files does not drop them.
fn list_failed_index_drops(
    live: &proto::Collection,
    before: &[proto::Index],
    after: &[proto::Index],
) -> Vec<Change> {
    let has = |indexes: &[proto::Index], name: &str| indexes.iter().any(|index| index.name == name);
    let failed = live.indexes.iter().filter(|index| index.state() == proto::IndexState::Failed);
    failed
        .filter(|index| !index.is_staged() && !index.is_conversion)
        .filter(|index| has(before, &index.name) && !has(after, &index.name))
        .map(|index| proto::DropIndex { collection: live.name.clone(), name: index.name.clone() })
        .map(Change::DropIndex)
        .collect()
}

fn attribute(problem: Problem, table: &str) -> Problem {
    problem.prefixed(&format!("table \"{table}\": ")).with(OBJECT, table)
}

/// The command that commits `changes` together with `documents`.
pub(crate) fn build_command(
    changes: Vec<Change>,
    mut documents: SystemWrite,
) -> Result<proto::ChangeCatalog, Problem> {
    if changes.iter().any(references_users) {
        // A foreign key to `auth.users` needs that collection, which is created on demand.
        documents = documents.create(&USERS)?;
    }
    let changes = changes.into_iter().map(|change| proto::CatalogChange { change: Some(change) });
    Ok(proto::ChangeCatalog { changes: changes.collect(), documents: Some(documents.message()) })
}

fn references_users(change: &Change) -> bool {
    let references = match change {
        Change::CreateCollection(create) => &create.references,
        Change::ChangeSettings(proto::ChangeSettings { references: Some(new), .. }) => {
            &new.references
        }
        _ => return false,
    };
    references.iter().any(|reference| reference.collection == USERS.name)
}

/// The collection that `change` is about.
pub(crate) fn name_collection(change: &Change) -> Option<String> {
    match change {
        Change::CreateCollection(create) => Some(create.name.clone()),
        Change::DropCollection(drop) => Some(drop.name.clone()),
        Change::ChangeSettings(change) => Some(change.collection.clone()),
        Change::CreateIndex(create) => Some(create.collection.clone()),
        Change::DropIndex(drop) => Some(drop.collection.clone()),
        Change::ChangePolicies(change) => Some(change.collection.clone()),
        Change::ChangeSql(_) | Change::RenameCollections(_) => None,
    }
}
