//! The definitions that govern documents: collections, schemas, SQL tables, policies and
//! credentials.

mod collections;
pub mod column_changes;
pub mod column_fields;
pub mod credential;
pub mod delayed_jobs;
pub mod field_access;
pub mod file_fields;
pub(crate) mod index_replacements;
pub(crate) mod key_conversions;
pub(crate) mod key_encodings;
pub(crate) mod marks;
pub mod partitions;
pub mod policy;
mod properties;
pub(crate) mod reference_names;
pub mod schema;
pub mod snapshots;
pub(crate) mod sql;
mod transaction_ranges;
pub mod vacuum;

pub use collections::*;
pub use properties::CollectionProperty;
