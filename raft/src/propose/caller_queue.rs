//! Fair scheduling of expensive commands on the leader, so that they do not delay other writes. A
//! command is *held* in this queue for one of two reasons.
//!
//! - Its caller is a user or anonymous, and has used up its share of the decide task's time. Under
//!   *contention* (other callers are writing), the command waits until the share has recovered.
//!   Otherwise it only yields to other commands.
//! - It has exceeded its *grant* (its budget of work in the decide task) or the limits of an
//!   ordinary write, and needs a detached run on the [worker](super::worker).
//!
//! Shares work like a leaky bucket: a command's cost times [`SHARE_PARTS`] is added to its caller's
//! *debt*, which drains in real time. A caller has used up its share while its debt exceeds
//! [`BURST_ALLOWANCE`]. *Trusted* callers (API keys, administrators and services) have no debt.
//!
//! A *turn* advances one held command to its next [`QueuedStage`] or decides it. Callers take turns
//! round-robin, when the decide task is idle or turns are overdue. A command that has waited too
//! long is denied.
//!
//! A *detached run* is an optimistic transaction. It executes on a snapshot while a *journal*
//! records concurrent writes, and is then validated against them. After a conflict, it is retried
//! with a *write hold* ([`WriteHold`]), which blocks the conflicting writes. *Exclusive time* is
//! time during which a write hold or a large write blocks other writers; it is also rate-limited.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::Error;
use aerodb_engine::decide::{CallerKind, DenialReason, LockTable, WorkGrant, WriteHold};
use aerodb_proto::Command;
use tokio::time::Instant;

use super::worker::{DetachedWorker, RunBatches, RunEnd, RunHistory, RunOrder, deny_as_busy};
use super::{PendingCommand, sleep_until_deadline};

/// Under contention, a caller may use `1 / SHARE_PARTS` of the decide task's time.
const SHARE_PARTS: u32 = 4;
/// The debt that a caller can have before its commands wait.
const BURST_ALLOWANCE: Duration = Duration::from_millis(200);
/// The time and the bytes of effects that each command gets for free.
const FREE_TIME: Duration = Duration::from_millis(1);
const FREE_BYTES: usize = 64 << 10;
/// The time that is charged for replicating and applying a byte of effects.
const BYTE_TIME: Duration = Duration::from_nanos(20);
/// The most time that is charged for a command. Its grant is small, so more means that the thread
/// was descheduled.
const CHARGED_TIME_MAX: Duration = Duration::from_millis(50);
/// How long contention lasts after a cheap write by a caller without debt.
const CONTENTION_DURATION: Duration = Duration::from_secs(1);
/// Held commands become overdue, and go before new ones, after this long without a turn.
const OVERDUE_AFTER: Duration = Duration::from_millis(10);
/// How long overdue commands may take turns before new commands are decided again.
pub(super) const OVERDUE_TURNS_TIME: Duration = Duration::from_millis(2);
/// A command is denied if its turn has not come within this time.
const HOLD_MAX: Duration = Duration::from_secs(5);
/// The same for a trusted caller. Requests time out after 10 seconds by default.
const TRUSTED_HOLD_MAX: Duration = Duration::from_secs(8);
/// Once a trusted command has waited this long for the worker, an untrusted run is cancelled.
const PREEMPTION_AFTER: Duration = Duration::from_secs(4);
/// The maximum number and total size of held commands.
const HELD_MAX: usize = 1_024;
const HELD_BYTES_MAX: usize = 64 << 20;
/// One caller's limits are those above divided by this. Held commands also occupy their node's
/// submit window.
const CALLER_FRACTION: usize = 4;

/// A command in the queue.
pub(super) struct QueuedCommand {
    pub(super) task: PendingCommand,
    caller: String,
    since: Instant,
    pub(super) runs: RunHistory,
}

impl QueuedCommand {
    pub(super) fn new(task: PendingCommand, caller: String, kind: CallerKind) -> Self {
        let runs = RunHistory::new(kind);
        Self { task, caller, since: Instant::now(), runs }
    }

    fn is_trusted(&self) -> bool {
        self.runs.kind == CallerKind::Trusted
    }

    /// Returns the time at which the command is denied if it is still waiting.
    fn expiry(&self) -> Instant {
        self.since + if self.is_trusted() { TRUSTED_HOLD_MAX } else { HOLD_MAX }
    }
}

/// What a held command waits for. A detached run passes the stages from `Queued` in order.
enum QueuedStage {
    /// It waits for its caller's share of the decide task.
    Paced,
    /// It waits for the worker. A retry after a conflict does not start before this time.
    Queued(Instant),
    /// The journal that detects conflicting writes has started. The run takes its snapshot once the
    /// entry with this `seq` is applied.
    Pinning(u64),
    /// The worker is running it.
    Running,
    /// It is decided at this time. The grant holds the result of its run, or a denial.
    Granted(WorkGrant, Instant),
    /// Its run is valid and large, and commits once its hidden batches are applied.
    WritingBatches,
}

/// The action that the leader's write loop (`epoch.rs`) must perform for a turn.
pub(super) enum CallerTurn {
    /// Decide the command, and end its journal if it has one.
    Decide(Box<QueuedCommand>, WorkGrant),
    /// Start recording the writes that may conflict with the command, and apply the write hold.
    BeginJournal(Arc<Command>, WriteHold),
    /// Start the detached run on a thread.
    Run(RunOrder),
}

/// The cost of deciding a command.
#[derive(Clone, Copy)]
pub(super) struct CommandCost {
    pub(super) time: Duration,
    pub(super) effect_bytes: usize,
}

struct CallerAccount {
    /// When the caller's debt is paid off.
    paid_at: Instant,
    /// The value of `turns` at this caller's last turn. The caller with the lowest value is next.
    turn: u64,
}

/// The held commands and the callers' debts, for one epoch.
#[derive(Default)]
pub(super) struct CallerQueue {
    /// Oldest first.
    held: VecDeque<(QueuedCommand, QueuedStage)>,
    /// The callers that have a debt or a held command. Incurring a debt takes the leader's time,
    /// which bounds the size of this map.
    accounts: HashMap<String, CallerAccount>,
    /// The number of turns so far, which orders the callers for round-robin scheduling.
    turns: u64,
    /// When the held commands go ahead of new ones.
    overdue_at: Option<Instant>,
    /// Shares are enforced until this time, because another caller has written recently.
    contended_until: Option<Instant>,
    worker: DetachedWorker,
    /// Has the hidden batches of the last run, or their reverts. The next run waits for them.
    batch_queue: Option<LockTable>,
    /// A storage error from a detached run, which the next turn returns.
    failure: Option<Error>,
}

impl CallerQueue {
    /// Drops settled accounts, and returns whether any caller has a debt or a held command. If none
    /// does, new commands can skip [`CallerQueue::admit`].
    pub(super) fn has_debts(&mut self) -> bool {
        if self.accounts.is_empty() {
            return false;
        }
        if self.held.is_empty() {
            let now = Instant::now();
            self.accounts.retain(|_, account| account.paid_at > now);
        }
        !self.accounts.is_empty()
    }

    /// If `task` resends a held command, takes over that command's position in the queue. Otherwise
    /// returns `task`.
    pub(super) fn replace_attempt(&mut self, task: PendingCommand) -> Option<PendingCommand> {
        task.replace_earlier_attempt(self.held.iter_mut().map(|(held, _)| &mut held.task))
    }

    /// Holds a new command of `caller`, or returns it with a grant for deciding it now.
    pub(super) fn admit(
        &mut self,
        task: PendingCommand,
        caller: String,
    ) -> Option<(PendingCommand, WorkGrant)> {
        let now = Instant::now();
        let is_paced = |(held, stage): &(QueuedCommand, QueuedStage)| {
            matches!(stage, QueuedStage::Paced) && held.caller == caller
        };
        let is_in_debt =
            self.accounts.get(&caller).is_some_and(|it| it.paid_at > now + BURST_ALLOWANCE);
        if !is_in_debt && !self.held.iter().any(is_paced) {
            return Some((task, self.choose_grant(Some(&caller))));
        }
        if self.has_capacity(&caller, task.bytes, false) {
            self.hold(QueuedCommand::new(task, caller, CallerKind::User), QueuedStage::Paced);
            return None;
        }
        // The queue is full, so deny the command unless it can be decided right away.
        let wait = self.find_turn(&caller, now) - now;
        let grant = if wait.is_zero() {
            self.choose_grant(Some(&caller))
        } else {
            WorkGrant::Denied(deny_as_busy(wait))
        };
        Some((task, grant))
    }

    /// Chooses how much work a command may do in the decide task before it needs a detached run.
    pub(super) fn choose_grant(&self, caller: Option<&str>) -> WorkGrant {
        let awaits_worker = |(held, stage): &(QueuedCommand, QueuedStage)| {
            !matches!(stage, QueuedStage::Paced) && Some(&*held.caller) == caller
        };
        if caller.is_some() && self.held.iter().any(awaits_worker) {
            // Another command of this caller has exceeded its grant, so this one probably will too.
            // Waste little work on it.
            WorkGrant::Minimal
        } else if self.is_contended(Instant::now()) {
            WorkGrant::Small
        } else {
            WorkGrant::Large
        }
    }

    fn is_contended(&self, time: Instant) -> bool {
        self.contended_until.is_some_and(|until| until > time)
    }

    /// Queues a command for the worker.
    pub(super) fn defer(&mut self, held: QueuedCommand) {
        let now = Instant::now();
        let stage = if self.has_capacity(&held.caller, held.task.bytes, held.is_trusted()) {
            QueuedStage::Queued(now)
        } else {
            QueuedStage::Granted(WorkGrant::Denied(deny_as_busy(Duration::ZERO)), now)
        };
        self.hold(held, stage);
    }

    /// Ends the detached run of `held`, and charges its write hold as exclusive time. Returns how
    /// long the run took, or `None` if no run had begun.
    pub(super) fn end_run(&mut self, held: &mut QueuedCommand) -> Option<Duration> {
        let began = held.runs.began.take()?;
        if held.runs.batches.is_some() {
            if !held.is_trusted() {
                self.charge_exclusive(began);
            }
        } else if held.runs.is_holding() {
            held.runs.held_for += began.elapsed();
            self.charge_exclusive(began);
        }
        Some(held.runs.ran_for)
    }

    /// Holds a command until the hidden batches of its run have left `queue`. No time limit
    /// applies, because reverting them would take as long.
    pub(super) fn wait_for_batches(
        &mut self,
        mut held: QueuedCommand,
        effect_bytes: usize,
        queue: LockTable,
    ) {
        let began = Instant::now();
        held.runs.began = Some(began);
        held.runs.batches = Some(RunBatches { began, effect_bytes });
        self.batch_queue = Some(queue);
        self.hold(held, QueuedStage::WritingBatches);
    }

    fn has_run_batches(&self) -> bool {
        self.batch_queue.as_ref().is_some_and(LockTable::has_run_batches)
    }

    /// Requeues a command whose run took `last_run` and conflicted, so that it runs again with the
    /// write hold `hold`. Denies it if it has no retries left. Only its first write hold has to
    /// wait for exclusive time.
    pub(super) fn retry(&mut self, mut held: QueuedCommand, hold: WriteHold, last_run: Duration) {
        let (now, had_write_hold) = (Instant::now(), held.runs.is_holding());
        let due = if !held.runs.escalate(hold, last_run) {
            Err(DenialReason::Conflicts)
        } else if had_write_hold {
            Ok(now)
        } else {
            self.worker.find_exclusive_turn((held.runs.kind, held.since), true)
        };
        let deny = |reason| QueuedStage::Granted(WorkGrant::Denied(reason), now);
        self.hold(held, due.map_or_else(deny, QueuedStage::Queued));
    }

    /// Charges the time from `began` until now, during which other writes have waited.
    pub(super) fn charge_exclusive(&mut self, began: Instant) {
        self.worker.charge_exclusive(began);
        // Extend the contention, because blocked writers had no chance to renew it.
        if self.is_contended(began) {
            self.contended_until = Some(Instant::now() + CONTENTION_DURATION);
        }
    }

    /// Whether a command of `bytes` fits the limits of both its caller and the whole queue. Trusted
    /// callers, which are few, are exempt from the latter, so that users cannot lock them out.
    fn has_capacity(&self, caller: &str, bytes: usize, is_trusted: bool) -> bool {
        let fits = |only: Option<&str>, fraction: usize| {
            let held = self.held.iter().filter(|it| only.is_none_or(|only| it.0.caller == only));
            let (count, sum) =
                held.fold((0, bytes), |(count, sum), it| (count + 1, sum + it.0.task.bytes));
            count == 0 || (count < HELD_MAX / fraction && sum <= HELD_BYTES_MAX / fraction)
        };
        (is_trusted || fits(None, 1)) && fits(Some(caller), CALLER_FRACTION)
    }

    fn hold(&mut self, held: QueuedCommand, stage: QueuedStage) {
        if self.held.is_empty() {
            self.end_turn();
        }
        self.open_account(&held.caller);
        let index = self.held.partition_point(|(other, _)| other.since <= held.since);
        self.held.insert(index, (held, stage));
    }

    fn open_account(&mut self, caller: &str) -> &mut CallerAccount {
        let now = Instant::now();
        // Drop settled accounts before the map would have to grow.
        if self.accounts.len() == self.accounts.capacity() {
            let held = &self.held;
            self.accounts.retain(|caller, account| {
                account.paid_at > now || held.iter().any(|(held, _)| held.caller == *caller)
            });
        }
        self.accounts.entry(caller.to_owned()).or_insert(CallerAccount { paid_at: now, turn: 0 })
    }

    /// Adds the cost of a command to the debt of `caller`, which is `None` for a trusted caller.
    pub(super) fn charge(&mut self, caller: Option<&str>, cost: CommandCost) {
        let time = cost.time.min(CHARGED_TIME_MAX);
        let bytes = u32::try_from(cost.effect_bytes.saturating_sub(FREE_BYTES)).unwrap_or(u32::MAX);
        let (now, charged) = (Instant::now(), time.saturating_sub(FREE_TIME) + BYTE_TIME * bytes);
        if charged.is_zero() {
            // A cheap write signals contention, unless its own caller is being throttled.
            if caller.is_none_or(|caller| !self.is_throttled(caller, now)) {
                self.contended_until = Some(now + CONTENTION_DURATION);
            }
        } else if let Some(caller) = caller {
            // The clamp forgives excess debt from periods without contention.
            let account = self.open_account(caller);
            account.paid_at =
                account.paid_at.clamp(now, now + BURST_ALLOWANCE) + charged * SHARE_PARTS;
        }
    }

    /// Whether `caller` has a debt or a held command. Having an account does not imply that,
    /// because settled accounts remain while other callers' commands are held.
    fn is_throttled(&self, caller: &str, now: Instant) -> bool {
        self.accounts.get(caller).is_some_and(|account| {
            account.paid_at > now || self.held.iter().any(|(held, _)| held.caller == caller)
        })
    }

    /// Returns when `caller` may use the decide task again: when its debt has drained to the burst
    /// allowance or contention ends, whichever is first. Never earlier than `now`.
    fn find_turn(&self, caller: &str, now: Instant) -> Instant {
        let (Some(account), Some(until)) = (self.accounts.get(caller), self.contended_until) else {
            return now;
        };
        (now + account.paid_at.saturating_duration_since(now + BURST_ALLOWANCE)).min(until).max(now)
    }

    /// Whether another run can begin.
    fn is_worker_free(&self) -> bool {
        self.worker.is_idle()
            && self.held.iter().all(|(held, _)| held.runs.began.is_none())
            && !self.has_run_batches()
    }

    /// Finds the held command whose turn is next, and returns its due time and index. A command is
    /// due when it can advance to its next stage, or when it must be denied.
    fn find_next(&self, applied_seq: u64, now: Instant) -> Option<(Instant, usize)> {
        if self.held.is_empty() {
            return None;
        }
        let is_free = self.is_worker_free();
        let is_waiting = |it: &&(QueuedCommand, QueuedStage)| {
            it.0.is_trusted() && matches!(it.1, QueuedStage::Queued(_))
        };
        let preemption = self.held.iter().find(is_waiting).map(|it| it.0.since + PREEMPTION_AFTER);
        let candidates = self.held.iter().enumerate().filter_map(|(index, (held, stage))| {
            let (expiry, is_retry) = (held.expiry(), held.runs.count > 0);
            let due = match stage {
                QueuedStage::Granted(_, due) => *due,
                QueuedStage::WritingBatches if self.has_run_batches() => return None,
                QueuedStage::WritingBatches => now,
                QueuedStage::Pinning(seq) if applied_seq >= *seq => now,
                QueuedStage::Pinning(_) | QueuedStage::Running => {
                    // A run in progress is due only for cancellation: on timeout or preemption.
                    let deadline = held.runs.deadline()?;
                    preemption
                        .filter(|_| !held.is_trusted())
                        .map_or(deadline, |it| it.min(deadline))
                }
                QueuedStage::Queued(due) if is_retry => is_free.then_some(*due)?,
                QueuedStage::Queued(_) => match self.worker.find_turn(&held.caller, now) {
                    // The command would expire before its caller may use the worker: deny it now.
                    turn if turn > expiry => now,
                    turn if is_free => turn,
                    _ => expiry,
                },
                QueuedStage::Paced => self.find_turn(&held.caller, now).min(expiry),
            };
            let turn = self.accounts.get(&held.caller).map_or(0, |it| it.turn);
            // Order by due time, then urgency, then round-robin. Work in progress is urgent. So is
            // a trusted command that has reached the preemption time, or it would cancel one run
            // after another without getting the worker.
            let is_waiting = matches!(stage, QueuedStage::Paced | QueuedStage::Queued(_));
            let is_urgent = !is_waiting
                || is_retry
                || (held.is_trusted() && held.since + PREEMPTION_AFTER <= now);
            Some((due.max(now), !is_urgent, turn, index))
        });
        candidates.min().map(|(due, .., index)| (due, index))
    }

    /// Waits until [`CallerQueue::take_turn`] has something to do. Cancel-safe.
    pub(super) async fn wait_for_turn(&mut self, applied_seq: u64) {
        let now = Instant::now();
        let due = self.find_next(applied_seq, now).map(|(due, _)| due);
        if due != Some(now) && self.failure.is_none() {
            tokio::select! {
                biased;
                end = self.worker.wait_for_end() => self.finish_run(end),
                () = sleep_until_deadline(due) => {}
            }
        }
        // Yield, because the tasks that deliver new commands may share this thread.
        tokio::task::yield_now().await;
    }

    /// Schedules the decision of the running command, with the run's result or a denial.
    fn finish_run(&mut self, end: RunEnd) {
        let now = Instant::now();
        let is_contended = self.is_contended(now);
        let mut held = self.held.iter_mut();
        let Some((held, stage)) = held.find(|it| matches!(it.1, QueuedStage::Running)) else {
            return;
        };
        held.runs.ran_for = held.runs.began.map_or(Duration::ZERO, |began| now - began);
        let granted = match end {
            // Applying a large write blocks other writers, so it waits for exclusive time. A run
            // with a write hold is blocking them already, and must not wait.
            RunEnd::Finished(Ok(run)) if run.is_large() && !held.runs.is_holding() => {
                let due =
                    self.worker.find_exclusive_turn((held.runs.kind, held.since), is_contended);
                due.map(|due| (WorkGrant::Detached(run), due))
            }
            RunEnd::Finished(Ok(run)) => Ok((WorkGrant::Detached(run), now)),
            RunEnd::Finished(Err(error)) => {
                self.failure = Some(error);
                return;
            }
            RunEnd::Abandoned => Err(deny_as_busy(Duration::ZERO)),
        };
        let (grant, due) = granted.unwrap_or_else(|reason| (WorkGrant::Denied(reason), now));
        *stage = QueuedStage::Granted(grant, due);
    }

    /// Takes the next turn that is due. The entries up to `applied_seq` are applied, and those up
    /// to `decided_seq` are decided.
    ///
    /// # Errors
    /// When the storage has failed during a run.
    pub(super) fn take_turn(
        &mut self,
        applied_seq: u64,
        decided_seq: u64,
    ) -> Result<Option<CallerTurn>, Error> {
        if let Some(end) = self.worker.poll_end() {
            self.finish_run(end);
        }
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let (now, is_free) = (Instant::now(), self.is_worker_free());
        let next = self.find_next(applied_seq, now).filter(|(due, _)| *due <= now);
        let Some((index, (mut held, stage))) =
            next.and_then(|(_, at)| Some((at, self.held.remove(at)?)))
        else {
            return Ok(None);
        };
        let wait = self.worker.find_turn(&held.caller, now) - now;
        let grant = match stage {
            QueuedStage::Granted(grant, _) => grant,
            QueuedStage::WritingBatches => WorkGrant::AfterBatches,
            QueuedStage::Paced if held.expiry() <= now => {
                WorkGrant::Denied(deny_as_busy(Duration::ZERO))
            }
            QueuedStage::Paced => {
                self.count_turn(&held.caller);
                self.choose_grant(Some(&held.caller))
            }
            QueuedStage::Queued(_) if is_free && (wait.is_zero() || held.runs.count > 0) => {
                self.count_turn(&held.caller);
                (held.runs.count, held.runs.began) = (held.runs.count + 1, Some(now));
                held.runs.batches = None;
                let turn =
                    CallerTurn::BeginJournal(held.task.command.clone(), held.runs.hold.clone());
                self.held.insert(index, (held, QueuedStage::Pinning(decided_seq)));
                return Ok(Some(turn));
            }
            QueuedStage::Queued(_) => WorkGrant::Denied(deny_as_busy(wait)),
            QueuedStage::Pinning(seq) if applied_seq >= seq => {
                let order = self.worker.start(held.task.command.clone(), &held.caller, &held.runs);
                self.held.insert(index, (held, QueuedStage::Running));
                return Ok(Some(CallerTurn::Run(order)));
            }
            QueuedStage::Pinning(_) | QueuedStage::Running => {
                // The run was preempted if its deadline is still ahead. Otherwise it timed out.
                self.worker.cancel();
                WorkGrant::Denied(if held.runs.deadline().is_some_and(|deadline| deadline > now) {
                    deny_as_busy(Duration::ZERO)
                } else if held.runs.is_holding() {
                    DenialReason::Conflicts
                } else {
                    DenialReason::TooSlow
                })
            }
        };
        Ok(Some(CallerTurn::Decide(Box::new(held), grant)))
    }

    /// Restarts the timer after which held commands are overdue, so that new commands go first.
    pub(super) fn end_turn(&mut self) {
        self.overdue_at = Some(Instant::now() + OVERDUE_AFTER);
    }

    /// Whether [`CallerQueue::take_turn`] must be called before the next new command.
    pub(super) fn is_overdue(&self) -> bool {
        !self.held.is_empty() && self.overdue_at.is_some_and(|at| at <= Instant::now())
    }

    fn count_turn(&mut self, caller: &str) {
        self.turns += 1;
        self.open_account(caller).turn = self.turns;
    }

    /// Removes all held commands, oldest first, and cancels the run.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = PendingCommand> + use<> {
        std::mem::take(self).held.into_iter().map(|(held, _)| held.task)
    }
}

#[cfg(test)]
mod tests;
