//! Binds the statements that write: `INSERT`, `UPDATE`, `DELETE`, `MERGE` and `COPY ... FROM`.

pub(super) mod conflict_target;
mod copy_from;
pub(super) mod implication;
pub(super) mod merge;
pub(super) mod modify;
pub(super) mod targets;
