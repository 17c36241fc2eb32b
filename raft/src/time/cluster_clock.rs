//! The cluster's time: this node's own clock, as long as the majority's clocks agree with it, and
//! theirs when they do not.
//!
//! Members report their wall clocks. How far each is from this node's monotonic clock lies between
//! the moments at which it was asked and answered. The majority's time is kept relative to the
//! monotonic clock, so that a jump of this node's wall clock between two looks changes nothing.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::clock::Clock;

/// Clocks that differ by more are taken to disagree, milliseconds.
const SKEW_MS_MAX: i64 = 2_000;

/// How far a wall clock is ahead of this node's monotonic clock, milliseconds: at least, and at
/// most.
pub(crate) type ClockOffset = (i64, i64);

/// Last known clock of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoterClock {
    /// It was read.
    Offset(ClockOffset),
    /// The voter runs a version that reports none.
    Never,
    /// The voter has not answered of late.
    Silent,
}

/// Whether this node's wall clock can be relied on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClockAgreement {
    /// Too few clocks are known, or no majority of them agrees.
    #[default]
    Unknown,
    /// A majority agrees with it; it is ahead of their middle by so many milliseconds.
    Right(i64),
    /// A majority agrees on another time; it is ahead of that by so many milliseconds.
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

/// A clock that tells the cluster's time. Its monotonic time is the node's own.
pub(crate) struct ClusterClock {
    own: Arc<dyn Clock>,
    state: Mutex<ClockState>,
}

#[derive(Clone, Copy, Default)]
struct ClockState {
    /// How far the right wall clock is ahead of the monotonic one, as a majority last agreed.
    agreed_ms: Option<i64>,
    verdict: ClockAgreement,
}

impl ClusterClock {
    pub(crate) fn new(own: Arc<dyn Clock>) -> Self {
        Self { own, state: Mutex::default() }
    }

    /// Result of the last comparison.
    pub(crate) fn verdict(&self) -> ClockAgreement {
        self.state.lock().verdict
    }

    /// Whether a majority has agreed on the time since this node started. Nothing is deleted for
    /// its age before that.
    pub(crate) fn is_agreed(&self) -> bool {
        self.state.lock().agreed_ms.is_some()
    }

    /// Compares this node's clock with those of the other voters, and says when that changes
    /// something.
    pub(crate) fn compare(&self, others: &[VoterClock]) {
        let own = self.own.now_ms() as i64 - millis(self.own.monotonic());
        let verdict = judge(own, others);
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
        match self.state.lock().agreed_ms.map(|agreed| agreed + monotonic) {
            Some(agreed) if (wall as i64 - agreed).abs() > SKEW_MS_MAX => agreed.max(0) as u64,
            _ => wall,
        }
    }

    fn monotonic(&self) -> Duration {
        self.own.monotonic()
    }
}

fn millis(duration: Duration) -> i64 {
    duration.as_millis() as i64
}

/// Holds a clock, given by its offset, against those of the other voters. Versions that report none
/// are left out.
fn judge(own: i64, others: &[VoterClock]) -> ClockAgreement {
    let reporting = 1 + others.iter().filter(|other| **other != VoterClock::Never).count();
    let majority = reporting / 2 + 1;
    let known: Vec<ClockOffset> = others
        .iter()
        .filter_map(|other| match other {
            VoterClock::Offset(offset) => Some(*offset),
            _ => None,
        })
        .collect();
    let agrees =
        |&&(least, most): &&ClockOffset| least - SKEW_MS_MAX <= own && own <= most + SKEW_MS_MAX;
    let agreeing: Vec<ClockOffset> = known.iter().filter(agrees).copied().collect();
    if agreeing.len() + 1 >= majority {
        let mut middles: Vec<i64> =
            agreeing.iter().map(|(least, most)| least.midpoint(*most)).chain([own]).collect();
        middles.sort_unstable();
        return ClockAgreement::Right(own - middles[middles.len() / 2]);
    }
    match most_common(&known) {
        Some((count, time)) if count >= majority => ClockAgreement::Wrong(own - time),
        _ => ClockAgreement::Unknown,
    }
}

/// The time that most of these clocks may show, each a little wrong, and how many they are
/// (Marzullo's algorithm).
fn most_common(offsets: &[ClockOffset]) -> Option<(usize, i64)> {
    let slack = SKEW_MS_MAX / 2;
    let covers = |time: i64| {
        offsets.iter().filter(|(least, most)| least - slack <= time && time <= most + slack).count()
    };
    // The most intervals overlap where one of them begins.
    let begin =
        offsets.iter().map(|(least, _)| least - slack).max_by_key(|begin| covers(*begin))?;
    let ends =
        offsets.iter().filter(|(least, most)| least - slack <= begin && begin <= most + slack);
    let end = ends.map(|(_, most)| most + slack).min()?;
    Some((covers(begin), begin.midpoint(end)))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;

    #[test]
    fn clock_agreement_follows_the_majority() {
        use VoterClock::{Never, Silent};
        let at = |ms: i64| VoterClock::Offset((ms - 5, ms + 5));
        let check = |own: i64, others: &[VoterClock], expected: ClockAgreement| {
            assert_eq!(judge(own, others), expected, "{own} {others:?}");
        };
        check(0, &[], ClockAgreement::Right(0));
        check(0, &[at(0), at(0)], ClockAgreement::Right(0));
        check(1_000, &[at(0), at(0)], ClockAgreement::Right(1_000));
        // One is wrong: it is another one, or this one.
        check(0, &[at(3_600_000), at(0)], ClockAgreement::Right(0));
        check(3_600_000, &[at(0), at(0)], ClockAgreement::Wrong(3_600_000));
        check(-3_600_000, &[at(-500), at(500)], ClockAgreement::Wrong(-3_600_000));
        check(60_000, &[at(0), at(0), at(60_000), at(0)], ClockAgreement::Wrong(60_000));
        // Two clocks that differ do not show which of them is right.
        check(0, &[at(60_000)], ClockAgreement::Unknown);
        check(0, &[at(60_000), Silent], ClockAgreement::Unknown);
        check(0, &[Silent, Silent], ClockAgreement::Unknown);
        check(0, &[at(60_000), at(-60_000)], ClockAgreement::Unknown);
        // A slow answer tells little, and is no disagreement.
        check(5_000, &[VoterClock::Offset((-10_000, 10_000)), Silent], ClockAgreement::Right(0));
        // Older versions have no say.
        check(0, &[Never, Never], ClockAgreement::Right(0));
        check(0, &[Never, at(0)], ClockAgreement::Right(0));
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

    /// A jump is not followed before the majority's clocks were looked at, nor after, unless they
    /// agree with it.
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
        // All clocks are set: the new time is the right one.
        let set = VoterClock::Offset((HOUR, HOUR + 10));
        clock.compare(&[set, set]);
        assert_eq!(clock.now_ms() as i64, hands.wall_ms.load(Ordering::Relaxed));
    }
}
