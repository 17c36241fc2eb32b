//! Authorizes writes by row-level security and field-level permissions.

pub(super) mod field_checks;
pub(super) mod file_names;
pub(super) mod guard;
pub(super) mod index_search;
pub(super) mod policy_lookups;
pub(super) mod policy_predicates;
