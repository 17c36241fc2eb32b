//! Queues of received messages, one per topic.

use std::collections::HashMap;
use std::sync::Arc;

use aerodb_proto as proto;
use bytes::Bytes;
use parking_lot::RwLock;
use prometheus::IntCounter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tonic::Status;

use super::MESSAGE_BYTES_MAX;

/// The maximum number of queued messages per topic.
const INBOX_MESSAGES_MAX: usize = 4_096;
/// Their maximum total size, including messages that the service is processing.
const INBOX_BYTES_MAX: usize = 64 << 20;

/// A message from a node.
#[derive(Debug)]
pub struct Message {
    /// The sender's node ID.
    pub from: u64,
    /// The message's content.
    pub body: Bytes,
    /// The response channel, if the sender expects a response.
    answer: Option<oneshot::Sender<Bytes>>,
    _permit: OwnedSemaphorePermit,
}

impl Message {
    /// Sends a response. Does nothing if the sender is not waiting for one.
    pub fn answer(self, body: impl Into<Bytes>) {
        if let Some(answer) = self.answer {
            let _ = answer.send(body.into());
        }
    }

    /// Whether the sender is waiting for a response.
    pub fn expects_response(&self) -> bool {
        self.answer.as_ref().is_some_and(|answer| !answer.is_closed())
    }
}

/// The messages of one topic, in order of arrival.
#[derive(Debug)]
pub struct Inbox {
    messages: mpsc::Receiver<Message>,
}

impl Inbox {
    /// The next message. `None` once another inbox has taken the topic over.
    pub async fn next(&mut self) -> Option<Message> {
        self.messages.recv().await
    }

    /// The next message, if one is queued.
    pub fn try_next(&mut self) -> Option<Message> {
        self.messages.try_recv().ok()
    }
}

/// The inboxes, by topic.
pub(super) struct Inboxes {
    open: RwLock<HashMap<String, InboxSender>>,
    dropped: IntCounter,
}

struct InboxSender {
    messages: mpsc::Sender<Message>,
    capacity: Arc<Semaphore>,
}

impl Inboxes {
    pub(super) fn new(dropped: IntCounter) -> Self {
        Self { open: RwLock::default(), dropped }
    }

    pub(super) fn open(&self, topic: &str) -> Inbox {
        let (sender, messages) = mpsc::channel(INBOX_MESSAGES_MAX);
        let slot =
            InboxSender { messages: sender, capacity: Arc::new(Semaphore::new(INBOX_BYTES_MAX)) };
        self.open.write().insert(topic.to_owned(), slot);
        Inbox { messages }
    }

    /// Delivers a message to its service, unless the inbox is full.
    pub(super) fn deliver(&self, from: u64, message: proto::PeerMessage) -> Result<(), Status> {
        self.put(from, message, None).inspect_err(|_| self.dropped.inc())
    }

    /// Delivers a request to its service and waits for the response. Drop the future to cancel.
    pub(super) async fn ask(
        &self,
        from: u64,
        message: proto::PeerMessage,
    ) -> Result<Bytes, Status> {
        let (answer, answered) = oneshot::channel();
        self.put(from, message, Some(answer))?;
        let answer = answered.await.map_err(|_| {
            Status::aborted("the receiving service dropped the request without responding")
        })?;
        if answer.len() > MESSAGE_BYTES_MAX {
            Err(Status::aborted("the response is too large"))
        } else {
            Ok(answer)
        }
    }

    fn put(
        &self,
        from: u64,
        message: proto::PeerMessage,
        answer: Option<oneshot::Sender<Bytes>>,
    ) -> Result<(), Status> {
        let open = self.open.read();
        let unserved = || Status::not_found("no service handles this message type");
        let slot = open.get(&message.topic).ok_or_else(unserved)?;
        let busy = || Status::resource_exhausted("too many messages are queued");
        let bytes = u32::try_from(message.body.len()).map_err(|_| busy())?;
        let permit = slot.capacity.clone().try_acquire_many_owned(bytes).map_err(|_| busy())?;
        let message = Message { from, body: message.body, answer, _permit: permit };
        slot.messages.try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => busy(),
            mpsc::error::TrySendError::Closed(_) => unserved(),
        })
    }
}
