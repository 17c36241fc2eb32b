//! Takes Raft snapshots and purges the log.
//!
//! An entry is purged once a snapshot has it and no reader within the budget needs it.
//! [`super::log_budget`] sizes the budget, and [`super::log_demands`] finds what the readers need.

use aerodb_engine::planted;
use openraft::async_runtime::watch::WatchReceiver;

use super::compaction_batches::CompactionBatches;
use super::log_budget::LogBudget;
use super::log_demands::collect_demand;
use crate::network::RaftStopped;
use crate::node::RaftNode;

/// Why a round of maintenance was skipped.
#[derive(Debug, thiserror::Error)]
enum MaintenanceError {
    #[error("cannot determine the size of the Raft log: {0}")]
    Unreadable(#[from] std::io::Error),
    #[error("replication has stopped: {0}")]
    Stopped(#[from] RaftStopped),
}

/// Purges the entries that are no longer needed, and takes a snapshot when one is due.
pub(super) async fn maintain_log(node: &RaftNode, compactions: &CompactionBatches) {
    if let Err(error) = try_maintain_log(node, compactions).await {
        tracing::debug!(%error, "log maintenance skipped");
    }
}

async fn try_maintain_log(
    node: &RaftNode,
    compactions: &CompactionBatches,
) -> Result<(), MaintenanceError> {
    let raft = &node.consensus.raft;
    let applied = node.storage.applied.borrow().index;
    let snapshot_next = raft.metrics().borrow_watched().snapshot.map_or(0, |last| last.index() + 1);
    let growth_bytes = node.storage.log.bytes_between(snapshot_next, applied + 1).await?;
    let budget = LogBudget::measure(node).await;
    let growth_bytes_max = node.options.snapshot_log_bytes.min(budget.space_bytes);
    let receivers: Vec<u64> = node.network.transfers.running().iter().map(|(id, ..)| *id).collect();
    let now = node.upkeep.clock.monotonic();
    node.storage.retention.observe_transfers(now, growth_bytes.min(growth_bytes_max), &receivers);

    let demand = collect_demand(node, budget, snapshot_next).await?;
    purge_before(node, demand.first_needed).await?;

    let is_due = growth_bytes > growth_bytes_max
        || (applied + 1).saturating_sub(snapshot_next) > node.options.snapshot_log_entries
        || compactions.wants_snapshot(snapshot_next, applied);
    // An interrupted transfer can resume only while its snapshot is the current one.
    if is_due && !demand.is_snapshot_needed {
        raft.trigger().snapshot().await?;
    }
    Ok(())
}

async fn purge_before(node: &RaftNode, index: u64) -> Result<(), RaftStopped> {
    let first_index = node.storage.log.first_index();
    if index > first_index {
        node.consensus.raft.trigger().purge_log(index - 1).await?;
    }
    // openraft postpones the purge for as long as a stream needs the entries.
    let released = if planted!("slow-stream-kept") { 0 } else { index };
    node.storage.retention.release_before(released.max(first_index));
    Ok(())
}
