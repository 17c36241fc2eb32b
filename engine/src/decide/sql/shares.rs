//! Rate limiting of SQL on the decide task: a step budget for each command, and a token bucket for
//! each caller, including keys and operators.
//!
//! A step is the interpreter's unit of work. Spent steps are charged to the bucket, even if the
//! call fails. A small amount for each command and for each row of its request is free, so ordinary
//! functions and triggers run at any rate. Each row and each scan also raises the command's budget.
//! A command that exceeds its budget is deferred to a detached run on a worker thread, which has a
//! larger budget and no bucket.
//!
//! A command gets its whole budget or, while the bucket is overdrawn, only the free steps. With a
//! partial budget, early retries would fail and use up each refill, so none would ever succeed.

use std::collections::HashMap;

use aerodb_proto::{Caller, Refusal};
use aerodb_sql::SqlLimits;

use crate::catalog::credential::Principal;

/// The base budget of a command: about 10 ms.
const COMMAND_STEPS_MAX: u64 = SqlLimits::WRITING.steps_max;
/// The steps that each row of a native write adds to the budget.
const ROW_STEPS: u64 = 2_000;
/// The steps that each row written by SQL adds, and the most that a scan adds. Unlike `ROW_STEPS`,
/// they are charged when spent.
pub(super) const ACCESS_STEPS_MAX: u64 = 1_000;
/// The steps that scans can add on the decide task, so that a loop that only reads ends early.
const SCAN_STEPS_MAX: u64 = 500_000;
/// The steps of each command that are not charged.
const FREE_STEPS: u64 = 8_000;
/// The rate at which a bucket fills: about a tenth of the decide task's time.
const STEPS_PER_MS: u64 = COMMAND_STEPS_MAX / 100;
/// The time in which an empty bucket fills.
const REFILL_MS: u64 = 2_500;
/// The longest time until a bucket is full again.
const WAIT_MS_MAX: u64 = 10_000;

/// Names the bucket of a caller. Anonymous callers share one, and so do the nodes' own writes.
/// Scheduled jobs, which request SQL without a caller, have their own.
pub(in crate::decide) fn name_bucket<'a>(
    principal: Option<&'a Principal>,
    caller: Option<&'a Caller>,
    is_request: bool,
) -> &'a str {
    match (principal, caller) {
        (Some(Principal::User(user)), _) => &user.id,
        (Some(Principal::Service), Some(caller)) => &caller.key_id,
        (Some(Principal::Scoped(_)), Some(caller)) => &caller.client_key_id,
        // These names cannot collide with a user or key, because no document ID starts with `_`.
        (Some(_), _) => "_anonymous",
        (None, _) if is_request => "_cron",
        (None, _) => "_node",
    }
}

/// The buckets that are not full.
#[derive(Default)]
pub(super) struct SqlShares {
    /// The time at which each caller's bucket is full again. The map stays small, because an
    /// entry's lifetime is proportional to the time that its caller used on the decide task.
    full_at_ms: HashMap<String, u64>,
}

impl SqlShares {
    fn wait_ms(&self, caller: &str, now_ms: u64) -> u64 {
        let full_at_ms = self.full_at_ms.get(caller).copied().unwrap_or(0);
        measure_wait_ms(full_at_ms, now_ms)
    }

    fn charge(&mut self, caller: &str, cost_ms: u64, now_ms: u64) {
        let wait_ms = (self.wait_ms(caller, now_ms) + cost_ms).min(WAIT_MS_MAX);
        self.full_at_ms.retain(|_, full_at_ms| measure_wait_ms(*full_at_ms, now_ms) > 0);
        self.full_at_ms.insert(caller.to_owned(), now_ms + wait_ms);
    }
}

/// The time until a bucket is full. More than [`WAIT_MS_MAX`] means that the clock was set back,
/// and counts as zero so that the caller is not throttled for that.
fn measure_wait_ms(full_at_ms: u64, now_ms: u64) -> u64 {
    let wait_ms = full_at_ms.saturating_sub(now_ms);
    if wait_ms > WAIT_MS_MAX { 0 } else { wait_ms }
}

/// The budget of the command being decided.
#[derive(Default)]
pub(super) struct CommandBudget {
    /// The command is not charged to any bucket.
    pub(super) is_exempt: bool,
    /// The caller's debt when the command first ran SQL, as the time until its bucket is full.
    wait_ms: Option<u64>,
    /// The rows of the request that SQL has run for.
    pub(super) rows: u64,
    /// The steps that the scans and written rows of SQL have added.
    pub(super) added_steps: u64,
    /// The part of `added_steps` that scans have added.
    pub(super) scan_steps: u64,
    spent: u64,
    /// The refill time that this command has already been charged for its `spent` steps.
    charged_ms: u64,
    /// Set for a detached run.
    pub(super) detached_limits: Option<SqlLimits>,
}

impl CommandBudget {
    /// Whether the command has run SQL.
    pub(super) fn is_used(&self) -> bool {
        self.wait_ms.is_some()
    }

    pub(super) fn limits(&self) -> SqlLimits {
        self.detached_limits.unwrap_or(SqlLimits::WRITING)
    }

    /// The steps that scans can still add. On the worker, only the work limit bounds them.
    pub(super) fn count_scan_steps_left(&self) -> u64 {
        self.detached_limits.map_or_else(|| SCAN_STEPS_MAX - self.scan_steps, |_| u64::MAX)
    }

    /// Whether the bucket was below empty when the command began.
    fn is_overdrawn(&self) -> bool {
        self.wait_ms.is_some_and(|wait_ms| wait_ms > REFILL_MS)
    }

    /// The steps that the command may spend in all.
    fn steps_max(&self) -> u64 {
        // An overdrawn caller gets no steps per row, because it could otherwise keep the leader
        // busy with large failing requests.
        if self.is_overdrawn() {
            return FREE_STEPS;
        }
        self.limits().steps_max + self.rows * ROW_STEPS + self.added_steps
    }

    /// The steps spent and the steps that `limits` allow, both excluding `added_steps`.
    pub(super) fn measure_steps(&self, limits: &SqlLimits) -> (u64, u64) {
        (self.spent.saturating_sub(self.added_steps), limits.steps_max + self.rows * ROW_STEPS)
    }

    /// How many of the `wanted` steps a scan or a written row can add to the budget.
    pub(super) fn offer_steps(&self, wanted: u64) -> u64 {
        if self.is_exempt || self.is_overdrawn() {
            return 0;
        }
        let wanted =
            if self.detached_limits.is_some() { wanted } else { wanted.min(ACCESS_STEPS_MAX) };
        wanted.min(ACCESS_STEPS_MAX * self.limits().written_rows_max - self.added_steps)
    }

    /// Returns the steps that are left for the next call of the interpreter.
    pub(super) fn begin_run(&mut self, shares: &SqlShares, caller: &str, now_ms: u64) -> u64 {
        if !self.is_used() {
            self.wait_ms = Some(if self.is_exempt { 0 } else { shares.wait_ms(caller, now_ms) });
        }
        self.steps_max().saturating_sub(self.spent)
    }

    /// Charges the steps of one call. Returns a refusal if they exceeded a budget that the caller's
    /// earlier commands had reduced, because a retry can then succeed.
    pub(super) fn charge(
        &mut self,
        shares: &mut SqlShares,
        caller: &str,
        steps: u64,
        now_ms: u64,
    ) -> Option<Refusal> {
        self.spent += steps;
        if self.is_exempt {
            return None;
        }
        let is_exceeded = self.spent > self.steps_max();
        let is_reduced = self.is_overdrawn();
        let free = FREE_STEPS + if is_exceeded { 0 } else { self.rows * ROW_STEPS };
        let cost_ms = self.spent.saturating_sub(free) / STEPS_PER_MS;
        if cost_ms > self.charged_ms {
            shares.charge(caller, cost_ms - self.charged_ms, now_ms);
            self.charged_ms = cost_ms;
        }
        (is_exceeded && is_reduced).then(|| Refusal {
            code: "rate_limited".to_owned(),
            detail: "this caller's recent SQL functions and triggers have used its share of the \
                     leader's time: retry later, or do less work in each call"
                .to_owned(),
            retry_after_ms: shares.wait_ms(caller, now_ms),
            ..Refusal::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a command for `rows` rows that needs `steps`. False if it is throttled.
    fn run_command(shares: &mut SqlShares, rows: u64, steps: u64, now_ms: u64) -> bool {
        let mut budget = CommandBudget { rows, ..CommandBudget::default() };
        let steps_max = budget.begin_run(shares, "ann", now_ms);
        budget.charge(shares, "ann", steps.min(steps_max + 1), now_ms).is_none()
    }

    fn overdraw(now_ms: u64) -> SqlShares {
        let mut shares = SqlShares::default();
        while run_command(&mut shares, 0, u64::MAX, now_ms) {}
        shares
    }

    #[test]
    fn early_retries_do_not_prolong_throttling() {
        for (rows, steps) in [(0, 3 * FREE_STEPS), (1_000, 1_000 * ROW_STEPS + 10 * FREE_STEPS)] {
            let mut shares = overdraw(0);
            let due_ms = shares.wait_ms("ann", 0) - REFILL_MS;
            let first =
                (0..WAIT_MS_MAX).find(|now_ms| run_command(&mut shares, rows, steps, *now_ms));
            assert_eq!(first, Some(due_ms), "{rows} rows");
        }
    }

    #[test]
    fn a_caller_that_never_waits_gets_its_share() {
        let (mut shares, steps) = (overdraw(0), FREE_STEPS + 50 * STEPS_PER_MS);
        let passed = (1_000..11_000).filter(|now_ms| run_command(&mut shares, 0, steps, *now_ms));
        let count = passed.count();
        assert!((200..=225).contains(&count), "{count}");
    }

    #[test]
    fn added_steps_are_bounded_for_each_access_and_for_the_command() {
        let mut budget = CommandBudget::default();
        assert_eq!([300, u64::MAX].map(|it| budget.offer_steps(it)), [300, ACCESS_STEPS_MAX]);
        budget.added_steps = ACCESS_STEPS_MAX * SqlLimits::WRITING.written_rows_max - 7;
        assert_eq!(budget.offer_steps(300), 7);
    }

    #[test]
    fn a_clock_that_is_set_back_does_not_throttle() {
        let mut shares = overdraw(3_600_000);
        assert!(run_command(&mut shares, 0, 3 * FREE_STEPS, 0));
    }
}
