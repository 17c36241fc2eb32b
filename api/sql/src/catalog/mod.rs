//! Reads the stored definitions, and turns plans into changes of the catalog. It commits nothing.

pub(crate) mod audit_details;
pub(crate) mod builds;
pub(crate) mod changes;
pub(crate) mod columns;
pub mod guard;
pub(crate) mod migration_records;
mod moved_fields;
pub(crate) mod ownership;
pub(crate) mod policy_bodies;
pub(crate) mod renamed_lookups;
pub(crate) mod rewrites;
pub(crate) mod secrets;
pub mod stored;
pub(crate) mod user_roles;
