//! Paces bulk commands on the leader, such as the batches of imports and index builds.
//!
//! Entries are applied in order, so a small write or a linearizable read waits for every bulk
//! command in flight before it. While such requests arrive, few bulk commands are in flight, and
//! small commands overtake the queued ones. Otherwise nothing is held back.
//!
//! Bulk commands also pause when compaction is so far behind that RocksDB would soon stall all
//! writes.
//!
//! A command's *weight* estimates its work in bytes. The *window* is the total weight that may be
//! in flight while small writes or reads are arriving.

use std::collections::VecDeque;
use std::time::Duration;

use aerodb_engine::decide::BatchPacing;
use aerodb_proto::command::Op;
use tokio::time::Instant;

use super::PendingCommand;
use crate::base::time::min_latency::MinLatency;

/// The minimum weight (see [`bulk_weight`]) at which a multi-document command counts as bulk.
const BULK_WEIGHT_MIN: usize = 64 << 10;
/// The weight of a document in addition to its size.
const DOCUMENT_WEIGHT: usize = 256;
/// The same for an index entry of a build in key order.
const SORTED_ENTRY_WEIGHT: usize = 64;
/// The weight that can be in flight while other requests arrive. One command is always allowed.
const WINDOW_WEIGHT_MIN: usize = 256 << 10;
/// With high latency, the window grows to hold one round trip at this rate.
const WINDOW_WEIGHT_PER_SECOND: f64 = 32e6;
/// How long the window is enforced after a small write or a read.
const WINDOW_HOLDS_FOR: Duration = Duration::from_secs(1);
/// The maximum time that a command is held. Its node would resend it after two seconds.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// The largest compaction backlog that causes no pause. It means 14 files in L0, and RocksDB
/// delays writes from 20 on.
const UNPACED_BACKLOG_MAX: u32 = 8;

/// The work of a bulk command in bytes, or 0 for other commands. Transactions and writes by filter
/// never count as bulk, because commands that overtake them would make them fail more often.
pub(super) fn bulk_weight(task: &PendingCommand) -> usize {
    let weight = |documents: usize| task.bytes + documents * DOCUMENT_WEIGHT;
    let documents = match &task.command.op {
        Some(Op::Insert(insert) | Op::Upsert(insert)) => insert.documents.len(),
        // Every build batch is bulk, even an empty one, so that it cannot overtake its predecessor.
        Some(Op::BuildIndex(batch)) => {
            let entry_count = batch.sorted.as_ref().map_or(0, |range| range.entry_count as usize);
            return 1 + weight(batch.documents.len()) + entry_count * SORTED_ENTRY_WEIGHT;
        }
        Some(Op::RestoreBatch(batch)) => batch.documents.len(),
        Some(Op::RestoreDocuments(restore)) => restore.documents.len(),
        Some(Op::Expire(batch)) => batch.documents.len(),
        _ => 0,
    };
    if documents > 1 && weight(documents) >= BULK_WEIGHT_MIN { weight(documents) } else { 0 }
}

/// Bulk commands in arrival order, and when the next one can be decided.
#[derive(Default)]
pub(super) struct BulkQueue {
    held: VecDeque<PendingCommand>,
    /// The weight in flight is limited until this time.
    window_until: Option<Instant>,
    /// Hidden batches do not overlap until this time.
    sequential_until: Option<Instant>,
    /// Bulk commands pause for compaction until this time.
    paused_until: Option<Instant>,
    /// The minimum latency of entries that wait for no bulk command.
    min_latency: MinLatency,
    /// The bandwidth-delay product: the weight that fills one round trip.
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

    /// Returns when the next command may be decided, given bulk commands of weight `in_flight`. It
    /// waits out a compaction pause, and the window if it does not fit, for at most [`HOLD_MAX`].
    pub(super) fn due(&self, in_flight: usize) -> Option<Instant> {
        let next = self.held.front()?;
        let window = self.round_trip_weight.max(WINDOW_WEIGHT_MIN);
        let fits = in_flight == 0 || in_flight + bulk_weight(next) <= window;
        let blocked_until = self.paused_until.max(self.window_until.filter(|_| !fits));
        Some(blocked_until.map_or(next.arrived, |until| until.min(next.arrived + HOLD_MAX)))
    }

    /// The end of the latest pause for compaction.
    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Forgets the requests that preceded the first hidden batch of a transaction, which do not
    /// wait for any batch. They nearly always include its own first attempt, or its earlier
    /// statements.
    pub(super) fn begin_hidden_batches(&mut self) {
        self.sequential_until = self.paused_until.map(|until| until + WINDOW_HOLDS_FOR);
    }

    /// Hidden batches overlap unless other requests arrive between them, or compaction is behind.
    pub(super) fn choose_batch_pacing(&self) -> BatchPacing {
        if self.sequential_until.is_some_and(|until| until > Instant::now()) {
            BatchPacing::Sequential
        } else {
            BatchPacing::Pipelined
        }
    }

    /// Notes a request that would wait behind bulk commands.
    pub(super) fn record_other_request(&mut self, now: Instant) {
        self.window_until = Some(now + WINDOW_HOLDS_FOR);
        self.sequential_until = self.window_until;
    }

    /// Resets the latency measurements, because a new term has different followers.
    pub(super) fn forget_round_trips(&mut self) {
        (self.min_latency, self.round_trip_weight) = (MinLatency::default(), 0);
    }

    /// Records that an entry sent at `began` is applied, with no bulk command in or before it.
    pub(super) fn record_small_entry(&mut self, began: Instant) {
        let now = Instant::now();
        let round_trip = self.min_latency.record(now, now.duration_since(began).as_secs_f64());
        self.round_trip_weight = (round_trip * WINDOW_WEIGHT_PER_SECOND) as usize;
    }

    /// Records that an entry with bulk commands, sent at `began`, is applied. Near a write stall,
    /// bulk commands then pause for a multiple of that entry's latency, which grows quadratically
    /// with the compaction `backlog`.
    pub(super) fn record_bulk_entry(&mut self, began: Instant, backlog: u32) {
        let excess = backlog.saturating_sub(UNPACED_BACKLOG_MAX);
        if excess > 0 {
            let now = Instant::now();
            let pause = (now.duration_since(began) * excess.saturating_pow(2) / 2).min(HOLD_MAX);
            self.paused_until = Some(now + pause);
            self.window_until = Some(now + pause + WINDOW_HOLDS_FOR);
            self.sequential_until = self.window_until;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_requests_between_hidden_batches_stop_them_from_overlapping() {
        let mut queue = BulkQueue::default();
        queue.record_other_request(Instant::now());
        queue.begin_hidden_batches();
        assert_eq!(queue.choose_batch_pacing(), BatchPacing::Pipelined);

        queue.record_other_request(Instant::now());
        assert_eq!(queue.choose_batch_pacing(), BatchPacing::Sequential);
        advance(WINDOW_HOLDS_FOR).await;
        assert_eq!(queue.choose_batch_pacing(), BatchPacing::Pipelined);
    }

    #[tokio::test(start_paused = true)]
    async fn hidden_batches_do_not_overlap_while_compaction_is_behind() {
        let mut queue = BulkQueue::default();
        queue.record_bulk_entry(Instant::now(), UNPACED_BACKLOG_MAX + 1);
        queue.begin_hidden_batches();
        assert_eq!(queue.choose_batch_pacing(), BatchPacing::Sequential);
    }
}
