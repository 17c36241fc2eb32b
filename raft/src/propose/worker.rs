//! Tracks and rate-limits *detached runs*: expensive commands that execute one at a time on a
//! worker thread, as optimistic transactions (see `decide/detached.rs` in `engine`). After a
//! conflict, a command runs again with a *hold*, which blocks the writes that could conflict.
//!
//! Two resources are shared. The worker's time delays only other detached commands. *Exclusive*
//! time delays other writers: it is spent on holds, and on committing large writes.
//!
//! Both are limited like a leaky bucket. Using a resource adds [`SHARE_PARTS`] times the duration
//! to a *debt*, which drains in real time and is stored as the instant when it is paid off.
//!
//! *Trusted* callers are API keys, administrators and services. The *epoch* is the leader's write
//! loop (`epoch.rs`), which starts the threads.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aerodb_engine::Error;
use aerodb_engine::decide::{CallerKind, DenialReason, DetachedRun, WriteHold};
use aerodb_proto::Command;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::Instant;

/// Each user may use `1 / SHARE_PARTS` of the worker's time. Exclusive time is limited to the same
/// fraction of the leader's time, for all callers together.
const SHARE_PARTS: u32 = 4;
/// The burst allowances: a debt up to this size causes no delay.
const WORKER_CREDIT: Duration = Duration::from_secs(10);
const EXCLUSIVE_CREDIT: Duration = Duration::from_secs(2);
/// The longest wait for exclusive time. An untrusted command that would wait longer is denied. A
/// trusted command proceeds once it is this old, so that it does not miss its request's deadline.
const EXCLUSIVE_WAIT_MAX: Duration = Duration::from_secs(2);
/// The maximum number of runs per command. The first blocks no writes, the second blocks writes to
/// the conflicting collections, and the third blocks all writes.
const RUNS_MAX: u32 = 3;
/// How long all runs of one command can hold other writes, for trusted and other callers.
const TRUSTED_HOLD_MAX: Duration = Duration::from_secs(4);
const UNTRUSTED_HOLD_MAX: Duration = Duration::from_secs(1);
/// The time limit of a run without a hold.
const RUN_TIME_MAX: Duration = Duration::from_secs(30);

/// The hidden batches of a valid run.
#[derive(Clone, Copy)]
pub(super) struct RunBatches {
    pub(super) began: Instant,
    pub(super) effect_bytes: usize,
}

/// The runs of one command so far.
pub(super) struct RunHistory {
    pub(super) kind: CallerKind,
    pub(super) count: u32,
    /// The hold of its current or next run.
    pub(super) hold: WriteHold,
    /// How long its earlier runs have held other writes.
    pub(super) held_for: Duration,
    /// When the current run began to track conflicting writes. `None` between runs.
    pub(super) began: Option<Instant>,
    /// How long its last run took.
    pub(super) ran_for: Duration,
    /// The revision that an earlier run has reserved as its `xmin`.
    pub(super) xmin: Option<u64>,
    /// Set if its last run has queued hidden batches.
    pub(super) batches: Option<RunBatches>,
}

impl RunHistory {
    pub(super) fn new(kind: CallerKind) -> Self {
        Self {
            kind,
            count: 0,
            hold: WriteHold::Nothing,
            held_for: Duration::ZERO,
            began: None,
            ran_for: Duration::ZERO,
            xmin: None,
            batches: None,
        }
    }

    pub(super) fn is_holding(&self) -> bool {
        self.hold != WriteHold::Nothing
    }

    fn hold_time_left(&self) -> Duration {
        let max =
            if self.kind == CallerKind::Trusted { TRUSTED_HOLD_MAX } else { UNTRUSTED_HOLD_MAX };
        max.saturating_sub(self.held_for)
    }

    /// Returns the time at which the current run times out, if one is in progress.
    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.began? + if self.is_holding() { self.hold_time_left() } else { RUN_TIME_MAX })
    }

    /// Widens the hold for the next run after a conflict. Returns false if no runs are left, or the
    /// next run would exceed the remaining hold time. That run is estimated at two thirds of
    /// `last_run`, because its data is now cached.
    pub(super) fn escalate(&mut self, hold: WriteHold, last_run: Duration) -> bool {
        self.hold = if self.count + 1 == RUNS_MAX { WriteHold::All } else { hold };
        self.count < RUNS_MAX && last_run * 2 / 3 <= self.hold_time_left()
    }
}

/// A run for the epoch to start on a thread.
pub(super) struct RunOrder {
    pub(super) command: Arc<Command>,
    /// See [`RunHistory::xmin`].
    pub(super) xmin: Option<u64>,
    /// Whether the thread gets a low CPU priority. Set for anonymous callers, unless the run has a
    /// hold: slowing it down would then block other writes for longer.
    pub(super) is_low_priority: bool,
    pub(super) is_cancelled: Arc<AtomicBool>,
    pub(super) result: oneshot::Sender<Result<DetachedRun, Error>>,
}

/// A run on the thread. It is cancelled when the epoch drops it.
struct RunningJob {
    result: oneshot::Receiver<Result<DetachedRun, Error>>,
    is_cancelled: Arc<AtomicBool>,
    /// The caller that is charged for the run. `None` for trusted callers, which have no limit.
    payer: Option<String>,
    began: Instant,
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

/// How a run has ended.
pub(super) enum RunEnd {
    Finished(Result<DetachedRun, Error>),
    /// It was cancelled, or its thread could not start.
    Abandoned,
}

/// The running job and the debts, for one epoch.
#[derive(Default)]
pub(super) struct DetachedWorker {
    job: Option<RunningJob>,
    /// When each caller's debt of worker time is paid off. Incurring a debt takes the worker's
    /// time, which bounds the size of this map.
    paid_at: HashMap<String, Instant>,
    exclusive_paid_at: Option<Instant>,
}

impl DetachedWorker {
    pub(super) fn is_idle(&self) -> bool {
        self.job.is_none()
    }

    pub(super) fn start(
        &mut self,
        command: Arc<Command>,
        caller: &str,
        runs: &RunHistory,
    ) -> RunOrder {
        let ((sender, result), is_cancelled) = (oneshot::channel(), Arc::<AtomicBool>::default());
        let payer = (runs.kind != CallerKind::Trusted).then(|| caller.to_owned());
        let began = Instant::now();
        self.job = Some(RunningJob { result, is_cancelled: is_cancelled.clone(), payer, began });
        let is_low_priority = runs.kind == CallerKind::Anonymous && !runs.is_holding();
        RunOrder { command, xmin: runs.xmin, is_low_priority, is_cancelled, result: sender }
    }

    /// Tells the running job to stop. The worker is busy until it has.
    pub(super) fn cancel(&self) {
        if let Some(job) = &self.job {
            job.is_cancelled.store(true, Ordering::Relaxed);
        }
    }

    /// Waits for the running job to end; forever, if there is none. Cancel-safe.
    pub(super) async fn wait_for_end(&mut self) -> RunEnd {
        let Some(job) = &mut self.job else { return std::future::pending().await };
        let result = (&mut job.result).await.ok();
        self.finish(result)
    }

    pub(super) fn poll_end(&mut self) -> Option<RunEnd> {
        match self.job.as_mut()?.result.try_recv() {
            Err(TryRecvError::Empty) => None,
            result => Some(self.finish(result.ok())),
        }
    }

    fn finish(&mut self, result: Option<Result<DetachedRun, Error>>) -> RunEnd {
        let Some(mut job) = self.job.take() else { return RunEnd::Abandoned };
        if let Some(payer) = job.payer.take() {
            let now = Instant::now();
            self.paid_at.retain(|_, paid_at| *paid_at > job.began);
            *self.paid_at.entry(payer).or_insert(job.began) += (now - job.began) * SHARE_PARTS;
        }
        // Discard the result of a cancelled run, so that its error is not taken for a storage
        // failure.
        let is_cancelled = job.is_cancelled.load(Ordering::Relaxed);
        result.filter(|_| !is_cancelled).map_or(RunEnd::Abandoned, RunEnd::Finished)
    }

    /// When `caller` may use the worker again; `now` at the earliest.
    pub(super) fn find_turn(&self, caller: &str, now: Instant) -> Instant {
        let paid_at = self.paid_at.get(caller).copied().unwrap_or(now);
        now + paid_at.saturating_duration_since(now + WORKER_CREDIT)
    }

    /// Charges the time from `began` until now, during which other writes have waited.
    pub(super) fn charge_exclusive(&mut self, began: Instant) {
        let from = self.exclusive_paid_at.map_or(began, |paid_at| paid_at.max(began));
        self.exclusive_paid_at = Some(from + began.elapsed() * SHARE_PARTS);
    }

    /// Returns when a command that was queued at `since` may use exclusive time, or denies it.
    /// `is_contended` means that other callers are writing. If none are, a trusted caller need not
    /// wait. Untrusted callers still do, because large writes also delay linearizable reads.
    pub(super) fn find_exclusive_turn(
        &self,
        (kind, since): (CallerKind, Instant),
        is_contended: bool,
    ) -> Result<Instant, DenialReason> {
        let now = Instant::now();
        let wait =
            self.exclusive_paid_at.unwrap_or(now).saturating_duration_since(now + EXCLUSIVE_CREDIT);
        match kind {
            CallerKind::Trusted if !is_contended => Ok(now),
            CallerKind::Trusted => Ok((now + wait).min(since + EXCLUSIVE_WAIT_MAX).max(now)),
            _ if wait <= EXCLUSIVE_WAIT_MAX => Ok(now + wait),
            _ => Err(deny_as_busy(wait)),
        }
    }
}

/// Builds a denial that tells the caller to retry after `wait`.
pub(super) fn deny_as_busy(wait: Duration) -> DenialReason {
    DenialReason::Busy { retry_after_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX) }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn holds_widen_and_are_not_tried_in_vain() {
        let some = || WriteHold::Collections([7].into());
        let mut runs = RunHistory { count: 1, ..RunHistory::new(CallerKind::Trusted) };
        assert!(runs.escalate(some(), SECOND * 3) && runs.hold == some());
        (runs.count, runs.held_for) = (2, SECOND * 3);
        assert!(!runs.escalate(some(), SECOND * 3));
        assert!(runs.escalate(some(), SECOND) && runs.hold == WriteHold::All);
        runs.count = RUNS_MAX;
        assert!(!runs.escalate(some(), Duration::ZERO));
        let mut runs = RunHistory { count: 1, ..RunHistory::new(CallerKind::User) };
        assert!(!runs.escalate(some(), SECOND * 3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_gets_a_quarter_of_the_worker_after_a_burst() {
        for (kind, wait) in [(CallerKind::User, SECOND * 5), (CallerKind::Trusted, Duration::ZERO)]
        {
            let mut worker = DetachedWorker::default();
            let order = worker.start(Arc::default(), "ann", &RunHistory::new(kind));
            advance(SECOND * 5).await;
            drop(order);
            assert!(matches!(worker.wait_for_end().await, RunEnd::Abandoned));
            let now = Instant::now();
            assert_eq!(
                (worker.find_turn("ann", now), worker.find_turn("bob", now)),
                (now + wait, now)
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn exclusive_time_is_shared_by_all_callers() {
        let (mut worker, began) = (DetachedWorker::default(), Instant::now());
        advance(SECOND * 2).await;
        worker.charge_exclusive(began);
        let now = Instant::now();
        assert_eq!(
            worker.find_exclusive_turn((CallerKind::User, now), false),
            Err(deny_as_busy(SECOND * 4))
        );
        assert_eq!(worker.find_exclusive_turn((CallerKind::Trusted, now), false), Ok(now));
        assert_eq!(
            worker.find_exclusive_turn((CallerKind::Trusted, now), true),
            Ok(now + SECOND * 2)
        );
        assert_eq!(worker.find_exclusive_turn((CallerKind::Trusted, began), true), Ok(now));
        advance(SECOND * 3).await;
        assert_eq!(worker.find_exclusive_turn((CallerKind::User, now), true), Ok(now + SECOND * 4));
    }

    #[test]
    fn a_run_is_cancelled_with_its_epoch() {
        let mut worker = DetachedWorker::default();
        let order = worker.start(Arc::default(), "ann", &RunHistory::new(CallerKind::User));
        assert!(!order.is_cancelled.load(Ordering::Relaxed));
        drop(worker);
        assert!(order.is_cancelled.load(Ordering::Relaxed));
    }
}
