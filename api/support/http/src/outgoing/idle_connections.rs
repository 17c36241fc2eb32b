//! HTTP/1.1 connections that wait for another request to the same server.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::body::Body;
use http::Uri;
use http::uri::{Authority, Scheme};
use hyper::client::conn::http1::SendRequest;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::panics;

const CONNECTIONS_MAX: usize = 32;
/// Shorter than the time after which gateways silently forget a connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// What a connection was opened, and its address was checked, for.
#[derive(PartialEq, Eq)]
pub(super) struct ConnectionOrigin {
    scheme: Option<Scheme>,
    authority: Option<Authority>,
    /// Set for the node's own functions, which do not admit other paths of the same authority.
    own_address: Option<SocketAddr>,
}

impl ConnectionOrigin {
    pub(super) fn new(uri: &Uri, own_address: Option<SocketAddr>) -> Self {
        Self { scheme: uri.scheme().cloned(), authority: uri.authority().cloned(), own_address }
    }
}

struct IdleConnection {
    id: u64,
    origin: ConnectionOrigin,
    sender: SendRequest<Body>,
    /// Dropping it ends the task that waits for the idle time.
    _is_idle: oneshot::Sender<()>,
}

#[derive(Default)]
pub(super) struct IdleConnections {
    /// The most recently used is last.
    connections: Mutex<Vec<IdleConnection>>,
    next_id: AtomicU64,
}

impl IdleConnections {
    pub(super) fn take(&self, origin: &ConnectionOrigin) -> Option<SendRequest<Body>> {
        let mut connections = self.connections.lock();
        connections.retain(|connection| !connection.sender.is_closed());
        let position = connections.iter().rposition(|connection| connection.origin == *origin)?;
        Some(connections.remove(position).sender)
    }

    /// Adds a connection once its current response has been read.
    pub(super) fn keep(self: &Arc<Self>, origin: ConnectionOrigin, mut sender: SendRequest<Body>) {
        let pool = Arc::downgrade(self);
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        panics::spawn(async move {
            if sender.ready().await.is_err() {
                return;
            }
            let (_is_idle, taken) = oneshot::channel();
            Self::change(&pool, |connections| {
                if connections.len() >= CONNECTIONS_MAX {
                    connections.remove(0);
                }
                connections.push(IdleConnection { id, origin, sender, _is_idle });
            });
            if timeout(IDLE_TIME_MAX, taken).await.is_err() {
                Self::change(&pool, |connections| connections.retain(|it| it.id != id));
            }
        });
    }

    fn change(pool: &Weak<Self>, change: impl FnOnce(&mut Vec<IdleConnection>)) {
        if let Some(pool) = pool.upgrade() {
            change(&mut pool.connections.lock());
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.connections.lock().is_empty()
    }
}
