//! Projects in PostgreSQL, as Supabase has them: dumps and connections.

mod accounts;
mod archive;
mod connection;
mod documents;
mod dump;
mod equal_rows;
mod files;
mod jobs;
mod partitions;
mod project;
mod rows;
mod sources;
mod table_reader;
#[cfg(test)]
mod tests;

pub use aerodb_ddl::{
    AccessRestriction, DatabaseSchema, DomainType, ForeignKey, PolicyStatement, ROW_OPERATIONS,
    Routine, SchemaGrant, SqlStatement, TableCheck, TableColumn, TableGrant, TableIndex,
    TableSchema, TableTrigger, TriggerAction,
};
pub use aerodb_ddl::{
    CollectionColumn, ColumnKind, collection_columns, document_id, plan_project, read_schema,
};

pub use project::{AccessOptions, PostgresProject, open_database, open_dump};
