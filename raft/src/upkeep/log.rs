//! Takes Raft snapshots and purges the log.

use openraft::async_runtime::watch::WatchReceiver;

use crate::node::RaftNode;

/// How many times longer than usual the log may grow while a snapshot is being sent.
const GROWTH_WHILE_SENDING_MAX: u64 = 4;

/// Takes a snapshot when the log has grown too long, and purges entries before the last snapshot
/// when they use too much disk space.
pub(super) async fn maintain_log(node: &RaftNode) {
    let options = &node.options;
    let applied = node.storage.applied.borrow().index;
    let snapshot_index =
        node.consensus.raft.metrics().borrow_watched().snapshot.map_or(0, |last| last.index());
    let bytes = node.storage.log.bytes_between(snapshot_index + 1, applied + 1).await.unwrap_or(0);
    let exceeds_limit = |times: u64| {
        applied.saturating_sub(snapshot_index) > times * options.snapshot_log_entries
            || bytes > times * options.snapshot_log_bytes
    };
    // Postpone the next snapshot while one is being sent. The receiver needs the log entries after
    // its snapshot, and would have to start over if a new snapshot purged them. The growth is still
    // bounded, however slow the receiver is.
    let growth_factor =
        if node.network.transfers.running().is_empty() { 1 } else { GROWTH_WHILE_SENDING_MAX };
    let log_stopped =
        |fatal| tracing::debug!(%fatal, "log maintenance skipped: replication has stopped");
    if exceeds_limit(growth_factor)
        && let Err(fatal) = node.consensus.raft.trigger().snapshot().await
    {
        return log_stopped(fatal);
    }
    let first_kept = node.storage.log.keep_from(snapshot_index + 1, options.log_keep_bytes).await;
    match first_kept {
        Ok(first_kept)
            if first_kept > node.storage.log.first_index()
                && node.network.transfers.running().is_empty() =>
        {
            if let Err(fatal) = node.consensus.raft.trigger().purge_log(first_kept - 1).await {
                log_stopped(fatal);
            }
        }
        Ok(_) => {}
        Err(error) => tracing::debug!(%error, "cannot determine the size of the Raft log"),
    }
}
