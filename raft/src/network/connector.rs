//! The network abstraction: production opens TCP connections, and a simulation injects its own
//! streams.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tonic::transport::server::Connected;

/// The delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Kind of traffic on a connection between nodes. It decides which threads serve the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// Heartbeats, votes and entries: served by the consensus thread.
    Raft,
    /// Snapshots, large entries, forwarded commands and messages: served by the client threads.
    Other,
}

/// Opens and accepts connections between nodes.
pub trait Connector: Send + Sync + 'static {
    /// Connects to `addr` (host:port) for `traffic`. The caller applies the timeout.
    fn connect(&self, addr: &str, traffic: Traffic) -> BoxFuture<'static, io::Result<BoxedIo>>;

    /// Listens on `addr` (host:port; port 0: any).
    fn listen(&self, addr: &str) -> BoxFuture<'static, io::Result<PeerListener>>;

    /// Whether the peer CA also issues certificates outside this cluster. If so, a certificate
    /// alone does not let a new node join.
    fn is_ca_shared(&self) -> bool {
        false
    }

    /// When this node's certificate expires, in milliseconds since the epoch. `None` without TLS.
    fn certificate_expires_ms(&self) -> Option<u64> {
        None
    }
}

/// A listening port.
pub struct PeerListener {
    /// The address that was bound, with its real port.
    pub local_addr: String,
    /// Incoming connections. Errors of individual connections are handled internally.
    pub accepted: BoxStream<'static, BoxedIo>,
    /// Connections known to carry [`Traffic::Other`]. A connector that cannot distinguish them
    /// returns all connections in `accepted`.
    pub accepted_other: BoxStream<'static, BoxedIo>,
}

impl PeerListener {
    /// Creates a listener that does not distinguish kinds of traffic.
    pub fn new(local_addr: impl Into<String>, accepted: BoxStream<'static, BoxedIo>) -> Self {
        Self { local_addr: local_addr.into(), accepted, accepted_other: stream::empty().boxed() }
    }
}

impl fmt::Debug for PeerListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Listener({})", self.local_addr)
    }
}

/// The other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemotePeer {
    /// Its address, for logs and errors.
    pub addr: Arc<str>,
    /// The name in the certificate that it presented. `None` without TLS.
    pub name: Option<Arc<str>>,
}

/// A bidirectional byte stream.
trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A type-erased connection.
pub struct BoxedIo {
    io: Box<dyn Duplex>,
    remote: RemotePeer,
    /// The permit under the connection limit, released when the connection closes.
    _permit: Option<OwnedSemaphorePermit>,
}

impl BoxedIo {
    /// Wraps a connection to `remote`.
    pub fn new(
        io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        remote: impl AsRef<str>,
    ) -> Self {
        let remote = RemotePeer { addr: remote.as_ref().into(), name: None };
        Self { io: Box::new(io), remote, _permit: None }
    }

    /// Records that the other end has authenticated as `name` with a certificate.
    pub fn certified(mut self, name: &str) -> Self {
        self.remote.name = Some(name.into());
        self
    }

    /// The address of the other end.
    pub fn remote(&self) -> &str {
        &self.remote.addr
    }

    /// The name in the certificate of the other end. `None` without TLS.
    pub fn peer_name(&self) -> Option<&str> {
        self.remote.name.as_deref()
    }

    pub(super) fn with_permit(self, permit: OwnedSemaphorePermit) -> Self {
        Self { _permit: Some(permit), ..self }
    }
}

impl fmt::Debug for BoxedIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BoxedIo({})", self.remote.addr)
    }
}

impl AsyncRead for BoxedIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for BoxedIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_shutdown(cx)
    }
}

/// tonic puts this into the extensions of every request of the connection.
impl Connected for BoxedIo {
    type ConnectInfo = RemotePeer;

    fn connect_info(&self) -> RemotePeer {
        self.remote.clone()
    }
}

/// Plain TCP with `TCP_NODELAY`. HTTP/2 pings detect dead connections, faster than TCP keepalive.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpConnector;

impl Connector for TcpConnector {
    fn connect(&self, addr: &str, _: Traffic) -> BoxFuture<'static, io::Result<BoxedIo>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(addr.as_str()).await?;
            stream.set_nodelay(true)?;
            Ok(BoxedIo::new(stream, addr))
        })
    }

    fn listen(&self, addr: &str) -> BoxFuture<'static, io::Result<PeerListener>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let listener = TcpListener::bind(addr.as_str()).await?;
            let local_addr = listener.local_addr()?.to_string();
            let accepted = stream::unfold(listener, |listener| async move {
                let io = accept(&listener).await;
                Some((io, listener))
            });
            Ok(PeerListener::new(local_addr, accepted.boxed()))
        })
    }
}

async fn accept(listener: &TcpListener) -> BoxedIo {
    loop {
        match listener.accept().await {
            Ok((stream, remote)) => match stream.set_nodelay(true) {
                Ok(()) => return BoxedIo::new(stream, remote.to_string()),
                Err(error) => {
                    tracing::debug!(%remote, %error, "an accepted peer connection failed")
                }
            },
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
