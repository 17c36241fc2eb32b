//! The peer server: checks that a message is addressed to this node, and dispatches it.

use std::io;
use std::sync::Arc;

use aerodb_proto as proto;
use aerodb_proto::peer_server::{Peer, PeerServer};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::codegen::http;
use tonic::{Request, Response, Status, Streaming};
use tower::util::MapResponseLayer;

use crate::base::convert;
use crate::storage::snapshot::transfer::{AcceptedOffer, ReceivedSnapshot, SnapshotReceiver};

use super::connector::{BoxedIo, RemotePeer};
use super::consensus::{Consensus, RaftStopped};
use super::options::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, MESSAGE_BYTES_MAX, NetworkOptions, RESET_STREAMS_MAX,
    STREAM_WINDOW_BYTES,
};
use super::refusals::Refusals;
use super::wire;
use crate::base::identity::{GROUP, NodeIdentity, VoteGate};

/// Handles the peer calls that are not part of Raft. Their targets have already been checked.
pub(crate) trait PeerHandler: Send + Sync + 'static {
    /// Rejects a sender that may not act as node `from`. Called for every message, including
    /// Raft's, so it must be fast.
    fn check_sender(&self, _sender: &RemotePeer, _from: u64) -> Result<(), Status> {
        Ok(())
    }

    /// The latest known generation of member `id`. Also called for every message.
    fn find_generation(&self, _id: u64) -> u64 {
        0
    }

    /// A read index, confirmed by a quorum after this call began.
    fn read_index(
        &self,
        request: proto::ReadIndexRequest,
    ) -> BoxFuture<'_, Result<proto::ReadIndexResponse, Status>>;

    /// Confirms ("seconds") the caller's leadership: returns the term in which this node's vote
    /// supports it, and grants a lease if one was requested and is possible.
    fn second(&self, request: proto::SecondRequest) -> Result<proto::SecondResponse, Status>;

    /// Receives the commands of one node's session and returns their outcomes in any order. The
    /// response stream must end once the requests have ended and every accepted command has its
    /// response.
    fn forward(
        &self,
        requests: BoxStream<'static, proto::ForwardRequest>,
    ) -> BoxStream<'static, Result<proto::ForwardResponse, Status>>;

    /// This node's own status.
    fn status(
        &self,
        request: proto::StatusRequest,
    ) -> BoxFuture<'_, Result<proto::StatusResponse, Status>>;

    /// Delivers one-way messages to services.
    fn tell(&self, request: proto::TellRequest) -> Result<proto::TellResponse, Status>;

    /// Passes a request to a service and returns its response.
    fn ask(&self, request: proto::AskRequest) -> BoxFuture<'_, Result<proto::AskResponse, Status>>;

    /// Makes a replica the leader.
    fn promote(
        &self,
        request: proto::PromoteRequest,
    ) -> BoxFuture<'_, Result<proto::PromoteResponse, Status>>;

    /// Lets a node join the cluster.
    fn join(
        &self,
        request: proto::JoinRequest,
    ) -> BoxFuture<'_, Result<proto::JoinResponse, Status>>;

    /// Moves a member to a new address.
    fn rejoin(
        &self,
        request: proto::RejoinRequest,
    ) -> BoxFuture<'_, Result<proto::RejoinResponse, Status>>;

    /// Removes a member.
    fn remove_node(
        &self,
        request: proto::RemoveNodeRequest,
    ) -> BoxFuture<'_, Result<proto::RemoveNodeResponse, Status>>;

    /// Records a maintenance request for this node.
    fn plan(&self, request: proto::PlanRequest) -> Result<proto::PlanResponse, Status>;
}

/// The service on the peer port. Clones share everything.
#[derive(Clone)]
pub(crate) struct PeerService {
    /// This node's identity.
    pub(crate) identity: Arc<NodeIdentity>,
    /// Which requests are accepted.
    pub(crate) gate: Arc<VoteGate>,
    /// Raft.
    pub(crate) consensus: Arc<dyn Consensus>,
    /// Receives snapshots.
    pub(crate) incoming: Arc<SnapshotReceiver>,
    /// Handles all other calls.
    pub(crate) handler: Arc<dyn PeerHandler>,
    /// Logs rejections.
    pub(crate) refusals: Arc<Refusals>,
    /// The network's limits.
    pub(crate) options: NetworkOptions,
    /// Closes streams that would otherwise block shutdown.
    pub(crate) stop: CancellationToken,
}

/// Serves `service` on `connections` until its `stop` is cancelled.
pub(crate) async fn serve(
    connections: BoxStream<'static, BoxedIo>,
    service: PeerService,
) -> io::Result<()> {
    let (options, stop) = (service.options.clone(), service.stop.clone());
    let incoming = limit_connections(connections, options.connections_max).map(Ok::<_, io::Error>);
    let peer = PeerServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let serving = tonic::transport::Server::builder()
        .layer(MapResponseLayer::new(set_constant_date))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        // Only cleans up connections whose peer is gone; clients send their own pings.
        .http2_keepalive_interval(Some(options.keepalive_timeout_bulk * 5))
        .http2_keepalive_timeout(Some(options.keepalive_timeout_bulk))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .http2_max_local_error_reset_streams(Some(RESET_STREAMS_MAX))
        .serve_with_incoming_shutdown(peer, incoming, stop.clone().cancelled_owned());
    let too_long = async {
        stop.cancelled().await;
        tokio::time::sleep(options.shutdown_grace).await;
    };
    tokio::select! {
        served = serving => served.map_err(io::Error::other),
        () = too_long => Ok(()),
    }
}

/// Sets a constant `Date` header. Otherwise hyper would read the system clock every second. No node
/// uses the header, and in a simulation it would change the number of bytes sent.
fn set_constant_date<B>(mut response: http::Response<B>) -> http::Response<B> {
    response.headers_mut().insert(
        http::header::DATE,
        http::HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT"),
    );
    response
}

/// Yields connections up to the limit, and closes the others.
fn limit_connections(
    accepted: BoxStream<'static, BoxedIo>,
    connections_max: usize,
) -> impl Stream<Item = BoxedIo> {
    let permits = Arc::new(Semaphore::new(connections_max));
    accepted.filter_map(move |io| {
        let permit = permits.clone().try_acquire_owned();
        async move {
            match permit {
                Ok(permit) => Some(io.with_permit(permit)),
                Err(_) => {
                    tracing::warn!(
                        remote = io.remote(),
                        "too many connections on the peer port; one was closed"
                    );
                    None
                }
            }
        }
    })
}

/// Why a request stream was cut short. It is sent after the responses to earlier requests.
type Refusal = Arc<Mutex<Option<Status>>>;

/// Sender of a request.
fn identify_sender<T>(request: &Request<T>) -> RemotePeer {
    let unknown = || RemotePeer { addr: "an unknown address".into(), name: None };
    request.extensions().get().cloned().unwrap_or_else(unknown)
}

impl PeerService {
    /// Rejects a message that is misaddressed or has an unauthorized sender.
    fn check(&self, sender: &RemotePeer, target: Option<&proto::Target>) -> Result<(), Status> {
        self.authorize_sender(sender, target, self.identity.check(target))
    }

    /// As [`Self::check`], for messages that only Raft sends.
    fn check_raft(
        &self,
        sender: &RemotePeer,
        target: Option<&proto::Target>,
    ) -> Result<(), Status> {
        self.authorize_sender(sender, target, self.identity.check_raft(target))
    }

    fn authorize_sender(
        &self,
        sender: &RemotePeer,
        target: Option<&proto::Target>,
        checked: Result<(), Status>,
    ) -> Result<(), Status> {
        let from = target.map_or(0, |target| target.from);
        let checked = checked.and_then(|()| self.handler.check_sender(sender, from));
        let checked = checked.and_then(|()| self.check_generation(target));
        checked.inspect_err(|status| self.refusals.log(sender, status.message()))
    }

    /// Fences the process at a member's former address.
    fn check_generation(&self, target: Option<&proto::Target>) -> Result<(), Status> {
        match target {
            Some(target) if target.generation < self.handler.find_generation(target.from) => {
                Err(Status::permission_denied(format!(
                    "node {} has moved to another address: stop its former process",
                    target.from
                )))
            }
            _ => Ok(()),
        }
    }

    /// Yields a stream's messages until `admit` rejects one or the node stops.
    fn admit_messages<M, T, F>(
        &self,
        request: Request<Streaming<M>>,
        admit: F,
    ) -> (BoxStream<'static, T>, Refusal)
    where
        M: Send + 'static,
        T: Send + 'static,
        F: Fn(&Self, &RemotePeer, M) -> Result<T, Status> + Send + 'static,
    {
        let refusal = Refusal::default();
        let sender = identify_sender(&request);
        let admit = move |service: &Self, message| admit(service, &sender, message);
        let state = (request.into_inner(), self.clone(), admit, refusal.clone());
        let admitted =
            stream::unfold(state, |(mut messages, service, admit, refusal)| async move {
                // An error means that the sender is gone, so no response is needed.
                let message = messages.message().await.ok().flatten()?;
                match admit(&service, message) {
                    Ok(taken) => Some((taken, (messages, service, admit, refusal))),
                    Err(status) => {
                        *refusal.lock() = Some(status);
                        None
                    }
                }
            });
        (admitted.take_until(self.stop.clone().cancelled_owned()).boxed(), refusal)
    }

    fn admit_append(
        &self,
        sender: &RemotePeer,
        message: proto::AppendRequest,
    ) -> Result<wire::Append, Status> {
        self.gate.check_append()?;
        self.check_raft(sender, message.target.as_ref())?;
        wire::append_from_wire(message)
    }

    fn admit_forward(
        &self,
        sender: &RemotePeer,
        message: proto::ForwardRequest,
    ) -> Result<proto::ForwardRequest, Status> {
        self.check(sender, message.target.as_ref())?;
        Ok(message)
    }

    fn admit_read_index(
        &self,
        sender: &RemotePeer,
        message: proto::ReadIndexRequest,
    ) -> Result<proto::ReadIndexRequest, Status> {
        self.check(sender, message.target.as_ref())?;
        Ok(message)
    }

    fn respond_to_second(
        &self,
        sender: &RemotePeer,
        message: proto::SecondRequest,
    ) -> Result<proto::SecondResponse, Status> {
        self.check_raft(sender, message.target.as_ref())?;
        self.handler.second(message)
    }

    fn admit_ballot(&self, request: &Request<proto::VoteRequest>) -> Result<wire::Ballot, Status> {
        let message = request.get_ref();
        self.gate.check_candidate(message.last_log_id)?;
        self.check_raft(&identify_sender(request), message.target.as_ref())?;
        let mut ballot = wire::ballot_from_wire(message)?;
        // A node of release 0.4.0 does not name the leader, which is that of the previous term.
        if message.leadership_transfer && ballot.leadership_transfer_from.is_none() {
            let known = self.consensus.known_vote();
            let is_previous =
                known.committed && known.leader_id.term + 1 == ballot.vote.leader_id.term;
            ballot.leadership_transfer_from = is_previous.then_some(known);
        }
        Ok(ballot)
    }

    /// Receives and writes all chunks of a transfer, and returns the transfer's name.
    async fn receive(
        &self,
        request: Request<Streaming<proto::SnapshotChunk>>,
    ) -> Result<String, Status> {
        let sender = identify_sender(&request);
        let mut chunks = request.into_inner();
        let mut transfer = None;
        loop {
            let next = tokio::time::timeout(self.options.snapshot_idle_timeout, chunks.message());
            let Some(chunk) = next.await.map_err(|_| {
                Status::deadline_exceeded(
                    "the snapshot transfer timed out waiting for the next chunk",
                )
            })??
            else {
                return transfer.ok_or_else(|| {
                    Status::invalid_argument(
                        "the snapshot transfer ended before any chunk was received",
                    )
                });
            };
            self.gate.check_append()?;
            self.check_raft(&sender, chunk.target.as_ref())?;
            transfer.get_or_insert_with(|| chunk.transfer.clone());
            self.incoming.write(chunk).await?;
        }
    }

    /// Installs the received snapshot. Runs to completion even if the sender disconnects.
    async fn install(self, transfer: String) -> Result<proto::SnapshotResponse, Status> {
        let ReceivedSnapshot { vote, snapshot } = self.incoming.finish(&transfer).await?;
        let installed = self.consensus.install(vote, snapshot).await;
        self.incoming.installed(&transfer, installed.is_ok()).await;
        let vote = installed.map_err(stopped_status)?;
        Ok(proto::SnapshotResponse { group: GROUP, vote: Some(convert::vote_proto(&vote)) })
    }
}

/// Yields the responses, followed by the rejection that ended the stream, if any.
fn with_refusal<T: Send + 'static>(
    responses: impl Stream<Item = Result<T, Status>> + Send + 'static,
    refusal: Refusal,
) -> BoxStream<'static, Result<T, Status>> {
    let last = stream::once(async move { refusal.lock().take() });
    responses.chain(last.filter_map(|refused| async move { refused.map(Err) })).boxed()
}

fn stopped_status(fatal: RaftStopped) -> Status {
    Status::unavailable(format!("replication has stopped on the node: {fatal}"))
}

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = BoxStream<'static, Result<proto::AppendResponse, Status>>;
    type ForwardStream = BoxStream<'static, Result<proto::ForwardResponse, Status>>;
    type StreamReadIndexStream = BoxStream<'static, Result<proto::ReadIndexResponse, Status>>;
    type StreamSecondStream = BoxStream<'static, Result<proto::SecondResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (requests, refusal) = self.admit_messages(request, Self::admit_append);
        let responses = self.consensus.append_stream(requests);
        let responses = responses
            .map(|response| response.map(|a| wire::appended_to_wire(&a)).map_err(stopped_status));
        Ok(Response::new(with_refusal(responses, refusal)))
    }

    async fn append_once(
        &self,
        request: Request<proto::AppendRequest>,
    ) -> Result<Response<proto::AppendResponse>, Status> {
        let request = self.admit_append(&identify_sender(&request), request.into_inner())?;
        let response = self.consensus.append_once(request).await.map_err(stopped_status)?;
        Ok(Response::new(wire::appended_to_wire(&response)))
    }

    async fn vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteResponse>, Status> {
        let ballot = self.admit_ballot(&request)?;
        let response = self.consensus.vote(ballot).await.map_err(stopped_status)?;
        Ok(Response::new(wire::voted_to_wire(&response)))
    }

    async fn pre_vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteResponse>, Status> {
        let ballot = self.admit_ballot(&request)?;
        let response = self.consensus.pre_vote(ballot).await.map_err(stopped_status)?;
        Ok(Response::new(wire::voted_to_wire(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::TransferLeaderResponse>, Status> {
        let (sender, message) = (identify_sender(&request), request.into_inner());
        self.gate.check_vote()?;
        self.check_raft(&sender, message.target.as_ref())?;
        let transfer = wire::transfer_from_wire(&message)?;
        let response = self.consensus.transfer_leader(transfer).await.map_err(stopped_status)?;
        Ok(Response::new(wire::transferred_to_wire(&response)))
    }

    async fn offer_snapshot(
        &self,
        request: Request<proto::OfferSnapshotRequest>,
    ) -> Result<Response<proto::OfferSnapshotResponse>, Status> {
        let (sender, message) = (identify_sender(&request), request.into_inner());
        self.gate.check_append()?;
        self.check_raft(&sender, message.target.as_ref())?;
        let vote = convert::required_vote(message.vote.as_ref())?;
        let manifest = message
            .manifest
            .ok_or_else(|| Status::invalid_argument("the snapshot offer has no manifest"))?;
        self.identity.check_cluster(&manifest.cluster_id)?;
        let known = self.consensus.known_vote();
        // The leader repeats its offer if it missed the response, or if this node has requested the
        // snapshot itself. A second copy might not fit, and Raft would ignore it.
        let is_applied = manifest.last_log_id.is_some_and(|last| {
            self.consensus.applied_index().is_some_and(|applied| applied >= last.index)
        });
        if known > vote || (known == vote && is_applied) {
            return Ok(Response::new(proto::OfferSnapshotResponse {
                group: GROUP,
                declined_with_vote: Some(convert::vote_proto(&known)),
                ..Default::default()
            }));
        }
        let AcceptedOffer { transfer, have_bytes } = self.incoming.offer(vote, manifest).await?;
        Ok(Response::new(proto::OfferSnapshotResponse {
            group: GROUP,
            have_bytes,
            transfer,
            declined_with_vote: None,
        }))
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotChunk>>,
    ) -> Result<Response<proto::SnapshotResponse>, Status> {
        let transfer = self.receive(request).await?;
        // Spawned, so that an installation is tracked to completion even if the sender disconnects.
        let installing = tokio::spawn(self.clone().install(transfer));
        let response =
            installing.await.map_err(|_| Status::unavailable("the node is stopping"))??;
        Ok(Response::new(response))
    }

    async fn second(
        &self,
        request: Request<proto::SecondRequest>,
    ) -> Result<Response<proto::SecondResponse>, Status> {
        self.respond_to_second(&identify_sender(&request), request.into_inner()).map(Response::new)
    }

    async fn stream_read_index(
        &self,
        request: Request<Streaming<proto::ReadIndexRequest>>,
    ) -> Result<Response<Self::StreamReadIndexStream>, Status> {
        let (requests, refusal) = self.admit_messages(request, Self::admit_read_index);
        let handler = self.handler.clone();
        let responses = requests.then(move |message| {
            let handler = handler.clone();
            async move { handler.read_index(message).await }
        });
        Ok(Response::new(with_refusal(responses, refusal)))
    }

    async fn stream_second(
        &self,
        request: Request<Streaming<proto::SecondRequest>>,
    ) -> Result<Response<Self::StreamSecondStream>, Status> {
        let (responses, refusal) = self.admit_messages(request, Self::respond_to_second);
        Ok(Response::new(with_refusal(responses.map(Ok), refusal)))
    }

    async fn forward(
        &self,
        request: Request<Streaming<proto::ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let (requests, refusal) = self.admit_messages(request, Self::admit_forward);
        Ok(Response::new(with_refusal(self.handler.forward(requests), refusal)))
    }

    async fn status(
        &self,
        request: Request<proto::StatusRequest>,
    ) -> Result<Response<proto::StatusResponse>, Status> {
        let sender = identify_sender(&request);
        let message = request.into_inner();
        self.identity.check_status(message.target.as_ref())?;
        let target = message.target.clone().unwrap_or_default();
        let mut status = self.handler.status(message).await?;
        if self.identity.is_same_cluster(&target)
            && self.handler.check_sender(&sender, target.from).is_ok()
        {
            status.requester_generation = self.handler.find_generation(target.from);
        } else {
            // A fingerprint would let other holders of a certificate guess the join token offline.
            status.shared_settings.clear();
        }
        Ok(Response::new(status))
    }

    async fn tell(
        &self,
        request: Request<proto::TellRequest>,
    ) -> Result<Response<proto::TellResponse>, Status> {
        let (sender, message) = (identify_sender(&request), request.into_inner());
        self.check(&sender, message.target.as_ref())?;
        Ok(Response::new(self.handler.tell(message)?))
    }

    async fn ask(
        &self,
        request: Request<proto::AskRequest>,
    ) -> Result<Response<proto::AskResponse>, Status> {
        let (sender, message) = (identify_sender(&request), request.into_inner());
        self.check(&sender, message.target.as_ref())?;
        Ok(Response::new(self.handler.ask(message).await?))
    }

    async fn promote(
        &self,
        request: Request<proto::PromoteRequest>,
    ) -> Result<Response<proto::PromoteResponse>, Status> {
        let (sender, message) = (identify_sender(&request), request.into_inner());
        self.check(&sender, message.target.as_ref())?;
        Ok(Response::new(self.handler.promote(message).await?))
    }

    async fn join(
        &self,
        request: Request<proto::JoinRequest>,
    ) -> Result<Response<proto::JoinResponse>, Status> {
        let (sender, mut message) = (identify_sender(&request), request.into_inner());
        // Trust the joining node's level and certificate name only if a member forwarded them. In a
        // direct request, take them from the header and the connection.
        if message.forwarded {
            self.check(&sender, message.target.as_ref())?;
        } else {
            self.identity.check_status(message.target.as_ref())?;
            message.feature_level =
                message.target.as_ref().map_or(0, |target| target.feature_level);
            message.certificate = sender.name.as_deref().unwrap_or_default().to_owned();
        }
        Ok(Response::new(self.handler.join(message).await?))
    }

    async fn rejoin(
        &self,
        request: Request<proto::RejoinRequest>,
    ) -> Result<Response<proto::RejoinResponse>, Status> {
        let sender = identify_sender(&request);
        let message = request.into_inner();
        self.identity.check_status(message.target.as_ref())?;
        let target = message.target.clone().unwrap_or_default();
        if !self.identity.is_same_cluster(&target) {
            return Err(Status::failed_precondition("the node belongs to another cluster"));
        }
        // A stale copy has an earlier generation, so only the certificate is checked.
        self.handler.check_sender(&sender, target.from)?;
        Ok(Response::new(self.handler.rejoin(message).await?))
    }

    async fn remove_node(
        &self,
        request: Request<proto::RemoveNodeRequest>,
    ) -> Result<Response<proto::RemoveNodeResponse>, Status> {
        let (sender, message) = (identify_sender(&request), request.into_inner());
        self.check(&sender, message.target.as_ref())?;
        Ok(Response::new(self.handler.remove_node(message).await?))
    }

    async fn plan(
        &self,
        request: Request<proto::PlanRequest>,
    ) -> Result<Response<proto::PlanResponse>, Status> {
        let (sender, message) = (identify_sender(&request), request.into_inner());
        self.check(&sender, message.target.as_ref())?;
        Ok(Response::new(self.handler.plan(message)?))
    }
}
