//! A node's lease on the state that the leader keeps for one connection.
//!
//! The node stops relying on its locks before the leader releases them. A quorum confirms each
//! renewal, so no lease outlasts the waiting period of a later leader. Consecutive transactions
//! share a lease, which ends if it is idle when a renewal is due.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aerodb_engine::sql::interpreter::LockScope;
use aerodb_proto::connection_request::Action;
use aerodb_proto::{ConnectionFailure, ConnectionRequest, ConnectionResponse};
use bytes::Bytes;
use prost::Message;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::claims::LockClaim;
use super::error::TransactionError;
use super::hosted::LeaderReply;
use super::limits::{
    LEADER_WAIT_MAX, LEASE_DURATION, RENEWAL_INTERVAL, RETRY_DELAY, SMALL_REQUEST_BYTES_MAX,
    UNLIMITED_TIME,
};
use super::local::LocalRequest;
use super::{LARGE_REQUEST_TOPIC, REQUEST_TOPIC};
use crate::base::error::Error;
use crate::messages::MessageError;
use crate::node::RaftNode;

/// Returns a new ID. Its random part tells it from those of this process's predecessor.
pub(super) fn draw_id(node: &RaftNode) -> u64 {
    let mut random = [0; 8];
    (node.upkeep.random)(&mut random);
    u64::from_le_bytes(random) ^ node.consensus.proposer.host().allocate_id()
}

/// Tells when an HTTP request, or a definition of another role, waits for the transaction of one
/// connection. The leader reports that with each renewal.
#[derive(Clone, Default)]
pub struct ObstructionWatch(Arc<Notify>);

impl ObstructionWatch {
    /// Waits for the next report. Returns the time that it stands for.
    pub async fn sample(&self) -> Duration {
        self.0.notified().await;
        RENEWAL_INTERVAL
    }
}

/// Sends the requests of one lease to the leader of one term.
#[derive(Clone)]
pub(super) struct LeaderLink {
    node: Arc<RaftNode>,
    leader: u64,
    term: u64,
    lease_id: u64,
}

impl LeaderLink {
    /// Links to the current leader, if one is known.
    pub(super) fn find(node: &Arc<RaftNode>) -> Option<Self> {
        let leadership = *node.consensus.leadership.borrow();
        let lease_id = draw_id(node);
        Some(Self {
            node: node.clone(),
            leader: leadership.leader?,
            term: leadership.term,
            lease_id,
        })
    }

    /// Whether this node is the leader.
    pub(super) fn is_local(&self) -> bool {
        self.leader == self.node.options.node_id
    }

    pub(super) fn address(&self, request: &mut ConnectionRequest) {
        request.lease_id = self.lease_id;
        request.term = self.term;
        if !self.is_local() {
            // This node's vote helps the leader to confirm that it still has a quorum.
            request.supported_term = self.node.consensus.voter.find_supported_term(self.leader);
        }
    }

    /// Addresses and serializes `request`.
    pub(super) fn encode(&self, request: &mut ConnectionRequest) -> Bytes {
        self.address(request);
        request.encode_to_vec().into()
    }

    /// Like [`Self::ask`], for an ordered request that has its address. A large one is a message
    /// even on the leader, so that the same limits on size and memory apply on all nodes.
    pub(super) async fn ask_ordered(
        &self,
        request: &Arc<ConnectionRequest>,
    ) -> Result<LeaderReply, TransactionError> {
        let bytes = ConnectionRequest::encoded_len(request);
        if self.is_local() && bytes <= SMALL_REQUEST_BYTES_MAX {
            return Ok(LocalRequest::new(&self.node, request.clone()).await);
        }
        // Boxed, so that a local request does not copy the large future of the transport.
        let response = Box::pin(self.ask(ConnectionRequest::encode_to_vec(request).into())).await?;
        Ok(LeaderReply { response, outcome: None })
    }

    /// Delivers a request at most once, and waits for its response. A statement can take any time,
    /// so the caller must stop waiting when the lease ends.
    pub(super) async fn ask(&self, body: Bytes) -> Result<ConnectionResponse, TransactionError> {
        let is_small = body.len() <= SMALL_REQUEST_BYTES_MAX;
        let topic = if is_small { REQUEST_TOPIC } else { LARGE_REQUEST_TOPIC };
        let messages = &self.node.network.messages;
        let began = Instant::now();
        loop {
            match messages.ask(self.leader, topic, body.clone(), UNLIMITED_TIME).await {
                Ok(response) => {
                    let response =
                        ConnectionResponse::decode(response).map_err(|_| TransactionError::Lost)?;
                    if response.failure() != ConnectionFailure::RoleBusy {
                        return Ok(response);
                    }
                }
                Err(MessageError::Busy(_)) => {}
                Err(error @ MessageError::TooLarge) => {
                    let detail = format!("the statement is too large for a transaction: {error}");
                    return Err(Error::TooLarge(detail).into());
                }
                Err(_) => return Err(TransactionError::Lost),
            }
            if began.elapsed() >= LEADER_WAIT_MAX {
                return Err(Error::Overloaded.into());
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Sends a request that has no response, and may be lost.
    pub(super) fn tell(&self, mut request: ConnectionRequest) {
        let body = self.encode(&mut request);
        let _ = self.node.network.messages.send(self.leader, REQUEST_TOPIC, body);
    }

    /// Renews a lease that began at `renewed`, until it expires or the leader denies it.
    async fn keep_renewing(&self, mut renewed: Instant, usage: &LeaseUsage) {
        while let Ok(Some(sent)) =
            timeout_at(renewed + LEASE_DURATION, self.renew(renewed, usage)).await
        {
            renewed = sent;
        }
    }

    /// Returns when the next successful renewal was sent, or `None` if the lease has ended.
    async fn renew(&self, mut sent: Instant, usage: &LeaseUsage) -> Option<Instant> {
        loop {
            sleep_until(sent + RENEWAL_INTERVAL).await;
            if usage.take_idle() {
                usage.released.cancel();
                return None;
            }
            sent = Instant::now();
            let body = self.encode(&mut build_request(Action::RenewLease(true)));
            if let Ok(response) = self.ask(body).await {
                if response.is_obstructing {
                    usage.obstructed.0.notify_waiters();
                }
                return TransactionError::from_wire(response.failure).is_none().then_some(sent);
            }
        }
    }

    async fn wait_for_next_term(&self) {
        let mut leadership = self.node.consensus.leadership.clone();
        // An error means that Raft has stopped, which also ends the term.
        drop(leadership.wait_for(|now| now.term > self.term).await);
    }
}

/// What a lease shares with the task that renews it.
struct LeaseUsage {
    is_idle: AtomicBool,
    /// Cancelled once the leader may release everything.
    released: CancellationToken,
    obstructed: ObstructionWatch,
}

impl LeaseUsage {
    /// Takes an idle lease, to reuse or release it. Only one caller succeeds.
    fn take_idle(&self) -> bool {
        self.is_idle.swap(false, Ordering::AcqRel)
    }
}

/// A lease without a transaction or locks.
pub(super) struct IdleLease(ConnectionLease);

impl IdleLease {
    pub(super) fn new(lease: ConnectionLease) -> Self {
        lease.usage.is_idle.store(true, Ordering::Release);
        Self(lease)
    }

    /// Returns the lease for another transaction, unless it has ended.
    pub(super) fn resume(self) -> Option<ConnectionLease> {
        let lease = self.0;
        (lease.usage.take_idle() && !lease.ended.is_cancelled()).then_some(lease)
    }
}

/// A lease that a background task renews. Dropping it releases everything on the leader.
pub(super) struct ConnectionLease {
    pub(super) link: LeaderLink,
    /// The sequence number of the last request that the leader must run in order.
    pub(super) number: u64,
    /// Cancelled when the lease is lost or dropped.
    pub(super) ended: CancellationToken,
    usage: Arc<LeaseUsage>,
    _release: DropGuard,
}

impl ConnectionLease {
    /// Starts to renew a lease. The leader learns of it from its first request.
    pub(super) fn start(link: LeaderLink, obstructed: ObstructionWatch) -> Self {
        let began = Instant::now();
        let released = link.node.upkeep.stop.child_token();
        let ended = released.child_token();
        let is_idle = AtomicBool::new(false);
        let usage = Arc::new(LeaseUsage { is_idle, released, obstructed });
        let lease = Self {
            link: link.clone(),
            number: 0,
            ended: ended.clone(),
            usage: usage.clone(),
            _release: usage.released.clone().drop_guard(),
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = ended.cancelled() => {}
                () = link.wait_for_next_term() => {}
                () = link.keep_renewing(began, &usage) => {}
            }
            ended.cancel();
            // The client must learn of the loss before the leader grants its locks to others.
            usage.released.cancelled().await;
            link.tell(build_request(Action::EndLease(true)));
        });
        lease
    }

    /// Claims the advisory locks of this lease, unless it is lost.
    pub(super) fn claim(&self, scope: LockScope) -> Option<LockClaim> {
        let LeaderLink { node, term, .. } = &self.link;
        let claim =
            node.consensus.proposer.host().claims.register(*term, scope, self.ended.clone());
        // Check the term afterwards: a revocation that has missed the claim has seen a later one.
        let is_current = node.consensus.leadership.borrow().term == *term;
        (is_current && !self.ended.is_cancelled()).then_some(claim)
    }
}

pub(super) fn build_request(action: Action) -> ConnectionRequest {
    ConnectionRequest { action: Some(action), ..ConnectionRequest::default() }
}
