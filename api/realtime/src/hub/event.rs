//! Channel events. Each is created once and shared, with its encoded frames, by all members on a
//! node.

use std::sync::OnceLock;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Cached frames per event: text and binary for each protocol version.
const FRAMES: usize = 4;

/// Identifies a channel. Private and public channels with the same name are distinct.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChannelId {
    /// Its name, without `realtime:`.
    pub topic: String,
    /// Whether policies control access to the channel.
    pub private: bool,
}

/// Payload of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessagePayload {
    /// JSON text.
    Json(Bytes),
    /// Arbitrary bytes.
    Binary(Bytes),
}

impl MessagePayload {
    /// Its bytes.
    pub fn bytes(&self) -> &Bytes {
        match self {
            Self::Json(bytes) | Self::Binary(bytes) => bytes,
        }
    }
}

/// A message to a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelMessage {
    /// The event's name, chosen by the sender.
    pub event: String,
    /// The message payload.
    pub payload: MessagePayload,
    /// Its position in the log, if the topic is persistent.
    pub log_position: Option<MessagePosition>,
}

/// The position of a message in a persistent topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessagePosition {
    /// The id of the stored message.
    pub id: String,
    /// Messages of a topic have increasing revisions, the same on every node.
    pub revision: u64,
    /// Whether the message was sent before the member joined.
    pub replayed: bool,
}

/// An event in a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelEventKind {
    /// A broadcast from a client or the database.
    Broadcast(ChannelMessage),
    /// The payload of `presence_state`: all present members.
    PresenceState(Bytes),
    /// The payload of `presence_diff`: the members that joined and left.
    PresenceDiff(Bytes),
    /// The number of messages dropped because the member read too slowly.
    Missed(u64),
    /// All persistent messages up to this revision precede this event.
    CaughtUp(u64),
}

/// An event of a channel.
#[derive(Debug)]
pub struct ChannelEvent {
    /// The channel that the event belongs to.
    pub channel: ChannelId,
    /// What happened.
    pub event: ChannelEventKind,
    frames: [OnceLock<Bytes>; FRAMES],
}

impl ChannelEvent {
    pub(super) fn new(channel: ChannelId, event: ChannelEventKind) -> Self {
        Self { channel, event, frames: Default::default() }
    }

    /// Returns the frame in format `form`, encoding it on first use. The caller defines the
    /// formats, from 0 to 3.
    pub fn frame(&self, form: usize, encode: impl FnOnce(&Self) -> Bytes) -> Bytes {
        match self.frames.get(form) {
            Some(frame) => frame.get_or_init(|| encode(self)).clone(),
            None => encode(self),
        }
    }

    /// Approximate memory use.
    pub(super) fn bytes(&self) -> usize {
        let payload = match &self.event {
            ChannelEventKind::Broadcast(broadcast) => broadcast.payload.bytes().len(),
            ChannelEventKind::PresenceState(payload) | ChannelEventKind::PresenceDiff(payload) => {
                payload.len()
            }
            ChannelEventKind::Missed(_) | ChannelEventKind::CaughtUp(_) => 0,
        };
        // Most events hold one frame in addition to the payload.
        2 * payload + 256
    }
}
