//! Phoenix Channels messages: JSON arrays in protocol version 2.0.0, JSON objects in 1.0.0, and
//! binary frames for broadcasts.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::hub::MessagePayload;

/// Kinds of binary frames.
const PUSH: u8 = 0;
const BROADCAST_PUSH: u8 = 3;
const BROADCAST: u8 = 4;
/// Payload encodings in binary frames.
const BINARY: u8 = 0;
const JSON: u8 = 1;

/// A client's protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProtocolVersion {
    /// 1.0.0: messages are objects.
    One,
    /// 2.0.0: messages are arrays, or binary.
    Two,
}

/// A message from a client.
#[derive(Debug, PartialEq)]
pub(super) struct ClientMessage {
    /// The reference of the join that it belongs to.
    pub(super) join_ref: Option<String>,
    /// The reference for the reply. Without it, no reply is expected.
    pub(super) reference: Option<String>,
    pub(super) topic: String,
    pub(super) event: String,
    pub(super) payload: MessageBody,
}

/// Content of a client's message.
#[derive(Debug, PartialEq)]
pub(super) enum MessageBody {
    Json(Value),
    /// A message to the channel.
    Broadcast {
        event: String,
        payload: MessagePayload,
        /// Whether the client requests persistence.
        persists: bool,
    },
    /// An invalid payload, with the reason.
    Malformed(String),
}

/// A message reference: a string or, from some clients, a number.
#[derive(Deserialize)]
#[serde(untagged)]
enum MessageReference {
    Text(String),
    Number(u64),
}

impl MessageReference {
    fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            Self::Number(number) => number.to_string(),
        }
    }
}

#[derive(Deserialize)]
struct ObjectFrame<'a> {
    #[serde(default)]
    join_ref: Option<MessageReference>,
    #[serde(default, rename = "ref")]
    reference: Option<MessageReference>,
    topic: String,
    event: String,
    #[serde(borrow, default)]
    payload: Option<&'a RawValue>,
}

type ArrayFrame<'a> =
    (Option<MessageReference>, Option<MessageReference>, String, String, &'a RawValue);

/// The payload of a broadcast. The message's own payload is passed on unchanged.
#[derive(Deserialize)]
struct BroadcastPayload<'a> {
    event: String,
    /// `true`, or a retention period.
    #[serde(default)]
    persist: Value,
    #[serde(borrow, default)]
    payload: Option<&'a RawValue>,
}

impl ClientMessage {
    /// Parses a text frame.
    pub(super) fn from_text(version: ProtocolVersion, text: &str) -> Result<Self, String> {
        let object = match version {
            ProtocolVersion::One => serde_json::from_str::<ObjectFrame<'_>>(text),
            ProtocolVersion::Two => serde_json::from_str::<ArrayFrame<'_>>(text).map(
                |(join_ref, reference, topic, event, payload)| ObjectFrame {
                    join_ref,
                    reference,
                    topic,
                    event,
                    payload: Some(payload),
                },
            ),
        };
        let ObjectFrame { join_ref, reference, topic, event, payload } =
            object.map_err(|error| match version {
                ProtocolVersion::One => {
                    format!(
                        "invalid message: expected an object with topic, event, payload and \
                         ref: {error}"
                    )
                }
                ProtocolVersion::Two => {
                    format!(
                        "invalid message: expected an array [join_ref, ref, topic, event, \
                         payload]: {error}"
                    )
                }
            })?;
        let payload = payload.map_or("{}", RawValue::get);
        let payload = match event.as_str() {
            "broadcast" => match serde_json::from_str::<BroadcastPayload<'_>>(payload) {
                Ok(BroadcastPayload { event, payload, persist }) => {
                    let text = payload.map_or("{}", RawValue::get);
                    MessageBody::Broadcast {
                        event,
                        payload: MessagePayload::Json(Bytes::copy_from_slice(text.as_bytes())),
                        persists: wants_to_persist(&persist),
                    }
                }
                Err(error) => MessageBody::Malformed(format!(
                    "invalid broadcast: expected an `event` and a `payload`: {error}"
                )),
            },
            _ => match serde_json::from_str(payload) {
                Ok(payload) => MessageBody::Json(payload),
                Err(error) => MessageBody::Malformed(format!("invalid payload: {error}")),
            },
        };
        let text = |reference: Option<MessageReference>| reference.map(MessageReference::into_text);
        Ok(Self { join_ref: text(join_ref), reference: text(reference), topic, event, payload })
    }

    /// Parses a binary frame. Its header has a one-byte length for each name.
    pub(super) fn from_binary(frame: &Bytes) -> Result<Self, String> {
        let (&kind, _) = frame.split_first().ok_or("the binary message is empty")?;
        let lengths = match kind {
            PUSH => 1..5,
            BROADCAST_PUSH => 1..6,
            _ => {
                return Err(format!(
                    "unsupported binary message kind {kind}: expected {PUSH} or {BROADCAST_PUSH}"
                ));
            }
        };
        // In a broadcast, an encoding byte follows the lengths.
        let mut at = if kind == BROADCAST_PUSH { lengths.end + 1 } else { lengths.end };
        let encoding =
            if kind == BROADCAST_PUSH { frame.get(lengths.end).copied() } else { Some(BINARY) };
        let short = || "the binary message is truncated".to_owned();
        let mut names = Vec::with_capacity(5);
        for length in frame.get(lengths).ok_or_else(short)? {
            let end = at + usize::from(*length);
            names.push(text(frame.get(at..end).ok_or_else(short)?));
            at = end;
        }
        let mut names = names.into_iter();
        let mut next = || names.next().unwrap_or_default();
        let (join_ref, reference, topic, event) = (next(), next(), next(), next());
        let meta: Value = serde_json::from_str(&next()).unwrap_or_default();
        let content = frame.slice(at..);
        let payload = match encoding {
            Some(JSON) => {
                serde_json::from_slice::<&RawValue>(&content)
                    .map_err(|error| format!("the payload is not valid JSON: {error}"))?;
                MessagePayload::Json(content)
            }
            _ => MessagePayload::Binary(content),
        };
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        Ok(Self {
            join_ref: given(join_ref),
            reference: given(reference),
            topic,
            event: "broadcast".to_owned(),
            payload: MessageBody::Broadcast {
                event,
                payload,
                persists: wants_to_persist(&meta["persist"]),
            },
        })
    }
}

/// Whether a message's `persist` value requests persistence.
pub(super) fn wants_to_persist(persist: &Value) -> bool {
    !matches!(persist, Value::Null | Value::Bool(false))
}

/// Decodes a name in a binary frame. Some clients write one byte per character, so fall back to
/// Latin-1.
fn text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().map(|byte| char::from(*byte)).collect(),
    }
}

/// A message to a client. `payload` is JSON.
pub(super) struct ServerMessage<'a> {
    pub(super) join_ref: Option<&'a str>,
    pub(super) reference: Option<&'a str>,
    pub(super) topic: &'a str,
    pub(super) event: &'a str,
    pub(super) payload: &'a [&'a str],
}

impl ServerMessage<'_> {
    /// Encodes the message as a text frame.
    pub(super) fn encode(&self, version: ProtocolVersion) -> String {
        let length =
            self.payload.iter().map(|part| part.len()).sum::<usize>() + self.topic.len() + 96;
        let mut out = String::with_capacity(length);
        let names = match version {
            ProtocolVersion::One => [
                r#"{"join_ref":"#,
                r#","ref":"#,
                r#","topic":"#,
                r#","event":"#,
                r#","payload":"#,
                "}",
            ],
            ProtocolVersion::Two => ["[", ",", ",", ",", ",", "]"],
        };
        for (name, value) in
            names.iter().zip([self.join_ref, self.reference, Some(self.topic), Some(self.event)])
        {
            out.push_str(name);
            match value {
                Some(value) => out.push_str(&quoted(value)),
                None => out.push_str("null"),
            }
        }
        out.push_str(names[4]);
        self.payload.iter().for_each(|part| out.push_str(part));
        out.push_str(names[5]);
        out
    }
}

/// Encodes `text` as a JSON string.
pub(super) fn quoted(text: &str) -> String {
    // Serializing a string cannot fail.
    serde_json::to_string(text).unwrap_or_default()
}

/// Encodes a broadcast as a binary frame.
pub(super) fn binary_broadcast(topic: &str, event: &str, meta: &str, payload: &[u8]) -> Bytes {
    // Names longer than 255 bytes were rejected earlier.
    let length = |name: &str| u8::try_from(name.len()).unwrap_or(u8::MAX);
    let mut frame = vec![BROADCAST, length(topic), length(event), length(meta), BINARY];
    for part in [topic.as_bytes(), event.as_bytes(), meta.as_bytes(), payload] {
        frame.extend_from_slice(part);
    }
    frame.into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn messages_are_read_in_each_version() {
        let expected = |payload| ClientMessage {
            join_ref: Some("1".into()),
            reference: Some("2".into()),
            topic: "realtime:room".into(),
            event: "phx_leave".into(),
            payload,
        };
        let two = r#"["1","2","realtime:room","phx_leave",{"a":1}]"#;
        let one = r#"{"join_ref":"1","ref":2,"topic":"realtime:room","event":"phx_leave","payload":{"a":1}}"#;
        assert_eq!(
            ClientMessage::from_text(ProtocolVersion::Two, two).unwrap(),
            expected(MessageBody::Json(json!({"a": 1})))
        );
        assert_eq!(
            ClientMessage::from_text(ProtocolVersion::One, one).unwrap(),
            expected(MessageBody::Json(json!({"a": 1})))
        );
        for (version, bad) in [
            (ProtocolVersion::Two, one),
            (ProtocolVersion::One, "x"),
            (ProtocolVersion::Two, "x"),
            (ProtocolVersion::Two, "[1]"),
        ] {
            assert!(ClientMessage::from_text(version, bad).is_err(), "{bad}");
        }
        // Numbers keep their original formatting.
        let text = r#"[null,null,"realtime:room","broadcast",{"type":"broadcast","event":"e","payload":{"n":1.50}}]"#;
        let payload = MessagePayload::Json(Bytes::from_static(br#"{"n":1.50}"#));
        let broadcast = MessageBody::Broadcast { event: "e".into(), payload, persists: false };
        assert_eq!(
            ClientMessage::from_text(ProtocolVersion::Two, text).unwrap().payload,
            broadcast
        );
    }

    #[test]
    fn binary_messages_are_read() {
        let json = Bytes::from_static(b"\x03\x01\x01\x0e\x02\x00\x0168realtime:room1e1{\"x\":1}");
        let read = ClientMessage::from_binary(&json).unwrap();
        assert_eq!((read.join_ref.as_deref(), read.reference.as_deref()), (Some("6"), Some("8")));
        assert_eq!((&*read.topic, &*read.event), ("realtime:room1", "broadcast"));
        let payload = MessagePayload::Json(Bytes::from_static(b"{\"x\":1}"));
        assert_eq!(
            read.payload,
            MessageBody::Broadcast { event: "e1".into(), payload, persists: false }
        );
        let kept = b"\x03\x00\x00\x01\x01\x10\x01te{\"persist\":true}1";
        let kept = ClientMessage::from_binary(&Bytes::from_static(kept)).unwrap();
        assert!(matches!(kept.payload, MessageBody::Broadcast { persists: true, .. }));
        let plain =
            ClientMessage::from_binary(&Bytes::from_static(b"\x00\x01\x01\x01\x0212tev\x01\x02"))
                .unwrap();
        let payload = MessagePayload::Binary(Bytes::from_static(b"\x01\x02"));
        assert_eq!(
            (&*plain.topic, plain.payload),
            ("t", MessageBody::Broadcast { event: "ev".into(), payload, persists: false })
        );
        // `é` from a client that writes one byte per character.
        let latin =
            ClientMessage::from_binary(&Bytes::from_static(b"\x03\x00\x00\x01\x01\x00\x00\xe9e"))
                .unwrap();
        assert_eq!(latin.topic, "é");
        for bad in [
            &b""[..],
            b"\x07",
            b"\x03\x01",
            b"\x03\xff\x01\x01\x01\x00\x01abc",
            b"\x03\x00\x00\x01\x01\x00\x01te{",
        ] {
            assert!(ClientMessage::from_binary(&Bytes::from_static(bad)).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn messages_are_written_in_each_version() {
        let sent = ServerMessage {
            join_ref: None,
            reference: Some("2"),
            topic: "a\"b",
            event: "e",
            payload: &[r#"{"ids":"#, "1", "}"],
        };
        assert_eq!(sent.encode(ProtocolVersion::Two), r#"[null,"2","a\"b","e",{"ids":1}]"#);
        let expected =
            r#"{"join_ref":null,"ref":"2","topic":"a\"b","event":"e","payload":{"ids":1}}"#;
        assert_eq!(sent.encode(ProtocolVersion::One), expected);
        assert_eq!(binary_broadcast("t", "ev", "", b"\x09")[..], *b"\x04\x01\x02\x00\x00tev\x09");
    }
}
