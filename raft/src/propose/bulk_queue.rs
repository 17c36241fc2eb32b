//! Bulk commands that the leader holds back: batches of an import, steps of an index's build.
//!
//! Entries are applied in order, so a small write or a linearizable read waits for every bulk
//! command that is in flight before it. While such requests arrive, few bulk commands are in
//! flight, and small ones pass those that wait. Otherwise nothing is held.
//!
//! Bulk commands also pause while the storage is behind with its compactions. Otherwise RocksDB
//! would end up stopping all writes, for as long as a large compaction takes.

use std::collections::VecDeque;
use std::time::Duration;

use aerodb_proto::command::Op;
use tokio::time::Instant;

use super::PendingCommand;
use crate::time::min_latency::MinLatency;

/// A command of several documents with this weight is a bulk command.
const BULK_WEIGHT_MIN: usize = 64 << 10;
/// What a document weighs beside its bytes.
const DOCUMENT_WEIGHT: usize = 256;
/// The weight that may be in flight beside other requests. One command may always be.
const WINDOW_WEIGHT_MIN: usize = 256 << 10;
/// Where an entry travels long, the window holds a round trip at this rate.
const WINDOW_WEIGHT_PER_SECOND: f64 = 32e6;
/// How long the window holds after another request.
const WINDOW_HOLDS_FOR: Duration = Duration::from_secs(1);
/// No command is held longer: after two seconds its node would send it again.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// The work that a bulk command makes, in bytes; 0 for other commands. Transactions and writes by
/// filter are none: commands that pass them would make them fail more often.
pub(super) fn bulk_weight(task: &PendingCommand) -> usize {
    let weight = |documents: usize| task.bytes + documents * DOCUMENT_WEIGHT;
    let documents = match &task.command.op {
        Some(Op::Insert(insert) | Op::Upsert(insert)) => insert.documents.len(),
        // A small step must not pass its forerunner.
        Some(Op::BuildIndex(step)) => return 1 + weight(step.documents.len()),
        Some(Op::RestoreStep(step)) => step.documents.len(),
        Some(Op::RestoreDocuments(restore)) => restore.documents.len(),
        Some(Op::Expire(step)) => step.documents.len(),
        _ => 0,
    };
    if documents > 1 && weight(documents) >= BULK_WEIGHT_MIN { weight(documents) } else { 0 }
}

/// Bulk commands in the order of their arrival, and when the next one may go.
#[derive(Default)]
pub(super) struct BulkQueue {
    held: VecDeque<PendingCommand>,
    /// Until then the weight in flight is bounded.
    window_until: Option<Instant>,
    /// Until then compactions have the machine.
    paused_until: Option<Instant>,
    /// Of entries that wait for no bulk command.
    shortest: MinLatency,
    round_trip_weight: usize,
}

impl BulkQueue {
    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    pub(super) fn push(&mut self, task: PendingCommand) {
        self.held.push_back(task);
    }

    /// The next command, whether it is due or not.
    pub(super) fn pop(&mut self) -> Option<PendingCommand> {
        self.held.pop_front()
    }

    /// When the next command may go, behind bulk commands of the weight `in_flight`.
    pub(super) fn due(&self, in_flight: usize) -> Option<Instant> {
        let next = self.held.front()?;
        let window = self.round_trip_weight.max(WINDOW_WEIGHT_MIN);
        let fits = in_flight == 0 || in_flight + bulk_weight(next) <= window;
        let free = self.paused_until.max(self.window_until.filter(|_| !fits));
        Some(free.map_or(next.arrived, |free| free.min(next.arrived + HOLD_MAX)))
    }

    /// Notes a request that would wait behind bulk commands.
    pub(super) fn note_other_request(&mut self, now: Instant) {
        self.window_until = Some(now + WINDOW_HOLDS_FOR);
    }

    /// Forgets how long entries have taken: in another term others follow.
    pub(super) fn forget_round_trips(&mut self) {
        (self.shortest, self.round_trip_weight) = (MinLatency::default(), 0);
    }

    /// Notes that an entry is applied that went at `began`, with no bulk command in or before it.
    pub(super) fn small_entry_done(&mut self, began: Instant) {
        let now = Instant::now();
        let round_trip = self.shortest.note(now, now.duration_since(began).as_secs_f64());
        self.round_trip_weight = (round_trip * WINDOW_WEIGHT_PER_SECOND) as usize;
    }

    /// Notes that an entry with bulk commands is applied. For each table of the storage's `backlog`
    /// the next one waits half as long as this one took.
    pub(super) fn bulk_entry_done(&mut self, began: Instant, backlog: u32) {
        if backlog > 0 {
            let now = Instant::now();
            let pause = (now.duration_since(began) * backlog / 2).min(HOLD_MAX);
            self.paused_until = Some(now + pause);
            self.window_until = Some(now + pause + WINDOW_HOLDS_FOR);
        }
    }
}
