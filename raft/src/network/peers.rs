//! The other nodes' addresses and RPC clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::RwLock;
use tokio::time::timeout;

use crate::base::types::{MemberAddresses, Membership, StoredMembership};
use crate::network::{Lane, NodeIdentity, PeerConnections, PeerRpcClient};
use crate::storage::Raft;

/// How long a node may take to respond on a new connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The members, their addresses, and clients for them. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Peers {
    channels: Arc<PeerConnections>,
    identity: Arc<NodeIdentity>,
    /// The members until Raft knows them, from the command line or from another member.
    initial: Arc<RwLock<InitialMembers>>,
    /// Set once Raft runs.
    raft: Arc<RwLock<Option<Raft>>>,
}

/// The members known at startup.
struct InitialMembers {
    nodes: BTreeMap<u64, MemberAddresses>,
    voters: Vec<u64>,
}

impl Peers {
    /// `initial`: the members of a new cluster, which are all voters.
    pub(crate) fn new(
        channels: Arc<PeerConnections>,
        identity: Arc<NodeIdentity>,
        initial: BTreeMap<u64, MemberAddresses>,
    ) -> Self {
        let voters = initial.keys().copied().collect();
        let initial = InitialMembers { nodes: initial, voters };
        Self { channels, identity, initial: Arc::new(RwLock::new(initial)), raft: Arc::default() }
    }

    /// Adopts a membership received from another member.
    pub(crate) fn learn(&self, membership: &Membership) {
        let nodes = membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect();
        *self.initial.write() = InitialMembers { nodes, voters: membership.voter_ids().collect() };
    }

    /// Switches to Raft's membership as the source of members.
    pub(crate) fn attach(&self, raft: Raft) {
        *self.raft.write() = Some(raft);
    }

    /// This node's own id.
    pub(crate) fn node_id(&self) -> u64 {
        self.identity.node_id()
    }

    /// This node's effective membership.
    pub(crate) fn membership(&self) -> Option<Arc<StoredMembership>> {
        let raft = self.raft.read();
        let metrics = raft.as_ref()?.server_metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        let known = membership.nodes().next().is_some();
        known.then_some(membership)
    }

    /// All members by ID, including this node.
    pub(crate) fn all(&self) -> BTreeMap<u64, MemberAddresses> {
        let locate = |(id, listed): (&u64, &MemberAddresses)| {
            (*id, self.identity.locate_member(*id, listed))
        };
        match self.membership() {
            Some(membership) => membership.nodes().map(locate).collect(),
            None => self.initial.read().nodes.iter().map(locate).collect(),
        }
    }

    /// Whether there is a member `id`.
    pub(crate) fn is_member(&self, id: u64) -> bool {
        match self.membership() {
            Some(membership) => membership.nodes().any(|(member, _)| *member == id),
            None => self.initial.read().nodes.contains_key(&id),
        }
    }

    /// The other members by id.
    pub(crate) fn others(&self) -> BTreeMap<u64, MemberAddresses> {
        let mut all = self.all();
        all.remove(&self.identity.node_id());
        all
    }

    /// The other nodes that vote.
    pub(crate) fn other_voters(&self) -> Vec<u64> {
        let mut voters = self.voters();
        voters.retain(|id| *id != self.identity.node_id());
        voters
    }

    /// Ids of the voters.
    pub(crate) fn voters(&self) -> Vec<u64> {
        match self.membership() {
            Some(membership) => membership.voter_ids().collect(),
            None => self.initial.read().voters.clone(),
        }
    }

    /// The current address of a member's peer port.
    pub(crate) fn find_peer_addr(&self, id: u64) -> Option<String> {
        let locate = |listed: &MemberAddresses| self.identity.locate_member(id, listed).peer_addr;
        match self.membership() {
            Some(membership) => membership.membership().get_node(&id).map(locate),
            None => self.initial.read().nodes.get(&id).map(locate),
        }
    }

    /// A client for a member.
    pub(crate) fn client(&self, id: u64, lane: Lane) -> Option<PeerRpcClient> {
        let addr = self.find_peer_addr(id)?;
        Some(self.channels.client(id, &addr, lane))
    }

    /// A client for a node that may not be a member yet.
    pub(crate) fn client_at(&self, id: u64, addr: &str, lane: Lane) -> PeerRpcClient {
        self.channels.client(id, addr, lane)
    }

    /// A client for a node of which only the address is known.
    pub(crate) fn client_at_address(&self, addr: &str) -> PeerRpcClient {
        self.channels.client_at_address(addr)
    }

    /// Requests the status and membership of whichever node listens at `addr`.
    pub(crate) async fn probe_address(&self, addr: &str) -> Option<proto::StatusResponse> {
        let request = proto::StatusRequest {
            target: Some(self.target(0)),
            asks_membership: true,
            membership: None,
        };
        let mut client = self.client_at_address(addr);
        let response = timeout(PROBE_TIMEOUT, client.status(request)).await;
        Some(response.ok()?.ok()?.into_inner())
    }

    /// Requests the status of node `id`. A response from another cluster does not count.
    pub(crate) async fn fetch_status(
        &self,
        id: u64,
        mut client: PeerRpcClient,
        wait: Duration,
    ) -> Option<proto::StatusResponse> {
        let request = proto::StatusRequest { target: Some(self.target(id)), ..Default::default() };
        let status = timeout(wait, client.status(request)).await.ok()?.ok()?.into_inner();
        self.identity.check_cluster(&status.cluster_id).is_ok().then_some(status)
    }

    /// Whether member `id` has started and responds now. Commands check this first, because a
    /// frozen process would carry out a request long after its sender has reported a failure.
    pub(crate) async fn is_running(&self, id: u64) -> bool {
        let Some(client) = self.client(id, Lane::Control) else { return false };
        let status = self.fetch_status(id, client, PROBE_TIMEOUT).await;
        status.is_some_and(|status| status.started_ms > 0)
    }

    /// The target header for a message to node `to`.
    pub(crate) fn target(&self, to: u64) -> proto::Target {
        self.identity.target(to)
    }
}
