//! Derives facts from bound statements, for privilege checks, policies and the advisors.

pub(super) mod blind_writes;
pub(super) mod bodies;
pub(super) mod field_uses;
pub(super) mod inspection;
pub(super) mod logical_form;
pub(super) mod logical_sources;
pub(super) mod required_calls;
pub(super) mod unordered_limits;
