//! Handles the peer RPCs that openraft does not: ReadIndex, forwarded writes, status, service
//! messages, membership and maintenance. `network/server.rs` checks each request first.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_proto as proto;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Stream};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

use crate::base::convert;
use crate::base::error::Error;
use crate::base::startup_status::StartupStatus;
use crate::members::MembershipError;
use crate::members::promotion::{EligibilityCheck, PromoteError};
use crate::members::survey::LearnedMembership;
use crate::network::{GROUP, Lane, NodeIdentity, PeerHandler, RemotePeer};
use crate::node::maintenance::MaintenanceKind;
use crate::node::{NodeNetwork, RaftNode};
use crate::propose::{AttemptId, PendingCommand, ProposeResult, ReplySender};

/// The target size of a batch of responses. The last response in a batch may exceed it.
const RESPONSE_BATCH_BYTES: usize = 64 << 10;

/// Handles requests from other nodes. During startup, its responses contain only the node's
/// identity and what it found in its data directory.
pub(crate) struct Handler {
    startup_response: proto::StatusResponse,
    /// The membership that members send to a node without data.
    learned_membership: Arc<LearnedMembership>,
    identity: Arc<NodeIdentity>,
    starting: StartupStatus,
    node: OnceLock<Arc<RaftNode>>,
}

impl Handler {
    /// Creates a handler that returns `startup_response` to status requests until the node runs. It
    /// describes the data directory, so that other members do not mistake this node for an empty
    /// one.
    pub(crate) fn new(
        startup_response: proto::StatusResponse,
        identity: Arc<NodeIdentity>,
        starting: StartupStatus,
    ) -> Self {
        Self {
            startup_response,
            learned_membership: Arc::default(),
            identity,
            starting,
            node: OnceLock::new(),
        }
    }

    /// The membership received from members during startup.
    pub(crate) fn learned_membership(&self) -> Arc<LearnedMembership> {
        self.learned_membership.clone()
    }

    /// Attaches the node once it is running.
    pub(crate) fn attach(&self, node: Arc<RaftNode>) {
        drop(self.node.set(node));
    }

    fn node(&self) -> Result<&Arc<RaftNode>, Status> {
        self.node.get().ok_or_else(|| Status::unavailable("the node is starting"))
    }
}

impl PeerHandler for Handler {
    fn check_sender(&self, sender: &RemotePeer, from: u64) -> Result<(), Status> {
        let Some(node) = self.node.get() else { return Ok(()) };
        let NodeNetwork { names, peers, .. } = &node.network;
        let checked = names.check(sender.name.as_deref(), from, peers.is_member(from));
        checked.map_err(Status::permission_denied)
    }

    fn find_generation(&self, id: u64) -> u64 {
        let membership = self.node.get().and_then(|node| node.network.peers.membership());
        let listed = membership.and_then(|members| Some(members.get_node(&id)?.generation));
        listed.unwrap_or(0).max(self.identity.overridden_generation(id))
    }

    fn read_index(
        &self,
        request: proto::ReadIndexRequest,
    ) -> BoxFuture<'_, Result<proto::ReadIndexResponse, Status>> {
        Box::pin(async move {
            let voter = request.target.map_or(0, |target| target.from);
            let consensus = &self.node()?.consensus;
            let point = consensus.leader_reads.confirm_for(voter, request.seconds_term).await;
            let point = point.map_err(|error| Status::unavailable(error.to_string()))?;
            consensus.awaited_commit.raise(point.index);
            let read_log_id = Some(proto::LogId { term: point.term, index: point.index });
            Ok(proto::ReadIndexResponse { group: GROUP, term: point.term, read_log_id })
        })
    }

    /// Confirms ("seconds") the caller's leadership, and grants it a read lease on request.
    fn second(&self, request: proto::SecondRequest) -> Result<proto::SecondResponse, Status> {
        let leader = request.target.map_or(0, |target| target.from);
        let voter = &self.node()?.consensus.voter;
        let term = voter.find_supported_term(leader);
        let grants_lease = request.asks_lease && voter.log.vote_hold().promise(term);
        Ok(proto::SecondResponse { group: GROUP, term, grants_lease })
    }

    fn forward(
        &self,
        mut requests: BoxStream<'static, proto::ForwardRequest>,
    ) -> BoxStream<'static, Result<proto::ForwardResponse, Status>> {
        let (answers, receiver) = mpsc::unbounded_channel();
        let responses = batch_responses(receiver);
        let Some(node) = self.node.get().cloned() else { return responses.boxed() };
        tokio::spawn(async move {
            loop {
                let request = tokio::select! {
                    biased;
                    // The response stream has ended. Dropping the requests tells the sender to open
                    // a new stream.
                    () = answers.closed() => break,
                    request = requests.next() => request,
                };
                let Some(request) = request else { break };
                for forwarded in request.commands {
                    let proto::ForwardedCommand {
                        session,
                        number,
                        attempt,
                        term,
                        command,
                        acknowledged,
                        timeout_ms,
                    } = forwarded;
                    let attempt_id = AttemptId { session, number, attempt };
                    let (bytes, arrived, reply) = (
                        command.len(),
                        Instant::now(),
                        ReplySender::stream(attempt_id, answers.clone()),
                    );
                    match proto::Command::decode(command) {
                        Ok(command) => {
                            let observer = node.consensus.observer.get();
                            let reply = reply.observed(&command.traceparent, observer);
                            let command = Arc::new(command);
                            let task = PendingCommand {
                                attempt_id,
                                term,
                                command,
                                bytes,
                                arrived,
                                taken: arrived,
                                deadline: arrived + Duration::from_millis(timeout_ms),
                                lock_wait: None,
                                acknowledged,
                                reply,
                            };
                            crate::connections::submit_forwarded(&node, task);
                        }
                        Err(error) => {
                            tracing::error!(%error, "cannot decode a forwarded command");
                            reply.send(ProposeResult::NotTaken { overloaded: false });
                        }
                    }
                }
            }
        });
        responses.boxed()
    }

    fn status(
        &self,
        request: proto::StatusRequest,
    ) -> BoxFuture<'_, Result<proto::StatusResponse, Status>> {
        Box::pin(async move {
            let sender = request.target.unwrap_or_default();
            let is_foreign = self.identity.check_cluster(&sender.cluster_id).is_err();
            let Some(node) = self.node.get() else {
                if !is_foreign {
                    self.learned_membership.record(request.membership.as_ref());
                }
                let (node_id, cluster_id) =
                    (self.identity.node_id(), self.identity.cluster_id().to_string());
                let (recovery, startup_response) =
                    (self.starting.text().to_string(), self.startup_response.clone());
                return Ok(proto::StatusResponse {
                    node_id,
                    cluster_id,
                    recovery,
                    ..startup_response
                });
            };
            let mut status = node.status();
            let membership = node.network.peers.membership();
            let requester = sender.from;
            if requester != 0
                && !is_foreign
                && membership
                    .as_ref()
                    .is_some_and(|membership| membership.get_node(&requester).is_none())
            {
                status.removed = node.storage.has_removed(requester).await;
            }
            if request.asks_membership {
                status.membership =
                    membership.map(|membership| convert::stored_membership_proto(&membership));
            }
            Ok(status)
        })
    }

    fn tell(&self, request: proto::TellRequest) -> Result<proto::TellResponse, Status> {
        let from = request.target.map_or(0, |target| target.from);
        self.node()?.network.messages.deliver(from, request.messages);
        Ok(proto::TellResponse { group: GROUP })
    }

    fn ask(&self, request: proto::AskRequest) -> BoxFuture<'_, Result<proto::AskResponse, Status>> {
        Box::pin(async move {
            let from = request.target.map_or(0, |target| target.from);
            let message = request.message.ok_or_else(|| {
                Status::invalid_argument("the peer request does not contain a message")
            })?;
            self.node()?.network.messages.handle_request(from, message).await
        })
    }

    fn promote(
        &self,
        request: proto::PromoteRequest,
    ) -> BoxFuture<'_, Result<proto::PromoteResponse, Status>> {
        Box::pin(async move {
            let timeout = Duration::from_millis(request.timeout_ms.clamp(1, 60_000));
            let node = self.node()?;
            let mut response = proto::PromoteResponse { group: GROUP, ..Default::default() };
            // A dry run returns all checks in `failed`, including those that pass.
            if request.dry_run {
                let checks = node.check_requested_promotion(request.node_id).checks;
                response.failed = checks.into_iter().map(check_to_wire).collect();
                response.not_leader = !node.consensus.is_leader();
                return Ok(response);
            }
            match node.promote_on_request(request.node_id, timeout).await {
                Ok(promoted) => {
                    response.leader = promoted.leader;
                    response.term = promoted.term;
                    response.took_ms = promoted.took_ms;
                }
                Err(PromoteError::NotEligible(checks)) => {
                    response.failed = checks.into_iter().map(check_to_wire).collect();
                }
                Err(PromoteError::UnknownNode(id)) => {
                    return Err(Status::not_found(format!(
                        "node {id} is not a member of the cluster"
                    )));
                }
                Err(PromoteError::Failed(error)) => {
                    response.not_leader = true;
                    response.is_outcome_unknown = error == Error::OutcomeUnknown;
                }
            }
            Ok(response)
        })
    }

    fn join(
        &self,
        request: proto::JoinRequest,
    ) -> BoxFuture<'_, Result<proto::JoinResponse, Status>> {
        Box::pin(async move {
            let node = self.node()?;
            let from = request.target.as_ref().map_or(0, |target| target.from);
            if request.forwarded && !node.network.peers.is_member(from) {
                return Err(Status::permission_denied(
                    "only cluster members can forward this request",
                ));
            }
            if node.consensus.is_leader() {
                return node.join_as_leader(&request).await;
            }
            let leader = node.consensus.leadership.borrow().leader.filter(|_| !request.forwarded);
            let client = leader.and_then(|leader| node.network.peers.client(leader, Lane::Control));
            let Some(mut client) = client else {
                return Err(Status::unavailable("no leader is known"));
            };
            let target = leader.map(|leader| node.network.peers.target(leader));
            let response =
                client.join(proto::JoinRequest { target, forwarded: true, ..request }).await?;
            Ok(response.into_inner())
        })
    }

    fn rejoin(
        &self,
        request: proto::RejoinRequest,
    ) -> BoxFuture<'_, Result<proto::RejoinResponse, Status>> {
        Box::pin(async move {
            let result = self.node()?.handle_rejoin(&request).await?;
            Ok(proto::RejoinResponse { group: GROUP, result: Some(result) })
        })
    }

    fn remove_node(
        &self,
        request: proto::RemoveNodeRequest,
    ) -> BoxFuture<'_, Result<proto::RemoveNodeResponse, Status>> {
        Box::pin(async move {
            let node = self.node()?;
            let mut response = proto::RemoveNodeResponse { group: GROUP, ..Default::default() };
            if !node.consensus.is_leader() {
                response.not_leader = true;
                response.is_unchanged = true;
                return Ok(response);
            }
            match node.remove_as_leader(request.node_id).await {
                Ok(()) => {}
                Err(MembershipError::UnknownNode(_)) => response.unknown = true,
                Err(MembershipError::Refused(why)) => response.refused = why,
                Err(MembershipError::Failed(error)) => {
                    response.not_leader = true;
                    response.is_unchanged = error != Error::OutcomeUnknown;
                }
            }
            Ok(response)
        })
    }

    /// Schedules maintenance of this node. A request without flags asks for a drain.
    fn plan(&self, request: proto::PlanRequest) -> Result<proto::PlanResponse, Status> {
        let planned = match request {
            proto::PlanRequest { leave: true, .. } => MaintenanceKind::Leave,
            proto::PlanRequest { restart: true, .. } => MaintenanceKind::Restart,
            proto::PlanRequest { pause: true, .. } => MaintenanceKind::Pause,
            proto::PlanRequest { resume: true, .. } => MaintenanceKind::Resume,
            _ => MaintenanceKind::Drain,
        };
        self.node()?.upkeep.plans.request(planned);
        Ok(proto::PlanResponse { group: GROUP })
    }
}

/// Batches responses that are ready at the same time.
fn batch_responses(
    receiver: mpsc::UnboundedReceiver<proto::ForwardedAnswer>,
) -> impl Stream<Item = Result<proto::ForwardResponse, Status>> {
    stream::unfold(receiver, |mut receiver| async move {
        let first = receiver.recv().await?;
        let mut bytes = first.encoded_len();
        let mut answers = vec![first];
        while bytes < RESPONSE_BATCH_BYTES
            && let Ok(next) = receiver.try_recv()
        {
            bytes += next.encoded_len();
            answers.push(next);
        }
        Some((Ok(proto::ForwardResponse { group: GROUP, answers }), receiver))
    })
}

fn check_to_wire(check: EligibilityCheck) -> proto::PromotionCheck {
    proto::PromotionCheck { name: check.name, ok: check.ok, detail: check.detail }
}
