//! Connections: HTTP/1.1 and HTTP/2 on one port, bounded in number, time and size of headers, and
//! drained at the end.

use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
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
use crate::parse_errors::RequestHeadTimer;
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
/// How long an idle connection stays open once it is to be closed. Its client may have sent a
/// request already, and cannot tell whether a request that meets a closed connection was executed.
const CLOSE_LINGER: Duration =
    if cfg!(test) { Duration::from_secs(10) } else { Duration::from_millis(250) };
/// Connections that are taken from the listen backlog at shutdown.
const BACKLOG_CONNECTIONS_MAX: usize = 4_096;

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
    let spawn = |stream: TcpStream,
                 slot: ConnectionSlot,
                 closing: CloseSignal,
                 cut_off: &CancellationToken| {
        let (server, door) = (server.clone(), door.clone());
        // A child token, because it is polled on every event of its connection and has a lock.
        let (shutdown, cut_off) = (shutdown.clone(), cut_off.child_token());
        connections.spawn(panics::of_connection(async move {
            let _slot = slot;
            tokio::select! {
                () = connection(&server, stream, door, closing, &shutdown) => {}
                () = cut_off.cancelled() => {}
            }
        }));
    };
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
        if let Some((stream, slot)) = accepted {
            spawn(stream, slot, open.closing(), &cut_off);
        }
    }
    for (stream, peer) in close_listener(listener) {
        if let Some((stream, slot)) = admit_connection(stream, peer, &slots, unread) {
            spawn(stream, slot, open.closing(), &cut_off);
        }
    }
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

/// Closes `listener`, and returns the connections in its backlog. Their clients are connected and
/// may have sent requests, but closing the listener would reset them.
fn close_listener(listener: TcpListener) -> Vec<(TcpStream, SocketAddr)> {
    // The runtime may not have noticed the latest connections, so ask the kernel directly.
    let Ok(listener) = listener.into_std() else { return Vec::new() };
    let waiting = std::iter::from_fn(|| listener.accept().ok()).take(BACKLOG_CONNECTIONS_MAX);
    let waiting: Vec<_> = waiting.collect();
    drop(listener);
    let registered = waiting.into_iter().filter_map(|(stream, peer)| {
        stream.set_nonblocking(true).ok()?;
        Some((TcpStream::from_std(stream).ok()?, peer))
    });
    registered.collect()
}

/// Takes a slot for a new connection and sets its options.
fn admit_connection(
    stream: TcpStream,
    peer: SocketAddr,
    slots: &ConnectionSlots,
    unread: Duration,
) -> Option<(TcpStream, ConnectionSlot)> {
    // Without a slot it is closed: in the listen queue it would block other clients.
    let slot = slots.take(peer.ip())?;
    // Responses are written at once; waiting for more would only add latency.
    let _ = stream.set_nodelay(true);
    // Covers both unacknowledged data and a receive window that stays closed.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(unread));
    Some((stream, slot))
}

async fn accept(
    listener: &TcpListener,
    slots: &ConnectionSlots,
    unread: Duration,
) -> Option<(TcpStream, ConnectionSlot)> {
    match listener.accept().await {
        Ok((stream, peer)) => admit_connection(stream, peer, slots, unread),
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
        () = shutdown.cancelled().then(|()| Box::pin(sleep(CLOSE_LINGER))) => return,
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
    let timer = RequestHeadTimer { timer, client: client.clone() };
    let socket = TokioIo::new(HttpSocket::new(stream, client.clone()));
    // Boxed, too: a task that holds it in place has room for it twice.
    let mut serving = match is_http1 {
        true => {
            let connection =
                server.http1.clone().timer(timer).serve_connection(socket, service).with_upgrades();
            served(
                Box::pin(connection),
                |connection| connection.graceful_shutdown(),
                client,
                closing,
            )
            .boxed()
        }
        false => {
            let mut builder = server.either.clone();
            builder.http1().timer(timer);
            let connection = builder.serve_connection_with_upgrades(socket, service).into_owned();
            served(
                Box::pin(connection),
                |connection| connection.graceful_shutdown(),
                client,
                closing,
            )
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

/// Serves requests until the client leaves or `closing` fires. Then the next HTTP/1 response is the
/// last one. After [`CLOSE_LINGER`], `close` ends the connection as soon as it is idle.
async fn served<C, E>(
    mut connection: Pin<Box<C>>,
    close: fn(Pin<&mut C>),
    client: &HttpConnection,
    closing: &mut CloseSignal,
) -> Result<(), Box<dyn Error + Send + Sync>>
where
    C: Future<Output = Result<(), E>>,
    E: Into<Box<dyn Error + Send + Sync>>,
{
    let mut lingering = pin!(async {
        closing.wait().await;
        client.close_after_response();
        // Boxed: every open connection would otherwise reserve space for the timer.
        Box::pin(sleep(CLOSE_LINGER)).await;
    });
    let mut is_closed = false;
    let ended = poll_fn(|context| {
        if !is_closed && lingering.as_mut().poll(context).is_ready() {
            is_closed = true;
            // hyper closes an idle connection without reading a request that has just arrived.
            if let Poll::Ready(ended) = connection.as_mut().poll(context) {
                return Poll::Ready(ended);
            }
            close(connection.as_mut());
        }
        connection.as_mut().poll(context)
    });
    ended.await.map_err(Into::into)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::task::JoinHandle;

    use super::*;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: test\r\n\r\n";
    const DRAIN: Duration = Duration::from_secs(60);

    #[derive(Clone)]
    struct FixedService;

    impl ConnectionService for FixedService {
        async fn answer(&self, _: Request<Body>) -> Response {
            Response::new(Body::from("done"))
        }
    }

    async fn listen() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    fn start(listener: TcpListener, shutdown: &CancellationToken) -> JoinHandle<io::Result<()>> {
        tokio::spawn(serve(listener.into(), FixedService, shutdown.clone(), DRAIN, UNREAD_TIME_MAX))
    }

    /// A keep-alive connection that has completed one request.
    async fn connect_idle(address: SocketAddr) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(REQUEST).await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"done") {
            response.push(stream.read_u8().await.unwrap());
        }
        stream
    }

    async fn read_rest(mut stream: TcpStream) -> String {
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    async fn check_last_response(stream: TcpStream) {
        let response = read_rest(stream).await;
        assert!(response.contains("connection: close") && response.ends_with("done"), "{response}");
    }

    #[tokio::test]
    async fn shutdown_serves_connections_in_the_backlog() {
        let ((listener, address), shutdown) = (listen().await, CancellationToken::new());
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(REQUEST).await.unwrap();
        shutdown.cancel();
        let serving = start(listener, &shutdown);
        check_last_response(stream).await;
        serving.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn shutdown_serves_late_requests_and_then_closes_idle_connections() {
        let ((listener, address), shutdown) = (listen().await, CancellationToken::new());
        let serving = start(listener, &shutdown);
        let mut unused = TcpStream::connect(address).await.unwrap();
        let (mut used, idle) = (connect_idle(address).await, connect_idle(address).await);
        shutdown.cancel();
        // This runtime has one thread, so the server has closed its listener after a few turns.
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        used.write_all(REQUEST).await.unwrap();
        unused.write_all(REQUEST).await.unwrap();
        check_last_response(used).await;
        check_last_response(unused).await;
        tokio::time::pause();
        let began = Instant::now();
        serving.await.unwrap().unwrap();
        assert!(began.elapsed() < DRAIN / 2);
        assert_eq!(read_rest(idle).await, "");
    }

    #[tokio::test]
    async fn requests_that_the_parser_rejects_get_an_explanation() {
        let ((listener, address), shutdown) = (listen().await, CancellationToken::new());
        let serving = start(listener, &shutdown);
        let many_headers = "a: b\r\n".repeat(101);
        for (target, headers, status, hint) in [
            ("/?select=a->>b", "", 400, "%3E"),
            ("/", "no colon\r\n", 400, "not valid HTTP"),
            ("/", many_headers.as_str(), 431, "100 header fields"),
        ] {
            let fresh = TcpStream::connect(address).await.unwrap();
            for mut stream in [fresh, connect_idle(address).await] {
                let request = format!("GET {target} HTTP/1.1\r\n{headers}\r\n");
                stream.write_all(request.as_bytes()).await.unwrap();
                let response = read_rest(stream).await;
                let (head, body) = response.split_once("\r\n\r\n").unwrap();
                assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
                assert!(head.contains(&format!("content-length: {}", body.len())), "{response}");
                assert!(body.contains(hint), "{response}");
            }
        }
        shutdown.cancel();
        serving.await.unwrap().unwrap();
    }
}
