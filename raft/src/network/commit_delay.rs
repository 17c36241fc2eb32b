//! Decides when a commit notice can wait for the next entry.
//!
//! After each commit, openraft sends every follower a *commit notice*: a request without entries
//! that only carries the new commit index. If writes follow each other closely, these notices are
//! half of all messages, although the next entry carries the same index. A notice is therefore
//! delayed during a series of such writes. This delays apply on followers, but no commit. The
//! series ends when no entry follows a notice in time, so a client that waits for a follower
//! between its writes is rarely delayed. A linearizable read on a follower ends the delay at once.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a notice waits for an entry. It covers the statements of a short transaction.
const DELAY_MAX: Duration = Duration::from_millis(4);
/// Notices are delayed once `series` has reached this length.
const SERIES_MIN: u32 = 16;

/// The highest read index that this node has given to a follower. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct AwaitedCommit(watch::Sender<u64>);

impl AwaitedCommit {
    /// Records that a follower is about to wait for the entry `index`.
    pub(crate) fn raise(&self, index: u64) {
        self.0.send_if_modified(|awaited| {
            let is_higher = index > *awaited;
            *awaited = index.max(*awaited);
            is_higher
        });
    }

    /// Waits until `deadline`, or until a follower needs a commit index above `sent_commit`.
    pub(super) async fn wait_until_due(&self, sent_commit: u64, deadline: Instant) {
        let mut awaited = self.0.subscribe();
        drop(timeout_at(deadline, awaited.wait_for(|index| *index > sent_commit)).await);
    }
}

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

    #[tokio::test(start_paused = true)]
    async fn read_ends_the_delay_only_if_it_needs_the_notice() {
        for (read_index, is_delayed) in [(7, true), (8, false)] {
            let awaited = AwaitedCommit::default();
            let deadline = Instant::now() + DELAY_MAX;
            let read = async { awaited.raise(read_index) };
            futures::future::join(awaited.wait_until_due(7, deadline), read).await;
            assert_eq!(Instant::now() >= deadline, is_delayed);
        }
    }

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
