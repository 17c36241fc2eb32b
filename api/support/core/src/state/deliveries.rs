//! Tracks the deliveries that this node has claimed, such as outbox jobs and webhook calls, so that
//! an orderly shutdown can finish them and record their results.

use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::ApiState;

/// The deliveries in progress on this node.
#[derive(Default)]
struct DeliveryTracker {
    running: TaskTracker,
    draining: CancellationToken,
}

/// Delays an orderly shutdown until it and its clones are dropped.
#[derive(Clone)]
pub struct DeliveryPermit {
    _token: TaskTrackerToken,
}

impl ApiState {
    /// Acquires the permit to claim a delivery. Hold it until the result is recorded. Returns
    /// `None` if the node is stopping, and must leave the work to another node or to its next
    /// start.
    pub fn acquire_delivery(&self) -> Option<DeliveryPermit> {
        let tracker = self.service::<DeliveryTracker>();
        // Take the token first, so that a concurrent drain either waits for it or is seen here.
        let permit = DeliveryPermit { _token: tracker.running.token() };
        if tracker.draining.is_cancelled() { None } else { Some(permit) }
    }

    /// Returns a new token that is cancelled when the drain begins.
    pub fn watch_delivery_drain(&self) -> CancellationToken {
        self.service::<DeliveryTracker>().draining.child_token()
    }

    /// Stops claiming deliveries, and waits up to `time_max` for those in progress. They need
    /// replication and the other services, so call this before anything else stops.
    pub async fn drain_deliveries(&self, time_max: Duration) {
        let tracker = self.service::<DeliveryTracker>();
        tracker.draining.cancel();
        tracker.running.close();
        if timeout(time_max, tracker.running.wait()).await.is_err() {
            tracing::warn!(
                unfinished = tracker.running.len(),
                "interrupting deliveries that did not finish within drain_ms_max"
            );
        }
    }
}
