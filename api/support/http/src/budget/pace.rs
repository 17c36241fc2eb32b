//! Whether a client is too slow for the memory that its transfer holds.

use std::time::Duration;

use tokio::time::Instant;

/// A client keeps pace if it transfers as many bytes as it holds within this time.
const TURNOVER: Duration = Duration::from_secs(30);
/// How far a client may fall behind that pace, or pause, before it counts as slow.
const LAG_MAX: Duration = Duration::from_secs(5);

/// Only time spent waiting for the client counts, not time spent waiting for the node.
#[derive(Default)]
pub(super) struct TransferPace {
    waiting_since: Option<Instant>,
    lag: Duration,
}

impl TransferPace {
    pub(super) fn await_client(&mut self, now: Instant) {
        self.waiting_since.get_or_insert(now);
    }

    pub(super) fn record_progress(&mut self, now: Instant, bytes: usize, held_bytes: usize) {
        let waited = self.waiting_since.take().map_or(Duration::ZERO, |since| now - since);
        let earned = TURNOVER.mul_f64((bytes as f64 / held_bytes.max(1) as f64).min(1.0));
        // Capped, so that a client recovers soon after a long pause.
        self.lag = (self.lag + waited).saturating_sub(earned).min(2 * LAG_MAX);
    }

    pub(super) fn is_slow(&self, now: Instant) -> bool {
        self.waiting_since.is_some_and(|since| self.lag + (now - since) > LAG_MAX)
    }

    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        self.waiting_since.is_some_and(|since| now - since > LAG_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pace_depends_on_the_memory_that_is_held() {
        let is_slow_at = |bytes_per_second| {
            let (mut pace, mut now) = (TransferPace::default(), Instant::now());
            for _ in 0..60 {
                pace.await_client(now);
                now += Duration::from_secs(1);
                pace.record_progress(now, bytes_per_second, 3_000_000);
            }
            assert!(!pace.is_slow(now), "the client is not waited for");
            pace.await_client(now);
            assert!(!pace.is_stalled(now));
            pace.is_slow(now)
        };
        assert!(is_slow_at(50_000));
        assert!(!is_slow_at(110_000));
    }
}
