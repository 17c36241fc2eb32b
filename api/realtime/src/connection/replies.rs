//! Sends messages to the client in its protocol version.

use std::sync::atomic::Ordering;

use super::WebSocketConnection;
use super::database_changes::COMPACTED;
use crate::frame::{ClientMessage, ServerMessage, quoted};
use crate::socket::SocketClose;

impl WebSocketConnection {
    /// Sends a `system` message about the channel.
    pub(crate) async fn send_system_message(
        &mut self,
        topic: &str,
        name: &str,
        extension: &str,
        message: Result<&str, &str>,
        revision: Option<u64>,
    ) -> Result<(), SocketClose> {
        let (status, text) = match message {
            Ok(text) => ("ok", text),
            Err(text) => ("error", text),
        };
        let mut payload = format!(
            r#"{{"status":"{status}","extension":"{extension}","channel":{},"message":{}"#,
            quoted(name),
            quoted(text),
        );
        if let Some(revision) = revision
            && let Some(channel) = self.channels.iter_mut().find(|it| it.topic == topic)
        {
            let position = channel.issue_position(self.open.connections.state(), revision);
            payload.push_str(&format!(r#","revision":{position}"#));
        }
        if text == COMPACTED {
            payload.push_str(r#","code":"compacted""#);
        }
        payload.push('}');
        self.send(None, None, topic, "system", &[&payload]).await
    }

    /// Sends a successful reply, if the message expects one.
    pub(crate) async fn reply(
        &mut self,
        to: &ClientMessage,
        response: &str,
    ) -> Result<(), SocketClose> {
        self.reply_with(to, &[r#"{"status":"ok","response":"#, response, "}"]).await
    }

    /// Sends an error reply. The socket stays open.
    pub(crate) async fn reply_with_error(
        &mut self,
        to: &ClientMessage,
        reason: &str,
    ) -> Result<(), SocketClose> {
        self.reply_with(to, &[r#"{"status":"error","response":{"reason":"#, &quoted(reason), "}}"])
            .await
    }

    pub(super) async fn reply_with(
        &mut self,
        to: &ClientMessage,
        payload: &[&str],
    ) -> Result<(), SocketClose> {
        let Some(reference) = to.reference.as_deref() else { return Ok(()) };
        self.send(to.join_ref.as_deref(), Some(reference), &to.topic, "phx_reply", payload).await
    }

    pub(super) async fn send(
        &mut self,
        join_ref: Option<&str>,
        reference: Option<&str>,
        topic: &str,
        event: &str,
        payload: &[&str],
    ) -> Result<(), SocketClose> {
        let text =
            ServerMessage { join_ref, reference, topic, event, payload }.encode(self.version);
        self.count_sent_message();
        self.socket.text(text.into()).await
    }

    pub(super) fn count_sent_message(&self) {
        self.open.entry.sent.fetch_add(1, Ordering::Relaxed);
        self.open.connections.count(|metrics| metrics.sent.inc());
    }
}
