//! A WebSocket that uses little memory while idle. It closes on a heartbeat timeout, even while
//! blocked on a write.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, Interval, Sleep, interval_at, sleep_until, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::frame::{CloseFrame, Frame};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::limits::{
    CLOSE_TIME_MAX, MESSAGE_BYTES_MAX, PART_BYTES_MAX, READ_AHEAD_BYTES, READ_BYTES, SILENCE_MAX,
    STALL_MAX, WRITE_BYTES,
};
use aerodb_api_http::budget::{
    BacklogHold, BacklogItem, MessageReservation, MeteredSocket, SocketBacklog,
};
use aerodb_api_http::upgrade::UpgradedConnection;

/// A client's WebSocket.
pub(super) struct RealtimeSocket<S = MeteredSocket<UpgradedConnection>> {
    stream: WebSocketStream<S>,
    /// When the client last sent something.
    last_received: Instant,
    /// Messages received while a write was blocked.
    read_ahead: VecDeque<(SocketMessage, Option<BacklogHold>)>,
    /// The memory reservation for a partially received message.
    incomplete: Option<MessageReservation>,
    backlog: Option<SocketBacklog>,
}

/// A message from a client.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SocketMessage {
    Text(Bytes),
    Binary(Bytes),
    /// A control frame, which counts as activity.
    Ping,
}

impl SocketMessage {
    fn payload(&self) -> &[u8] {
        match self {
            Self::Text(bytes) | Self::Binary(bytes) => bytes,
            Self::Ping => &[],
        }
    }

    /// Its memory. The overhead bounds the number of empty messages.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.payload().len()
    }
}

/// How a connection ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SocketClose {
    /// The client has disconnected or is unreachable.
    Gone,
    /// The server closes the connection with this code and reason.
    Closed(u16, &'static str),
}

impl SocketClose {
    /// The heartbeat timed out.
    pub(super) const SILENT: Self = Self::Closed(1001, "heartbeat timed out");
    /// The client does not read while the backlog budget is full.
    const STALLED: Self = Self::Closed(1013, "the client reads too slowly: reconnect later");
}

impl From<Error> for SocketClose {
    fn from(error: Error) -> Self {
        match error {
            Error::Capacity(_) => Self::Closed(1009, "the message is too large"),
            Error::Io(error) if error.kind() == std::io::ErrorKind::OutOfMemory => {
                Self::Closed(1013, "not enough memory for this message: retry later")
            }
            Error::Protocol(_) | Error::Utf8(_) => Self::Closed(1002, "invalid WebSocket frame"),
            _ => Self::Gone,
        }
    }
}

/// Bytes of a client's control frame before its payload.
const CONTROL_HEADER_BYTES: usize = 6;

impl RealtimeSocket {
    /// A socket whose incomplete messages count against `message`.
    pub(super) async fn metered(
        connection: UpgradedConnection,
        message: MessageReservation,
        backlog: SocketBacklog,
    ) -> Self {
        let socket = Self::new(MeteredSocket::new(connection, message.clone())).await;
        Self { incomplete: Some(message), backlog: Some(backlog), ..socket }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> RealtimeSocket<S> {
    pub(super) async fn new(connection: S) -> Self {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BYTES)
            .write_buffer_size(WRITE_BYTES)
            .max_message_size(Some(MESSAGE_BYTES_MAX))
            .max_frame_size(Some(MESSAGE_BYTES_MAX));
        let stream = WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await;
        Self {
            stream,
            last_received: Instant::now(),
            read_ahead: VecDeque::new(),
            incomplete: None,
            backlog: None,
        }
    }

    /// The current heartbeat deadline.
    pub(super) fn silent_until(&self) -> Instant {
        self.last_received + SILENCE_MAX
    }

    /// Returns the next message. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<SocketMessage, SocketClose> {
        match self.read_ahead.pop_front() {
            Some((message, _)) => Ok(message),
            None => poll_fn(|context| self.poll_read(context)).await,
        }
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<SocketMessage, SocketClose>> {
        self.stream.poll_next_unpin(context).map(|received| {
            self.last_received = Instant::now();
            if let (Some(incomplete), Some(Ok(message))) = (&self.incomplete, &received) {
                if message.is_ping() || message.is_pong() {
                    incomplete.complete_frame(CONTROL_HEADER_BYTES + message.len());
                } else {
                    incomplete.complete_message();
                }
            }
            match received {
                Some(Ok(Message::Text(text))) => Ok(SocketMessage::Text(text.into())),
                Some(Ok(Message::Binary(bytes))) => Ok(SocketMessage::Binary(bytes)),
                Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {
                    Ok(SocketMessage::Ping)
                }
                Some(Ok(Message::Close(_))) | None => Err(SocketClose::Gone),
                Some(Err(error)) => Err(error.into()),
            }
        })
    }

    /// Buffers a text message, which must be UTF-8. It is sent by the next [`Self::flush`] at the
    /// latest.
    pub(super) async fn text(&mut self, text: Bytes) -> Result<(), SocketClose> {
        self.send(Data::Text, text).await
    }

    /// Buffers a binary message. It is sent by the next [`Self::flush`] at the latest.
    pub(super) async fn binary(&mut self, bytes: Bytes) -> Result<(), SocketClose> {
        self.send(Data::Binary, bytes).await
    }

    /// Fragments large messages, because the library never shrinks its frame buffer.
    async fn send(&mut self, kind: Data, mut rest: Bytes) -> Result<(), SocketClose> {
        let mut kind = kind;
        loop {
            let part = rest.split_to(rest.len().min(PART_BYTES_MAX));
            let frame = Frame::message(part, OpCode::Data(kind), rest.is_empty());
            self.complete_write(|stream, context| stream.poll_ready_unpin(context)).await?;
            self.stream.start_send_unpin(Message::Frame(frame))?;
            if rest.is_empty() {
                return Ok(());
            }
            kind = Data::Continue;
        }
    }

    pub(super) async fn flush(&mut self) -> Result<(), SocketClose> {
        self.complete_write(|stream, context| stream.poll_flush_unpin(context)).await
    }

    /// Polls `write` to completion. While it is blocked, incoming messages are still read, so that
    /// a slow client stays connected and only an inactive one times out.
    async fn complete_write(
        &mut self,
        mut write: impl FnMut(&mut WebSocketStream<S>, &mut Context<'_>) -> Poll<Result<(), Error>>,
    ) -> Result<(), SocketClose> {
        // Most writes complete immediately and need no timer.
        let mut silence: Option<Pin<Box<Sleep>>> = None;
        let mut stall: Option<Interval> = None;
        poll_fn(|context| {
            if let Poll::Ready(written) = write(&mut self.stream, context) {
                return Poll::Ready(written.map_err(SocketClose::from));
            }
            while self.read_ahead.iter().map(|(message, _)| message.bytes()).sum::<usize>()
                < READ_AHEAD_BYTES
                && let Poll::Ready(received) = self.poll_read(context)
            {
                match received {
                    Ok(SocketMessage::Ping) => {}
                    Ok(message) => self.keep_read_ahead(message)?,
                    Err(ended) => return Poll::Ready(Err(ended)),
                }
            }
            if let Some(backlog) = &self.backlog {
                let stall =
                    stall.get_or_insert_with(|| interval_at(Instant::now() + STALL_MAX, STALL_MAX));
                while stall.poll_tick(context).is_ready() {
                    if backlog.is_blocking_others() {
                        backlog.count_cutoff();
                        return Poll::Ready(Err(SocketClose::STALLED));
                    }
                }
            }
            let until = self.silent_until();
            let silence = silence.get_or_insert_with(|| Box::pin(sleep_until(until)));
            if silence.deadline() != until {
                silence.as_mut().reset(until);
            }
            silence.as_mut().poll(context).map(|()| Err(SocketClose::SILENT))
        })
        .await
    }

    /// Keeps a message that arrived during a blocked write. A large one counts as backlog.
    fn keep_read_ahead(&mut self, message: SocketMessage) -> Result<(), SocketClose> {
        let backlog = self.backlog.as_ref().filter(|_| message.bytes() > READ_AHEAD_BYTES);
        let item = BacklogItem::of(message.payload(), message.bytes());
        let hold = backlog.map(|backlog| backlog.try_hold(item).ok_or(SocketClose::STALLED));
        self.read_ahead.push_back((message, hold.transpose()?));
        Ok(())
    }

    /// Sends a close frame with `code` and waits briefly for the client's.
    pub(super) async fn close(mut self, code: u16, reason: &'static str) {
        let frame = CloseFrame { code: CloseCode::from(code), reason: reason.into() };
        let closing = async {
            self.stream.send(Message::Close(Some(frame))).await.ok()?;
            while let Some(Ok(_)) = self.stream.next().await {}
            Some(())
        };
        // If the client does not respond, drop the connection.
        let _ = timeout(CLOSE_TIME_MAX, closing).await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::DuplexStream;

    use super::*;

    /// The capacity of the test connection's buffer.
    const PIPE_BYTES: usize = 4 << 10;
    const HEARTBEAT: Duration = Duration::from_secs(30);

    async fn sockets() -> (RealtimeSocket<DuplexStream>, WebSocketStream<DuplexStream>) {
        let (server, client) = tokio::io::duplex(PIPE_BYTES);
        let client = WebSocketStream::from_raw_socket(client, Role::Client, None);
        tokio::join!(RealtimeSocket::new(server), client)
    }

    fn long_text() -> Bytes {
        Bytes::from(vec![b'x'; 100 * PIPE_BYTES])
    }

    #[tokio::test(start_paused = true)]
    async fn frozen_client_is_gone_after_the_time_for_a_heartbeat() {
        let (mut socket, client) = sockets().await;
        let begun = Instant::now();
        assert_eq!(socket.text(long_text()).await, Err(SocketClose::SILENT));
        assert_eq!(begun.elapsed().as_secs(), SILENCE_MAX.as_secs());
        drop(client);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_client_stays_while_it_sends_heartbeats() {
        let (mut socket, mut client) = sockets().await;
        let begun = Instant::now();
        let slow = async {
            for _ in 0..10 {
                tokio::time::sleep(HEARTBEAT).await;
                client.send(Message::text("heartbeat")).await.unwrap();
            }
            client.next().await.unwrap().unwrap()
        };
        let send = async {
            socket.text(long_text()).await?;
            socket.flush().await
        };
        let (sent, read) = tokio::join!(send, slow);
        assert_eq!((sent, read.into_data()), (Ok(()), long_text()));
        assert!(begun.elapsed() >= 10 * HEARTBEAT);
        for _ in 0..10 {
            let message = socket.next().await;
            assert_eq!(message, Ok(SocketMessage::Text(Bytes::from_static(b"heartbeat"))));
        }
    }
}
