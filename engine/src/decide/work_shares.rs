//! Limits each caller's share of the leader's work, so that repeating an expensive write does not
//! keep other writes waiting.
//!
//! Each user has a token bucket that holds the steps of one command. A command may spend what is
//! in the bucket plus a small free amount, so ordinary writes succeed even when it is empty.

use std::collections::HashMap;

use aerodb_proto::Refusal;

use crate::credential::Principal;

/// The time in which an empty bucket fills. The work limit is about a second.
const REFILL_MS: u64 = 4_000;
/// The fraction of the work limit that each command may spend for free: about a millisecond.
const FREE_FRACTION: u64 = 1_000;
/// A command that exceeds the whole work limit is charged this many times its cost.
const EXCESS_PENALTY: u64 = 10;

/// Each millisecond that a command really takes costs this many of the refill time.
const TIME_FACTOR: u64 = 8;
/// A command that takes less time is charged only for its steps.
const FREE_TIME_MS: u64 = 2;
/// The longest time until a bucket is full again.
const WAIT_MS_MAX: u64 = 60_000;

/// The buckets that are not full.
pub(super) struct WorkShares {
    steps_max: u64,
    /// By user ID, the time at which the bucket is full again. Anonymous callers share the empty
    /// ID. An entry lasts at most a few times longer than the work that caused it, which bounds
    /// their number.
    full_at_ms: HashMap<String, u64>,
    /// The caller of the last command, and what its steps cost; `None` if it has no bucket.
    last_caller: String,
    last_cost_ms: Option<u64>,
}

/// The steps that one command may spend.
#[derive(Clone, Copy)]
pub(super) struct WorkAllowance<'a> {
    caller: &'a str,
    pub(super) steps: u64,
}

impl WorkShares {
    /// `steps_max` is the work limit of one command.
    pub(super) fn new(steps_max: u64) -> Self {
        Self {
            steps_max,
            full_at_ms: HashMap::new(),
            last_caller: String::new(),
            last_cost_ms: None,
        }
    }

    /// The allowance of `who`'s next command; `None` if the caller's share is not limited.
    pub(super) fn allowance<'a>(
        &self,
        who: &'a Principal,
        now_ms: u64,
    ) -> Option<WorkAllowance<'a>> {
        let caller = match who {
            _ if !who.is_bound_by_policies() => return None,
            Principal::User(user) => user.id.as_str(),
            _ => "",
        };
        let filled_ms = REFILL_MS.saturating_sub(self.wait_ms(caller, now_ms));
        let tokens = self.steps_max.saturating_mul(filled_ms) / REFILL_MS;
        let steps = (tokens + self.steps_max / FREE_FRACTION).min(self.steps_max);
        Some(WorkAllowance { caller, steps })
    }

    /// Charges a command that counted `spent` steps. Returns its refusal if it ran out of an
    /// allowance that was below the work limit, because a retry can then succeed.
    pub(super) fn charge(
        &mut self,
        allowance: WorkAllowance<'_>,
        spent: u64,
        now_ms: u64,
    ) -> Option<Refusal> {
        let WorkAllowance { caller, steps } = allowance;
        let (is_exceeded, is_reduced) = (spent > steps, steps < self.steps_max);
        let charged = spent.min(steps).saturating_sub(self.steps_max / FREE_FRACTION);
        let penalty = if is_exceeded && !is_reduced { EXCESS_PENALTY } else { 1 };
        let cost_ms = (charged * REFILL_MS).div_ceil(self.steps_max) * penalty;
        caller.clone_into(&mut self.last_caller);
        self.last_cost_ms = Some(cost_ms);
        self.charge_last_caller(cost_ms, now_ms);
        (is_exceeded && is_reduced).then(|| Refusal {
            code: "rate_limited".to_owned(),
            detail: "this caller's recent writes have used its share of the leader's time for \
                     policies, updates and schema validation: retry later, or write less data"
                .to_owned(),
            retry_after_ms: self.wait_ms(caller, now_ms),
            ..Refusal::default()
        })
    }

    /// Charges the last command for taking `time_ms`, if that costs more than its steps did.
    pub(super) fn charge_time(&mut self, time_ms: u64, now_ms: u64) {
        if let Some(paid_ms) = self.last_cost_ms.take()
            && time_ms >= FREE_TIME_MS
        {
            let cost_ms = time_ms.saturating_mul(TIME_FACTOR).saturating_sub(paid_ms);
            self.charge_last_caller(cost_ms, now_ms);
        }
    }

    fn charge_last_caller(&mut self, cost_ms: u64, now_ms: u64) {
        if cost_ms > 0 {
            let wait_ms = self.wait_ms(&self.last_caller, now_ms).saturating_add(cost_ms);
            self.full_at_ms.retain(|_, full_at_ms| *full_at_ms > now_ms);
            self.full_at_ms.insert(self.last_caller.clone(), now_ms + wait_ms.min(WAIT_MS_MAX));
        }
    }

    /// The time until the caller's bucket is full.
    fn wait_ms(&self, caller: &str, now_ms: u64) -> u64 {
        self.full_at_ms.get(caller).map_or(0, |full_at_ms| full_at_ms.saturating_sub(now_ms))
    }
}
