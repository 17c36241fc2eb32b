//! Prepare parses, validates and canonicalizes a request on the node that received it, before it is
//! decided. It runs in parallel on any node and reads no state.

mod backup;
mod field_policy;
mod policy;
mod reference;
mod schema;
mod transaction;

pub use backup::backup_document;
pub use policy::{defaults, derived_policy, policy};
pub use reference::{check_references, references};
pub use schema::schema;
pub use transaction::{check_operation_count, transaction};

pub use crate::document::input::*;
