//! Assigns timestamps to commands from the leader's clock.
//!
//! After a small step backwards, the last timestamp is reused until the clock catches up. A large
//! step is treated as a correction, and timestamps follow it. Log entries also carry the largest
//! timestamp so far, because apply rejects an entry whose `time_ms` decreases.

use crate::base::time::CLOCK_REGRESSION_MS_MIN;
use aerodb_proto as proto;

/// Whether `time_ms` is so far ahead that it came from a wrong clock.
pub(in crate::decide) fn is_far_ahead(time_ms: u64, now_ms: u64) -> bool {
    time_ms > now_ms.saturating_add(CLOCK_REGRESSION_MS_MIN)
}

pub(in crate::decide) struct CommandClock {
    /// The last assigned time, which documents, idempotency keys and history use.
    pub(in crate::decide) clock_ms: u64,
    /// The largest assigned time. It never decreases, because apply rejects an entry whose
    /// time does.
    pub(in crate::decide) largest_ms: u64,
}

impl CommandClock {
    pub(in crate::decide) fn from_meta(meta: &proto::StateMeta) -> Self {
        Self { clock_ms: meta.last_clock_ms(), largest_ms: meta.time_ms }
    }

    /// The time of a command that is decided when the leader's clock shows `now_ms`.
    pub(in crate::decide) fn command_time_ms(&self, now_ms: u64) -> u64 {
        if is_far_ahead(self.clock_ms, now_ms) { now_ms } else { now_ms.max(self.clock_ms) }
    }

    pub(in crate::decide) fn advance_to(&mut self, time_ms: u64) {
        self.clock_ms = time_ms;
        self.largest_ms = self.largest_ms.max(time_ms);
    }

    /// The value of `Batch::clock_ms`: the last assigned time, or 0 if that is also the largest.
    pub(in crate::decide) fn reset_clock_ms(&self) -> u64 {
        if self.clock_ms == self.largest_ms { 0 } else { self.clock_ms }
    }
}
