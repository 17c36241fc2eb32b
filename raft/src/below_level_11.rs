//! Handles log entries above 4 MiB. Below feature level 11, a large write is a single entry of that
//! size. From that level on, it is split into smaller ones.
//!
//! Delete this module and its calls when a node can no longer run below level 11. The log of a
//! cluster that has just reached that level can still hold such entries.

use std::sync::Arc;

use aerodb_engine::decide::Decider;
use aerodb_proto as proto;
use futures::future::BoxFuture;
use tonic::{Response, Status};

use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::network::PeerRpcClient;

/// The maximum size of the entries in one request on a replication stream, which the consensus
/// thread encodes. It equals the default size of a read from the log, so that a follower's catch-up
/// stays pipelined.
pub(crate) const STREAMED_APPEND_BYTES_MAX: usize = 4 << 20;

/// Pauses the leader's evaluation of commands (*deciding*) while a large write is replicated and
/// applied. Each command would otherwise iterate over that write's pending documents.
#[derive(Default)]
pub(crate) struct LargeCommit {
    /// The entry for which deciding is paused.
    seq: Option<u64>,
}

impl LargeCommit {
    /// Pauses deciding for the large write in the entry under construction.
    pub(crate) fn begin(&mut self, decider: &Decider) {
        if decider.feature_level() < proto::FEATURE_LEVEL_11 {
            self.seq = Some(decider.next_seq());
        }
    }

    /// Resumes deciding if the large write is applied.
    pub(crate) fn end_if_applied(&mut self, applied_seq: u64) {
        self.seq.take_if(|seq| *seq <= applied_seq);
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.seq.is_some()
    }
}

/// Sends a large entry in its own call, outside the replication stream. Encoding copies the entry
/// several times for each follower, and doing that on the consensus thread can delay heartbeats
/// beyond the election timeout. To keep entries in order, the call starts only when all earlier
/// requests are acknowledged, and later requests wait for its response.
#[derive(Default)]
pub(crate) struct LargeAppend {
    /// The prepared call, which does not start until it is first polled.
    call: Option<BoxFuture<'static, Result<proto::AppendResponse, Status>>>,
}

impl LargeAppend {
    /// Prepares the call. `encode` runs on a blocking thread, and tonic serializes its result on
    /// the threads of the connection of `client`.
    pub(crate) fn prepare(
        &mut self,
        mut client: PeerRpcClient,
        spawner: Arc<dyn Spawner>,
        encode: impl FnOnce() -> proto::AppendRequest + Send + 'static,
    ) {
        self.call = Some(Box::pin(async move {
            let message = run_blocking(spawner.as_ref(), encode).await;
            client.append_once(message).await.map(Response::into_inner)
        }));
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.call.is_some()
    }

    /// Runs the call if it is the only request in flight, and never returns otherwise. The call
    /// survives if this future is dropped.
    pub(crate) async fn wait_for_response(
        &mut self,
        in_flight_count: usize,
    ) -> Result<proto::AppendResponse, Status> {
        let response = match self.call.as_mut() {
            Some(call) if in_flight_count <= 1 => call.await,
            _ => std::future::pending().await,
        };
        self.call = None;
        response
    }
}
