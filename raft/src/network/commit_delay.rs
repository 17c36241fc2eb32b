//! Decides when a commit notice can wait for the next entry.
//!
//! After each commit, openraft sends every follower a *commit notice*: a request without entries
//! that only carries the new commit index. If writes follow each other closely, these notices are
//! half of all messages, although the next entry carries the same index. A notice is therefore
//! delayed during a series of such writes. This delays apply on followers, but no commit. The
//! series ends when no entry follows a notice in time, so a client that waits for a follower
//! between its writes is rarely delayed.

use std::time::Duration;

use tokio::time::Instant;

/// How long a notice waits for an entry.
const DELAY_MAX: Duration = Duration::from_millis(1);
/// Notices are delayed once `series` has reached this length.
const SERIES_MIN: u32 = 16;

/// The recent timing of one replication stream.
#[derive(Default)]
pub(super) struct CommitDelay {
    /// [`DELAY_MAX`] after the first notice since the last entry.
    deadline: Option<Instant>,
    /// How many times in a row an entry has followed a notice within [`DELAY_MAX`].
    series: u32,
}

impl CommitDelay {
    /// Records a notice. Returns until when it can wait, or `None` if it must be sent now.
    pub(super) fn record_notice(&mut self, now: Instant) -> Option<Instant> {
        let deadline = *self.deadline.get_or_insert(now + DELAY_MAX);
        (self.series >= SERIES_MIN && now < deadline).then_some(deadline)
    }

    /// Records a request with entries.
    pub(super) fn record_entries(&mut self, now: Instant) {
        if let Some(deadline) = self.deadline.take() {
            self.series = if now < deadline { self.series.saturating_add(1) } else { 0 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_wait_only_during_a_series_of_writes() {
        let (mut delay, now) = (CommitDelay::default(), Instant::now());
        for _ in 0..SERIES_MIN {
            assert_eq!(delay.record_notice(now), None);
            delay.record_entries(now);
        }
        let deadline = now + DELAY_MAX;
        assert_eq!(delay.record_notice(now), Some(deadline));
        // Further notices do not extend the wait.
        assert_eq!(delay.record_notice(now + DELAY_MAX / 2), Some(deadline));
        assert_eq!(delay.record_notice(deadline), None);
        delay.record_entries(deadline);
        assert_eq!(delay.record_notice(deadline), None);
    }
}
