//! The voter's side of leader leases: a promise not to vote for a while.
//!
//! Every vote, including a candidate's own, is stored before it counts. Delaying that write
//! therefore enforces the promise for all elections and leadership transfers.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::base::time::clock::Clock;
use crate::base::types::Vote;

/// How long a promise lasts. This value must never change: a restarted node uses it to wait out the
/// promises of its previous process, and a leader assumes it for voters of any version.
pub(crate) const VOTE_HOLD: Duration = Duration::from_millis(400);

/// Delays this node's votes while a leader may hold a lease from it.
pub(crate) struct VoteHold {
    clock: Arc<dyn Clock>,
    state: Mutex<HoldState>,
}

#[derive(Default)]
struct HoldState {
    /// Whether this node makes promises.
    is_enabled: bool,
    /// When the last promise ends, on the monotonic clock.
    until: Duration,
    /// The highest term of a vote that is stored or waits to be stored.
    voting_term: u64,
}

impl VoteHold {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default() }
    }

    /// Keeps a promise that the previous process may have made just before it crashed.
    pub(crate) fn assume_promise(&self) {
        self.state.lock().until = self.clock.monotonic() + VOTE_HOLD;
    }

    /// Allows promises.
    pub(crate) fn enable(&self) {
        self.state.lock().is_enabled = true;
    }

    /// Makes no more promises and waits for the last one, because the next process may be a version
    /// without leases.
    pub(crate) async fn disable(&self) {
        let was_enabled = std::mem::take(&mut self.state.lock().is_enabled);
        if was_enabled {
            self.wait_for_expiry().await;
        }
    }

    /// Promises the leader of `term` not to vote for [`VOTE_HOLD`]. Returns false if it cannot.
    pub(crate) fn promise(&self, term: u64) -> bool {
        let mut state = self.state.lock();
        let is_granted = state.is_enabled && term != 0 && state.voting_term <= term;
        if is_granted {
            state.until = self.clock.monotonic() + VOTE_HOLD;
        }
        is_granted
    }

    /// Waits until `vote` may be stored. Leaders of earlier terms get no more promises.
    pub(super) async fn admit_vote(&self, vote: &Vote) {
        {
            let mut state = self.state.lock();
            state.voting_term = state.voting_term.max(vote.leader_id.term);
        }
        // A committed vote need not wait. It elects no one, and only records an election's result.
        if !vote.committed {
            self.wait_for_expiry().await;
        }
    }

    /// Waits until no promise is in force.
    pub(crate) async fn wait_for_expiry(&self) {
        loop {
            let remaining = self.state.lock().until.saturating_sub(self.clock.monotonic());
            if remaining.is_zero() {
                return;
            }
            tokio::time::sleep(remaining).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::Instant;

    use super::*;

    struct PausedClock(Instant);

    impl Clock for PausedClock {
        fn now_ms(&self) -> u64 {
            0
        }

        fn monotonic(&self) -> Duration {
            self.0.elapsed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn votes_wait_for_lease_promises() {
        let clock = Arc::new(PausedClock(Instant::now()));
        let hold = VoteHold::new(clock.clone());
        assert!(!hold.promise(1), "leases are opt-in");
        assert!(hold.admit_vote(&Vote::new(1, 1)).now_or_never().is_some());

        hold.assume_promise();
        hold.admit_vote(&Vote::new(2, 1)).await;
        assert!(clock.monotonic() >= VOTE_HOLD, "a restarted node may have forgotten a promise");

        hold.enable();
        assert!(hold.promise(2));
        assert!(hold.admit_vote(&Vote::new(3, 2)).now_or_never().is_none());
        assert!(!hold.promise(2), "renewals must not postpone a waiting vote");
        assert!(hold.admit_vote(&Vote::new_committed(3, 2)).now_or_never().is_some());

        hold.disable().await;
        assert!(clock.monotonic() >= VOTE_HOLD * 2);
        assert!(!hold.promise(3));
    }
}
