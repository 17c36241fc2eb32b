//! Translates PostgreSQL's definitions (DDL) into AeroDB collections, indexes, references and
//! policies. The crate does no I/O.
//!
//! There are three groups of entry points, which share one implementation of each statement:
//!
//! - The server calls [`plan_statements`] and [`plan_files`], which fail on unsupported SQL.
//! - `aerodb move` calls [`read_source`] and [`plan_adoption`] to import a PostgreSQL database.
//!   They skip and report unsupported SQL, and deny the access that it would have restricted.
//! - `aerodb check` runs migrations on a temporary node and collects errors in a [`CheckReport`].
//!
//! Each directory is a layer, which imports only those before it: `syntax`, `model`, `rendering`,
//! `translation`, `derivation`, `system_catalog`, `commands`, `planning`, `migration`, `export`,
//! `adoption`.

mod adoption;
mod commands;
mod derivation;
mod export;
mod migration;
mod model;
mod planning;
mod rendering;
mod syntax;
mod system_catalog;
#[cfg(test)]
mod tests;
mod translation;

pub use adoption::{
    AccessOptions, AdoptionPlan, DomainConstraints, IdCounter, KeyCheck, LostChecks,
    NativeFallback, RoutineResult, SourceDatabase, SourceKind, SourceRoutine, SourceSettings,
    SourceTable, SourceTrigger, SourceView, SqlStatement, TableCheck, TriggerAction,
    describe_custom_settings, plan_adoption, read_source,
};
pub use aerodb_engine::ids::{digest_key, format_integer_id, join_key};
pub use aerodb_engine::json as stored_json;
pub use aerodb_sql::FullName;
pub use commands::blocks::{BlockContext, RowSampler};
pub use commands::buckets::MigrationBucket;
pub use commands::ownership::DefinitionAuthor;
pub use commands::passwords::list_suspended_roles;
pub use commands::role_scripts::{adapt_role_script, list_created_roles};
pub use commands::script::{
    ScriptStatement, StatementKind, classify_script, split_mixed_statement,
};
pub use commands::shared_partitions::render_partition_conversion;
pub use commands::table_copies::creates_temporary_object;
pub use commands::unapplied::UnappliedStatements;
pub use derivation::codec::{decode_translation, encode_translation};
pub use export::partial_restore::{list_spelled_names, select_definitions};
pub use export::{
    DeclaredTable, DumpPlan, DumpedSequence, DumpedTable, NativePredicate, NativeRestriction,
    SchemaAdvisor, SchemaDiff, SchemaFinding, TableRelationship, ViewExposure, describe_remainder,
    diff_catalogs, list_relationships, list_storage_policies, plan_dump, render_attempt,
    suspend_custom_defaults,
};
pub use migration::files::{FileRouter, route_file};
pub use migration::forecast::{SessionForecast, find_session_use, resolve_definition};
pub use migration::joined::JoinedStatements;
pub use migration::restore_checks::{RestoreCheck, list_restore_checks};
pub use migration::routing::{
    NameResolution, RoutedStatement, StatementRoute, StatementSource, count_planned,
    replace_key_suspensions, route_script,
};
pub use migration::row_selections::{GeneratedColumn, render_reindex};
pub use migration::script_parts::{ScriptPart, ScriptSplitter, ScriptSummary};
pub use migration::test_script::{
    TestInclude, TestLibrary, TestStatement, find_test_includes, read_test_script,
};
pub use migration::{
    CheckReport, CodeFindings, CollectionSet, FileOutline, MigrationInputs, MigrationStep,
    MigrationSteps, PlanReviewer, ReportedError, RetypedColumn, RowSelection, SqlDiagnostic,
    StepAction, TemporaryColumn, inspect_code, plan_migration,
};
pub use model::api_bodies::{name_operation, render_policy_body};
pub use model::columns::{CollectionColumn, ColumnKind};
pub use model::names::{free_name, is_app_schema};
pub use model::plan::{
    BucketPlan, CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan,
};
pub use model::table_parts::ROW_OPERATIONS;
pub use model::{CopyOnWrite, ModelColumn, TableDeclaration};
pub use planning::catalog_provider::install_system_catalog;
pub use planning::exposure::CatalogExposure;
pub use planning::lenient::find_defined_object;
pub use planning::local_times::adds_local_value;
pub use planning::restrictions::{AccessSnapshot, EarlyRestrictions, list_early_restrictions};
pub use planning::session_parameters::reads_parameters;
pub use planning::stored_state::PlannerCache;
pub use planning::table_changes::CollectionOrigins;
pub use planning::upgrade::{
    CatalogUpgrade, EntryConversion, InferredOwners, KeyConversion, NewTranslation,
    are_definitions_outdated, find_policy_source, find_repair_obstacle, has_shared_entries,
    infer_policy_owners, is_table_outdated, plan_entry_conversion, plan_key_conversion,
    plan_upgrade, read_translations,
};
pub use planning::{
    CollectionChange, DefinitionError, DefinitionPlan, SqlFile, StoredCatalog, StoredCollection,
    StoredCollections, apply_plan, plan_earlier_files, plan_files, plan_older_files,
    plan_restored_files, plan_statements,
};
pub use rendering::settings::SUPABASE_DEFAULT_GRANTS_ON;
pub use rendering::{render_definitions_file, render_table_file};
pub use syntax::statement_scanner::StatementScanner;
pub use syntax::targets::{InsertStart, RowTarget, attached_partition, copy_target, insert_start};
pub use syntax::vacuum::{FullVacuum, read_full_vacuum};
pub use system_catalog::uses_buckets;
pub use translation::columns::ColumnField;
pub use translation::layout::{RowKey, TableLayout};
pub use translation::sql as expressions;
