//! The event queue of one connection. It is bounded, so a slow client misses events instead of
//! delaying others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, mpsc};

use super::event::ChannelEvent;
use super::limits::{QUEUE_BYTES_MAX, QUEUE_BYTES_MIN, QUEUE_EVENTS_MAX, UNREAD_BYTES_MAX};

/// A queue for the events of all channels that a connection joins.
pub fn queue() -> (QueueSender, EventQueue) {
    let (events, received) = mpsc::channel(QUEUE_EVENTS_MAX);
    let waiting = Arc::new(QueueBacklog::default());
    (QueueSender { events, waiting: waiting.clone() }, EventQueue { events: received, waiting })
}

#[derive(Debug, Default)]
struct QueueBacklog {
    bytes: AtomicUsize,
    /// Notifies blocked senders that an event was dequeued.
    taken: Notify,
}

/// The receiving half.
#[derive(Debug)]
pub struct EventQueue {
    events: mpsc::Receiver<Arc<ChannelEvent>>,
    waiting: Arc<QueueBacklog>,
}

impl EventQueue {
    /// Returns the next event, or `None` once all senders are dropped. Cancel-safe.
    pub async fn next(&mut self) -> Option<Arc<ChannelEvent>> {
        let heard = self.events.recv().await?;
        self.record_dequeue(&heard);
        Some(heard)
    }

    /// The next event, if there is one.
    pub fn try_next(&mut self) -> Option<Arc<ChannelEvent>> {
        let heard = self.events.try_recv().ok()?;
        self.record_dequeue(&heard);
        Some(heard)
    }

    fn record_dequeue(&self, heard: &ChannelEvent) {
        self.waiting.bytes.fetch_sub(heard.bytes(), Ordering::Relaxed);
        self.waiting.taken.notify_waiters();
    }
}

/// The sending half. Cheap to clone.
#[derive(Clone, Debug)]
pub struct QueueSender {
    events: mpsc::Sender<Arc<ChannelEvent>>,
    waiting: Arc<QueueBacklog>,
}

impl QueueSender {
    /// Queues `heard` if there is space.
    pub(super) fn offer(&self, heard: &Arc<ChannelEvent>) -> bool {
        // Under memory pressure, lower the limit so that slow connections drop more events.
        let bytes_max = match ChannelEvent::unread_bytes() > UNREAD_BYTES_MAX {
            true => QUEUE_BYTES_MIN,
            false => QUEUE_BYTES_MAX,
        };
        if self.waiting.bytes.load(Ordering::Relaxed) >= bytes_max {
            return false;
        }
        self.waiting.bytes.fetch_add(heard.bytes(), Ordering::Relaxed);
        let is_sent = self.events.try_send(heard.clone()).is_ok();
        if !is_sent {
            self.waiting.bytes.fetch_sub(heard.bytes(), Ordering::Relaxed);
        }
        is_sent
    }

    /// Waits for space and queues `heard`. Returns false if the receiver was dropped.
    pub(super) async fn deliver(&self, heard: &Arc<ChannelEvent>) -> bool {
        loop {
            let taken = self.waiting.taken.notified();
            tokio::pin!(taken);
            // Register before checking for space, so that no wakeup is missed.
            taken.as_mut().enable();
            if self.offer(heard) {
                return true;
            }
            tokio::select! {
                () = &mut taken => {}
                () = self.events.closed() => return false,
            }
        }
    }

    /// Whether the queue has drained: at most half full, and below the reduced byte limit.
    pub(super) fn has_room(&self) -> bool {
        self.events.capacity() >= QUEUE_EVENTS_MAX / 2
            && self.waiting.bytes.load(Ordering::Relaxed) < QUEUE_BYTES_MIN
    }
}
