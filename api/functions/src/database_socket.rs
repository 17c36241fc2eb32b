//! The PostgreSQL connections that a function opens to `SUPABASE_DB_URL`. They are in-memory
//! streams to this node, so they work while its port is closed.
//!
//! A connection is two requests of the guest (`api/support/wasm/javascript/sockets.js`). A GET
//! opens it and returns the server's bytes. A POST to that response's `Location` carries the
//! client's bytes.

use std::collections::HashMap;
use std::sync::OnceLock;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_wasm::BoxedBody;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::StatusCode;
use http::header::LOCATION;
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt, DuplexStream, WriteHalf};
use tokio::runtime::Handle;
use tokio_util::io::ReaderStream;
use tokio_util::task::AbortOnDropHandle;

const HOST_SUFFIX: &str = ".db.aerodb.internal";
/// The open connections of one invocation. The pools of common drivers have 10.
const CONNECTIONS_MAX: usize = 32;
/// The bytes in transit in each direction.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// Serves PostgreSQL's protocol on a stream, to a caller that is already authenticated.
pub type ServeConnection = fn(ApiState, Caller, DuplexStream) -> BoxFuture<'static, ()>;

/// The node's implementation, which `api` provides because services do not import each other.
#[derive(Default)]
struct ConnectionServer(OnceLock<ServeConnection>);

/// Lets functions connect to `SUPABASE_DB_URL`.
pub fn enable_database_connections(state: &ApiState, serve: ServeConnection) {
    state.service::<ConnectionServer>().0.get_or_init(|| serve);
}

/// The connections of one invocation. Dropping them rolls back their transactions.
pub(super) struct DatabaseSockets {
    /// The host name is the credential. It is random, so that a function which fetches or connects
    /// to a URL from its caller cannot be directed to the database.
    host: String,
    /// By the path of their POST request.
    connections: Mutex<HashMap<String, OpenConnection>>,
}

struct OpenConnection {
    server: AbortOnDropHandle<()>,
    /// Present until the POST request arrives.
    input: Option<WriteHalf<DuplexStream>>,
}

/// Whether `host` has the form of a database address. Such requests never leave the node.
pub(super) fn is_database_host(host: &str) -> bool {
    host.ends_with(HOST_SUFFIX)
}

pub(super) fn generate_database_host() -> String {
    format!("{:032x}{HOST_SUFFIX}", rand::random::<u128>())
}

/// The value of `SUPABASE_DB_URL`. Some drivers require a password, which is not checked.
pub(super) fn format_database_url(host: &str) -> String {
    format!("postgresql://postgres:unused@{host}:5432/postgres?sslmode=disable")
}

impl DatabaseSockets {
    pub(super) fn new(host: String) -> Self {
        Self { host, connections: Mutex::default() }
    }

    pub(super) fn check_host(&self, host: &str) -> Result<(), Problem> {
        if host == self.host {
            return Ok(());
        }
        Err(Problem::new(Code::Forbidden, "this is not the invocation's SUPABASE_DB_URL"))
    }

    /// Opens a connection, which runs on `threads`. The response streams the server's bytes.
    pub(super) fn open(
        &self,
        state: &ApiState,
        caller: Caller,
        threads: &Handle,
    ) -> Result<Response, Problem> {
        let serve = state.service::<ConnectionServer>().0.get().copied();
        let serve = serve.ok_or_else(|| Problem::internal("connections are not set up"))?;
        let mut connections = self.connections.lock();
        connections.retain(|_, connection| !connection.server.is_finished());
        if connections.len() >= CONNECTIONS_MAX {
            let detail = format!(
                "an invocation can have at most {CONNECTIONS_MAX} connections: use a smaller pool"
            );
            return Err(Problem::new(Code::FunctionLimit, detail));
        }
        let (client, server) = tokio::io::duplex(BUFFER_BYTES_MAX);
        let (output, input) = tokio::io::split(client);
        let server = AbortOnDropHandle::new(threads.spawn(serve(state.clone(), caller, server)));
        let path = format!("/{}", uuid::Uuid::now_v7());
        connections.insert(path.clone(), OpenConnection { server, input: Some(input) });
        let body = Body::from_stream(ReaderStream::with_capacity(output, BUFFER_BYTES_MAX));
        Ok(([(LOCATION, path)], body).into_response())
    }

    /// Passes `body` to the connection at `path`, until one of them ends.
    pub(super) fn forward(&self, path: &str, body: BoxedBody) -> BoxFuture<'static, Response> {
        let input = self.connections.lock().get_mut(path).and_then(|open| open.input.take());
        let mut chunks = Body::new(body).into_data_stream();
        async move {
            let Some(mut input) = input else {
                return Problem::new(Code::NotFound, "the connection is closed").into_response();
            };
            while let Some(Ok(chunk)) = chunks.next().await {
                if input.write_all(&chunk).await.is_err() {
                    break;
                }
            }
            // If the server has closed the connection, the guest sees that when it reads.
            let _ = input.shutdown().await;
            StatusCode::NO_CONTENT.into_response()
        }
        .boxed()
    }
}
