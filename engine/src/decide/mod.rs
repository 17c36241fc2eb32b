//! Decide runs on the leader and evaluates commands in order, against the applied state plus the
//! [overlay](overlay::Overlay) of decided but unapplied changes. Each command yields effects for
//! the log, or a response that writes nothing.
//!
//! The caller (`raft`) manages epochs, which are the lifetimes of a [`Decider`]. It creates one
//! when the first entry of its term is applied, submits every batch to the log in order, and drops
//! the decider when it stops leading. Numbered rules refer to `docs/design/replication.md`.
//!
//! Terms used throughout this module:
//!
//! - The *decide task* is the single task that owns the [`Decider`]. All writes wait for it.
//! - The *worker* is the thread that executes expensive commands as [detached runs](detached).
//! - `seq` counts the batches of commands that have taken effect. It is not the Raft log index.
//! - A *void* entry was decided against a different state, so every node ignores it.
//! - A *refusal* is an error response to the caller. A refused command writes nothing.
//! - A *native* write uses the document API, as opposed to SQL.

mod access;
mod admission;
mod base;
mod commands;
mod conflicts;
mod decider;
mod definitions;
mod detached;
mod hidden;
mod locks;
mod maintenance;
mod overlay;
mod sql;
#[cfg(test)]
mod tests;
mod transactions;
mod work_shares;
mod write;
mod xmin;

pub use base::{CommandNumber, CommandVerdict};
pub use conflicts::journal::WriteHold;
pub use decider::Decider;
pub use definitions::sql_definitions::detach_copy;
pub use detached::{CatalogPreview, DetachedRun, DryRun};
pub use hidden::BatchPacing;
pub use locks::{LockTable, LockWait, pause_if_simulated, set_hidden_batch_pause};
pub use overlay::{StatementSleeper, StatementThread};
pub use sql::{SQL_BROADCAST_JOB, SQL_HTTP_JOB, SQL_OUTBOX};
pub use transactions::{OpenTransaction, PreparedCommit, RequestProgress, TransactionOptions};
pub use work_shares::{CallerKind, CommandDeferral, DenialReason, SharedVerdict, WorkGrant};
pub use write::free_numbers::{IdReservation, take_free_ids};
pub use write::numbers::{
    NUMBER_MAX, is_placeholder_id, read_last_id, take_ids, take_ids_before, taken_ids,
};
pub use write::preview::{preview_insert, preview_update};
