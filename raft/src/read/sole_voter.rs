//! Sole voter: a read index from this node's own log, for a cluster with one member.
//!
//! A read index needs a majority that confirms the leader after the read has arrived. A sole voter
//! is that majority. It checks its own log: the vote on disk is for itself in the term that it
//! leads, and no membership has been written since.
//!
//! Proof: another leader would have needed this node's vote, or a membership in which that vote is
//! not required. The vote is on disk before any other node learns of it, and never regresses. Such
//! a membership would be in this node's log first, because this node is the leader. So everything
//! acknowledged before the read arrived was acknowledged by this node, which acknowledges only what
//! it has applied.
//!
//! A learner may expose a committed entry before the leader has applied it, so clusters with
//! learners confirm the leader with Raft's heartbeats.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use openraft::RaftState;

use super::read_index::ReadPoint;
use crate::base::error::Error;
use crate::base::types::TypeConfig;
use crate::network::peers::Peers;
use crate::storage::Raft;
use crate::storage::log::LogStore;

/// The last read index that the Raft core confirmed for a sole voter.
#[derive(Clone, Copy)]
struct ConfirmedReadIndex {
    point: ReadPoint,
    /// The number of membership entries written to the log at that time.
    memberships: u64,
}

/// Confirms reads for a sole voter. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SoleVoter {
    node_id: u64,
    raft: Raft,
    peers: Peers,
    log: LogStore,
    confirmed: Arc<ArcSwapOption<ConfirmedReadIndex>>,
}

impl SoleVoter {
    pub(crate) fn new(node_id: u64, raft: Raft, peers: Peers, log: LogStore) -> Self {
        Self { node_id, raft, peers, log, confirmed: Arc::default() }
    }

    /// The cached read index, if it is still valid. Only a node that has applied everything that it
    /// has acknowledged may use it.
    pub(crate) fn confirm(&self) -> Option<ReadPoint> {
        let found = self.confirmed.load();
        let found = found.as_deref()?;
        let (vote, memberships) = self.log.sole_voter_state();
        let is_leader = vote.is_some_and(|vote| {
            (vote.leader_id.term, vote.leader_id.voted_for) == (found.point.term, self.node_id)
        });
        (is_leader && memberships == found.memberships).then_some(found.point)
    }

    /// Queries the Raft core. Returns a read index if this node is the leader and the only member.
    pub(crate) async fn request_read_point(&self) -> Result<Option<ReadPoint>, Error> {
        // A shortcut for larger clusters. The core makes the authoritative check.
        if self.peers.membership().is_none_or(|members| members.nodes().count() > 1) {
            return Ok(None);
        }
        let (node_id, log) = (self.node_id, self.log.clone());
        let found = self.raft.with_raft_state(move |state| {
            let point = read_point(state, node_id)?;
            // The effective membership is committed, so it is in the log and already counted.
            Some(ConfirmedReadIndex { point, memberships: log.sole_voter_state().1 })
        });
        let found = found.await.map_err(|fatal| Error::Fenced(fatal.to_string()))?;
        self.confirmed.store(found.map(Arc::new));
        Ok(found.map(|found| found.point))
    }
}

fn read_point(state: &RaftState<TypeConfig>, node_id: u64) -> Option<ReadPoint> {
    let vote = state.vote_ref();
    let is_leader = vote.committed && vote.leader_id.voted_for == node_id;
    let members = &state.membership_state;
    let is_membership_committed = members.committed().log_id() == members.effective().log_id();
    let alone = members.effective().nodes().all(|(id, _)| *id == node_id)
        && members.effective().voter_ids().any(|id| id == node_id);
    // A leader knows what its predecessors committed only once an entry of its term is committed.
    let committed = state.cluster_committed()?;
    let has_committed_in_term = committed.committed_leader_id().term == vote.leader_id.term;
    (is_leader && is_membership_committed && alone && has_committed_in_term)
        .then(|| ReadPoint { term: vote.leader_id.term, index: committed.index() })
}
