//! Replication lag in time, derived from when the log was at a replica's current index.

use std::collections::VecDeque;
use std::time::Duration;

/// How often the log's end is sampled.
pub(crate) const STEP: Duration = Duration::from_millis(100);
/// The number of samples kept, which covers ten minutes.
const SAMPLES_MAX: usize = 6_000;

/// When the log reached each index.
#[derive(Debug, Default)]
pub(crate) struct LagClock {
    samples: VecDeque<LogAdvance>,
    /// When the log's end was last sampled.
    sampled_at: Duration,
}

/// A sample in which the log's end had advanced.
#[derive(Clone, Copy, Debug)]
struct LogAdvance {
    /// The time of the previous sample, when it had not advanced yet.
    before: Duration,
    /// The time of this sample.
    at: Duration,
    index: u64,
}

impl LagClock {
    /// Records that the log ends at `index` at time `now`.
    pub(crate) fn record(&mut self, now: Duration, index: u64) {
        if self.samples.back().is_none_or(|last| index > last.index) {
            self.samples.push_back(LogAdvance { before: self.sampled_at, at: now, index });
        }
        self.sampled_at = now;
        if self.samples.len() > SAMPLES_MAX
            && let Some(evicted) = self.samples.pop_front()
            && let Some(oldest) = self.samples.front_mut()
        {
            // Merge the evicted sample into the oldest one, so that ages are never underestimated.
            oldest.before = evicted.before;
        }
    }

    /// For how long a replica that is at `index` has been behind; zero when it is not.
    pub(crate) fn behind(&self, now: Duration, index: u64) -> Duration {
        self.first_beyond(index).map_or(Duration::ZERO, |sample| now.saturating_sub(sample.at))
    }

    /// Returns the latest time at which the log is known to have ended at or before `index`. The
    /// next entry arrived between two samples, so this is the time of the earlier sample.
    pub(crate) fn nothing_beyond_at(&self, index: u64) -> Duration {
        self.first_beyond(index).map_or(self.sampled_at, |sample| sample.before)
    }

    fn first_beyond(&self, index: u64) -> Option<LogAdvance> {
        let position = self.samples.partition_point(|sample| sample.index <= index);
        self.samples.get(position).copied()
    }
}

/// The number of reports kept.
const REPORTS_MAX: usize = 256;

/// Commit indexes reported by leaders that had a quorum: nothing beyond `committed` was committed
/// at that time.
#[derive(Debug, Default)]
pub(crate) struct CommitReports {
    /// Time and `committed`, both ascending.
    reports: VecDeque<(Duration, u64)>,
}

impl CommitReports {
    /// Records that nothing beyond `committed` was committed at `at`, on this node's monotonic
    /// clock.
    pub(crate) fn record(&mut self, at: Duration, committed: u64) {
        if self.reports.back().is_some_and(|&(last, known)| at <= last || committed < known) {
            return;
        }
        self.reports.push_back((at, committed));
        if self.reports.len() > REPORTS_MAX {
            // Keep the oldest report, which a lagging replica's age relies on. Dropping a later one
            // never underestimates the age.
            self.reports.remove(1);
        }
    }

    /// The latest time at which a replica that has applied up to `applied` was fully up to date.
    pub(crate) fn caught_up_at(&mut self, applied: u64) -> Option<Duration> {
        while self.reports.get(1).is_some_and(|&(_, committed)| committed <= applied) {
            self.reports.pop_front();
        }
        self.reports.front().filter(|&&(_, committed)| committed <= applied).map(|&(at, _)| at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_age_follows_the_last_commit_report_it_has_reached() {
        let mut reports = CommitReports::default();
        let at = Duration::from_secs;
        assert_eq!(reports.caught_up_at(100), None);
        reports.record(at(1), 10);
        reports.record(at(2), 20);
        reports.record(at(3), 30);
        assert_eq!(reports.caught_up_at(9), None);
        assert_eq!(reports.caught_up_at(10), Some(at(1)));
        assert_eq!(reports.caught_up_at(25), Some(at(2)));
        assert_eq!(reports.caught_up_at(30), Some(at(3)));
        assert_eq!(reports.caught_up_at(25), None, "what was fulfilled once is not undone");
        for second in 4..2_000 {
            reports.record(at(second), 10 * second);
        }
        assert_eq!(reports.caught_up_at(31), Some(at(3)));
        assert!(reports.reports.len() <= REPORTS_MAX);
    }

    #[test]
    fn lag_time_begins_with_the_first_missing_entry() {
        let mut clock = LagClock::default();
        let at = Duration::from_secs;
        clock.record(at(1), 10);
        clock.record(at(2), 20);
        clock.record(at(3), 20);
        assert_eq!(clock.behind(at(5), 20), Duration::ZERO);
        assert_eq!(clock.behind(at(5), 19), at(3));
        assert_eq!(clock.behind(at(5), 9), at(4));
    }

    #[test]
    fn lag_clock_dates_entries_right_after_the_previous_look() {
        let mut clock = LagClock::default();
        let at = Duration::from_secs;
        clock.record(at(1), 10);
        clock.record(at(2), 10);
        clock.record(at(3), 20);
        clock.record(at(4), 20);
        assert_eq!(clock.nothing_beyond_at(9), Duration::ZERO);
        assert_eq!(clock.nothing_beyond_at(10), at(2));
        assert_eq!(clock.nothing_beyond_at(20), at(4), "something came that no look has met yet");
        for second in 5..2 * SAMPLES_MAX as u64 {
            clock.record(at(second), 10 * second);
        }
        assert_eq!(
            clock.nothing_beyond_at(10),
            Duration::ZERO,
            "what is forgotten makes nothing look younger"
        );
    }
}
