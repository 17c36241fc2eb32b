//! Switches connections between services: one while the node starts, one afterwards, and one for
//! apps while the node is paused.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use futures::future::BoxFuture;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::paused::{paused, serves};
use crate::service::ApiService;
use aerodb_api_http::https::ClientListener;
use aerodb_api_http::serve::{self, ConnectionService};

/// Switches connections between services: one while the node starts, one afterwards, and one for
/// apps while the node is paused. Cheap to clone.
#[derive(Clone)]
pub struct SwitchService(Arc<SwitchState>);

struct SwitchState {
    starting: ApiService,
    open: OnceLock<ApiService>,
    /// For apps while the node is paused.
    paused: ApiService,
    is_paused: AtomicBool,
    /// Told when connections are to be closed.
    closing: Notify,
}

impl SwitchService {
    /// A door to `starting`, until it is opened.
    pub fn new(starting: ApiService) -> Self {
        Self(Arc::new(SwitchState {
            paused: paused(starting.front().clone()),
            starting,
            open: OnceLock::new(),
            is_paused: AtomicBool::new(false),
            closing: Notify::new(),
        }))
    }

    /// From now on requests go to `service`, on connections that are open already too.
    pub fn open(&self, service: ApiService) {
        // Opened twice it leads to the first: a node has one API.
        let _ = self.0.open.set(service);
    }

    /// Refuses requests of apps from now on, or takes them again.
    pub fn set_paused(&self, is_paused: bool) {
        self.0.is_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Closes the connections that are open, once their requests are answered. New ones are taken.
    pub fn close_connections(&self) {
        self.0.closing.notify_one();
    }
}

impl SwitchState {
    /// Whether the node is paused, and `request` is one of an app.
    fn refuses(&self, request: &Request) -> bool {
        let path = request.uri().path();
        let prefix = &*self.paused.front().options().path_prefix;
        self.is_paused.load(Ordering::Relaxed) && !serves(path.strip_prefix(prefix).unwrap_or(path))
    }
}

impl ConnectionService for SwitchService {
    // Not an `async fn`: it would have room for the other future twice.
    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        let service = match self.0.open.get() {
            Some(_) if self.0.refuses(&request) => &self.0.paused,
            Some(open) => open,
            None => &self.0.starting,
        };
        service.answer(request)
    }

    fn closing(&self) -> impl Future<Output = ()> + Send {
        self.0.closing.notified()
    }
}

/// Serves what `door` leads to on `listener` until `shutdown` is cancelled; then takes no new
/// connections, lets requests under way finish for at most `drain`, and closes the rest.
///
/// # Errors
/// Never for a connection's sake; at present never at all.
pub fn serve(
    listener: impl Into<ClientListener>,
    door: SwitchService,
    shutdown: CancellationToken,
    drain: Duration,
) -> BoxFuture<'static, io::Result<()>> {
    serve_listener(listener.into(), door, shutdown, drain)
}

/// Neither generic nor `async`, so that this optimized crate compiles the server, not its caller.
fn serve_listener(
    listener: ClientListener,
    door: SwitchService,
    shutdown: CancellationToken,
    drain: Duration,
) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(serve::serve(listener, door, shutdown, drain, serve::UNREAD_TIME_MAX))
}
