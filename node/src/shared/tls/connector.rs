//! Connections between nodes over mutual TLS.
//!
//! Handshakes run on the threads that serve clients, many beside each other. A connection moves to
//! the thread of consensus afterwards, if it carries Raft's messages.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use aerodb_raft::{BoxedIo, Connector, PeerListener, Refusals, RemotePeer, Traffic};
use futures::StreamExt;
use futures::future::BoxFuture;
use rustls::CommonState;
use rustls::pki_types::ServerName;
use std::os::fd::AsFd;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

use super::reason::handshake_reason;
use super::{CertificateDetails, PeerTls, ReloadableValue};
use crate::shared::address;

/// Handshakes at once. A further connection ends the oldest of them: a member needs milliseconds,
/// so those that never finish keep no member out.
const HANDSHAKES_MAX: usize = 256;
/// How long a handshake may take.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);
/// Connections that have been accepted and are not served yet.
const ACCEPTED_MAX: usize = 64;
/// How long the port rests after an error that is not about one connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Connects nodes over mutual TLS.
pub(crate) struct TlsConnector {
    tls: Arc<ReloadableValue<PeerTls>>,
    refusals: Arc<Refusals>,
    /// Where handshakes run.
    runtime: Handle,
}

impl TlsConnector {
    /// Made on the runtime that serves clients.
    pub(crate) fn new(tls: Arc<ReloadableValue<PeerTls>>) -> Self {
        Self { tls, refusals: Arc::default(), runtime: Handle::current() }
    }
}

impl Connector for TlsConnector {
    fn connect(&self, addr: &str, traffic: Traffic) -> BoxFuture<'static, io::Result<BoxedIo>> {
        let (config, refusals, addr) =
            (self.tls.current().client(traffic), self.refusals.clone(), addr.to_owned());
        let dialled = addr.clone();
        let connecting = AbortOnDropHandle::new(self.runtime.spawn(async move {
            let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
            let (host, _) = address::split(&dialled).map_err(invalid)?;
            let name = ServerName::try_from(host.to_owned())
                .map_err(|error| invalid(error.to_string()))?;
            let stream = TcpStream::connect(dialled.as_str()).await?;
            stream.set_nodelay(true)?;
            let connected = tokio_rustls::TlsConnector::from(config).connect(name, stream).await;
            connected.inspect_err(|error| {
                if let Some(why) = handshake_reason(error)
                    && refusals.is_new(format!("{dialled}: {why}"))
                {
                    tracing::warn!(to = dialled, "cannot connect to a peer: {why}");
                }
            })
        }));
        Box::pin(async move {
            let connected = connecting.await.map_err(io::Error::other)??;
            opened(connected.into(), &addr)
        })
    }

    fn listen(&self, addr: &str) -> BoxFuture<'static, io::Result<PeerListener>> {
        let (addr, tls, refusals) = (addr.to_owned(), self.tls.clone(), self.refusals.clone());
        let runtime = self.runtime.clone();
        Box::pin(async move {
            let listener = TcpListener::bind(addr.as_str()).await?;
            let local_addr = listener.local_addr()?.to_string();
            let (raft, accepted) = mpsc::channel(ACCEPTED_MAX);
            let (other, accepted_other) = mpsc::channel(ACCEPTED_MAX);
            runtime.spawn(accept(listener, Arc::new(PeerAcceptor { tls, refusals, raft, other })));
            // The streams are polled where their connections are served, and that is where these
            // belong.
            let here = |accepted| {
                let opened = |(stream, remote): (TlsStream<TcpStream>, String)| async move {
                    opened(stream, &remote).ok()
                };
                ReceiverStream::new(accepted).filter_map(opened).boxed()
            };
            Ok(PeerListener {
                local_addr,
                accepted: here(accepted),
                accepted_other: here(accepted_other),
            })
        })
    }

    fn is_ca_shared(&self) -> bool {
        self.tls.current().is_ca_shared
    }

    fn certificate_expires_ms(&self) -> Option<u64> {
        u64::try_from(self.tls.current().details.expires).ok().map(|seconds| seconds * 1_000)
    }
}

/// State for accepted connections.
struct PeerAcceptor {
    tls: Arc<ReloadableValue<PeerTls>>,
    refusals: Arc<Refusals>,
    raft: mpsc::Sender<(TlsStream<TcpStream>, String)>,
    other: mpsc::Sender<(TlsStream<TcpStream>, String)>,
}

/// Accepts connections until the receiver of Raft connections is dropped.
async fn accept(listener: TcpListener, port: Arc<PeerAcceptor>) {
    let mut running = JoinSet::new();
    let mut handles = VecDeque::<AbortHandle>::new();
    loop {
        let accepted = tokio::select! {
            () = port.raft.closed() => return,
            Some(_) = running.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        while running.try_join_next().is_some() {}
        while running.len() >= HANDSHAKES_MAX
            && let Some(oldest) = handles.pop_front()
        {
            if !oldest.is_finished() {
                oldest.abort();
                let why = format!(
                    "more than {HANDSHAKES_MAX} handshakes are in progress; closed the oldest \
                     connection"
                );
                if port.refusals.is_new(why.clone()) {
                    tracing::warn!("{why}");
                }
                break;
            }
        }
        let remote = remote.to_string();
        handles.push_back(running.spawn(handshake(port.clone(), stream, remote)));
        while handles.front().is_some_and(AbortHandle::is_finished) {
            handles.pop_front();
        }
    }
}

async fn handshake(port: Arc<PeerAcceptor>, stream: TcpStream, remote: String) {
    match shake_hands(&port.tls.current(), stream).await {
        Ok(stream) => {
            let to = match PeerTls::traffic(stream.get_ref().1.alpn_protocol()) {
                Traffic::Raft => &port.raft,
                Traffic::Other => &port.other,
            };
            // Sending fails only when the node is stopping.
            let _ = to.send((stream, remote)).await;
        }
        Err(Some(why)) => port.refusals.log(&RemotePeer { addr: remote.into(), name: None }, &why),
        Err(None) => tracing::debug!(remote, "a connection closed during the TLS handshake"),
    }
}

/// The receiving side of a handshake. The error is the reason for a log line; a port scan, or the
/// check of a load balancer, is none.
pub(super) async fn shake_hands(
    tls: &PeerTls,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, Option<String>> {
    let accepting = async {
        stream.set_nodelay(true)?;
        tokio_rustls::TlsAcceptor::from(tls.server.clone()).accept(stream).await
    };
    match timeout(HANDSHAKE_TIME_MAX, accepting).await {
        Ok(accepted) => accepted.map(Into::into).map_err(|error| handshake_reason(&error)),
        Err(_) => Err(Some(format!("the TLS handshake timed out after {HANDSHAKE_TIME_MAX:?}"))),
    }
}

/// A connection that is served by the current thread's runtime from now on.
fn opened(mut stream: TlsStream<TcpStream>, remote: &str) -> io::Result<BoxedIo> {
    let socket = std::net::TcpStream::from(stream.get_ref().0.as_fd().try_clone_to_owned()?);
    *stream.get_mut().0 = TcpStream::from_std(socket)?;
    let name = peer_name(stream.get_ref().1)
        .ok_or_else(|| io::Error::other("the peer's certificate has no name"))?;
    Ok(BoxedIo::new(stream, remote).certified(&name))
}

/// The name in the certificate of the other side.
fn peer_name(session: &CommonState) -> Option<String> {
    CertificateDetails::of(session.peer_certificates()?.first()?).ok().map(|details| details.name)
}
