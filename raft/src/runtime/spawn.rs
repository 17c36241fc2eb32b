//! Where work runs, handed in: real threads in production, plain tasks of one thread in a
//! simulation.

use std::sync::Arc;
use std::thread::JoinHandle;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The nice value of low-priority threads.
const NICENESS: i32 = 10;

/// Starts work away from the asynchronous threads. Call it within a Tokio runtime.
pub trait Spawner: Send + Sync + 'static {
    /// Runs blocking work off the asynchronous threads.
    fn blocking(&self, work: Box<dyn FnOnce() + Send>);

    /// Runs a future to its end on a thread of its own, where it may block.
    fn dedicated(&self, name: &'static str, work: BoxFuture<'static, ()>);

    /// Runs blocking work on a thread of its own that yields the CPU to all others. The work is
    /// dropped if no thread can be started.
    fn low_priority(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        self.dedicated(name, Box::pin(async move { work() }));
    }

    /// Runs a future, and with it every task that it starts, where consensus runs: beside the work
    /// for clients.
    fn consensus(&self, work: BoxFuture<'static, ()>);
}

/// Production: Tokio's blocking threads, a thread of the operating system for dedicated work, and
/// one for all of consensus.
///
/// A write in Raft is a dozen short tasks, each waking the next. On a work-stealing runtime every
/// such step wakes another thread that finds nothing to do, which costs a fifth of the CPU time of
/// a single write. With a thread of its own, heartbeats also never wait for requests of clients.
#[derive(Clone, Debug, Default)]
pub struct ThreadSpawner {
    dedicated: Arc<Mutex<Vec<JoinHandle<()>>>>,
    consensus: Arc<Mutex<Option<ConsensusThread>>>,
}

/// The thread of consensus. It ends with this: at [`ThreadSpawner::join`], for what runs there
/// holds the threads themselves.
#[derive(Debug)]
struct ConsensusThread {
    runtime: Handle,
    _end: DropGuard,
}

impl ThreadSpawner {
    /// Ends the thread of consensus, and waits until every dedicated thread has ended. Each ends
    /// when its sender of work is gone.
    pub fn join(&self) {
        drop(self.consensus.lock().take());
        let threads = std::mem::take(&mut *self.dedicated.lock());
        for thread in threads {
            // A thread that panicked has said so itself.
            drop(thread.join());
        }
    }

    fn start_thread(
        &self,
        name: &'static str,
        body: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<()> {
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(body)?;
        let mut threads = self.dedicated.lock();
        threads.retain(|thread| !thread.is_finished());
        threads.push(thread);
        Ok(())
    }
}

impl Spawner for ThreadSpawner {
    fn blocking(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }

    /// # Panics
    /// When the operating system grants no thread: nothing that asks for one can do without it.
    fn dedicated(&self, name: &'static str, work: BoxFuture<'static, ()>) {
        let body = move || futures::executor::block_on(work);
        self.start_thread(name, body).expect("a thread can be started");
    }

    fn low_priority(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        let lowered = move || {
            // This affects only the new thread. If it fails, the work runs at normal priority.
            let _ = rustix::process::setpriority_process(None, NICENESS);
            work();
        };
        // Users' requests start these threads, so a failure must not stop the node.
        if let Err(error) = self.start_thread(name, lowered) {
            tracing::warn!(%error, thread = name, "cannot start a low-priority thread");
        }
    }

    /// # Panics
    /// When the operating system grants no thread, or nothing to wait for events with.
    fn consensus(&self, work: BoxFuture<'static, ()>) {
        let mut consensus = self.consensus.lock();
        let ConsensusThread { runtime, .. } = consensus.get_or_insert_with(|| {
            let runtime = Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("events can be waited for");
            let (handle, end) = (runtime.handle().clone(), CancellationToken::new());
            let ended = end.clone();
            let body = move || runtime.block_on(ended.cancelled());
            let thread = std::thread::Builder::new().name("consensus".into()).spawn(body);
            self.dedicated.lock().push(thread.expect("a thread can be started"));
            ConsensusThread { runtime: handle, _end: end.drop_guard() }
        });
        runtime.spawn(work);
    }
}

/// Simulation: everything is a task of the current runtime, and blocking work is done at once where
/// it is asked for.
#[derive(Clone, Copy, Debug, Default)]
pub struct TaskSpawner;

impl Spawner for TaskSpawner {
    fn blocking(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }

    fn dedicated(&self, _name: &'static str, work: BoxFuture<'static, ()>) {
        tokio::task::spawn(work);
    }

    fn consensus(&self, work: BoxFuture<'static, ()>) {
        tokio::task::spawn(work);
    }
}

/// The result of `work`, done where consensus runs.
pub(crate) async fn run_consensus<T: Send + 'static>(
    spawner: &dyn Spawner,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let (tx, rx) = oneshot::channel();
    spawner.consensus(Box::pin(async move { drop(tx.send(work.await)) }));
    match rx.await {
        Ok(result) => result,
        // That thread is being ended, and this task with it.
        Err(_) => std::future::pending().await,
    }
}

/// The result of blocking `work`, done off the asynchronous threads.
pub(crate) async fn run_blocking<T, F>(spawner: &dyn Spawner, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (tx, rx) = oneshot::channel();
    // Sending fails when the caller was dropped meanwhile.
    spawner.blocking(Box::new(move || drop(tx.send(work()))));
    match rx.await {
        Ok(result) => result,
        // The work was thrown away: the runtime is being shut down, and this task with it.
        Err(_) => std::future::pending().await,
    }
}

/// Like [`run_blocking`], for work that can take hours. Its thread does not delay the exit of the
/// process.
pub(crate) async fn run_in_background<T, F>(spawner: &dyn Spawner, name: &'static str, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (tx, rx) = oneshot::channel();
    spawner.dedicated(name, Box::pin(async move { drop(tx.send(work())) }));
    match rx.await {
        Ok(result) => result,
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::{Arc, Spawner, TaskSpawner, ThreadSpawner, run_blocking, run_consensus};

    #[tokio::test]
    async fn spawners_return_results_from_threads_and_tasks() {
        let spawners: [Arc<dyn Spawner>; 2] =
            [Arc::new(ThreadSpawner::default()), Arc::new(TaskSpawner)];
        for spawner in spawners {
            assert_eq!(run_blocking(spawner.as_ref(), || 6 * 7).await, 42);
            let (tx, rx) = tokio::sync::oneshot::channel();
            spawner
                .dedicated("test", Box::pin(async move { tx.send(7).expect("someone listens") }));
            assert_eq!(rx.await, Ok(7));
            let spawned =
                run_consensus(spawner.as_ref(), async { tokio::spawn(async { 8 }).await });
            assert_eq!(spawned.await.ok(), Some(8));
        }
    }
}
