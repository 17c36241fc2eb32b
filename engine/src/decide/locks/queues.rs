//! The holders, the FIFO queue and the latest releases of every lock.
//!
//! A release grants the lock to the next waiters at once. A waiting connection is woken only when
//! the previous holder's commit is also applied, so that its next snapshot contains that commit.
//!
//! An *owner* of locks is a connection or a *command*: a write that the leader decides as a whole,
//! such as an HTTP request. Each release is remembered with its revision, so that a later holder
//! can tell whether its snapshot has missed a commit under a conflicting lock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::Waker;

use aerodb_proto::EarlierLocks;
use aerodb_sql::{LockMode, LockScope};
use smallvec::SmallVec;

use super::hidden_batches::HiddenQueue;
use super::sequences::{SequenceState, SetvalState};
use super::{FIRST_COMMAND_OWNER, LockRequest, LockTarget, is_command};
use crate::base::hash_maps::{DocKey, HashMap};
use crate::decide::conflicts::journal::WriteJournal;
use crate::planted;

/// The maximum number of remembered releases. A snapshot that needs an older one is stale.
const RELEASES_MAX: usize = 400_000;
/// An empty table gives up any capacity beyond this many entries.
const IDLE_CAPACITY: usize = 1_024;

/// A granted lock. An owner can hold one target in several modes and scopes.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct LockHolder {
    pub(super) owner: u64,
    pub(super) mode: LockMode,
    pub(super) scope: LockScope,
}

/// A request in the queue of a target.
#[derive(Clone, Copy)]
pub(super) struct LockWaiter {
    pub(super) owner: u64,
    pub(super) mode: LockMode,
    /// Whether it waits only for holders, because earlier waiters may be waiting for its owner.
    pub(super) skips_queue: bool,
}

/// The state of one target. It is removed when it is free and no snapshot needs its releases.
#[derive(Default)]
pub(super) struct LockEntry {
    holders: SmallVec<LockHolder, 1>,
    pub(super) queue: Vec<LockWaiter>,
    /// For each mode, the revision of the last commit that held it.
    released: [u64; LockMode::ALL.len()],
}

impl LockWaiter {
    /// Commands never block each other, because they are decided one at a time.
    fn conflicts_with(self, owner: u64, mode: LockMode) -> bool {
        let are_commands = is_command(self.owner) && is_command(owner);
        self.owner != owner && !are_commands && self.mode.conflicts_with(mode)
    }
}

impl LockEntry {
    /// The owners that `waiter` waits for. If it is not queued, it counts as the last in the queue.
    pub(super) fn list_blockers(&self, waiter: LockWaiter) -> impl Iterator<Item = u64> {
        let holders = self.holders.iter().map(|holder| (holder.owner, holder.mode));
        let earlier =
            self.queue.iter().take_while(move |it| !waiter.skips_queue && it.owner != waiter.owner);
        holders
            .chain(earlier.map(|other| (other.owner, other.mode)))
            .filter(move |(owner, mode)| waiter.conflicts_with(*owner, *mode))
            .map(|(owner, _)| owner)
    }

    /// An owner that already holds the target is upgrading its lock, so it skips the queue.
    fn describe_waiter(&self, owner: u64, mode: LockMode) -> LockWaiter {
        LockWaiter { owner, mode, skips_queue: self.holders.iter().any(|it| it.owner == owner) }
    }

    fn find_conflicting_release(&self, mode: LockMode) -> u64 {
        let modes = LockMode::ALL.into_iter().filter(|other| mode.conflicts_with(*other));
        modes.map(|other| self.released[other as usize]).max().unwrap_or(0)
    }
}

/// What the table knows about an open transaction.
#[derive(Default)]
pub(super) struct TransactionUsage {
    pub(super) is_serializable: bool,
    /// A lower bound of the revision that it is reading.
    pub(super) snapshot: Option<u64>,
    /// The memory that is counted against the limit of all transactions.
    pub(super) bytes: usize,
    /// The rows that it has written, without those of attempts that were repeated.
    pub(super) written_rows: u64,
    /// The value of `written_rows` at the end of its last statement.
    pub(super) earlier_written_rows: u64,
}

/// A connection, or a command that has had to wait.
#[derive(Default)]
pub(super) struct LockOwner {
    pub(super) transaction: Option<TransactionUsage>,
    /// The locks of its transaction or command, in the order of their grants.
    pub(super) held: Vec<LockRequest>,
    /// How many of `held` are advisory locks.
    pub(super) advisory_count: usize,
    /// How often it has taken each lock of its session.
    pub(super) session: BTreeMap<LockRequest, u64>,
    /// The lock in whose queue the owner is waiting.
    pub(super) awaited: Option<LockRequest>,
    /// Its request for an advisory lock waits while [`LockState::earlier_locks`] has this value.
    pub(super) paused_by: Option<EarlierLocks>,
    /// Its next snapshot must include this revision.
    pub(super) needed_revision: u64,
    pub(super) waker: Option<Waker>,
}

/// Everything that the decide task shares with open transactions.
#[derive(Default)]
pub(super) struct LockState {
    pub(super) entries: HashMap<LockTarget, LockEntry>,
    pub(super) owners: BTreeMap<u64, LockOwner>,
    /// The releases after `horizon`, in the order of their revisions.
    releases: VecDeque<(u64, LockTarget)>,
    /// Releases up to this revision may be forgotten, or were never recorded.
    pub(super) horizon: u64,
    /// The revision of the last decided command.
    pub(super) decided_revision: u64,
    /// The revision that every new snapshot includes.
    pub(super) applied_revision: u64,
    /// The decide task is running a command that began without any connection in the table.
    pub(super) has_untracked_command: bool,
    /// No advisory lock is granted until those of earlier leaders are released.
    pub(super) earlier_locks: EarlierLocks,
    /// The keys written after `journal_start`, while a serializable transaction is open.
    pub(super) journal: Option<WriteJournal>,
    pub(super) journal_start: u64,
    /// The last value drawn from each sequence, by the row that stores it.
    pub(super) sequences: HashMap<LockTarget, Option<i64>>,
    /// Has an entry for each of `sequences` that `setval` has changed in memory.
    pub(super) setval_states: HashMap<LockTarget, SetvalState>,
    /// The sequences that the running command has set, with their earlier states. A retry of that
    /// command would set them again, so nobody else may draw from the new values yet.
    pub(super) undecided_setvals: BTreeMap<LockTarget, SequenceState>,
    /// The sequences that transactions have drawn from, until their documents are seen to match.
    pub(super) unstored_sequences: BTreeSet<DocKey>,
    /// Statements wait, because the sequences have been stored for the next leader.
    pub(super) is_handing_over: bool,
    /// The last revision that has changed a primary key, by collection.
    pub(super) key_changes: BTreeMap<u32, u64>,
    /// The counter behind the IDs of transactions, outbox requests and waiting commands.
    pub(super) last_number: u64,
    pub(super) hidden: HiddenQueue,
}

impl LockState {
    pub(super) fn owner_mut(&mut self, owner: u64) -> &mut LockOwner {
        self.owners.entry(owner).or_default()
    }

    pub(super) fn list_transactions(&self) -> impl Iterator<Item = &TransactionUsage> {
        self.owners.range(..FIRST_COMMAND_OWNER).filter_map(|(_, it)| it.transaction.as_ref())
    }

    /// Whether the holders of `request` would block `owner`.
    pub(super) fn is_held_against(&self, owner: u64, request: &LockRequest) -> bool {
        let waiter = LockWaiter { owner, mode: request.mode, skips_queue: true };
        self.entries
            .get(&request.target)
            .is_some_and(|it| it.list_blockers(waiter).next().is_some())
    }

    /// The revision of the last known commit whose lock conflicted with `request`.
    pub(super) fn find_conflicting_release(&self, request: &LockRequest) -> u64 {
        self.entries.get(&request.target).map_or(0, |it| it.find_conflicting_release(request.mode))
    }

    /// Whether `owner` could take `request` without waiting.
    pub(super) fn is_grantable(&self, owner: u64, request: &LockRequest) -> bool {
        self.entries.get(&request.target).is_none_or(|entry| {
            entry.list_blockers(entry.describe_waiter(owner, request.mode)).next().is_none()
        })
    }

    /// Makes `owner` a holder of a lock that is grantable. Returns false if it already was one.
    pub(super) fn grant(&mut self, owner: u64, request: &LockRequest, scope: LockScope) -> bool {
        let entry = self.entries.entry(request.target.clone()).or_default();
        let state = self.owners.entry(owner).or_default();
        let released = entry.find_conflicting_release(request.mode);
        state.needed_revision = state.needed_revision.max(released);
        let holder = LockHolder { owner, mode: request.mode, scope };
        let is_new = !entry.holders.contains(&holder);
        if is_new {
            entry.holders.push(holder);
            if scope == LockScope::Transaction {
                state.held.push(request.clone());
                state.advisory_count += usize::from(request.is_advisory());
            }
        }
        is_new
    }

    pub(super) fn enqueue(&mut self, owner: u64, request: &LockRequest) {
        let entry = self.entries.entry(request.target.clone()).or_default();
        let waiter = entry.describe_waiter(owner, request.mode);
        entry.queue.push(waiter);
        self.owner_mut(owner).awaited = Some(request.clone());
    }

    /// Cancels the wait of `owner`, which may unblock the waiters behind it.
    pub(super) fn leave_queue(&mut self, owner: u64) {
        let Some(state) = self.owners.get_mut(&owner) else { return };
        state.paused_by = None;
        let Some(request) = state.awaited.take() else { return };
        if let Some(entry) = self.entries.get_mut(&request.target) {
            entry.queue.retain(|waiter| waiter.owner != owner);
        }
        self.serve_queue(&request.target);
    }

    /// Grants `target` to the waiters that nothing blocks any more.
    pub(super) fn serve_queue(&mut self, target: &LockTarget) {
        let mut position = 0;
        while let Some(entry) = self.entries.get_mut(target) {
            let Some(&waiter) = entry.queue.get(position) else { break };
            if entry.list_blockers(waiter).next().is_some() {
                position += 1;
                continue;
            }
            entry.queue.remove(position);
            self.grant(waiter.owner, &target.clone().in_mode(waiter.mode), LockScope::Transaction);
            self.owner_mut(waiter.owner).awaited = None;
            self.wake_if_ready(waiter.owner);
        }
        self.remove_if_unused(target);
    }

    fn remove_if_unused(&mut self, target: &LockTarget) {
        let is_unused = |entry: &LockEntry| {
            entry.holders.is_empty()
                && entry.queue.is_empty()
                && entry.released.iter().all(|revision| *revision <= self.horizon)
        };
        if self.entries.get(target).is_some_and(is_unused) {
            self.entries.remove(target);
        }
    }

    pub(super) fn release(&mut self, owner: u64, request: &LockRequest, scope: LockScope) {
        if scope == LockScope::Transaction && request.is_advisory() {
            self.owner_mut(owner).advisory_count -= 1;
        }
        let holder = LockHolder { owner, mode: request.mode, scope };
        if let Some(entry) = self.entries.get_mut(&request.target) {
            entry.holders.retain(|other| *other != holder);
        }
        self.serve_queue(&request.target);
    }

    /// Releases the locks of a transaction or command, except the first `kept_count`.
    pub(super) fn release_after(&mut self, owner: u64, kept_count: usize) {
        let Some(state) = self.owners.get_mut(&owner) else { return };
        let kept_count = kept_count.min(state.held.len());
        for request in state.held.split_off(kept_count) {
            self.release(owner, &request, LockScope::Transaction);
        }
    }

    /// Sets how often the session of `owner` holds a lock. It must hold it in some scope already.
    pub(super) fn set_session_count(&mut self, owner: u64, request: &LockRequest, count: u64) {
        if count > 0 {
            self.grant(owner, request, LockScope::Session);
            self.owner_mut(owner).session.insert(request.clone(), count);
        } else if self.owner_mut(owner).session.remove(request).is_some() {
            // The lock may have guarded any commit so far.
            self.record_release(request);
            self.release(owner, request, LockScope::Session);
        }
    }

    /// Ends the transaction or command of `owner`. The locks of its session remain.
    pub(super) fn end_work(&mut self, owner: u64) {
        self.leave_queue(owner);
        self.release_after(owner, 0);
        let Some(state) = self.owners.get_mut(&owner) else { return };
        let was_serializable = state.transaction.take().is_some_and(|it| it.is_serializable);
        state.held = Vec::new();
        if state.session.is_empty() {
            self.owners.remove(&owner);
        }
        if was_serializable && !self.list_transactions().any(|it| it.is_serializable) {
            self.journal = None;
        }
    }

    /// Records that the latest decided command held `request`.
    pub(super) fn record_release(&mut self, request: &LockRequest) {
        // A deliberate bug that tests can enable to prove that they detect it.
        if planted!("release-not-journaled") {
            return;
        }
        let revision = self.decided_revision;
        let entry = self.entries.entry(request.target.clone()).or_default();
        if std::mem::replace(&mut entry.released[request.mode as usize], revision) != revision {
            self.releases.push_back((revision, request.target.clone()));
        }
        if self.releases.len() > RELEASES_MAX {
            self.forget_releases(self.releases[0].0);
        }
    }

    /// Advances `horizon` to `revision`, and removes the entries that only recorded older releases.
    pub(super) fn forget_releases(&mut self, revision: u64) {
        self.horizon = self.horizon.max(revision);
        while self.releases.front().is_some_and(|(released, _)| *released <= self.horizon) {
            let Some((_, target)) = self.releases.pop_front() else { break };
            self.remove_if_unused(&target);
        }
        if self.entries.is_empty() {
            self.entries.shrink_to(IDLE_CAPACITY);
            self.releases.shrink_to(IDLE_CAPACITY);
        }
    }

    /// Whether a connection may still hold `request` from an earlier leader.
    pub(super) fn may_be_held_from_earlier(&self, request: &LockRequest) -> bool {
        self.earlier_locks != EarlierLocks::Released && request.is_advisory()
    }

    /// Makes `owner` wait until more is known about the locks of earlier leaders.
    pub(super) fn pause_for_earlier_locks(&mut self, owner: u64) {
        self.owner_mut(owner).paused_by = Some(self.earlier_locks);
    }

    pub(super) fn is_waiting_for_holder(&self, owner: &LockOwner) -> bool {
        owner.awaited.is_some() || owner.paused_by == Some(self.earlier_locks)
    }

    /// Whether the work of `owner` can run again.
    pub(super) fn is_ready(&self, owner: u64) -> bool {
        let Some(state) = self.owners.get(&owner) else { return true };
        if self.is_waiting_for_holder(state) {
            return false;
        }
        // A command sees the writes that are not applied yet.
        is_command(owner)
            || (state.needed_revision <= self.applied_revision
                && !self.has_untracked_command
                && !self.is_handing_over
                && self.undecided_setvals.is_empty())
    }

    pub(super) fn wake_if_ready(&mut self, owner: u64) {
        if self.is_ready(owner)
            && let Some(waker) = self.owner_mut(owner).waker.take()
        {
            waker.wake();
        }
    }

    pub(super) fn wake_connections(&mut self) {
        let waiting = self.owners.range(..FIRST_COMMAND_OWNER).filter(|(_, it)| it.waker.is_some());
        for owner in waiting.map(|(owner, _)| *owner).collect::<Vec<_>>() {
            self.wake_if_ready(owner);
        }
    }
}
