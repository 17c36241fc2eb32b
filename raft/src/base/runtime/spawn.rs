//! Injectable task spawning: real threads in production, and tasks on one thread in a simulation.

use std::sync::Arc;
use std::thread::JoinHandle;

use aerodb_engine::sql::interpreter::SQL_THREAD_STACK_BYTES;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The nice value of low-priority threads.
const NICENESS: i32 = 10;

/// Runs work off the async worker threads. Must be called within a Tokio runtime.
pub trait Spawner: Send + Sync + 'static {
    /// Runs blocking work off the asynchronous threads.
    fn blocking(&self, work: Box<dyn FnOnce() + Send>);

    /// Like [`Self::blocking`], for a transaction's work, which can wait for the decide task.
    fn transaction(&self, work: Box<dyn FnOnce() + Send>) {
        self.blocking(work);
    }

    /// Runs a future to completion on a dedicated thread, where it may block.
    fn dedicated(&self, name: &'static str, work: BoxFuture<'static, ()>);

    /// Runs blocking work that a request has asked for on a new thread. With `is_low_priority`, it
    /// yields the CPU to all others. The work is dropped if no thread can be started.
    fn on_demand(
        &self,
        name: &'static str,
        _is_low_priority: bool,
        work: Box<dyn FnOnce() + Send>,
    ) {
        self.dedicated(name, Box::pin(async move { work() }));
    }

    /// Runs a future, and every task that it spawns, on the consensus thread, isolated from client
    /// work.
    fn consensus(&self, work: BoxFuture<'static, ()>);
}

/// The production spawner: Tokio's blocking pool, an OS thread for each dedicated task, and one
/// thread for all of consensus.
///
/// A Raft write is a dozen short tasks, each waking the next. On a work-stealing runtime, each step
/// also wakes an idle thread, which costs a fifth of the CPU time of a single write. A separate
/// thread also keeps heartbeats from waiting behind client requests.
#[derive(Clone, Debug, Default)]
pub struct ThreadSpawner {
    dedicated: Arc<Mutex<Vec<JoinHandle<()>>>>,
    consensus: Arc<Mutex<Option<ConsensusThread>>>,
}

/// The consensus thread, which exits when this is dropped. That takes [`ThreadSpawner::join`],
/// because the thread's tasks hold clones of the spawner.
#[derive(Debug)]
struct ConsensusThread {
    runtime: Handle,
    _end: DropGuard,
}

impl ThreadSpawner {
    /// Stops the consensus thread and waits for all dedicated threads. Each exits when the sender
    /// of its work is dropped.
    pub fn join(&self) {
        drop(self.consensus.lock().take());
        let threads = std::mem::take(&mut *self.dedicated.lock());
        for thread in threads {
            // A thread that panicked has already reported it.
            drop(thread.join());
        }
    }

    fn start_thread(
        &self,
        name: &'static str,
        body: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<()> {
        // The threads that decide writes parse SQL.
        let builder = std::thread::Builder::new().stack_size(SQL_THREAD_STACK_BYTES);
        let thread = builder.name(name.to_owned()).spawn(body)?;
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
    /// If the thread cannot be created, because no caller can continue without it.
    fn dedicated(&self, name: &'static str, work: BoxFuture<'static, ()>) {
        let body = move || futures::executor::block_on(work);
        self.start_thread(name, body).expect("a thread can be started");
    }

    fn on_demand(&self, name: &'static str, is_low_priority: bool, work: Box<dyn FnOnce() + Send>) {
        let body = move || {
            if is_low_priority {
                // This affects only the new thread. If it fails, the work runs at normal priority.
                let _ = rustix::process::setpriority_process(None, NICENESS);
            }
            work();
        };
        // Users' requests start these threads, so a failure must not stop the node.
        if let Err(error) = self.start_thread(name, body) {
            tracing::warn!(%error, thread = name, "cannot start a thread");
        }
    }

    /// # Panics
    /// If the thread or its event loop cannot be created.
    fn consensus(&self, work: BoxFuture<'static, ()>) {
        let mut consensus = self.consensus.lock();
        let ConsensusThread { runtime, .. } = consensus.get_or_insert_with(|| {
            let runtime = Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("the consensus runtime can be built");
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

/// The simulation spawner: everything is a task on the current runtime, and blocking work runs
/// inline.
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

/// Runs `work` on the consensus thread and returns its result.
pub(crate) async fn run_consensus<T: Send + 'static>(
    spawner: &dyn Spawner,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let (tx, rx) = oneshot::channel();
    spawner.consensus(Box::pin(async move { drop(tx.send(work.await)) }));
    match rx.await {
        Ok(result) => result,
        // The consensus thread is shutting down, and so is this task.
        Err(_) => std::future::pending().await,
    }
}

/// Runs blocking `work` off the async worker threads and returns its result.
pub(crate) async fn run_blocking<T, F>(spawner: &dyn Spawner, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (tx, rx) = oneshot::channel();
    // Sending fails when the caller was dropped meanwhile.
    spawner.blocking(Box::new(move || drop(tx.send(work()))));
    receive_result(rx).await
}

/// Like [`run_blocking`], with [`Spawner::transaction`].
pub(crate) async fn run_transaction_work<T, F>(spawner: &dyn Spawner, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (tx, rx) = oneshot::channel();
    spawner.transaction(Box::new(move || drop(tx.send(work()))));
    receive_result(rx).await
}

async fn receive_result<T>(rx: oneshot::Receiver<T>) -> T {
    match rx.await {
        Ok(result) => result,
        // The work was dropped because the runtime, including this task, is shutting down.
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
