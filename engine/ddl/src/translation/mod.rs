//! Translates each part of a SQL table into its *native* form, which is what the document store
//! understands: columns become fields, foreign keys become references, and SQL indexes and policies
//! become those of a collection.

pub(crate) mod columns;
pub(crate) mod custom_settings;
pub(crate) mod indexes;
pub(crate) mod layout;
pub(crate) mod policies;
pub(crate) mod references;
pub mod sql;

pub(crate) use policies::{USE_DUMP, is_policy_role};
