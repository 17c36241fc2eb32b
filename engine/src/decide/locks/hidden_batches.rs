//! The queue through which transactions pass their [hidden batches](crate::decide::hidden) to the
//! decide task.
//!
//! The queue is part of the lock table, because a table's mark and the lock on that mark must
//! change together. An *owner* is the ID under which a transaction holds its locks. While a mark is
//! stored, the artificial [`MARK_OWNER`] holds its lock too. A transaction can therefore roll back
//! and release its own locks at once, while its batches are reverted in the background.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::mem::{Discriminant, discriminant};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use aerodb_proto::Refusal;
use aerodb_sql::{LockMode, LockScope};
use parking_lot::{Condvar, MutexGuard};

use super::queues::{LockState, LockWaiter};
use super::{
    CommandLocks, FIRST_COMMAND_OWNER, LockRequest, LockTable, LockTarget, TransactionLocks,
};
use crate::base::packed_keys::PackedKeys;
use crate::decide::base::error::refuse_lost_transaction;
use crate::decide::hidden::{BatchAction, BatchPacing, PlannedBatch};

/// The artificial owner that holds the lock of every stored mark. It also owns the batches that
/// earlier leaders have left to revert.
const MARK_OWNER: u64 = FIRST_COMMAND_OWNER - 1;
/// The owner of the locks and batches of the detached run that is committing through hidden
/// batches. The lock table treats it like a connection.
pub(super) const RUN_OWNER: u64 = MARK_OWNER - 1;
/// How often a waiting statement checks whether it has been cancelled.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

type BatchPause = Box<dyn Fn() -> ControlFlow<()>>;

thread_local! {
    static PAUSE: RefCell<Option<BatchPause>> = const { RefCell::new(None) };
}

/// Makes this thread call `pause` instead of blocking while it waits for hidden batches or the rows
/// of `COPY`, so that a simulation controls when it continues. After `Break`, the statement fails.
pub fn set_hidden_batch_pause(pause: impl Fn() -> ControlFlow<()> + 'static) {
    PAUSE.set(Some(Box::new(pause)));
}

/// Calls the function that [`set_hidden_batch_pause`] has given this thread, if there is one.
pub fn pause_if_simulated() -> Option<ControlFlow<()>> {
    PAUSE.with_borrow(|pause| pause.as_ref().map(|pause| pause()))
}

/// Unlocks the lock table's mutex, and waits until the queue may have changed.
fn wait_for_progress(state: &mut MutexGuard<'_, LockState>) -> ControlFlow<()> {
    PAUSE.with_borrow(|pause| {
        if let Some(pause) = pause {
            return MutexGuard::unlocked(state, pause);
        }
        let progress = state.hidden.progress.clone();
        progress.wait_for(state, CANCEL_CHECK_INTERVAL);
        ControlFlow::Continue(())
    })
}

/// A batch that is in the log and has not been reverted, with the ID of its collection.
#[derive(Clone, Copy)]
enum DecidedBatch {
    Mark(u32),
    Write(u32),
}

/// The batches of one connection.
#[derive(Default)]
struct OwnerBatches {
    decided: Vec<DecidedBatch>,
    /// How many of the first batches in `decided` have not been rolled back. The others are
    /// reverted before the next batch of `queued` is taken.
    kept_count: usize,
    queued: VecDeque<PlannedBatch>,
    /// Why the batch after the kept ones was refused. Later batches are dropped.
    failure: Option<Refusal>,
}

impl OwnerBatches {
    fn has_work(&self) -> bool {
        self.decided.len() > self.kept_count || !self.queued.is_empty()
    }

    /// Whether the next batch can be decided before `previous` is applied. Two writes can overlap,
    /// because they change different rows. All other batches depend on the state before them.
    fn can_overlap(&self, previous: &BatchInFlight) -> bool {
        self.decided.len() == self.kept_count
            && self.queued.front().is_some_and(|next| {
                matches!(next.action, BatchAction::Write { .. })
                    && discriminant(&next.action) == previous.kind
            })
    }

    /// Returns the next revert if a rollback is pending, and otherwise the next queued batch.
    fn take_next(&mut self) -> Option<PlannedBatch> {
        if self.decided.len() > self.kept_count {
            let (collection, action) = match self.decided.pop()? {
                DecidedBatch::Mark(collection) => (collection, BatchAction::RevertMark),
                DecidedBatch::Write(collection) => (collection, BatchAction::RevertWrite),
            };
            return Some(PlannedBatch { collection, action });
        }
        let batch = self.queued.pop_front()?;
        self.decided.push(match batch.action {
            BatchAction::Mark => DecidedBatch::Mark(batch.collection),
            _ => DecidedBatch::Write(batch.collection),
        });
        self.kept_count += 1;
        Some(batch)
    }
}

/// A batch that has been taken and is not applied yet.
struct BatchInFlight {
    revision: u64,
    kind: Discriminant<BatchAction>,
    /// The keys of the rows that it writes.
    rows: Option<Arc<PackedKeys>>,
    /// The collection whose mark it removes.
    unmarked: Option<u32>,
}

/// The hidden batches of all transactions during one epoch of the leader.
#[derive(Default)]
pub(super) struct HiddenQueue {
    owners: BTreeMap<u64, OwnerBatches>,
    /// The owner of the latest batch. Owners take turns.
    last_owner: u64,
    /// At most two batches, both of `last_owner`.
    in_flight: Vec<BatchInFlight>,
    pacing: BatchPacing,
    is_closed: bool,
    decide_task: Option<Waker>,
    progress: Arc<Condvar>,
}

impl HiddenQueue {
    /// Whether a batch or revert of `owner` is not applied yet.
    fn is_busy(&self, owner: u64) -> bool {
        (!self.in_flight.is_empty() && self.last_owner == owner)
            || self.owners.get(&owner).is_some_and(OwnerBatches::has_work)
    }

    /// Fails if the decide task has refused a batch of `owner`.
    fn check_refusal(&self, owner: u64) -> Result<(), Refusal> {
        self.owners.get(&owner).and_then(|it| it.failure.clone()).map_or(Ok(()), Err)
    }

    /// Picks the owner of the next batch in round-robin order. Returns `None` if there is no batch,
    /// or if it must wait for those in flight.
    fn find_next_owner(&self) -> Option<u64> {
        if self.owners.is_empty() {
            return None;
        }
        // Start after the last owner, and then wrap around.
        let mut turns = self.owners.range(self.last_owner + 1..).chain(&self.owners);
        let (&owner, batches) = turns.find(|(_, batches)| batches.has_work())?;
        let is_due = match (self.in_flight.as_slice(), self.pacing) {
            ([], _) => true,
            ([previous], BatchPacing::Pipelined) => {
                owner == self.last_owner && batches.can_overlap(previous)
            }
            _ => false,
        };
        is_due.then_some(owner)
    }

    /// Forgets the owners that have nothing left, and wakes everyone who waits for the queue.
    fn announce_change(&mut self) {
        self.owners.retain(|_, it| it.has_work() || it.kept_count > 0 || it.failure.is_some());
        self.progress.notify_all();
        if let Some(waker) = self.decide_task.take() {
            waker.wake();
        }
    }

    /// Drops or reverts the batches of `owner`, except the first `kept_count`.
    pub(super) fn roll_back(&mut self, owner: u64, kept_count: usize) {
        let Some(batches) = self.owners.get_mut(&owner) else { return };
        if kept_count <= batches.kept_count {
            batches.kept_count = kept_count;
            batches.failure = None;
        }
        batches.queued.truncate(kept_count - batches.kept_count);
        self.announce_change();
    }
}

/// The request for the exclusive lock that protects the mark of `collection`.
fn describe_mark_lock(collection: u32) -> LockRequest {
    LockTarget::Mark(collection).in_mode(LockMode::Exclusive)
}

impl LockState {
    /// Releases the lock that `MARK_OWNER` holds on the mark of `collection`.
    fn release_mark(&mut self, collection: u32) {
        let request = describe_mark_lock(collection);
        self.release(MARK_OWNER, &request, LockScope::Transaction);
        let held = &mut self.owner_mut(MARK_OWNER).held;
        held.retain(|other| *other != request);
        if held.is_empty() {
            self.end_work(MARK_OWNER);
        }
    }

    /// Whether `owner` waits for a mark whose transaction has ended, and which is being reverted.
    pub(super) fn is_behind_rollback(&self, owner: u64) -> bool {
        let awaited = self.owners.get(&owner).and_then(|it| it.awaited.as_ref());
        let entry = awaited.and_then(|request| self.entries.get(&request.target));
        // This mode conflicts with every holder of a mark's lock.
        let waiter = LockWaiter { owner, mode: LockMode::Exclusive, skips_queue: true };
        entry.is_some_and(|entry| entry.list_blockers(waiter).eq([MARK_OWNER]))
    }

    /// Removes the batches that have been applied from `in_flight`, and releases the locks of the
    /// marks that they removed.
    pub(super) fn complete_hidden_batches(&mut self) {
        let applied = self.applied_revision;
        while self.hidden.in_flight.first().is_some_and(|it| it.revision <= applied) {
            if let Some(collection) = self.hidden.in_flight.remove(0).unmarked {
                self.release_mark(collection);
            }
            self.hidden.announce_change();
        }
    }

    /// Makes the batches of `owner` permanent. Any that it has rolled back are still reverted.
    pub(super) fn commit_hidden_batches(&mut self, owner: u64) {
        let Some(batches) = self.hidden.owners.get_mut(&owner) else { return };
        let count = std::mem::take(&mut batches.kept_count);
        for batch in batches.decided.drain(..count).collect::<Vec<_>>() {
            if let DecidedBatch::Mark(collection) = batch {
                self.release_mark(collection);
            }
        }
    }
}

impl LockTable {
    /// Whether [`Decider::decide_hidden_batch`](crate::decide::Decider::decide_hidden_batch) has
    /// something to do.
    pub fn has_hidden_batch(&self) -> bool {
        self.state().hidden.find_next_owner().is_some()
    }

    /// Sets how the next batches follow each other. Only the decide task may call this.
    pub fn pace_hidden_batches(&self, pacing: BatchPacing) {
        self.state().hidden.pacing = pacing;
    }

    /// Lets the decide task wait for [`Self::has_hidden_batch`].
    pub fn poll_hidden_batch(&self, context: &mut Context<'_>) -> Poll<()> {
        let queue = &mut self.state().hidden;
        if queue.find_next_owner().is_some() {
            return Poll::Ready(());
        }
        queue.decide_task.get_or_insert_with(|| context.waker().clone());
        Poll::Pending
    }

    /// Fails the statements that wait for hidden batches, because the epoch has ended.
    pub fn close_hidden_batches(&self) {
        let queue = &mut self.state().hidden;
        queue.is_closed = true;
        queue.announce_change();
    }

    /// Whether a batch or revert of a detached run is not applied yet.
    pub fn has_run_batches(&self) -> bool {
        self.state().hidden.is_busy(RUN_OWNER)
    }

    /// Queues the batches of a detached run that has been granted its locks. Returns the handle of
    /// those locks.
    pub(in crate::decide) fn queue_run_batches(
        &self,
        batches: Vec<PlannedBatch>,
    ) -> TransactionLocks {
        let queue = &mut self.state().hidden;
        queue.owners.entry(RUN_OWNER).or_default().queued.extend(batches);
        queue.announce_change();
        TransactionLocks { table: self.clone(), owner: RUN_OWNER }
    }

    /// Fails unless all batches of the run are applied.
    pub(in crate::decide) fn check_run_batches(&self) -> Result<(), Refusal> {
        if self.has_run_batches() {
            return Err(refuse_lost_transaction());
        }
        self.state().hidden.check_refusal(RUN_OWNER)
    }

    /// Schedules the rollback of a mark that an earlier leader has left.
    pub(in crate::decide) fn revert_abandoned_mark(&self, collection: u32, write_count: usize) {
        let mut state = self.state();
        state.grant(MARK_OWNER, &describe_mark_lock(collection), LockScope::Transaction);
        let decided = &mut state.hidden.owners.entry(MARK_OWNER).or_default().decided;
        decided.push(DecidedBatch::Mark(collection));
        decided.extend(std::iter::repeat_n(DecidedBatch::Write(collection), write_count));
    }

    /// Takes the next batch, which will get `revision` unless it is refused.
    pub(in crate::decide) fn take_hidden_batch(&self, revision: u64) -> Option<PlannedBatch> {
        let mut state = self.state();
        let owner = state.hidden.find_next_owner()?;
        let batch = state.hidden.owners.get_mut(&owner)?.take_next()?;
        if matches!(batch.action, BatchAction::Mark) {
            state.grant(MARK_OWNER, &describe_mark_lock(batch.collection), LockScope::Transaction);
        }
        let unmarked = matches!(batch.action, BatchAction::RevertMark).then_some(batch.collection);
        state.hidden.last_owner = owner;
        let kind = discriminant(&batch.action);
        state.hidden.in_flight.push(BatchInFlight { revision, kind, rows: None, unmarked });
        Some(batch)
    }

    /// Records the `rows` of the batch that was just taken. Returns those of the batch before it,
    /// if that is still in flight.
    pub(in crate::decide) fn record_batch_rows(
        &self,
        rows: Arc<PackedKeys>,
    ) -> Option<Arc<PackedKeys>> {
        let mut state = self.state();
        let (taken, earlier) = state.hidden.in_flight.split_last_mut()?;
        taken.rows = Some(rows);
        earlier.last()?.rows.clone()
    }

    /// Refuses the write batch that was just taken.
    pub(in crate::decide) fn refuse_hidden_batch(&self, failure: Refusal) {
        let queue = &mut self.state().hidden;
        queue.in_flight.pop();
        if let Some(batches) = queue.owners.get_mut(&queue.last_owner) {
            batches.decided.pop();
            // The owner may have rolled the batch back meanwhile.
            if batches.kept_count > batches.decided.len() {
                batches.kept_count = batches.decided.len();
                batches.queued.clear();
                batches.failure = Some(failure);
            }
        }
        queue.announce_change();
    }
}

impl CommandLocks {
    /// Takes the batches that a detached run has queued in its private lock table.
    pub(in crate::decide) fn take_queued_batches(&self) -> Vec<PlannedBatch> {
        let batches = self.table.state().hidden.owners.remove(&self.owner);
        batches.unwrap_or_default().queued.into()
    }

    /// Queues `batch` for the decide task, or drops it if an earlier batch has been refused.
    pub(in crate::decide) fn queue_hidden_batch(&self, batch: PlannedBatch) {
        let queue = &mut self.table.state().hidden;
        let batches = queue.owners.entry(self.owner).or_default();
        if batches.failure.is_none() {
            batches.queued.push_back(batch);
        }
        queue.announce_change();
    }

    /// Drops or reverts the transaction's batches, except the first `kept_count`.
    pub(in crate::decide) fn roll_back_hidden_batches(&self, kept_count: usize) {
        self.table.state().hidden.roll_back(self.owner, kept_count);
    }

    pub(in crate::decide) fn watch_hidden_batches(&self) -> BatchWatch {
        BatchWatch { table: self.table.clone(), owner: self.owner }
    }
}

/// Follows the batches of one transaction through the queue.
pub(in crate::decide) struct BatchWatch {
    table: LockTable,
    owner: u64,
}

impl BatchWatch {
    /// Blocks the thread until the transaction's batches and reverts are applied.
    pub(in crate::decide) fn wait(&self, is_cancelled: impl Fn() -> bool) -> Result<(), Refusal> {
        let mut state = self.table.state();
        while !state.hidden.is_closed && !is_cancelled() {
            if !state.hidden.is_busy(self.owner) {
                return state.hidden.check_refusal(self.owner);
            }
            if wait_for_progress(&mut state).is_break() {
                break;
            }
        }
        Err(refuse_lost_transaction())
    }
}
