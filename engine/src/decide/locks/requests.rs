//! The locks that the current command or statement needs.
//!
//! Writes only add requests. A transaction acquires them in that order, before each explicit lock
//! and when its statement ends, so that it deadlocks only where PostgreSQL would.
//!
//! Each attempt starts with [`CommandLocks::begin_attempt`], and has to be discarded if it sets
//! [`CommandLocks::conflict`]. Acquired locks stay held for the next attempt, so the statement does
//! not lose its turn. [`CommandLocks::end_statement`] releases those that the last attempt did not
//! need. A command only collects requests, which [`super::admission`] checks when it ends.

use std::cell::RefCell;
use std::collections::BTreeMap;

use aerodb_proto::{EarlierLocks, Refusal};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{LockPolicy, LockScope};

use super::queues::LockState;
use super::sequences::SequenceDraws;
use super::{FIRST_COMMAND_OWNER, LockRequest, LockTable, TransactionLocks};
use crate::base::hash_maps::IndexMap;
use crate::decide::base::error::refuse_with_sqlstate;
use crate::decide::base::refusal;
use crate::decide::xmin::RunXmin;

/// The maximum number of locks of a statement that locks explicitly, as with `FOR UPDATE`.
const STATEMENT_LOCKS_MAX: usize = 500_000;
/// The maximum number of distinct advisory locks of one session.
const SESSION_LOCKS_MAX: usize = 1_000;
/// A blocked statement with more requests than this acquires them all before it runs again.
/// Otherwise a large update would run once for each row that is locked.
pub(super) const CHEAP_RERUN_LOCKS_MAX: usize = 256;
/// The capacity for requests that a transaction keeps for its next statement.
const SPARE_REQUESTS_MAX: usize = 16;

/// How an overlay takes part in locking.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::decide) enum LockRole {
    /// On the decide task, while no connection has a transaction or a lock.
    Untracked,
    /// On the decide task, while some connection has a transaction or a lock.
    Inline,
    /// A detached run. The decide task checks its requests, and adds those for its writes.
    Detached,
    /// An interactive transaction, which acquires its requests and holds them until it ends.
    Transaction,
}

/// Why a lock is requested. If there are several reasons, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::decide) enum LockPurpose {
    /// Only to wait for its holder. The transaction releases it when the statement ends.
    Transient,
    /// `LOCK TABLE`. It is held until the commit, but causes no `40001` if the table has changed.
    Explicit,
    /// The transaction relies on the target being unchanged until it commits.
    Guard,
}

/// Why the result of a statement's attempt cannot be used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::decide) enum LockConflict {
    /// It needs a newer snapshot. It continues for now, in order to collect its other locks.
    Stale,
    /// It must stop, and run again after a wait.
    Blocked,
    /// Waiting would close a cycle, so the statement fails.
    Deadlock,
    /// It needs a newer snapshot, which its isolation level forbids.
    ConcurrentUpdate,
}

/// The snapshot that an attempt reads.
#[derive(Clone, Copy, Default)]
pub(in crate::decide) struct StatementSnapshot {
    pub(in crate::decide) revision: u64,
    /// Whether another attempt would read the same snapshot, as under `REPEATABLE READ`.
    pub(in crate::decide) is_fixed: bool,
}

/// An overlay's use of the lock table.
pub(in crate::decide) struct CommandLocks {
    pub(in crate::decide) table: LockTable,
    /// The leader's table, if this is a detached run, whose own `table` is private. The run only
    /// reads it, for `NOWAIT`, `SKIP LOCKED` and try-locks.
    pub(in crate::decide) leader_table: Option<LockTable>,
    pub(in crate::decide) role: LockRole,
    pub(super) owner: u64,
    /// Identifies an interactive transaction in its epoch.
    pub(in crate::decide) transaction_number: u64,
    /// The locks that the attempt needs, in the order of their first requests.
    pub(super) requests: RefCell<IndexMap<LockRequest, LockPurpose>>,
    /// How many of `requests` the transaction has already tried to acquire.
    acquired_count: usize,
    /// The number of locks that the transaction held before the statement.
    pub(in crate::decide) earlier_count: usize,
    snapshot: StatementSnapshot,
    pub(in crate::decide) conflict: Option<LockConflict>,
    /// The new counts of the session locks that the attempt has taken or released.
    session_counts: BTreeMap<LockRequest, u64>,
    /// Whether the SQL of a command has asked for a lock, which counts even without a write.
    pub(in crate::decide) has_explicit_request: bool,
    /// Whether the latest attempt has asked for an advisory lock.
    pub(in crate::decide) has_advisory_call: bool,
    /// Whether the attempt has scanned a table.
    pub(in crate::decide) has_scanned: bool,
    /// The running statement validates, rewrites or deletes all rows of a table for a definition.
    pub(in crate::decide) locks_scanned_tables: bool,
    pub(in crate::decide) sequences: SequenceDraws,
    pub(in crate::decide) xmin: RunXmin,
}

impl CommandLocks {
    pub(in crate::decide) fn new(table: LockTable) -> Self {
        Self {
            table,
            leader_table: None,
            role: LockRole::Untracked,
            owner: FIRST_COMMAND_OWNER,
            transaction_number: 0,
            requests: RefCell::default(),
            acquired_count: 0,
            earlier_count: 0,
            snapshot: StatementSnapshot::default(),
            conflict: None,
            session_counts: BTreeMap::new(),
            has_explicit_request: false,
            has_advisory_call: false,
            has_scanned: false,
            locks_scanned_tables: false,
            sequences: SequenceDraws::default(),
            xmin: RunXmin::Unused,
        }
    }

    pub(in crate::decide) fn for_transaction(held: &TransactionLocks) -> Self {
        let mut locks = Self::new(held.table.clone());
        locks.role = LockRole::Transaction;
        locks.owner = held.owner;
        locks.transaction_number = held.table.allocate_number();
        locks.sequences.is_shared = true;
        locks.sequences.shares_native_counters = true;
        locks
    }

    #[inline]
    pub(in crate::decide) fn is_tracked(&self) -> bool {
        self.role != LockRole::Untracked
    }

    pub(in crate::decide) fn is_transaction(&self) -> bool {
        self.role == LockRole::Transaction
    }

    /// Records that the attempt needs a lock, without acquiring it yet.
    pub(in crate::decide) fn request(&self, request: LockRequest, purpose: LockPurpose) {
        if self.is_tracked() {
            let mut requests = self.requests.borrow_mut();
            let known = requests.entry(request).or_insert(purpose);
            *known = purpose.max(*known);
        }
    }

    /// Prepares the commit of `run` on the decide task. A transaction holds its locks already, and
    /// only its sequences remain to be stored. The requests of a detached run are still unchecked.
    pub(in crate::decide) fn adopt(&mut self, run: Self) {
        if run.is_transaction() {
            self.sequences.used = run.sequences.used;
        } else if self.is_tracked() {
            self.requests.get_mut().extend(run.requests.into_inner());
        }
    }

    pub(in crate::decide) fn count_requests(&self) -> usize {
        self.requests.borrow().len()
    }

    /// If a connection blocks one of a command's requests after the first `kept_count`, withdraws
    /// them all and returns true.
    pub(in crate::decide) fn withdraw_if_blocked(&mut self, kept_count: usize) -> bool {
        let requests = self.requests.get_mut();
        let state = self.table.state();
        let is_blocked =
            requests[kept_count..].keys().any(|it| state.is_held_against(self.owner, it));
        if is_blocked {
            requests.truncate(kept_count);
        }
        is_blocked
    }

    /// Whether the attempt has a conflict that must end it at once.
    pub(in crate::decide) fn must_stop(&self) -> bool {
        self.conflict.is_some_and(|conflict| conflict != LockConflict::Stale)
    }

    /// Ends the attempt. No client sees the returned refusal.
    pub(in crate::decide) fn stop(&mut self) -> Refusal {
        if !self.must_stop() {
            self.conflict = Some(LockConflict::Blocked);
        }
        refusal("conflict", "the statement has to wait for a lock")
    }

    /// In a transaction, acquires the outstanding requests until one has to wait.
    pub(in crate::decide) fn acquire_requested(&mut self) {
        while self.is_transaction() && !self.must_stop() {
            let next = self.requests.get_mut().get_index(self.acquired_count);
            let Some((request, purpose)) = next.map(|(it, purpose)| (it.clone(), *purpose)) else {
                break;
            };
            self.acquired_count += 1;
            self.acquire(&request, purpose, LockPolicy::Wait);
        }
    }

    /// Acquires `request` ahead of the outstanding ones.
    pub(in crate::decide) fn acquire_first(&mut self, request: LockRequest, purpose: LockPurpose) {
        self.request(request.clone(), purpose);
        if !self.must_stop() {
            self.acquire(&request, purpose, LockPolicy::Wait);
        }
    }

    pub(in crate::decide) fn has_fixed_snapshot(&self) -> bool {
        self.snapshot.is_fixed
    }

    /// The revision of the snapshot against which new requests are checked.
    pub(in crate::decide) fn snapshot_revision(&self) -> u64 {
        self.snapshot.revision
    }

    /// Checks later requests against the snapshot at `revision`. The outstanding ones are acquired
    /// first, because they depend on the former snapshot.
    pub(in crate::decide) fn switch_snapshot(&mut self, revision: u64) {
        if revision != self.snapshot.revision {
            self.acquire_requested();
            self.snapshot.revision = revision;
        }
    }

    /// Returns whether the transaction has obtained the lock. Sets `conflict` if the attempt has to
    /// wait, or if a conflicting lock was released after its snapshot.
    fn acquire(&mut self, request: &LockRequest, purpose: LockPurpose, policy: LockPolicy) -> bool {
        let mut state = self.table.state();
        if state.may_be_held_from_earlier(request) {
            if policy == LockPolicy::Wait || state.earlier_locks == EarlierLocks::Revoking {
                state.pause_for_earlier_locks(self.owner);
                self.conflict = Some(LockConflict::Blocked);
            }
            return false;
        }
        if !state.is_grantable(self.owner, request) {
            if policy == LockPolicy::Wait {
                // The rows of an earlier attempt could cause a deadlock that PostgreSQL lacks.
                self.release_surplus(&mut state, LockPurpose::Transient);
            }
            match policy {
                LockPolicy::NoWait => {}
                LockPolicy::Wait if state.begin_wait(self.owner, request).is_err() => {
                    self.conflict = Some(LockConflict::Deadlock);
                }
                // A row that was locked after its probe is skipped by the next attempt.
                LockPolicy::Wait | LockPolicy::SkipLocked => {
                    self.conflict = Some(LockConflict::Blocked)
                }
            }
            return false;
        }
        // A lock from before a new snapshot cannot have been released since. Without this, a long
        // statement could fall behind `horizon` in every attempt.
        let was_held = !state.grant(self.owner, request, LockScope::Transaction);
        let horizon = if was_held && !self.snapshot.is_fixed { 0 } else { state.horizon };
        // A holder that committed after the snapshot may have changed the target. Releases up to
        // the revision `horizon` may be unrecorded, so any older snapshot counts as stale.
        if state.find_conflicting_release(request).max(horizon) > self.snapshot.revision {
            if !self.snapshot.is_fixed {
                self.conflict = Some(LockConflict::Stale);
            } else if purpose != LockPurpose::Explicit
                && !request.is_advisory()
                && !(crate::planted!("write-after-truncate")
                    && matches!(
                        request.target,
                        super::LockTarget::Table(_) | super::LockTarget::AllRows(_)
                    ))
            {
                self.conflict = Some(LockConflict::ConcurrentUpdate);
            }
        }
        true
    }

    /// Whether a transaction could acquire `request` now without a wait or a conflict.
    pub(in crate::decide) fn is_uncontended(&self, request: &LockRequest) -> bool {
        let state = self.table.state();
        state.is_grantable(self.owner, request)
            && state.find_conflicting_release(request).max(state.horizon) <= self.snapshot.revision
    }

    /// Whether `SKIP LOCKED` returns a row. It also skips one released since the snapshot.
    pub(in crate::decide) fn probe(&self, request: &LockRequest) -> bool {
        let state = self.leader_table.as_ref().unwrap_or(&self.table).state();
        if state.earlier_locks == EarlierLocks::Unknown && request.is_advisory() {
            return false;
        }
        if !self.is_transaction() {
            // A lock that the command has requested counts as its own. Commands never conflict with
            // each other, so neither does a lock that an earlier attempt has waited for.
            return self.requests.borrow().contains_key(request)
                || !state.is_held_against(self.owner, request);
        }
        state.is_grantable(self.owner, request)
            && (self.snapshot.is_fixed
                || state.find_conflicting_release(request) <= self.snapshot.revision)
    }

    /// Takes a lock that SQL asks for. Returns false if it is held, and `policy` is not to wait.
    pub(in crate::decide) fn take(
        &mut self,
        request: LockRequest,
        purpose: LockPurpose,
        policy: LockPolicy,
    ) -> Result<bool, Refusal> {
        if self.count_requests() >= STATEMENT_LOCKS_MAX {
            let message = format!(
                "the statement takes more than {STATEMENT_LOCKS_MAX} locks: lock the table"
            );
            return Err(refuse_with_sqlstate(sqlstate::OUT_OF_MEMORY, message));
        }
        self.acquire_requested();
        let is_taken = if self.is_transaction() {
            !self.must_stop() && self.acquire(&request, purpose, policy)
        } else {
            self.has_explicit_request = true;
            // A command's locks are checked when it ends. Only `NOWAIT` needs the result now.
            policy != LockPolicy::NoWait || self.probe(&request)
        };
        if self.must_stop() {
            return Err(self.stop());
        }
        if is_taken {
            self.request(request, purpose);
            self.acquired_count = self.count_requests();
        }
        Ok(is_taken)
    }

    /// How often the session holds `request`, including the changes of this attempt.
    fn count_session_lock(&self, request: &LockRequest) -> u64 {
        let read = || self.table.state().owner_mut(self.owner).session.get(request).copied();
        self.session_counts.get(request).copied().or_else(read).unwrap_or(0)
    }

    /// Like [`Self::take`], for a lock of the connection's session.
    pub(in crate::decide) fn take_for_session(
        &mut self,
        request: LockRequest,
        policy: LockPolicy,
    ) -> Result<bool, Refusal> {
        let count = self.count_session_lock(&request);
        let held_count =
            self.table.state().owner_mut(self.owner).session.len() + self.session_counts.len();
        if count == 0 && held_count >= SESSION_LOCKS_MAX {
            let message = format!(
                "a session can hold {SESSION_LOCKS_MAX} advisory locks: release some first"
            );
            return Err(refuse_with_sqlstate(sqlstate::OUT_OF_MEMORY, message));
        }
        // Hold the lock for this statement only. `end_statement` transfers it to the session.
        let is_taken = self.take(request.clone(), LockPurpose::Transient, policy)?;
        if is_taken {
            self.session_counts.insert(request, count + 1);
        }
        Ok(is_taken)
    }

    /// Releases a session lock once, when the statement ends. Returns whether it is held.
    pub(in crate::decide) fn unlock(&mut self, request: LockRequest) -> bool {
        let Some(count) = self.count_session_lock(&request).checked_sub(1) else { return false };
        self.session_counts.insert(request, count);
        true
    }

    /// Releases all session locks when the statement ends, as `pg_advisory_unlock_all` does.
    pub(in crate::decide) fn unlock_all(&mut self) {
        let mut state = self.table.state();
        let held = state.owner_mut(self.owner).session.keys();
        self.session_counts = held.map(|request| (request.clone(), 0)).collect();
    }

    /// Whether the attempt was a `LOCK`, which does not fix the snapshot of its transaction.
    pub(in crate::decide) fn has_only_locked_tables(&self) -> bool {
        let requests = self.requests.borrow();
        !self.has_scanned
            && !requests.is_empty()
            && requests.values().all(|purpose| *purpose == LockPurpose::Explicit)
    }

    /// After a wait, continues to acquire the locks of an attempt that is expensive to repeat.
    pub(in crate::decide) fn resume_acquiring(&mut self) {
        self.conflict = None;
        if self.count_requests() > CHEAP_RERUN_LOCKS_MAX && self.table.state().is_ready(self.owner)
        {
            self.acquire_requested();
        }
    }

    /// Forgets the requests and conflicts of the previous attempt. Its locks stay held.
    pub(in crate::decide) fn begin_attempt(&mut self, snapshot: StatementSnapshot) {
        self.requests.get_mut().clear();
        self.acquired_count = 0;
        self.snapshot = snapshot;
        self.conflict = None;
        self.session_counts.clear();
        self.has_advisory_call = false;
        self.has_scanned = false;
        self.locks_scanned_tables = false;
        self.sequences.begin_attempt();
    }

    /// Ends a statement. Its changes to session locks take effect even if it has failed.
    pub(in crate::decide) fn end_statement(&mut self) {
        self.sequences.end_statement();
        let mut state = self.table.state();
        for (request, count) in std::mem::take(&mut self.session_counts) {
            state.set_session_count(self.owner, &request, count);
        }
        self.release_surplus(&mut state, LockPurpose::Explicit);
        let requests = self.requests.get_mut();
        requests.clear();
        requests.shrink_to(SPARE_REQUESTS_MAX);
        if let Some(usage) = &mut state.owner_mut(self.owner).transaction {
            usage.earlier_written_rows = usage.written_rows;
        }
    }

    /// Adds a row to the progress of an interactive transaction.
    #[inline(never)]
    pub(in crate::decide) fn count_written_row(&self) {
        let mut state = self.table.state();
        let own = state.owners.get_mut(&self.owner);
        if let Some(usage) = own.and_then(|own| own.transaction.as_mut()) {
            usage.written_rows += 1;
        }
    }

    /// Releases the locks that the statement has acquired, except those that the current attempt
    /// has requested with a purpose of at least `purpose_min`. A sequence with reserved values
    /// stays locked, or a detached run could commit the same values.
    fn release_surplus(&self, state: &mut LockState, purpose_min: LockPurpose) {
        let requests = self.requests.borrow();
        let is_surplus = |request: &mut LockRequest| {
            requests.get(&*request).is_none_or(|purpose| *purpose < purpose_min)
                && !self.sequences.has_reserved(&request.target)
        };
        let held = &mut state.owner_mut(self.owner).held;
        let surplus: Vec<_> = held.extract_if(self.earlier_count.., is_surplus).collect();
        for request in &surplus {
            state.release(self.owner, request, LockScope::Transaction);
        }
    }
}
