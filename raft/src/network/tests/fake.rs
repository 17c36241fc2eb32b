//! A node with a fake Raft that tests control.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aerodb_proto as proto;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use openraft::RaftNetworkFactory;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::base::runtime::spawn::{TaskSpawner, ThreadSpawner};
use crate::base::types::{LogId, MemberAddresses, Payload, Proposal, ReplicatedEntry, Vote};
use crate::network::peers::Peers;
use crate::storage::snapshot::transfer::SnapshotReceiver;
use crate::storage::snapshot::{Snapshot, SnapshotDir, manifest};

use super::super::client::RaftPeerClient;
use super::super::consensus::RaftStopped;
use super::super::wire::{
    Append, AppendResult, Ballot, LeaderTransfer, LeaderTransferResult, VoteResult,
};
use super::super::*;

pub(super) const TERM: u64 = 3;
pub(crate) const NODE: u64 = 2;
/// The command number at which the node ends its response stream, while it keeps accepting
/// commands.
pub(crate) const ENDS_ANSWERS: u64 = u64::MAX;

pub(super) fn leader() -> Vote {
    Vote::new_committed(TERM, 1)
}

pub(super) fn log_id(index: u64) -> LogId {
    LogId::new(crate::base::types::CommittedLeaderId::new(TERM), index)
}

/// A request with one entry of `bytes` bytes at `index`.
pub(super) fn append(index: u64, bytes: usize) -> Append {
    let payload = Payload::Normal(Proposal(vec![index as u8; bytes].into()));
    Append {
        vote: leader(),
        prev_log_id: (index > 0).then(|| log_id(index - 1)),
        entries: vec![ReplicatedEntry { log_id: log_id(index), payload }],
        leader_commit: None,
    }
}

pub(super) fn heartbeat() -> Append {
    Append {
        vote: leader(),
        prev_log_id: Some(log_id(9)),
        entries: Vec::new(),
        leader_commit: Some(log_id(8)),
    }
}

type AppendResponder = Box<dyn Fn(&Append) -> AppendResult + Send + Sync>;

/// A fake Raft that returns configured responses and records its requests.
pub(crate) struct FakeRaft {
    /// The response to entries. If `None`, the node never responds.
    pub(super) answer: Mutex<Option<AppendResponder>>,
    /// The number of requests that must arrive before the first response.
    pub(super) answers_after: AtomicUsize,
    pub(super) appended: Mutex<Vec<Append>>,
    pub(super) heartbeats: AtomicUsize,
    pub(super) ballots: Mutex<Vec<(&'static str, Ballot)>>,
    pub(super) grants: bool,
    pub(super) transferred: Mutex<LeaderTransferResult>,
    pub(super) known_vote: Mutex<Vote>,
    pub(super) applied_index: Option<u64>,
    pub(super) installed: Mutex<Vec<SnapshotDir>>,
    pub(super) home: TempDir,
}

impl Default for FakeRaft {
    fn default() -> Self {
        let last =
            |request: &Append| Ok(request.entries.last().map(|e| e.log_id).or(request.prev_log_id));
        Self {
            answer: Mutex::new(Some(Box::new(last))),
            answers_after: AtomicUsize::new(1),
            appended: Mutex::default(),
            heartbeats: AtomicUsize::default(),
            ballots: Mutex::default(),
            grants: false,
            transferred: Mutex::new(Ok(())),
            known_vote: Mutex::new(Vote::new(0, 0)),
            applied_index: None,
            installed: Mutex::default(),
            home: tempfile::tempdir().unwrap(),
        }
    }
}

impl FakeRaft {
    fn voted(&self, kind: &'static str, ballot: Ballot) -> Result<VoteResult, RaftStopped> {
        let answer = VoteResult::new(ballot.vote, Some(log_id(7)), self.grants);
        self.ballots.lock().push((kind, ballot));
        Ok(answer)
    }

    async fn answer(&self, request: Append) -> AppendResult {
        let answer = self.answer.lock().as_ref().map(|answer| answer(&request));
        self.appended.lock().push(request);
        match answer {
            Some(answer) => answer,
            None => std::future::pending().await,
        }
    }
}

/// Shared, so that a test can inspect it.
pub(super) struct FakeConsensus(pub(super) Arc<FakeRaft>);

impl Consensus for FakeConsensus {
    fn append_stream(
        &self,
        mut requests: BoxStream<'static, Append>,
    ) -> BoxStream<'static, Result<AppendResult, RaftStopped>> {
        let raft = self.0.clone();
        // As in openraft, a separate task consumes the requests.
        let (taken, answering) = tokio::sync::mpsc::channel(64);
        let reader = raft.clone();
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                let answer = reader.answer(request).await;
                if taken.send(answer).await.is_err() {
                    break;
                }
            }
        });
        stream::unfold(Some(answering), move |answering| {
            let raft = raft.clone();
            async move {
                let mut answering = answering?;
                let answer = answering.recv().await?;
                while raft.appended.lock().len() < raft.answers_after.load(Ordering::SeqCst) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                let rest = answer.is_ok().then_some(answering);
                Some((Ok(answer), rest))
            }
        })
        .boxed()
    }

    fn append_once(&self, request: Append) -> BoxFuture<'_, Result<AppendResult, RaftStopped>> {
        self.0.heartbeats.fetch_add(1, Ordering::SeqCst);
        Box::pin(async move { Ok(self.0.answer(request).await) })
    }

    fn vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>> {
        Box::pin(async move { self.0.voted("vote", ballot) })
    }

    fn pre_vote(&self, ballot: Ballot) -> BoxFuture<'_, Result<VoteResult, RaftStopped>> {
        Box::pin(async move { self.0.voted("pre_vote", ballot) })
    }

    fn transfer_leader(
        &self,
        _: LeaderTransfer,
    ) -> BoxFuture<'_, Result<LeaderTransferResult, RaftStopped>> {
        let answer = self.0.transferred.lock().clone();
        Box::pin(async move { Ok(answer) })
    }

    fn known_vote(&self) -> Vote {
        *self.0.known_vote.lock()
    }

    fn applied_index(&self) -> Option<u64> {
        self.0.applied_index
    }

    fn install(&self, vote: Vote, snapshot: Snapshot) -> BoxFuture<'_, Result<Vote, RaftStopped>> {
        Box::pin(async move {
            let found = snapshot.snapshot;
            manifest::verify(found.path(), &found.manifest).unwrap();
            let kept =
                self.0.home.path().join(format!("installed-{}", self.0.installed.lock().len()));
            std::fs::rename(found.path(), &kept).unwrap();
            self.0.installed.lock().push(SnapshotDir::new(kept, found.manifest));
            Ok(vote)
        })
    }
}

/// A handler of non-Raft calls whose responses only show that the call arrived.
struct FakePeerHandler;

impl PeerHandler for FakePeerHandler {
    fn read_index(
        &self,
        _: proto::ReadIndexRequest,
    ) -> BoxFuture<'_, Result<proto::ReadIndexResponse, Status>> {
        Box::pin(async { Ok(proto::ReadIndexResponse { term: TERM, ..Default::default() }) })
    }

    fn second(&self, request: proto::SecondRequest) -> Result<proto::SecondResponse, Status> {
        Ok(proto::SecondResponse {
            term: TERM,
            grants_lease: request.asks_lease,
            ..Default::default()
        })
    }

    fn forward(
        &self,
        mut requests: BoxStream<'static, proto::ForwardRequest>,
    ) -> BoxStream<'static, Result<proto::ForwardResponse, Status>> {
        let (numbers, taken) = tokio::sync::mpsc::unbounded_channel();
        // Commands are accepted even if no response can be sent.
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                request.commands.iter().for_each(|command| drop(numbers.send(command.clone())));
            }
        });
        tokio_stream::wrappers::UnboundedReceiverStream::new(taken)
            .take_while(|command| std::future::ready(command.number != ENDS_ANSWERS))
            .map(|proto::ForwardedCommand { session, number, attempt, .. }| {
                let answer =
                    proto::ForwardedAnswer { session, number, attempt, ..Default::default() };
                Ok(proto::ForwardResponse { answers: vec![answer], ..Default::default() })
            })
            .boxed()
    }

    fn status(
        &self,
        _: proto::StatusRequest,
    ) -> BoxFuture<'_, Result<proto::StatusResponse, Status>> {
        Box::pin(async { Ok(proto::StatusResponse { node_id: NODE, ..Default::default() }) })
    }

    fn tell(&self, _: proto::TellRequest) -> Result<proto::TellResponse, Status> {
        Ok(proto::TellResponse::default())
    }

    fn ask(&self, request: proto::AskRequest) -> BoxFuture<'_, Result<proto::AskResponse, Status>> {
        let body = request.message.unwrap_or_default().body;
        Box::pin(async { Ok(proto::AskResponse { body, ..Default::default() }) })
    }

    fn promote(
        &self,
        _: proto::PromoteRequest,
    ) -> BoxFuture<'_, Result<proto::PromoteResponse, Status>> {
        Box::pin(async { Ok(proto::PromoteResponse { leader: NODE, ..Default::default() }) })
    }

    fn join(&self, _: proto::JoinRequest) -> BoxFuture<'_, Result<proto::JoinResponse, Status>> {
        Box::pin(async { Ok(proto::JoinResponse::default()) })
    }

    fn remove_node(
        &self,
        _: proto::RemoveNodeRequest,
    ) -> BoxFuture<'_, Result<proto::RemoveNodeResponse, Status>> {
        Box::pin(async { Ok(proto::RemoveNodeResponse::default()) })
    }

    fn rejoin(
        &self,
        _: proto::RejoinRequest,
    ) -> BoxFuture<'_, Result<proto::RejoinResponse, Status>> {
        Box::pin(async { Ok(proto::RejoinResponse::default()) })
    }

    fn plan(&self, _: proto::PlanRequest) -> Result<proto::PlanResponse, Status> {
        Ok(proto::PlanResponse::default())
    }
}

/// Node 2, the server.
pub(crate) struct TestPeerServer {
    pub(super) addr: String,
    pub(super) raft: Arc<FakeRaft>,
    pub(super) gate: Arc<VoteGate>,
    pub(super) incoming: Arc<SnapshotReceiver>,
    pub(super) stop: CancellationToken,
    pub(super) served: tokio::task::JoinHandle<std::io::Result<()>>,
}

impl TestPeerServer {
    pub(crate) async fn start(raft: FakeRaft) -> Self {
        Self::start_at("127.0.0.1:0", Arc::new(raft)).await
    }

    pub(super) async fn start_at(addr: &str, raft: Arc<FakeRaft>) -> Self {
        let listener = TcpConnector.listen(addr).await.unwrap();
        let addr = listener.local_addr.clone();
        let identity = Arc::new(NodeIdentity::new(NODE, addr.clone(), "here"));
        let gate = Arc::new(VoteGate::new(true));
        let root = raft.home.path().join("incoming");
        let incoming = Arc::new(
            SnapshotReceiver::open(root, Arc::new(ThreadSpawner::default())).await.unwrap(),
        );
        let stop = CancellationToken::new();
        let service = PeerService {
            identity,
            gate: gate.clone(),
            consensus: Arc::new(FakeConsensus(raft.clone())),
            incoming: incoming.clone(),
            handler: Arc::new(FakePeerHandler),
            refusals: Arc::default(),
            options: options(),
            stop: stop.clone(),
        };
        let served = tokio::spawn(serve(listener.accepted, service));
        Self { addr, raft, gate, incoming, stop, served }
    }

    pub(crate) fn peer(&self) -> MemberAddresses {
        MemberAddresses { generation: 0, http_addr: String::new(), peer_addr: self.addr.clone() }
    }
}

/// Short timeouts, to keep the tests fast.
pub(super) fn options() -> NetworkOptions {
    NetworkOptions {
        append_stall_timeout: Duration::from_millis(300),
        snapshot_idle_timeout: Duration::from_millis(500),
        shutdown_grace: Duration::from_millis(200),
        ..NetworkOptions::default()
    }
}

/// Node 1, the client, using `connector`.
pub(super) fn network_over(connector: Arc<dyn Connector>) -> PeerClientFactory {
    network_with(connector, 0)
}

/// Node 1, over connections of `connector`, with a log that begins at `first_log_index`.
fn network_with(connector: Arc<dyn Connector>, first_log_index: u64) -> PeerClientFactory {
    let identity = Arc::new(NodeIdentity::new(1, "127.0.0.1:1", "here"));
    let channels = Arc::new(PeerConnections::new(connector, Arc::new(TaskSpawner), options()));
    let spawner = Arc::new(ThreadSpawner::default());
    let network = PeerClientFactory::new(identity, channels, spawner, Arc::default());
    network.retention.release_before(first_log_index);
    network
}

/// A client of a node whose log begins at `first_log_index`.
pub(super) async fn client_of_purged(
    server: &TestPeerServer,
    first_log_index: u64,
) -> RaftPeerClient {
    network_with(Arc::new(TcpConnector), first_log_index).new_client(NODE, &server.peer()).await
}

pub(super) fn network() -> PeerClientFactory {
    network_over(Arc::new(TcpConnector))
}

pub(super) async fn client(server: &TestPeerServer) -> RaftPeerClient {
    network().new_client(NODE, &server.peer()).await
}

pub(super) async fn heartbeat_client(server: &TestPeerServer) -> RaftPeerClient {
    network().new_heartbeat_client(NODE, &server.peer()).await
}

/// openraft's option, with `soft_ttl` of `ms`.
pub(super) fn soft_ttl(ms: u64) -> openraft::network::RPCOption {
    openraft::network::RPCOption::new(Duration::from_millis(ms) * 4 / 3)
}

/// The members as node 1 knows them.
pub(crate) fn peers(members: BTreeMap<u64, MemberAddresses>) -> Peers {
    let channels = PeerConnections::new(Arc::new(TcpConnector), Arc::new(TaskSpawner), options());
    Peers::new(Arc::new(channels), Arc::new(NodeIdentity::new(1, "127.0.0.1:1", "here")), members)
}
