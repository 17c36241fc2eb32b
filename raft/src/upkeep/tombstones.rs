//! Flushes the state when scans waste time on deleted keys.
//!
//! Scans seek past long runs of tombstones, but step over scattered ones. Only a compaction removes
//! those, and it does not see them while they are in a memtable, which an idle node never fills.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::base::runtime::spawn::run_blocking;
use crate::node::{RaftNode, spawn_periodic};

/// The minimum time between two such flushes, which bounds the extra compactions.
const FLUSH_INTERVAL: Duration = Duration::from_secs(30);
/// The number of skipped keys that justifies a flush: about a tenth of a second of CPU time.
const SKIPPED_KEYS_PER_FLUSH: u64 = 250_000;

/// Starts the task.
pub(super) fn start(node: &Arc<RaftNode>) {
    let skipped_at_last_flush = AtomicU64::new(0);
    spawn_periodic(node, FLUSH_INTERVAL, move |node| {
        let skipped = node.upkeep.metrics.skipped_keys.get();
        let is_due =
            skipped - skipped_at_last_flush.load(Ordering::Relaxed) >= SKIPPED_KEYS_PER_FLUSH;
        if is_due {
            skipped_at_last_flush.store(skipped, Ordering::Relaxed);
        }
        async move {
            if is_due {
                flush_state(&node).await;
            }
        }
    });
}

async fn flush_state(node: &RaftNode) {
    let engine = node.storage.engine.clone();
    if let Err(error) = run_blocking(node.storage.spawner.as_ref(), move || engine.flush()).await {
        node.storage.fence.fence(&error.to_string());
    }
}
