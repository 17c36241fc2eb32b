//! SQL definitions in AeroDB's terms: tables become collections, row-level security becomes
//! policies.

mod adoption;
mod checks;
mod collection;
mod columns;
mod custom_settings;
mod defaults;
mod ids;
mod indexes;
pub(crate) mod names;
mod omitted_settings;
mod others;
mod policies;
mod project;
mod queries;
mod references;
mod routines;
pub(crate) mod sql;
mod statements;
#[cfg(test)]
mod tests;
pub(crate) mod tokens;

pub use adoption::{AdoptionPlan, IdCounter, KeyCheck, plan_adoption};
pub use columns::{CollectionColumn, ColumnKind, collection_columns};
pub use custom_settings::describe_custom_settings;
pub use ids::document_id;
pub(crate) use indexes::split_computed_column;
pub use names::is_app_schema;
pub use omitted_settings::close_unknown_access;
pub(crate) use policies::is_policy_role;
pub use policies::is_translated_policy;
pub(crate) use project::COLLECTIONS_MAX;
pub use project::plan_project;
pub use statements::read_schema;
