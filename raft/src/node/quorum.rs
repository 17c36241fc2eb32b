//! Tracks whether a leader has a quorum, as far as this node knows.
//!
//! The Raft role is not enough: a leader that has lost its majority remains the leader, and its
//! followers keep following it. The age of the last quorum is used instead. A leader derives it
//! from heartbeat responses, and other nodes from the leader's reports.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::members::reports;
use crate::node::{NodeUpkeep, RaftNode};

/// The minimum time without a quorum before it counts as lost. Readiness follows within 3 s.
const AGE_MAX: Duration = Duration::from_millis(2_000);
/// The same limit as a multiple of `election_max`, for clusters with infrequent heartbeats.
const ELECTIONS_MAX: u32 = 3;
/// How often a write that waits for a leader checks for quorum loss.
const LOSS_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The first uncommitted entry of the leader's log.
pub(crate) struct CommitStall {
    /// The leader's term, and the entry's index.
    entry: (u64, u64),
    /// When it was first seen waiting.
    since: Duration,
}

impl RaftNode {
    /// The age beyond which a quorum counts as lost.
    pub(crate) fn quorum_age_max(&self) -> Duration {
        AGE_MAX.max(self.options.election_max * ELECTIONS_MAX)
    }

    /// On the leader, the time since it last heard from a majority, counting itself. `None` until
    /// the first entry of its term is applied, because it may still lack entries that its
    /// predecessor acknowledged.
    pub(crate) fn quorum_age(&self) -> Option<Duration> {
        let (leadership, applied) =
            (*self.consensus.leadership.borrow(), *self.storage.applied.borrow());
        let has_applied_in_term =
            applied.term == leadership.term || aerodb_engine::planted!("young-age-of-a-new-leader");
        if leadership.leader != Some(self.options.node_id) || !has_applied_in_term {
            return None;
        }
        self.majority_response_age()
    }

    /// The time since a majority, including this node, last acknowledged its heartbeats, or since
    /// it last stored a waiting entry. A voter with a hung disk still acknowledges heartbeats.
    pub(crate) fn majority_response_age(&self) -> Option<Duration> {
        let voters = self.network.peers.voters();
        let others = voters.iter().filter(|&&id| id != self.options.node_id);
        let mut ages: Vec<Duration> =
            others.filter_map(|&id| self.consensus.heartbeat_age(id)).collect();
        ages.sort();
        // Together with this node, half of the voters (rounded down) form a majority.
        match voters.len() / 2 {
            0 => Some(Duration::ZERO),
            needed => ages.get(needed - 1).map(|age| self.measure_commit_stall().max(*age)),
        }
    }

    /// For how long the same entry has been seen waiting for its commit.
    fn measure_commit_stall(&self) -> Duration {
        let mut stall = self.upkeep.commit_stall.lock();
        let awaited = self.consensus.find_uncommitted();
        let now = self.upkeep.clock.monotonic();
        stall.take_if(|stall| Some(stall.entry) != awaited);
        awaited.map_or(Duration::ZERO, |entry| {
            now.saturating_sub(stall.get_or_insert(CommitStall { entry, since: now }).since)
        })
    }

    /// Whether this node is the leader and has a quorum.
    pub(crate) fn leads_majority(&self) -> bool {
        self.quorum_age().is_some_and(|age| age <= self.quorum_age_max())
    }

    /// Whether this node or another one has recently led with a quorum.
    pub(crate) fn has_quorum(&self) -> bool {
        let now = self.upkeep.clock.monotonic();
        // Record this leader's own quorum, so that it still counts for a while after another node
        // takes over.
        if let Some(age) = self.quorum_age() {
            self.upkeep.record_quorum(now.saturating_sub(age));
        }
        let last = *self.upkeep.last_quorum.lock();
        last.is_some_and(|at| now.saturating_sub(at) <= self.quorum_age_max())
    }

    /// Whether quorum loss is established: no leader has had a quorum for `quorum_age_max`, and too
    /// few voters are available to elect one. An election, however long, is not quorum loss.
    pub(crate) async fn confirm_quorum_loss(self: &Arc<Self>) -> bool {
        if !self.is_quorum_loss_suspected() {
            return false;
        }
        // The reports may be outdated because this process was suspended or a partition has just
        // healed, so the members are probed again. Concurrent writes share one probe.
        let mut probed_at = self.consensus.submitter.quorum_probed_at().lock().await;
        let age = |at| self.upkeep.clock.monotonic().saturating_sub(at);
        if probed_at.is_none_or(|at| age(at) > reports::STATUS_REUSE_AGE_MAX) {
            // Boxed, so that the probe does not enlarge the future of every write.
            Box::pin(reports::refresh_statuses(self)).await;
            *probed_at = Some(self.upkeep.clock.monotonic());
        }
        drop(probed_at);
        self.is_quorum_loss_suspected()
    }

    /// Completes when quorum loss is established.
    pub(crate) async fn wait_for_quorum_loss(self: &Arc<Self>) {
        while !self.confirm_quorum_loss().await {
            sleep(LOSS_CHECK_INTERVAL).await;
        }
    }

    /// Whether the latest reports indicate quorum loss.
    pub(crate) fn is_quorum_loss_suspected(&self) -> bool {
        // Every write runs this check. In a healthy cluster, the first comparison returns early.
        let last = self.upkeep.last_quorum.lock().unwrap_or(self.upkeep.started);
        let age = self.upkeep.clock.monotonic().saturating_sub(last);
        if age <= self.quorum_age_max() || self.has_quorum() {
            return false;
        }
        let (voters, reached) = (self.network.peers.voters(), self.upkeep.reachable_members());
        let can_vote = |id: &&u64| {
            let is_reachable = **id == self.options.node_id || reached.contains(*id);
            is_reachable && !self.is_recovering(**id)
        };
        !voters.is_empty() && voters.iter().filter(can_vote).count() <= voters.len() / 2
    }

    /// Whether a member is starting or rebuilding its data, and therefore does not vote.
    fn is_recovering(&self, id: u64) -> bool {
        if id == self.options.node_id {
            return *self.consensus.relearning.borrow();
        }
        self.upkeep.member_reports.lock().get(&id).is_some_and(|report| report.status.recovering)
    }

    /// A human-readable explanation of why there is no quorum.
    pub(crate) fn no_quorum_reason(&self) -> String {
        let (voters, reached) = (self.network.peers.voters(), self.upkeep.reachable_members());
        let is_silent = |id: &&u64| **id != self.options.node_id && !reached.contains(*id);
        let silent: Vec<String> =
            voters.iter().filter(is_silent).map(|id| format!("node {id}")).collect();
        if voters.len() - silent.len() > voters.len() / 2 {
            "no leader has the support of a majority; waiting for an election".into()
        } else {
            format!(
                "a majority of the voters is unreachable: no response from {}",
                silent.join(", ")
            )
        }
    }
}

impl NodeUpkeep {
    /// Records that a leader had a quorum at `at`, on this node's monotonic clock.
    pub(crate) fn record_quorum(&self, at: Duration) {
        let mut last = self.last_quorum.lock();
        *last = (*last).max(Some(at));
    }
}
