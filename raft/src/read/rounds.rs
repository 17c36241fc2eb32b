//! Shared rounds: tasks that need the same result wait for one run. A task only gets a run that
//! started after it joined, because a ReadIndex that started before a read arrived proves nothing
//! for that read.
//!
//! A run briefly waits for the tasks of the previous one to resume. That takes no time on an idle
//! node. On a busy one, the new tasks would wait for a core anyway, and more of them share the run.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot, watch};

/// How long a run waits at most for the tasks of the previous one to resume.
const RESUME_WAIT_MAX: Duration = Duration::from_millis(1);

/// What a waiting task receives.
struct RoundResult<T> {
    value: T,
    /// The task drops this when it resumes.
    _unresumed: watch::Receiver<()>,
}

/// Shares the runs of one piece of work. Cheap to clone.
pub(crate) struct SharedRounds<T> {
    waiting: mpsc::UnboundedSender<oneshot::Sender<RoundResult<T>>>,
}

impl<T> Clone for SharedRounds<T> {
    fn clone(&self) -> Self {
        Self { waiting: self.waiting.clone() }
    }
}

impl<T: Clone + Send + 'static> SharedRounds<T> {
    /// Runs `round` whenever a task waits, one run at a time, until every handle is dropped.
    pub(crate) fn start(round: impl Fn() -> BoxFuture<'static, T> + Send + 'static) -> Self {
        let (waiting, mut arrivals) = mpsc::unbounded_channel::<oneshot::Sender<RoundResult<T>>>();
        tokio::spawn(async move {
            let mut joined = Vec::new();
            let mut unresumed = watch::Sender::new(());
            while let Some(first) = arrivals.recv().await {
                if tokio::time::timeout(RESUME_WAIT_MAX, unresumed.closed()).await.is_err() {
                    // A task that is never polled again must not delay later runs too.
                    unresumed = watch::Sender::new(());
                }
                joined.push(first);
                joined.extend(std::iter::from_fn(|| arrivals.try_recv().ok()));
                let run = round();
                let value = run.await;
                for reply in joined.drain(..) {
                    let result =
                        RoundResult { value: value.clone(), _unresumed: unresumed.subscribe() };
                    // The waiting task may have given up.
                    drop(reply.send(result));
                }
            }
        });
        Self { waiting }
    }

    /// The result of a run that started after this call, or `None` after shutdown.
    pub(crate) async fn join(&self) -> Option<T> {
        let (tx, rx) = oneshot::channel();
        self.waiting.send(tx).ok()?;
        rx.await.ok().map(|result| result.value)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::Semaphore;

    use super::SharedRounds;

    #[tokio::test]
    async fn shared_round_under_way_is_never_joined() {
        let begun = Arc::new(AtomicU64::new(0));
        let gate = Arc::new(Semaphore::new(0));
        let rounds = SharedRounds::start({
            let (begun, gate) = (begun.clone(), gate.clone());
            move || {
                let number = begun.fetch_add(1, Ordering::SeqCst) + 1;
                let gate = gate.clone();
                Box::pin(async move {
                    gate.acquire().await.expect("the gate stays").forget();
                    number
                })
            }
        });
        let join = |rounds: &SharedRounds<u64>| {
            tokio::spawn({
                let rounds = rounds.clone();
                async move { rounds.join().await }
            })
        };
        let first = join(&rounds);
        while begun.load(Ordering::SeqCst) < 1 {
            tokio::task::yield_now().await;
        }
        let late: Vec<_> = (0..50).map(|_| join(&rounds)).collect();
        gate.add_permits(10);
        assert_eq!(first.await.expect("no panic"), Some(1));
        for waiter in late {
            assert!(
                waiter.await.expect("no panic") > Some(1),
                "joined a round that had begun before it came"
            );
        }
        assert!(begun.load(Ordering::SeqCst) <= 51);
    }

    #[tokio::test]
    async fn task_that_never_resumes_does_not_block_later_rounds() {
        let rounds = SharedRounds::start(|| Box::pin(async {}));
        let mut abandoned = Box::pin(rounds.join());
        assert!(futures::poll!(&mut abandoned).is_pending());
        for _ in 0..3 {
            assert_eq!(rounds.join().await, Some(()));
        }
    }

    #[tokio::test]
    async fn shared_round_serves_all_waiting_tasks() {
        let begun = Arc::new(AtomicU64::new(0));
        let rounds = SharedRounds::start({
            let begun = begun.clone();
            move || {
                begun.fetch_add(1, Ordering::SeqCst);
                Box::pin(tokio::time::sleep(std::time::Duration::from_millis(20)))
            }
        });
        let waiters: Vec<_> = (0..200)
            .map(|_| {
                tokio::spawn({
                    let rounds = rounds.clone();
                    async move { rounds.join().await }
                })
            })
            .collect();
        for waiter in waiters {
            assert_eq!(waiter.await.expect("no panic"), Some(()));
        }
        assert!(
            begun.load(Ordering::SeqCst) < 20,
            "{} rounds for 200 waiters",
            begun.load(Ordering::SeqCst)
        );
    }
}
