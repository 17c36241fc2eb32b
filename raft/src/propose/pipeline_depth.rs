//! Adapts the number of entries that the leader has in flight, so that they overlap in transit but
//! do not queue behind each other.
//!
//! An entry costs every node a few hundred microseconds, regardless of its number of commands. If
//! CPU or disk is the bottleneck, another entry in flight speeds up nothing and only makes batches
//! smaller. If latency dominates (slow but idle disks and networks), overlapping entries reduce the
//! wait. The two cases are distinguished as in TCP Vegas (Brakmo and Peterson, 1995): if the
//! latency is `n` times the minimum, then `1 - 1/n` of it is queueing, and the same fraction of the
//! entries is queued.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::time::min_latency::MinLatency;

/// The depth shrinks if more entries than this are queued.
const WAITING_MAX: f64 = 1.0;
/// The depth grows if fewer entries than this are queued.
const WAITING_MIN: f64 = 0.5;
/// The change of the depth for each completed entry.
const STEP: f64 = 1.0 / 16.0;
/// The weight of the latest entry in the moving averages.
const SMOOTHING: f64 = 1.0 / 16.0;
/// Entries of this size amortize their fixed cost, and benefit from being decided, written and
/// applied in parallel.
const LARGE_BYTES: f64 = 65_536.0;

pub(super) struct PipelineDepth {
    min: f64,
    max: f64,
    allowed: f64,
    /// The average latency from submission to result, in seconds. Initially 0.
    latency: f64,
    /// The average size of an entry.
    bytes: f64,
    min_latency: MinLatency,
}

impl PipelineDepth {
    /// A depth that varies between `min` and `max` entries.
    pub(super) fn new(min: usize, max: usize) -> Self {
        let max = max.max(1) as f64;
        let min = (min as f64).clamp(1.0, max);
        Self {
            min,
            max,
            allowed: min,
            latency: 0.0,
            bytes: 0.0,
            min_latency: MinLatency::default(),
        }
    }

    /// How many entries may be in flight.
    pub(super) fn allowed(&self) -> usize {
        let allowed = if self.bytes >= LARGE_BYTES { self.max } else { self.allowed };
        allowed as usize
    }

    /// The latency of an entry, if the depth is one.
    pub(super) fn single_entry_latency(&self) -> Option<Duration> {
        (self.allowed() == 1).then(|| Duration::from_secs_f64(self.latency))
    }

    /// Records that an entry of `bytes` was submitted.
    pub(super) fn record_submission(&mut self, bytes: usize) {
        self.bytes += (bytes as f64 - self.bytes) * SMOOTHING;
    }

    /// Records that an entry submitted at `began` has completed. `in_flight` includes that entry.
    pub(super) fn record_completion(&mut self, began: Instant, in_flight: usize) {
        let now = Instant::now();
        let latency = now.duration_since(began).as_secs_f64();
        let min_latency = self.min_latency.record(now, latency);
        self.latency += (latency - self.latency) * SMOOTHING;
        let waiting = in_flight as f64
            * (1.0 - min_latency / self.latency.max(min_latency).max(f64::MIN_POSITIVE));
        if waiting > WAITING_MAX {
            self.allowed = (self.allowed - STEP).max(self.min);
        } else if waiting < WAITING_MIN && in_flight >= self.allowed as usize {
            // Grow only if the current depth is fully used.
            self.allowed = (self.allowed + STEP).min(self.max);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Keeps the pipeline full, with the latency that `latency` returns for each depth. Returns the
    /// mean depth at the end.
    async fn settle(depth: &mut PipelineDepth, latency: impl Fn(usize) -> Duration) -> f64 {
        let mut sum = 0;
        for round in 0..2_000 {
            let in_flight = depth.allowed();
            let began = Instant::now();
            advance(latency(in_flight)).await;
            depth.record_completion(began, in_flight);
            sum += if round >= 1_000 { in_flight } else { 0 };
        }
        sum as f64 / 1_000.0
    }

    #[tokio::test(start_paused = true)]
    async fn pipeline_depth_grows_with_travel_and_shrinks_with_queueing() {
        // A slow disk, whose latency does not depend on the depth.
        let mut depth = PipelineDepth::new(1, 4);
        assert_eq!(settle(&mut depth, |_| Duration::from_millis(5)).await, 4.0);
        // Entries are processed serially, and the latency of a single one has been measured.
        let mut depth = PipelineDepth::new(1, 4);
        let began = Instant::now();
        advance(Duration::from_micros(500)).await;
        depth.record_completion(began, 1);
        assert_eq!(
            settle(&mut depth, |in_flight| Duration::from_millis(1 + in_flight as u64)).await,
            1.0
        );
        // Two entries are as fast as one, but more queue behind each other.
        let mut depth = PipelineDepth::new(1, 4);
        let settled = settle(&mut depth, |in_flight| {
            Duration::from_millis(1).max(Duration::from_micros(500 * in_flight as u64))
        });
        let settled = settled.await;
        assert!((2.0..=3.5).contains(&settled), "{settled}");
    }

    #[tokio::test(start_paused = true)]
    async fn pipeline_depth_is_full_for_large_entries() {
        let mut depth = PipelineDepth::new(1, 4);
        assert_eq!(depth.allowed(), 1);
        (0..100).for_each(|_| depth.record_submission(1 << 20));
        assert_eq!(depth.allowed(), 4);
        (0..100).for_each(|_| depth.record_submission(100));
        assert_eq!(depth.allowed(), 1);
        assert_eq!(PipelineDepth::new(4, 4).allowed(), 4);
    }
}
