//! Low-priority threads for large reads, such as syncing a client that was offline for days. They
//! yield to short requests, so that many such clients do not slow down others.

use std::io;
use std::thread;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

/// The nice value of low-priority threads.
const NICENESS: i32 = 15;
/// Maximum threads that can block on disk at once.
const BLOCKING_MAX: usize = 16;

/// A runtime that starts on first use.
#[derive(Default)]
pub(super) struct BackgroundThreads(Mutex<Option<Runtime>>);

impl BackgroundThreads {
    pub(super) fn handle(&self) -> io::Result<Handle> {
        let mut started = self.0.lock();
        if let Some(threads) = &*started {
            return Ok(threads.handle().clone());
        }
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let threads = Builder::new_multi_thread()
            .worker_threads(processors.div_ceil(2))
            .max_blocking_threads(BLOCKING_MAX)
            .thread_name("background")
            .on_thread_start(|| {
                // This affects only the current thread. If it fails, the work runs at normal
                // priority.
                let _ = rustix::process::setpriority_process(None, NICENESS);
            })
            .enable_all()
            .build()?;
        Ok(started.insert(threads).handle().clone())
    }
}

impl Drop for BackgroundThreads {
    fn drop(&mut self) {
        if let Some(threads) = self.0.get_mut().take() {
            // The thread that drops this must not block.
            threads.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_threads_give_way() {
        let threads = BackgroundThreads::default();
        let handle = threads.handle().unwrap();
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let worker = handle.spawn(async move { niceness() });
        let blocking = handle.spawn_blocking(niceness);
        for found in [handle.block_on(worker), handle.block_on(blocking)] {
            assert!(found.unwrap() >= NICENESS);
        }
    }
}
