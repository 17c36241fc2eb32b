//! Tests of row-level security.

pub(super) mod policies;
pub(super) mod policies_model;
pub(super) mod policy_statements;
