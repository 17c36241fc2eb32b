//! SQL definitions in AeroDB's terms: tables become collections, row-level security becomes
//! policies.

mod checks;
mod collection;
pub(crate) mod columns;
pub(crate) mod custom_settings;
mod defaults;
mod ids;
mod indexes;
mod omitted_settings;
mod others;
mod policies;
mod project;
mod queries;
mod references;
pub(crate) mod routines;
pub(crate) mod sql;
#[cfg(test)]
mod tests;

pub use columns::collection_columns;
pub use custom_settings::describe_custom_settings;
pub use ids::document_id;
pub(crate) use indexes::split_computed_column;
pub(crate) use omitted_settings::close_unknown_access;
pub(crate) use policies::{USE_DUMP, is_policy_role, policy_columns};
pub use project::plan_project;
pub(crate) use project::{COLLECTIONS_MAX, list_guards, order_collections, plan_tables};
pub(crate) use references::{REFERRERS_MAX, is_sql_key};
