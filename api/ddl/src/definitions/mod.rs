//! SQL definitions in AeroDB's terms: tables become collections, row-level security becomes
//! policies.

mod checks;
mod collection;
mod columns;
mod defaults;
mod ids;
mod indexes;
mod names;
mod others;
mod policies;
mod project;
mod queries;
mod references;
mod routines;
mod sql;
mod statements;
#[cfg(test)]
mod tests;
mod tokens;

pub use columns::{CollectionColumn, ColumnKind, collection_columns};
pub use ids::document_id;
pub use project::plan_project;
pub use statements::read_schema;
