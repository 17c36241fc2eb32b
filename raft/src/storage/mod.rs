//! What Raft keeps on disk: the log, snapshots and the state machine.

pub(crate) mod log;
pub(crate) mod loss_marker;
pub(crate) mod snapshot;
pub(crate) mod state_machine;
