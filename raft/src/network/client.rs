//! The implementation of openraft's network interface: a factory, and one client per node and
//! purpose.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_proto as proto;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::SnapshotResponse;
use openraft::{OptionalSend, RPCTypes};
use tonic::{Response, Status};

use crate::base::runtime::spawn::Spawner;
use crate::base::types::{MemberAddresses, TypeConfig, Vote, no_leader_vote};
use crate::storage::retention::LogRetention;
use crate::storage::snapshot::transfer::OutgoingTransfers;
use crate::storage::snapshot::{Snapshot, SnapshotDir, SnapshotVerifier};

use super::channels::{Lane, Lanes, PeerConnections, PeerRpcClient};
use super::commit_delay::AwaitedCommit;
use super::errors::{self, RpcError};
use super::options::NetworkOptions;
use super::wire::{
    self, Append, AppendResult, Ballot, LeaderTransfer, LeaderTransferResult, VoteResult,
};
use super::{pipeline, snapshot};
use crate::base::identity::NodeIdentity;

/// Reconnection backoff in milliseconds; the last value repeats. The delays are short because an
/// election takes little more than the longest of them.
const BACKOFF_MS: [u64; 5] = [50, 100, 200, 400, 500];

/// Creates clients for openraft. Clones share all state.
#[derive(Clone)]
pub(crate) struct PeerClientFactory {
    identity: Arc<NodeIdentity>,
    channels: Arc<PeerConnections>,
    transfers: Arc<OutgoingTransfers>,
    spawner: Arc<dyn Spawner>,
    pub(crate) retention: Arc<LogRetention>,
    announced_commit: Arc<AtomicU64>,
    pub(crate) awaited_commit: AwaitedCommit,
    verifier: Option<SnapshotVerifier>,
}

impl PeerClientFactory {
    pub(crate) fn new(
        identity: Arc<NodeIdentity>,
        channels: Arc<PeerConnections>,
        spawner: Arc<dyn Spawner>,
        retention: Arc<LogRetention>,
    ) -> Self {
        Self {
            identity,
            channels,
            transfers: Arc::default(),
            spawner,
            retention,
            announced_commit: Arc::default(),
            awaited_commit: AwaitedCommit::default(),
            verifier: None,
        }
    }

    /// Verifies each snapshot before it is sent, and reports damage instead of stopping Raft.
    pub(crate) fn with_verifier(self, verifier: SnapshotVerifier) -> Self {
        Self { verifier: Some(verifier), ..self }
    }

    /// Sends a snapshot to a member that asked for one to replace its damaged state.
    pub(crate) async fn send_requested_snapshot(
        &self,
        target: u64,
        peer: &MemberAddresses,
        snapshot: &SnapshotDir,
        install_timeout: Duration,
    ) -> Result<(), StreamingError<TypeConfig>> {
        let client = self.build_client(target, peer, false);
        client.send_snapshot(no_leader_vote(), snapshot, install_timeout).await.map(drop)
    }

    /// The highest commit index that has been sent to another node.
    pub(crate) fn announced_commit(&self) -> Arc<AtomicU64> {
        self.announced_commit.clone()
    }

    /// The progress of outgoing snapshots.
    pub(crate) fn transfers(&self) -> &Arc<OutgoingTransfers> {
        &self.transfers
    }

    fn build_client(
        &self,
        target: u64,
        peer: &MemberAddresses,
        heartbeats: bool,
    ) -> RaftPeerClient {
        let peer = self.identity.locate_member(target, peer);
        let link = PeerLink {
            identity: self.identity.clone(),
            channels: self.channels.clone(),
            lanes: self.channels.connections_to(target, &peer.peer_addr),
            spawner: self.spawner.clone(),
            to: target,
            retention: self.retention.clone(),
            announced_commit: self.announced_commit.clone(),
            awaited_commit: self.awaited_commit.clone(),
        };
        RaftPeerClient {
            link,
            heartbeats,
            transfers: self.transfers.clone(),
            verifier: self.verifier.clone(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerClientFactory {
    type Network = RaftPeerClient;

    async fn new_client(&mut self, target: u64, node: &MemberAddresses) -> RaftPeerClient {
        self.build_client(target, node, false)
    }

    async fn new_heartbeat_client(
        &mut self,
        target: u64,
        node: &MemberAddresses,
    ) -> RaftPeerClient {
        self.build_client(target, node, true)
    }
}

/// The connections and identity used to call one node.
#[derive(Clone)]
pub(super) struct PeerLink {
    identity: Arc<NodeIdentity>,
    channels: Arc<PeerConnections>,
    lanes: Lanes,
    pub(super) spawner: Arc<dyn Spawner>,
    to: u64,
    pub(super) retention: Arc<LogRetention>,
    announced_commit: Arc<AtomicU64>,
    pub(super) awaited_commit: AwaitedCommit,
}

impl PeerLink {
    pub(super) fn client(&self, lane: Lane) -> PeerRpcClient {
        self.lanes.client(lane)
    }

    pub(super) fn options(&self) -> &NetworkOptions {
        self.channels.options()
    }

    pub(super) fn to(&self) -> u64 {
        self.to
    }

    /// Encodes `request`, and records its commit index in `announced_commit`. The follower may
    /// serve reads up to that index, so this leader's lease reads must wait for it too.
    pub(super) fn announce(&self, request: &Append) -> proto::AppendRequest {
        let committed = request.leader_commit.map_or(0, |id| id.index());
        self.announced_commit.fetch_max(committed, Ordering::SeqCst);
        wire::append_to_wire(request, self.target())
    }

    /// The target header of every message.
    pub(super) fn target(&self) -> proto::Target {
        self.identity.target(self.to)
    }

    pub(super) fn timeout(&self, action: RPCTypes, limit: Duration) -> RpcError {
        errors::timeout(action, self.identity.node_id(), self.to, limit)
    }

    /// Awaits the response to a call for at most `limit`.
    pub(super) async fn with_timeout<T>(
        &self,
        action: RPCTypes,
        limit: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, RpcError> {
        match tokio::time::timeout(limit, call).await {
            Ok(response) => {
                response.map(Response::into_inner).map_err(|status| errors::from_status(&status))
            }
            Err(_) => Err(self.timeout(action, limit)),
        }
    }
}

/// openraft's client for one node.
pub(crate) struct RaftPeerClient {
    link: PeerLink,
    /// Whether this client sends heartbeats, one call each on the control connection. Otherwise it
    /// pipelines entries on the replication connection.
    heartbeats: bool,
    transfers: Arc<OutgoingTransfers>,
    verifier: Option<SnapshotVerifier>,
}

impl RaftPeerClient {
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: &SnapshotDir,
        install_timeout: Duration,
    ) -> Result<Vote, StreamingError<TypeConfig>> {
        let Self { link, transfers, verifier, .. } = self;
        let spawner = &link.spawner;
        let verifier = verifier.as_ref();
        let sending =
            snapshot::send(link, transfers, spawner, verifier, vote, snapshot, install_timeout);
        match (sending.await, verifier) {
            // A storage error would stop Raft before this node can hand over its leadership.
            (Err(StreamingError::StorageError(error)), Some(verifier)) => {
                verifier.report_damage(&error.to_string());
                Err(errors::from_status(&Status::unavailable(error.to_string())).into())
            }
            (sent, _) => sent,
        }
    }

    async fn append_once(
        link: &PeerLink,
        request: &Append,
        limit: Duration,
    ) -> Result<AppendResult, RpcError> {
        let mut client = link.client(Lane::Control);
        let call = client.append_once(link.announce(request));
        let response = link.with_timeout(RPCTypes::AppendEntries, limit, call).await?;
        wire::appended_from_wire(&response).map_err(|status| errors::from_status(&status))
    }

    /// Makes one call per request, and stops at the first failure.
    fn append_one_by_one<S>(
        link: PeerLink,
        input: S,
        limit: Duration,
    ) -> BoxStream<'static, Result<AppendResult, RpcError>>
    where
        S: Stream<Item = Append> + Send + Unpin + 'static,
    {
        stream::unfold(Some((link, input)), move |state| async move {
            let (link, mut input) = state?;
            let request = input.next().await?;
            let response = Self::append_once(&link, &request, limit).await;
            let rest = matches!(response, Ok(Ok(_))).then_some((link, input));
            Some((response, rest))
        })
        .boxed()
    }
}

impl NetStreamAppend<TypeConfig> for RaftPeerClient {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = Append> + OptionalSend + Unpin + 'static,
    {
        let link = self.link.clone();
        if self.heartbeats {
            let responses = Self::append_one_by_one(link, input, option.soft_ttl());
            return Box::pin(async move { Ok(responses) });
        }
        let stall = option.soft_ttl().max(link.options().append_stall_timeout);
        Box::pin(async move {
            pipeline::open(&link, link.client(Lane::Replication), input, stall).await
        })
    }
}

impl NetVote<TypeConfig> for RaftPeerClient {
    async fn vote(&mut self, ballot: Ballot, option: RPCOption) -> Result<VoteResult, RpcError> {
        let mut client = self.link.client(Lane::Control);
        let call = client.vote(wire::ballot_to_wire(&ballot, self.link.target()));
        let response = self.link.with_timeout(RPCTypes::Vote, option.soft_ttl(), call).await?;
        wire::voted_from_wire(&response).map_err(|status| errors::from_status(&status))
    }

    /// Without this method, openraft would treat every pre-vote as granted.
    async fn pre_vote(
        &mut self,
        ballot: Ballot,
        option: RPCOption,
    ) -> Result<VoteResult, RpcError> {
        let mut client = self.link.client(Lane::Control);
        let call = client.pre_vote(wire::ballot_to_wire(&ballot, self.link.target()));
        let response = self.link.with_timeout(RPCTypes::Vote, option.soft_ttl(), call).await?;
        wire::voted_from_wire(&response).map_err(|status| errors::from_status(&status))
    }
}

impl NetTransferLeader<TypeConfig> for RaftPeerClient {
    async fn transfer_leader(
        &mut self,
        transfer: LeaderTransfer,
        option: RPCOption,
    ) -> Result<LeaderTransferResult, RpcError> {
        let mut client = self.link.client(Lane::Control);
        let call = client.transfer_leader(wire::transfer_to_wire(&transfer, self.link.target()));
        let response =
            self.link.with_timeout(RPCTypes::TransferLeader, option.soft_ttl(), call).await?;
        wire::transferred_from_wire(&response, &transfer)
            .map_err(|status| errors::from_status(&status))
    }
}

impl NetSnapshot<TypeConfig> for RaftPeerClient {
    type SnapshotData = SnapshotDir;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sending = self.send_snapshot(vote, &snapshot.snapshot, option.hard_ttl());
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = sending => Ok(SnapshotResponse::new(response?)),
        }
    }
}

impl NetBackoff<TypeConfig> for RaftPeerClient {
    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MS[BACKOFF_MS.len() - 1];
        Some(Backoff::new(
            BACKOFF_MS.into_iter().chain(std::iter::repeat(last)).map(Duration::from_millis),
        ))
    }
}
