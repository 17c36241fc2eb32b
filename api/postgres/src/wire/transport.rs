//! Buffers the stream of a client, and splits it into messages. Reading and flushing are
//! cancel-safe.

use std::sync::Arc;
use std::time::Duration;

use aerodb_api_session::quota::{ByteQuota, QuotaLease};
use aerodb_sql::SqlError;
use aerodb_sql::value::wire::ByteReader;
use bytes::{Buf, BytesMut};
use pgwire::messages::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::errors::{ConnectionError, ConnectionResult, build_error, report_violation};
use super::messages::{HEADER_BYTES, LENGTH_BYTES, MessageFrame, reject_tag, tag};
use crate::limits::STARTUP_MESSAGE_BYTES_MAX;

/// The least free space for a read.
const READ_BYTES: usize = 4 << 10;
/// Buffers up to this size are kept, and do not count against the connection's memory.
const BUFFER_BYTES: usize = 32 << 10;
/// The protocol's lengths are signed.
const LENGTH_MAX: usize = i32::MAX as usize;
/// How long a closing connection tries to deliver its last error.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> ByteStream for S {}

/// A message that does not fit into the connection's memory. It is read and discarded, so that the
/// connection can continue with the next one.
struct RefusedMessage {
    tag: u8,
    unread_bytes: usize,
    error: SqlError,
}

pub(crate) struct ClientTransport {
    stream: Box<dyn ByteStream>,
    input: BytesMut,
    output: BytesMut,
    /// Set once the client is authenticated, which allows large messages.
    memory: Option<Arc<ByteQuota>>,
    /// The memory of the large message that is being read or handled.
    message_lease: Option<QuotaLease>,
    /// The message that is being discarded.
    refused: Option<RefusedMessage>,
    is_encrypted: bool,
}

impl ClientTransport {
    pub(crate) fn new(stream: impl ByteStream + 'static) -> Self {
        Self {
            stream: Box::new(stream),
            input: BytesMut::new(),
            output: BytesMut::new(),
            memory: None,
            message_lease: None,
            refused: None,
            is_encrypted: false,
        }
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    pub(crate) fn allow_large_messages(&mut self, memory: Arc<ByteQuota>) {
        self.memory = Some(memory);
    }

    /// Sends the buffered output in plaintext, and then performs the TLS handshake.
    pub(crate) async fn start_tls(&mut self, acceptor: &TlsAcceptor) -> ConnectionResult<()> {
        // A man in the middle could have injected these bytes.
        if !self.input.is_empty() {
            self.output.clear();
            let error = report_violation("received unencrypted data after SSL request");
            return Err(ConnectionError::Fatal(error));
        }
        self.flush().await?;
        let plain = std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
        self.stream = Box::new(Box::pin(acceptor.accept(plain)).await?);
        self.is_encrypted = true;
        Ok(())
    }

    async fn read_more(&mut self) -> ConnectionResult<()> {
        self.input.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(ConnectionError::Disconnected),
            _ => Ok(()),
        }
    }

    /// Reads until `length` bytes of a message are buffered.
    async fn fill(&mut self, length: usize) -> ConnectionResult<()> {
        while self.input.len() < length {
            self.flush().await?;
            if !self.input.is_empty() {
                self.input.reserve(length - self.input.len() + READ_BYTES);
            }
            self.read_more().await?;
        }
        Ok(())
    }

    /// Reads the length of a message, which starts at `offset`, without consuming it.
    async fn read_length(&mut self, offset: usize) -> ConnectionResult<usize> {
        self.fill(offset + LENGTH_BYTES).await?;
        let length = ByteReader(&self.input[offset..]).read_u32()? as usize;
        let limit = if self.memory.is_some() { LENGTH_MAX } else { STARTUP_MESSAGE_BYTES_MAX };
        if !(LENGTH_BYTES..=limit).contains(&length) {
            return Err(ConnectionError::Fatal(report_violation(format!(
                "invalid message length {length}: expected {LENGTH_BYTES} to {limit} bytes"
            ))));
        }
        Ok(length)
    }

    /// Reads the body of a message whose `length` starts at `offset`.
    async fn read_body(&mut self, offset: usize, length: usize) -> ConnectionResult<BytesMut> {
        self.fill(offset + length).await?;
        self.input.advance(offset + LENGTH_BYTES);
        let body = self.input.split_to(length - LENGTH_BYTES);
        if length > BUFFER_BYTES {
            // Copy the rest, so that the large allocation is freed together with `body`.
            self.input = BytesMut::from(&self.input[..]);
        }
        Ok(body)
    }

    /// Reads a startup message, which has no tag before its length.
    pub(crate) async fn read_startup(&mut self) -> ConnectionResult<BytesMut> {
        let length = self.read_length(0).await?;
        self.read_body(0, length).await
    }

    /// Reads the next message. Flushes the output before it waits.
    pub(crate) async fn read_frame(&mut self) -> ConnectionResult<MessageFrame> {
        self.release_message();
        loop {
            if let Some(frame) = self.discard_refused().await? {
                return Ok(frame);
            }
            self.fill(1).await?;
            let tag = self.input[0];
            if !tag::ALL.contains(&tag) {
                return Err(reject_tag(tag));
            }
            let length = self.read_length(1).await?;
            if length > BUFFER_BYTES
                && let Some(memory) = &self.memory
            {
                match memory.lease(length) {
                    Ok(lease) => self.message_lease = Some(lease),
                    Err(mut error) => {
                        error.detail = Some(format!("The message has {length} bytes."));
                        self.refused =
                            Some(RefusedMessage { tag, unread_bytes: 1 + length, error });
                        continue;
                    }
                }
            }
            return Ok(MessageFrame { tag, body: self.read_body(1, length).await?, refusal: None });
        }
    }

    /// Reads the rest of the refused message, if there is one, and returns it without its body.
    async fn discard_refused(&mut self) -> ConnectionResult<Option<MessageFrame>> {
        while let Some(refused) = &mut self.refused {
            let count = refused.unread_bytes.min(self.input.len());
            refused.unread_bytes -= count;
            // A cancelled read of this message can have left a large allocation.
            let mut rest = BytesMut::with_capacity(BUFFER_BYTES);
            rest.extend_from_slice(&self.input[count..]);
            self.input = rest;
            if refused.unread_bytes == 0 {
                break;
            }
            self.fill(1).await?;
        }
        Ok(self.refused.take().map(|RefusedMessage { tag, error, .. }| MessageFrame {
            tag,
            body: BytesMut::new(),
            refusal: Some(error),
        }))
    }

    /// Stops counting the latest message against the connection's memory.
    pub(crate) fn release_message(&mut self) {
        self.message_lease = None;
    }

    /// Whether [`Self::read_frame`] can return a message without reading from the client.
    pub(crate) fn has_buffered_frame(&self) -> bool {
        let Some(&[_, a, b, c, d]) = self.input.first_chunk::<HEADER_BYTES>() else { return false };
        self.input.len() > u32::from_be_bytes([a, b, c, d]) as usize
    }

    /// Whether the next buffered message, apart from `Flush` and `Close`, is `Sync`. The current
    /// statement then ends its implicit transaction, and can commit without another round trip.
    pub(crate) fn is_sync_next(&self) -> bool {
        let mut rest = &self.input[..];
        // Skip each such message: its tag, and as many bytes as its four-byte length says.
        while let Some(&[tag::FLUSH | tag::CLOSE, a, b, c, d]) = rest.first_chunk::<HEADER_BYTES>()
        {
            rest = rest.get(1 + u32::from_be_bytes([a, b, c, d]) as usize..).unwrap_or_default();
        }
        rest.starts_with(&[tag::SYNC, 0, 0, 0, LENGTH_BYTES as u8])
    }

    /// Returns when the client has left. Messages that arrive in the meantime stay buffered.
    pub(crate) async fn wait_for_disconnect(&mut self) {
        while self.input.len() < BUFFER_BYTES {
            if self.read_more().await.is_err() {
                return;
            }
        }
        // The buffer is full, and a disconnect cannot be detected without reading further.
        std::future::pending().await
    }

    /// Buffers a message. One that exceeds the protocol's limits, such as a `ParameterStatus` with
    /// an enormous value, is dropped.
    pub(crate) fn send(&mut self, message: &impl Message) {
        let start = self.output.len();
        if let Err(error) = message.encode(&mut self.output) {
            self.output.truncate(start);
            tracing::warn!(%error, "cannot encode a message for a PostgreSQL client");
        }
    }

    pub(crate) fn send_encoded(&mut self, bytes: &[u8]) {
        self.output.extend_from_slice(bytes);
    }

    /// Like [`Self::send_encoded`], but copies nothing if the output is empty.
    pub(crate) fn send_owned(&mut self, bytes: BytesMut) {
        self.output.unsplit(bytes);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.output.len() > BUFFER_BYTES
    }

    pub(crate) async fn flush(&mut self) -> ConnectionResult<()> {
        let is_large = self.is_full();
        while !self.output.is_empty() {
            // `write_buf` would call `writev`, which takes a longer path through the kernel.
            match self.stream.write(&self.output).await? {
                0 => return Err(ConnectionError::Disconnected),
                count => self.output.advance(count),
            }
        }
        if is_large {
            self.output = BytesMut::new();
        }
        Ok(self.stream.flush().await?)
    }

    /// Tells the client why the connection ends, and closes it.
    pub(crate) async fn close(mut self, reason: ConnectionError) {
        self.report_end(&reason).await;
        let closing = async {
            self.flush().await?;
            self.stream.shutdown().await?;
            // Closing a socket with unread data resets it, and the client would lose the error.
            tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await?;
            ConnectionResult::Ok(())
        };
        let _ = timeout(CLOSE_TIME_MAX, closing).await;
    }

    /// Sends the error that ends the connection, if there is one and the client is reading.
    pub(crate) async fn report_end(&mut self, reason: &ConnectionError) {
        if let ConnectionError::Fatal(error) | ConnectionError::Statement(error) = reason {
            self.send(&build_error("FATAL", error, None));
            let _ = timeout(CLOSE_TIME_MAX, self.flush()).await;
        }
    }
}
