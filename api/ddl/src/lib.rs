//! Translates PostgreSQL's definitions (DDL) into AeroDB collections, indexes, references and
//! policies. The crate does no I/O.
//!
//! One reader applies all statements. The server uses [`plan_statements`] and [`plan_files`], which
//! refuse whatever would be lost. `aerodb move` uses [`read_source`] and [`plan_adoption`], which
//! skip and report it, and close the access that it restricted. `aerodb check` uses
//! [`check_migrations`], which reports all of it.

mod copy_rows;
mod definitions;
mod lexer;
mod plan;
mod server;
mod tables;
mod targets;

pub use aerodb_engine::ids::format_integer_id;
pub use copy_rows::{split_copy_row, unescape};
pub use definitions::{
    CollectionColumn, ColumnKind, collection_columns, describe_custom_settings, document_id,
    is_app_schema, plan_project,
};
pub use lexer::SqlLexer;
pub use plan::{
    BucketPlan, CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan,
};
pub use server::{
    AccessOptions, AdoptionPlan, IdCounter, KeyCheck, SourceDatabase, SourceKind, plan_adoption,
    read_source,
};
pub use server::{
    AccessSnapshot, CollectionChange, CollectionOrigins, DefinitionError, DefinitionPlan,
    EarlyRestrictions, POSTGRES_RULES_ON, PlannerCache, ScriptStatement, Shared, SqlFile,
    StatementKind, StoredCatalog, StoredCollection, classify_script, list_early_restrictions,
    plan_earlier_files, plan_files, plan_statements, render_definitions_file, render_table_file,
};
pub use server::{
    BlockContext, CatalogExposure, CheckReport, MigrationBucket, MigrationInputs, MigrationStep,
    MigrationSteps, PlanReviewer, RowSampler, RowSelection, SqlDiagnostic, StepAction,
    TemporaryColumn, apply_plan, check_migrations, list_write_targets, plan_migration,
    split_mixed_statement,
};
pub use server::{
    CatalogUpgrade, InferredOwners, NewTranslation, are_definitions_outdated, decode_translation,
    encode_translation, infer_policy_owners, is_table_outdated, plan_upgrade, read_translations,
};
pub use server::{
    DeclaredTable, DumpPlan, DumpedSequence, DumpedTable, NativeRestriction, SchemaDiff,
    TableRelationship, TestAction, TestInclude, TestLibrary, TestStatement, diff_catalogs,
    find_test_includes, list_relationships, plan_dump, read_test_script, render_attempt,
};
pub use server::{
    FullVacuum, NativePredicate, SchemaAdvisor, SchemaFinding, ViewExposure, describe_remainder,
    install_system_catalog, read_full_vacuum,
};
pub use tables::{
    AccessRestriction, DatabaseSchema, DomainType, ForeignKey, IntegerForm, PolicyStatement,
    ROW_OPERATIONS, Routine, SchemaGrant, SqlStatement, TableCheck, TableColumn, TableGrant,
    TableIndex, TableSchema, TableTrigger, TriggerAction,
};
pub use targets::{InsertStart, RowTarget, attached_partition, copy_target, insert_start};
