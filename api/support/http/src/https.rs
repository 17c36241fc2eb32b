//! TLS for clients: HTTPS on a port of its own certificate.

use std::io::{self, Read};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::StatusCode;
use rustls::{ServerConfig, ServerConnection};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::small_writes::SmallWrites;

/// How every TLS connection begins, and no HTTP request: a record of a handshake.
pub const TLS_FIRST: u8 = 0x16;
/// Bytes of a plain request that are read before it is refused.
const PLAIN_REQUEST_BYTES: usize = 16 << 10;

/// A port for clients.
pub struct ClientListener {
    pub(crate) tcp: TcpListener,
    /// For HTTPS; `None`: plain HTTP.
    pub(crate) tls: Option<Arc<ServerConfig>>,
}

impl From<TcpListener> for ClientListener {
    fn from(tcp: TcpListener) -> Self {
        Self { tcp, tls: None }
    }
}

impl ClientListener {
    /// A port that speaks HTTPS where `tls` is given. `tls` must offer `h2` and `http/1.1`.
    pub fn new(tcp: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        Self { tcp, tls }
    }
}

/// The connection of a client.
pub enum ClientStream {
    /// HTTP without TLS.
    Plain(SmallWrites),
    /// HTTPS.
    Secure(Box<TlsStream<TcpStream>>),
}

impl ClientStream {
    /// Shakes hands. `None`: the client is gone, or it was told to use HTTPS.
    pub(crate) async fn secure(stream: TcpStream, tls: &Arc<ServerConfig>) -> Option<Self> {
        let mut first = [0];
        match stream.peek(&mut first).await {
            Ok(1) if first[0] == TLS_FIRST => {}
            Ok(1) => {
                refuse_plain(stream).await;
                return None;
            }
            _ => return None,
        }
        match TlsAcceptor::from(tls.clone()).accept(stream).await {
            Ok(stream) => Some(Self::Secure(Box::new(stream))),
            Err(error) => {
                // Clients that do not trust the certificate end here, and say so themselves.
                tracing::debug!(%error, "client TLS handshake failed");
                None
            }
        }
    }

    /// Whether HTTP/2 was agreed on.
    pub(crate) fn speaks_http2(&self) -> bool {
        matches!(self, Self::Secure(stream) if stream.get_ref().1.alpn_protocol() == Some(b"h2"))
    }

    pub(crate) fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream.stream(),
            Self::Secure(stream) => stream.get_ref().0,
        }
    }

    /// Whether the client has closed its side. Wakes when it does.
    pub fn has_ended(&mut self, context: &mut Context<'_>) -> bool {
        match self {
            Self::Plain(stream) => {
                let mut next = [0];
                matches!(
                    stream.stream().poll_peek(context, &mut ReadBuf::new(&mut next)),
                    Poll::Ready(Ok(0) | Err(_))
                )
            }
            Self::Secure(stream) => {
                let (tcp, session) = stream.get_mut();
                has_ended(tcp, session, context)
            }
        }
    }
}

/// Takes in what the client has sent, as far as the session keeps it for a later read, and looks
/// for the end in it.
fn has_ended(tcp: &TcpStream, session: &mut ServerConnection, context: &mut Context<'_>) -> bool {
    loop {
        match session.process_new_packets() {
            Ok(state) if state.peer_has_closed() => return true,
            Ok(_) => {}
            Err(_) => return true,
        }
        // It has sent more than is kept: it is there.
        if !session.wants_read() {
            return false;
        }
        match tcp.poll_read_ready(context) {
            Poll::Pending => return false,
            Poll::Ready(Err(_)) => return true,
            Poll::Ready(Ok(())) => {}
        }
        match session.read_tls(&mut NonBlockingReader(tcp)) {
            Ok(0) => return true,
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return true,
            Ok(_) | Err(_) => {}
        }
    }
}

/// Reads what is there.
struct NonBlockingReader<'a>(&'a TcpStream);

impl Read for NonBlockingReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(into)
    }
}

/// Answers a client that speaks HTTP to a port that speaks HTTPS.
async fn refuse_plain(mut stream: TcpStream) {
    const TEXT: &str = "this port requires HTTPS: use a URL that starts with https://\n";
    // A connection that is closed before its request was read may take the answer along.
    let _ = stream.read(&mut vec![0; PLAIN_REQUEST_BYTES]).await;
    let answer = format!(
        "HTTP/1.1 {}\r\ncontent-type: text/plain\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{TEXT}",
        StatusCode::BAD_REQUEST,
        TEXT.len()
    );
    let _ = stream.write_all(answer.as_bytes()).await;
    let _ = stream.shutdown().await;
}

impl AsyncRead for ClientStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, into),
            Self::Secure(stream) => Pin::new(stream).poll_read(context, into),
        }
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Secure(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(context, pieces),
            Self::Secure(stream) => Pin::new(stream).poll_write_vectored(context, pieces),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Secure(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Secure(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
