//! Messages between nodes, for services that need more than the replicated state: realtime, files,
//! rate limits, log search. A message is opaque bytes under a topic; a topic belongs to one
//! service.
//!
//! ```ignore
//! let messages = handle.messages();
//! let mut inbox = messages.inbox("presence");              // once, when the service starts
//! messages.send(2, "presence", body)?;                     // to one node
//! messages.send_to_others("presence", body);               // to all other members
//! let answer = messages.ask(2, "presence", body, timeout).await?;
//! while let Some(message) = inbox.next().await {           // on the other side
//!     message.answer(bytes);                               // only what was asked needs an answer
//! }
//! ```
//!
//! - **At most once.** A message is silently lost if the receiver is down, slow or restarting. Data
//!   that must not be lost belongs in the log ([`Handle::write`]).
//! - **Ordered** between two nodes, for one-way messages. Requests (`ask`) may be reordered.
//! - **Bounded.** A message is limited to [`MESSAGE_BYTES_MAX`], and the queues on both sides are
//!   bounded. Beyond these limits, messages are dropped (`aerodb_messages_dropped_total`) and
//!   requests are rejected.
//! - A node can send messages and requests to itself.
//! - Messages use separate connections, served by the client threads, so they delay neither
//!   heartbeats nor writes.
//!
//! [`Handle::write`]: crate::Handle::write

mod inbox;
mod outbox;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use bytes::Bytes;
use futures::future::join_all;
use prometheus::IntCounter;
use tonic::{Code, Status};

use crate::network::peers::Peers;
use crate::network::{GROUP, Lane};

use inbox::Inboxes;
pub use inbox::{Inbox, Message};
use outbox::Outboxes;

/// The maximum size of a message or response.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Why a message was not sent or a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The cluster has no such member.
    #[error("node {0} is not a member of the cluster")]
    UnknownNode(u64),
    /// The message or response exceeds [`MESSAGE_BYTES_MAX`].
    #[error("the message exceeds the limit of {MESSAGE_BYTES_MAX} bytes")]
    TooLarge,
    /// The queue is full on the sender or the receiver.
    #[error("too many messages are queued for node {0}")]
    Busy(u64),
    /// No service on the node handles the topic: the node is still starting.
    #[error("node {0} does not support this message type")]
    NotServed(u64),
    /// The response timed out. The request may have been delivered.
    #[error("the request to node {0} timed out")]
    TimedOut(u64),
    /// The node is unreachable or dropped the request.
    #[error("the request to node {node} failed: {reason}")]
    Failed {
        /// The node's ID.
        node: u64,
        /// The cause of the failure.
        reason: String,
    },
}

/// Sends messages to other nodes and receives theirs. Cheap to clone.
#[derive(Clone)]
pub struct Messages {
    peers: Peers,
    inboxes: Arc<Inboxes>,
    outboxes: Arc<Outboxes>,
}

impl Messages {
    pub(crate) fn new(peers: Peers, dropped: IntCounter) -> Self {
        let outboxes = Arc::new(Outboxes::new(peers.clone(), dropped.clone()));
        Self { peers, inboxes: Arc::new(Inboxes::new(dropped)), outboxes }
    }

    /// Subscribes to `topic`. A later call for the same topic replaces the subscription.
    pub fn inbox(&self, topic: &str) -> Inbox {
        self.inboxes.open(topic)
    }

    /// The other members.
    pub fn others(&self) -> Vec<u64> {
        self.peers.others().into_keys().collect()
    }

    /// Sends `body` to one node. Returns at once; the message may still be lost.
    ///
    /// # Errors
    /// If the message is known to be lost.
    pub fn send(&self, to: u64, topic: &str, body: impl Into<Bytes>) -> Result<(), MessageError> {
        let message = build_message(topic, body.into())?;
        if to == self.peers.node_id() {
            return self.inboxes.deliver(to, message).map_err(|status| convert_status(to, &status));
        }
        if self.peers.is_member(to) {
            self.outboxes.send(to, message)
        } else {
            Err(MessageError::UnknownNode(to))
        }
    }

    /// Sends `body` to all other members, skipping those whose queue is full.
    ///
    /// # Errors
    /// If the message is too large.
    pub fn send_to_others(&self, topic: &str, body: impl Into<Bytes>) -> Result<(), MessageError> {
        let message = build_message(topic, body.into())?;
        for to in self.others() {
            // The outbox counts dropped messages.
            let _ = self.outboxes.send(to, message.clone());
        }
        Ok(())
    }

    /// Sends a request to one node and waits for its response.
    ///
    /// # Errors
    /// If no response arrives within `timeout`. The request may still have been delivered.
    pub async fn ask(
        &self,
        to: u64,
        topic: &str,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Bytes, MessageError> {
        let message = build_message(topic, body.into())?;
        let asking = async {
            if to == self.peers.node_id() {
                return self.inboxes.ask(to, message).await;
            }
            let client = self.peers.client(to, Lane::Messages);
            let mut client = client.ok_or_else(|| {
                Status::new(Code::OutOfRange, "the node is not a member of the cluster")
            })?;
            let request =
                proto::AskRequest { target: Some(self.peers.target(to)), message: Some(message) };
            client.ask(request).await.map(|answer| answer.into_inner().body)
        };
        match tokio::time::timeout(timeout, asking).await {
            Ok(answer) => answer.map_err(|status| convert_status(to, &status)),
            Err(_) => Err(MessageError::TimedOut(to)),
        }
    }

    /// Sends a request to all other members concurrently.
    pub async fn ask_others(
        &self,
        topic: &str,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> BTreeMap<u64, Result<Bytes, MessageError>> {
        let body = body.into();
        let asking = self.others().into_iter().map(|to| {
            let body = body.clone();
            async move { (to, self.ask(to, topic, body, timeout).await) }
        });
        join_all(asking).await.into_iter().collect()
    }

    /// Delivers one-way messages from another node.
    pub(crate) fn deliver(&self, from: u64, messages: Vec<proto::PeerMessage>) {
        for message in messages {
            // The sender expects no response.
            let _ = self.inboxes.deliver(from, message);
        }
    }

    /// Handles a request from another node.
    pub(crate) async fn handle_request(
        &self,
        from: u64,
        message: proto::PeerMessage,
    ) -> Result<proto::AskResponse, Status> {
        Ok(proto::AskResponse { group: GROUP, body: self.inboxes.ask(from, message).await? })
    }
}

fn build_message(topic: &str, body: Bytes) -> Result<proto::PeerMessage, MessageError> {
    if body.len() > MESSAGE_BYTES_MAX {
        Err(MessageError::TooLarge)
    } else {
        Ok(proto::PeerMessage { topic: topic.to_owned(), body })
    }
}

fn convert_status(node: u64, status: &Status) -> MessageError {
    match status.code() {
        Code::ResourceExhausted => MessageError::Busy(node),
        Code::NotFound => MessageError::NotServed(node),
        Code::OutOfRange => MessageError::UnknownNode(node),
        _ => MessageError::Failed { node, reason: status.message().to_owned() },
    }
}
