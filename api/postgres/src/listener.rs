//! Accepts clients, and serves each on a task whose panics end only that connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::connection_slots::ConnectionSlots;
use aerodb_api_http::https::TLS_FIRST;
use aerodb_api_http::panics;
use aerodb_sql::SqlError;
use aerodb_sql::base::sqlstate;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::activity::ActivityRegistry;
use crate::connection::ClientConnection;
use crate::limits::STARTUP_TIME_MAX;
use crate::service::{PostgresService, drain_connections};
use crate::startup::{ClientOrigin, ClientStartup};
use crate::wire::errors::{ConnectionError, ConnectionResult};
use crate::wire::socket::ClientSocket;
use crate::wire::transport::ClientTransport;

/// The pause after a failure to accept, as when file descriptors run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The PostgreSQL port of a node.
pub struct PostgresListener {
    /// The socket.
    pub tcp: TcpListener,
    /// The TLS configuration of HTTPS. Without it, only loopback clients can log in.
    pub https: Option<Arc<ServerConfig>>,
    /// The `host:port` at which clients reach it.
    pub advertised_address: String,
}

/// Serves `listener` until the node shuts down, and then gives open transactions the time `drain`.
///
/// The future is boxed, so that the connections' tasks are not compiled by the binary's crate,
/// which is optimized only in production.
pub fn serve(
    listener: PostgresListener,
    state: ApiState,
    drain: Duration,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_clients(listener, state, drain))
}

async fn accept_clients(listener: PostgresListener, state: ApiState, drain: Duration) {
    let PostgresListener { tcp, https, advertised_address } = listener;
    let tls = https.map(|https| {
        let mut config = Arc::unwrap_or_clone(https);
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        TlsAcceptor::from(Arc::new(config))
    });
    state.service::<ActivityRegistry>().address.get_or_init(|| advertised_address);
    let slots = ConnectionSlots::default();
    let mut tasks = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = tcp.accept() => accepted,
            Some(_) = tasks.join_next() => continue,
            () = state.shutdown().cancelled() => break,
        };
        match accepted {
            Ok((socket, address)) => {
                let Some(slot) = slots.take(address.ip()) else { continue };
                let serving = serve_socket(state.clone(), socket, address, tls.clone());
                tasks.spawn(async move {
                    serving.await;
                    drop(slot);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a PostgreSQL connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    drop(tcp);
    drain_connections(&state);
    let _ = timeout(drain, async { while tasks.join_next().await.is_some() {} }).await;
}

async fn serve_socket(
    state: ApiState,
    socket: TcpStream,
    address: SocketAddr,
    tls: Option<TlsAcceptor>,
) {
    let mut first = [0];
    if !matches!(timeout(STARTUP_TIME_MAX, socket.peek(&mut first)).await, Ok(Ok(1))) {
        return;
    }
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    let origin = ClientOrigin::Network { address, tls, starts_with_tls: first[0] == TLS_FIRST };
    match ClientSocket::new(socket) {
        Ok(socket) => serve_client(state, ClientTransport::new(socket), origin).await,
        Err(error) => tracing::warn!(%error, "cannot configure the socket of a PostgreSQL client"),
    }
}

/// Serves a stream within this process as `caller`, without TLS or a password. Its transaction is
/// rolled back when the stream ends or the future is dropped.
pub async fn serve_stream(
    state: ApiState,
    caller: Caller,
    stream: impl AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static,
) {
    serve_client(state, ClientTransport::new(stream), ClientOrigin::Process(caller)).await;
}

/// Serves one client until its connection ends. The future is boxed, so that the crates which spawn
/// it need not compile it again.
fn serve_client(
    state: ApiState,
    mut transport: ClientTransport,
    origin: ClientOrigin,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Some(service) = PostgresService::find(&state) else { return };
        let running = Box::pin(run_client(&state, &service, &mut transport, origin));
        let reason =
            panics::catch_panic(panics::of_connection(running)).await.unwrap_or_else(|_| {
                let message = "terminating connection after an internal error: see the node's log";
                ConnectionError::Fatal(SqlError::new(sqlstate::INTERNAL_ERROR, message))
            });
        transport.close(reason).await;
    })
}

/// Authenticates a client and handles its messages. Returns the error that remains to be reported.
async fn run_client(
    state: &ApiState,
    service: &PostgresService,
    transport: &mut ClientTransport,
    origin: ClientOrigin,
) -> ConnectionError {
    let count_login = |outcome: &str| service.metrics.logins.with_label_values(&[outcome]).inc();
    // Boxed, so that an idle connection does not keep the memory of its startup.
    let opened = Box::pin(open_connection(state, service, transport, origin)).await;
    match opened {
        Ok(connection) => {
            count_login("accepted");
            connection.serve().await;
            ConnectionError::Disconnected
        }
        Err(ConnectionError::Disconnected) => ConnectionError::Disconnected,
        Err(ConnectionError::Statement(error) | ConnectionError::Fatal(error)) => {
            count_login(if error.code == sqlstate::INVALID_PASSWORD {
                "failed"
            } else {
                "refused"
            });
            ConnectionError::Fatal(error)
        }
    }
}

async fn open_connection<'a>(
    state: &'a ApiState,
    service: &'a PostgresService,
    transport: &'a mut ClientTransport,
    origin: ClientOrigin,
) -> ConnectionResult<ClientConnection<'a>> {
    let startup = ClientStartup { state, service, transport: &mut *transport };
    let client = timeout(STARTUP_TIME_MAX, startup.run(origin)).await.map_err(|_| {
        SqlError::new(sqlstate::QUERY_CANCELED, "canceling authentication due to timeout")
    })??;
    Ok(ClientConnection::open(state, service, transport, client).await?)
}
