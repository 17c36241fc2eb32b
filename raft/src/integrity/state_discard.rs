//! Gives up an outdated state when the disk cannot hold both it and the snapshot that replaces it.
//!
//! The running node only records its decision and restarts. The next start deletes the state, and
//! fetches a snapshot as after a repair ([`super::state_transfer`]). Until then neither Raft nor
//! any service runs, so the node does not vote and collects no file chunks. Its log and vote stay.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::planted;
use tokio::time::sleep;

use super::Integrity;
use super::record::IntegrityFile;
use crate::base::runtime::spawn::run_blocking;
use crate::members::reports;
use crate::node::RaftNode;
use crate::node::maintenance::MaintenanceKind;
use crate::storage::snapshot::manifest::sync_dir;
use crate::storage::snapshot::transfer::SpaceShortage;
use crate::storage::snapshot::{SnapshotStore, remove};

/// The delay between attempts for each voter with a lower ID, so that two voters that block each
/// other do not retry at the same time.
const RETRY_STEP: Duration = Duration::from_millis(500);

/// Why a node keeps its state although the snapshot does not fit beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum DiscardObstacle {
    #[error("the snapshot would not fit even then")]
    TooLittleGain,
    #[error("that needs a restart, and this node is paused or drained")]
    InMaintenance,
    #[error("node {0} is unreachable or recovering")]
    UnhealthyVoter(u64),
    #[error("too few voters have the snapshot's data")]
    TooFewCopies,
}

/// Waits until a snapshot does not fit and the cluster can spare this node, and then restarts it.
pub(super) async fn discard_when_needed(node: Arc<RaftNode>) {
    let Some(mut shortages) = node.network.incoming.watch_shortage() else { return };
    let mut reported = None;
    while shortages.changed().await.is_ok() {
        let Some(shortage) = *shortages.borrow_and_update() else { continue };
        let Err(obstacle) = claim_turn(&node, shortage).await else {
            return restart_without_state(&node, shortage).await;
        };
        if reported.replace(obstacle) != Some(obstacle) {
            tracing::warn!("cannot discard the outdated state to make space, because {obstacle}");
        }
        let voters = node.network.peers.voters();
        let rank = voters.iter().filter(|id| **id < node.options.node_id).count();
        sleep(RETRY_STEP * (rank as u32 + 1)).await;
    }
}

/// On success, this node reports itself as recovering, which keeps all others from doing the same.
async fn claim_turn(node: &Arc<RaftNode>, shortage: SpaceShortage) -> Result<(), DiscardObstacle> {
    if node.upkeep.plans.is_paused() || node.upkeep.plans.is_leaving() {
        return Err(DiscardObstacle::InMaintenance);
    }
    if measure_state(node).await < shortage.lacking_bytes {
        return Err(DiscardObstacle::TooLittleGain);
    }
    check_other_voters(node, shortage).await?;
    // Announce, then check again: of two nodes that do this at once, at least one sees the other.
    node.options
        .starting
        .set_step("this node is discarding its state to make space for a snapshot");
    node.storage.integrity.live.lock().is_discarding_state = true;
    let checked = check_other_voters(node, shortage).await;
    node.storage.integrity.live.lock().is_discarding_state = checked.is_ok();
    checked
}

/// Checks that all other voters are healthy, and that a majority could send the snapshot's data.
async fn check_other_voters(
    node: &Arc<RaftNode>,
    shortage: SpaceShortage,
) -> Result<(), DiscardObstacle> {
    let asked = node.upkeep.clock.monotonic();
    reports::poll_all_statuses(node).await;
    let mut copies = 0;
    for id in node.network.peers.other_voters() {
        let report = node.upkeep.member_report(id).filter(|report| report.at >= asked);
        let Some(status) = report.map(|report| report.status) else {
            if planted!("discard-without-all-voters") {
                return Ok(());
            }
            return Err(DiscardObstacle::UnhealthyVoter(id));
        };
        let is_damaged = status.integrity.is_some_and(|found| found.awaits_restart);
        if is_damaged || (status.recovering && !planted!("discards-overlap")) {
            return Err(DiscardObstacle::UnhealthyVoter(id));
        }
        copies += usize::from(status.applied.is_some_and(|id| id.index + 1 >= shortage.next_index));
    }
    if copies <= node.network.peers.voters().len() / 2 {
        return Err(DiscardObstacle::TooFewCopies);
    }
    Ok(())
}

/// The disk space of the state, and of the files that only the local snapshot still has.
async fn measure_state(node: &RaftNode) -> u64 {
    let machine = node.upkeep.process.machine();
    let data_dir = node.options.data_dir.clone();
    run_blocking(node.storage.spawner.as_ref(), move || {
        let snapshot = SnapshotStore::find_current(&data_dir.join("snapshots")).ok().flatten();
        let unshared_bytes = snapshot.map_or(0, |snapshot| {
            let files = snapshot.manifest.files.iter();
            let found =
                files.filter_map(|file| fs::metadata(snapshot.path().join(&file.name)).ok());
            found.filter(|file| file.nlink() == 1).map(|file| file.len()).sum()
        });
        machine.disk_used_bytes(&data_dir.join("state")) + unshared_bytes
    })
    .await
}

async fn restart_without_state(node: &RaftNode, shortage: SpaceShortage) {
    let integrity = node.storage.integrity.clone();
    let record = move || integrity.begin_state_discard(shortage.next_index);
    if let Err(error) = run_blocking(node.storage.spawner.as_ref(), record).await {
        return node.storage.fence.fence(&format!("cannot write the file `integrity`: {error}"));
    }
    tracing::warn!(
        event = "state_discarded",
        lacking_bytes = shortage.lacking_bytes,
        "restarting without the outdated state, because the snapshot does not fit beside it"
    );
    node.upkeep.plans.request(MaintenanceKind::Restart);
}

impl Integrity {
    /// Whether this running node is about to discard its state.
    pub(crate) fn is_discarding_state(&self) -> bool {
        self.live.lock().is_discarding_state
    }

    /// Records that the state is given up for a snapshot that reaches `next_index`. Blocks.
    pub(crate) fn begin_state_discard(&self, next_index: u64) -> io::Result<()> {
        self.file.update(|record| record.awaited_snapshot_index = next_index)
    }

    /// Deletes the state and the local snapshot, if this node has given them up and the awaited
    /// snapshot has not arrived. Every start repeats this until then, so a crash does no harm.
    pub(super) fn delete_discarded_state(&self, data_dir: &Path) -> io::Result<()> {
        let awaited_index = self.record().awaited_snapshot_index;
        let snapshots = data_dir.join("snapshots");
        if awaited_index == 0
            || SnapshotStore::find_current(&snapshots)
                .is_ok_and(|found| found.is_some_and(|it| it.next_index() >= awaited_index))
        {
            return Ok(());
        }
        SnapshotStore::remove_all(&snapshots)?;
        remove(&data_dir.join("state"))?;
        if planted!("discard-forgets-vote") {
            remove(&data_dir.join("log"))?;
            fs::create_dir(data_dir.join("log"))?;
        }
        if planted!("discard-deletes-chunks") {
            remove(&data_dir.join("content"))?;
        }
        sync_dir(data_dir)
    }

    /// Records that no snapshot is awaited any more. Blocks on the disk.
    pub(crate) fn end_state_discard(&self) -> io::Result<()> {
        clear_awaited_snapshot(&self.file)
    }
}

/// Revokes the decision of a stopped node to discard its state, which may now be the last copy.
pub(crate) fn cancel_state_discard(data_dir: &Path) -> io::Result<()> {
    clear_awaited_snapshot(&IntegrityFile::open(data_dir)?)
}

fn clear_awaited_snapshot(file: &IntegrityFile) -> io::Result<()> {
    if file.current().awaited_snapshot_index == 0 {
        return Ok(());
    }
    file.update(|record| record.awaited_snapshot_index = 0)
}
