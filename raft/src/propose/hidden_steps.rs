//! Tells the leader's write loop when to decide the next *hidden step*, a batch of rows that a
//! large transaction logs before it commits (`decide/hidden.rs` in `engine`).

use std::future::poll_fn;

use aerodb_engine::decide::LockTable;
use tokio::time::{Instant, sleep_until};

/// The receiving end of the queue of hidden steps, which the write loop owns. Dropping it fails the
/// statements that are waiting for their steps.
pub(super) struct HiddenStepReceiver(pub(super) LockTable);

impl HiddenStepReceiver {
    /// Whether a step is waiting and `paused_until` has passed. Like other bulk work, steps pause
    /// while RocksDB's compaction is behind.
    pub(super) fn is_due(&self, paused_until: Option<Instant>) -> bool {
        self.0.has_hidden_step() && paused_until.is_none_or(|until| until <= Instant::now())
    }

    /// Waits for [`Self::is_due`]. Cancel-safe.
    pub(super) async fn wait_until_due(&self, paused_until: Option<Instant>) {
        poll_fn(|context| self.0.poll_hidden_step(context)).await;
        if let Some(until) = paused_until {
            sleep_until(until).await;
        }
    }
}

impl Drop for HiddenStepReceiver {
    fn drop(&mut self) {
        self.0.close_hidden_steps();
    }
}
