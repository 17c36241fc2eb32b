//! The commands that wait for a lock of a database connection.
//!
//! A command is decided again when its lock is free, or shortly before its deadline, so that its
//! caller gets a definite refusal. Its node resends it while the caller waits. If no resend
//! arrives, the request was cancelled, and the command leaves the queue.
//!
//! A *command* is a write outside an interactive transaction, and each send of it is an *attempt*.
//! To *decide* a command is to evaluate it on the leader.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use aerodb_engine::decide::LockWait;
use futures::FutureExt;
use tokio::time::Instant;

use super::{PendingCommand, ProposeResult};
use crate::base::metrics::Metrics;
use crate::base::time::sleep_until_deadline;

/// The maximum number and total size of waiting commands. They count against their node's limit of
/// writes in flight, most of which must stay free for writes to other rows.
const WAITERS_MAX: usize = 512;
const WAITER_BYTES_MAX: usize = 16 << 20;
/// The limits of one user, or of all anonymous callers, are those above divided by this.
const CALLER_FRACTION: usize = 4;
/// How long an attempt stays in the queue. Its node resends it after two seconds.
const ATTEMPT_WAIT_MAX: Duration = Duration::from_secs(3);
/// The same for an internal command, whose resends cannot be recognized.
const INTERNAL_WAIT_MAX: Duration = Duration::from_secs(1);

struct LockWaiter {
    task: PendingCommand,
    /// The caller's account; `None` for a trusted caller.
    caller: Option<String>,
    since: Instant,
}

impl LockWaiter {
    /// When the attempt is returned to its node undecided.
    fn abandoned_at(&self) -> Instant {
        // Session 0 marks a command that the cluster itself has submitted.
        let is_internal = self.task.attempt_id.session == 0;
        self.task.arrived + if is_internal { INTERNAL_WAIT_MAX } else { ATTEMPT_WAIT_MAX }
    }

    /// When the command leaves the queue even if its lock is still held.
    fn due_at(&self) -> Instant {
        self.abandoned_at().min(find_wait_limit(&self.task))
    }
}

/// When `task` stops waiting. A quarter of the attempt's time is left for the response.
fn find_wait_limit(task: &PendingCommand) -> Instant {
    task.arrived + task.deadline.saturating_duration_since(task.arrived) / 4 * 3
}

/// The waiting commands of one epoch, oldest first.
pub(super) struct LockWaiters {
    waiters: Vec<LockWaiter>,
    metrics: Arc<Metrics>,
}

impl LockWaiters {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        Self { waiters: Vec::new(), metrics }
    }

    /// Queues `task`, or returns it if it has no time left or the queue is full.
    pub(super) fn admit(
        &mut self,
        task: PendingCommand,
        caller: Option<String>,
    ) -> Option<PendingCommand> {
        let since = Instant::now();
        if since >= find_wait_limit(&task) || !self.has_capacity(caller.as_deref(), task.bytes) {
            return Some(task);
        }
        self.metrics.transactions.lock_waiters.inc();
        self.waiters.push(LockWaiter { task, caller, since });
        None
    }

    /// Whether a command of `bytes` fits both the whole queue and the share of `caller`.
    fn has_capacity(&self, caller: Option<&str>, bytes: usize) -> bool {
        // Counts the waiters of `only`, or all for `None`. The first one fits whatever its size.
        let fits = |only: Option<&str>, fraction: usize| {
            let counted =
                self.waiters.iter().filter(|it| only.is_none() || it.caller.as_deref() == only);
            let count = counted.clone().count();
            let total = bytes + counted.map(|it| it.task.bytes).sum::<usize>();
            count == 0 || (count < WAITERS_MAX / fraction && total <= WAITER_BYTES_MAX / fraction)
        };
        let fits_whole_queue = fits(None, 1);
        let is_trusted = caller.is_none();
        fits_whole_queue && (is_trusted || fits(caller, CALLER_FRACTION))
    }

    /// If `task` resends a waiting command, takes over its position. Otherwise returns `task`.
    pub(super) fn replace_attempt(&mut self, task: PendingCommand) -> Option<PendingCommand> {
        task.replace_earlier_attempt(self.waiters.iter_mut().map(|waiter| &mut waiter.task))
    }

    /// Waits until a command is due, or at most until `limit`. Cancel-safe.
    pub(super) async fn wait_until(&mut self, limit: Option<Instant>) {
        let due = self.waiters.iter().map(LockWaiter::due_at).chain(limit).min();
        let unlocked = std::future::poll_fn(|context| {
            let mut waits = self.waiters.iter_mut().filter_map(|it| it.task.lock_wait.as_mut());
            let is_ready = waits.any(|wait| wait.poll_unpin(context).is_ready());
            if is_ready { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            () = unlocked => {}
            () = sleep_until_deadline(due) => {}
        }
    }

    /// Removes the commands that are due, and returns those to decide again.
    pub(super) fn take_due(&mut self) -> Vec<PendingCommand> {
        let now = Instant::now();
        let is_due = |waiter: &mut LockWaiter| {
            waiter.due_at() <= now || waiter.task.lock_wait.as_ref().is_some_and(LockWait::is_ready)
        };
        let metrics = &self.metrics.transactions;
        let mut tasks = Vec::new();
        for waiter in self.waiters.extract_if(.., is_due) {
            metrics.lock_waiters.dec();
            metrics.lock_wait_seconds.observe((now - waiter.since).as_secs_f64());
            if waiter.abandoned_at() <= now {
                waiter.task.reply.send(ProposeResult::NotTaken { overloaded: false });
            } else {
                tasks.push(waiter.task);
            }
        }
        tasks
    }

    /// Removes all commands.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = PendingCommand> + use<> {
        self.metrics.transactions.lock_waiters.sub(self.waiters.len() as i64);
        std::mem::take(&mut self.waiters).into_iter().map(|waiter| waiter.task)
    }
}
