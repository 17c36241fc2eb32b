//! Holds a follower's replication stream back while the follower is far behind in applying it.
//!
//! openraft keeps up to thousands of committed entries in memory until they are applied, whatever
//! their size. Heartbeats take another path, so they continue.

use openraft::async_runtime::watch::WatchReceiver;

use crate::storage::Raft;
use crate::storage::log::LogStore;

/// The size of the committed entries that may wait to be applied.
const BACKLOG_BYTES_MAX: u64 = 64 << 20;
/// A backlog with at most this many entries is not measured.
const UNMEASURED_ENTRIES_MAX: u64 = 8;

/// Completes when the backlog is small, or when Raft or the log has failed. Uncommitted entries do
/// not count, because only a further request can commit them.
pub(super) async fn wait_for_small_backlog(raft: &Raft, log: &LogStore) {
    let mut metrics = raft.metrics();
    loop {
        let [from, to] = {
            let metrics = metrics.borrow_watched();
            [metrics.last_applied, metrics.local_committed]
                .map(|id| id.map_or(0, |id| id.index() + 1))
        };
        if to.saturating_sub(from) <= UNMEASURED_ENTRIES_MAX
            || !log.bytes_between(from, to).await.is_ok_and(|bytes| bytes > BACKLOG_BYTES_MAX)
            || metrics.changed().await.is_err()
        {
            return;
        }
    }
}
