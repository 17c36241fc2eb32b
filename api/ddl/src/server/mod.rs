//! Plans the server's DDL: from the stored definitions and new statements to the wanted state.
//!
//! The stored records are decoded into a model, the statements change the model, and
//! the translation maps it to collections before and after. Nothing is skipped or approximated:
//! what has no exact native form is an error.

mod adoption;
mod api_settings;
mod auth_grants;
mod blocks;
mod catalog_views;
mod changes;
mod codec;
mod column_edits;
mod column_grants;
mod comments;
mod composite_types;
mod constraints;
mod cursor;
pub(crate) mod database_settings;
mod dependencies;
mod derivation;
mod domains;
mod drops;
mod event_triggers;
mod export;
mod exposure;
mod foreign_keys;
mod foreign_tables;
mod grants;
mod index_forms;
mod lenient;
mod load;
mod materialized_views;
mod migration;
mod model;
mod owner_roles;
mod ownership;
mod partition_bounds;
mod partitions;
mod policies;
mod postgres_rules;
mod publications;
mod queues;
mod reader;
mod records;
mod renames;
mod render;
mod restrictions;
mod rewrites;
mod role_access;
mod roles;
mod routines;
mod row_constraints;
mod rules;
mod script;
mod search_indexes;
mod sequence_grants;
mod sequences;
mod service_policies;
mod stored_forms;
mod stored_state;
mod table_changes;
mod table_copies;
mod table_renames;
mod tables;
mod test_script;
#[cfg(test)]
mod tests;
mod timeouts;
mod translate;
mod trigger_events;
mod triggers;
mod type_changes;
mod typed_records;
mod types;
mod upgrade;
mod vacuum;
mod validate;
mod views;

use aerodb_proto::{ChangeColumns, SqlDefinitions, SqlNotice, SqlTableSchema};
use aerodb_sql::{SqlError, contain_panics};
use serde_json::Value;

pub use adoption::{
    AccessOptions, AdoptionPlan, IdCounter, KeyCheck, SourceDatabase, SourceKind, plan_adoption,
    read_source,
};
pub use blocks::{BlockContext, RowSampler};
pub use catalog_views::install_system_catalog;
pub use codec::{decode_translation, encode_translation};
pub use export::{
    DeclaredTable, DumpPlan, DumpedSequence, DumpedTable, NativeRestriction, SchemaDiff,
    TableRelationship, diff_catalogs, list_relationships, plan_dump, render_attempt,
};
pub use export::{NativePredicate, SchemaAdvisor, SchemaFinding, ViewExposure, describe_remainder};
pub use exposure::CatalogExposure;
pub use migration::{
    CheckReport, MigrationBucket, MigrationInputs, MigrationStep, MigrationSteps, PlanReviewer,
    RowSelection, SqlDiagnostic, StepAction, TemporaryColumn, check_migrations, list_write_targets,
    plan_migration,
};
pub use model::Shared;
pub use postgres_rules::POSTGRES_RULES_ON;
pub use render::{render_definitions_file, render_table_file};
pub use restrictions::{AccessSnapshot, EarlyRestrictions, list_early_restrictions};
pub use script::{ScriptStatement, StatementKind, classify_script, split_mixed_statement};
pub use stored_state::PlannerCache;
pub use table_changes::CollectionOrigins;
pub use test_script::{
    TestAction, TestInclude, TestLibrary, TestStatement, find_test_includes, read_test_script,
};
pub use upgrade::{
    CatalogUpgrade, InferredOwners, NewTranslation, are_definitions_outdated, infer_policy_owners,
    is_table_outdated, plan_upgrade, read_translations,
};
pub use vacuum::{FullVacuum, read_full_vacuum};

use crate::CollectionPlan;
use changes::plan_changes;
use reader::DefinitionReader;
use stored_state::StoredState;

/// The stack for planning. The interpreter's parser bounds the depth of every expression, and the
/// translation nests only a few of them. Untouched pages cost no memory.
const PLANNER_STACK_BYTES: usize = 256 << 20;

/// The SQL definitions of a cluster.
#[derive(Clone, Debug, Default)]
pub struct StoredCatalog {
    /// Those that belong to no collection.
    pub definitions: SqlDefinitions,
    /// All user collections, including those that SQL did not create.
    pub collections: Vec<Shared<StoredCollection>>,
    /// Whether new indexes must have forms that nodes at feature level 8 can maintain, and column
    /// changes must rewrite the rows.
    pub is_below_level_9: bool,
    /// Whether definitions must have forms that nodes at feature level 9 can read back.
    pub is_below_level_10: bool,
    /// The time that existing rows get in an added column with the default `now()`, in microseconds
    /// since 1970.
    pub now_micros: i64,
    /// What earlier plans have derived.
    pub cache: PlannerCache,
}

/// A user collection.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredCollection {
    /// Its name.
    pub name: String,
    /// What SQL adds to it.
    pub table: Option<SqlTableSchema>,
    /// Whether its IDs are integers.
    pub has_integer_ids: bool,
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
    /// The policies of `_objects` that SQL defines now.
    pub file_policies_before: Vec<Value>,
    /// The policies of `_objects` that SQL defines afterwards.
    pub file_policies_after: Vec<Value>,
    /// Skipped statements, cascades, and harmless differences from PostgreSQL.
    pub notices: Vec<SqlNotice>,
}

/// The change of one collection. If only the triggers of a native collection change, `before` and
/// `after` are both `None`.
#[derive(Clone, Debug, Default)]
pub struct CollectionChange {
    /// The collection.
    pub name: String,
    /// Its current native form, as far as SQL defines it. `None` if it is created.
    pub before: Option<CollectionPlan>,
    /// Its wanted native form. `None` if it is dropped.
    pub after: Option<CollectionPlan>,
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
                // The last statement completes the state that is refused.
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
    plan_earlier_files(stored, files, &CollectionOrigins::new())
}

/// Like [`plan_files`], for a return to earlier definitions. The tables in `origins` keep the rows
/// of those collections, which are not examined. A collection whose name they take is dropped.
pub fn plan_earlier_files(
    stored: &StoredCatalog,
    files: &[SqlFile<'_>],
    origins: &CollectionOrigins,
) -> Result<DefinitionPlan, DefinitionError> {
    run_guarded(|| {
        let old = StoredState::load(stored)?;
        let mut statements = load::order_statements(files)?;
        load::check_order_independent(&statements)?;
        // All files are applied atomically anyway.
        statements
            .retain(|(_, it)| !matches!(it.kind, StatementKind::Begin | StatementKind::Commit));
        let mut reader = DefinitionReader::new(load::load_native(stored));
        // Files that were written before the setting was turned on must not turn it off.
        reader.model.postgres_rules = old.model.postgres_rules;
        reader.earlier = Some(old.derivation.clone());
        load::apply_files(&mut reader, &statements)
            .and_then(|_| {
                reader.model.inherit_stored(&old.model, origins);
                ownership::accept_kept_policies(&old, &mut reader.model);
                plan_changes(&old, reader, Some(origins))
            })
            .map(|mut plan| {
                // A rendered function resets all its privileges, whatever its author revoked.
                plan.notices.retain(|notice| notice.message != grants::SERVICE_ROLE_WARNING);
                plan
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
    collections.retain(|found| {
        plan.collections.iter().all(|change| change.renamed_from.as_ref() != Some(&found.name))
    });
    for change in &plan.collections {
        let position = collections.iter().position(|found| found.name == change.name);
        let former = position.map(|position| collections.remove(position));
        let has_integer_ids = match &change.after {
            Some(after) => after.definition.get("ids").is_some_and(|ids| ids == "integer"),
            None if change.before.is_some() => continue,
            None => former.is_some_and(|former| former.has_integer_ids),
        };
        let (name, table) = (change.name.clone(), change.table.clone());
        collections.push(StoredCollection { name, table, has_integer_ids }.into());
    }
    let definitions = plan.definitions.as_ref().unwrap_or(&stored.definitions).clone();
    StoredCatalog { definitions, collections, cache: stored.cache.clone(), ..*stored }
}

fn apply_statements<'s>(
    reader: &mut DefinitionReader,
    statements: impl Iterator<Item = &'s ScriptStatement<'s>>,
) -> Result<(), DefinitionError> {
    for (index, statement) in statements.enumerate() {
        reader.origin = Some(index);
        let locate = |error| DefinitionError { error, statement: Some(index), file: None };
        reader.apply(statement.text).map_err(locate)?;
    }
    Ok(())
}

/// Runs the planner on a stack of its own, and turns a panic into an error.
fn run_guarded<T>(plan: impl FnOnce() -> Result<T, DefinitionError>) -> Result<T, DefinitionError> {
    stacker::grow(PLANNER_STACK_BYTES, || contain_panics(|| Ok(plan())))?
}
