//! Binds the statements that write: `INSERT`, `UPDATE`, `DELETE` and `MERGE`.

pub(super) mod conflict_target;
pub(super) mod implication;
pub(super) mod merge;
pub(super) mod modify;
pub(super) mod targets;
