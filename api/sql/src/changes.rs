//! Turns planned definitions into one atomic catalog change. Indexes, references, policies and
//! settings that SQL did not define are left as they are.

use std::sync::Arc;
use std::time::Duration;

use aerodb_ddl::{CollectionChange, DefinitionPlan, StoredCatalog};
use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::sqlstate;
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use futures::FutureExt;
use proto::catalog_change::Change;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::builds::{StartedBuilds, list_unenforced, starts_build};
use super::columns::{RemappedTable, ReplacedNames};
use super::errors::{OBJECT, sql_problem};
pub(crate) use super::ownership::OBJECTS;
use super::ownership::{changes_file_policies, list_native_policies};
use super::transaction::PlannedTransaction;
use super::undo::DefinitionUndo;
use super::{interactive, run_planner, stored};
use crate::dependencies::get_dependencies;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::catalog_change::collections::CollectionDefinition;
use aerodb_api_core::catalog_change::policies::{self, find_collection, list_policy_changes};
use aerodb_api_core::catalog_change::settle::find_reference_failure;
use aerodb_api_core::catalog_change::{CatalogChangeSet, change_catalog};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};

/// How often definitions are planned while other requests change the catalog.
pub(super) const ATTEMPTS_MAX: u32 = 20;
/// The pause before the next attempt grows by this much, so that index builds can finish.
pub(super) const RETRY_STEP: Duration = Duration::from_millis(20);

/// Definitions that have been committed.
pub(super) struct AppliedDefinitions {
    pub(super) revision: u64,
    pub(super) notices: Vec<proto::SqlNotice>,
    pub(super) builds: StartedBuilds,
    pub(super) undo: DefinitionUndo,
}

/// The warnings about unfinished builds, or the failure of one with the result of the undo.
pub(super) type BuildOutcome =
    Result<Vec<proto::SqlNotice>, (Problem, Option<Result<(), Problem>>)>;

impl AppliedDefinitions {
    /// Waits until the new constraints are enforced, and undoes the definitions if rows violate
    /// one or `cancel` is triggered. This continues if the request ends first.
    pub(super) async fn settle(
        self,
        state: &ApiState,
        caller: &Caller,
        cancel: CancellationToken,
    ) -> BuildOutcome {
        let (state, caller) = (state.clone(), caller.clone());
        let task = tokio::spawn(async move {
            let built = cancel.run_until_cancelled(self.builds.wait(&state, self.revision)).await;
            let Some(built) = built else {
                if let Err(failure) = self.undo.apply(&state, &caller).await {
                    let detail = format!("the build could not be stopped: {}", failure.detail());
                    return Err((Problem::new(Code::OutcomeUnknown, detail), None));
                }
                let problem = sql_problem(sqlstate::QUERY_CANCELED, "the build was cancelled");
                return Err((problem, Some(Ok(()))));
            };
            match built {
                Ok(pending) => Ok(pending),
                Err(problem) if problem.status().is_server_error() => Err((problem, None)),
                Err(problem) => Err((problem, Some(self.undo.apply(&state, &caller).await))),
            }
        });
        task.await.unwrap_or_else(|error| Err((Problem::internal(error), None)))
    }
}

/// Where the definitions of a catalog change come from.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum DefinitionSource {
    /// A client's statements. They run as a transaction, unless they start an online build.
    Script,
    /// An undo, a restore or an adoption, which is always one command.
    Generated,
}

/// Plans definitions on the current catalog and commits them with an audit entry.
pub(super) async fn apply(
    state: &ApiState,
    caller: &Caller,
    source: DefinitionSource,
    plan: impl Fn(&StoredCatalog) -> Result<DefinitionPlan, Problem> + Clone + Send + 'static,
    (action, detail): (&str, Value),
) -> Result<AppliedDefinitions, Problem> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
        super::migrations::check_idle(&view)?;
        let (revision, planning, plan) = (view.revision(), state.clone(), plan.clone());
        let author = caller.clone();
        let base = view.clone();
        let (changes, undo, notices) = run_planner(state, caller, move || {
            let catalog = stored::read_catalog_for(&view, author.login());
            let plan = plan(&catalog)?;
            check_plan(&planning, &view, &catalog, &plan)?;
            let changes = list_changes(&planning, &view, &plan)?;
            let undo = DefinitionUndo::new(&catalog, &plan, revision);
            Ok((changes, undo, [plan.notices, list_unenforced(&view)].concat()))
        })
        .await?;
        let builds = StartedBuilds::of(&changes);
        let applied = AppliedDefinitions { revision, notices, builds, undo };
        if changes.is_empty() {
            return Ok(applied);
        }
        let names: Vec<Option<String>> = changes.iter().map(name_collection).collect();
        let mut documents = SystemWrite::new();
        if changes.iter().any(references_users) {
            documents = documents.create(&USERS)?;
        }
        let set = CatalogChangeSet { changes, documents };
        let is_transaction = source == DefinitionSource::Script
            && base.feature_level() >= proto::FEATURE_LEVEL_11
            && !set.changes.iter().any(|change| starts_build(&set.changes, change));
        let committed = if is_transaction {
            let record =
                with_audit_entry(SystemWrite::new(), caller, action, "sql", detail.clone())?;
            commit_transaction(state, caller, base, set, record).boxed().await
        } else {
            let entry = (action, "sql", detail.clone());
            change_catalog(state, caller, None, set, entry).await.map(|outcome| outcome.revision)
        };
        match committed {
            Ok(revision) => return Ok(AppliedDefinitions { revision, ..applied }),
            Err(problem) if problem.code() == Code::Conflict && attempts < ATTEMPTS_MAX => {
                tokio::time::sleep(RETRY_STEP * (attempts - 1)).await;
            }
            Err(problem) => {
                let index = problem.member("index").and_then(Value::as_u64);
                let name = index.and_then(|index| names.get(usize::try_from(index).ok()?)?.clone());
                // The index is that of a change, not of a statement.
                return Err(problem.with("index", Value::Null).with(OBJECT, name));
            }
        }
    }
}

/// Commits `set`, which was planned on `view`, as a transaction of one step. Returns the revision.
/// An error's `index` identifies the change.
async fn commit_transaction(
    state: &ApiState,
    caller: &Caller,
    view: Arc<StateView>,
    set: CatalogChangeSet,
    record: SystemWrite,
) -> Result<u64, Problem> {
    let changes =
        set.changes.into_iter().map(|it| proto::CatalogChange { change: Some(it) }).collect();
    let change = proto::ChangeCatalog { changes, documents: Some(set.documents.message()) };
    let mut planned = PlannedTransaction::of_change(&view, change.clone());
    let committed = interactive::commit_steps(state, caller, &mut planned, record.message());
    let problem = match committed.await {
        Err(problem) if problem.member("index").is_some() => problem,
        result => return result.map(|(revision, _)| revision),
    };
    // The leader names only the step. A preview finds the change that it has refused.
    let planning = state.clone();
    run_planner(state, caller, move || {
        let revision = view.revision();
        let mut preview = planning.handle().preview_catalog(view);
        match preview.apply(&change).map_err(QueryError::from)? {
            Ok(()) => Err(problem.with("index", Value::Null)),
            Err(refusal) => Err(refusal_problem(refusal, revision)),
        }
    })
    .await
}

/// Checks a transaction of definitions, which has no snapshot to return to.
pub(super) fn check_plan(
    state: &ApiState,
    view: &StateView,
    catalog: &StoredCatalog,
    plan: &DefinitionPlan,
) -> Result<(), Problem> {
    check_definitions(state, view, catalog, plan)?;
    DefinitionUndo::check_reversible(view, catalog, plan)
}

/// Checks what the planner cannot: the limits of native definitions, and RPC names.
pub(super) fn check_definitions(
    state: &ApiState,
    view: &StateView,
    catalog: &StoredCatalog,
    plan: &DefinitionPlan,
) -> Result<(), Problem> {
    stored::check_plan_level(view, plan)?;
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
        Some(&(schema, name)) => (schema.to_owned(), name.to_owned()),
        None => aerodb_ddl::find_defined_object(source),
    };
    let defined: Vec<_> =
        wanted.definitions.functions.iter().map(|it| name_function(&it.source)).collect();
    let taken = files.filter_map(|file| Some((file.strip_prefix("queries/")?, "a stored query")));
    for (name, owner) in taken.chain([("transaction", "the built-in transaction endpoint")]) {
        if defined.contains(&("public".to_owned(), name.to_owned())) {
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
    Change::ChangeSql(proto::ChangeSql {
        catalog_revision: view.catalog_revision(),
        definitions: plan.definitions.clone(),
        tables: tables.collect(),
        recreated_sequences: plan.recreated_sequences.clone(),
        sequence_moves: plan.sequence_moves.clone(),
    })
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
pub(super) fn has_rows(view: &StateView, name: &str) -> Result<bool, Problem> {
    let Some(collection) = view.collection(name) else { return Ok(false) };
    Ok(view.stats(&collection)?.documents > 0)
}

/// Refuses a plan that needs an empty table which has rows in `view`.
pub(super) fn check_all_empty(view: &StateView, plan: &DefinitionPlan) -> Result<(), Problem> {
    plan.collections.iter().try_for_each(|change| check_empty(view, change))
}

pub(super) fn list_changes(
    state: &ApiState,
    view: &StateView,
    plan: &DefinitionPlan,
) -> Result<Vec<Change>, Problem> {
    let names = ReplacedNames::list(view, plan);
    let drop = |name: &str| Change::DropCollection(proto::DropCollection { name: name.to_owned() });
    // A recreated collection is dropped first, and other collections last, when nothing needs them.
    let (mut first, mut changes, mut last) = (Vec::new(), Vec::new(), Vec::new());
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
    first.extend(names.dropped.into_iter().map(drop));
    if !names.renamed.is_empty() {
        first
            .push(Change::RenameCollections(proto::RenameCollections { new_names: names.renamed }));
    }
    if changes_file_policies(view, plan)? {
        let live = find_collection(view, OBJECTS)?.policies.clone();
        let native = list_native_policies(view, OBJECTS, &live, &plan.file_policies_before)?;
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

fn name_collection(change: &Change) -> Option<String> {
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

pub(super) fn references_users(change: &Change) -> bool {
    let references = match change {
        Change::CreateCollection(create) => &create.references,
        Change::ChangeSettings(proto::ChangeSettings { references: Some(new), .. }) => {
            &new.references
        }
        _ => return false,
    };
    references.iter().any(|reference| reference.collection == USERS.name)
}
