//! The shared lock table of an epoch, and a transaction's registration in it.
//!
//! An *epoch* is an uninterrupted period in which one leader decides writes. Locks exist only in
//! that leader's memory, and end with the epoch.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::{EarlierLocks, IsolationLevel, LockDescription, Refusal};
use aerodb_sql::base::sqlstate;
use parking_lot::{Mutex, MutexGuard};

use super::hidden_batches::RUN_OWNER;
use super::queues::{LockState, TransactionUsage};
use super::{LockRequest, LockTarget, LockWait, is_command};
use crate::decide::base::error::refuse_with_sqlstate;
use crate::decide::conflicts::journal::{WriteHold, WriteJournal};

/// The maximum memory that all open transactions can keep between their statements.
pub(in crate::decide) const TRANSACTIONS_BYTES_MAX: usize = 512 << 20;
/// A transaction that keeps at most this much is never refused, so that a few large ones cannot
/// stop all others.
const SMALL_TRANSACTION_BYTES_MAX: usize = 64 << 10;
/// The memory that is counted for a held lock.
const LOCK_BYTES: usize = 320;
/// Allocated numbers start at this multiple of the revision, above those of earlier epochs.
const NUMBERS_PER_REVISION: u64 = 100_000;

/// The locks of one epoch. Any thread can use a clone. An *owner* is a number below 2^63 that
/// identifies a connection.
#[derive(Clone)]
pub struct LockTable(Arc<Mutex<LockState>>);

impl LockTable {
    pub(in crate::decide) fn new(revision: u64) -> Self {
        let table = Self(Arc::default());
        table.state().decided_revision = revision;
        table.record_applied(revision);
        table
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LockState> {
        self.0.lock()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Forgets what no snapshot needs any more, and wakes the statements that need `revision`.
    pub(in crate::decide) fn record_applied(&self, revision: u64) {
        let mut state = self.state();
        state.applied_revision = revision;
        state.complete_hidden_batches();
        let oldest =
            state.list_transactions().filter_map(|it| it.snapshot).fold(revision, u64::min);
        state.forget_releases(oldest);
        if let Some(journal) = &mut state.journal {
            journal.forget_until(oldest);
        }
        state.wake_connections();
    }

    /// Records an update of a primary key. Stored versions do not show that rows have swapped keys.
    pub(in crate::decide) fn record_key_change(&self, collection: u32, revision: u64) {
        self.state().key_changes.insert(collection, revision);
    }

    /// The last revision of this epoch that has changed a primary key in `collection`, or 0.
    pub(in crate::decide) fn find_key_change(&self, collection: u32) -> u64 {
        self.state().key_changes.get(&collection).copied().unwrap_or(0)
    }

    /// Returns a number that is unique in this epoch.
    pub(in crate::decide) fn allocate_number(&self) -> u64 {
        let mut state = self.state();
        let first = state.decided_revision.saturating_mul(NUMBERS_PER_REVISION);
        state.last_number = state.last_number.max(first) + 1;
        state.last_number
    }

    /// Whether `owner` has advisory locks that outlast its transaction.
    pub fn holds_session_locks(&self, owner: u64) -> bool {
        self.state().owners.get(&owner).is_some_and(|state| !state.session.is_empty())
    }

    /// Whether `owner` has advisory locks that end with its transaction.
    pub fn holds_transaction_locks(&self, owner: u64) -> bool {
        self.state().owners.get(&owner).is_some_and(|state| state.advisory_count > 0)
    }

    /// The number of rows that the open transaction of `owner` has written, if there are any.
    pub fn find_written_rows(&self, owner: u64) -> Option<u64> {
        let count = self.state().owners.get(&owner)?.transaction.as_ref()?.written_rows;
        (count > 0).then_some(count)
    }

    /// Releases the advisory locks of a connection that has ended. No request of it may be running.
    pub fn release_session(&self, owner: u64) {
        let mut state = self.state();
        for request in state.owner_mut(owner).session.clone().keys() {
            state.set_session_count(owner, request, 0);
        }
        if state.owner_mut(owner).transaction.is_none() {
            state.end_work(owner);
        }
    }

    /// What is known about the advisory locks of earlier leaders.
    pub fn earlier_locks(&self) -> EarlierLocks {
        self.state().earlier_locks
    }

    /// Changes [`Self::earlier_locks`], and wakes the requests that wait for that.
    pub fn set_earlier_locks(&self, earlier_locks: EarlierLocks) {
        let mut state = self.state();
        state.earlier_locks = earlier_locks;
        for owner in state.owners.keys().copied().collect::<Vec<_>>() {
            state.wake_if_ready(owner);
        }
    }

    /// Lists the locks of connections. As in PostgreSQL, a row is listed only for its waiters.
    pub fn list(&self) -> Vec<LockDescription> {
        let state = self.state();
        let mut listed = Vec::new();
        // Reads rely on the advisory locks in this list, so those have a separate, larger limit.
        let mut advisory_left = crate::query::sql::LISTED_ADVISORY_LOCKS_MAX;
        for (&owner, locks) in state.owners.range(..RUN_OWNER) {
            let mut granted = BTreeSet::new();
            let mut others_left = crate::query::sql::LISTED_LOCKS_MAX;
            for request in locks.session.keys().chain(&locks.held) {
                let left = match request.target {
                    LockTarget::Row(..)
                    | LockTarget::Value(..)
                    | LockTarget::AllRows(_)
                    | LockTarget::AllKeys(_)
                    | LockTarget::Mark(_) => continue,
                    LockTarget::Advisory(_) => &mut advisory_left,
                    LockTarget::Catalog | LockTarget::Table(_) => &mut others_left,
                };
                if *left > 0 && granted.insert(request) {
                    *left -= 1;
                }
            }
            listed.extend(granted.into_iter().map(|request| describe_lock(owner, request)));
            if let Some(request) = &locks.awaited {
                let blockers: BTreeSet<_> = state.list_blockers(owner).collect();
                listed.push(LockDescription {
                    is_granted: false,
                    blockers: blockers.into_iter().filter(|it| !is_command(*it)).collect(),
                    ..describe_lock(owner, request)
                });
            }
        }
        listed
    }
}

fn describe_lock(owner: u64, request: &LockRequest) -> LockDescription {
    let mode = format!("{:?}Lock", request.mode);
    let mut lock = LockDescription { owner, mode, is_granted: true, ..LockDescription::default() };
    let (lock_type, collection_id) = match request.target {
        LockTarget::Catalog => ("object", 0),
        LockTarget::Table(id)
        | LockTarget::AllRows(id)
        | LockTarget::AllKeys(id)
        | LockTarget::Mark(id) => ("relation", id),
        LockTarget::Row(id, _) | LockTarget::Value(id, _) => ("tuple", id),
        LockTarget::Advisory(key) => {
            lock.advisory_key = key.value;
            lock.is_key_pair = key.is_pair;
            ("advisory", 0)
        }
    };
    LockDescription { lock_type: lock_type.to_owned(), collection_id, ..lock }
}

/// The locks of an open transaction. Dropping this releases them, and reverts its hidden batches.
pub(in crate::decide) struct TransactionLocks {
    pub(super) table: LockTable,
    pub(super) owner: u64,
}

impl Drop for TransactionLocks {
    fn drop(&mut self) {
        let mut state = self.table.state();
        state.hidden.roll_back(self.owner, 0);
        state.end_work(self.owner);
    }
}

impl TransactionLocks {
    /// Registers a new transaction of the connection `owner`. The first serializable transaction
    /// starts the journal of writes, against which its commit is validated.
    pub(in crate::decide) fn register(
        table: &LockTable,
        owner: u64,
        isolation: IsolationLevel,
    ) -> Result<Self, Refusal> {
        let mut state = table.state();
        if state.owner_mut(owner).transaction.is_some() {
            let message = "the connection's previous transaction is still ending: retry";
            return Err(refuse_with_sqlstate(sqlstate::SERIALIZATION_FAILURE, message));
        }
        let is_serializable = isolation == IsolationLevel::Serializable;
        if is_serializable && state.journal.is_none() {
            state.journal = Some(WriteJournal::new(WriteHold::Nothing, None));
            state.journal_start = state.decided_revision;
        }
        let journal_start = state.journal_start;
        let own = state.owner_mut(owner);
        own.transaction = Some(TransactionUsage { is_serializable, ..Default::default() });
        if is_serializable {
            own.needed_revision = own.needed_revision.max(journal_start);
        }
        Ok(Self { table: table.clone(), owner })
    }

    pub(in crate::decide) fn belongs_to(&self, table: &LockTable) -> bool {
        self.table.is_same(table)
    }

    pub(in crate::decide) fn wait(&self) -> LockWait {
        LockWait::new(&self.table, self.owner)
    }

    /// Must precede a snapshot: the table then remembers all later releases, until
    /// [`Self::unpin_snapshot`]. Returns false if the transaction first has to wait for a lock, or
    /// for a commit to be applied.
    pub(in crate::decide) fn pin_snapshot(&self) -> bool {
        let mut state = self.table.state();
        let horizon = state.horizon;
        let own = state.owner_mut(self.owner);
        own.needed_revision = own.needed_revision.max(horizon);
        if !state.is_ready(self.owner) {
            return false;
        }
        let applied = state.applied_revision;
        if let Some(usage) = &mut state.owner_mut(self.owner).transaction {
            usage.snapshot.get_or_insert(applied);
            // A repeated attempt writes its rows again.
            usage.written_rows = usage.earlier_written_rows;
        }
        true
    }

    pub(in crate::decide) fn unpin_snapshot(&self) {
        if let Some(usage) = &mut self.table.state().owner_mut(self.owner).transaction {
            usage.snapshot = None;
        }
    }

    pub(in crate::decide) fn count_held(&self) -> usize {
        self.table.state().owner_mut(self.owner).held.len()
    }

    /// Stops waiting, and releases all locks except the first `kept_count`.
    pub(in crate::decide) fn roll_back(&self, kept_count: usize) {
        let mut state = self.table.state();
        state.leave_queue(self.owner);
        state.release_after(self.owner, kept_count);
    }

    /// Records that the transaction keeps `bytes` besides its locks. Fails if it has grown, and all
    /// transactions together exceed their limit.
    pub(in crate::decide) fn reserve_memory(&self, bytes: usize) -> Result<(), Refusal> {
        let mut state = self.table.state();
        let total: usize = state.list_transactions().map(|usage| usage.bytes).sum();
        let own = state.owner_mut(self.owner);
        let bytes = bytes + own.held.len() * LOCK_BYTES;
        let Some(usage) = &mut own.transaction else { return Ok(()) };
        if bytes <= usage.bytes.max(SMALL_TRANSACTION_BYTES_MAX)
            || total - usage.bytes + bytes <= TRANSACTIONS_BYTES_MAX
        {
            usage.bytes = bytes;
            return Ok(());
        }
        let message = format!(
            "the open transactions exceed their shared limit of {TRANSACTIONS_BYTES_MAX} bytes: \
             commit more often, or retry later"
        );
        Err(refuse_with_sqlstate(sqlstate::OUT_OF_MEMORY, message))
    }

    /// Calls `inspect` with the writes since the snapshot of a serializable transaction.
    pub(in crate::decide) fn inspect_journal<T>(
        &self,
        inspect: impl FnOnce(&WriteJournal) -> T,
    ) -> Option<T> {
        self.table.state().journal.as_ref().map(inspect)
    }
}
