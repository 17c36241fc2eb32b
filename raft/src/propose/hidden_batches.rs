//! Tells the leader's write loop when to decide the next *hidden batch*: rows that a large
//! transaction logs before it commits (`decide/hidden.rs` in `engine`).

use std::future::poll_fn;

use aerodb_engine::decide::LockTable;
use tokio::time::{Instant, sleep_until};

/// The receiving end of the queue of hidden batches, which the write loop owns. Dropping it fails
/// the statements that are waiting for their batches.
pub(super) struct HiddenBatchReceiver(pub(super) LockTable);

impl HiddenBatchReceiver {
    /// Whether a batch is waiting and `paused_until` has passed. Like other bulk work, batches
    /// pause while RocksDB's compaction is behind.
    pub(super) fn is_due(&self, paused_until: Option<Instant>) -> bool {
        self.0.has_hidden_batch() && paused_until.is_none_or(|until| until <= Instant::now())
    }

    /// Waits for [`Self::is_due`]. Cancel-safe.
    pub(super) async fn wait_until_due(&self, paused_until: Option<Instant>) {
        poll_fn(|context| self.0.poll_hidden_batch(context)).await;
        if let Some(until) = paused_until {
            sleep_until(until).await;
        }
    }
}

impl Drop for HiddenBatchReceiver {
    fn drop(&mut self) {
        self.0.close_hidden_batches();
    }
}
