//! Plans DDL: takes the stored definitions and new statements, and returns the catalog changes that
//! the leader must commit.
//!
//! The stored records are decoded into a model, and the statements change that model. Each affected
//! table is then translated into its *native form*, which is the JSON Schema, indexes, references
//! and policies of its collection. Whatever cannot be enforced as in PostgreSQL is an error.

pub(crate) mod access_conversion;
pub(crate) mod catalog_provider;
pub(crate) mod changes;
pub(crate) mod column_edits;
pub(crate) mod exposure;
mod index_forms;
pub(crate) mod lenient;
pub(crate) mod load;
mod loaded_model;
pub(crate) mod local_times;
mod ownership;
mod rebound_calls;
pub(crate) mod restrictions;
pub(crate) mod rewrites;
pub(crate) mod search_path;
mod sequence_moves;
pub(crate) mod session_parameters;
mod shared_files;
mod stored_collections;
pub(crate) mod stored_state;
pub(crate) mod table_changes;
mod unstated_grants;
pub(crate) mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::view::InitialGrants;
use aerodb_proto::{
    ChangeColumns, NativeTable, Policy, SqlDefinitions, SqlNotice, SqlSequenceMove, SqlTableSchema,
};
use aerodb_sql::{ConnectionSettings, SessionZone, SqlError, contain_panics};

use crate::commands::ownership::DefinitionAuthor;
use crate::commands::postgres_rules::states_postgres_rules;
use crate::commands::reader::DefinitionReader;
use crate::commands::script::{ScriptStatement, StatementKind};
use crate::commands::unapplied::UnappliedStatements;
use crate::derivation::codec::decode_roles;
use crate::derivation::validate::DefiningSession;
use crate::model::CopyOnWrite;
use catalog_provider::install_system_catalog;
use changes::plan_changes;
pub use stored_collections::{StoredCollection, StoredCollections};
use stored_state::{PlannerCache, StoredState};
use table_changes::CollectionOrigins;

/// The stack for planning. The interpreter's parser bounds the depth of every expression, and the
/// translation nests only a few of them. Untouched pages cost no memory.
const PLANNER_STACK_BYTES: usize = 256 << 20;

/// The SQL definitions of a cluster.
#[derive(Clone, Debug, Default)]
pub struct StoredCatalog {
    /// The definitions that belong to no collection, such as types, views and functions.
    pub definitions: CopyOnWrite<SqlDefinitions>,
    /// All user collections, including those that SQL did not create.
    pub collections: StoredCollections,
    /// The default privileges that apply to the objects that statements create.
    pub initial_grants: InitialGrants,
    /// Who has sent the statements.
    pub author: DefinitionAuthor,
    /// The user name of the connection that has sent them, if one has.
    pub connection_login: Option<String>,
    /// Whether the statements that cannot take effect fail.
    pub unapplied: UnappliedStatements,
    /// The time that existing rows get in an added column with the default `now()`, in microseconds
    /// since 1970.
    pub now_micros: i64,
    /// The time zone of the session whose statements are planned.
    pub zone: SessionZone,
    /// The parameters of that session, if it is a connection.
    pub settings: ConnectionSettings,
    /// What earlier plans have derived.
    pub cache: PlannerCache,
    /// Whether a collection that SQL did not create has policies, and so can be open to clients.
    pub has_native_policies: bool,
    /// The feature level of the cluster, which tells what every possible leader enforces.
    pub feature_level: u32,
    /// The roles that users have. Needed only to convert the former access rules.
    pub user_roles: BTreeSet<String>,
}

impl StoredCatalog {
    pub(crate) fn describe_session(&self) -> DefiningSession {
        DefiningSession {
            now_micros: self.now_micros,
            zone: self.zone.clone(),
            settings: self.settings.clone(),
            login: self.author.login().map(str::to_owned),
        }
    }
}

/// A project file.
#[derive(Clone, Copy, Debug)]
pub struct SqlFile<'s> {
    /// The name by which errors refer to it.
    pub name: &'s str,
    /// Its statements.
    pub content: &'s str,
}

/// Why definitions are refused.
#[derive(Clone, Debug)]
pub struct DefinitionError {
    /// The error. Its position is in the script or file.
    pub error: SqlError,
    /// The index of the statement, for [`plan_statements`].
    pub statement: Option<usize>,
    /// The file, for [`plan_files`].
    pub file: Option<String>,
}

impl From<SqlError> for DefinitionError {
    fn from(error: SqlError) -> Self {
        Self { error, statement: None, file: None }
    }
}

/// The difference between the stored and the wanted definitions.
#[derive(Clone, Debug, Default)]
pub struct DefinitionPlan {
    /// The collections that change. Referenced ones come first, and dropped ones last.
    pub collections: Vec<CollectionChange>,
    /// The new definitions that belong to no collection, if they change.
    pub definitions: Option<SqlDefinitions>,
    /// The stored sequences that are dropped and created again, as `schema.name`.
    pub recreated_sequences: Vec<String>,
    /// The sequences whose state moves to or from a collection's ID counter.
    pub sequence_moves: Vec<SqlSequenceMove>,
    /// The new `client_history` of collections that SQL did not create.
    pub native_histories: BTreeMap<String, bool>,
    /// The policies of `_objects` that SQL defines now.
    pub file_policies_before: Vec<Policy>,
    /// The policies of `_objects` that SQL defines afterwards.
    pub file_policies_after: Vec<Policy>,
    /// Skipped statements, cascades, and harmless differences from PostgreSQL.
    pub notices: Vec<SqlNotice>,
}

impl DefinitionPlan {
    /// Whether a stored sequence loses its last value.
    pub fn drops_sequence(&self, schema: &str, name: &str) -> bool {
        let Some(wanted) = &self.definitions else { return false };
        !wanted.sequences.iter().any(|it| it.schema == schema && it.name == name)
            || self.recreated_sequences.contains(&format!("{schema}.{name}"))
    }
}

/// The change of one collection. If only the triggers of a native collection change, `before` and
/// `after` are both `None`.
#[derive(Clone, Debug, Default)]
pub struct CollectionChange {
    /// The collection.
    pub name: String,
    /// Its current native form, as far as SQL defines it. `None` if it is created.
    pub before: Option<NativeTable>,
    /// Its wanted native form. `None` if it is dropped.
    pub after: Option<NativeTable>,
    /// Its wanted record.
    pub table: Option<SqlTableSchema>,
    /// The collection that takes this name and keeps its rows. `before` describes that one.
    pub renamed_from: Option<String>,
    /// It has to be dropped and created again.
    pub is_recreated: bool,
    /// The error message for a collection with documents, if the change needs an empty one.
    pub requires_empty: Option<String>,
    /// The columns that are added, renamed and dropped without rewriting the rows.
    pub columns: Option<ChangeColumns>,
}

/// Plans statements that change the stored definitions, in their order.
pub fn plan_statements(
    stored: &StoredCatalog,
    statements: &[ScriptStatement<'_>],
) -> Result<DefinitionPlan, DefinitionError> {
    run_guarded(|| {
        let old = StoredState::load(stored)?;
        let mut reader = old.start_reader();
        apply_statements(&mut reader, statements.iter())
            .and_then(|()| plan_changes(&old, reader, None))
            .map_err(|mut failure| {
                // An error in the final state is attributed to the last statement.
                failure.statement = failure.statement.or(statements.len().checked_sub(1));
                if let Some(statement) = failure.statement.and_then(|at| statements.get(at)) {
                    failure.error = statement.locate_error(failure.error);
                }
                failure
            })
    })
}

/// Plans the replacement of all stored definitions by those in `files`, which can be in any order.
pub fn plan_files(
    stored: &StoredCatalog,
    files: &[SqlFile<'_>],
) -> Result<DefinitionPlan, DefinitionError> {
    plan_replacement(stored, files, FileOrigin::Project, None, &stored.definitions)
}

/// Like [`plan_files`], for files that a release up to 0.4.0 has pulled. They imply access that
/// later files state: they omit the grants of open sequences, and can have been written with
/// `aerodb.postgres_rules` off.
pub fn plan_older_files(
    stored: &StoredCatalog,
    files: &[SqlFile<'_>],
) -> Result<DefinitionPlan, DefinitionError> {
    plan_replacement(stored, files, FileOrigin::OlderPull, None, &stored.definitions)
}

/// What has produced the files of a replacement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileOrigin {
    /// A user or a current release.
    Project,
    /// A pull by a release up to 0.4.0.
    OlderPull,
    /// The records of a catalog or backup, of any release.
    Records,
}

/// Like [`plan_files`], for files that a restore has rendered from records. It can have reduced the
/// shared definitions to their `source`, which has no passwords, so logins come from `in_force`,
/// the cluster's shared record.
pub fn plan_restored_files(
    stored: &StoredCatalog,
    files: &[SqlFile<'_>],
    in_force: &SqlDefinitions,
) -> Result<DefinitionPlan, DefinitionError> {
    plan_replacement(stored, files, FileOrigin::Records, None, in_force)
}

/// Like [`plan_files`], for reverting to earlier definitions. `origins` maps tables to the stored
/// collections whose rows they keep, without validating those rows. Any other collection that has
/// the name of such a table is dropped.
pub fn plan_earlier_files(
    stored: &StoredCatalog,
    files: &[SqlFile<'_>],
    origins: &CollectionOrigins,
) -> Result<DefinitionPlan, DefinitionError> {
    plan_replacement(stored, files, FileOrigin::Records, Some(origins), &stored.definitions)
}

/// Implements [`plan_earlier_files`] if there are `revert_origins`, and otherwise [`plan_files`].
fn plan_replacement(
    stored: &StoredCatalog,
    files: &[SqlFile<'_>],
    origin: FileOrigin,
    revert_origins: Option<&CollectionOrigins>,
    in_force: &SqlDefinitions,
) -> Result<DefinitionPlan, DefinitionError> {
    let no_origins = CollectionOrigins::new();
    let origins = revert_origins.unwrap_or(&no_origins);
    run_guarded(|| {
        let old = StoredState::load(stored)?;
        let mut statements = load::order_statements(files)?;
        load::check_order_independent(&statements)?;
        // All files are applied atomically anyway.
        statements
            .retain(|(_, it)| !matches!(it.kind, StatementKind::Begin | StatementKind::Commit));
        let mut reader = DefinitionReader::new(load::load_native(stored));
        // Files that lack these settings must not open the objects that connections create.
        let settings = &mut reader.model.api_settings;
        settings.exposes_connection_objects = old.model.api_settings.exposes_connection_objects;
        settings.private_logins.clone_from(&old.model.api_settings.private_logins);
        reader.earlier = Some(old.derivation.clone());
        reader.initial_grants = stored.initial_grants;
        if origin != FileOrigin::Project {
            reader.open_sequences = unstated_grants::list_generated_sequences(&statements);
        }
        let shared = old.model.tables().iter().filter(|(_, it)| it.is_shared());
        reader.shared_tables = shared.map(|(key, _)| key.clone()).collect();
        reader.shared_tables.extend(shared_files::list_shared_tables(&statements, origin));
        // A revert must restore each key exactly as it was.
        if revert_origins.is_none() {
            for (key, table) in old.model.tables() {
                reader.kept_keys.insert(key.clone(), table.primary_key.clone());
                reader.stored_indexes.insert(key.clone(), table.indexes.clone());
            }
        }
        unstated_grants::apply_keeping_grants(&mut reader, &statements, &old.model)
            .and_then(|()| {
                if (stored.has_had_former_rules() || origin == FileOrigin::OlderPull)
                    && !statements.iter().any(|(_, it)| states_postgres_rules(it))
                {
                    access_conversion::convert_files(&mut reader, &old)?;
                }
                shared_files::convert_tables(&mut reader, &old.model)?;
                reader.model.inherit_key_order(Some(&old.model));
                reader.model.lenient_helpers.clone_from(&old.model.lenient_helpers);
                reader.model.inherit_stored(&old.model, origins);
                reader.model.inherit_owners(&old.model);
                if let Some(shared) = &in_force.declaration {
                    reader.model.inherit_logins(&decode_roles(&shared.read_access().roles)?);
                }
                if revert_origins.is_none() {
                    reader.model.record_new_sequence_types(&old.model);
                }
                ownership::accept_kept_policies(&old, &mut reader.model);
                plan_changes(&old, reader, Some(origins))
            })
            .map_err(|mut failure| {
                if let Some((file, at)) = failure.statement.take().and_then(|at| statements.get(at))
                {
                    failure.error = at.locate_error(failure.error);
                    failure.file = Some((*file).to_owned());
                }
                failure
            })
    })
}

/// The catalog as `plan` leaves it.
pub fn apply_plan(stored: &StoredCatalog, plan: &DefinitionPlan) -> StoredCatalog {
    let mut collections = stored.collections.clone();
    for former in plan.collections.iter().filter_map(|change| change.renamed_from.as_ref()) {
        collections.remove(former);
    }
    for change in &plan.collections {
        let former = collections.remove(&change.name);
        let has_integer_ids = match &change.after {
            Some(after) => after.integer_ids,
            None if change.before.is_some() => continue,
            None => former.is_some_and(|former| former.has_integer_ids),
        };
        let name = change.name.clone();
        let table = change.table.clone();
        collections.insert(StoredCollection { name, table, has_integer_ids }.into());
    }
    let definitions =
        plan.definitions.clone().map_or_else(|| stored.definitions.clone(), CopyOnWrite::from);
    let zone = stored.zone.clone();
    StoredCatalog {
        definitions,
        collections,
        zone,
        settings: stored.settings.clone(),
        cache: stored.cache.clone(),
        author: stored.author.clone(),
        connection_login: stored.connection_login.clone(),
        user_roles: stored.user_roles.clone(),
        ..*stored
    }
}

fn apply_statements<'s>(
    reader: &mut DefinitionReader,
    statements: impl Iterator<Item = &'s ScriptStatement<'s>>,
) -> Result<(), DefinitionError> {
    for (index, statement) in statements.enumerate() {
        reader.origin = Some(index);
        let locate = |error| DefinitionError { error, statement: Some(index), file: None };
        if reader.zone.is_utc() {
            reader.apply(statement.text).map_err(locate)?;
            continue;
        }
        if statement.sets_utc() {
            reader.zone = SessionZone::default();
        }
        let text = reader.resolve_local_times(statement.text).map_err(locate)?;
        reader.apply(&text).map_err(locate)?;
    }
    Ok(())
}

/// Runs the planner on a stack of its own, and turns a panic into an error.
pub(crate) fn run_guarded<T>(
    plan: impl FnOnce() -> Result<T, DefinitionError>,
) -> Result<T, DefinitionError> {
    install_system_catalog();
    stacker::grow(PLANNER_STACK_BYTES, || contain_panics(|| Ok(plan())))?
}
