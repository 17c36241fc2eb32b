//! Connections: HTTP/1.1 and HTTP/2 on one port, bounded in number, time and size of headers, and
//! drained at the end.

use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures::FutureExt;
use http::Request;
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::address::RemoteAddress;
use crate::client::{HttpConnection, HttpSocket};
use crate::connection_slots::{ConnectionSlot, ConnectionSlots};
use crate::draining_body::with_draining_body;
use crate::https::{ClientListener, ClientStream};
use crate::idle::IdleTimer;
use crate::panics;
use crate::small_writes::SmallWrites;
use crate::upgrade::CloseSignal;

/// How long a new connection may take until its first request is there.
const FIRST_REQUEST_TIME_MAX: Duration = Duration::from_secs(15);
/// How long a connection may be idle, or take for a later request's headers. Longer than the pools
/// of usual clients and proxies keep connections, so that they close first and no request meets a
/// closing connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(120);
/// How long a client may take nothing of what it was sent: an unread answer keeps its room in this
/// node's memory.
pub const UNREAD_TIME_MAX: Duration = Duration::from_secs(300);
/// Bytes of a request's headers.
const HEADER_BYTES_MAX: usize = 64 << 10;
/// Requests at once on one HTTP/2 connection.
const HTTP2_STREAMS_MAX: u32 = 256;
/// How HTTP/2 begins, and no request of HTTP/1.
const HTTP2_FIRST: &[u8; 3] = b"PRI";
/// How often an HTTP/2 connection is asked whether it is still there.
const HTTP2_PING: Duration = Duration::from_secs(30);
/// Pause after an error that does not concern one connection, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Service for the requests of all connections. Cheap to clone.
pub trait ConnectionService: Clone + Send + Sync + 'static {
    /// The answer to `request`.
    fn answer(&self, request: Request<Body>) -> impl Future<Output = Response> + Send;

    /// Waits until the connections that are open are to be closed. New ones are taken.
    fn closing(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// Has `door` answer what comes on `listener` until `shutdown` is cancelled; then takes no new
/// connections, lets requests under way finish for at most `drain`, and closes the rest. Clients
/// that take nothing for as long as `unread` are cut off, on Linux.
pub async fn serve(
    listener: ClientListener,
    door: impl ConnectionService,
    shutdown: CancellationToken,
    drain: Duration,
    unread: Duration,
) -> io::Result<()> {
    let ClientListener { tcp: listener, tls } = listener;
    let server = Arc::new(HttpServer { http1: http1_builder(), either: builder(), tls });
    let mut open = OpenConnections::default();
    let slots = ConnectionSlots::default();
    let connections = TaskTracker::new();
    let mut cut_off = CancellationToken::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            () = door.closing() => {
                connections.spawn(close(std::mem::take(&mut open), std::mem::take(&mut cut_off), drain));
                continue;
            }
            accepted = accept(&listener, &slots, unread) => accepted,
        };
        let Some((stream, slot)) = accepted else { continue };
        let (server, door, closing) = (server.clone(), door.clone(), open.closing());
        // A child: it is asked whenever something happens on its connection, and there is one lock
        // in each token.
        let (shutdown, cut_off) = (shutdown.clone(), cut_off.child_token());
        connections.spawn(panics::of_connection(async move {
            let _slot = slot;
            tokio::select! {
                () = connection(&server, stream, door, closing, &shutdown) => {}
                () = cut_off.cancelled() => {}
            }
        }));
    }
    drop(listener);
    connections.close();
    close(open, cut_off, drain).await;
    connections.wait().await;
    Ok(())
}

/// Connections that are closed together.
#[derive(Default)]
struct OpenConnections(watch::Sender<()>);

impl OpenConnections {
    /// Signal that tells a new connection to end.
    fn closing(&self) -> CloseSignal {
        CloseSignal::new(self.0.subscribe())
    }
}

/// Closes connections once their requests are answered, or `drain` is over.
async fn close(
    OpenConnections(connections): OpenConnections,
    cut_off: CancellationToken,
    drain: Duration,
) {
    let open = connections.receiver_count();
    connections.send_replace(());
    if timeout(drain, connections.closed()).await.is_err() {
        tracing::warn!(open, "aborting requests that did not finish before the shutdown deadline");
    }
    cut_off.cancel();
}

/// Starts what HTTP/2 runs beside its connection as a part of that connection.
#[derive(Clone, Copy)]
struct ConnectionExecutor;

impl<F> Executor<F> for ConnectionExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, work: F) {
        panics::spawn(work);
    }
}

/// Serves connections, whichever protocol they speak.
struct HttpServer {
    http1: http1::Builder,
    either: auto::Builder<ConnectionExecutor>,
    /// Where the port speaks HTTPS.
    tls: Option<Arc<rustls::ServerConfig>>,
}

impl HttpServer {
    /// The connection, and whether it speaks HTTP/1 for certain, once its first bytes are there.
    /// `None`: it ended before.
    ///
    /// To find the protocol out, the builder for either reads a few bytes ahead, and hyper then
    /// makes its buffer for the rest twice as big, for as long as the connection lives: what is
    /// clearly HTTP/1 does without.
    async fn open(&self, stream: TcpStream) -> Option<(bool, ClientStream)> {
        Some(match &self.tls {
            Some(tls) => {
                // Boxed: the task of a connection would keep the room of its handshake.
                let stream = Box::pin(ClientStream::secure(stream, tls)).await?;
                (!stream.speaks_http2(), stream)
            }
            None => {
                let mut first = [0; HTTP2_FIRST.len()];
                // From then on, slow and closed connections can be told apart.
                let is_http1 = matches!(
                    stream.peek(&mut first).await,
                    Ok(there) if there == first.len() && first != *HTTP2_FIRST
                );
                (is_http1, ClientStream::Plain(SmallWrites::new(stream)))
            }
        })
    }
}

fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.header_read_timeout(IDLE_TIME_MAX).max_buf_size(HEADER_BYTES_MAX).half_close(true);
    builder
}

fn builder() -> auto::Builder<ConnectionExecutor> {
    let mut builder = auto::Builder::new(ConnectionExecutor);
    builder
        .http1()
        .header_read_timeout(IDLE_TIME_MAX)
        .max_buf_size(HEADER_BYTES_MAX)
        .half_close(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_header_list_size(HEADER_BYTES_MAX as u32)
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .keep_alive_interval(HTTP2_PING)
        .keep_alive_timeout(HTTP2_PING);
    builder
}

async fn accept(
    listener: &TcpListener,
    slots: &ConnectionSlots,
    unread: Duration,
) -> Option<(TcpStream, ConnectionSlot)> {
    match listener.accept().await {
        Ok((stream, peer)) => {
            // Without a slot it is closed: in the listen queue it would block other clients.
            let slot = slots.take(peer.ip())?;
            // Answers are written at once; waiting for more would only add latency.
            let _ = stream.set_nodelay(true);
            // Counts what was sent and not acknowledged, and a window that stays shut.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(unread));
            Some((stream, slot))
        }
        Err(error) => {
            let ours = !matches!(
                error.kind(),
                io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
            );
            if ours {
                tracing::warn!(%error, "failed to accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
            None
        }
    }
}

/// Serves a connection: with HTTP, and after that with the protocol that it has changed to.
async fn connection(
    server: &HttpServer,
    stream: TcpStream,
    door: impl ConnectionService,
    mut closing: CloseSignal,
    shutdown: &CancellationToken,
) {
    let client = HttpConnection::default();
    http(server, stream, door, &client, &mut closing, shutdown).await;
    if let Some(switched) = client.switched() {
        switched.run(closing).await;
    }
}

async fn http(
    server: &HttpServer,
    stream: TcpStream,
    door: impl ConnectionService,
    client: &HttpConnection,
    closing: &mut CloseSignal,
    shutdown: &CancellationToken,
) {
    let begun = Instant::now();
    let peer = stream.peer_addr().ok().map(|address| RemoteAddress(address.ip().to_canonical()));
    let timer = IdleTimer::default();
    let opened = tokio::select! {
        biased;
        found = timeout(FIRST_REQUEST_TIME_MAX, server.open(stream)) => found,
        // Nothing was asked on it yet.
        () = shutdown.cancelled() => return,
    };
    let Ok(Some((is_http1, stream))) = opened else { return };
    let service = {
        let (client, timer) = (client.clone(), timer.clone());
        hyper::service::service_fn(move |request: Request<Incoming>| {
            let (door, version) = (door.clone(), request.version());
            // Boxed: a connection keeps room for the future of one request, also while it is idle.
            let answer =
                async move { door.answer(with_draining_body(request, peer)).await }.boxed();
            client.watch_response(version, answer, &timer).map(Ok::<_, Infallible>)
        })
    };
    let socket = TokioIo::new(HttpSocket::new(stream, client.clone()));
    // Boxed, too: a task that holds it in place has room for it twice.
    let mut serving = match is_http1 {
        true => {
            let connection =
                server.http1.clone().timer(timer).serve_connection(socket, service).with_upgrades();
            served(Box::pin(connection), |connection| connection.graceful_shutdown(), closing)
                .boxed()
        }
        false => {
            let mut builder = server.either.clone();
            builder.http1().timer(timer);
            let connection = builder.serve_connection_with_upgrades(socket, service).into_owned();
            served(Box::pin(connection), |connection| connection.graceful_shutdown(), closing)
                .boxed()
        }
    };
    let mut first_request = Box::pin(sleep_until(begun + FIRST_REQUEST_TIME_MAX));
    let ended = poll_fn(|context| {
        if let Poll::Ready(ended) = serving.as_mut().poll(context) {
            return Poll::Ready(Some(ended));
        }
        // Whatever is sent byte by byte before the first request, in whichever protocol, ends here.
        let waits = !client.has_asked();
        if waits && first_request.as_mut().poll(context).is_ready() {
            Poll::Ready(None)
        } else {
            Poll::Pending
        }
    });
    if let Some(Err(error)) = ended.await {
        tracing::debug!(%error, "connection closed with an error");
    }
}

/// Serves requests until the client leaves, or has the connection end in order with `close` when it
/// is told to.
async fn served<C, E>(
    mut connection: Pin<Box<C>>,
    close: fn(Pin<&mut C>),
    closing: &mut CloseSignal,
) -> Result<(), Box<dyn Error + Send + Sync>>
where
    C: Future<Output = Result<(), E>>,
    E: Into<Box<dyn Error + Send + Sync>>,
{
    let (mut told, mut is_told) = (pin!(closing.wait()), false);
    let ended = poll_fn(|context| {
        if !is_told && told.as_mut().poll(context).is_ready() {
            is_told = true;
            close(connection.as_mut());
        }
        connection.as_mut().poll(context)
    });
    ended.await.map_err(Into::into)
}
