//! Enforces primary, unique and foreign keys for the rows that SQL writes.

pub(super) mod changes;
pub(super) mod constraints;
pub(super) mod decimal_keys;
pub(super) mod deferred;
pub(super) mod foreign_keys;
pub(super) mod index_lookups;
pub(super) mod unique_keys;
