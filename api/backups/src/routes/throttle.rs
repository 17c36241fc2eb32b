//! Limits the processor time of a backup while clients write.

use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// The share of all processors that a backup uses while clients write: one sixteenth.
const PROCESSORS_SHARE: u32 = 16;
/// Processor time between two looks at the revision.
const TURN: Duration = Duration::from_millis(20);

/// The revision of this node's state: it rises when a client writes.
pub(crate) type RevisionSource = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Makes the thread that uses it sleep as long as its share asks for. Time in which the thread
/// waited for the disk, the client or a processor counts as sleep.
pub(crate) struct CpuThrottle {
    revision: RevisionSource,
    seen: u64,
    begun: Instant,
    worked: Duration,
}

impl CpuThrottle {
    pub(crate) fn new(revision: RevisionSource) -> Self {
        Self { seen: revision(), revision, begun: Instant::now(), worked: processor_time() }
    }

    /// To be called after every piece of work, by the same thread.
    pub(crate) fn give_way(&mut self) {
        let worked = processor_time().saturating_sub(self.worked);
        if worked >= TURN {
            std::thread::sleep(self.turn(worked).saturating_sub(self.begun.elapsed()));
            *self = Self::new(self.revision.clone());
        }
    }

    /// The time that a turn with so much work should take.
    fn turn(&self, worked: Duration) -> Duration {
        if (self.revision)() == self.seen {
            return Duration::ZERO;
        }
        let processors =
            available_parallelism().map_or(1, |count| u32::try_from(count.get()).unwrap_or(1));
        worked * PROCESSORS_SHARE / processors.min(PROCESSORS_SHARE)
    }
}

/// CPU time of this thread.
fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn backups_are_throttled_only_while_clients_write() {
        let revision = Arc::new(AtomicU64::new(7));
        let read = revision.clone();
        let pace = CpuThrottle::new(Arc::new(move || read.load(Ordering::Relaxed)));
        assert_eq!(pace.turn(TURN), Duration::ZERO);
        revision.store(8, Ordering::Relaxed);
        let processors = u32::try_from(available_parallelism().unwrap().get()).unwrap();
        assert!(pace.turn(TURN) * processors >= TURN * PROCESSORS_SHARE);
    }
}
