//! Messages between the hubs of a cluster: a JSON header followed by the raw payload. Other
//! versions may add fields and kinds, so a node skips messages that it cannot decode.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::event::{ChannelId, MessagePayload};
use super::presence::{RosterPosition, RosterUpdate};

/// The topic of these messages between nodes.
pub(super) const TOPIC: &str = "realtime";

/// A message or request from another node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum HubMessage {
    /// A broadcast to a channel. Its payload follows the header.
    Broadcast { channel: ChannelId, event: String, binary: bool },
    /// Presence changes of the sender's members.
    Presence(RosterUpdate),
    /// A heartbeat, with the position up to which the sender has sent presence changes.
    Beat(RosterPosition),
    /// The sender is shutting down.
    Leaving,
    /// Requests the presence changes after this position. The response is a [`RosterUpdate`].
    PresenceSince(RosterPosition),
    /// Requests a response once the node has loaded the persistent topics at this revision.
    KnowTopics(u64),
    /// Runs an admin query. The response is JSON.
    Show(OperatorQuery),
    /// Performs an action on a connection. The response is `true` if the node has the connection.
    Reach(ConnectionAction),
}

/// An admin query that is sent to every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OperatorQuery {
    Connections,
    Channels,
    Stats,
}

/// An admin action on a connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ConnectionAction {
    pub(crate) connection: String,
    /// The message to send. `None` closes the connection.
    pub(crate) message: Option<DirectMessage>,
}

/// A message to one connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DirectMessage {
    /// The channel to send to. `None` means all joined channels.
    pub(crate) topic: Option<String>,
    pub(crate) event: String,
    pub(crate) payload: Value,
}

impl HubMessage {
    pub(super) fn encode(&self) -> Bytes {
        self.encode_with(&[])
    }

    /// Encodes the message followed by a payload.
    pub(super) fn encode_with(&self, payload: &[u8]) -> Bytes {
        // Serializing these types cannot fail.
        let head = serde_json::to_vec(self).unwrap_or_default();
        let mut out = BytesMut::with_capacity(4 + head.len() + payload.len());
        out.put_u32_le(u32::try_from(head.len()).unwrap_or(u32::MAX));
        out.put_slice(&head);
        out.put_slice(payload);
        out.freeze()
    }

    /// Decodes a message and its payload.
    pub(super) fn decode(mut message: Bytes) -> Option<(Self, Bytes)> {
        let length = message.first_chunk::<4>().map(|length| u32::from_le_bytes(*length))?;
        let end =
            usize::try_from(length).ok()?.checked_add(4).filter(|end| *end <= message.len())?;
        let payload = message.split_off(end);
        Some((serde_json::from_slice(&message[4..]).ok()?, payload))
    }
}

/// Wraps `payload` as binary or JSON.
pub(super) fn payload(binary: bool, payload: Bytes) -> MessagePayload {
    if binary { MessagePayload::Binary(payload) } else { MessagePayload::Json(payload) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hub_messages_survive_encoding_and_damage_is_refused() {
        let channel = ChannelId { topic: "röom \"1\"".into(), private: true };
        let told = HubMessage::Broadcast { channel, event: "e".into(), binary: true };
        let message = told.encode_with(&[0, 255, 7]);
        assert_eq!(
            HubMessage::decode(message.clone()),
            Some((told, Bytes::from_static(&[0, 255, 7])))
        );
        for length in 0..message.len() - 3 {
            assert_eq!(HubMessage::decode(message.slice(..length)), None);
        }
        // A message kind from a newer version.
        assert_eq!(HubMessage::decode(Bytes::from_static(b"\x09\0\0\0{\"new\":1}")), None);
    }
}
