//! Translates PostgreSQL's definitions (DDL) into AeroDB collections, indexes, references and
//! policies. The crate does no I/O.
//!
//! One reader applies all statements. The server uses [`plan_statements`] and [`plan_files`], which
//! refuse whatever would be lost. `aerodb move` uses [`read_source`] and [`plan_adoption`], which
//! skip and report it, and close the access that it restricted. `aerodb check` uses
//! [`CheckReport`] for what a temporary node refuses.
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
    AccessOptions, AdoptionPlan, IdCounter, KeyCheck, SourceDatabase, SourceKind, plan_adoption,
    read_source,
};
pub use aerodb_engine::ids::format_integer_id;
pub use commands::blocks::{BlockContext, RowSampler};
pub use commands::buckets::MigrationBucket;
pub use commands::script::{
    ScriptStatement, StatementKind, classify_script, split_mixed_statement,
};
pub use derivation::codec::{decode_translation, encode_translation};
pub use export::{
    DeclaredTable, DumpPlan, DumpedSequence, DumpedTable, NativePredicate, NativeRestriction,
    SchemaAdvisor, SchemaDiff, SchemaFinding, TableRelationship, ViewExposure, describe_remainder,
    diff_catalogs, list_relationships, plan_dump, render_attempt,
};
pub use migration::script_parts::{ScriptPart, ScriptSplitter, ScriptSummary};
pub use migration::test_script::{
    TestAction, TestInclude, TestLibrary, TestStatement, find_test_includes, read_test_script,
};
pub use migration::{
    CheckReport, CodeFindings, FileOutline, MigrationInputs, MigrationStep, MigrationSteps,
    PlanReviewer, ReportedError, RowSelection, SqlDiagnostic, StepAction, TemporaryColumn,
    inspect_code, plan_migration,
};
pub use model::CopyOnWrite;
pub use model::columns::{CollectionColumn, ColumnKind};
pub use model::names::is_app_schema;
pub use model::plan::{
    BucketPlan, CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan,
};
pub use model::source_schema::{
    AccessRestriction, DatabaseSchema, DomainType, ForeignKey, IntegerForm, PolicyStatement,
    ROW_OPERATIONS, Routine, SchemaGrant, SqlStatement, TableCheck, TableColumn, TableGrant,
    TableIndex, TableSchema, TableTrigger, TriggerAction,
};
pub use planning::catalog_provider::install_system_catalog;
pub use planning::exposure::CatalogExposure;
pub use planning::lenient::find_defined_object;
pub use planning::restrictions::{AccessSnapshot, EarlyRestrictions, list_early_restrictions};
pub use planning::stored_state::PlannerCache;
pub use planning::table_changes::CollectionOrigins;
pub use planning::upgrade::{
    CatalogUpgrade, InferredOwners, NewTranslation, are_definitions_outdated, infer_policy_owners,
    is_table_outdated, plan_upgrade, read_translations,
};
pub use planning::{
    CollectionChange, DefinitionError, DefinitionPlan, SqlFile, StoredCatalog, StoredCollection,
    apply_plan, plan_earlier_files, plan_files, plan_statements,
};
pub use rendering::settings::POSTGRES_RULES_ON;
pub use rendering::{render_definitions_file, render_table_file};
pub use syntax::copy_rows::{split_copy_row, unescape};
pub use syntax::lexer::SqlLexer;
pub use syntax::targets::{InsertStart, RowTarget, attached_partition, copy_target, insert_start};
pub use syntax::vacuum::{FullVacuum, read_full_vacuum};
pub use system_catalog::uses_buckets;
pub use translation::{collection_columns, describe_custom_settings, document_id, plan_project};
