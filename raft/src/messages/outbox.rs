//! Outgoing messages. Each node has one queue, which is sent in batches, one call at a time. A
//! failed call is not retried, so its messages are lost.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

use super::MessageError;
use crate::network::Lane;
use crate::network::peers::Peers;

/// The maximum number of queued messages per node.
const QUEUE_MESSAGES_MAX: usize = 4_096;
/// Their maximum total size.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// The target size of a batch. The last message may exceed it.
const CALL_BYTES: usize = 1 << 20;
/// How long a call may take before its messages are dropped.
const CALL_TIME_MAX: Duration = Duration::from_secs(5);

/// The queues, by node.
pub(super) struct Outboxes {
    peers: Peers,
    queues: Mutex<HashMap<u64, OutboxQueue>>,
    dropped: IntCounter,
}

/// A message and the permit for its share of the queue's capacity.
type QueuedMessage = (proto::PeerMessage, OwnedSemaphorePermit);

struct OutboxQueue {
    waiting: mpsc::Sender<QueuedMessage>,
    capacity: Arc<Semaphore>,
}

impl Outboxes {
    pub(super) fn new(peers: Peers, dropped: IntCounter) -> Self {
        Self { peers, queues: Mutex::default(), dropped }
    }

    pub(super) fn send(&self, to: u64, message: proto::PeerMessage) -> Result<(), MessageError> {
        let mut queues = self.queues.lock();
        // The task of a queue ends when its node is removed.
        queues.retain(|_, queue| !queue.waiting.is_closed());
        let queue = queues.entry(to).or_insert_with(|| {
            let (waiting, taken) = mpsc::channel(QUEUE_MESSAGES_MAX);
            tokio::spawn(deliver(to, taken, self.peers.clone(), self.dropped.clone()));
            OutboxQueue { waiting, capacity: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)) }
        });
        let permit = u32::try_from(message.body.len()).ok().and_then(|bytes| {
            let permit = queue.capacity.clone().try_acquire_many_owned(bytes);
            permit.ok()
        });
        let sent = permit.is_some_and(|permit| queue.waiting.try_send((message, permit)).is_ok());
        if !sent {
            self.dropped.inc();
            return Err(MessageError::Busy(to));
        }
        Ok(())
    }
}

async fn deliver(
    to: u64,
    mut waiting: mpsc::Receiver<QueuedMessage>,
    peers: Peers,
    dropped: IntCounter,
) {
    while let Some((first, permit)) = waiting.recv().await {
        let (mut bytes, mut messages, mut permits) = (first.body.len(), vec![first], vec![permit]);
        while bytes < CALL_BYTES
            && let Ok((next, permit)) = waiting.try_recv()
        {
            bytes += next.body.len();
            messages.push(next);
            permits.push(permit);
        }
        let Some(mut client) = peers.client(to, Lane::Messages) else { return };
        let count = messages.len() as u64;
        let request = proto::TellRequest { target: Some(peers.target(to)), messages };
        if !matches!(timeout(CALL_TIME_MAX, client.tell(request)).await, Ok(Ok(_))) {
            dropped.inc_by(count);
        }
    }
}
