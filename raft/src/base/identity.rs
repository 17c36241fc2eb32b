//! This node's identity, and the checks of every request between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use aerodb_proto as proto;
use parking_lot::RwLock;
use tonic::Status;

use crate::base::convert;
use crate::base::types::MemberAddresses;

/// The ID of the Raft group. There is currently only one.
pub(crate) const GROUP: u64 = 0;

/// This node's identity. A node that has not joined yet has no id, and learns the cluster's id
/// later.
#[derive(Debug)]
pub(crate) struct NodeIdentity {
    /// 0 until the node has been given one.
    node_id: AtomicU64,
    /// This node's peer address, for error messages.
    peer_addr: String,
    /// Empty until it is known.
    cluster_id: RwLock<Arc<str>>,
    /// The state contains the cluster's identity and first service key.
    is_founded: AtomicBool,
    /// The highest feature level that this node supports.
    feature_level: u32,
    /// The cluster's feature level, as this node has applied it.
    cluster_level: AtomicU32,
    /// Distinguishes this process from those that ran as the same node at earlier addresses.
    generation: AtomicU64,
    /// The members' addresses from `aerodb cluster readdress`.
    address_overrides: BTreeMap<u64, proto::NodeInfo>,
}

impl NodeIdentity {
    pub(crate) fn new(node_id: u64, peer_addr: impl Into<String>, cluster_id: &str) -> Self {
        Self {
            node_id: AtomicU64::new(node_id),
            peer_addr: peer_addr.into(),
            cluster_id: RwLock::new(cluster_id.into()),
            is_founded: AtomicBool::new(false),
            feature_level: proto::FEATURE_LEVEL,
            cluster_level: AtomicU32::new(proto::FEATURE_LEVEL_FIRST),
            generation: AtomicU64::new(0),
            address_overrides: BTreeMap::new(),
        }
    }

    /// Sets the highest feature level that the node supports.
    pub(crate) fn with_feature_level(self, feature_level: u32) -> Self {
        Self { feature_level, ..self }
    }

    /// The lowest feature level at which this node serves, and that its peers must support. It is
    /// lower only for a node that stands in for an older binary in a test.
    pub(crate) fn feature_level_min(&self) -> u32 {
        self.feature_level.min(proto::FEATURE_LEVEL_MIN)
    }

    /// Adopts the generation and the address overrides of the node's record.
    pub(crate) fn with_record(self, record: &proto::NodeRecord) -> Self {
        self.set_generation(record.generation);
        Self { address_overrides: record.address_overrides.clone(), ..self }
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn set_generation(&self, generation: u64) {
        self.generation.store(generation, Ordering::Release);
    }

    /// The generation that an operator has given member `id`, or 0.
    pub(crate) fn overridden_generation(&self, id: u64) -> u64 {
        self.address_overrides.get(&id).map_or(0, |node| node.generation)
    }

    /// Returns where member `id` is, given its entry in a membership. An override applies until the
    /// membership reaches its generation.
    pub(crate) fn locate_member(&self, id: u64, listed: &MemberAddresses) -> MemberAddresses {
        match self.address_overrides.get(&id) {
            Some(node) if node.generation > listed.generation => convert::member_addresses(node),
            _ => listed.clone(),
        }
    }

    /// Whether the sender is known to belong to this node's cluster.
    pub(crate) fn is_same_cluster(&self, sender: &proto::Target) -> bool {
        !sender.cluster_id.is_empty() && *self.cluster_id() == *sender.cluster_id
    }

    /// Sets the cluster's feature level. Raft messages from binaries below it are rejected from now
    /// on.
    pub(crate) fn set_cluster_level(&self, level: u32) {
        self.cluster_level.store(level, Ordering::Release);
    }

    pub(crate) fn node_id(&self) -> u64 {
        self.node_id.load(Ordering::Acquire)
    }

    pub(crate) fn set_node_id(&self, id: u64) {
        self.node_id.store(id, Ordering::Release);
    }

    /// Empty while unknown.
    pub(crate) fn cluster_id(&self) -> Arc<str> {
        self.cluster_id.read().clone()
    }

    pub(crate) fn set_cluster_id(&self, id: &str) {
        *self.cluster_id.write() = id.into();
    }

    /// Whether this node has applied the entry that gives the cluster its ID and first service key.
    /// It serves clients from then on.
    pub(crate) fn is_founded(&self) -> bool {
        self.is_founded.load(Ordering::Acquire)
    }

    pub(crate) fn set_founded(&self) {
        self.is_founded.store(true, Ordering::Release);
    }

    /// The target header for a message to node `to`.
    pub(crate) fn target(&self, to: u64) -> proto::Target {
        proto::Target {
            group: GROUP,
            to,
            from: self.node_id(),
            cluster_id: self.cluster_id().to_string(),
            feature_level: self.feature_level,
            generation: self.generation(),
        }
    }

    /// Rejects a message that is addressed to another node or comes from another cluster.
    pub(crate) fn check(&self, target: Option<&proto::Target>) -> Result<(), Status> {
        let target = target.ok_or_else(|| {
            Status::invalid_argument("the peer request does not specify a target node")
        })?;
        let (me, addr) = (self.node_id(), &self.peer_addr);
        if target.group != GROUP {
            return Err(Status::failed_precondition(format!(
                "the request is for Raft group {}, but node {me} at {addr} is not a member of that \
                 group",
                target.group
            )));
        }
        if me == 0 {
            return Err(Status::failed_precondition(format!(
                "the node at {addr} has not joined a cluster yet"
            )));
        }
        if target.to != me {
            return Err(Status::failed_precondition(format!(
                "the node at {addr} is node {me}, not node {}",
                target.to
            )));
        }
        self.check_cluster(&target.cluster_id)
    }

    /// Like [`Self::check`], but the sender must also be another node, because Raft never sends to
    /// itself. Its binary must support the cluster's feature level, or it could lead with outdated
    /// rules.
    pub(crate) fn check_raft(&self, target: Option<&proto::Target>) -> Result<(), Status> {
        self.check(target)?;
        let (me, addr) = (self.node_id(), &self.peer_addr);
        match target {
            Some(target) if target.from == me => Err(Status::failed_precondition(format!(
                "a peer claims to be node {me}, but that ID belongs to the node at {addr}: give \
                 each node a unique ID"
            ))),
            Some(target) => self.check_feature_level(target),
            None => Ok(()),
        }
    }

    fn check_feature_level(&self, target: &proto::Target) -> Result<(), Status> {
        let theirs = target.feature_level.max(proto::FEATURE_LEVEL_FIRST);
        let needed = self.cluster_level.load(Ordering::Acquire).max(self.feature_level_min());
        if theirs >= needed {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "node {} runs an older version that supports feature level {theirs}, but level \
             {needed} is required: upgrade that node",
            target.from
        )))
    }

    /// Checks the target of a status request. The sender may belong to any cluster, and sets `to`
    /// to 0 if it does not know this node's ID yet.
    pub(crate) fn check_status(&self, target: Option<&proto::Target>) -> Result<(), Status> {
        match target {
            Some(target) if target.group == GROUP && target.to == 0 => Ok(()),
            Some(target) if target.group == GROUP && target.to == self.node_id() => Ok(()),
            other => self.check(other),
        }
    }

    /// Rejects a different cluster ID, if both sides know theirs.
    pub(crate) fn check_cluster(&self, theirs: &str) -> Result<(), Status> {
        let ours = self.cluster_id();
        if !ours.is_empty() && !theirs.is_empty() && *ours != *theirs {
            let (me, addr) = (self.node_id(), &self.peer_addr);
            return Err(Status::failed_precondition(format!(
                "node {me} at {addr} belongs to another cluster"
            )));
        }
        Ok(())
    }
}

/// Controls whether a node accepts vote requests and entries. A node with a wiped data directory
/// rejects both until it has consulted the others, because it may have forgotten votes or
/// acknowledged entries.
#[derive(Debug)]
pub(crate) struct VoteGate {
    accept_appends: AtomicBool,
    accept_votes: AtomicBool,
    /// While votes are rejected, a candidate whose log reaches this term and index is still
    /// considered.
    election_floor: RwLock<Option<(u64, u64)>>,
}

impl VoteGate {
    /// Creates a gate that accepts both votes and entries, or neither.
    pub(crate) fn new(open: bool) -> Self {
        Self {
            accept_appends: AtomicBool::new(open),
            accept_votes: AtomicBool::new(open),
            election_floor: RwLock::new(None),
        }
    }

    /// Sets whether entries and snapshots are accepted.
    pub(crate) fn set_accept_appends(&self, accept: bool) {
        self.accept_appends.store(accept, Ordering::Release);
    }

    /// Sets whether vote requests and leadership transfers are accepted.
    pub(crate) fn set_accept_votes(&self, accept: bool) {
        self.accept_votes.store(accept, Ordering::Release);
    }

    /// Accepts vote requests from candidates whose log reaches this term and index.
    pub(crate) fn set_election_floor(&self, floor: (u64, u64)) {
        *self.election_floor.write() = Some(floor);
    }

    /// Checks a vote request from a candidate whose log ends at `last`.
    pub(crate) fn check_candidate(&self, last: Option<proto::LogId>) -> Result<(), Status> {
        let last = last.map(|id| (id.term, id.index));
        if self.election_floor.read().is_some_and(|floor| last >= Some(floor)) {
            return Ok(());
        }
        self.check_vote()
    }

    pub(crate) fn check_append(&self) -> Result<(), Status> {
        Self::check(&self.accept_appends, "entries")
    }

    pub(crate) fn check_vote(&self) -> Result<(), Status> {
        Self::check(&self.accept_votes, "votes")
    }

    fn check(flag: &AtomicBool, what: &str) -> Result<(), Status> {
        if flag.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(Status::unavailable(format!("the node is recovering and does not accept {what} yet")))
    }
}
