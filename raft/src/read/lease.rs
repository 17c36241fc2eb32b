//! Leader leases: linearizable reads on the leader without a round trip. They are opt-in, because
//! they assume that every clock runs within 10% of real time.
//!
//! The leader repeatedly asks the voters to promise not to vote (`storage/log/vote_hold.rs`). Once
//! a majority has promised, it holds a lease that starts when it sent the requests.
//!
//! Proof: another leader needs the vote of one of these voters. That voter promised after the lease
//! began, for at least [`VOTE_HOLD`] / 1.1 of real time, and the lease lasts at most [`LEASE`] /
//! 0.9. A membership with other majorities would be in this leader's log first, which ends the
//! lease. So during the lease, only this leader commits entries. A client can have seen an entry
//! only if this node has applied it or has told another node that it is committed, and a read waits
//! for both.
//!
//! openraft's own lease is not used. A follower forgets it when it learns of a higher term, and it
//! depends on settings that can differ between nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_engine::planted;
use aerodb_proto as proto;
use arc_swap::ArcSwapOption;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::read_index::ReadPoint;
use super::voter_check::find_read_point;
use crate::network::Lane;
use crate::node::RaftNode;
use crate::storage::log::VOTE_HOLD;

/// How long a lease lasts on the leader's clock.
const LEASE: Duration = Duration::from_millis(320);
/// How often the leader renews its lease.
pub(crate) const RENEW_EVERY: Duration = Duration::from_millis(100);

const _: () = assert!(LEASE.as_millis() * 110 < VOTE_HOLD.as_millis() * 90);

/// This node's lease.
pub(crate) struct LeaderLease {
    latest: ArcSwapOption<GrantedLease>,
    /// The highest commit index that this node has sent to another one.
    announced_commit: Arc<AtomicU64>,
}

struct GrantedLease {
    /// The commit index when it was granted.
    point: ReadPoint,
    /// The number of membership entries written to the log when it was requested.
    memberships: u64,
    /// When it was requested, on the monotonic clock.
    started: Duration,
    /// The same on the wall clock, which also advances while the machine is suspended.
    started_ms: u64,
}

impl LeaderLease {
    pub(crate) fn new(announced_commit: Arc<AtomicU64>) -> Self {
        Self { latest: ArcSwapOption::empty(), announced_commit }
    }

    /// The highest index that this node has let another one apply. Raft's metrics can lag behind.
    pub(crate) fn announced_commit(&self) -> u64 {
        self.announced_commit.load(Ordering::SeqCst)
    }
}

impl RaftNode {
    /// A read index for this node's own reads, if it holds a lease now.
    pub(crate) fn confirm_by_lease(&self) -> Option<ReadPoint> {
        let LeaderLease { latest, announced_commit } = &self.consensus.lease;
        let latest = latest.load();
        let lease = latest.as_deref()?;
        let clock = &self.upkeep.clock;
        let wall_age = Duration::from_millis(clock.now_ms().abs_diff(lease.started_ms));
        let age = clock.monotonic().saturating_sub(lease.started).max(wall_age);
        let duration = if planted!("lease-too-long") { LEASE * 10 } else { LEASE };
        // The lease ends when it expires or the log's count of membership entries changes.
        if age >= duration || self.storage.log.sole_voter_state().1 != lease.memberships {
            return None;
        }
        let index = lease.point.index.max(announced_commit.load(Ordering::SeqCst));
        Some(ReadPoint { index, ..lease.point })
    }
}

/// Renews the lease if this node is the leader.
pub(crate) async fn renew_lease(node: Arc<RaftNode>) {
    // Do not renew while heartbeats are suspended or leadership may be in transfer, because the
    // voters' promises would delay the election of a successor.
    let is_yielding =
        node.consensus.leader_reads.is_silent() || node.consensus.promoting.try_lock().is_err();
    if is_yielding || !node.consensus.is_leader() {
        return;
    }
    let (node_id, clock, log) = (node.options.node_id, &node.upkeep.clock, &node.storage.log);
    let (started, started_ms) = (clock.monotonic(), clock.now_ms());
    let memberships = log.sole_voter_state().1;
    let term = node.consensus.voter.find_supported_term(node_id);
    if !log.vote_hold().promise(term) {
        return;
    }
    let promised = collect_supporters(&node, term, VoterSupport::Promise).await;
    let raft = &node.consensus.raft;
    let point = raft.with_raft_state(move |state| {
        find_read_point(state, node_id, term, |voter| promised.contains(&voter))
    });
    if let Ok(Some(point)) = point.await {
        let lease = GrantedLease { point, memberships, started, started_ms };
        node.consensus.lease.latest.store(Some(Arc::new(lease)));
    }
}

/// What a leader asks of the other voters. Neither waits for their disks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum VoterSupport {
    /// Their durable vote is for this leader.
    Vote,
    /// They also promise not to vote during a lease.
    Promise,
}

/// The other voters that support this node in `term`. Returns as soon as they form a majority with
/// this node.
pub(crate) async fn collect_supporters(
    node: &RaftNode,
    term: u64,
    support: VoterSupport,
) -> BTreeSet<u64> {
    let asks_lease = support == VoterSupport::Promise;
    let timeout = if asks_lease { LEASE } else { node.options.election_max };
    let peers = &node.network.peers;
    let voters = peers.voters();
    let request_support = |&voter: &u64| {
        let mut client = peers.client(voter, Lane::Control)?;
        let request = proto::SecondRequest { target: Some(peers.target(voter)), asks_lease };
        // Spawned, so that returning early does not reset the streams to more distant voters.
        Some(tokio::spawn(async move {
            let response =
                tokio::time::timeout(timeout, client.second(request)).await.ok()?.ok()?;
            let response = response.into_inner();
            let is_granted = response.grants_lease || !asks_lease;
            (is_granted && response.term == term).then_some(voter)
        }))
    };
    let others = voters.iter().filter(|voter| **voter != node.options.node_id);
    let mut responses: FuturesUnordered<_> = others.filter_map(request_support).collect();
    let mut supporters = BTreeSet::new();
    while supporters.len() < voters.len() / 2
        && let Some(response) = responses.next().await
    {
        supporters.extend(response.ok().flatten());
    }
    supporters
}
