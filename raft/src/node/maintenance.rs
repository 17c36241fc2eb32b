//! Planned maintenance: a node stops serving clients and gives up leadership before it stops or
//! restarts.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A maintenance operation on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaintenanceKind {
    /// The node stops serving clients, and its process stays up.
    Drain,
    /// Its process restarts.
    Restart,
    /// The node finishes its requests and accepts no new ones. It is then removed from the cluster.
    Leave,
    /// The node rejects application requests until it is resumed, but still replicates and votes.
    Pause,
    /// The node accepts application requests again.
    Resume,
}

impl MaintenanceKind {
    /// The operation's name in logs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Drain => "drain",
            Self::Restart => "restart",
            Self::Leave => "removal",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }
}

/// This node's pending maintenance and serving state.
#[derive(Debug, Default)]
pub(crate) struct MaintenancePlans {
    next: Mutex<Option<MaintenanceKind>>,
    changed: Notify,
    /// Whether clients should use another node.
    leaving: AtomicBool,
    /// Whether applications should use another node until this one is resumed. The server sets it,
    /// and so does a pause request, so that the next request already sees it. It is reported to
    /// other members. A paused node leads only while no other node can.
    paused: AtomicBool,
    /// Whether client requests are accepted or still in flight. Set by the server. The node is not
    /// removed while this is true.
    serving: AtomicBool,
}

impl MaintenancePlans {
    pub(crate) fn request(&self, kind: MaintenanceKind) {
        if kind == MaintenanceKind::Pause {
            self.set_paused(true);
        }
        *self.next.lock() = Some(kind);
        self.changed.notify_one();
    }

    /// Waits for the next maintenance request and consumes it. Only one task may wait.
    pub(crate) async fn wait_for_request(&self) -> MaintenanceKind {
        loop {
            let next = self.next.lock().take();
            match next {
                Some(kind) => return kind,
                None => self.changed.notified().await,
            }
        }
    }

    /// Marks the node as leaving, so that clients use another node.
    pub(crate) fn begin_leaving(&self) {
        self.leaving.store(true, Ordering::Release);
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }

    pub(crate) fn set_paused(&self, paused: bool) {
        self.paused.store(paused, Ordering::Release);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    pub(crate) fn set_serving(&self, serving: bool) {
        self.serving.store(serving, Ordering::Release);
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.serving.load(Ordering::Acquire)
    }
}
