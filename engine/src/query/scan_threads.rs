//! Helper threads for parallel scans. A node allows one helper for each CPU core but one, and all
//! its queries share them.

use std::any::Any;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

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
pub(crate) fn repeat_panic(panic: &(dyn Any + Send)) -> ! {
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
