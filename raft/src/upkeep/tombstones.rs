//! Flushes the state when its tombstones cost time or disk space.
//!
//! Scans seek past long runs of tombstones, but step over scattered ones, and the deleted values
//! keep their space. Only a compaction removes either. It does not see tombstones while they are in
//! a memtable, which an idle node never fills.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::compaction_batches::DEAD_BYTES_MIN;
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;

/// How often the node checks whether a flush is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum time between two such flushes, which bounds the extra compactions.
const FLUSH_INTERVAL: Duration = Duration::from_secs(30);
/// The number of skipped keys that justifies a flush: about a tenth of a second of CPU time.
const SKIPPED_KEYS_PER_FLUSH: u64 = 250_000;

/// Starts the task.
pub(super) fn start(node: &Arc<RaftNode>) {
    tokio::spawn(node.upkeep.stop.clone().run_until_cancelled_owned(flush_when_due(node.clone())));
}

async fn flush_when_due(node: Arc<RaftNode>) {
    let mut skipped_at_last_flush = 0;
    loop {
        sleep(CHECK_INTERVAL).await;
        let skipped = node.upkeep.metrics.skipped_keys.get();
        let engine = node.storage.engine.clone();
        let flush_if_due = move || {
            let is_due = skipped - skipped_at_last_flush >= SKIPPED_KEYS_PER_FLUSH
                || engine.estimate_unflushed_dead_bytes() >= DEAD_BYTES_MIN;
            is_due.then(|| engine.flush())
        };
        match run_blocking(node.storage.spawner.as_ref(), flush_if_due).await {
            None => {}
            Some(Ok(())) => {
                skipped_at_last_flush = skipped;
                sleep(FLUSH_INTERVAL - CHECK_INTERVAL).await;
            }
            Some(Err(error)) => return node.storage.fence.fence(&error.to_string()),
        }
    }
}
