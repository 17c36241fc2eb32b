//! Translates PostgreSQL's definitions (DDL) into AeroDB collections, indexes, references and
//! policies. The crate does no I/O.

mod definitions;
mod plan;
mod tables;
mod targets;

pub use definitions::{
    CollectionColumn, ColumnKind, collection_columns, document_id, plan_project, read_schema,
};
pub use plan::{BucketPlan, CollectionPlan, NoteKind, PlanNote, ProjectPlan};
pub use tables::{
    AccessRestriction, DatabaseSchema, DomainType, ForeignKey, PolicyStatement, ROW_OPERATIONS,
    Routine, SchemaGrant, SqlStatement, TableCheck, TableColumn, TableGrant, TableIndex,
    TableSchema, TableTrigger, TriggerAction,
};
pub use targets::{InsertStart, RowTarget, attached_partition, copy_target, insert_start};
