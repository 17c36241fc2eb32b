//! The leader's write loop. An *epoch* is the part of a term in which its leader decides commands.
//! Each iteration of [`Epoch::run`]:
//!
//! 1. Decides queued commands, which adds their effects to the entry under construction. Expensive
//!    commands are set aside in the [`CallerQueue`].
//! 2. Submits that entry to Raft, if the pipeline has capacity.
//! 3. Responds to the commands whose entries have been applied.
//!
//! Each entry builds on the previous one, and `seq` numbers them. If Raft rejects an entry, those
//! after it are therefore *void*: every node ignores them. Raft rejects entries while the followers
//! do not respond. The epoch then *stalls*, and submits the same entries again once a quorum has
//! confirmed it, so open transactions keep their locks. Rule numbers refer to
//! `docs/design/replication.md`.
//!
//! An expensive command gets a *detached run*: it executes on a snapshot in another thread, while a
//! *journal* records the writes that may conflict with it. A *grant* is the budget of work that a
//! command may use in this loop. *Bulk* commands, such as import batches, are paced by their
//! *weight*, an estimate of their work in bytes.
//!
//! Each node numbers its commands within a *session*, so that resends can be recognized. Session 0
//! marks internal commands, which are not deduplicated.

mod commands;
mod large_writes;
mod proposals;
mod turns;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::decide::Decider;
use aerodb_engine::{Error, planted};
use aerodb_proto::{NumberRange, Outcome};
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::ClientWriteResult;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::batch_delay::BatchDelay;
use super::bulk_queue::BulkQueue;
use super::caller_queue::CallerQueue;
use super::hidden_batches::HiddenBatchReceiver;
use super::lock_waiters::LockWaiters;
use super::pipeline_depth::PipelineDepth;
use super::{IntakeQueue, PendingCommand, ProposeResult, ProposerContext, ProposerControl};
use crate::base::time::clock::Clock;
use crate::base::types::{EntryResult, TypeConfig};
use crate::connections::ConnectionRegistry;
use crate::leadership::Leadership;
use crate::read::read_index::LeaderReads;
use large_writes::LargeWrite;
use proposals::EncodedBatch;

/// The pause between two attempts to reach a quorum during a stall.
const QUORUM_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Why an epoch ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EpochEnd {
    /// The term is over, or may be.
    TermOver,
    /// Leadership is being transferred, so nothing more is proposed in this term.
    Barred,
}

type CommitReceiver = oneshot::Receiver<ClientWriteResult<TypeConfig>>;

/// An entry that was submitted to Raft.
struct InFlightEntry {
    seq: u64,
    batch: EncodedBatch,
    began: Instant,
    /// The weight of its bulk commands.
    bulk: usize,
    /// Neither it nor an entry in flight before it has bulk commands.
    is_free_of_bulk: bool,
    tasks: Vec<(PendingCommand, Outcome)>,
    result: CommitReceiver,
}

/// The highest attempt number seen in this term, by session and command number.
type SeenAttempts = HashMap<(u64, u64), u32>;

pub(super) struct Epoch<'a> {
    context: &'a mut ProposerContext,
    depth: &'a mut PipelineDepth,
    decider: Decider,
    /// Commands to be decided before those of the intake.
    waiting: VecDeque<PendingCommand>,
    seen: SeenAttempts,
    callers: CallerQueue,
    /// Commands that are blocked until a detached run ends (see `worker.rs`), in order.
    blocked: Vec<PendingCommand>,
    lock_waiters: LockWaiters,
    hidden_batches: HiddenBatchReceiver,
    /// The entries of the last two hidden batches. No more can be in flight.
    hidden_seqs: [u64; 2],
    connections: Arc<ConnectionRegistry>,
    large_writes: VecDeque<LargeWrite>,
    /// Commands in the entry under construction.
    building: Vec<(PendingCommand, Outcome)>,
    /// The weight of the bulk commands among them.
    building_bulk: usize,
    in_flight: VecDeque<InFlightEntry>,
    /// Command numbers whose responses the submitting node has acknowledged, as `(seq, session,
    /// range)`. The entry `seq` records the acknowledgement, and may still be lost. Until it is
    /// applied, the numbers stay in `seen`, so that a delayed first attempt is not decided again.
    acknowledged: VecDeque<(u64, u64, NumberRange)>,
    /// Responses that write nothing, such as rejections. Each waits until the entry with the given
    /// `seq`, whose effects it may have observed, is applied (rule 4).
    read_responses: VecDeque<(u64, PendingCommand, Outcome)>,
    /// The entries that were rejected or void, in order. They precede those in flight.
    stalled: Vec<InFlightEntry>,
    applied_seq: u64,
    batch_delay: BatchDelay,
    /// Notified once no entry is in flight, to complete a drain.
    draining: Option<oneshot::Sender<()>>,
    /// True during a drain, when no commands are accepted.
    paused: bool,
    end: Option<EpochEnd>,
}

impl<'a> Epoch<'a> {
    pub(super) fn new(
        context: &'a mut ProposerContext,
        depth: &'a mut PipelineDepth,
        decider: Decider,
        connections: Arc<ConnectionRegistry>,
    ) -> Self {
        Self {
            applied_seq: context.engine.meta().seq,
            lock_waiters: LockWaiters::new(context.metrics.clone()),
            hidden_batches: HiddenBatchReceiver(decider.locks().clone()),
            connections,
            context,
            depth,
            decider,
            waiting: VecDeque::new(),
            seen: SeenAttempts::new(),
            callers: CallerQueue::default(),
            blocked: Vec::new(),
            large_writes: VecDeque::new(),
            hidden_seqs: [0; 2],
            building: Vec::new(),
            building_bulk: 0,
            in_flight: VecDeque::new(),
            acknowledged: VecDeque::new(),
            read_responses: VecDeque::new(),
            stalled: Vec::new(),
            batch_delay: BatchDelay::new(),
            draining: None,
            paused: false,
            end: None,
        }
    }

    pub(super) async fn run(
        &mut self,
        tasks: &mut IntakeQueue,
        controls: &mut mpsc::Receiver<ProposerControl>,
    ) -> Result<EpochEnd, Error> {
        loop {
            if self.term_is_over() {
                self.abandon_term();
                return Ok(EpochEnd::TermOver);
            }
            if !self.blocked.is_empty() && !self.decider.may_hold_writes() {
                self.release_blocked();
            }
            let paused_until = tasks.bulk.paused_until();
            if self.accepts_commands() && self.hidden_batches.is_due(paused_until) {
                self.pace_hidden_batches(&mut tasks.bulk);
                self.submit_hidden_batch().await?;
            }
            self.fill_entry(tasks).await?;
            self.respond_to_reads();
            if let Some(end) = self.end.filter(|_| self.in_flight.is_empty()) {
                self.abandon_term();
                return Ok(end);
            }
            if self.in_flight.is_empty()
                && self.stalled.is_empty()
                && let Some(drained) = self.draining.take()
            {
                // The requester may have timed out. It then sends `Resume`, which ends the pause.
                let _ = drained.send(());
            }
            let (is_accepting, bulk) = (self.accepts_commands(), self.bulk_in_flight());
            let until =
                self.batch_delay.deadline().filter(|_| is_accepting && self.decider.has_work());
            let can_resubmit = !self.stalled.is_empty() && self.in_flight.is_empty();
            let ProposerContext { leadership, reads, .. } = &mut *self.context;
            tokio::select! {
                result = wait_for_oldest(&mut self.in_flight) => {
                    self.handle_entry_result(result, &mut tasks.bulk)?;
                }
                () = wait_for_quorum(reads, self.decider.term()), if can_resubmit => {
                    tasks.reset_queue_age();
                    self.resubmit_stalled().await;
                }
                task = tasks.recv(bulk), if is_accepting => match task {
                    Some(task) => self.waiting.push_back(task),
                    None => self.end = Some(EpochEnd::TermOver),
                },
                () = self.callers.wait_for_turn(self.applied_seq), if is_accepting => {
                    self.take_turn().await?;
                }
                () = self.hidden_batches.wait_until_due(paused_until), if is_accepting => {}
                changed = leadership.changed() => if changed.is_err() {
                    // Raft has stopped, so there will be no results for the entries in flight.
                    self.abandon_term();
                    return Ok(EpochEnd::TermOver);
                },
                () = self.lock_waiters.wait_until(until) => {
                    self.waiting.extend(self.lock_waiters.take_due());
                }
                control = controls.recv() => match control {
                    Some(ProposerControl::Drain(drained)) => self.drain(drained).await?,
                    Some(ProposerControl::Resume) => self.resume(),
                    Some(ProposerControl::Bar) => self.end = Some(EpochEnd::Barred),
                    None => self.end = Some(EpochEnd::TermOver),
                },
            }
        }
    }

    fn term_is_over(&self) -> bool {
        let as_leader =
            Leadership { term: self.decider.term(), leader: Some(self.context.node_id) };
        *self.context.leadership.borrow() != as_leader
    }

    fn accepts_commands(&self) -> bool {
        // Hidden batches follow each other without a gap, so they must not take the only slot.
        let hidden_count = self.hidden_seqs.iter().filter(|seq| **seq > self.applied_seq).count();
        self.end.is_none()
            && !self.paused
            && self.stalled.is_empty()
            && self.in_flight.len() < self.depth.allowed() + hidden_count
    }

    /// The weight of the bulk commands that are decided and not applied.
    fn bulk_in_flight(&self) -> usize {
        self.building_bulk + self.in_flight.iter().map(|entry| entry.bulk).sum::<usize>()
    }

    /// Stops accepting commands, and signals `drained` once all accepted ones are applied.
    async fn drain(&mut self, drained: oneshot::Sender<()>) -> Result<(), Error> {
        if self.end.is_none() {
            if let Err(refused) = self.decider.begin_handover(self.context.clock.now_ms())? {
                // The next leader could issue values twice. Dropping `drained` fails the drain.
                tracing::warn!(reason = %refused.detail, "cannot store the sequences for a drain");
                return Ok(());
            }
            self.submit_entry().await;
        }
        (self.paused, self.draining) = (true, Some(drained));
        Ok(())
    }

    /// Ends a drain whose promotion did not happen.
    fn resume(&mut self) {
        self.decider.cancel_handover();
        self.paused = false;
        self.draining = None;
    }

    /// Decides waiting commands while the pipeline has capacity, and submits the entry unless more
    /// commands are about to arrive.
    async fn fill_entry(&mut self, tasks: &mut IntakeQueue) -> Result<(), Error> {
        while self.accepts_commands() {
            if self.callers.is_overdue() {
                self.take_overdue_turns().await?;
                continue;
            }
            let next = self.waiting.pop_front().or_else(|| tasks.try_recv(self.bulk_in_flight()));
            let Some(task) = next else { break };
            if self.is_full_for(&task) {
                self.submit_entry().await;
                self.waiting.push_front(task);
            } else if let Some(to_retry) = self.decide(task)? {
                self.submit_entry().await;
                self.waiting.push_front(to_retry);
            }
        }
        if self.accepts_commands()
            && self.batch_delay.is_entry_ready(self.building.len())
            && self.decider.has_work()
        {
            self.submit_entry().await;
        }
        Ok(())
    }

    /// Chooses whether the batch after the next one can overlap it.
    fn pace_hidden_batches(&self, bulk_queue: &mut BulkQueue) {
        if !self.decider.has_open_marks() {
            self.record_reads(bulk_queue);
            bulk_queue.begin_hidden_batches();
        }
        self.decider.locks().pace_hidden_batches(bulk_queue.choose_batch_pacing());
    }

    /// Tells the bulk queue whether reads have arrived since the last call.
    fn record_reads(&self, bulk_queue: &mut BulkQueue) {
        if self.context.reads.take_had_reads() {
            bulk_queue.record_other_request(Instant::now());
        }
    }

    /// Submits the next hidden batch of a large transaction, as an entry of its own.
    async fn submit_hidden_batch(&mut self) -> Result<(), Error> {
        self.submit_entry().await;
        self.decider.decide_hidden_batch(self.context.clock.now_ms())?;
        if !self.decider.has_work() {
            return Ok(());
        }
        self.context.metrics.transactions.hidden_batches.inc();
        self.hidden_seqs = [self.hidden_seqs[1], self.decider.next_seq()];
        self.building_bulk += self.decider.building_bytes();
        self.submit_entry().await;
        Ok(())
    }

    fn is_full_for(&self, task: &PendingCommand) -> bool {
        self.decider.has_work()
            && self.decider.building_bytes() + task.bytes > self.context.entry_bytes_max
    }

    /// Submits the entry under construction to Raft.
    async fn submit_entry(&mut self) {
        let Some((seq, batch)) = self.decider.close() else { return };
        self.batch_delay.entry_sent();
        let tasks = std::mem::take(&mut self.building);
        let batch = self.encode_batch(&batch);
        self.context.metrics.entry_commands.observe(tasks.len() as f64);
        let began = Instant::now();
        let result = self.propose(&batch).await;
        let is_free_of_bulk = self.bulk_in_flight() == 0;
        let bulk = std::mem::take(&mut self.building_bulk);
        self.in_flight.push_back(InFlightEntry {
            seq,
            batch,
            began,
            bulk,
            is_free_of_bulk,
            tasks,
            result,
        });
        self.context.metrics.entries_in_flight.set(self.in_flight.len() as i64);
    }

    /// Ends a stall. The entries are unchanged, so the overlay and the lock table remain valid.
    async fn resubmit_stalled(&mut self) {
        tracing::debug!(entries = self.stalled.len(), "resubmitting stalled entries");
        for entry in std::mem::take(&mut self.stalled) {
            let result = self.propose(&entry.batch).await;
            self.in_flight.push_back(InFlightEntry { began: Instant::now(), result, ..entry });
        }
        self.context.metrics.entries_in_flight.set(self.in_flight.len() as i64);
    }

    /// Handles the result of the oldest entry in flight.
    fn handle_entry_result(
        &mut self,
        result: Option<ClientWriteResult<TypeConfig>>,
        bulk_queue: &mut BulkQueue,
    ) -> Result<(), Error> {
        let in_flight = self.in_flight.len();
        let Some(entry) = self.in_flight.pop_front() else { return Ok(()) };
        self.context.metrics.entries_in_flight.set(self.in_flight.len() as i64);
        match result {
            Some(Ok(response))
                if *response.response() == EntryResult::Effective
                    || planted!("void-acknowledged") =>
            {
                self.depth.record_completion(entry.began, in_flight);
                self.pace_bulk(&entry, bulk_queue);
                self.applied_seq = entry.seq;
                self.decider.applied(entry.seq);
                self.complete_large_writes();
                self.forget_acknowledged();
                if let Some(took) = self.depth.single_entry_latency() {
                    self.batch_delay.record_responses(entry.tasks.len(), took);
                }
                let now = Instant::now();
                for (task, outcome) in entry.tasks {
                    let stages = task.stages(entry.began, now);
                    task.reply.send(ProposeResult::Outcome(outcome, Some(stages)));
                }
            }
            // A split batch is also void if Raft has rejected one of its own parts.
            Some(Ok(_))
                if self.end.is_none() && self.stalled.is_empty() && !entry.batch.is_split() =>
            {
                let problem = "an entry was voided although no earlier entry was rejected";
                return Err(Error::Inconsistent(format!("{problem} (seq {})", entry.seq)));
            }
            // The entry was void on every node.
            Some(Ok(_)) => self.stalled.push(entry),
            // Raft rejected the entry without appending it.
            Some(Err(ClientWriteError::ForwardToLeader(refusal))) => {
                self.end = self.end.or(match refusal.reason {
                    ForwardReason::LeaseExpired => None,
                    ForwardReason::LeadershipTransfer => Some(EpochEnd::Barred),
                    ForwardReason::NotLeader => Some(EpochEnd::TermOver),
                });
                self.stalled.push(entry);
            }
            // The entry may still be committed. The sender finds out by resending the command.
            Some(Err(_)) | None => {
                self.end = Some(EpochEnd::TermOver);
                for (task, _) in entry.tasks {
                    task.reply.send(ProposeResult::Unknown);
                }
            }
        }
        Ok(())
    }

    /// Reports an entry's latency to the bulk queue, and whether reads are waiting.
    fn pace_bulk(&self, entry: &InFlightEntry, bulk_queue: &mut BulkQueue) {
        if entry.is_free_of_bulk {
            bulk_queue.record_small_entry(entry.began);
        }
        if entry.bulk == 0 {
            return;
        }
        self.record_reads(bulk_queue);
        bulk_queue.record_bulk_entry(entry.began, self.context.engine.compaction_backlog());
    }

    /// Sends the responses that write nothing, once their entries are applied and a ReadIndex that
    /// starts now has succeeded in this term (rule 4).
    fn respond_to_reads(&mut self) {
        let applied = self.applied_seq;
        let ready =
            self.read_responses.iter().take_while(|(after, _, _)| *after <= applied).count();
        if ready == 0 {
            return;
        }
        let ready: Vec<_> = self.read_responses.drain(..ready).collect();
        let (reads, term) = (self.context.reads.clone(), self.decider.term());
        tokio::spawn(async move {
            let confirmed = planted!("refusal-without-round")
                || matches!(reads.confirm().await, Ok(point) if point.term == term);
            let now = Instant::now();
            for (_, task, outcome) in ready {
                let stages = task.stages(task.taken, now);
                task.reply.send(if confirmed {
                    ProposeResult::Outcome(outcome, Some(stages))
                } else {
                    ProposeResult::NotTaken { overloaded: false }
                });
            }
        });
    }

    /// At the end of the term, reports the outcome of submitted commands as unknown. The others
    /// were never accepted.
    fn abandon_term(&mut self) {
        for entry in self.in_flight.drain(..) {
            for (task, _) in entry.tasks {
                task.reply.send(ProposeResult::Unknown);
            }
        }
        self.context.metrics.entries_in_flight.set(0);

        let stalled = self.stalled.drain(..).flat_map(|entry| entry.tasks);
        let mut untaken: Vec<_> =
            stalled.chain(self.building.drain(..)).map(|(task, _)| task).collect();
        untaken.extend(self.read_responses.drain(..).map(|(_, task, _)| task));
        untaken.append(&mut self.blocked);
        untaken.extend(self.lock_waiters.take_all());
        untaken.extend(self.callers.take_all());
        untaken.extend(self.waiting.drain(..));
        for task in untaken {
            task.reply.send(ProposeResult::NotTaken { overloaded: false });
        }
    }
}

/// Waits until a quorum has confirmed the leader of `term`. It uses heartbeats, because only those
/// make Raft accept entries again.
async fn wait_for_quorum(reads: &LeaderReads, term: u64) {
    while !Box::pin(reads.confirm_by_heartbeats()).await.is_ok_and(|point| point.term == term) {
        tokio::time::sleep(QUORUM_RETRY_DELAY).await;
    }
}

/// The result of the oldest entry in flight. Never resolves if there is none.
async fn wait_for_oldest(
    in_flight: &mut VecDeque<InFlightEntry>,
) -> Option<ClientWriteResult<TypeConfig>> {
    match in_flight.front_mut() {
        Some(entry) => (&mut entry.result).await.ok(),
        None => std::future::pending().await,
    }
}
