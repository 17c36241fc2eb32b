//! Finds the entries that the other members and the log archive need, and whether each of these
//! readers is within the budget. Followers do this too, because any of them may become the leader.

use std::io;

use aerodb_engine::planted;
use aerodb_proto as proto;

use super::log_budget::LogBudget;
use crate::node::RaftNode;
use crate::storage::retention::{ArchiveNeed, CatchUpEnd};

/// The next entry that a reader needs, as far as this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NextEntry {
    earliest: u64,
    latest: u64,
}

impl NextEntry {
    const UNKNOWN: Self = Self { earliest: 0, latest: u64::MAX };

    fn exactly(index: u64) -> Self {
        Self { earliest: index, latest: index }
    }

    /// A member's entries after its commit index may conflict with the leader's.
    fn from_status(status: &proto::StatusResponse) -> Self {
        let next = |id: Option<proto::LogId>| id.map_or(0, |id| id.index + 1);
        let earliest = next(status.committed);
        Self { earliest, latest: earliest.max(next(status.last_log_id)) }
    }

    /// The first entry to keep if the budget reaches back to `budget_start`. `None` if the reader
    /// is certainly beyond it, in which case no entry is of any use to it.
    fn limit_to(self, budget_start: u64) -> Option<u64> {
        (self.latest >= budget_start).then(|| self.earliest.max(budget_start))
    }
}

/// What one member needs.
struct MemberDemand {
    member: u64,
    next: NextEntry,
    /// The first entry within its budget.
    budget_start: u64,
    /// The first entry after the snapshot that it is catching up from, if any.
    after_snapshot: Option<u64>,
    /// Whether it has only a part of that snapshot.
    is_receiving: bool,
}

/// What all readers within the budget need.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogDemand {
    /// The first entry to keep. It is never later than the first one after the snapshot.
    pub(super) first_needed: u64,
    /// Whether a member has received only a part of the current snapshot.
    pub(super) is_snapshot_needed: bool,
}

/// Collects the demands on a log whose entries before `snapshot_next` can be purged, and ends the
/// catch-ups that have succeeded or failed.
pub(super) async fn collect_demand(
    node: &RaftNode,
    budget: LogBudget,
    snapshot_next: u64,
) -> io::Result<LogDemand> {
    let budget_start = find_budget_start(node, budget.bytes).await?;
    let mut members = Vec::new();
    for member in node.network.peers.others().into_keys() {
        members.push(find_member_demand(node, member, budget, budget_start).await?);
    }
    if lacks_quorum_within_budget(node, &members) && !planted!("quorum-stream-ended") {
        // Nothing commits until a slower voter has caught up. That stops the writers, and so the
        // log's growth, and a snapshot would only make them wait longer.
        let voters = node.network.peers.voters();
        for demand in members.iter_mut().filter(|demand| voters.contains(&demand.member)) {
            demand.budget_start = node.storage.log.first_index();
        }
    }
    let archive = find_archive_entry(node).and_then(|next| next.limit_to(budget_start));
    let mut total = LogDemand {
        first_needed: archive.unwrap_or(u64::MAX).min(snapshot_next),
        is_snapshot_needed: false,
    };
    for demand in members {
        match (demand.next.limit_to(demand.budget_start), demand.after_snapshot) {
            (Some(_), None) if planted!("needed-log-purged") => {}
            (Some(_), Some(_)) if planted!("log-after-transfer-purged") => {}
            (Some(index), after_snapshot) => {
                total.first_needed = total.first_needed.min(index);
                total.is_snapshot_needed |=
                    demand.is_receiving && after_snapshot == Some(snapshot_next);
            }
            (None, Some(next_index)) if demand.next.latest < snapshot_next => {
                fail_catch_up(node, demand.member, next_index);
            }
            (None, _) => {}
        }
    }
    Ok(total)
}

/// The first entry from which the applied part of the log has at most `bytes`.
async fn find_budget_start(node: &RaftNode, bytes: u64) -> io::Result<u64> {
    let log = &node.storage.log;
    if log.log_bytes() <= bytes {
        return Ok(log.first_index());
    }
    let applied = node.storage.applied.borrow().index;
    log.keep_from(applied + 1, bytes).await
}

async fn find_member_demand(
    node: &RaftNode,
    member: u64,
    budget: LogBudget,
    budget_start: u64,
) -> io::Result<MemberDemand> {
    let retention = &node.storage.retention;
    let next = match (node.consensus.matched(member), node.upkeep.member_report(member)) {
        (Some(matched), _) => NextEntry::exactly(matched + 1),
        (None, Some(report)) => NextEntry::from_status(&report.status),
        (None, None) => NextEntry::UNKNOWN,
    };
    let ordinary =
        MemberDemand { member, next, budget_start, after_snapshot: None, is_receiving: false };
    let Some(catch_up) = retention.find_catch_up(member) else { return Ok(ordinary) };
    let is_installed = next.earliest >= catch_up.next_index && !is_sending_to(node, member);
    if is_installed && next.earliest >= budget_start {
        retention.end_catch_up(member, catch_up.next_index, CatchUpEnd::CaughtUp);
        return Ok(ordinary);
    }
    if !is_installed && !catch_up.is_active(node.upkeep.clock.monotonic()) {
        retention.end_catch_up(member, catch_up.next_index, CatchUpEnd::Abandoned);
        return Ok(ordinary);
    }
    let bytes = catch_up.extend_budget(budget.bytes).min(budget.space_bytes);
    Ok(MemberDemand {
        member,
        next: if is_installed { next } else { NextEntry::exactly(catch_up.next_index) },
        budget_start: find_budget_start(node, bytes).await?,
        after_snapshot: Some(catch_up.next_index),
        is_receiving: !is_installed,
    })
}

fn is_sending_to(node: &RaftNode, member: u64) -> bool {
    node.network.transfers.running().iter().any(|(target, ..)| *target == member)
}

/// Whether this node leads, and the voters that respond and are within the budget are no majority.
fn lacks_quorum_within_budget(node: &RaftNode, members: &[MemberDemand]) -> bool {
    let is_available = |demand: &MemberDemand| {
        let age = node.consensus.heartbeat_age(demand.member);
        age.is_some_and(|age| age <= node.options.election_max)
            && demand.next.limit_to(demand.budget_start).is_some()
    };
    let counts = |voter: &&u64| {
        **voter == node.options.node_id
            || members.iter().any(|demand| demand.member == **voter && is_available(demand))
    };
    let voters = node.network.peers.voters();
    node.consensus.is_leader() && voters.iter().filter(counts).count() <= voters.len() / 2
}

fn find_archive_entry(node: &RaftNode) -> Option<NextEntry> {
    match node.storage.retention.archive_need() {
        ArchiveNeed::Nothing => None,
        ArchiveNeed::From(index) => Some(NextEntry::exactly(index)),
        ArchiveNeed::Unknown => {
            let reports = node.upkeep.member_reports.lock();
            let reported = reports.values().map(|report| report.status.archive_next_index).max();
            Some(NextEntry { earliest: reported.unwrap_or(0), ..NextEntry::UNKNOWN })
        }
    }
}

/// Gives up the entries after a member's snapshot, so that it needs another one.
fn fail_catch_up(node: &RaftNode, member: u64, next_index: u64) {
    let is_receiving = is_sending_to(node, member)
        || (node.consensus.is_leader() && node.upkeep.reachable_members().contains(&member));
    let end = if is_receiving { CatchUpEnd::Outrun } else { CatchUpEnd::Abandoned };
    node.storage.retention.end_catch_up(member, next_index, end);
    if is_receiving {
        node.upkeep.metrics.snapshot_transfers_outrun.inc();
        tracing::warn!(
            event = "snapshot_transfer_outrun",
            peer = member,
            "node {member} needs another snapshot, because the writes during its transfer exceeded \
             the log's budget; reduce the writes, speed up its link or disk, or raise \
             log_keep_bytes"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_kept_only_for_a_reader_that_may_be_within_the_budget() {
        let reported = |committed: Option<u64>, last: Option<u64>| {
            let id = |index| proto::LogId { term: 1, index };
            NextEntry::from_status(&proto::StatusResponse {
                committed: committed.map(id),
                last_log_id: last.map(id),
                ..Default::default()
            })
        };
        for (next, expected) in [
            (NextEntry::exactly(150), Some(150)),
            (NextEntry::exactly(100), Some(100)),
            (NextEntry::exactly(99), None),
            (NextEntry::UNKNOWN, Some(100)),
            (reported(Some(120), Some(130)), Some(121)),
            // A starting node reports no commit index.
            (reported(None, Some(130)), Some(100)),
            (reported(Some(80), Some(90)), None),
            (reported(None, None), None),
        ] {
            assert_eq!(next.limit_to(100), expected, "{next:?}");
        }
    }
}
