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
    AccessOptions, CollectionColumn, ColumnKind, collection_columns, document_id, plan_project,
};
pub use aerodb_ddl::{
    AccessRestriction, DatabaseSchema, DomainType, ForeignKey, PolicyStatement, ROW_OPERATIONS,
    Routine, SchemaGrant, SqlStatement, TableCheck, TableColumn, TableGrant, TableIndex,
    TableSchema, TableTrigger, TriggerAction,
};

pub use project::{PostgresProject, open_database, open_dump, open_dump_with};
