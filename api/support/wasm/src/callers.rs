//! One caller's share of the threads and the memory of functions.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Poll, ready};

use tokio::sync::{Mutex, Semaphore};
use tokio_util::sync::PollSemaphore;

use crate::cpu::CpuTime;

/// Shared by all invocations of one caller. Cheap to clone.
#[derive(Clone)]
pub struct CallerShare(pub(crate) Arc<ShareState>);

pub(crate) struct ShareState {
    /// Limits the invocations that compete for the threads. Another caller therefore waits for a
    /// few time slices, however many invocations this one has.
    turns: Arc<Semaphore>,
    /// Held by the invocation that is the next to get memory for its start.
    pub(crate) start_turn: Mutex<()>,
    /// The memory that the invocations have reserved.
    pub(crate) bytes: AtomicUsize,
}

impl CallerShare {
    pub(crate) fn new(threads: usize) -> Self {
        Self(Arc::new(ShareState {
            turns: Arc::new(Semaphore::new(threads)),
            start_turn: Mutex::default(),
            bytes: AtomicUsize::new(0),
        }))
    }

    /// Runs `work`, which needs a turn while it computes or is ready to, and none while it waits.
    pub(crate) async fn take_turns<F: Future>(&self, cpu: &CpuTime, work: F) -> F::Output {
        let mut turns = PollSemaphore::new(self.0.turns.clone());
        let mut next_turn = None;
        let mut work = pin!(work);
        poll_fn(|context| {
            let turn = match next_turn.take() {
                Some(turn) => Some(turn),
                None => ready!(turns.poll_acquire(context)),
            };
            let polled = work.as_mut().poll(context);
            drop(turn);
            // It is in the run queue again, behind the caller's other invocations.
            if polled.is_pending()
                && cpu.take_preemption()
                && let Poll::Ready(turn) = turns.poll_acquire(context)
            {
                next_turn = turn;
            }
            polled
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use super::*;

    /// Tokio's `yield_now` would wait until the run queue is empty, instead of joining its end.
    async fn yield_like_a_guest() {
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Computes for `slices` time slices, and counts them in `total`.
    async fn compute(caller: CallerShare, slices: usize, total: Arc<AtomicUsize>) {
        let cpu = CpuTime::default();
        let work = async {
            for _ in 0..slices {
                total.fetch_add(1, Ordering::Relaxed);
                cpu.note_preemption();
                yield_like_a_guest().await;
            }
        };
        caller.take_turns(&cpu, work).await;
    }

    #[tokio::test]
    async fn many_loops_of_one_caller_delay_another_as_much_as_a_few() {
        let greedy = CallerShare::new(1);
        let greedy_slices = Arc::new(AtomicUsize::new(0));
        for _ in 0..100 {
            tokio::spawn(compute(greedy.clone(), usize::MAX, greedy_slices.clone()));
        }
        tokio::spawn(compute(CallerShare::new(1), 50, Arc::default())).await.unwrap();
        let slices = greedy_slices.load(Ordering::Relaxed);
        assert!((1..=150).contains(&slices), "{slices}");
    }
}
