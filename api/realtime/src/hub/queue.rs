//! Events that wait to be sent on one connection. The queue is bounded, and counts against the
//! node's backlog budget: a client that reads too slowly misses events and delays no other client.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Mutex, MutexGuard, Notify, mpsc};

use super::event::ChannelEvent;
use super::limits::{QUEUE_BYTES_MAX, QUEUE_BYTES_MIN, QUEUE_EVENTS_MAX};
use aerodb_api_http::budget::{BacklogHold, BacklogItem, SocketBacklog};

/// Creates the queue for all channels of a connection.
pub fn queue(backlog: SocketBacklog) -> (QueueSender, EventQueue) {
    let (events, received) = mpsc::channel(QUEUE_EVENTS_MAX);
    let (bytes, taken, replay_read) = Default::default();
    let state = Arc::new(QueueState { bytes, taken, replay_read, backlog });
    (
        QueueSender { events, state: state.clone() },
        EventQueue { events: received, state, last: None },
    )
}

struct QueueState {
    bytes: AtomicUsize,
    /// Wakes senders that wait for capacity.
    taken: Notify,
    /// Held while a channel reads a page of a persistent topic.
    replay_read: Mutex<()>,
    backlog: SocketBacklog,
}

struct QueuedEvent {
    /// Boxed to keep the queue's slots small: few events have one.
    _hold: Option<Box<BacklogHold>>,
    event: Arc<ChannelEvent>,
}

/// The receiving half.
pub struct EventQueue {
    events: mpsc::Receiver<QueuedEvent>,
    state: Arc<QueueState>,
    /// The event that is being sent. It counts until the next one is requested.
    last: Option<QueuedEvent>,
}

impl EventQueue {
    /// The next event; `None` once all senders are dropped. Cancellation safe.
    pub async fn next(&mut self) -> Option<Arc<ChannelEvent>> {
        self.last = None;
        let queued = self.events.recv().await?;
        Some(self.take(queued))
    }

    /// The next event, if there is one.
    pub fn try_next(&mut self) -> Option<Arc<ChannelEvent>> {
        self.last = None;
        let queued = self.events.try_recv().ok()?;
        Some(self.take(queued))
    }

    fn take(&mut self, queued: QueuedEvent) -> Arc<ChannelEvent> {
        self.state.bytes.fetch_sub(queued.event.bytes(), Ordering::Relaxed);
        self.state.taken.notify_waiters();
        self.last.insert(queued).event.clone()
    }
}

/// The sending half. Cheap to clone.
#[derive(Clone)]
pub struct QueueSender {
    events: mpsc::Sender<QueuedEvent>,
    state: Arc<QueueState>,
}

impl fmt::Debug for QueueSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueSender").field("bytes", &self.state.bytes).finish_non_exhaustive()
    }
}

impl QueueSender {
    /// The connection's part of the backlog budget.
    pub(crate) fn backlog(&self) -> &SocketBacklog {
        &self.state.backlog
    }

    /// Enqueues `event` unless the queue or the budget is full.
    pub(super) fn offer(&self, event: &Arc<ChannelEvent>) -> bool {
        self.enqueue(event, SocketBacklog::try_hold)
    }

    fn enqueue(
        &self,
        event: &Arc<ChannelEvent>,
        hold: impl FnOnce(&SocketBacklog, BacklogItem) -> Option<BacklogHold>,
    ) -> bool {
        let (queued, bytes) = (self.state.bytes.load(Ordering::Relaxed), event.bytes());
        if queued >= QUEUE_BYTES_MAX {
            return false;
        }
        let mut _hold = None;
        if queued + bytes > QUEUE_BYTES_MIN {
            let Some(held) = hold(self.backlog(), BacklogItem::of(&**event, bytes)) else {
                return false;
            };
            _hold = Some(Box::new(held));
        }
        self.state.bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_sent = self.events.try_send(QueuedEvent { _hold, event: event.clone() }).is_ok();
        if !is_sent {
            self.state.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_sent
    }

    /// Waits until the connection may read a page of a persistent topic. Its channels take turns,
    /// so that each one sees the pages of the others in the backlog.
    pub(super) async fn begin_replay_read(&self) -> MutexGuard<'_, ()> {
        let turn = self.state.replay_read.lock().await;
        tokio::select! {
            () = self.backlog().wait_to_prefetch() => {}
            () = self.events.closed() => {}
        }
        turn
    }

    /// Enqueues an event from a page that the backlog holds, waiting for capacity in the queue.
    /// Returns false if the queue is no longer read.
    pub(super) async fn deliver(&self, event: &Arc<ChannelEvent>) -> bool {
        loop {
            let taken = self.state.taken.notified();
            tokio::pin!(taken);
            // Register before the attempt, so that no wakeup is lost.
            taken.as_mut().enable();
            // Waiting for the budget could deadlock: the page itself may be what fills it.
            if self.enqueue(event, |backlog, item| Some(backlog.hold(item))) {
                return true;
            }
            tokio::select! {
                () = &mut taken => {}
                () = self.events.closed() => return false,
            }
        }
    }

    /// Whether half of the queue is free.
    pub(super) fn has_room(&self) -> bool {
        self.events.capacity() >= QUEUE_EVENTS_MAX / 2
            && self.state.bytes.load(Ordering::Relaxed) < QUEUE_BYTES_MIN
    }
}
