//! Projects in PostgreSQL, as Supabase has them: dumps and connections.

mod accounts;
mod archive;
mod connection;
mod documents;
mod dump;
mod equal_rows;
mod fallback;
mod files;
mod jobs;
mod partitions;
mod project;
mod rows;
mod sources;
mod table_reader;
#[cfg(test)]
mod tests;

pub use aerodb_ddl::{AccessOptions, ColumnKind, SqlStatement};

pub use project::{PostgresProject, open_database, open_dump, open_dump_with};
