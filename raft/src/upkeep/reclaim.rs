//! Returns the disk space of overwritten and deleted data, without being asked.
//!
//! An idle node compacts until next to nothing is left. A busy node mostly leaves that to RocksDB:
//! it starts later, and rests between the batches, unless its disk needs the space.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::{CompactionResult, DeadData, Engine, Error};
use tokio::time::{Instant, sleep};

use super::compaction_batches::{CompactionBatches, DEAD_BYTES_MIN, RetentionLimit};
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;

/// How often the node looks for dead bytes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two batches, in which the node's load is measured.
const BATCH_PAUSE: Duration = Duration::from_millis(250);
/// A node is busy while it uses more than this fraction of a core.
const BUSY_CORE_DIVISOR: u32 = 5;
/// The dead bytes that a busy node tolerates.
const BUSY_DEAD_BYTES_MAX: u64 = 256 << 20;
/// After a batch, a busy node rests this many times as long. That costs it 3% of a core.
const REST_FACTOR: u32 = 30;

/// Whether compactions would compete with requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeLoad {
    Idle,
    Busy,
}

/// The state of the task.
struct ReclaimTask {
    node: Arc<RaftNode>,
    compactions: Arc<CompactionBatches>,
    /// A busy node runs no batch before this time.
    rest_end: Instant,
    /// What the last batch began with. If it changed nothing, repeating it is pointless.
    last_compacted: DeadData,
}

/// Starts the task.
pub(super) fn start(node: &Arc<RaftNode>, compactions: Arc<CompactionBatches>) {
    let task = ReclaimTask {
        node: node.clone(),
        compactions,
        rest_end: Instant::now(),
        last_compacted: DeadData::default(),
    };
    tokio::spawn(node.upkeep.stop.clone().run_until_cancelled_owned(task.run()));
}

impl ReclaimTask {
    async fn run(mut self) {
        let mut pause = CHECK_INTERVAL;
        loop {
            let load = observe_load(&self.node, pause).await;
            let result = match self.compact_if_due(load).await {
                Ok(result) => result,
                Err(error) => return self.node.storage.fence.fence(&error.to_string()),
            };
            let limit = match (result, load) {
                (CompactionResult::Finished, NodeLoad::Busy) => RetentionLimit::Generous,
                _ => RetentionLimit::after(result),
            };
            self.compactions.release_replaced_files(&self.node, limit).await;
            pause =
                if result == CompactionResult::Compacted { BATCH_PAUSE } else { CHECK_INTERVAL };
        }
    }

    async fn compact_if_due(&mut self, load: NodeLoad) -> Result<CompactionResult, Error> {
        let node = &self.node;
        let engine = node.storage.engine.clone();
        let dead =
            run_blocking(node.storage.spawner.as_ref(), move || engine.find_dead_data()).await?;
        let headroom_bytes = node.upkeep.process.disk_headroom().growth_bytes;
        let is_rested = Instant::now() >= self.rest_end;
        if !is_due(dead.count_bytes(), headroom_bytes, load, is_rested)
            || dead == self.last_compacted
        {
            return Ok(CompactionResult::Finished);
        }
        let planned = dead.clone();
        let clock = node.upkeep.clock.clone();
        let batch = move |engine: &Engine, spare_bytes| -> Result<_, Error> {
            let started = clock.monotonic();
            let result = engine.reclaim_batch(&planned, spare_bytes)?;
            Ok((result, clock.monotonic() - started))
        };
        let (result, duration) = self.compactions.run_batch(node, batch).await?;
        tracing::debug!(dead_bytes = dead.count_bytes(), ?result, "reclaiming disk space");
        self.rest_end = Instant::now() + duration * REST_FACTOR;
        if result == CompactionResult::Compacted {
            self.last_compacted = dead;
        }
        Ok(result)
    }
}

/// Whether to compact now. `headroom_bytes` is what the disk takes before it refuses growth.
fn is_due(dead_bytes: u64, headroom_bytes: u64, load: NodeLoad, is_rested: bool) -> bool {
    dead_bytes >= DEAD_BYTES_MIN
        && (load == NodeLoad::Idle
            || dead_bytes >= headroom_bytes
            || (dead_bytes >= BUSY_DEAD_BYTES_MAX && is_rested))
}

/// Sleeps for `duration`, and classifies the CPU time that the process used meanwhile.
async fn observe_load(node: &RaftNode, duration: Duration) -> NodeLoad {
    let before = node.upkeep.process.cpu_micros();
    sleep(duration).await;
    let used = Duration::from_micros(node.upkeep.process.cpu_micros().saturating_sub(before));
    if used > duration / BUSY_CORE_DIVISOR { NodeLoad::Busy } else { NodeLoad::Idle }
}

#[cfg(test)]
mod tests {
    use super::NodeLoad::{Busy, Idle};
    use super::is_due;

    #[test]
    fn a_busy_node_compacts_rarely_unless_its_disk_needs_the_space() {
        for (dead_mib, headroom_mib, load, is_rested, expected) in [
            (7, 0, Idle, true, false),
            (8, 9_000, Idle, false, true),
            (200, 9_000, Busy, true, false),
            (300, 9_000, Busy, true, true),
            (300, 9_000, Busy, false, false),
            (20, 10, Busy, false, true),
        ] {
            let due = is_due(dead_mib << 20, headroom_mib << 20, load, is_rested);
            assert_eq!(due, expected, "{dead_mib} {headroom_mib} {load:?} {is_rested}");
        }
    }
}
