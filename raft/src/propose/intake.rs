//! The queue of commands that wait for the leader's decision, bounded by count, size and queueing
//! delay.
//!
//! A briefly long queue absorbs a burst. A standing queue only adds latency, whereas a command that
//! is rejected early can be retried elsewhere or later. So commands are rejected once all of them
//! have waited at least [`TARGET_DELAY`] for a whole [`OVERLOAD_INTERVAL`]. This is the rule of
//! CoDel (RFC 8289), without its slow start, because rejected clients get an explicit error.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::bulk_queue::{BulkQueue, bulk_weight};
use super::{PendingCommand, ProposeResult, find_commit_ticket, sleep_until_deadline};
use crate::base::metrics::Metrics;

/// The acceptable queueing delay.
const TARGET_DELAY: Duration = Duration::from_millis(100);
/// How long the delay can exceed the target before commands are rejected.
const OVERLOAD_INTERVAL: Duration = Duration::from_millis(500);
/// How long a new leader may take to work off the commands that waited for it.
const TERM_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// The sending end of the intake. Cheap to clone.
#[derive(Clone)]
pub(super) struct IntakeSender {
    tasks: mpsc::Sender<PendingCommand>,
    bytes: Arc<AtomicUsize>,
    bytes_max: usize,
    metrics: Arc<Metrics>,
}

/// The receiving end of the intake.
pub(super) struct IntakeQueue {
    tasks: mpsc::Receiver<PendingCommand>,
    /// Bulk commands that were admitted, and wait for their turn.
    pub(super) bulk: BulkQueue,
    bytes: Arc<AtomicUsize>,
    metrics: Arc<Metrics>,
    /// Since when every command has waited in the queue for `TARGET_DELAY` or longer.
    standing_since: Option<Instant>,
    /// The end of this term's grace period.
    grace_until: Option<Instant>,
}

/// An intake of at most `tasks_max` tasks with commands of `bytes_max` bytes in all.
pub(super) fn intake(
    tasks_max: usize,
    bytes_max: usize,
    metrics: Arc<Metrics>,
) -> (IntakeSender, IntakeQueue) {
    let (sender, tasks) = mpsc::channel(tasks_max);
    let bytes = Arc::new(AtomicUsize::new(0));
    (
        IntakeSender { tasks: sender, bytes: bytes.clone(), bytes_max, metrics: metrics.clone() },
        IntakeQueue {
            tasks,
            bulk: BulkQueue::default(),
            bytes,
            metrics,
            standing_since: None,
            grace_until: None,
        },
    )
}

impl IntakeSender {
    /// Queues `task`, or rejects it immediately if the intake is full.
    pub(super) fn submit(&self, task: PendingCommand) {
        let (bytes, before) = (task.bytes, self.bytes.fetch_add(task.bytes, Ordering::Relaxed));
        let refused = if before + bytes > self.bytes_max {
            Err(mpsc::error::TrySendError::Full(task))
        } else {
            self.tasks.try_send(task)
        };
        if let Err(refused) = refused {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            match refused {
                mpsc::error::TrySendError::Full(task) => {
                    task.reply.send(ProposeResult::NotTaken { overloaded: true })
                }
                mpsc::error::TrySendError::Closed(task) => {
                    task.reply.send(ProposeResult::NotTaken { overloaded: false })
                }
            }
        }
        self.metrics.intake_depth.set((self.tasks.max_capacity() - self.tasks.capacity()) as i64);
        self.metrics.intake_bytes.set(self.bytes.load(Ordering::Relaxed) as i64);
    }

    #[cfg(test)]
    pub(super) async fn closed(&self) {
        self.tasks.closed().await;
    }
}

impl IntakeQueue {
    /// The next task to decide, given bulk commands of weight `in_flight`. Returns `None` once all
    /// senders are dropped.
    pub(super) async fn recv(&mut self, in_flight: usize) -> Option<PendingCommand> {
        loop {
            if let Some(task) = self.pop_due_bulk(in_flight) {
                return Some(task);
            }
            tokio::select! {
                biased;
                task = self.tasks.recv() => if let Some(task) = self.admit(task?) {
                    return Some(task);
                },
                () = sleep_until_deadline(self.bulk.due(in_flight)) => {}
            }
        }
    }

    /// Resets the delay measurement after a period in which nothing was decided, because such a
    /// delay does not indicate load.
    pub(super) fn reset_queue_age(&mut self) {
        self.standing_since = None;
    }

    /// Tolerates delays for a while. A new leader gets the backlog of the handover all at once,
    /// which does not indicate overload.
    pub(super) fn begin_grace_period(&mut self) {
        self.grace_until = Some(Instant::now() + TERM_GRACE_PERIOD);
    }

    /// The next task, however long it has waited.
    pub(super) async fn recv_any(&mut self) -> Option<PendingCommand> {
        let task = match self.bulk.pop() {
            Some(task) => task,
            None => self.tasks.recv().await?,
        };
        self.record_dequeued(&task);
        Some(task)
    }

    /// The next task as by [`IntakeQueue::recv`], if there is one now.
    pub(super) fn try_recv(&mut self, in_flight: usize) -> Option<PendingCommand> {
        loop {
            if let Some(task) = self.pop_due_bulk(in_flight) {
                return Some(task);
            }
            let Ok(task) = self.tasks.try_recv() else {
                self.standing_since = None;
                return None;
            };
            if let Some(task) = self.admit(task) {
                return Some(task);
            }
        }
    }

    fn pop_due_bulk(&mut self, in_flight: usize) -> Option<PendingCommand> {
        let (due, now) = (self.bulk.due(in_flight)?, Instant::now());
        let task = if due <= now { self.bulk.pop()? } else { return None };
        self.record_dequeued(&task);
        Some(PendingCommand { taken: now, ..task })
    }

    fn record_dequeued(&self, task: &PendingCommand) {
        let before = self.bytes.fetch_sub(task.bytes, Ordering::Relaxed);
        self.metrics.intake_bytes.set((before - task.bytes) as i64);
        self.metrics.intake_depth.set((self.tasks.len() + self.bulk.len()) as i64);
    }

    /// Returns the task if it is to be decided now. Otherwise it is held or rejected.
    fn admit(&mut self, task: PendingCommand) -> Option<PendingCommand> {
        let now = Instant::now();
        let is_from_client = task.attempt_id.session != 0;
        // Never shed internal commands (session 0): they are few, and no client retries them.
        let is_refused = self.is_standing(task.arrived, now)
            && is_from_client
            && find_commit_ticket(&task.command).is_none();
        if !is_refused && bulk_weight(&task) > 0 {
            self.bulk.push(task);
            return None;
        }
        self.record_dequeued(&task);
        if is_refused {
            task.reply.send(ProposeResult::NotTaken { overloaded: true });
            return None;
        }
        if is_from_client {
            self.bulk.record_other_request(now);
        }
        Some(PendingCommand { taken: now, ..task })
    }

    /// Records a command's delay, and returns whether all delays have exceeded the target for an
    /// interval.
    fn is_standing(&mut self, arrived: Instant, now: Instant) -> bool {
        let is_tolerated = self.grace_until.is_some_and(|until| now < until);
        if is_tolerated || now.duration_since(arrived) < TARGET_DELAY {
            self.standing_since = None;
            return false;
        }
        now.duration_since(*self.standing_since.get_or_insert(now)) >= OVERLOAD_INTERVAL
    }
}

#[cfg(test)]
mod tests {
    use aerodb_proto::command::Op;
    use aerodb_proto::{Command, InsertDocuments, NewDocument};
    use tokio::sync::oneshot;
    use tokio::time::advance;

    use super::*;
    use crate::propose::{AttemptId, ReplySender};

    fn task(number: u64, bytes: usize) -> (PendingCommand, oneshot::Receiver<ProposeResult>) {
        let (reply, answer) = ReplySender::local();
        let place = AttemptId { session: 1, number, attempt: 1 };
        let arrived = Instant::now();
        let (command, acknowledged) = (Arc::default(), Vec::new());
        (
            PendingCommand {
                attempt_id: place,
                term: 1,
                command,
                bytes,
                arrived,
                taken: arrived,
                deadline: arrived,
                lock_wait: None,
                acknowledged,
                reply,
            },
            answer,
        )
    }

    fn metrics() -> Arc<Metrics> {
        Arc::new(Metrics::new(&prometheus::Registry::new()).unwrap())
    }

    const TURNED_AWAY: ProposeResult = ProposeResult::NotTaken { overloaded: true };

    #[tokio::test(start_paused = true)]
    async fn intake_admits_a_burst_and_refuses_a_standing_queue() {
        let (entrance, mut intake) = intake(1_000, 1_000, metrics());
        // A burst that drains within the interval, although its last command waits long.
        let burst: Vec<_> = (0..4).map(|number| task(number, 1)).collect();
        let answers: Vec<_> = burst
            .into_iter()
            .map(|(task, answer)| {
                entrance.submit(task);
                answer
            })
            .collect();
        for _ in &answers {
            advance(TARGET_DELAY).await;
            assert!(intake.try_recv(0).is_some());
        }
        assert!(intake.try_recv(0).is_none());
        // Every command waits longer than the target.
        let mut waiting = Vec::new();
        for number in 10..30 {
            let (task, answer) = task(number, 1);
            entrance.submit(task);
            waiting.push(answer);
        }
        let mut decided = 0;
        for _ in 0..5 {
            advance(TARGET_DELAY).await;
            decided += usize::from(intake.try_recv(0).is_some());
        }
        assert_eq!(decided, 5);
        advance(TARGET_DELAY).await;
        assert!(intake.try_recv(0).is_none(), "the rest is turned away at once");
        // The admitted commands are dropped here without a response.
        let answers: Vec<_> =
            waiting.iter_mut().filter_map(|answer| answer.try_recv().ok()).collect();
        assert_eq!(answers, [vec![ProposeResult::Unknown; 5], vec![TURNED_AWAY; 15]].concat());
        // The next command finds an empty queue.
        let (task, _answer) = task(40, 1);
        entrance.submit(task);
        assert!(intake.try_recv(0).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_sheds_no_commands_during_its_grace_period() {
        let (entrance, mut intake) = intake(1_000, 1_000, metrics());
        intake.begin_grace_period();
        (0..20).for_each(|number| entrance.submit(task(number, 1).0));
        let begun = Instant::now();
        while intake.try_recv(0).is_some() {
            advance(OVERLOAD_INTERVAL).await;
        }
        assert_eq!(begun.elapsed(), TERM_GRACE_PERIOD + OVERLOAD_INTERVAL);
    }

    /// The bytes of an import's batch, and a time that an entry takes.
    const BATCH: usize = 500_000;
    const TOOK: Duration = Duration::from_millis(20);

    /// An intake with inserts of these sizes, numbered from 0.
    fn intake_with(sizes: &[usize]) -> (IntakeSender, IntakeQueue) {
        let documents = vec![NewDocument::default(); 2];
        let insert = Op::Insert(InsertDocuments { documents, ..InsertDocuments::default() });
        intake_of(sizes.iter().map(|bytes| (insert.clone(), *bytes)))
    }

    fn intake_of(commands: impl IntoIterator<Item = (Op, usize)>) -> (IntakeSender, IntakeQueue) {
        let (entrance, intake) = intake(1_000, 1 << 30, metrics());
        for (number, (op, bytes)) in (0..).zip(commands) {
            let command = Arc::new(Command { op: Some(op), ..Command::default() });
            entrance.submit(PendingCommand { command, ..task(number, bytes).0 });
        }
        (entrance, intake)
    }

    /// The numbers of all commands that may go now, none of which is applied meanwhile.
    fn taken(intake: &mut IntakeQueue) -> Vec<u64> {
        let (mut numbers, mut in_flight) = (Vec::new(), 0);
        while let Some(task) = intake.try_recv(in_flight) {
            in_flight += bulk_weight(&task);
            numbers.push(task.attempt_id.number);
        }
        numbers
    }

    #[tokio::test(start_paused = true)]
    async fn bulk_commands_go_one_by_one_beside_small_ones_only() {
        assert_eq!(taken(&mut intake_with(&[BATCH; 4]).1), [0, 1, 2, 3]);
        let (_entrance, mut intake) = intake_with(&[9, BATCH, BATCH, 9, BATCH, 9]);
        assert_eq!(taken(&mut intake), [0, 1, 3, 5]);
        assert_eq!(intake.bytes.load(Ordering::Relaxed), 2 * BATCH, "held commands take room");
        assert_eq!(taken(&mut intake), [2]);
        // A node that no longer leads responds to the commands that it holds.
        assert_eq!(intake.recv_any().await.map(|task| task.attempt_id.number), Some(4));
        assert_eq!(intake.bytes.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn batches_of_a_build_keep_their_order_and_other_large_writes_are_not_held() {
        let batch = |bytes| (Op::BuildIndex(Default::default()), bytes);
        let others =
            [Op::Put(Default::default()), Op::Bulk(Default::default())].map(|op| (op, BATCH));
        let (_entrance, mut intake) =
            intake_of(others.clone().into_iter().chain([BATCH, BATCH, 9].map(batch)).chain(others));
        assert_eq!(taken(&mut intake), [0, 1, 2, 5, 6]);
        assert_eq!(taken(&mut intake), [3]);
        assert_eq!(taken(&mut intake), [4]);
    }

    #[tokio::test(start_paused = true)]
    async fn bulk_commands_fill_a_long_round_trip() {
        let (_entrance, mut intake) = intake_with(&[9, BATCH, BATCH, BATCH, BATCH]);
        intake.bulk.record_small_entry(Instant::now() - Duration::from_millis(50));
        assert_eq!(taken(&mut intake), [0, 1, 2, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn bulk_commands_are_held_for_a_second_at_most() {
        let (entrance, mut intake) = intake_with(&[9, BATCH, BATCH]);
        let began = Instant::now();
        assert_eq!(taken(&mut intake), [0, 1]);
        advance(Duration::from_millis(900)).await;
        entrance.submit(task(3, 9).0);
        for number in [3, 2] {
            assert_eq!(intake.recv(BATCH).await.map(|task| task.attempt_id.number), Some(number));
        }
        assert_eq!(began.elapsed(), Duration::from_secs(1));
    }

    #[tokio::test(start_paused = true)]
    async fn bulk_commands_pause_for_compactions() {
        for (backlog, pause) in [(8, Duration::ZERO), (10, TOOK * 2), (12, TOOK * 8)] {
            let (_entrance, mut intake) = intake_with(&[BATCH, BATCH]);
            let began = Instant::now();
            intake.bulk.record_bulk_entry(began - TOOK, backlog);
            assert!(intake.recv(0).await.is_some());
            assert_eq!(began.elapsed(), pause);
            assert_eq!(intake.try_recv(BATCH).is_some(), pause.is_zero());
        }
    }

    #[tokio::test]
    async fn intake_bytes_are_bounded_and_released() {
        let (entrance, mut intake) = intake(1_000, 100, metrics());
        let (first, _answer) = task(1, 60);
        entrance.submit(first);
        let (second, mut answer) = task(2, 60);
        entrance.submit(second);
        assert_eq!(answer.try_recv(), Ok(TURNED_AWAY));
        assert_eq!(intake.try_recv(0).map(|task| task.attempt_id.number), Some(1));
        let (third, _answer) = task(3, 60);
        entrance.submit(third);
        assert_eq!(intake.try_recv(0).map(|task| task.attempt_id.number), Some(3));
    }
}
