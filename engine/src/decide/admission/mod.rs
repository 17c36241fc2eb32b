//! The checks before a command is decided: who sent it, and whether it is a retry.

pub(super) mod caller;
pub(super) mod idempotency;
pub(super) mod sessions;
