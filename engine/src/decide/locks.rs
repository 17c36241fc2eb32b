//! Locks between [interactive transactions](super::OpenTransaction) and all other commands. Locks
//! give progress; the commit still validates its rows and unique values.
//!
//! A statement or command [requests](requests) locks while it runs, and no thread ever waits for
//! one. Instead its work is undone, and repeated once its [`LockWait`] is ready.
//!
//! The [table] is also a journal: it has the revision at which each lock was last released by a
//! commit. A statement that obtains a lock is *stale* if its snapshot precedes the release of a
//! conflicting one. It then runs again, or fails if its snapshot cannot change.
//!
//! A command on the decide task is atomic, so it [takes and releases](admission) its locks at one
//! instant. While no connection has a transaction or a lock, commands are not tracked at all.
//!
//! For example, transactions A and B both run `update t set n = n + 1 where id = 1`:
//!
//! 1. A stages the new row, and acquires its lock.
//! 2. B stages the row too, and finds the lock held. Its write is undone, and it joins the queue.
//! 3. A commits at revision 8. The table records that revision, and grants the lock to B.
//! 4. Once revision 8 is applied, B's statement runs again on a snapshot that has A's row.
//!
//! Terms used in this module:
//!
//! - A *command* is a write outside an interactive transaction, such as an HTTP request.
//! - An *owner* holds or awaits locks. It is a connection, or a command that has had to wait.
//! - An *attempt* is one execution of a statement. The client sees only the last one.
//! - A *session lock* is an advisory lock that outlasts its transaction.

mod admission;
mod deadlocks;
mod hidden_batches;
mod obstructions;
mod queues;
mod requests;
mod sequences;
mod table;
mod wait;

use std::sync::Arc;

use aerodb_sql::{AdvisoryKey, LockMode};

pub(super) use admission::{
    is_autocommit, is_failed_statement, is_migration_step, require_transaction,
};
pub(super) use hidden_batches::BatchWatch;
pub use hidden_batches::{pause_if_simulated, set_hidden_batch_pause};
pub(super) use requests::{CommandLocks, LockConflict, LockPurpose, LockRole, StatementSnapshot};
pub(super) use sequences::{
    ClaimedSequences, DrawKind, PrivateChanges, RunSequence, ScriptDraws, UsedSequences,
};
pub use table::LockTable;
pub(super) use table::{TRANSACTIONS_BYTES_MAX, TransactionLocks};
pub use wait::LockWait;

/// The owners below this number are connections. The others are commands that have had to wait.
const FIRST_COMMAND_OWNER: u64 = 1 << 63;

fn is_command(owner: u64) -> bool {
    owner >= FIRST_COMMAND_OWNER
}

/// What a lock protects. Each number is the ID of a collection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum LockTarget {
    /// The right to change any definition.
    Catalog,
    Table(u32),
    /// All rows of a table. Explicit row locks share it, and a transaction that takes no row locks
    /// in the table holds it exclusively.
    AllRows(u32),
    /// All keys of a table. It replaces key shares, and conflicts with deletes and key changes.
    AllKeys(u32),
    /// The right to mark a collection for hidden writes. Commits that change it share this lock.
    Mark(u32),
    Row(u32, Arc<str>),
    /// A value of a unique key, or the part of a constraint that a search has examined, by its
    /// hash. A collision only causes a needless wait.
    Value(u32, u64),
    Advisory(AdvisoryKey),
}

impl LockTarget {
    pub(super) fn of_value(collection: u32, value: impl std::hash::Hash) -> Self {
        let mut hasher = std::hash::DefaultHasher::new();
        value.hash(&mut hasher);
        Self::Value(collection, std::hash::Hasher::finish(&hasher))
    }

    pub(super) fn in_mode(self, mode: LockMode) -> LockRequest {
        LockRequest { target: self, mode }
    }
}

/// A target and the mode in which it is locked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct LockRequest {
    target: LockTarget,
    mode: LockMode,
}

impl LockRequest {
    fn is_advisory(&self) -> bool {
        matches!(self.target, LockTarget::Advisory(_))
    }
}
