//! Raft's persistent storage: the log, snapshots and the state machine.

pub(crate) mod collection_watches;
pub(crate) mod log;
pub(crate) mod loss_marker;
pub(crate) mod retention;
pub(crate) mod snapshot;
pub(crate) mod state_machine;

/// openraft instantiated with this crate's state machine.
pub(crate) type Raft = openraft::Raft<crate::base::types::TypeConfig, state_machine::StateMachine>;
