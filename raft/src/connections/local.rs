//! Runs the requests of connections whose client is connected to the leader itself. Such a request
//! runs directly on the client's task, without being encoded or sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use aerodb_proto::{ConnectionRequest, ConnectionResponse};
use futures::future::BoxFuture;
use tokio::runtime::Handle;

use super::hosted::LeaderReply;
use super::server::{AdmittedRequest, admit};
use crate::node::RaftNode;

/// A request in progress. If this future is dropped, the request finishes on another task. It
/// cannot be abandoned, because a worker thread may still be running the transaction, and could
/// take a lock after the connection's locks were released.
pub(super) struct LocalRequest<'a> {
    runtime: &'a Handle,
    /// Absent once it has finished or panicked.
    running: Option<BoxFuture<'static, LeaderReply>>,
}

impl<'a> LocalRequest<'a> {
    pub(super) fn new(node: &'a Arc<RaftNode>, request: Arc<ConnectionRequest>) -> Self {
        let runtime = &node.consensus.proposer.host().runtime;
        Self { runtime, running: Some(Box::pin(serve(node.clone(), request))) }
    }
}

async fn serve(node: Arc<RaftNode>, request: Arc<ConnectionRequest>) -> LeaderReply {
    match admit(&node, node.options.node_id, &request) {
        Ok(AdmittedRequest { connection, cancel }) => {
            connection.lock().await.serve(&request, cancel).await
        }
        Err(failure) => {
            let response = ConnectionResponse { failure: failure.into(), ..Default::default() };
            LeaderReply { response, outcome: None }
        }
    }
}

impl Future for LocalRequest<'_> {
    type Output = LeaderReply;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<LeaderReply> {
        let mut running = self.running.take().expect("a finished request is not polled");
        // Enter the node's runtime, so that it runs any work that the request spawns. The client's
        // runtime may have too few worker threads, or stacks that are too small for SQL.
        let runtime = self.runtime;
        let _entered = runtime.enter();
        let polled = running.as_mut().poll(context);
        if polled.is_pending() {
            self.running = Some(running);
        }
        polled
    }
}

impl Drop for LocalRequest<'_> {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            self.runtime.spawn(running);
        }
    }
}
