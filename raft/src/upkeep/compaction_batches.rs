//! Runs the state's compaction batches within the free disk space, and releases the files that they
//! replace.
//!
//! The Raft snapshot has hard links to the files of its time, so a compaction frees nothing until
//! the snapshot is gone. It is always replaced and never just deleted: with the log, it is what a
//! single node rebuilds a damaged state from.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_engine::{CompactionResult, Engine, Error, planted};
use aerodb_proto as proto;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::COMMAND_TIMEOUT;
use crate::base::runtime::disk_space::DiskSpace;
use crate::base::runtime::spawn::{run_blocking, run_in_background};
use crate::node::RaftNode;
use crate::storage::snapshot::{SnapshotDir, remove};

/// Fewer dead bytes than this are never worth a compaction or a snapshot.
pub(super) const DEAD_BYTES_MIN: u64 = 8 << 20;
/// While compactions run, the snapshot may retain this many replaced bytes, or the following
/// fraction of its size. Each new snapshot costs a flush.
const RETAINED_BYTES_USUAL: u64 = 512 << 20;
const RETAINED_DIVISOR: u64 = 4;
/// A batch leaves this fraction of the free space for the log and for flushes.
const UNTOUCHED_DIVISOR: u64 = 4;
/// How long to wait for a new snapshot, and how often to look for it.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How many replaced files the Raft snapshot may retain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetentionLimit {
    /// More files are about to be replaced: as many as the disk can spare.
    Generous,
    /// The node is idle: next to none.
    Tidy,
    /// A compaction waits for their space: none.
    Nothing,
}

/// What the tasks that compact share with log maintenance.
#[derive(Default)]
pub(super) struct CompactionBatches {
    /// Held during a batch, so that two do not count on the same free space.
    turn: tokio::sync::Mutex<()>,
    /// A snapshot is wanted that includes this log index. 0 if none has been asked for.
    wanted_index: AtomicU64,
}

impl CompactionBatches {
    /// Runs `batch` with the number of bytes that it may write.
    pub(super) async fn run_batch<T: Send + 'static>(
        &self,
        node: &RaftNode,
        batch: impl FnOnce(&Engine, u64) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let _turn = self.turn.lock().await;
        let engine = node.storage.engine.clone();
        let machine = node.upkeep.process.machine();
        let data_dir = node.options.data_dir.clone();
        let work = move || {
            let measure = || DiskSpace::measure(&*machine, &data_dir);
            batch(&engine, find_spare_bytes(&engine, measure)?)
        };
        run_in_background(node.storage.spawner.as_ref(), "compaction", work).await
    }

    /// Whether log maintenance should replace the snapshot that ends before `snapshot_next`.
    pub(super) fn wants_snapshot(&self, snapshot_next: u64, applied: u64) -> bool {
        let wanted = self.wanted_index.load(Ordering::Relaxed);
        wanted != 0 && (snapshot_next..=applied).contains(&wanted)
    }

    /// Replaces the Raft snapshot if it retains more than `limit`.
    pub(super) async fn release_replaced_files(&self, node: &RaftNode, limit: RetentionLimit) {
        let Ok(Some(snapshot)) = node.consensus.raft.get_snapshot().await else { return };
        let snapshot = snapshot.snapshot;
        let size_bytes: u64 = snapshot.manifest.files.iter().map(|file| file.size_bytes).sum();
        let bytes_max = match limit {
            RetentionLimit::Generous => RETAINED_BYTES_USUAL
                .max(size_bytes / RETAINED_DIVISOR)
                .min(node.upkeep.process.disk_headroom().growth_bytes)
                .max(DEAD_BYTES_MIN),
            RetentionLimit::Tidy => DEAD_BYTES_MIN,
            RetentionLimit::Nothing => 0,
        };
        // The old snapshot may be the only intact copy of a damaged state.
        if size_bytes <= bytes_max || !node.storage.integrity.status().damage.is_empty() {
            return;
        }
        let path = snapshot.path().to_owned();
        let engine = node.storage.engine.clone();
        let measure = move || count_replaced_bytes(&engine, &snapshot);
        if run_blocking(node.storage.spawner.as_ref(), measure).await <= bytes_max {
            return;
        }
        if planted!("stale-snapshot-deleted") {
            drop(remove(&path));
        } else {
            let applied = node.storage.applied.borrow().index;
            self.await_snapshot_after(node, applied).await;
        }
    }

    /// Asks log maintenance for a snapshot that is taken after the entry `applied`. Returns false
    /// if there is none yet, as without a quorum or while a member receives the current one.
    pub(super) async fn await_snapshot_after(&self, node: &RaftNode, applied: u64) -> bool {
        self.wanted_index.fetch_max(applied + 1, Ordering::Relaxed);
        if node.storage.applied.borrow().index <= applied {
            // Only a snapshot at a later index replaces the current one, so log an empty entry.
            let op = proto::command::Op::AdvanceWatermarks(proto::AdvanceWatermarks::default());
            let command = proto::Command { op: Some(op), ..proto::Command::default() };
            let deadline = Instant::now() + COMMAND_TIMEOUT;
            drop(node.consensus.submitter.submit_internal(command, deadline).await);
        }
        let metrics = node.consensus.raft.metrics();
        let deadline = Instant::now() + SNAPSHOT_TIMEOUT;
        while metrics.borrow_watched().snapshot.is_none_or(|last| last.index() <= applied) {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }
}

impl RetentionLimit {
    /// The limit after a batch of a series of compactions.
    pub(super) fn after(result: CompactionResult) -> Self {
        match result {
            CompactionResult::Compacted => Self::Generous,
            CompactionResult::NeedsSpace => Self::Nothing,
            CompactionResult::Finished => Self::Tidy,
        }
    }
}

/// The bytes that a compaction may write. It begins with a flush, and rewrites the flushed data, so
/// that counts twice. If this leaves little, the flush comes first. Blocks.
fn find_spare_bytes(engine: &Engine, measure: impl Fn() -> DiskSpace) -> Result<u64, Error> {
    let DiskSpace { size_bytes, free_bytes } = measure();
    if size_bytes == 0 {
        return Ok(u64::MAX);
    }
    if (free_bytes / UNTOUCHED_DIVISOR..free_bytes / 2).contains(&engine.count_unflushed_bytes()) {
        engine.flush()?;
    }
    let free_bytes = measure().free_bytes.saturating_sub(2 * engine.count_unflushed_bytes());
    Ok(free_bytes - free_bytes / UNTOUCHED_DIVISOR)
}

/// The size of the tables of `snapshot` that the state no longer has. Blocks.
fn count_replaced_bytes(engine: &Engine, snapshot: &SnapshotDir) -> u64 {
    let tables = snapshot.manifest.files.iter().filter(|file| file.name.ends_with(".sst"));
    tables.filter(|file| !engine.has_file(&file.name)).map(|file| file.size_bytes).sum()
}
