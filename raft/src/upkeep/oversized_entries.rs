//! Purges oversized entries from the log. Before feature level 11, a large write was a single entry
//! of up to 64 MiB. Sending one to a lagging member can delay heartbeats beyond the election
//! timeout, so that member gets a snapshot instead.

use std::io;
use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::sleep;

use super::MAINTENANCE_INTERVAL;
use crate::node::RaftNode;
use crate::storage::log::LogStore;

/// More than a log record adds to its entry.
const RECORD_OVERHEAD_BYTES: u64 = 64 << 10;

/// Runs once after each start, and exits when the log has no oversized entry.
pub(super) async fn purge_oversized_entries(node: Arc<RaftNode>) {
    node.upkeep.stop.run_until_cancelled(purge_until_caught_up(&node)).await;
}

/// Does not wait for a quorum first, because a lagging member may be needed for one.
async fn purge_until_caught_up(node: &RaftNode) {
    loop {
        let is_caught_up = *node.upkeep.recovered.borrow();
        purge_applied(node).await;
        if is_caught_up {
            return;
        }
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

async fn purge_applied(node: &RaftNode) {
    let applied = node.storage.applied.borrow().index;
    let bytes_max = node.options.entry_bytes_max as u64 + RECORD_OVERHEAD_BYTES;
    let index = match find_last_oversized(&node.storage.log, applied, bytes_max).await {
        Ok(Some(index)) => index,
        Ok(None) => return,
        Err(error) => return tracing::warn!(%error, "cannot determine the sizes of log entries"),
    };
    tracing::info!(index, "purging an earlier version's large entries from the Raft log");
    let raft = &node.consensus.raft;
    while node.storage.log.first_index() <= index {
        let snapshot = raft.metrics().borrow_watched().snapshot;
        let triggered = if snapshot.is_some_and(|last| last.index() >= index) {
            raft.trigger().purge_log(index).await
        } else {
            raft.trigger().snapshot().await
        };
        if triggered.is_err() {
            return;
        }
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

/// The index of the last entry up to `last` that exceeds `bytes_max`.
async fn find_last_oversized(log: &LogStore, last: u64, bytes_max: u64) -> io::Result<Option<u64>> {
    let mut end = last + 1;
    while end > log.first_index() {
        // Skip as many entries as fit into the limit together.
        let start = log.keep_from(end, bytes_max).await?;
        if start >= end {
            return Ok(Some(end - 1));
        }
        end = start;
    }
    Ok(None)
}
