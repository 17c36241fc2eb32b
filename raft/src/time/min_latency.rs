//! A windowed minimum of latency, which estimates the latency without queueing.

use std::time::Duration;

use tokio::time::Instant;

/// The length of a period. A minimum is remembered for one to two periods.
const COUNTS_FOR: Duration = Duration::from_secs(120);

/// The minimum latency of the current and previous periods, in seconds.
pub(crate) struct MinLatency {
    of_former_period: f64,
    of_period: f64,
    period_began: Option<Instant>,
}

impl Default for MinLatency {
    fn default() -> Self {
        Self { of_former_period: f64::INFINITY, of_period: f64::INFINITY, period_began: None }
    }
}

impl MinLatency {
    /// Records a latency in seconds, and returns the minimum.
    pub(crate) fn note(&mut self, now: Instant, took: f64) -> f64 {
        if now.duration_since(*self.period_began.get_or_insert(now)) >= COUNTS_FOR {
            *self =
                Self { of_former_period: self.of_period, of_period: took, period_began: Some(now) };
        }
        self.of_period = self.of_period.min(took);
        self.of_period.min(self.of_former_period)
    }
}
