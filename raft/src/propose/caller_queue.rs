//! Expensive commands of users and anonymous callers, which the leader holds back so that they do
//! not delay other writes. A command is held for one of two reasons.
//!
//! - Its caller has used its share of the decide task. While others write, the command waits until
//!   the caller has regained it. Otherwise it only lets the commands of others pass.
//! - It has run out of its grant and needs a rehearsal (see `decide/work_shares.rs` in `engine`).
//!   One rehearsal runs at a time, and sees the effects of the one before it, so rehearsed writes
//!   to the same document do not invalidate each other's results.
//!
//! Callers take turns, when the decide task is idle or their turns are overdue. A command that has
//! waited too long is denied.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::decide::{Rehearsal, WorkGrant};
use aerodb_proto::Command;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::Instant;

use super::{PendingCommand, ProposeResult, at};

/// While others write, a caller gets one part in this many of the decide task's time.
const SHARE_PARTS: u32 = 4;
/// A caller whose debt is paid off within this time does not wait.
const CREDIT: Duration = Duration::from_millis(200);
/// The time and the bytes of effects that each command gets for free.
const FREE_TIME: Duration = Duration::from_millis(1);
const FREE_BYTES: usize = 64 << 10;
/// The time that is charged for replicating and applying a byte of effects.
const BYTE_TIME: Duration = Duration::from_nanos(20);
/// The most time that is charged for a command without a rehearsal. Its grant is small, so more
/// means that the thread was descheduled.
const UNREHEARSED_TIME_MAX: Duration = Duration::from_millis(50);
/// How long shares apply after a cheap write of another caller.
const CONTENTION_HOLDS_FOR: Duration = Duration::from_secs(1);
/// How long other commands can keep the held ones from their turns.
const OVERDUE_AFTER: Duration = Duration::from_millis(10);
/// How long overdue turns follow each other before other commands continue.
pub(super) const OVERDUE_TURNS_TIME: Duration = Duration::from_millis(2);
/// A command is denied if its turn has not come within this time.
const HOLD_MAX: Duration = Duration::from_secs(5);
/// A command is denied if other writes invalidate this many of its rehearsals.
const REHEARSALS_MAX: u32 = 3;
/// The most held commands and their bytes, in total.
const HELD_MAX: usize = 1_024;
const HELD_BYTES_MAX: usize = 64 << 20;
/// One caller may have this fraction of them. Held commands fill their node's submit window too.
const CALLER_FRACTION: usize = 4;

/// A command of a caller that has a share.
pub(super) struct HeldCommand {
    pub(super) task: PendingCommand,
    caller: String,
    since: Instant,
    rehearsals: u32,
}

impl HeldCommand {
    pub(super) fn new(task: PendingCommand, caller: String) -> Self {
        Self { task, caller, since: Instant::now(), rehearsals: 0 }
    }
}

enum HeldStage {
    /// It waits for its caller's share.
    Paced,
    /// It waits for a rehearsal, which must see the entry with this `seq`.
    Unrehearsed(u64),
    Rehearsing,
    /// It is to be decided at once.
    Granted(WorkGrant),
}

/// What the epoch is to do next.
pub(super) enum CallerTurn {
    Decide(Box<HeldCommand>, WorkGrant),
    Rehearse(Arc<Command>, oneshot::Sender<Rehearsal>),
}

/// What deciding a command took.
#[derive(Clone, Copy)]
pub(super) struct CommandCost {
    pub(super) time: Duration,
    pub(super) effect_bytes: usize,
    pub(super) is_rehearsed: bool,
}

struct CallerAccount {
    /// When the caller's debt is paid off.
    paid_at: Instant,
    /// The number of its last turn.
    turn: u64,
}

/// The held commands and the callers' debts, for one epoch.
#[derive(Default)]
pub(super) struct CallerQueue {
    /// Oldest first.
    held: VecDeque<(HeldCommand, HeldStage)>,
    /// The callers that have a debt or a held command. Each debt has cost time, which bounds their
    /// number.
    accounts: HashMap<String, CallerAccount>,
    turns: u64,
    /// When the held commands go ahead of new ones.
    overdue_at: Option<Instant>,
    contended_until: Option<Instant>,
    rehearsal: Option<oneshot::Receiver<Rehearsal>>,
    /// The `seq` of the entry with the last rehearsed command.
    rehearsed_seq: u64,
}

impl CallerQueue {
    /// False if no command needs [`CallerQueue::admit`].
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

    /// Has `task` take the place of an earlier attempt that is held, or else gives it back.
    pub(super) fn replace_attempt(&mut self, task: PendingCommand) -> Option<PendingCommand> {
        let id = |task: &PendingCommand| (task.attempt_id.session, task.attempt_id.number);
        if task.attempt_id.attempt > 1
            && let Some((held, _)) = self.held.iter_mut().find(|it| id(&it.0.task) == id(&task))
        {
            std::mem::replace(&mut held.task, task).reply.send(ProposeResult::Stale);
            return None;
        }
        Some(task)
    }

    /// Holds a new command of `caller`, or gives it back with the grant to decide it with now.
    pub(super) fn admit(
        &mut self,
        task: PendingCommand,
        caller: String,
    ) -> Option<(PendingCommand, WorkGrant)> {
        let now = Instant::now();
        let is_paced = |(held, stage): &(HeldCommand, HeldStage)| {
            matches!(stage, HeldStage::Paced) && held.caller == caller
        };
        let is_in_debt = self.accounts.get(&caller).is_some_and(|it| it.paid_at > now + CREDIT);
        if !is_in_debt && !self.held.iter().any(is_paced) {
            return Some((task, self.choose_grant(Some(&caller))));
        }
        if self.has_capacity(&caller, task.bytes) {
            self.hold(HeldCommand::new(task, caller), HeldStage::Paced);
            return None;
        }
        let is_denied = self.find_turn(&caller, now) > now;
        Some((task, if is_denied { WorkGrant::Denied } else { self.choose_grant(Some(&caller)) }))
    }

    /// The grant for the first try of a command.
    pub(super) fn choose_grant(&self, caller: Option<&str>) -> WorkGrant {
        let awaits_rehearsal = |(held, stage): &(HeldCommand, HeldStage)| {
            !matches!(stage, HeldStage::Paced) && Some(&*held.caller) == caller
        };
        if caller.is_some() && self.held.iter().any(awaits_rehearsal) {
            // Most of a burst would run out of its grant as well.
            WorkGrant::Minimal
        } else if self.contended_until.is_some_and(|until| until > Instant::now()) {
            WorkGrant::Small
        } else {
            WorkGrant::Large
        }
    }

    /// Holds a command that ran out of its grant when the entries up to `seq` were decided.
    pub(super) fn defer(&mut self, held: HeldCommand, seq: u64) {
        let may_wait =
            held.rehearsals < REHEARSALS_MAX && self.has_capacity(&held.caller, held.task.bytes);
        let stage = if may_wait {
            HeldStage::Unrehearsed(seq)
        } else {
            HeldStage::Granted(WorkGrant::Denied)
        };
        self.hold(held, stage);
    }

    fn has_capacity(&self, caller: &str, bytes: usize) -> bool {
        let fits = |only: Option<&str>, fraction: usize| {
            let held = self.held.iter().filter(|it| only.is_none_or(|only| it.0.caller == only));
            let (count, sum) =
                held.fold((0, bytes), |(count, sum), it| (count + 1, sum + it.0.task.bytes));
            count == 0 || (count < HELD_MAX / fraction && sum <= HELD_BYTES_MAX / fraction)
        };
        fits(None, 1) && fits(Some(caller), CALLER_FRACTION)
    }

    fn hold(&mut self, held: HeldCommand, stage: HeldStage) {
        if self.held.is_empty() {
            self.end_turn();
        }
        self.open_account(&held.caller);
        let index = self.held.partition_point(|(other, _)| other.since <= held.since);
        self.held.insert(index, (held, stage));
    }

    fn open_account(&mut self, caller: &str) -> &mut CallerAccount {
        let now = Instant::now();
        if self.accounts.len() == self.accounts.capacity() {
            let held = &self.held;
            self.accounts.retain(|caller, account| {
                account.paid_at > now || held.iter().any(|(held, _)| held.caller == *caller)
            });
        }
        self.accounts.entry(caller.to_owned()).or_insert(CallerAccount { paid_at: now, turn: 0 })
    }

    /// Charges a client's command to `caller`, if it has a share. The entries up to `seq` are
    /// decided.
    pub(super) fn charge(&mut self, caller: Option<&str>, cost: CommandCost, seq: u64) {
        let time = if cost.is_rehearsed {
            self.rehearsed_seq = seq;
            cost.time
        } else {
            cost.time.min(UNREHEARSED_TIME_MAX)
        };
        let bytes = u32::try_from(cost.effect_bytes.saturating_sub(FREE_BYTES)).unwrap_or(u32::MAX);
        let (now, charged) = (Instant::now(), time.saturating_sub(FREE_TIME) + BYTE_TIME * bytes);
        if charged.is_zero() {
            // A caller does not compete with itself.
            if caller.is_none_or(|caller| !self.accounts.contains_key(caller)) {
                self.contended_until = Some(now + CONTENTION_HOLDS_FOR);
            }
        } else if let Some(caller) = caller {
            // Time that no one else wanted does not add up to a debt.
            let account = self.open_account(caller);
            account.paid_at = account.paid_at.clamp(now, now + CREDIT) + charged * SHARE_PARTS;
        }
    }

    /// When `caller` may use the decide task again; `now` at the earliest.
    fn find_turn(&self, caller: &str, now: Instant) -> Instant {
        let (Some(account), Some(until)) = (self.accounts.get(caller), self.contended_until) else {
            return now;
        };
        (now + account.paid_at.saturating_duration_since(now + CREDIT)).min(until).max(now)
    }

    /// When the next held command is due, and its index.
    fn find_next(&self, applied_seq: u64, now: Instant) -> Option<(Instant, usize)> {
        let is_rehearsed = |it: &(_, HeldStage)| matches!(it.1, HeldStage::Granted(_));
        let is_free = self.rehearsal.is_none()
            && applied_seq >= self.rehearsed_seq
            && !self.held.iter().any(is_rehearsed);
        let dues = self.held.iter().enumerate().filter_map(|(index, (held, stage))| {
            let expiry = (held.since + HOLD_MAX).max(now);
            let due = match stage {
                HeldStage::Rehearsing => return None,
                HeldStage::Granted(_) => now,
                HeldStage::Unrehearsed(seq) if !is_free || applied_seq < *seq => expiry,
                HeldStage::Unrehearsed(_) | HeldStage::Paced => {
                    self.find_turn(&held.caller, now).min(expiry)
                }
            };
            Some((due, self.accounts.get(&held.caller).map_or(0, |it| it.turn), index))
        });
        dues.min().map(|(due, _, index)| (due, index))
    }

    /// Waits until [`CallerQueue::take_turn`] has something to do. Cancel-safe.
    pub(super) async fn wait_for_turn(&mut self, applied_seq: u64) {
        let now = Instant::now();
        let due = self.find_next(applied_seq, now).map(|(due, _)| due);
        if due != Some(now) {
            tokio::select! {
                biased;
                result = receive(&mut self.rehearsal) => self.finish_rehearsal(result),
                () = at(due) => {}
            }
        }
        // The tasks that deliver other commands may share this thread.
        tokio::task::yield_now().await;
    }

    fn finish_rehearsal(&mut self, result: Rehearsal) {
        self.rehearsal = None;
        let mut stages = self.held.iter_mut().map(|(_, stage)| stage);
        if let Some(stage) = stages.find(|stage| matches!(stage, HeldStage::Rehearsing)) {
            *stage = HeldStage::Granted(WorkGrant::Rehearsed(result));
        }
    }

    /// Takes the next turn that is due. The entries up to `applied_seq` are applied.
    pub(super) fn take_turn(&mut self, applied_seq: u64) -> Option<CallerTurn> {
        match self.rehearsal.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => {}
            // A rehearsal whose thread could not start has saved nothing.
            Some(result) => self.finish_rehearsal(result.unwrap_or_default()),
        }
        let now = Instant::now();
        let (_, index) = self.find_next(applied_seq, now).filter(|(due, _)| *due <= now)?;
        let (mut held, stage) = self.held.remove(index)?;
        let grant = match stage {
            HeldStage::Granted(grant) => grant,
            _ if held.since + HOLD_MAX <= now => WorkGrant::Denied,
            HeldStage::Paced => {
                self.count_turn(&held.caller);
                self.choose_grant(Some(&held.caller))
            }
            HeldStage::Unrehearsed(_) | HeldStage::Rehearsing => {
                self.count_turn(&held.caller);
                let ((sender, result), command) = (oneshot::channel(), held.task.command.clone());
                held.rehearsals += 1;
                self.rehearsal = Some(result);
                self.held.insert(index, (held, HeldStage::Rehearsing));
                return Some(CallerTurn::Rehearse(command, sender));
            }
        };
        Some(CallerTurn::Decide(Box::new(held), grant))
    }

    /// Notes that the held commands have had their chance, and that other commands come next.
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

    /// Gives up all held commands, oldest first.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = PendingCommand> + use<> {
        std::mem::take(self).held.into_iter().map(|(held, _)| held.task)
    }
}

/// The result of the running rehearsal; never, if there is none.
async fn receive(rehearsal: &mut Option<oneshot::Receiver<Rehearsal>>) -> Rehearsal {
    match rehearsal {
        Some(result) => result.await.unwrap_or_default(),
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
