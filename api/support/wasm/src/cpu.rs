//! The processor time of one call, whichever threads it runs on.

use std::cell::Cell;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// How long a thread runs calls before it lets other threads go first. Its low priority alone would
/// let it run for several milliseconds at a time.
const TURN_NS: u64 = 1_000_000;

thread_local! {
    /// The thread's processor time when its turn began.
    static TURN_BEGAN_NS: Cell<u64> = const { Cell::new(0) };
}

/// The processor time of a call so far. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct CpuTime(Arc<CpuCounter>);

#[derive(Default)]
struct CpuCounter {
    /// Time of the polls that have ended.
    before_ns: AtomicU64,
    /// The thread's processor time when the current poll began.
    began_ns: AtomicU64,
    /// Whether the last poll has used up its time slice.
    was_preempted: AtomicBool,
}

impl CpuTime {
    /// Runs `work` and counts its processor time.
    pub(crate) async fn of<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        std::future::poll_fn(|context| {
            let began_ns = thread_ns();
            if began_ns.saturating_sub(TURN_BEGAN_NS.get()) >= TURN_NS {
                TURN_BEGAN_NS.set(began_ns);
                std::thread::yield_now();
            }
            self.0.began_ns.store(began_ns, Ordering::Relaxed);
            let polled = Pin::as_mut(&mut work).poll(context);
            self.0.before_ns.store(self.now_ns(), Ordering::Relaxed);
            polled
        })
        .await
    }

    pub(crate) fn note_preemption(&self) {
        self.0.was_preempted.store(true, Ordering::Relaxed);
    }

    /// Whether the work has yielded since the last call although it could continue.
    pub(crate) fn take_preemption(&self) -> bool {
        self.0.was_preempted.swap(false, Ordering::Relaxed)
    }

    /// The time so far, including the current poll. Only valid within the counted work.
    pub(crate) fn now(&self) -> Duration {
        Duration::from_nanos(self.now_ns())
    }

    /// The time of all polls that have ended.
    pub(crate) fn total(&self) -> Duration {
        Duration::from_nanos(self.0.before_ns.load(Ordering::Relaxed))
    }

    fn now_ns(&self) -> u64 {
        let running = thread_ns().saturating_sub(self.0.began_ns.load(Ordering::Relaxed));
        self.0.before_ns.load(Ordering::Relaxed) + running
    }
}

fn thread_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    u64::try_from(time.tv_sec).unwrap_or(0) * 1_000_000_000
        + u64::try_from(time.tv_nsec).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn cpu_time_excludes_waiting() {
        let time = CpuTime::default();
        let spin = || {
            let begun = thread_ns();
            while thread_ns() - begun < 20_000_000 {}
        };
        let work = async {
            spin();
            tokio::time::sleep(Duration::from_millis(200)).await;
            spin();
            assert!(time.now() >= Duration::from_millis(40));
        };
        let begun = Instant::now();
        time.of(work).await;
        assert!(begun.elapsed() >= Duration::from_millis(240));
        assert!((40..200).contains(&time.total().as_millis()), "{:?}", time.total());
    }
}
