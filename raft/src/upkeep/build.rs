//! Index builds and schema validation. The leader runs them in batches between client commands.
//! Their progress is part of the state, so a new leader resumes them.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::disk_budget::STORAGE_FULL;
use aerodb_engine::view::{BuildPosition, IndexBuilder, QueryError};
use aerodb_engine::{Engine, StateView};
use aerodb_proto as proto;
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use parking_lot::Mutex;
use proto::command::Op;
use proto::{BuildIndex, ChangeSettings, Command, outcome};
use tokio::time::{Instant, sleep};

use super::COMMAND_TIMEOUT;
use crate::base::runtime::spawn::run_blocking;
use crate::connections::SpoolDirectory;
use crate::node::{NodeConsensus, NodeStorage, RaftNode};

/// The number of batches of one build that can be in flight while the next one is read.
const BATCHES_IN_FLIGHT_MAX: usize = 2;
/// The maximum number and size of the documents read per schema validation batch. They are
/// validated before the batch is proposed, so few of them cost time in the decide task.
const CHECK_DOCUMENTS_PER_BATCH: u64 = 2_000;
const CHECK_BYTES_PER_BATCH: usize = 2 << 20;
/// Error codes of transient batch rejections.
const TRANSIENT_ERROR_CODES: [&str; 2] = ["prepared_too_early", "restoring"];
/// The delay before retrying a failed batch.
const BUILD_PAUSE: Duration = Duration::from_millis(200);
/// The additional delay if the disks are nearly full.
const DISK_SPACE_PAUSE: Duration = Duration::from_secs(2);
/// How long a conversion of index keys waits for its table lock. Transactions queue behind it.
const CONVERSION_TIMEOUT: Duration = Duration::from_millis(500);
/// The delay before it asks for the lock again.
const CONVERSION_PAUSE: Duration = Duration::from_secs(3);

/// Locked only on blocking threads. Take the view after the lock, so that views never get older.
type SharedBuilder = Arc<Mutex<IndexBuilder>>;

/// On the leader, proposes the batches of index builds and schema validations, resuming where the
/// previous leader stopped.
pub(super) async fn build_indexes(node: Arc<RaftNode>) {
    let (mut catalog, mut leadership) =
        (node.storage.catalog.clone(), node.consensus.leadership.clone());
    let disk = SpoolDirectory::new(node.options.data_dir.clone(), node.upkeep.process.machine());
    let builder = Arc::new(Mutex::new(IndexBuilder::new(Arc::new(disk))));
    loop {
        if node.consensus.is_leader() && !run_pending_batches(&node, &builder).await {
            // A proposal may be decided but not applied yet, or the leader may be changing.
            tokio::select! {
                () = node.upkeep.stop.cancelled() => return,
                () = sleep(BUILD_PAUSE) => {}
            }
            continue;
        }
        if !node.consensus.is_leader() {
            let builder = builder.clone();
            let discard = move || builder.lock().discard_sorts();
            run_blocking(node.storage.spawner.as_ref(), discard).await;
            request_index_rebuild(&node).await;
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
async fn run_pending_batches(node: &Arc<RaftNode>, builder: &SharedBuilder) -> bool {
    while node.consensus.is_leader() {
        let engine = node.storage.engine.clone();
        let documents_max = node.options.build_batch_documents_max;
        let shared = builder.clone();
        let next = move || next_batch(&engine, &mut shared.lock(), documents_max);
        let batch: Result<_, QueryError> = run_blocking(node.storage.spawner.as_ref(), next).await;
        let succeeded = match batch {
            Ok(Some(Op::BuildIndex(batch))) => build_index(node, builder, batch).await,
            Ok(Some(Op::ChangeSettings(change))) if change.converts_keys => {
                convert_keys(node, change).await;
                // The caller pauses, because users' DDL needs a catalog without pending changes.
                return false;
            }
            Ok(Some(op)) => submit(&node.consensus, op).await,
            Ok(None) => return true,
            Err(error) => {
                tracing::warn!(%error, "an index build or schema validation cannot continue");
                false
            }
        };
        if !succeeded {
            return false;
        }
    }
    true
}

/// Finds the next command to propose: an index build batch, a schema validation batch, or the start
/// of an index rebuild, in that order of priority.
fn next_batch(
    engine: &Engine,
    builder: &mut IndexBuilder,
    documents_max: usize,
) -> Result<Option<Op>, QueryError> {
    let view = engine.view()?;
    if let Some(batch) = builder.prepare_next(&view, documents_max)? {
        return Ok(Some(Op::BuildIndex(batch)));
    }
    if let Some(batch) = view.schema_batch(CHECK_DOCUMENTS_PER_BATCH, CHECK_BYTES_PER_BATCH)? {
        return Ok(Some(Op::CheckSchema(batch)));
    }
    Ok(find_due_rebuild(&view)?.map(Op::ChangeSettings))
}

/// Starts or finishes a conversion of index keys, and waits until the catalog has changed or the
/// next attempt is due.
async fn convert_keys(node: &RaftNode, change: ChangeSettings) {
    let mut catalog = node.storage.catalog.clone();
    catalog.mark_unchanged();
    let command = Command { op: Some(Op::ChangeSettings(change)), ..Command::default() };
    let deadline = Instant::now() + CONVERSION_TIMEOUT;
    let decided = node.consensus.submitter.submit_internal(command, deadline).await;
    tokio::select! {
        biased;
        () = node.upkeep.stop.cancelled() => {}
        _ = catalog.changed() => {}
        () = sleep(CONVERSION_PAUSE) => {
            tracing::debug!(?decided, "the conversion of index keys was postponed");
        }
    }
}

/// The settings change that starts a pending index rebuild, if any.
fn find_due_rebuild(view: &StateView) -> Result<Option<ChangeSettings>, QueryError> {
    let due = view.find_due_rebuild()?;
    if let Some(ChangeSettings { collection, lacking_indexes, .. }) = &due
        && !lacking_indexes.is_empty()
    {
        tracing::error!(
            collection,
            ?lacking_indexes,
            "indexes of a collection are missing entries: they are being rebuilt and are not \
             used by queries until then"
        );
    }
    Ok(due)
}

/// On a follower, requests a rebuild of indexes that lack entries only on this node.
async fn request_index_rebuild(node: &Arc<RaftNode>) {
    let engine = node.storage.engine.clone();
    let find = move || find_due_rebuild(&*engine.view()?);
    let due = run_blocking(node.storage.spawner.as_ref(), find).await;
    if let Ok(Some(change)) = due
        && !change.lacking_indexes.is_empty()
    {
        submit(&node.consensus, Op::ChangeSettings(change)).await;
    }
}

/// Runs an index build starting at `batch`. Returns false if a batch fails. The next batch is read
/// while earlier ones replicate. If a batch is decided only in part, the leader skips the batches
/// after it, and the caller resumes from the progress recorded in the state.
async fn build_index(node: &Arc<RaftNode>, builder: &SharedBuilder, mut batch: BuildIndex) -> bool {
    let mut in_flight = FuturesOrdered::new();
    loop {
        let reading = read_following_batch(
            &node.storage,
            builder.clone(),
            node.options.build_batch_documents_max,
            &batch,
        );
        in_flight.push_back(submit(&node.consensus, Op::BuildIndex(batch)));
        tokio::pin!(reading);
        let next = loop {
            tokio::select! {
                biased;
                Some(succeeded) = in_flight.next(), if !in_flight.is_empty() => {
                    if !succeeded {
                        return false;
                    }
                }
                next = &mut reading => break next,
            }
        };
        let next = match next {
            Ok(next) => next,
            Err(error) => {
                tracing::warn!(%error, "an index build cannot continue");
                return false;
            }
        };
        // Wait until the pipeline has a free slot, or after the last batch until it is empty.
        let pending_max = if next.is_some() { BATCHES_IN_FLIGHT_MAX - 1 } else { 0 };
        while in_flight.len() > pending_max {
            if in_flight.next().await != Some(true) {
                return false;
            }
        }
        match next {
            Some(next) if node.consensus.is_leader() => batch = next,
            _ => return true,
        }
    }
}

/// Reads the batch after `batch`, if there is one.
fn read_following_batch(
    storage: &NodeStorage,
    builder: SharedBuilder,
    documents_max: usize,
    batch: &BuildIndex,
) -> impl Future<Output = Result<Option<BuildIndex>, QueryError>> + use<> {
    let start = BuildPosition::following(batch);
    let (engine, spawner) = (storage.engine.clone(), storage.spawner.clone());
    async move {
        let Some(start) = start else { return Ok(None) };
        let read = move || -> Result<_, QueryError> {
            let mut builder = builder.lock();
            builder.prepare_at(&*engine.view()?, start, documents_max)
        };
        run_blocking(spawner.as_ref(), read).await
    }
}

/// Proposes a batch; true once it is applied.
pub(super) async fn submit(consensus: &NodeConsensus, op: Op) -> bool {
    let command = Command { op: Some(op), ..Command::default() };
    match consensus.submitter.submit_internal(command, Instant::now() + COMMAND_TIMEOUT).await {
        Ok(proto::Outcome { result: Some(outcome::Result::Refusal(refusal)), .. }) => {
            let (code, detail) = (refusal.code.as_str(), refusal.detail.as_str());
            if code == STORAGE_FULL {
                tracing::debug!("an index build waits for disk space");
                sleep(DISK_SPACE_PAUSE).await;
            } else if TRANSIENT_ERROR_CODES.contains(&code) {
                tracing::debug!(code, detail, "index build or schema validation postponed")
            } else {
                tracing::warn!(code, detail, "index build or schema validation rejected")
            }
            false
        }
        Ok(_) => true,
        Err(error) => {
            tracing::debug!(%error, "a step of an index build or schema validation was postponed");
            false
        }
    }
}
