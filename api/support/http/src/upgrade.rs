//! Connections that go on in another protocol once a request was answered with status 101.
//!
//! The connection's own task goes on with them. So they keep their place among the connections, are
//! told when the node drains, and a panic ends one of them only.

use std::sync::Arc;

use axum::response::Response;
use futures::future::BoxFuture;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::watch;

/// A connection that no longer speaks HTTP.
pub type UpgradedConnection = TokioIo<Upgraded>;

/// Serves a connection until it ends.
pub type UpgradeHandler =
    Box<dyn FnOnce(UpgradedConnection, CloseSignal) -> BoxFuture<'static, ()> + Send>;

/// Tells a connection that it is to end, and is held until it has.
pub struct CloseSignal {
    told: watch::Receiver<()>,
    is_told: bool,
}

impl CloseSignal {
    pub(super) fn new(told: watch::Receiver<()>) -> Self {
        Self { told, is_told: false }
    }

    /// Waits until the connection is to end in order.
    pub async fn wait(&mut self) {
        if !self.is_told {
            // An error means that connections are cut off already.
            let _ = self.told.changed().await;
            self.is_told = true;
        }
    }
}

/// Marks an answer after which the connection speaks another protocol.
#[derive(Clone)]
pub(crate) struct ProtocolUpgrade(Arc<Mutex<Option<(OnUpgrade, UpgradeHandler)>>>);

impl ProtocolUpgrade {
    /// Goes on with the connection.
    pub(super) async fn run(self, closing: CloseSignal) {
        let Some((upgrade, work)) = self.0.lock().take() else { return };
        match upgrade.await {
            Ok(upgraded) => work(TokioIo::new(upgraded), closing).await,
            Err(error) => {
                tracing::debug!(%error, "connection closed before the protocol upgrade")
            }
        }
    }
}

/// `answer`, after which `work` has the connection that `upgrade` belongs to.
pub fn upgrade_response(
    mut answer: Response,
    upgrade: OnUpgrade,
    work: UpgradeHandler,
) -> Response {
    answer.extensions_mut().insert(ProtocolUpgrade(Arc::new(Mutex::new(Some((upgrade, work))))));
    answer
}
