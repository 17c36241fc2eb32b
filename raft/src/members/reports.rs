//! Polls the other members for their status, and keeps the latest *report* of each. Reports
//! determine reachability, quorum age and clock offsets. A report can also stop this node, if it
//! was removed, has moved elsewhere, or its binary is too old.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use tokio::time::{sleep, timeout};

use super::survey::describe_unsupported_level;
use super::topology::{ForeignProcess, MemberReport};
use crate::base::convert;
use crate::base::fence::{REMOVED, SUPERSEDED};
use crate::base::time::cluster_clock::VoterClock;
use crate::network::Lane;
use crate::node::{NodeUpkeep, RaftNode};

/// How often the leader's status is polled. A follower's view of it is up to this much out of date.
pub(crate) const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Age up to which a member's status is reused for the topology.
pub(crate) const STATUS_REUSE_AGE_MAX: Duration = Duration::from_millis(100);
/// How long the topology waits for refreshed statuses.
pub(crate) const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);
/// After this much silence a member counts as unreachable.
pub(crate) const SILENCE_MAX: Duration = Duration::from_millis(2_000);

/// Refreshes outdated statuses, waiting only briefly for unresponsive members.
pub(crate) async fn refresh_statuses(node: &Arc<RaftNode>) {
    let now = node.upkeep.clock.monotonic();
    let fresh = |id: &u64| {
        node.upkeep
            .member_report(*id)
            .is_some_and(|report| now.saturating_sub(report.at) < STATUS_REUSE_AGE_MAX)
    };
    let stale: Vec<u64> = node.network.peers.others().into_keys().filter(|id| !fresh(id)).collect();
    let asked =
        futures::future::join_all(stale.into_iter().map(|id| poll_status(node.clone(), id)));
    drop(timeout(REFRESH_TIMEOUT, asked).await);
}

/// Polls all other members until each has responded or counts as unreachable.
pub(crate) async fn poll_all_statuses(node: &Arc<RaftNode>) {
    let begun = node.upkeep.clock.monotonic();
    let others = node.network.peers.others().into_keys();
    futures::future::join_all(others.map(|id| poll_until_response(node.clone(), id, begun))).await;
}

/// Polls a member until it has a report from after `begun`, or counts as unreachable.
async fn poll_until_response(node: Arc<RaftNode>, id: u64, begun: Duration) {
    loop {
        poll_status(node.clone(), id).await;
        let now = node.upkeep.clock.monotonic();
        let is_awaited = node.upkeep.member_report(id).is_some_and(|report| {
            report.at < begun && now.saturating_sub(report.at) <= SILENCE_MAX
        });
        if !is_awaited {
            return;
        }
        sleep(STATUS_REUSE_AGE_MAX).await;
    }
}

/// Requests and records a member's status.
pub(crate) async fn poll_status(node: Arc<RaftNode>, id: u64) {
    let Some(mut client) = node.network.peers.client(id, Lane::Control) else { return };
    // Include the membership unless the member is known to have it, because a node that has lost
    // its data learns the members from this request.
    let knows_members = node
        .upkeep
        .member_report(id)
        .is_some_and(|report| report.status.initialized && !report.status.recovering);
    let membership = node.network.peers.membership().filter(|_| !knows_members);
    let request = proto::StatusRequest {
        target: Some(node.network.peers.target(id)),
        membership: membership.map(|membership| convert::stored_membership_proto(&membership)),
        asks_membership: false,
    };
    let leadership = *node.consensus.leadership.borrow();
    // The response is dated conservatively, from when the request was sent.
    let sent_at = node.upkeep.clock.monotonic();
    if let Ok(Ok(response)) = timeout(STATUS_POLL_INTERVAL, client.status(request)).await {
        let status = response.into_inner();
        // Nothing that another cluster says applies to this one.
        if node.network.identity.check_cluster(&status.cluster_id).is_err() {
            return node.upkeep.record_foreign_process(id, ForeignProcess::OtherCluster);
        }
        if let Some(problem) = describe_unsupported_level(&status) {
            return node.storage.fence.fence(&problem);
        }
        if status.removed {
            return node.storage.fence.retire(REMOVED);
        }
        if status.requester_generation > node.network.identity.generation() {
            return node.storage.fence.retire(SUPERSEDED);
        }
        // A recovering node may not know its generation yet, and never counts as healthy.
        let generation = node.network.peers.all().get(&id).map_or(0, |member| member.generation);
        if status.generation < generation && !status.recovering {
            return node.upkeep.record_foreign_process(id, ForeignProcess::FormerGeneration);
        }
        node.upkeep.foreign_processes.lock().remove(&id);
        // An old copy of a single node has a quorum by itself, but does not lead this cluster.
        let term = status.vote.map_or(0, |vote| vote.term);
        let is_deposed = term < leadership.term
            || (term == leadership.term && leadership.leader.is_some_and(|leader| leader != id));
        // Only a leader reports a quorum age. Date its commit index from when it last had a quorum,
        // because it may be partitioned together with this node and miss newer writes.
        if let Some(age) = status.quorum_age_ms
            && !is_deposed
        {
            let dates_from_arrival = aerodb_engine::planted!("age-from-arrival");
            let at = if dates_from_arrival {
                node.upkeep.clock.monotonic()
            } else {
                sent_at.saturating_sub(Duration::from_millis(age))
            };
            node.upkeep.record_quorum(at);
            node.upkeep.commit_reports.lock().record(at, status.committed.map_or(0, |id| id.index));
        }
        let at = node.upkeep.clock.monotonic();
        // The member read its wall clock between the request and the response, which bounds its
        // offset from this node's monotonic clock. A node that is still starting reports 0 instead.
        let clock = match status.clock_ms as i64 {
            0 => VoterClock::Silent,
            wall => VoterClock::Offset((
                wall - at.as_millis() as i64,
                wall - sent_at.as_millis() as i64,
            )),
        };
        node.upkeep.member_reports.lock().insert(id, MemberReport { status, at, clock });
        super::vault_keys::compare_vault_keys(&node);
    } else {
        node.upkeep.foreign_processes.lock().remove(&id);
    }
}

impl NodeUpkeep {
    fn record_foreign_process(&self, id: u64, foreign: ForeignProcess) {
        if self.foreign_processes.lock().insert(id, foreign) != Some(foreign) {
            tracing::warn!(peer = id, "node {id} is unreachable: {}", foreign.describe());
        }
    }

    /// The last status of `node`.
    pub(crate) fn member_report(&self, node: u64) -> Option<MemberReport> {
        self.member_reports.lock().get(&node).cloned()
    }

    /// The members that have responded recently.
    pub(crate) fn reachable_members(&self) -> BTreeSet<u64> {
        let now = self.clock.monotonic();
        let reports = self.member_reports.lock();
        reports
            .iter()
            .filter(|(_, report)| now.saturating_sub(report.at) <= SILENCE_MAX)
            .map(|(id, _)| *id)
            .collect()
    }
}
