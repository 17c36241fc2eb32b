//! The leader's tasks for named snapshots of collections (not Raft snapshots): running a restore in
//! batches between client commands, and deleting data that is no longer needed. A restore's
//! progress is part of the state, so a new leader resumes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::disk_budget::{DiskHeadroom, STORAGE_FULL};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::snapshots::{SNAPSHOTS, truncate_restore_error};
use aerodb_engine::view::{QueryError, RestoreWork};
use aerodb_proto as proto;
use proto::command::Op;
use proto::{Command, Outcome, RestoreProblem, outcome};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::COMMAND_TIMEOUT;
use super::disk_budget::find_cluster_headroom;
use crate::base::audit::AuditStamp;
use crate::base::runtime::spawn::run_blocking;
use crate::base::time::clock::Clock;
use crate::node::RaftNode;

/// The maximum number of documents per restore batch.
const BATCH_DOCUMENTS_MAX: usize = 500;
/// The delay before retrying a failed restore batch.
const RESTORE_PAUSE: Duration = Duration::from_millis(200);
/// The maximum number of snapshots and collections deleted per round.
const REMOVED_MAX: usize = 1_000;
/// The disks must be nearly full in this many rounds before each eviction. That outlasts a member's
/// restart, and the time in which the space of the previous eviction returns.
const EVICTION_ROUNDS: u32 = 4;

/// On the leader, proposes the batches of a restore, resuming where the previous leader stopped.
pub(super) async fn restore_collections(node: Arc<RaftNode>) {
    let (mut catalog, mut leadership) =
        (node.storage.catalog.clone(), node.consensus.leadership.clone());
    loop {
        if node.consensus.is_leader() && !run_restore_batches(&node).await {
            // A batch may be decided but not applied yet, or the leader may be changing.
            tokio::select! {
                () = node.upkeep.stop.cancelled() => return,
                () = sleep(RESTORE_PAUSE) => {}
            }
            continue;
        }
        let changed = tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            changed = catalog.changed() => changed,
            changed = leadership.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Runs all pending batches. Returns true if none is left or another node leads.
async fn run_restore_batches(node: &Arc<RaftNode>) -> bool {
    let mut documents_max = BATCH_DOCUMENTS_MAX;
    while node.consensus.is_leader() {
        let engine = node.storage.engine.clone();
        let next = move || {
            let view = engine.view()?;
            let Some(job) = view.running_restore()? else { return Ok(None) };
            view.restore_work(&job, documents_max).map(Some)
        };
        let work: Result<_, QueryError> = run_blocking(node.storage.spawner.as_ref(), next).await;
        let op = match work {
            Ok(Some(RestoreWork::Batch(batch))) => Op::RestoreBatch(batch),
            Ok(Some(RestoreWork::End(end))) => Op::EndRestore(end),
            Ok(None) => return true,
            Err(error) => {
                tracing::warn!(%error, "a restore cannot continue");
                return false;
            }
        };
        let Some(outcome) = propose(node, op.clone()).await else { return false };
        let Some(outcome::Result::Refusal(refusal)) = outcome.result else {
            documents_max = BATCH_DOCUMENTS_MAX;
            continue;
        };
        let Op::RestoreBatch(batch) = op else { return false };
        // A rollback would need disk space too, so the restore waits for it.
        if refusal.code == STORAGE_FULL {
            return false;
        }
        if documents_max > 1 {
            // The batch may be too large; retry with fewer documents.
            documents_max = (documents_max / 8).max(1);
            continue;
        }
        tracing::error!(
            refusal = refusal.detail.as_str(),
            "rolling back a restore because a document cannot be written"
        );
        let id = batch.documents.into_iter().next().map(|document| document.id).unwrap_or_default();
        let message = truncate_restore_error(&refusal.detail);
        let problem = RestoreProblem { collection: String::new(), id, message };
        let end = proto::EndRestore { job: batch.job, problems: vec![problem], problem_count: 1 };
        if propose(node, Op::EndRestore(end)).await.is_none() {
            return false;
        }
        documents_max = BATCH_DOCUMENTS_MAX;
    }
    true
}

/// Submits an internal command. Returns `None` if it must be retried later.
async fn propose(node: &RaftNode, op: Op) -> Option<Outcome> {
    let command = Command { op: Some(op), ..Command::default() };
    let deciding =
        node.consensus.submitter.submit_internal(command, Instant::now() + COMMAND_TIMEOUT);
    deciding.await.inspect_err(|error| tracing::debug!(%error, "snapshot operation postponed")).ok()
}

/// Why an automatic snapshot is deleted before it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum EvictionReason {
    /// Automatic snapshots together retain too much.
    SizeLimit,
    DiskNearlyFull,
}

/// The detail of an eviction's entry in the audit log.
#[derive(Serialize)]
struct EvictionDetail {
    reason: EvictionReason,
}

/// Data that can be deleted.
enum UnneededData {
    DroppedCollection(u32),
    Snapshot(String, EvictionReason),
}

fn find_unneeded(view: &StateView, needs_space: bool) -> Result<Option<UnneededData>, QueryError> {
    if let Some(collection) = view.unneeded_collection()? {
        return Ok(Some(UnneededData::DroppedCollection(collection)));
    }
    if let Some(name) = view.surplus_snapshot()? {
        return Ok(Some(UnneededData::Snapshot(name, EvictionReason::SizeLimit)));
    }
    if !needs_space {
        return Ok(None);
    }
    let name = view.find_reclaimable_snapshot()?;
    Ok(name.map(|name| UnneededData::Snapshot(name, EvictionReason::DiskNearlyFull)))
}

/// The write that deletes the snapshot `name`, and says so in the audit log.
fn prepare_eviction(node: &RaftNode, name: &str, reason: EvictionReason) -> Option<Op> {
    let mut stamp = AuditStamp { now_ms: node.upkeep.time.now_ms(), random: [0; 16] };
    (node.upkeep.random)(&mut stamp.random);
    let write = SystemWrite::new().delete(&SNAPSHOTS, name).ok()?;
    let write = stamp.add_entry(write, "snapshot_deleted", name, EvictionDetail { reason }).ok()?;
    Some(Op::System(write.message()))
}

/// Decides in which rounds of [`remove_unneeded`] nearly full disks cost an automatic snapshot.
#[derive(Default)]
pub(super) struct EvictionPacer {
    /// The consecutive rounds with nearly full disks since the last eviction.
    full_rounds: AtomicU32,
}

impl EvictionPacer {
    /// Records a round, and returns whether it may evict a snapshot.
    fn count_round(&self, headroom: DiskHeadroom) -> bool {
        if !headroom.is_nearly_full() {
            self.restart();
            return false;
        }
        self.full_rounds.fetch_add(1, Ordering::Relaxed) + 1 >= EVICTION_ROUNDS
    }

    fn restart(&self) {
        self.full_rounds.store(0, Ordering::Relaxed);
    }
}

/// On the leader, proposes deleting dropped collections that no snapshot needs. Also deletes the
/// oldest automatic snapshots if the history that they retain exceeds its size limit, or if that
/// frees space on nearly full disks. Snapshots named by users are kept.
pub(super) async fn remove_unneeded(node: &Arc<RaftNode>, pacer: &EvictionPacer) {
    let mut needs_space = pacer.count_round(find_cluster_headroom(node));
    for _ in 0..REMOVED_MAX {
        let engine = node.storage.engine.clone();
        let find = move || find_unneeded(&*engine.view()?, needs_space);
        let op = match run_blocking(node.storage.spawner.as_ref(), find).await {
            Ok(Some(UnneededData::DroppedCollection(id))) => Op::PurgeCollection(id),
            Ok(Some(UnneededData::Snapshot(name, reason))) => {
                tracing::warn!(name, ?reason, "deleting an automatic snapshot early");
                // Its space returns later, so later rounds decide whether that was enough.
                needs_space = false;
                pacer.restart();
                let Some(op) = prepare_eviction(node, &name, reason) else { return };
                op
            }
            Ok(None) => return,
            Err(error) => {
                tracing::warn!(%error, "snapshot maintenance failed");
                return;
            }
        };
        let is_done = propose(node, op).await.is_some_and(|outcome| {
            outcome.changed && !matches!(outcome.result, Some(outcome::Result::Refusal(_)))
        });
        if !is_done {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_brief_lack_of_space_evicts_nothing() {
        let pacer = EvictionPacer::default();
        let count_round =
            |growth_bytes| pacer.count_round(DiskHeadroom { growth_bytes, deletion_bytes: 9 });
        let evicts = [0, 0, 0, 1, 0, 0, 0, 0, 0].map(count_round);
        assert_eq!(evicts, [false, false, false, false, false, false, false, true, true]);
    }
}
