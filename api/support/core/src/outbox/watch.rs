//! Lets a queue's worker sleep until the queue is written to.

use std::time::Duration;

use aerodb_engine::prepare::SystemCollection;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::state::ApiState;

/// How long to wait for further writes after a wakeup.
const GATHER: Duration = Duration::from_millis(20);

/// Detects writes to a queue. Create it before reading the queue, so that no write is missed.
pub struct QueueWatch<'a> {
    state: &'a ApiState,
    queue: &'a SystemCollection,
    changed: watch::Receiver<u64>,
    /// The queue's write counter when the watch began.
    mark: Option<u64>,
}

impl<'a> QueueWatch<'a> {
    /// Begins to watch `queue`.
    pub fn begin(state: &'a ApiState, queue: &'a SystemCollection) -> Self {
        let mut changed = state.changed();
        changed.mark_unchanged();
        Self { state, queue, changed, mark: read_write_counter(state, queue) }
    }

    /// Returns once this node has applied a write to the queue, or after `time_max`.
    pub async fn wait(mut self, time_max: Duration) {
        let written = async {
            while self.changed.changed().await.is_ok() {
                sleep(GATHER).await;
                self.changed.mark_unchanged();
                if read_write_counter(self.state, self.queue) != self.mark {
                    return;
                }
            }
        };
        // The worker reads the queue again in either case.
        let _ = timeout(time_max, written).await;
    }
}

fn read_write_counter(state: &ApiState, queue: &SystemCollection) -> Option<u64> {
    let view = state.local().ok()?;
    view.events_mark(&*view.system_collection(queue.name)?).ok()
}
