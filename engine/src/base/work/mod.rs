//! Work budgets for evaluations whose cost a caller can drive up: filters, regular expressions,
//! schemas and policy lookups.
//!
//! Work is counted in *work units*, not in time, so a request meets the same limit on every
//! machine. A unit is roughly the cost of scanning one byte.

mod offload;

use std::cell::Cell;

pub(crate) use offload::offload;
pub use offload::{WorkNeed, WorkRunner, install_runner};

/// The default budget of one request, in work units: about a second of CPU time.
pub const WORK_UNITS_MAX: u64 = 500_000_000;

/// Work units between two checks of a deadline.
const DEADLINE_CHECK_UNITS: u64 = 1_000_000;

/// The budget is used up, or the deadline has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkExceeded;

/// Counts work units against a limit or a deadline.
pub struct WorkMeter<'a> {
    spent: Cell<u64>,
    /// The work limit or, for a meter with a deadline, the count of work units at which the
    /// deadline is checked next.
    checkpoint: Cell<u64>,
    expired: Option<&'a (dyn Fn() -> bool + Sync)>,
    /// An evaluation has failed, so the work must stop although time is left.
    is_halted: Cell<bool>,
}

impl<'a> WorkMeter<'a> {
    /// A meter that allows `units_max` work units.
    pub fn with_limit(units_max: u64) -> Self {
        let (spent, checkpoint) = (Cell::new(0), Cell::new(units_max));
        Self { spent, checkpoint, expired: None, is_halted: Cell::new(false) }
    }

    /// A meter that allows work until `expired` returns true.
    pub fn with_deadline(expired: &'a (dyn Fn() -> bool + Sync)) -> Self {
        Self { expired: Some(expired), ..Self::with_limit(DEADLINE_CHECK_UNITS) }
    }

    /// Counts `units`.
    ///
    /// # Errors
    /// When the work must stop. Every later call fails too.
    #[inline]
    pub fn spend(&self, units: usize) -> Result<(), WorkExceeded> {
        self.spent.set(self.spent.get().saturating_add(units as u64));
        if self.spent.get() <= self.checkpoint.get() { Ok(()) } else { self.pass_checkpoint() }
    }

    #[cold]
    fn pass_checkpoint(&self) -> Result<(), WorkExceeded> {
        if self.is_halted.get() || self.expired.is_none_or(|expired| expired()) {
            return Err(WorkExceeded);
        }
        self.checkpoint.set(self.spent.get().saturating_add(DEADLINE_CHECK_UNITS));
        Ok(())
    }

    /// Returns `result` unless the work that produced it was cut short.
    #[inline]
    pub(crate) fn unless_exceeded<T>(&self, result: T) -> Result<T, WorkExceeded> {
        if self.spent.get() <= self.checkpoint.get() { Ok(result) } else { Err(WorkExceeded) }
    }

    /// The work units counted so far.
    pub fn spent(&self) -> u64 {
        self.spent.get()
    }

    /// The work units left before the limit. Not meaningful for a meter with a deadline.
    pub(crate) fn remaining(&self) -> u64 {
        self.checkpoint.get().saturating_sub(self.spent.get())
    }

    /// Raises a limit to `units_max`, unless it is already exceeded.
    pub(crate) fn raise_limit(&self, units_max: u64) {
        if self.unless_exceeded(()).is_ok() {
            self.checkpoint.set(self.checkpoint.get().max(units_max));
        }
    }

    /// Restores the whole budget.
    pub(crate) fn reset(&self) {
        self.spent.set(0);
    }
}

/// Lets one evaluator run with a [`WorkMeter`], or without one at no cost.
pub(crate) trait Metering: Copy {
    /// Counts `units`; false when the evaluation must stop, which makes its result meaningless.
    fn allows(self, units: usize) -> bool;

    /// Stops the evaluation, because a part of it has failed.
    fn halt(self) {}
}

impl Metering for &WorkMeter<'_> {
    #[inline]
    fn allows(self, units: usize) -> bool {
        self.spend(units).is_ok()
    }

    fn halt(self) {
        self.is_halted.set(true);
        // Keep `spent` above the checkpoint, so that every later check fails.
        self.checkpoint.set(0);
        self.spent.set(self.spent.get().max(1));
    }
}

/// No limit.
#[derive(Clone, Copy)]
pub(crate) struct Unmetered;

impl Metering for Unmetered {
    #[inline]
    fn allows(self, _: usize) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::document::body::estimate_parse_units;

    #[test]
    fn a_limit_stays_exceeded() {
        let meter = WorkMeter::with_limit(10);
        assert_eq!((meter.spend(10), meter.unless_exceeded(1)), (Ok(()), Ok(1)));
        assert_eq!([meter.spend(1), meter.spend(0)], [Err(WorkExceeded); 2]);
        assert_eq!(meter.unless_exceeded(1), Err(WorkExceeded));
    }

    #[test]
    fn the_largest_write_can_be_parsed_for_an_update_and_two_schemas() {
        let limits = crate::base::limits::Limits::default();
        let densest = "0,".repeat(limits.document_bytes_max / 2);
        let documents = limits.transaction_bytes_max / limits.document_bytes_max;
        let units = 3 * documents * estimate_parse_units(densest.as_bytes());
        assert!((units as u64) < WORK_UNITS_MAX / 4 * 3, "{units}");
    }

    #[test]
    fn a_deadline_is_checked_at_intervals() {
        let checks = AtomicU32::new(0);
        let expired = || checks.fetch_add(1, Ordering::Relaxed) >= 2;
        let meter = WorkMeter::with_deadline(&expired);
        while meter.spend(1_000).is_ok() {}
        assert_eq!(meter.spent() / DEADLINE_CHECK_UNITS, 3);
        assert_eq!(meter.unless_exceeded(()), Err(WorkExceeded));
    }
}
