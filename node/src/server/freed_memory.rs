//! Gives freed memory back to the system, which the allocators would keep.
//!
//! glibc keeps what RocksDB has freed in the heap that it came from. Cached blocks move from heap
//! to heap with the threads that read them, so each heap may keep much of the cache's size.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::shared::os;

/// How often the node looks at its memory: while that is far from its bound, and otherwise.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Large requests can allocate 100 MiB in a fifth of a second.
const LOOK_CLOSELY_EVERY: Duration = Duration::from_millis(50);
/// How often mimalloc returns what it has, also while the node idles.
const COLLECT_EVERY: Duration = Duration::from_secs(60);
/// Bytes beside the cache up to which freed memory is kept: using it again causes no page faults.
const KEPT_BYTES_MAX: u64 = 256 << 20;
/// Bytes by which a node grows between two trims at least. Some of its memory may be in use.
const GROWTH_BYTES_MIN: u64 = 48 << 20;

/// Runs as long as the node, whose caches take `cache_bytes`.
pub(super) async fn return_freed_memory(cache_bytes: u64) {
    let (mut trims, mut collected) = (TrimSchedule::new(cache_bytes), Instant::now());
    loop {
        let resident = os::resident_bytes();
        let is_trim_due = trims.is_due(resident);
        if is_trim_due || collected.elapsed() >= COLLECT_EVERY {
            let give_back = move || {
                aerodb_allocator::return_freed_memory();
                if is_trim_due {
                    os::trim_heaps();
                }
            };
            // On a thread that no request waits for.
            let _ = tokio::task::spawn_blocking(give_back).await;
            collected = Instant::now();
        }
        if is_trim_due {
            trims.least = os::resident_bytes();
        }
        sleep(if resident > trims.bound / 2 { LOOK_CLOSELY_EVERY } else { LOOK_EVERY }).await;
    }
}

/// When glibc's heaps are trimmed. A trim holds up RocksDB's allocations for a moment.
struct TrimSchedule {
    /// Resident bytes from which on that is worth it.
    bound: u64,
    /// The fewest resident bytes since the last trim.
    least: u64,
}

impl TrimSchedule {
    fn new(cache_bytes: u64) -> Self {
        Self { bound: cache_bytes.saturating_add(KEPT_BYTES_MAX), least: 0 }
    }

    fn is_due(&mut self, resident: u64) -> bool {
        self.least = self.least.min(resident);
        resident > self.bound.max(self.least + GROWTH_BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heaps_are_trimmed_above_the_bound_and_after_growth_only() {
        let mut trims = TrimSchedule::new(1_000 << 20);
        // Resident MiB, and how many are left after the trim, if one is due.
        for (resident, left) in [
            (1_256, None),
            (1_257, Some(1_200)),
            (1_256, None),
            // Functions take memory: it is in use.
            (2_000, Some(2_000)),
            (2_040, None),
            (1_500, None),
            (1_550, Some(1_300)),
        ] {
            assert_eq!(trims.is_due(resident << 20), left.is_some(), "{resident}");
            trims.least = left.map_or(trims.least, |left| left << 20);
        }
    }
}
