//! Voter check: a read index without a round of heartbeats, for clusters of up to three voters.
//!
//! A read index needs a majority that confirms the leader after the read has arrived. With three
//! voters, the leader and one other are a majority. A follower that asks for a read index is that
//! other voter: its request names the term in which it follows the leader, and the leader checks
//! that it still leads that term. For its own reads the leader asks one voter.
//!
//! Proof: let the read arrive at t0. The voter's durable vote was for this leader and term at some
//! t1 ≥ t0, and so was the leader's own at some t2 ≥ t0. A leader of a later term that committed
//! anything before t0 would have had a majority's votes by then, including one of these two, and
//! votes never regress. So everything committed before t0 was committed in this term or an earlier
//! one, and the leader knows of it once an entry of its own term is committed. (ReadIndex: Ongaro,
//! "Consensus: Bridging Theory and Practice", 6.4, which does not count the requesting follower.)
//!
//! Waking the Raft core costs more than a short read, so it is asked only once for each term,
//! membership and voter. Its result holds while the log has the same vote and no new membership.
//! A client can have seen an entry only if this node has applied it, which follows saving its
//! commit index, or has told another node that it is committed. The read index covers both.
//!
//! During a membership change, or with more voters, Raft's heartbeats confirm the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use aerodb_proto as proto;
use openraft::RaftState;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::call_streams::CallStreams;
use super::read_index::ReadPoint;
use crate::base::error::Error;
use crate::base::types::TypeConfig;
use crate::network::peers::Peers;
use crate::storage::Raft;
use crate::storage::log::LogStore;

/// The largest number of voters of which two are a majority.
const VOTERS_MAX: usize = 3;
/// How long to wait for the voter before falling back to heartbeats.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(50);

/// This node as a voter. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Voter {
    pub(crate) log: LogStore,
    /// While this node recovers from data loss, its vote cannot be trusted.
    pub(crate) relearning: watch::Receiver<bool>,
}

impl Voter {
    /// The term in which this node's durable vote supports `leader`, or 0 if it does not. A vote is
    /// on disk before any other node learns of it.
    pub(crate) fn find_supported_term(&self, leader: u64) -> u64 {
        let vote =
            self.log.vote().filter(|vote| vote.committed && vote.leader_id.voted_for == leader);
        vote.filter(|_| !*self.relearning.borrow()).map_or(0, |vote| vote.leader_id.term)
    }
}

/// The Raft core's finding that this node leads, and forms a majority with one voter.
#[derive(Clone, Copy)]
struct KnownMajority {
    point: ReadPoint,
    /// The number of membership entries in the log before the core was asked.
    memberships: u64,
}

/// The leader's side. Cheap to clone.
#[derive(Clone)]
pub(crate) struct VoterCheck {
    node_id: u64,
    raft: Raft,
    peers: Peers,
    calls: Arc<CallStreams<proto::SecondRequest, proto::SecondResponse>>,
    /// Selects the voter to ask: the one that last confirmed.
    voter_index: Arc<AtomicUsize>,
    log: LogStore,
    /// The highest commit index that this node has sent to another one.
    announced_commit: Arc<AtomicU64>,
    /// The latest finding for each voter.
    majorities: Arc<Mutex<BTreeMap<u64, KnownMajority>>>,
}

impl VoterCheck {
    pub(crate) fn new(
        node_id: u64,
        raft: Raft,
        peers: Peers,
        log: LogStore,
        announced_commit: Arc<AtomicU64>,
    ) -> Self {
        let calls = Arc::new(CallStreams::for_voter_checks(peers.clone()));
        Self {
            node_id,
            raft,
            peers,
            calls,
            voter_index: Arc::default(),
            log,
            announced_commit,
            majorities: Arc::default(),
        }
    }

    /// The read index, if this node is the leader of `term`. `voter` must have supported it in that
    /// term after the read arrived. Returns `None` if heartbeats are needed.
    pub(crate) async fn confirm_by_voter(
        &self,
        voter: u64,
        term: u64,
    ) -> Result<Option<ReadPoint>, Error> {
        if let Some(point) = self.confirm_from_log(voter, term) {
            return Ok(Some(point));
        }
        let node_id = self.node_id;
        let (_, memberships) = self.log.sole_voter_state();
        let point = self
            .raft
            .with_raft_state(move |state| find_read_point(state, node_id, term, |id| id == voter))
            .await;
        let point = point.map_err(|fatal| Error::Fenced(fatal.to_string()))?;
        if let Some(point) = point {
            self.majorities.lock().insert(voter, KnownMajority { point, memberships });
        }
        Ok(point)
    }

    /// Like [`Self::confirm_by_voter`], but returns `None` instead of asking the Raft core.
    pub(crate) fn confirm_from_log(&self, voter: u64, term: u64) -> Option<ReadPoint> {
        let known = self.majorities.lock().get(&voter).copied()?;
        let (vote, memberships) = self.log.sole_voter_state();
        let leader = vote?.leader_id;
        let is_leader = leader.term == term && leader.voted_for == self.node_id;
        if !is_leader || known.point.term != term || known.memberships != memberships {
            return None;
        }
        let announced = self.announced_commit.load(Ordering::SeqCst);
        let index = known.point.index.max(self.log.committed_index()).max(announced);
        Some(ReadPoint { term, index })
    }

    /// Asks one voter. `None`: it follows another leader, or heartbeats are needed.
    pub(crate) async fn request_read_point(&self) -> Result<Option<ReadPoint>, Error> {
        let mut voters = self.peers.voters();
        if voters.len() > VOTERS_MAX {
            return Ok(None);
        }
        voters.retain(|voter| *voter != self.node_id);
        let voter_index = self.voter_index.load(Ordering::Relaxed);
        let Some(&voter) = voters.get(voter_index % voters.len().max(1)) else { return Ok(None) };
        let request =
            proto::SecondRequest { target: Some(self.peers.target(voter)), asks_lease: false };
        let call = self.calls.call(voter, request);
        let point = match tokio::time::timeout(RESPONSE_TIMEOUT, call).await {
            Ok(Some(response)) => self.confirm_by_voter(voter, response.term).await?,
            Ok(None) | Err(_) => None,
        };
        if point.is_none() {
            self.voter_index.store(voter_index.wrapping_add(1), Ordering::Relaxed);
        }
        Ok(point)
    }
}

/// The read index, if this node leads `term` and forms a majority with the voters that support it.
pub(super) fn find_read_point(
    state: &RaftState<TypeConfig>,
    node_id: u64,
    term: u64,
    is_supporter: impl Fn(u64) -> bool,
) -> Option<ReadPoint> {
    let vote = state.vote_ref();
    // A restarted leader finds this vote on disk, but openraft marks it as uncommitted in memory.
    let is_leader =
        vote.committed && vote.leader_id.voted_for == node_id && vote.leader_id.term == term;
    let members = &state.membership_state;
    let is_membership_committed = members.committed().log_id() == members.effective().log_id();
    let is_majority = match members.effective().membership().get_joint_config().as_slice() {
        [voters] => {
            let supporters = voters.iter().filter(|id| **id != node_id && is_supporter(**id));
            voters.contains(&node_id) && supporters.count() >= (voters.len() / 2).max(1)
        }
        _ => false,
    };
    // A leader knows what its predecessors committed only once an entry of its term is committed.
    let committed = state.cluster_committed()?;
    let has_committed_in_term = committed.committed_leader_id().term == term;
    let confirmed = is_leader && is_membership_committed && is_majority && has_committed_in_term;
    confirmed.then(|| ReadPoint { term, index: committed.index() })
}
