//! Sends broadcast and presence events to the client.

use std::sync::Arc;

use bytes::Bytes;

use super::WebSocketConnection;
use crate::frame::{ProtocolVersion, ServerMessage, binary_broadcast, quoted};
use crate::hub::{ChannelEvent, ChannelEventKind, ChannelMessage, MessagePayload, MessagePosition};
use crate::limits::MESSAGES_TOGETHER_MAX;
use crate::rights::MessageKind;
use crate::socket::SocketClose;

impl WebSocketConnection {
    /// Sends a channel event and a batch of those queued after it.
    pub(super) async fn send_channel_events(
        &mut self,
        heard: Option<Arc<ChannelEvent>>,
    ) -> Result<(), SocketClose> {
        let mut next = heard;
        for _ in 0..MESSAGES_TOGETHER_MAX {
            let Some(heard) = next else { break };
            self.send_channel_event(&heard).await?;
            next = self.heard.try_next();
        }
        match next {
            Some(heard) => self.send_channel_event(&heard).await,
            None => Ok(()),
        }
    }

    async fn send_channel_event(&mut self, heard: &ChannelEvent) -> Result<(), SocketClose> {
        let Some(at) = self.channels.iter().position(|channel| channel.id == heard.channel) else {
            return Ok(());
        };
        let (version, channel) = (self.version, &self.channels[at]);
        let is_for_it = match &heard.event {
            ChannelEventKind::Broadcast(broadcast) => channel.rights.can_receive(
                &channel.id,
                Some(&broadcast.event),
                MessageKind::Broadcast,
            ),
            ChannelEventKind::PresenceState(_) | ChannelEventKind::PresenceDiff(_) => {
                channel.rights.can_receive(&channel.id, None, MessageKind::Presence)
            }
            ChannelEventKind::Missed(_) | ChannelEventKind::CaughtUp(_) => true,
        };
        if !is_for_it {
            return Ok(());
        }
        match &heard.event {
            ChannelEventKind::Broadcast(ChannelMessage {
                event,
                payload: MessagePayload::Binary(bytes),
                log_position: kept,
            }) => {
                // Version 1.0.0 has no binary messages.
                if version == ProtocolVersion::Two {
                    let topic = &self.channels[at].topic;
                    let meta = kept.as_ref().map(encode_position).unwrap_or_default();
                    let frame = heard.frame(2, |_| binary_broadcast(topic, event, &meta, bytes));
                    self.count_sent_message();
                    self.socket.binary(frame).await?;
                }
                Ok(())
            }
            ChannelEventKind::Missed(count) => {
                let problem = format!(
                    "{count} messages were dropped because the client is reading too slowly"
                );
                let (topic, name) = (self.channels[at].topic.clone(), heard.channel.topic.clone());
                self.send_system_message(&topic, &name, "broadcast", Err(&problem), None).await
            }
            ChannelEventKind::CaughtUp(revision) => {
                if let Some(progress) = &mut self.channels[at].progress {
                    progress.messages = Some(*revision);
                }
                self.report_progress(at).await
            }
            ChannelEventKind::Broadcast(_)
            | ChannelEventKind::PresenceState(_)
            | ChannelEventKind::PresenceDiff(_) => {
                let topic = &self.channels[at].topic;
                let form = if version == ProtocolVersion::One { 0 } else { 1 };
                let frame = heard.frame(form, |heard| encode(heard, topic, version));
                self.count_sent_message();
                self.socket.text(frame).await?;
                let channel = &self.channels[at];
                if channel.progress.is_some()
                    && matches!(&heard.event, ChannelEventKind::Broadcast(broadcast) if broadcast.log_position.is_some())
                {
                    // Queue a marker, so that progress is reported once the client has received all
                    // pending messages.
                    channel.member.mark();
                }
                Ok(())
            }
        }
    }
}

/// Encodes the frame of an event, which is identical for all members of the channel.
fn encode(heard: &ChannelEvent, topic: &str, version: ProtocolVersion) -> Bytes {
    let json = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let (event, payload) = match &heard.event {
        ChannelEventKind::PresenceState(state) => ("presence_state", json(state)),
        ChannelEventKind::PresenceDiff(diff) => ("presence_diff", json(diff)),
        ChannelEventKind::Broadcast(ChannelMessage { event, payload, log_position: kept }) => {
            let meta = kept
                .as_ref()
                .map(|kept| format!(r#","meta":{}"#, encode_position(kept)))
                .unwrap_or_default();
            let payload = json(payload.bytes());
            (
                "broadcast",
                format!(
                    r#"{{"type":"broadcast","event":{},"payload":{payload}{meta}}}"#,
                    quoted(event)
                ),
            )
        }
        ChannelEventKind::Missed(_) | ChannelEventKind::CaughtUp(_) => return Bytes::new(),
    };
    ServerMessage { join_ref: None, reference: None, topic, event, payload: &[&payload] }
        .encode(version)
        .into()
}

/// Serializes the position of a persistent message.
fn encode_position(kept: &MessagePosition) -> String {
    format!(
        r#"{{"id":{},"revision":{},"replayed":{}}}"#,
        quoted(&kept.id),
        kept.revision,
        kept.replayed
    )
}
