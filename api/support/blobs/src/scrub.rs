//! The scrub of file chunks: verifies every chunk on this node against its hash at a limited rate,
//! and replaces corrupted or missing chunks with copies from other nodes.

use std::sync::Arc;
use std::time::Duration;

use aerodb_raft::FileStatus;
use futures::FutureExt;
use tokio::time::{Instant, sleep_until};

use super::ContentState;
use super::garbage_collection::{self, UploadReference, blocking, reference};
use super::names::{ChunkHash, UploadId};
use super::store::ChunkStore;
use aerodb_api_http::error::Problem;

/// Every chunk counts as at least this many bytes, so that the rate also bounds the files opened.
const CHUNK_COST_BYTES_MIN: u64 = 16 << 10;
/// After a stall, the scrub catches up on at most this much time.
const BURST_TIME_MAX: Duration = Duration::from_millis(100);

/// Adds file chunks to the node's scrub.
pub(super) fn register(shared: &Arc<ContentState>) {
    // A strong reference would form a cycle, because the state holds the node's handle.
    let weak = Arc::downgrade(shared);
    shared.handle.extend_scrub(Arc::new(move |bytes_per_second| {
        let shared = weak.upgrade();
        async move {
            let Some(shared) = shared else { return Ok(0) };
            match scrub_chunks(&shared, bytes_per_second).await {
                Ok(ScrubTotals { bytes, unrepaired: 0 }) => Ok(bytes),
                Ok(ScrubTotals { unrepaired, .. }) => Err(format!(
                    "corrupted or missing file chunks could not be restored from another node: \
                     {unrepaired}"
                )),
                Err(problem) => {
                    let cause = problem.cause().unwrap_or(problem.detail());
                    Err(format!("failed to verify file chunks: {cause}"))
                }
            }
        }
        .boxed()
    }));
}

#[derive(Default)]
struct ScrubTotals {
    /// The bytes that were verified.
    bytes: u64,
    /// The number of referenced chunks that are still corrupted or missing.
    unrepaired: u64,
}

async fn scrub_chunks(
    shared: &Arc<ContentState>,
    bytes_per_second: u64,
) -> Result<ScrubTotals, Problem> {
    let (mut totals, mut due) = (ScrubTotals::default(), Instant::now());
    for shard in ChunkStore::shards() {
        let files = blocking(shared, move |shared, _| Ok(shared.store.list(shard))).await?;
        for file in files.map_err(Problem::internal)? {
            let (bytes, is_corrupted) = verify_chunk(shared, file.upload, file.hash).await?;
            totals.bytes += bytes;
            if is_corrupted && !repair_chunk(shared, file.upload, file.hash).await? {
                totals.unrepaired += 1;
            }
            let cost = bytes.max(CHUNK_COST_BYTES_MIN) as f64 / bytes_per_second.max(1) as f64;
            due += Instant::now().duration_since(due).saturating_sub(BURST_TIME_MAX);
            due += Duration::from_secs_f64(cost);
            sleep_until(due).await;
        }
    }
    let missing = garbage_collection::repair(shared, &mut Duration::default()).await?;
    shared.note(FileStatus { fetching: false, missing });
    // A truncated chunk is both corrupted and missing.
    totals.unrepaired = totals.unrepaired.max(missing);
    Ok(totals)
}

/// Returns the bytes that were read, and whether the chunk is corrupted or unreadable.
async fn verify_chunk(
    shared: &Arc<ContentState>,
    upload: UploadId,
    hash: ChunkHash,
) -> Result<(u64, bool), Problem> {
    let read = blocking(shared, move |shared, _| Ok(shared.store.verify(upload, &hash))).await?;
    Ok(match read {
        Ok((bytes, is_intact)) => (bytes, !is_intact),
        // Garbage collection deleted it after it was listed.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => (0, false),
        Err(error) => {
            tracing::warn!(%error, %upload, "failed to read a file chunk");
            (0, true)
        }
    })
}

/// Fetches a corrupted chunk from another node. Returns false if the chunk is needed and is still
/// corrupted.
pub(super) async fn repair_chunk(
    shared: &Arc<ContentState>,
    upload: UploadId,
    hash: ChunkHash,
) -> Result<bool, Problem> {
    let found = blocking(shared, move |shared, view| reference(shared, view, upload)).await?;
    // No document states the chunks of an unfinished upload yet. Reads verify them later.
    let UploadReference::To(content) = found else { return Ok(true) };
    let Ok(chunks) = shared.chunks(&content).await else { return Ok(false) };
    let mut referenced = content.chunk_list.iter().chain([&chunks]).flat_map(|it| it.as_slice());
    let Some(&chunk) = referenced.find(|chunk| chunk.hash == hash) else { return Ok(true) };
    // `fetch` also succeeds if the copy could not be stored, so the file is verified again.
    let is_repaired =
        shared.fetch(upload, chunk).await.is_ok() && !verify_chunk(shared, upload, hash).await?.1;
    if is_repaired {
        tracing::warn!(event = "chunk_repaired", %upload, "replaced a corrupted file chunk");
    } else {
        tracing::error!(event = "damage_found", %upload, "failed to repair a corrupted file chunk");
    }
    Ok(is_repaired)
}
