//! Limits how much SQL runs on the leader's decide task, where it delays all other writes. There
//! are two limits.
//!
//! **Each command has a budget:** `base + request rows * ROW_UNITS + added units`. Request rows are
//! the rows of a document API write, including those of its foreign key actions. Units are added
//! while SQL runs, for each scan and for each row that SQL itself writes. A command that exceeds
//! its budget is retried as a *detached run* on a worker thread, with a larger budget and no rate
//! limit. A run with [`SqlLimits::STREAMING`] has no budget either.
//!
//! **Each caller has a token bucket,** including API keys and administrators. A command is charged
//! `spent - FREE_UNITS - request rows * ROW_UNITS`, even if it fails, so ordinary functions and
//! triggers cost nothing. A command that exceeds its budget loses the discount for rows.
//!
//! A bucket is stored as the time at which it will be full again, and a charge moves that time
//! forward. The bucket is empty when that time is `REFILL_MS` away, and *overdrawn* beyond that.
//!
//! While a bucket is overdrawn, its caller's commands get only `FREE_UNITS`. Otherwise they get the
//! whole budget. With a partial budget, early retries would fail and use up each refill, so none
//! would ever succeed.

use std::collections::HashMap;

use aerodb_proto::{Caller, Refusal};
use aerodb_sql::SqlLimits;

use crate::catalog::credential::Principal;

/// The base budget of a command: about 10 ms.
const COMMAND_UNITS_MAX: u64 = SqlLimits::WRITING.steps_max;
/// The extra budget for each request row.
pub(super) const ROW_UNITS: u64 = 2_000;
/// The extra budget for each row that SQL writes, and the cap on the extra budget for one scan.
/// Unlike `ROW_UNITS`, these work units are charged to the bucket when spent.
pub(super) const ACCESS_UNITS_MAX: u64 = 1_000;
/// Caps the extra budget from all scans of a command, so that a loop that only reads ends early.
const SCAN_UNITS_MAX: u64 = 500_000;
/// The work units of each command that are not charged.
const FREE_UNITS: u64 = 8_000;
/// The rate at which a bucket fills: about a tenth of the decide task's time.
const UNITS_PER_MS: u64 = COMMAND_UNITS_MAX / 100;
/// The time in which an empty bucket fills.
const REFILL_MS: u64 = 2_500;
/// Caps a caller's debt. An overdrawn bucket takes longer than `REFILL_MS` to fill, but no longer
/// than this.
const WAIT_MS_MAX: u64 = 10_000;

/// Returns the key of a caller's bucket. All anonymous callers share one bucket, and so do all
/// internal writes. A direct SQL call without a caller is a scheduled job; those share a third.
pub(in crate::decide) fn rate_limit_key<'a>(
    principal: Option<&'a Principal>,
    caller: Option<&'a Caller>,
    is_direct_sql_call: bool,
) -> &'a str {
    match (principal, caller) {
        (Some(Principal::User(user)), _) => &user.id,
        (Some(Principal::Service), Some(caller)) => &caller.key_id,
        (Some(Principal::Scoped(_)), Some(caller)) => &caller.client_key_id,
        (Some(Principal::Login(_)), Some(caller)) => &caller.password_id,
        // These names cannot collide with a user or key, because no document ID starts with `_`.
        (Some(_), _) => "_anonymous",
        (None, _) if is_direct_sql_call => "_cron",
        (None, _) => "_node",
    }
}

/// The callers' token buckets. A caller without an entry has a full bucket.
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
    /// Whether the command is exempt from the rate limit. Set for document expiry.
    pub(super) is_exempt: bool,
    /// The caller's debt when the command first ran SQL, as the time until its bucket is full.
    wait_ms: Option<u64>,
    /// The number of request rows so far.
    pub(super) rows: u64,
    /// The extra budget that SQL has been granted for its scans and written rows.
    pub(super) added_units: u64,
    /// The part of `added_units` that scans have added.
    pub(super) scan_units: u64,
    spent: u64,
    /// The refill time that this command has already been charged for its `spent` work units.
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

    /// Returns how much extra budget scans can still get. A detached run has no such cap.
    pub(super) fn count_scan_units_left(&self) -> u64 {
        self.detached_limits.map_or_else(|| SCAN_UNITS_MAX - self.scan_units, |_| u64::MAX)
    }

    /// Whether the bucket was below empty when the command began.
    fn is_overdrawn(&self) -> bool {
        self.wait_ms.is_some_and(|wait_ms| wait_ms > REFILL_MS) && !self.is_streaming()
    }

    /// Whether the command neither uses its caller's bucket nor earns extra work units.
    fn is_unthrottled(&self) -> bool {
        self.is_exempt || self.is_streaming()
    }

    fn is_streaming(&self) -> bool {
        self.detached_limits.as_ref().is_some_and(SqlLimits::is_streaming)
    }

    /// The work units that the command may spend in all.
    pub(super) fn steps_max(&self) -> u64 {
        // An overdrawn caller gets no work units per row, because it could otherwise keep the
        // leader busy with large failing requests.
        if self.is_overdrawn() {
            return FREE_UNITS;
        }
        self.limits().steps_max + self.rows * ROW_UNITS + self.added_units
    }

    /// The work units spent and the units that `limits` allow, both excluding `added_units`.
    pub(super) fn measure_units(&self, limits: &SqlLimits) -> (u64, u64) {
        (self.spent.saturating_sub(self.added_units), limits.steps_max + self.rows * ROW_UNITS)
    }

    /// Returns how much of the `requested` extra budget can be granted for a scan or a written row.
    pub(super) fn extra_units_allowed(&self, requested: u64) -> u64 {
        if self.is_unthrottled() || self.is_overdrawn() {
            return 0;
        }
        let requested = if self.detached_limits.is_some() {
            requested
        } else {
            requested.min(ACCESS_UNITS_MAX)
        };
        requested.min(ACCESS_UNITS_MAX * self.limits().written_rows_max - self.added_units)
    }

    /// Returns the work units that are left for the next call of the interpreter.
    pub(super) fn begin_run(&mut self, shares: &SqlShares, caller: &str, now_ms: u64) -> u64 {
        if !self.is_used() {
            self.wait_ms = Some(if self.is_exempt { 0 } else { shares.wait_ms(caller, now_ms) });
        }
        if self.is_streaming() {
            return self.steps_max();
        }
        self.steps_max().saturating_sub(self.spent)
    }

    /// Charges the work units of one interpreter call to the caller's bucket. Returns
    /// `rate_limited` if the command ran out of units while the bucket was overdrawn, because a
    /// later retry can succeed.
    pub(super) fn charge(
        &mut self,
        shares: &mut SqlShares,
        caller: &str,
        units: u64,
        now_ms: u64,
    ) -> Option<Refusal> {
        self.spent = self.spent.saturating_add(units);
        if self.is_unthrottled() {
            return None;
        }
        let is_exceeded = self.spent > self.steps_max();
        let is_reduced = self.is_overdrawn();
        let free = FREE_UNITS + if is_exceeded { 0 } else { self.rows * ROW_UNITS };
        let cost_ms = self.spent.saturating_sub(free) / UNITS_PER_MS;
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

    /// Runs a command for `rows` rows that needs `units`. False if it is throttled.
    fn run_command(shares: &mut SqlShares, rows: u64, units: u64, now_ms: u64) -> bool {
        let mut budget = CommandBudget { rows, ..CommandBudget::default() };
        let steps_max = budget.begin_run(shares, "ann", now_ms);
        budget.charge(shares, "ann", units.min(steps_max + 1), now_ms).is_none()
    }

    fn overdraw(now_ms: u64) -> SqlShares {
        let mut shares = SqlShares::default();
        while run_command(&mut shares, 0, u64::MAX, now_ms) {}
        shares
    }

    #[test]
    fn early_retries_do_not_prolong_throttling() {
        for (rows, units) in [(0, 3 * FREE_UNITS), (1_000, 1_000 * ROW_UNITS + 10 * FREE_UNITS)] {
            let mut shares = overdraw(0);
            let due_ms = shares.wait_ms("ann", 0) - REFILL_MS;
            let first =
                (0..WAIT_MS_MAX).find(|now_ms| run_command(&mut shares, rows, units, *now_ms));
            assert_eq!(first, Some(due_ms), "{rows} rows");
        }
    }

    #[test]
    fn a_caller_that_never_waits_gets_its_share() {
        let (mut shares, units) = (overdraw(0), FREE_UNITS + 50 * UNITS_PER_MS);
        let passed = (1_000..11_000).filter(|now_ms| run_command(&mut shares, 0, units, *now_ms));
        let count = passed.count();
        assert!((200..=225).contains(&count), "{count}");
    }

    #[test]
    fn added_units_are_bounded_for_each_access_and_for_the_command() {
        let mut budget = CommandBudget::default();
        assert_eq!(
            [300, u64::MAX].map(|it| budget.extra_units_allowed(it)),
            [300, ACCESS_UNITS_MAX]
        );
        budget.added_units = ACCESS_UNITS_MAX * SqlLimits::WRITING.written_rows_max - 7;
        assert_eq!(budget.extra_units_allowed(300), 7);
    }

    #[test]
    fn a_streaming_run_has_no_budget_and_no_rate_limit() {
        let mut shares = overdraw(0);
        let wait_ms = shares.wait_ms("ann", 0);
        let limits = SqlLimits::STREAMING;
        let mut budget =
            CommandBudget { detached_limits: Some(limits), ..CommandBudget::default() };
        for _ in 0..2 {
            assert_eq!(budget.begin_run(&shares, "ann", 0), limits.steps_max);
            assert_eq!(budget.extra_units_allowed(1), 0);
            assert!(budget.charge(&mut shares, "ann", limits.steps_max, 0).is_none());
        }
        assert_eq!(shares.wait_ms("ann", 0), wait_ms);
    }

    #[test]
    fn a_clock_that_is_set_back_does_not_throttle() {
        let mut shares = overdraw(3_600_000);
        assert!(run_command(&mut shares, 0, 3 * FREE_UNITS, 0));
    }
}
