//! Tells the leader's write loop when to decide the next hidden step of a large transaction.

use std::future::poll_fn;

use aerodb_engine::decide::LockTable;
use tokio::time::{Instant, sleep_until};

/// The epoch's end of the queue of hidden steps. Dropping it fails the statements that wait there.
pub(super) struct HiddenStepReceiver(pub(super) LockTable);

impl HiddenStepReceiver {
    /// Whether a step is waiting. Like other bulk work, steps pause while compaction is behind.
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
