//! The task for one WebSocket, which handles client messages and forwards channel events.

mod channel_events;
mod commands;
pub(crate) mod database_changes;
mod replies;
mod requests;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::{Instant, sleep};

use super::changes::ChangeSubscription;
use super::channel::JoinedChannel;
use super::connections::ConnectionGuard;
use super::frame::{ClientMessage, ProtocolVersion, quoted};
use super::hub::{ChannelEvent, EventQueue, QueueSender, queue};
use super::limits::TICK;
use super::socket::{RealtimeSocket, SocketClose, SocketMessage};
use aerodb_api_core::caller::Caller;
use aerodb_api_http::budget::SocketBacklog;
use aerodb_api_http::error::Problem;
use aerodb_api_http::upgrade::CloseSignal;

/// A WebSocket and its channels.
pub(super) struct WebSocketConnection {
    pub(super) open: ConnectionGuard,
    socket: RealtimeSocket,
    version: ProtocolVersion,
    /// The caller that opened the connection.
    pub(super) caller: Caller,
    /// Set if the connection's key is invalid. Each channel then needs its own token.
    pub(super) refusal: Option<Problem>,
    pub(super) channels: Vec<JoinedChannel>,
    heard: EventQueue,
    pub(super) queue: QueueSender,
}

/// Next event of a connection.
enum ConnectionEvent {
    Received(Result<SocketMessage, SocketClose>),
    ChannelEvent(Option<Arc<ChannelEvent>>),
    /// Database changes or commands may be pending.
    Woken,
    Tick,
}

impl WebSocketConnection {
    pub(super) fn new(
        open: ConnectionGuard,
        socket: RealtimeSocket,
        backlog: SocketBacklog,
        version: ProtocolVersion,
        (caller, refusal): (Caller, Option<Problem>),
    ) -> Self {
        let (queue, heard) = queue(backlog);
        Self { open, socket, version, caller, refusal, channels: Vec::new(), heard, queue }
    }

    /// Serves the client until the connection closes.
    pub(super) async fn serve(mut self, mut closing: CloseSignal) {
        let ended = tokio::select! {
            ended = self.run() => ended,
            () = closing.wait() => SocketClose::Closed(1012, "node is shutting down: reconnect"),
        };
        // Leave channels first, so that other members are notified immediately.
        self.channels.clear();
        if let SocketClose::Closed(code, reason) = ended {
            self.socket.close(code, reason).await;
        }
    }

    async fn run(&mut self) -> SocketClose {
        // Reuse one timer, because creating one per iteration costs more than handling a short
        // message.
        let mut tick = pin!(sleep(TICK));
        loop {
            let next = tokio::select! {
                received = self.socket.next() => ConnectionEvent::Received(received),
                heard = self.heard.next() => ConnectionEvent::ChannelEvent(heard),
                () = self.open.entry.woken.notified() => ConnectionEvent::Woken,
                () = tick.as_mut() => ConnectionEvent::Tick,
            };
            // Boxed, so that idle connections do not hold memory for these futures.
            let done = match next {
                ConnectionEvent::Received(Ok(message)) => Box::pin(self.receive(message)).await,
                ConnectionEvent::Received(Err(ended)) => Err(ended),
                ConnectionEvent::ChannelEvent(heard) => {
                    Box::pin(self.send_channel_events(heard)).await
                }
                ConnectionEvent::Woken => Box::pin(self.process_pending()).await,
                ConnectionEvent::Tick => {
                    let ticked = Box::pin(self.tick()).await;
                    // Tick at the heartbeat deadline if it comes first, so that timeouts are
                    // punctual.
                    tick.as_mut().reset(self.socket.silent_until().min(Instant::now() + TICK));
                    ticked
                }
            };
            let done = match done {
                Ok(()) => self.socket.flush().await,
                ended => ended,
            };
            if let Err(ended) = done {
                return ended;
            }
        }
    }

    async fn receive(&mut self, message: SocketMessage) -> Result<(), SocketClose> {
        let received = match message {
            SocketMessage::Ping => return Ok(()),
            SocketMessage::Text(text) => match std::str::from_utf8(&text) {
                Ok(text) => ClientMessage::from_text(self.version, text),
                Err(error) => Err(error.to_string()),
            },
            SocketMessage::Binary(frame) => ClientMessage::from_binary(&frame),
        };
        self.open.entry.received.fetch_add(1, Ordering::Relaxed);
        self.open.connections.count(|metrics| metrics.received.inc());
        match received {
            Ok(received) => self.dispatch_message(received).await,
            Err(problem) => {
                let payload =
                    format!(r#"{{"status":"error","response":{{"reason":{}}}}}"#, quoted(&problem));
                self.send(None, None, "phoenix", "phx_reply", &[&payload]).await
            }
        }
    }

    /// Processes pending commands and database changes.
    async fn process_pending(&mut self) -> Result<(), SocketClose> {
        for order in self.open.entry.take_commands() {
            self.handle_command(order).await?;
        }
        for at in 0..self.channels.len() {
            self.send_changes(at).await?;
        }
        Ok(())
    }

    async fn tick(&mut self) -> Result<(), SocketClose> {
        if Instant::now() >= self.socket.silent_until() {
            return Err(SocketClose::SILENT);
        }
        for at in 0..self.channels.len() {
            let channel = &mut self.channels[at];
            channel.changes.iter_mut().for_each(ChangeSubscription::advance);
            if channel.progress.is_some() {
                channel.renew_position(self.open.connections.state().now_ms());
                channel.member.mark();
                self.report_progress(at).await?;
            }
        }
        Ok(())
    }
}
