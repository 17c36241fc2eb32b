//! Short aliases for openraft's types, private to this crate (A9, A10).

use std::fmt;

use bytes::Bytes;

use crate::base::runtime::openraft_runtime::Runtime;

openraft::declare_raft_types!(
    /// Standard Raft: log IDs are (term, index), with one leader per term.
    pub(crate) TypeConfig:
        D = Proposal,
        R = EntryResult,
        NodeId = u64,
        Node = MemberAddresses,
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

pub(crate) type CommittedLeaderId = openraft::vote::leader_id_std::CommittedLeaderId<u64>;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Vote = openraft::impls::Vote<openraft::impls::leader_id_std::LeaderId<u64, u64>>;
pub(crate) type ReplicatedEntry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type Payload = openraft::EntryPayload<Proposal, Membership>;
pub(crate) type Membership = openraft::Membership<u64, MemberAddresses>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::storage::SnapshotMeta<CommittedLeaderId, Membership>;

/// The vote on a snapshot that a member asked for. It claims no leadership, so a node whose Raft is
/// running never installs that snapshot.
pub(crate) fn no_leader_vote() -> Vote {
    Vote::new(0, 0)
}

/// Payload of a log entry: a serialized `proto::Batch`. Cloning shares the bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Proposal(pub(crate) Bytes);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryResult {
    /// A no-op of a new term or a membership change.
    Internal,
    /// An application entry took effect.
    Effective,
    /// An application entry was decided against a different state, so every node ignores it (rule
    /// 2).
    Void,
}

/// A member's addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberAddresses {
    /// The client address, as host:port.
    pub(crate) http_addr: String,
    /// The peer address, as host:port.
    pub(crate) peer_addr: String,
    /// Increases when the member moves. Processes of earlier generations are fenced.
    pub(crate) generation: u64,
}

impl fmt::Display for MemberAddresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.peer_addr)
    }
}
