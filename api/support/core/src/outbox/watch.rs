//! Lets a queue's worker sleep until the queue is written to.

use std::time::Duration;

use aerodb_engine::prepare::SystemCollection;
use aerodb_raft::CollectionWatch;
use tokio::time::{sleep, timeout};

use crate::state::ApiState;

/// How long to wait for further writes after a wakeup.
const GATHER: Duration = Duration::from_millis(20);

/// Detects writes to a queue. Create it before reading the queue, so that no write is missed.
pub struct QueueWatch(CollectionWatch);

impl QueueWatch {
    /// Begins to watch `queue`.
    pub fn begin(state: &ApiState, queue: &SystemCollection) -> Self {
        Self(state.handle().watch_collection(queue.name))
    }

    /// Returns once this node has applied a write to the queue, or after `time_max`.
    pub async fn wait(mut self, time_max: Duration) {
        let written = async {
            self.0.wait_for_write().await;
            sleep(GATHER).await;
        };
        // The worker reads the queue again in either case.
        let _ = timeout(time_max, written).await;
    }
}
