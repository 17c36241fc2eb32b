//! Measures this node's disk, and renews the engine's budget from the headroom of the voters.
//!
//! A write needs a majority, so the budget is what a majority can take. A minority with full disks
//! stops by itself (A7), and the others continue. Every node keeps a budget, so that a new leader
//! has one from its first command.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::disk_budget::DiskHeadroom;
use aerodb_engine::planted;
use aerodb_proto::StatusResponse;
use parking_lot::Mutex;

use crate::base::runtime::disk_space::DiskSpace;
use crate::base::runtime::spawn::run_blocking;
use crate::node::{RaftNode, spawn_periodic};

const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// The writes of this many intervals may be missing from a follower's report: it applies them,
/// measures its disk, and is polled once a second.
const UNREPORTED_INTERVALS: usize = 4;

/// The budget's spent bytes at the last renewals, oldest first.
type SpendingHistory = Mutex<VecDeque<u64>>;

/// Sets the first budget, and starts the task that renews it.
pub(super) fn start(node: &Arc<RaftNode>) {
    // A node that has restarted on a full disk must not accept growth until its first round.
    measure_disk(node);
    let history = Arc::new(SpendingHistory::default());
    renew_budget(node, &history);
    spawn_periodic(node, RENEWAL_INTERVAL, move |node| {
        let history = history.clone();
        async move {
            // If the disk hangs, the previous budget stays in force and runs out.
            let measured = node.clone();
            run_blocking(node.storage.spawner.as_ref(), move || measure_disk(&measured)).await;
            renew_budget(&node, &history);
        }
    });
}

/// Blocks on the disk.
fn measure_disk(node: &RaftNode) {
    let process = &node.upkeep.process;
    let was_nearly_full = process.disk_headroom().is_nearly_full();
    process.measure_disk(&node.options.data_dir, node.storage.engine.count_unflushed_bytes());
    let free_bytes = process.disk_free_bytes();
    match (was_nearly_full, process.disk_headroom().is_nearly_full()) {
        (false, true) => tracing::warn!(
            free_bytes,
            "the disk is nearly full: the cluster refuses growth unless a majority has space"
        ),
        (true, false) => tracing::info!(free_bytes, "the disk has space for growth again"),
        _ => {}
    }
}

fn renew_budget(node: &RaftNode, history: &SpendingHistory) {
    let budget = node.storage.engine.disk_budget();
    let mut history = history.lock();
    history.push_back(budget.spent_bytes());
    if history.len() > UNREPORTED_INTERVALS + 1 {
        history.pop_front();
    }
    budget.renew(find_cluster_headroom(node), history[0]);
}

/// What a majority of the voters can still take.
pub(super) fn find_cluster_headroom(node: &RaftNode) -> DiskHeadroom {
    let reachable = node.upkeep.reachable_members();
    let others = node.network.peers.other_voters();
    let mut reported = vec![node.upkeep.process.disk_headroom()];
    for id in others.iter().filter(|id| reachable.contains(id)) {
        // A node that is starting reports no time. Like a recovering one, it commits nothing.
        match node.upkeep.member_report(*id) {
            Some(report) if report.status.clock_ms != 0 && !report.status.recovering => {
                reported.push(read_headroom(&report.status));
            }
            _ => {}
        }
    }
    if planted!("disk-of-leader-decides") {
        reported.truncate(1);
    }
    let voter_count = others.len() + 1;
    let quorum = if planted!("fullest-disk-decides") { voter_count } else { voter_count / 2 + 1 };
    select_majority_headroom(&reported, quorum)
}

fn read_headroom(status: &StatusResponse) -> DiskHeadroom {
    if let Some(growth_bytes) = status.disk_growth_bytes {
        return DiskHeadroom { growth_bytes, deletion_bytes: status.disk_deletion_bytes };
    }
    // 0.4.0 does not report the size of its disk, so assume that it holds nothing else.
    let free_bytes = status.disk_free_bytes;
    DiskSpace { size_bytes: free_bytes + status.disk_used_bytes, free_bytes }.compute_headroom(0, 0)
}

/// The most that `quorum` of the `reported` disks can take. If fewer have reported, all of them
/// count: a silent voter may have stopped because its disk is full.
fn select_majority_headroom(reported: &[DiskHeadroom], quorum: usize) -> DiskHeadroom {
    let select = |read: fn(&DiskHeadroom) -> u64| {
        let mut values: Vec<u64> = reported.iter().map(read).collect();
        values.sort_unstable();
        values[values.len().saturating_sub(quorum)]
    };
    DiskHeadroom {
        growth_bytes: select(|it| it.growth_bytes),
        deletion_bytes: select(|it| it.deletion_bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_is_what_a_majority_can_take() {
        let cases: [(&[u64], usize, u64); 6] = [
            (&[0, 70, 50], 2, 50),
            (&[0, 70, 0], 2, 0),
            (&[70, 0], 2, 0),
            (&[70], 2, 70),
            (&[10, 50, 40, 20, 30], 3, 30),
            (&[10, 50, 40, 20], 3, 20),
        ];
        for (growth, quorum, expected) in cases {
            let build =
                |bytes: u64| DiskHeadroom { growth_bytes: bytes, deletion_bytes: bytes + 5 };
            let reported: Vec<_> = growth.iter().copied().map(build).collect();
            assert_eq!(select_majority_headroom(&reported, quorum), build(expected), "{growth:?}");
        }
    }

    #[test]
    fn a_member_of_the_previous_release_has_a_headroom() {
        let read = |disk_free_bytes: u64| {
            let disk_used_bytes = 1_000 - disk_free_bytes;
            read_headroom(&StatusResponse {
                disk_free_bytes,
                disk_used_bytes,
                ..Default::default()
            })
        };
        assert_eq!(read(900), DiskHeadroom { growth_bytes: 600, deletion_bytes: 800 });
        assert_eq!(read(200), DiskHeadroom { growth_bytes: 0, deletion_bytes: 100 });
    }
}
