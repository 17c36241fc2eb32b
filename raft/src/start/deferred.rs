//! A stand-in for Raft behind the peer port, which opens before Raft has started. Until then, it
//! rejects every call except a snapshot that replaces a damaged state. Afterwards it delegates.

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};

use super::apply_backlog::wait_for_small_backlog;
use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::base::types::{Vote, no_leader_vote};
use crate::network::{
    Append, AppendResult, Ballot, Consensus, LeaderTransfer, LeaderTransferResult, RaftStopped,
    VoteResult,
};
use crate::storage::Raft;
use crate::storage::log::LogStore;
use crate::storage::snapshot::{Snapshot, SnapshotStore};

/// Raft, once it runs.
#[derive(Default)]
pub(crate) struct DeferredConsensus {
    running: OnceLock<Arc<(Raft, LogStore)>>,
    /// Set while the node waits for a snapshot.
    repair: tokio::sync::Mutex<Option<SnapshotSink>>,
}

/// Where a snapshot goes before Raft runs.
pub(crate) struct SnapshotSink {
    pub(crate) store: Arc<SnapshotStore>,
    pub(crate) spawner: Arc<dyn Spawner>,
}

impl DeferredConsensus {
    /// Attaches Raft once it is running.
    pub(crate) fn set(&self, raft: Raft, log: LogStore) {
        drop(self.running.set(Arc::new((raft, log))));
    }

    /// Starts or stops accepting snapshots. Waits for a snapshot that is being stored.
    pub(crate) async fn set_snapshot_sink(&self, sink: Option<SnapshotSink>) {
        *self.repair.lock().await = sink;
    }

    fn get(&self) -> Result<&Raft, RaftStopped> {
        self.running.get().map(|running| &running.0).ok_or(RaftStopped::Stopped)
    }
}

impl Consensus for DeferredConsensus {
    fn append_stream(
        &self,
        requests: BoxStream<'static, Append>,
    ) -> BoxStream<'static, Result<AppendResult, RaftStopped>> {
        let Some(running) = self.running.get() else {
            return stream::iter([Err(RaftStopped::Stopped)]).boxed();
        };
        let state = (requests, running.clone());
        let paced = stream::unfold(state, |(mut requests, running)| async move {
            wait_for_small_backlog(&running.0, &running.1).await;
            Some((requests.next().await?, (requests, running)))
        });
        Consensus::append_stream(&running.0, paced.boxed())
    }

    fn append_once(&self, request: Append) -> BoxFuture<'_, Result<AppendResult, RaftStopped>> {
        Box::pin(async move { Consensus::append_once(self.get()?, request).await })
    }

    fn vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>> {
        Box::pin(async move { Consensus::vote(self.get()?, ballot).await })
    }

    fn pre_vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>> {
        Box::pin(async move { Consensus::pre_vote(self.get()?, ballot).await })
    }

    fn transfer_leader(
        &self,
        transfer: LeaderTransfer,
    ) -> BoxFuture<'_, Result<LeaderTransferResult, RaftStopped>> {
        Box::pin(async move { Consensus::transfer_leader(self.get()?, transfer).await })
    }

    fn known_vote(&self) -> Vote {
        self.get().map_or_else(|_| Vote::new(0, 0), Consensus::known_vote)
    }

    fn applied_index(&self) -> Option<u64> {
        self.get().ok().and_then(Consensus::applied_index)
    }

    fn install(&self, vote: Vote, snapshot: Snapshot) -> BoxFuture<'_, Result<Vote, RaftStopped>> {
        Box::pin(async move {
            if let Some(sink) = &*self.repair.lock().await {
                let store = sink.store.clone();
                let adopt = move || store.adopt(snapshot.snapshot);
                return run_blocking(sink.spawner.as_ref(), adopt).await.map(|_| vote).map_err(
                    |error| {
                        tracing::error!(%error, "cannot store the received snapshot");
                        RaftStopped::Stopped
                    },
                );
            }
            // Ignore a snapshot that was requested for a repair but arrives after it has ended.
            if vote == no_leader_vote() {
                return Ok(self.known_vote());
            }
            Consensus::install(self.get()?, vote, snapshot).await
        })
    }
}
