//! Runs the two phases of [vacuums](aerodb_engine::vacuum): the leader's, and that of every node.
//!
//! A vacuum (`VACUUM FULL`) erases deleted data from disk. Requests are numbered, and three
//! counters track them: `requested` is the latest request, `rewritten` the latest whose leader
//! phase is done, and `completed` the latest for which this node has compacted its files.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::vacuum::{VACUUM, VacuumRecord};
use aerodb_engine::view::QueryError;
use aerodb_engine::{CompactionResult, Engine, VacuumCursor};
use aerodb_proto as proto;
use proto::command::Op;
use proto::{Command, outcome};
use tokio::time::{Instant, sleep};

use super::compaction_batches::{CompactionBatches, RetentionLimit};
use super::{COMMAND_TIMEOUT, MAINTENANCE_INTERVAL, snapshots};
use crate::base::error::Error;
use crate::base::runtime::spawn::{run_blocking, run_in_background};
use crate::base::time::clock::Clock;
use crate::messages::Inbox;
use crate::node::{RaftNode, spawn_periodic};

/// A node responds to a message under this topic with the latest request that it has completed, as
/// a big-endian number.
pub(crate) const PROGRESS_TOPIC: &str = "raft/vacuum";
/// How often a vacuum checks the readers that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a node that lacks disk space checks again.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Why a vacuum has stopped. It is retried.
#[derive(Debug, thiserror::Error)]
enum VacuumError {
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error(transparent)]
    Storage(#[from] aerodb_engine::Error),
    #[error(transparent)]
    Replication(#[from] Error),
    #[error("{0}")]
    Refused(String),
}

/// Starts this node's tasks.
pub(super) fn start(node: &Arc<RaftNode>, compactions: Arc<CompactionBatches>) {
    let serving = report_progress(node.clone(), node.network.messages.inbox(PROGRESS_TOPIC));
    tokio::spawn(node.upkeep.stop.clone().run_until_cancelled_owned(serving));
    spawn_periodic(node, MAINTENANCE_INTERVAL, move |node| {
        let compactions = compactions.clone();
        async move {
            let running = node.upkeep.stop.run_until_cancelled(run_pending(&node, &compactions));
            if let Some(Err(error)) = running.await {
                tracing::warn!(%error, "a vacuum was interrupted and will be retried");
            }
        }
    });
}

async fn report_progress(node: Arc<RaftNode>, mut requests: Inbox) {
    while let Some(request) = requests.next().await {
        if let Ok(completed) = read_state(&node, |it| Ok(it.read_completed_vacuum()?)).await {
            request.answer(completed.to_be_bytes().to_vec());
        }
    }
}

async fn run_pending(
    node: &Arc<RaftNode>,
    compactions: &CompactionBatches,
) -> Result<(), VacuumError> {
    if node.storage.engine.catalog().get(VACUUM.name).is_none() {
        return Ok(());
    }
    let read_progress = |engine: &Engine| {
        Ok((engine.view()?.read_vacuum_record()?, engine.read_completed_vacuum()?))
    };
    let (mut record, completed) = read_state(node, read_progress).await?;
    // History expires by the clock, so it must agree with those of the other nodes.
    if record.rewritten < record.requested
        && node.consensus.is_leader()
        && node.upkeep.time.is_agreed()
    {
        rewrite_rows(node, record).await?;
        record = read_state(node, |engine| engine.view()?.read_vacuum_record()).await?;
    }
    if completed < record.rewritten {
        compact_files(node, compactions, &record, completed).await?;
    }
    Ok(())
}

/// Runs the leader's phase: erases the values of dropped columns, packs JSON rows, expires history,
/// and records that the nodes can compact.
async fn rewrite_rows(node: &Arc<RaftNode>, mut record: VacuumRecord) -> Result<(), VacuumError> {
    snapshots::remove_unneeded(node, &snapshots::EvictionPacer::default()).await;
    let scope = record.find_scope_after(record.rewritten);
    let requested = record.requested;
    let collections: Vec<u32> = node
        .storage
        .engine
        .catalog()
        .iter()
        .map(|it| it.id)
        .filter(|id| scope.covers(*id))
        .collect();
    for collection in collections {
        let mut after: Option<String> = None;
        loop {
            if !node.consensus.is_leader() {
                return Ok(());
            }
            let find = move |engine: &Engine| {
                engine.view()?.find_rows_to_rewrite(collection, requested, after.as_deref())
            };
            let Some((batch, last_id)) = read_state(node, find).await? else { break };
            if !batch.ids.is_empty() {
                propose(node, Op::EraseDroppedValues(batch)).await?;
            }
            after = Some(last_id);
        }
    }

    // A collection's watermark is the revision up to which its history has expired.
    let now_ms = node.upkeep.time.now_ms();
    let watermarks = read_state(node, move |engine| engine.view()?.watermarks_due(now_ms)).await?;
    propose(node, Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })).await?;
    record.rewritten = requested;
    let write = record.prepare_write().map_err(|error| VacuumError::Refused(error.message))?;
    propose(node, Op::System(write.message())).await
}

/// Runs this node's phase for the requests after `completed`: waits for older readers, and rewrites
/// the files without the deleted data.
async fn compact_files(
    node: &Arc<RaftNode>,
    compactions: &CompactionBatches,
    record: &VacuumRecord,
    completed: u64,
) -> Result<(), VacuumError> {
    let request = record.rewritten;
    let spawner = node.storage.spawner.as_ref();
    let engine = node.storage.engine.clone();
    let views = run_in_background(spawner, "vacuum", move || engine.begin_vacuum()).await?;
    tracing::info!(request, "vacuum: waiting for earlier reads, such as dumps, to finish");
    while !node.storage.engine.are_closed(&views) {
        sleep(POLL_INTERVAL).await;
    }
    tracing::info!(request, "vacuum: compacting");
    let mut cursor = VacuumCursor::new(&record.find_scope_after(completed));
    let mut previous = CompactionResult::Compacted;
    loop {
        let batch = move |engine: &Engine, spare_bytes| {
            engine.vacuum_batch(&mut cursor, spare_bytes).map(|result| (result, cursor))
        };
        let (result, rest) = compactions.run_batch(node, batch).await?;
        cursor = rest;
        if result == CompactionResult::Finished {
            break;
        }
        compactions.release_replaced_files(node, RetentionLimit::after(result)).await;
        // The first time, releasing those files may have been enough.
        if result == CompactionResult::NeedsSpace && previous == result {
            tracing::warn!(request, "vacuum: paused until more disk space is free");
            sleep(DISK_CHECK_INTERVAL).await;
        }
        previous = result;
    }
    // The Raft snapshot links to the files from before the compaction.
    let compacted_at = node.storage.applied.borrow().index;
    while !compactions.await_snapshot_after(node, compacted_at).await {}
    let engine = node.storage.engine.clone();
    run_blocking(spawner, move || engine.finish_vacuum(request, &views)).await?;
    tracing::info!(request, "vacuum: finished");
    Ok(())
}

async fn read_state<T: Send + 'static>(
    node: &RaftNode,
    read: impl FnOnce(&Engine) -> Result<T, QueryError> + Send + 'static,
) -> Result<T, QueryError> {
    let engine = node.storage.engine.clone();
    run_blocking(node.storage.spawner.as_ref(), move || read(&engine)).await
}

async fn propose(node: &RaftNode, op: Op) -> Result<(), VacuumError> {
    let command = Command { op: Some(op), ..Command::default() };
    let deadline = Instant::now() + COMMAND_TIMEOUT;
    match node.consensus.submitter.submit_internal(command, deadline).await?.result {
        Some(outcome::Result::Refusal(refusal)) => Err(VacuumError::Refused(refusal.detail)),
        _ => Ok(()),
    }
}
