//! The seam to the real network: production opens TCP connections, a simulation hands in streams of
//! its own.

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

/// How long the port rests after a connection could not be accepted (no file descriptors left, for
/// example).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Kind of traffic on a connection between nodes. It decides which threads serve the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// Heartbeats, votes and entries: served by the thread of consensus.
    Raft,
    /// Snapshots, forwarded commands and messages: served by the threads that serve clients.
    Other,
}

/// Makes and takes connections between nodes.
pub trait Connector: Send + Sync + 'static {
    /// Connects to `addr` (host:port) for `traffic`. The caller bounds the time.
    fn connect(&self, addr: &str, traffic: Traffic) -> BoxFuture<'static, io::Result<BoxedIo>>;

    /// Listens on `addr` (host:port; port 0: any).
    fn listen(&self, addr: &str) -> BoxFuture<'static, io::Result<PeerListener>>;

    /// Whether the CA of the nodes signs for others than this cluster's nodes. Then a certificate
    /// alone lets no new node in.
    fn is_ca_shared(&self) -> bool {
        false
    }

    /// When this node's certificate expires, in milliseconds since the epoch. `None` without TLS.
    fn certificate_expires_ms(&self) -> Option<u64> {
        None
    }
}

/// A port that is listened on.
pub struct PeerListener {
    /// The address that was bound, with its real port.
    pub local_addr: String,
    /// Connections as they come in. Errors of single connections are dealt with inside.
    pub accepted: BoxStream<'static, BoxedIo>,
    /// Connections that are known to carry [`Traffic::Other`]. A connector that cannot tell has
    /// none here, and all of its connections in `accepted`.
    pub accepted_other: BoxStream<'static, BoxedIo>,
}

impl PeerListener {
    /// A port whose connections carry whatever the other side sends.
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
    /// Its address, for messages.
    pub addr: Arc<str>,
    /// The name in the certificate that it has shown. `None` without TLS.
    pub name: Option<Arc<str>>,
}

/// Bytes in both directions.
trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// One connection, of whatever kind.
pub struct BoxedIo {
    io: Box<dyn Duplex>,
    remote: RemotePeer,
    /// The place among the connections that are allowed at once; given back when the connection
    /// closes.
    _place: Option<OwnedSemaphorePermit>,
}

impl BoxedIo {
    /// Wraps a connection to `remote`.
    pub fn new(
        io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        remote: impl AsRef<str>,
    ) -> Self {
        let remote = RemotePeer { addr: remote.as_ref().into(), name: None };
        Self { io: Box::new(io), remote, _place: None }
    }

    /// Names the other end of the connection, which has proved with a certificate that it is
    /// `name`.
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

    pub(super) fn holding(self, place: OwnedSemaphorePermit) -> Self {
        Self { _place: Some(place), ..self }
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

/// Plain TCP, without delay. Dead connections are found by HTTP/2 probes, which are quicker than
/// TCP's.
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
