//! The peer server's interface to Raft: a narrow trait, so that the network is tested without a
//! cluster.

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{Fatal, RaftError};
use openraft::storage::RaftStateMachine;

use crate::base::types::{TypeConfig, Vote};
use crate::storage::snapshot::{Snapshot, SnapshotDir};

use super::wire::{Append, AppendResult, Ballot, LeaderTransfer, LeaderTransferResult, VoteResult};

/// Raft has stopped.
pub(crate) type RaftStopped = Fatal<TypeConfig>;

/// The receiving side of Raft.
pub(crate) trait Consensus: Send + Sync + 'static {
    /// Handles requests and responds in order. The first rejection ends the response stream.
    fn append_stream(
        &self,
        requests: BoxStream<'static, Append>,
    ) -> BoxStream<'static, Result<AppendResult, RaftStopped>>;

    /// Handles a single request, which is a heartbeat or has a large entry.
    fn append_once(&self, request: Append) -> BoxFuture<'_, Result<AppendResult, RaftStopped>>;

    /// Grants or denies a vote.
    fn vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>>;

    /// Reports whether the vote would be granted, without changing any state.
    fn pre_vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>>;

    /// Takes over leadership, or yields to the node that does.
    fn transfer_leader(
        &self,
        transfer: LeaderTransfer,
    ) -> BoxFuture<'_, Result<LeaderTransferResult, RaftStopped>>;

    /// The highest vote that this node has seen.
    fn known_vote(&self) -> Vote;

    /// The last entry that this node has applied.
    fn applied_index(&self) -> Option<u64>;

    /// Installs a fully received snapshot and returns this node's vote. If that is higher than
    /// `vote`, nothing was installed.
    fn install(&self, vote: Vote, snapshot: Snapshot) -> BoxFuture<'_, Result<Vote, RaftStopped>>;
}

impl<M> Consensus for openraft::Raft<TypeConfig, M>
where
    M: RaftStateMachine<TypeConfig, SnapshotData = SnapshotDir>,
{
    fn append_stream(
        &self,
        requests: BoxStream<'static, Append>,
    ) -> BoxStream<'static, Result<AppendResult, RaftStopped>> {
        self.stream_append(requests).boxed()
    }

    fn append_once(&self, request: Append) -> BoxFuture<'_, Result<AppendResult, RaftStopped>> {
        Box::pin(async move { self.append_entries(request).await.map_err(stopped) })
    }

    fn vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>> {
        Box::pin(async move { self.vote(ballot).await.map_err(stopped) })
    }

    fn pre_vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>> {
        Box::pin(async move { self.pre_vote(ballot).await.map_err(stopped) })
    }

    fn transfer_leader(
        &self,
        transfer: LeaderTransfer,
    ) -> BoxFuture<'_, Result<LeaderTransferResult, RaftStopped>> {
        Box::pin(self.handle_transfer_leader(transfer))
    }

    fn known_vote(&self) -> Vote {
        self.metrics().borrow_watched().vote
    }

    fn applied_index(&self) -> Option<u64> {
        self.metrics().borrow_watched().last_applied.map(|id| id.index())
    }

    fn install(&self, vote: Vote, snapshot: Snapshot) -> BoxFuture<'_, Result<Vote, RaftStopped>> {
        Box::pin(async move { Ok(self.install_full_snapshot(vote, snapshot).await?.vote) })
    }
}

fn stopped(error: RaftError<TypeConfig>) -> RaftStopped {
    match error {
        RaftError::APIError(never) => match never {},
        RaftError::Fatal(fatal) => fatal,
    }
}
