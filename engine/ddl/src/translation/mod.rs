//! The native form of each part of a table: fields, references, indexes and policies.

pub(crate) mod columns;
pub(crate) mod custom_settings;
pub(crate) mod indexes;
pub(crate) mod layout;
pub(crate) mod policies;
pub(crate) mod references;
pub mod sql;

pub(crate) use policies::{USE_DUMP, is_policy_role};

/// The collections of a cluster.
pub(crate) const COLLECTIONS_MAX: usize = 1_000;
