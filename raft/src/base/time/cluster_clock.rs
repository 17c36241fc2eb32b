//! Cluster time: this node's clock while a majority's clocks agree with it, and theirs otherwise.
//!
//! Members report their wall clocks. The times of the request and the response bound each clock's
//! offset from this node's monotonic clock. The majority's time is stored relative to the monotonic
//! clock, so a jump of this node's wall clock between two comparisons has no effect.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::clock::Clock;

/// Clocks that differ by more than this disagree.
const SKEW_MS_MAX: i64 = 2_000;

/// The lower and upper bounds of a wall clock's offset from this node's monotonic clock, in
/// milliseconds.
pub(crate) type ClockOffset = (i64, i64);

/// Last known clock of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoterClock {
    /// The measured offset.
    Offset(ClockOffset),
    /// The voter has not responded recently.
    Silent,
}

/// Whether this node's wall clock can be relied on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClockAgreement {
    /// Too few clocks are known, or no majority of them agrees.
    #[default]
    Unknown,
    /// A majority agrees with it. Holds its offset from their median, in milliseconds.
    Right(i64),
    /// A majority agrees on another time. Holds its offset from that time, in milliseconds.
    Wrong(i64),
}

impl ClockAgreement {
    /// How far this node's wall clock is ahead of the majority's, milliseconds.
    pub(crate) fn ahead_ms(self) -> Option<i64> {
        match self {
            Self::Unknown => None,
            Self::Right(ahead) | Self::Wrong(ahead) => Some(ahead),
        }
    }
}

/// A clock that reports cluster time. Its monotonic time is the node's own.
pub(crate) struct ClusterClock {
    own: Arc<dyn Clock>,
    state: Mutex<ClockState>,
}

#[derive(Clone, Copy, Default)]
struct ClockState {
    /// The offset of the agreed time from the monotonic clock, as of the last majority agreement.
    agreed_ms: Option<i64>,
    verdict: ClockAgreement,
    /// Until the first agreement, cluster time is not before this.
    earliest_ms: u64,
}

impl ClusterClock {
    pub(crate) fn new(own: Arc<dyn Clock>) -> Self {
        Self { own, state: Mutex::default() }
    }

    /// Notes the time of the last write, when this node begins to lead. Only a majority can move
    /// time back from there. Otherwise a node that has restarted with a slow clock would date its
    /// writes so early that they expire at once, with all history before them.
    pub(crate) fn continue_from(&self, time_ms: u64) {
        self.state.lock().earliest_ms = time_ms;
    }

    /// Result of the last comparison.
    pub(crate) fn verdict(&self) -> ClockAgreement {
        self.state.lock().verdict
    }

    /// Whether a majority has agreed on the time since this node started. Nothing expires before
    /// then.
    pub(crate) fn is_agreed(&self) -> bool {
        self.state.lock().agreed_ms.is_some()
    }

    /// The least by which another node's clock is ahead of cluster time, in milliseconds.
    pub(crate) fn measure_ahead_ms(&self, other: VoterClock) -> Option<i64> {
        let VoterClock::Offset((lower, upper)) = other else { return None };
        let own = self.now_ms() as i64 - millis(self.monotonic());
        Some(own.max(lower).min(upper) - own)
    }

    /// Compares this node's clock with those of the other voters, and logs changes in agreement.
    pub(crate) fn compare(&self, others: &[VoterClock]) {
        let own = self.own.now_ms() as i64 - millis(self.own.monotonic());
        let verdict = compare_clocks(own, others);
        let mut state = self.state.lock();
        match verdict {
            ClockAgreement::Unknown => {}
            ClockAgreement::Right(_) => state.agreed_ms = Some(own),
            ClockAgreement::Wrong(ahead) => state.agreed_ms = Some(own - ahead),
        }
        let former = std::mem::replace(&mut state.verdict, verdict);
        drop(state);
        match (former, verdict) {
            (ClockAgreement::Wrong(_), ClockAgreement::Wrong(_)) => {}
            (_, ClockAgreement::Wrong(ahead_ms)) => tracing::warn!(
                ahead_ms,
                "this node's clock differs from the majority's, which determines cluster time: \
                 synchronize this clock"
            ),
            (ClockAgreement::Wrong(_), ClockAgreement::Right(_)) => {
                tracing::info!("this node's clock agrees with the majority's again")
            }
            (ClockAgreement::Right(_) | ClockAgreement::Wrong(_), ClockAgreement::Unknown) => {
                tracing::info!(
                    "no majority of clocks is reachable and in agreement: cluster time continues \
                     from the last agreed value"
                );
            }
            _ => {}
        }
    }
}

impl Clock for ClusterClock {
    fn now_ms(&self) -> u64 {
        let (wall, monotonic) = (self.own.now_ms(), millis(self.own.monotonic()));
        let state = *self.state.lock();
        match state.agreed_ms.map(|agreed| agreed + monotonic) {
            Some(agreed) if (wall as i64 - agreed).abs() > SKEW_MS_MAX => agreed.max(0) as u64,
            Some(_) => wall,
            None => wall.max(state.earliest_ms),
        }
    }

    fn monotonic(&self) -> Duration {
        self.own.monotonic()
    }
}

fn millis(duration: Duration) -> i64 {
    duration.as_millis() as i64
}

/// Compares the clock offset `own` with those of the other voters.
fn compare_clocks(own: i64, others: &[VoterClock]) -> ClockAgreement {
    let voter_count = 1 + others.len();
    let majority = voter_count / 2 + 1;
    let known: Vec<ClockOffset> = others
        .iter()
        .filter_map(|other| match other {
            VoterClock::Offset(offset) => Some(*offset),
            _ => None,
        })
        .collect();
    let agrees =
        |&&(lower, upper): &&ClockOffset| lower - SKEW_MS_MAX <= own && own <= upper + SKEW_MS_MAX;
    let agreeing: Vec<ClockOffset> = known.iter().filter(agrees).copied().collect();
    if agreeing.len() + 1 >= majority {
        let mut midpoints: Vec<i64> =
            agreeing.iter().map(|(lower, upper)| lower.midpoint(*upper)).chain([own]).collect();
        midpoints.sort_unstable();
        return ClockAgreement::Right(own - midpoints[midpoints.len() / 2]);
    }
    match find_largest_agreement(&known) {
        Some((count, time)) if count >= majority => ClockAgreement::Wrong(own - time),
        _ => ClockAgreement::Unknown,
    }
}

/// The number of clocks in the largest group that agrees within the allowed skew, and their time
/// (Marzullo's algorithm).
fn find_largest_agreement(offsets: &[ClockOffset]) -> Option<(usize, i64)> {
    let slack = SKEW_MS_MAX / 2;
    let covers = |time: i64| {
        offsets
            .iter()
            .filter(|(lower, upper)| lower - slack <= time && time <= upper + slack)
            .count()
    };
    // The maximum overlap occurs at the start of some interval.
    let begin =
        offsets.iter().map(|(lower, _)| lower - slack).max_by_key(|begin| covers(*begin))?;
    let ends =
        offsets.iter().filter(|(lower, upper)| lower - slack <= begin && begin <= upper + slack);
    let end = ends.map(|(_, upper)| upper + slack).min()?;
    Some((covers(begin), begin.midpoint(end)))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;

    #[test]
    fn clock_agreement_follows_the_majority() {
        use VoterClock::Silent;
        let at = |ms: i64| VoterClock::Offset((ms - 5, ms + 5));
        let check = |own: i64, others: &[VoterClock], expected: ClockAgreement| {
            assert_eq!(compare_clocks(own, others), expected, "{own} {others:?}");
        };
        check(0, &[], ClockAgreement::Right(0));
        check(0, &[at(0), at(0)], ClockAgreement::Right(0));
        check(1_000, &[at(0), at(0)], ClockAgreement::Right(1_000));
        // One clock is wrong: another node's, or this one's.
        check(0, &[at(3_600_000), at(0)], ClockAgreement::Right(0));
        check(3_600_000, &[at(0), at(0)], ClockAgreement::Wrong(3_600_000));
        check(-3_600_000, &[at(-500), at(500)], ClockAgreement::Wrong(-3_600_000));
        check(60_000, &[at(0), at(0), at(60_000), at(0)], ClockAgreement::Wrong(60_000));
        // Two clocks that differ do not show which of them is right.
        check(0, &[at(60_000)], ClockAgreement::Unknown);
        check(0, &[at(60_000), Silent], ClockAgreement::Unknown);
        check(0, &[Silent, Silent], ClockAgreement::Unknown);
        check(0, &[at(60_000), at(-60_000)], ClockAgreement::Unknown);
        // A slow response gives a wide interval, which is not a disagreement.
        check(5_000, &[VoterClock::Offset((-10_000, 10_000)), Silent], ClockAgreement::Right(0));
    }

    #[derive(Default)]
    struct ManualClock {
        wall_ms: AtomicI64,
        monotonic_ms: AtomicI64,
    }

    impl Clock for ManualClock {
        fn now_ms(&self) -> u64 {
            self.wall_ms.load(Ordering::Relaxed) as u64
        }

        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.monotonic_ms.load(Ordering::Relaxed) as u64)
        }
    }

    #[test]
    fn only_a_majority_moves_time_before_the_last_write() {
        let clock = ClusterClock::new(Arc::new(ManualClock::default()));
        clock.continue_from(3_600_000);
        clock.compare(&[VoterClock::Silent, VoterClock::Silent]);
        assert_eq!(clock.now_ms(), 3_600_000);
        clock.compare(&[VoterClock::Offset((0, 10)), VoterClock::Silent]);
        assert_eq!(clock.now_ms(), 0);
    }

    /// A clock jump is ignored until a comparison shows that the majority agrees with it.
    #[test]
    fn clock_jump_changes_nothing_until_a_majority_agrees() {
        const HOUR: i64 = 3_600_000;
        let hands = Arc::new(ManualClock::default());
        let clock = ClusterClock::new(hands.clone());
        let pass = |ms: i64| {
            hands.wall_ms.fetch_add(ms, Ordering::Relaxed);
            hands.monotonic_ms.fetch_add(ms, Ordering::Relaxed);
        };
        pass(10 * HOUR);
        let right = VoterClock::Offset((0, 10));
        assert!(!clock.is_agreed());
        clock.compare(&[right, right]);
        assert!(clock.is_agreed());
        hands.wall_ms.fetch_add(HOUR, Ordering::Relaxed);
        pass(100);
        assert_eq!(clock.now_ms(), (10 * HOUR + 100) as u64);
        for silent in [false, true] {
            clock.compare(&[right, if silent { VoterClock::Silent } else { right }]);
            pass(1_000);
            assert!(
                (clock.now_ms() as i64 - hands.monotonic_ms.load(Ordering::Relaxed)).abs() < 20,
                "{silent}"
            );
        }
        clock.compare(&[right, right]);
        assert!(
            matches!(clock.verdict(), ClockAgreement::Wrong(ahead) if (ahead - HOUR).abs() < 20)
        );
        // All clocks are changed, so the new time is accepted.
        let set = VoterClock::Offset((HOUR, HOUR + 10));
        clock.compare(&[set, set]);
        assert_eq!(clock.now_ms() as i64, hands.wall_ms.load(Ordering::Relaxed));
    }
}
