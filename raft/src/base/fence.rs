//! Fencing: a node that cannot trust its data stops serving requests and exits (A7).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;

/// Signals the whole node to exit, and why. Only the first reason is kept. Cheap to clone.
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

    /// Shuts down a node that was removed from its cluster.
    pub(crate) fn retire(&self, reason: &str) {
        if self.set(reason) {
            tracing::warn!(reason, "this node is shutting down");
        }
    }

    /// Sets the reason. Returns false if one was already set.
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

    /// Waits until the node is fenced, and returns the reason.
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

/// The error that a removed node receives.
pub const REMOVED: &str = "this node was removed from the cluster; to rejoin, move its data \
    directory away and start it with --join and the address of a member";

/// The error that the former process of a moved node receives.
pub const SUPERSEDED: &str = "this node has moved to another address, so this copy of its data is \
    no longer a member; `aerodb cluster status` shows the node; if its move was interrupted, start \
    it at the new address again; to add another member, use an empty data directory and --join";

#[cfg(test)]
mod tests {
    use std::task::{Context, Wake, Waker};

    use super::*;

    /// Records whether requests are already rejected when a waiting task is woken.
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
