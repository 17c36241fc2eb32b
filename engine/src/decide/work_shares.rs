//! Keeps the expensive work of callers that policies bind out of the decide task.
//!
//! Such a caller's command gets a small part of the work limit. If that runs out, the command has
//! no effect and is *rehearsed*: another thread decides it against the applied state with the whole
//! limit, and throws the decision away. What remains is a memo of its schema verdicts, patches,
//! filter verdicts and compiled patterns, with which the decide task decides it again cheaply.
//!
//! A memo only saves work. Its keys are exact inputs, so it cannot change a decision. The proposer
//! in `raft` chooses the grants, runs the rehearsals and paces the callers.

use std::sync::Arc;

use aerodb_proto::{self as proto, Command, Refusal};

use super::{CommandNumber, CommandVerdict, Decider, caller, refusal};
use crate::credential::Principal;
use crate::engine::Engine;
use crate::error::Error;
use crate::work::{WorkMemo, WorkMeter};

/// The fractions of the work limit for [`WorkGrant::Minimal`], [`WorkGrant::Small`] and
/// [`WorkGrant::Large`].
const MINIMAL_FRACTION: u64 = 1_000;
const SMALL_FRACTION: u64 = 100;
const LARGE_FRACTION: u64 = 20;
/// The work that a rehearsal could not save may grow by this fraction until it is repeated.
const GROWTH_FRACTION: u64 = 4;
/// When a caller whose command was denied should retry.
const RETRY_AFTER_MS: u64 = 1_000;
/// The refusals of a rehearsal that are final. They claim nothing about the data, so they need no
/// consistent view of it, and reaching them again would be expensive.
const FINAL_CODES: [&str; 2] = ["query_too_expensive", "prepared_too_early"];

/// What the decide task may spend on a command of a caller that policies bind.
pub enum WorkGrant {
    /// About 1 ms.
    Minimal,
    /// About 10 ms.
    Small,
    /// About 50 ms.
    Large,
    /// As [`WorkGrant::Small`], plus the work that the rehearsal could not save.
    Rehearsed(Rehearsal),
    /// Nothing: the command is refused with `rate_limited`, unless it was decided before.
    Denied,
}

/// The result of [`Decider::decide_within`].
pub struct SharedVerdict {
    /// `None` if the grant ran out. The command has then had no effect and needs a rehearsal.
    pub verdict: Option<CommandVerdict>,
    /// As [`Decider::find_share_holder`].
    pub holder: Option<String>,
}

/// What was learned by deciding a command away from the decide task.
#[derive(Clone, Default)]
pub struct Rehearsal {
    memo: Option<Arc<WorkMemo>>,
    /// The steps that the command takes even with the memo, or up to twice as many.
    steps: u64,
    refusal: Option<Refusal>,
}

impl Rehearsal {
    /// Rehearses `command`, which can take as long as the work limit allows.
    ///
    /// `secret` must be unpredictable. Otherwise a user could insert the UUIDs that rehearsals
    /// generate, and the rehearsals of other users would end early with a unique violation.
    pub fn run(engine: &Arc<Engine>, command: &Command, now_ms: u64, secret: [u8; 32]) -> Self {
        let memo = Arc::new(WorkMemo::default());
        let mut rehearsal = Self::run_once(engine, command, now_ms, secret, &memo, 0);
        // A memo that cannot save half of the work, as with triggers, is not worth measuring.
        let can_save = |first: &Self| first.refusal.is_none() && memo.steps() > first.steps / 2;
        if rehearsal.as_ref().is_ok_and(can_save) {
            // Inputs that depend on the time or on randomness are never found again. A second run
            // with other values shows how much the memo really saves.
            rehearsal = Self::run_once(engine, command, now_ms, secret, &memo, 1);
        }
        // Entries are applied meanwhile, so an error need not mean damage. If it does, the decide
        // task meets it too.
        rehearsal.unwrap_or_default()
    }

    /// The steps that the decide task will spend.
    #[cfg(test)]
    pub(super) fn remaining_steps(&self) -> u64 {
        if self.refusal.is_some() { 0 } else { self.steps }
    }

    fn run_once(
        engine: &Arc<Engine>,
        command: &Command,
        now_ms: u64,
        secret: [u8; 32],
        memo: &Arc<WorkMemo>,
        shift: u8,
    ) -> Result<Self, Error> {
        let mut decider = Decider::begin(engine.clone(), 0)?;
        let (steps, memo) = (engine.limits().command_steps_max, Some(memo.clone()));
        decider.shares.next = Some(WorkAllowance { steps, memo: memo.clone(), refusal: None });
        decider.set_secret(secret.map(|byte| byte ^ shift));
        let shift = u64::from(shift);
        decider.revision += shift;
        let now_ms = decider.times.command_time_ms(now_ms, decider.feature_level()) + shift;
        let refusal = match decider.decide(None, command, now_ms)? {
            CommandVerdict::Read { outcome, .. } => match outcome.result {
                Some(proto::outcome::Result::Refusal(refusal)) => Some(refusal),
                _ => None,
            },
            _ => None,
        };
        let spent = decider.shares.spent;
        let refusal = refusal.filter(|it| spent > steps || FINAL_CODES.contains(&&*it.code));
        Ok(Self { memo, steps: spent.min(steps), refusal })
    }
}

/// The budget of one command.
pub(super) struct WorkAllowance {
    steps: u64,
    memo: Option<Arc<WorkMemo>>,
    /// The command is refused without being evaluated.
    pub(super) refusal: Option<Refusal>,
}

impl WorkAllowance {
    fn of_steps(steps: u64) -> Self {
        Self { steps, memo: None, refusal: None }
    }

    fn of_grant(grant: WorkGrant, steps_max: u64) -> Self {
        match grant {
            WorkGrant::Minimal => Self::of_steps(steps_max / MINIMAL_FRACTION),
            WorkGrant::Small => Self::of_steps(steps_max / SMALL_FRACTION),
            WorkGrant::Large => Self::of_steps(steps_max / LARGE_FRACTION),
            WorkGrant::Rehearsed(Rehearsal { memo, steps, refusal }) => {
                let slack = steps / GROWTH_FRACTION + steps_max / SMALL_FRACTION;
                Self { steps: steps.saturating_add(slack).min(steps_max), memo, refusal }
            }
            WorkGrant::Denied => {
                let detail = "the leader has no time left for this caller's expensive writes: \
                              retry later, or send fewer of them at once";
                let denial =
                    Refusal { retry_after_ms: RETRY_AFTER_MS, ..refusal("rate_limited", detail) };
                Self { refusal: Some(denial), ..Self::of_steps(0) }
            }
        }
    }

    pub(super) fn create_meter(&self) -> WorkMeter<'_> {
        WorkMeter::with_limit(self.steps).with_memo(self.memo.as_deref())
    }
}

/// Carries a grant into [`Decider::decide`], and what was spent back out of it.
pub(super) struct WorkShares {
    steps_max: u64,
    /// The budget of the next command, if its caller has a share. Otherwise it is the work limit.
    next: Option<WorkAllowance>,
    holder: Option<String>,
    spent: u64,
    is_cut_short: bool,
}

impl WorkShares {
    /// `steps_max` is the work limit of one command.
    pub(super) fn new(steps_max: u64) -> Self {
        Self { steps_max, next: None, holder: None, spent: 0, is_cut_short: false }
    }

    /// The budget of the command that `who` has sent.
    pub(super) fn begin(&mut self, who: Option<&Principal>, feature_level: u32) -> WorkAllowance {
        self.holder = name_holder(who, feature_level);
        let granted = self.next.take().filter(|_| self.holder.is_some());
        granted.unwrap_or_else(|| WorkAllowance::of_steps(self.steps_max))
    }

    /// Notes what the command has spent. True if its grant ran out: it must then be discarded.
    pub(super) fn finish(&mut self, allowance: &WorkAllowance, spent: u64) -> bool {
        self.spent = spent;
        self.is_cut_short = spent > allowance.steps && allowance.steps < self.steps_max;
        self.is_cut_short
    }
}

fn name_holder(who: Option<&Principal>, feature_level: u32) -> Option<String> {
    // Older members do not know the error code of a denied command.
    let who = who.filter(|_| feature_level >= proto::FEATURE_LEVEL_8)?;
    who.is_bound_by_policies().then(|| match who {
        Principal::User(user) => user.id.clone(),
        _ => String::new(),
    })
}

impl Decider {
    /// The `seq` after which the state has the effects of all commands decided so far.
    pub fn decided_seq(&self) -> u64 {
        self.seq + u64::from(!self.building.effects.is_empty())
    }

    /// Whose share `command` uses: a user's ID, or the empty string that all anonymous callers
    /// have. `None` if policies do not bind its caller.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_share_holder(
        &self,
        command: &Command,
        now_ms: u64,
    ) -> Result<Option<String>, Error> {
        let who = caller::check(&self.overlay, command, now_ms)?.ok().flatten();
        Ok(name_holder(who.as_ref(), self.feature_level()))
    }

    /// Like [`Decider::decide`], within `grant` if the caller has a share.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn decide_within(
        &mut self,
        number: Option<CommandNumber>,
        command: &Command,
        now_ms: u64,
        grant: WorkGrant,
    ) -> Result<SharedVerdict, Error> {
        let steps_max = self.shares.steps_max;
        let next = Some(WorkAllowance::of_grant(grant, steps_max));
        self.shares = WorkShares { next, ..WorkShares::new(steps_max) };
        let verdict = self.decide(number, command, now_ms);
        let used = std::mem::replace(&mut self.shares, WorkShares::new(steps_max));
        let verdict = Some(verdict?).filter(|_| !used.is_cut_short);
        Ok(SharedVerdict { verdict, holder: used.holder })
    }
}
