//! The fence: a node that can no longer vouch for its data answers nothing more and ends (A7).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;

/// Tells the whole node that it must end, and why. The first reason stands. Cheap to clone.
#[derive(Clone)]
pub struct Fence {
    reason: Arc<watch::Sender<Option<Arc<str>>>>,
    /// Whether `reason` is set, as a flag that each request checks.
    fenced: Arc<AtomicBool>,
    /// Runs before the process is told to exit.
    before_exit: Arc<OnceLock<FenceHook>>,
}

type FenceHook = Box<dyn Fn() + Send + Sync>;

impl Default for Fence {
    fn default() -> Self {
        let reason = Arc::new(watch::Sender::new(None));
        Self { reason, fenced: Arc::default(), before_exit: Arc::default() }
    }
}

impl Fence {
    /// Fences the node.
    pub fn fence(&self, reason: &str) {
        if let Some(hook) = self.before_exit.get().filter(|_| self.reason().is_none()) {
            hook();
        }
        if self.set(reason) {
            tracing::error!(
                reason,
                "this node is shutting down after a fatal storage or replication error"
            );
        }
    }

    /// Registers a function that runs when the node is fenced, before anything else learns of it.
    pub(crate) fn before_exit(&self, hook: impl Fn() + Send + Sync + 'static) {
        drop(self.before_exit.set(Box::new(hook)));
    }

    /// Ends a node that is no member of its cluster any more.
    pub(crate) fn retire(&self, reason: &str) {
        if self.set(reason) {
            tracing::warn!(reason, "this node is shutting down");
        }
    }

    /// Notes the reason; false when there is one already.
    fn set(&self, reason: &str) -> bool {
        self.reason.send_if_modified(|current| {
            if current.is_some() {
                return false;
            }
            *current = Some(reason.into());
            // Set before the channel wakes any task, so that requests are refused from then on.
            self.fenced.store(true, Ordering::Release);
            true
        })
    }

    /// Why the node is fenced, if it is.
    pub fn reason(&self) -> Option<Arc<str>> {
        if self.fenced.load(Ordering::Acquire) { self.reason.borrow().clone() } else { None }
    }

    /// Waits until the node is fenced; gives the reason.
    pub async fn fenced(&self) -> Arc<str> {
        let mut changes = self.reason.subscribe();
        loop {
            if let Some(reason) = changes.borrow_and_update().clone() {
                return reason;
            }
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Wake, Waker};

    use super::*;

    /// Notes what a request would find at the moment at which a waiting task is woken.
    struct FenceWaker {
        fence: Fence,
        refuses: Arc<AtomicBool>,
    }

    impl Wake for FenceWaker {
        fn wake(self: Arc<Self>) {
            self.refuses.store(self.fence.reason().is_some(), Ordering::SeqCst);
        }
    }

    #[test]
    fn fence_refuses_requests_before_it_wakes_tasks() {
        let (fence, refuses) = (Fence::default(), Arc::new(AtomicBool::new(false)));
        let waker =
            Waker::from(Arc::new(FenceWaker { fence: fence.clone(), refuses: refuses.clone() }));
        let mut waiting = std::pin::pin!(fence.fenced());
        assert!(waiting.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        fence.fence("the disk failed");
        assert!(refuses.load(Ordering::SeqCst));
        fence.fence("another reason");
        assert_eq!(fence.reason().as_deref(), Some("the disk failed"), "the first reason stands");
    }
}
