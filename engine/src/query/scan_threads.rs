//! Helper threads for large reads. A node allows one helper for each CPU core but one, which its
//! queries, its writes and apply share.

use std::any::Any;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};

thread_local! {
    static IS_HELPER: Cell<bool> = const { Cell::new(false) };
}

/// The number of available helper threads.
#[derive(Debug)]
pub(crate) struct ThreadBudget {
    free: AtomicUsize,
}

/// Reserved helper threads, which are released on drop.
#[derive(Debug)]
pub(crate) struct ThreadPermit {
    helpers: Arc<ThreadBudget>,
    threads: usize,
}

impl ThreadBudget {
    /// Allows `threads_max` helper threads at a time.
    pub(crate) fn new(threads_max: usize) -> Self {
        Self { free: AtomicUsize::new(threads_max) }
    }

    /// Reserves up to `wanted` free threads.
    pub(crate) fn take(self: &Arc<Self>, wanted: usize) -> ThreadPermit {
        let left = |free: usize| Some(free - free.min(wanted));
        let free = self.free.try_update(Ordering::Relaxed, Ordering::Relaxed, left).unwrap_or(0);
        ThreadPermit { helpers: self.clone(), threads: free.min(wanted) }
    }
}

impl ThreadPermit {
    pub(crate) fn threads(&self) -> usize {
        self.threads
    }

    /// Maps the first of `parts` on this thread, and each other on a helper.
    pub(crate) fn map_parts<P: Sync, T: Send>(
        &self,
        parts: &[P],
        map: impl Fn(&P) -> T + Sync,
    ) -> Vec<T> {
        let Some((first, others)) = parts.split_first() else { return Vec::new() };
        debug_assert!(others.len() <= self.threads);
        thread::scope(|scope| {
            let map = &map;
            let spawn_helper = |part| {
                let work = move || {
                    begin_helper_thread();
                    map(part)
                };
                thread::Builder::new().spawn_scoped(scope, work).map_err(|_| part)
            };
            let others: Vec<_> = others.iter().map(spawn_helper).collect();
            let mut results = vec![map(first)];
            results.extend(others.into_iter().map(|other| match other {
                Ok(thread) => thread.join().unwrap_or_else(|panic| repeat_panic(&*panic)),
                // The system refused another thread.
                Err(part) => map(part),
            }));
            results
        })
    }
}

/// A helper that works ahead of its owner. It is stopped and joined on drop.
pub(crate) struct HelperThread<T> {
    thread: Option<JoinHandle<T>>,
    must_stop: Arc<AtomicBool>,
}

impl<T: Send + 'static> HelperThread<T> {
    /// Starts `work`, which must return soon after its argument is set. Returns `None` if the
    /// system refuses another thread.
    pub(crate) fn spawn(
        permit: ThreadPermit,
        work: impl FnOnce(&AtomicBool) -> T + Send + 'static,
    ) -> Option<Self> {
        let must_stop = Arc::new(AtomicBool::new(false));
        let signal = must_stop.clone();
        let work = move || {
            // Release the permit when the thread finishes, so that a paused owner holds none.
            let _permit = permit;
            begin_helper_thread();
            work(&signal)
        };
        let thread = thread::Builder::new().name("scan".into()).spawn(work).ok()?;
        Some(Self { thread: Some(thread), must_stop })
    }
}

impl<T> HelperThread<T> {
    /// Stops the helper and takes its result. Later calls return `None`.
    pub(crate) fn stop(&mut self) -> Option<T> {
        let thread = self.thread.take()?;
        self.must_stop.store(true, Ordering::Relaxed);
        match thread.join() {
            Ok(result) => Some(result),
            Err(_) if thread::panicking() => None,
            Err(panic) => repeat_panic(&*panic),
        }
    }
}

impl<T> Drop for HelperThread<T> {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Drop for ThreadPermit {
    fn drop(&mut self) {
        self.helpers.free.fetch_add(self.threads, Ordering::Relaxed);
    }
}

/// Marks the calling thread as a query's helper for the rest of its life. The query's thread must
/// join it and repeat its panic.
///
/// It inherits the priority of the query's thread, which waits for it.
pub fn begin_helper_thread() {
    IS_HELPER.set(true);
}

/// Whether the calling thread is a query's helper. A panic hook defers a panic here to the query's
/// thread, which repeats it, because only that thread knows whether it affects a request or the
/// node.
pub fn is_helper_thread() -> bool {
    IS_HELPER.get()
}

/// Panics with the message of a helper thread's panic. Unlike `resume_unwind`, this calls the panic
/// hook.
fn repeat_panic(panic: &(dyn Any + Send)) -> ! {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    panic!("{}", text.unwrap_or("a query worker thread panicked"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_budget_is_shared_between_queries() {
        let helpers = Arc::new(ThreadBudget::new(3));
        let (two, one) = (helpers.take(2), helpers.take(2));
        assert_eq!((two.threads(), one.threads(), helpers.take(2).threads()), (2, 1, 0));
        drop(two);
        assert_eq!(helpers.take(9).threads(), 2);
    }
}
