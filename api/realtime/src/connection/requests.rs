//! Handles client messages: leave, broadcast, presence and token refresh.

use serde_json::Value;

use super::WebSocketConnection;
use crate::broadcast::not_kept;
use crate::channel::{JoinedChannel, reason};
use crate::frame::{ClientMessage, MessageBody, quoted};
use crate::join;
use crate::rights::MessageKind;
use crate::socket::SocketClose;
use aerodb_api_http::error::{Code, Problem};

impl WebSocketConnection {
    /// Dispatches a client message.
    pub(super) async fn dispatch_message(
        &mut self,
        received: ClientMessage,
    ) -> Result<(), SocketClose> {
        if let MessageBody::Malformed(problem) = &received.payload {
            let problem = problem.clone();
            return self.reply_with_error(&received, &problem).await;
        }
        if received.topic == "phoenix" {
            return match received.event.as_str() {
                "heartbeat" => {
                    // A node that is cut off from its cluster responds, but receives no changes.
                    let is_ready = self.open.connections.state().is_ready();
                    self.reply(&received, if is_ready { "{}" } else { r#"{"ready":false}"# }).await
                }
                _ => {
                    self.reply_with_error(&received, "the `phoenix` topic accepts only heartbeats")
                        .await
                }
            };
        }
        if received.event == "phx_join" {
            return Box::pin(join::join(self, received)).await;
        }
        let named = self.channels.iter().position(|channel| channel.topic == received.topic);
        // Some clients corrupt non-ASCII topics in binary frames, so also match on the join
        // reference.
        let joined = |channel: &JoinedChannel| {
            received.join_ref.is_some() && channel.join_ref == received.join_ref
        };
        let Some(at) = named.or_else(|| self.channels.iter().position(joined)) else {
            return match received.event.as_str() {
                // The client has already left.
                "phx_leave" => self.reply(&received, "{}").await,
                _ => {
                    self.reply_with_error(&received, "unmatched topic: join the channel first")
                        .await
                }
            };
        };
        match received.event.as_str() {
            // The message belongs to an earlier join.
            "phx_leave" if received.join_ref.is_some() && !joined(&self.channels[at]) => {
                self.reply(&received, "{}").await
            }
            "phx_leave" => {
                let channel = self.channels.swap_remove(at);
                self.open.entry.leave(&channel.topic);
                let (topic, join_ref) = (channel.topic.clone(), channel.join_ref.clone());
                drop(channel);
                self.reply(&received, "{}").await?;
                self.send(join_ref.as_deref(), join_ref.as_deref(), &topic, "phx_close", &["{}"])
                    .await
            }
            "broadcast" => self.handle_broadcast(at, received).await,
            "presence" => self.handle_presence(at, received).await,
            "access_token" => Box::pin(self.renew_token(at, received)).await,
            other => {
                let problem = format!(
                    "unsupported channel event {other:?}: send custom events as a `broadcast`"
                );
                self.reply_with_error(&received, &problem).await
            }
        }
    }

    async fn handle_broadcast(
        &mut self,
        at: usize,
        mut received: ClientMessage,
    ) -> Result<(), SocketClose> {
        let MessageBody::Broadcast { event, payload, persists } =
            std::mem::replace(&mut received.payload, MessageBody::Json(Value::Null))
        else {
            return Ok(());
        };
        let channel = &self.channels[at];
        let acknowledges = channel.acknowledges;
        let sent = match channel.rights.check(&channel.id, Some(&event), MessageKind::Broadcast) {
            Ok(()) if persists && !channel.member.is_persistent() => {
                let reason = quoted(&reason(&not_kept(&channel.id.topic)));
                // Clients read the `error` field when a persistent send fails.
                let parts = [
                    r#"{"status":"error","response":{"reason":"#,
                    &reason,
                    r#","error":"#,
                    &reason,
                    "}}",
                ];
                return self.reply_with(&received, &parts).await;
            }
            Ok(()) => channel.member.broadcast(&event, payload).await,
            refused => refused,
        };
        match sent {
            Ok(()) if acknowledges => self.reply(&received, "{}").await,
            Ok(()) => Ok(()),
            Err(problem) => self.reply_with_error(&received, &reason(&problem)).await,
        }
    }

    async fn handle_presence(
        &mut self,
        at: usize,
        received: ClientMessage,
    ) -> Result<(), SocketClose> {
        let MessageBody::Json(payload) = &received.payload else { return Ok(()) };
        let channel = &self.channels[at];
        let event = payload["event"].as_str().unwrap_or_default().to_ascii_lowercase();
        let done = match event.as_str() {
            "track" => {
                let shown = payload["payload"].as_object().cloned().unwrap_or_default();
                let allowed = channel.rights.check(&channel.id, None, MessageKind::Presence);
                allowed.and_then(|()| channel.member.track(&channel.presence_key, shown))
            }
            "untrack" => {
                channel.member.untrack();
                Ok(())
            }
            _ => Err(Problem::new(
                Code::BadRequest,
                "invalid presence event: expected `track` or `untrack`",
            )),
        };
        match done {
            Ok(()) => self.reply(&received, "{}").await,
            Err(problem) => self.reply_with_error(&received, &reason(&problem)).await,
        }
    }

    /// Switches a channel to a refreshed access token.
    async fn renew_token(&mut self, at: usize, received: ClientMessage) -> Result<(), SocketClose> {
        let MessageBody::Json(payload) = &received.payload else { return Ok(()) };
        // Without a token, the channel is unchanged.
        let Some(token) = payload["access_token"].as_str() else { return Ok(()) };
        let caller = join::caller(self.open.connections.state(), Some(token)).await;
        match caller {
            Ok(caller) => {
                self.reauthorize_channel(at, Ok(caller)).await?;
                self.reply(&received, "{}").await
            }
            // The token cannot be verified without a leader, so leave the channel unchanged.
            Err(problem) if problem.code().status() == 503 => {
                self.reply_with_error(&received, &reason(&problem)).await
            }
            Err(problem) => self.reauthorize_channel(at, Err(problem)).await,
        }
    }
}
