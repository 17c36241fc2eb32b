//! Exposes private parsers to the fuzz target. Not part of the public API.

use bytes::Bytes;

use super::config::JoinPayload;
use super::frame::{ClientMessage, MessageBody, ProtocolVersion, ServerMessage};
use super::hub::MessagePayload;

/// Parses a frame as binary and as text in each protocol version. For each successful parse,
/// returns the topic and the version 2.0.0 frame that would relay the message.
pub fn relay_frame(frame: &[u8]) -> Vec<(String, String)> {
    let texts = std::str::from_utf8(frame).into_iter().flat_map(|text| {
        [ProtocolVersion::One, ProtocolVersion::Two].map(|it| ClientMessage::from_text(it, text))
    });
    let messages = texts.chain([ClientMessage::from_binary(&Bytes::copy_from_slice(frame))]);
    messages.flatten().map(relay).collect()
}

fn relay(message: ClientMessage) -> (String, String) {
    let payload = match message.payload {
        MessageBody::Json(payload) => {
            if let Ok(join) = JoinPayload::read(payload.clone()) {
                drop((join.replay(), join.bindings()));
            }
            payload.to_string()
        }
        MessageBody::Broadcast { payload: MessagePayload::Json(json), .. } => {
            String::from_utf8_lossy(&json).into_owned()
        }
        MessageBody::Broadcast { .. } | MessageBody::Malformed(_) => "null".to_owned(),
    };
    let relayed = ServerMessage {
        join_ref: message.join_ref.as_deref(),
        reference: message.reference.as_deref(),
        topic: &message.topic,
        event: &message.event,
        payload: &[&payload],
    };
    let frame = relayed.encode(ProtocolVersion::Two);
    (message.topic, frame)
}
