//! Threads that may help a query that looks at very many documents: as many as there are processors
//! beside its own, for all queries of a node together.

use std::any::Any;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

thread_local! {
    static IS_HELPER: Cell<bool> = const { Cell::new(false) };
}

/// How many threads may still help.
#[derive(Debug)]
pub(crate) struct ThreadBudget {
    free: AtomicUsize,
}

/// Some of them, given back when it is dropped.
#[derive(Debug)]
pub(crate) struct ThreadPermit {
    helpers: Arc<ThreadBudget>,
    threads: usize,
}

impl ThreadBudget {
    /// So many at one time.
    pub(crate) fn new(threads_max: usize) -> Self {
        Self { free: AtomicUsize::new(threads_max) }
    }

    /// Those that are free, at most `wanted`.
    pub(crate) fn take(self: &Arc<Self>, wanted: usize) -> ThreadPermit {
        let left = |free: usize| Some(free - free.min(wanted));
        let free = self.free.fetch_update(Ordering::Relaxed, Ordering::Relaxed, left).unwrap_or(0);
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

/// Makes the calling thread one that helps another with a query, for as long as it lives. The
/// thread that it helps must join it and repeat its panic.
///
/// It begins with the priority of that thread, which waits for it in the end.
pub fn begin_helper_thread() {
    IS_HELPER.set(true);
}

/// Whether the calling thread helps another with a query. A panic hook leaves a panic here to that
/// thread, which panics too: only there is it known whether a request is concerned or the node.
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
