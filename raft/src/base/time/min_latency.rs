//! A windowed minimum of latency, which estimates the latency without queueing.

use std::time::Duration;

use tokio::time::Instant;

/// The length of a period. A minimum is remembered for one to two periods.
const PERIOD: Duration = Duration::from_secs(120);

/// The minimum latency of the current and previous periods, in seconds.
pub(crate) struct MinLatency {
    previous_min: f64,
    current_min: f64,
    period_began: Option<Instant>,
}

impl Default for MinLatency {
    fn default() -> Self {
        Self { previous_min: f64::INFINITY, current_min: f64::INFINITY, period_began: None }
    }
}

impl MinLatency {
    /// Records a latency in seconds, and returns the minimum.
    pub(crate) fn record(&mut self, now: Instant, latency: f64) -> f64 {
        if now.duration_since(*self.period_began.get_or_insert(now)) >= PERIOD {
            *self = Self {
                previous_min: self.current_min,
                current_min: latency,
                period_began: Some(now),
            };
        }
        self.current_min = self.current_min.min(latency);
        self.current_min.min(self.previous_min)
    }
}
