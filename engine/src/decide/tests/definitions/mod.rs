//! Tests of the commands that change the catalog.

pub(super) mod catalog_change;
pub(super) mod column_changes;
mod document_order;
pub(super) mod indexes;
pub(super) mod key_encodings;
pub(super) mod schema;
