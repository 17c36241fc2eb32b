//! The leader's tasks for named snapshots of collections (not Raft snapshots): running a restore in
//! steps between client commands, and deleting data that is no longer needed. A restore's progress
//! is part of the state, so a new leader resumes it.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::snapshots::{SNAPSHOTS, truncate_restore_error};
use aerodb_engine::view::{QueryError, RestoreWork};
use aerodb_proto as proto;
use proto::command::Op;
use proto::{Command, Outcome, RestoreProblem, outcome};
use tokio::time::{Instant, sleep};

use super::COMMAND_TIMEOUT;
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;

/// The maximum number of documents per restore step.
const STEP_DOCUMENTS_MAX: usize = 500;
/// The delay before retrying a failed restore step.
const RESTORE_PAUSE: Duration = Duration::from_millis(200);
/// The disk is low while less than its size divided by this (5%) is free. The oldest automatic
/// snapshot is then deleted.
const LOW_DISK_DIVISOR: u64 = 20;
/// The maximum number of snapshots and collections deleted per round.
const REMOVED_MAX: usize = 1_000;

/// On the leader, proposes the steps of a restore, resuming where the previous leader stopped.
pub(super) async fn restore_collections(node: Arc<RaftNode>) {
    let (mut catalog, mut leadership) =
        (node.storage.catalog.clone(), node.consensus.leadership.clone());
    loop {
        if node.consensus.is_leader() && !run_restore_steps(&node).await {
            // A step may be decided but not applied yet, or the leader may be changing.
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

/// Runs all pending steps. Returns true if none is left or another node leads.
async fn run_restore_steps(node: &Arc<RaftNode>) -> bool {
    let mut documents_max = STEP_DOCUMENTS_MAX;
    while node.consensus.is_leader() {
        let engine = node.storage.engine.clone();
        let next = move || {
            let view = engine.view()?;
            let Some(job) = view.running_restore()? else { return Ok(None) };
            view.restore_work(&job, documents_max).map(Some)
        };
        let work: Result<_, QueryError> = run_blocking(node.storage.spawner.as_ref(), next).await;
        let op = match work {
            Ok(Some(RestoreWork::Step(step))) => Op::RestoreStep(step),
            Ok(Some(RestoreWork::End(end))) => Op::EndRestore(end),
            Ok(None) => return true,
            Err(error) => {
                tracing::warn!(%error, "a restore cannot continue");
                return false;
            }
        };
        let Some(outcome) = propose(node, op.clone()).await else { return false };
        let Some(outcome::Result::Refusal(refusal)) = outcome.result else {
            documents_max = STEP_DOCUMENTS_MAX;
            continue;
        };
        let Op::RestoreStep(step) = op else { return false };
        if documents_max > 1 {
            // The step may be too large; retry with fewer documents.
            documents_max = (documents_max / 8).max(1);
            continue;
        }
        tracing::error!(
            refusal = refusal.detail.as_str(),
            "rolling back a restore because a document cannot be written"
        );
        let id = step.documents.into_iter().next().map(|document| document.id).unwrap_or_default();
        let message = truncate_restore_error(&refusal.detail);
        let problem = RestoreProblem { collection: String::new(), id, message };
        let end = proto::EndRestore { job: step.job, problems: vec![problem], problem_count: 1 };
        if propose(node, Op::EndRestore(end)).await.is_none() {
            return false;
        }
        documents_max = STEP_DOCUMENTS_MAX;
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

/// On the leader, proposes deleting dropped collections that no snapshot needs. Also deletes the
/// oldest automatic snapshots if the history that they retain exceeds its size limit, or the disk
/// is low. Snapshots named by users are kept.
pub(super) async fn remove_unneeded(node: &Arc<RaftNode>) {
    let process = &node.upkeep.process;
    // Both values are 0 before the first disk measurement.
    let has_no_room = process.disk_free_bytes() < process.disk_size_bytes() / LOW_DISK_DIVISOR;
    for _ in 0..REMOVED_MAX {
        let engine = node.storage.engine.clone();
        let find = move || {
            let view = engine.view()?;
            match view.unneeded_collection()? {
                Some(collection) => Ok((Some(collection), None)),
                None => Ok((None, view.surplus_snapshot(has_no_room)?)),
            }
        };
        let found: Result<(Option<u32>, Option<String>), QueryError> =
            run_blocking(node.storage.spawner.as_ref(), find).await;
        let op = match found {
            Ok((Some(collection), _)) => Op::PurgeCollection(collection),
            Ok((None, Some(name))) => {
                tracing::warn!(
                    name,
                    has_no_room,
                    "deleting the oldest automatic snapshot to free capacity"
                );
                let Ok(write) = SystemWrite::new().delete(&SNAPSHOTS, &name) else { return };
                Op::System(write.message())
            }
            Ok((None, None)) => return,
            Err(error) => {
                tracing::warn!(%error, "snapshot maintenance failed");
                return;
            }
        };
        let is_done = propose(node, op).await.is_some_and(|outcome| {
            outcome.changed && !matches!(outcome.result, Some(outcome::Result::Refusal(_)))
        });
        // When the disk is low, delete one snapshot per round, because its space is freed later.
        if !is_done || has_no_room {
            return;
        }
    }
}
