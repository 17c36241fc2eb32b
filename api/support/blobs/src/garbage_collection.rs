//! Keeps this node's chunks as the replicated state wants them: fetches those that are missing, and
//! removes those that no document refers to.
//!
//! Removing needs no lock. No two uploads share a chunk, and a copy is only made while its source
//! is there. So once this node has applied the revision with which an upload began, and neither the
//! upload's document nor another one refers to its content, no document ever will.

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::StateView;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::view::{ListQuery, QueryError};
use aerodb_raft::FileStatus;
use tokio::time::sleep;

use super::names::{Chunk, ChunkHash, ChunkList, ContentRef, UploadId};
use super::store::{ChunkRead, ChunkStore};
use super::{ContentState, UPLOADS};
use aerodb_api_http::error::Problem;

/// The pause after a round, as a multiple of the time that the round took. Fetching does not count.
const PAUSE_FACTOR: u32 = 50;
/// Its bounds, by the time that unused content is kept: a sixth of it, and five times as much.
const PAUSES_WHILE_KEPT: u32 = 6;
const KEPT_TIMES_IN_PAUSE: u32 = 5;
/// The shortest pause is not longer than this.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Documents that are looked at together.
const PAGE_ITEMS: usize = 500;
/// Bytes of missing chunks that are fetched in a second while no client waits for them.
const REPAIR_BYTES_PER_SECOND: u64 = 64 << 20;

/// Files that nothing refers to, and since when.
type UnreferencedFiles = HashMap<PathBuf, Instant>;

/// Works until it is dropped.
pub(super) async fn run(shared: Arc<ContentState>) {
    shared.handle.wait_recovered().await;
    let mut unwanted = UnreferencedFiles::new();
    let pause_min = PAUSE_MIN.min(shared.unused_kept / PAUSES_WHILE_KEPT);
    let pause_max = shared.unused_kept * KEPT_TIMES_IN_PAUSE;
    loop {
        let (began, mut fetching) = (Instant::now(), Duration::ZERO);
        if let Err(problem) = round(&shared, &mut unwanted, &mut fetching).await {
            tracing::warn!(
                code = problem.code().name(),
                cause = problem.cause(),
                "file chunk repair or garbage collection failed"
            );
        }
        let looking = began.elapsed().saturating_sub(fetching);
        sleep((looking * PAUSE_FACTOR).clamp(pause_min, pause_max)).await;
    }
}

async fn round(
    shared: &Arc<ContentState>,
    unwanted: &mut UnreferencedFiles,
    fetching: &mut Duration,
) -> Result<(), Problem> {
    let missing = repair(shared, fetching).await?;
    shared.note(FileStatus { fetching: false, missing });
    remove_unreferenced(shared, unwanted, shared.unused_kept).await
}

/// Fetches what is missing, and says how much of it could not be had. Adds the time that this took
/// to `fetching`.
pub(super) async fn repair(
    shared: &Arc<ContentState>,
    fetching: &mut Duration,
) -> Result<u64, Problem> {
    let mut missing = 0;
    for (holder, as_of) in holders_and_snapshots(shared).await? {
        let mut last = String::new();
        loop {
            let (name, behind) = (holder.clone(), last);
            let contents;
            (contents, last) =
                blocking(shared, move |_, view| page(view, &name, as_of, &behind)).await?;
            // Object stores of other services keep theirs.
            for content in contents.into_iter().filter(|content| content.place.is_local()) {
                // Longer content has its list fetched here, too.
                let Ok(chunks) = shared.chunks(&content).await else {
                    missing += 1;
                    continue;
                };
                let upload = content.upload;
                let lacking = blocking(shared, move |shared, _| {
                    let lacks = |chunk: &&Chunk| !shared.store.has(upload, chunk);
                    Ok(chunks.as_slice().iter().filter(lacks).copied().collect::<Vec<_>>())
                });
                for chunk in lacking.await? {
                    shared.note(FileStatus { fetching: true, missing });
                    let began = Instant::now();
                    missing += u64::from(
                        !shared.store.has_room() || shared.fetch(upload, chunk).await.is_err(),
                    );
                    let time = Duration::from_millis(
                        u64::from(chunk.bytes) * 1_000 / REPAIR_BYTES_PER_SECOND,
                    );
                    sleep(time.saturating_sub(began.elapsed())).await;
                    *fetching += began.elapsed();
                }
            }
            if last.is_empty() {
                break;
            }
        }
    }
    Ok(missing)
}

/// The collections that refer to content, as they are now and at the revisions of snapshots.
async fn holders_and_snapshots(
    shared: &Arc<ContentState>,
) -> Result<Vec<(String, Option<u64>)>, Problem> {
    let look = |shared: &ContentState, view: &StateView| {
        let mut found = Vec::new();
        for holder in shared.holders() {
            if let Some(collection) = view.system_collection(&holder) {
                let pinned = view.pinned_revisions(&collection)?.iter().copied().map(Some);
                let all = std::iter::once(None).chain(pinned);
                found.extend(all.map(|as_of| (holder.clone(), as_of)));
            }
        }
        Ok(found)
    };
    blocking(shared, look).await
}

/// Contents of the documents after `last`, and the id of the last one; empty at the end.
fn page(
    view: &StateView,
    holder: &str,
    as_of: Option<u64>,
    last: &str,
) -> Result<(Vec<ContentRef>, String), QueryError> {
    #[derive(serde::Deserialize)]
    struct PageCursorId {
        id: String,
    }
    let Some(collection) = view.system_collection(holder) else {
        return Ok((Vec::new(), String::new()));
    };
    let behind = Value::Object(vec![("$gt".to_owned(), last.into())]);
    let query = ListQuery { filter: filter("id", behind), as_of, ..ListQuery::of(PAGE_ITEMS) };
    let page = match view.list(&collection, &query, &|| false) {
        // The snapshot was deleted since: nothing is kept for it.
        Err(QueryError::Compacted { .. }) => return Ok((Vec::new(), String::new())),
        page => page?,
    };
    let last = page
        .next_cursor
        .and_then(|_| serde_json::from_slice::<PageCursorId>(page.items.last()?).ok());
    // A holder may also have documents without content.
    let found = page.items.iter().filter_map(|item| serde_json::from_slice(item).ok()).collect();
    Ok((found, last.map(|last| last.id).unwrap_or_default()))
}

fn filter(field: &str, value: Value) -> Option<Filter> {
    Filter::parse(&Value::Object(vec![(field.to_owned(), value)])).ok()
}

/// Removes what nothing has referred to for `kept`.
pub(super) async fn remove_unreferenced(
    shared: &Arc<ContentState>,
    unwanted: &mut UnreferencedFiles,
    kept: Duration,
) -> Result<(), Problem> {
    let mut still = UnreferencedFiles::new();
    for shard in ChunkStore::shards() {
        // A backup is being made: another time.
        let Ok(_removing) = shared.removal.try_write() else { return Ok(()) };
        let files = blocking(shared, move |shared, view| unreferenced(shared, view, shard)).await?;
        for (upload, path) in files {
            let since = unwanted.get(&path).copied().unwrap_or_else(Instant::now);
            if since.elapsed() < kept || shared.held.lock().contains_key(&upload) {
                still.insert(path, since);
            } else if let Err(error) = std::fs::remove_file(&path) {
                tracing::warn!(%error, path = %path.display(), "failed to delete an unreferenced chunk");
            }
        }
    }
    *unwanted = still;
    Ok(())
}

/// The files of a folder that no document refers to.
fn unreferenced(
    shared: &ContentState,
    view: &StateView,
    shard: u8,
) -> Result<Vec<(UploadId, PathBuf)>, QueryError> {
    let files = shared.store.list(shard).unwrap_or_else(|error| {
        tracing::warn!(%error, shard, "failed to list file chunks");
        Vec::new()
    });
    let mut referred: HashMap<UploadId, ReferencedChunks> = HashMap::new();
    let mut found = Vec::new();
    for file in files {
        let referred = match referred.entry(file.upload) {
            std::collections::hash_map::Entry::Occupied(known) => known.into_mut(),
            std::collections::hash_map::Entry::Vacant(new) => {
                new.insert(referred_of(shared, view, file.upload)?)
            }
        };
        let is_wanted = match referred {
            ReferencedChunks::All => true,
            ReferencedChunks::Some(hashes) => hashes.contains(&file.hash),
        };
        if !is_wanted {
            found.push((file.upload, file.path));
        }
    }
    Ok(found)
}

/// Parts of an upload that documents reference.
enum ReferencedChunks {
    All,
    Some(HashSet<ChunkHash>),
}

fn referred_of(
    shared: &ContentState,
    view: &StateView,
    upload: UploadId,
) -> Result<ReferencedChunks, QueryError> {
    Ok(match reference(shared, view, upload)? {
        UploadReference::Unknown => ReferencedChunks::All,
        UploadReference::None => ReferencedChunks::Some(HashSet::new()),
        UploadReference::To(content) => {
            listed(shared, &content).map_or(ReferencedChunks::All, ReferencedChunks::Some)
        }
    })
}

/// A reference to the content of an upload.
pub(super) enum UploadReference {
    /// The upload has not ended, or this node has not heard of it yet.
    Unknown,
    To(ContentRef),
    /// There is none, and there never will be one.
    None,
}

/// Looks for a document that refers to `upload`.
pub(super) fn reference(
    shared: &ContentState,
    view: &StateView,
    upload: UploadId,
) -> Result<UploadReference, QueryError> {
    // Its document may not be here yet.
    if view.revision() < upload.revision {
        return Ok(UploadReference::Unknown);
    }
    if let Some(uploads) = view.system_collection(UPLOADS.name)
        && view.get(&uploads, &upload.document.simple().to_string())?.is_some()
    {
        return Ok(UploadReference::Unknown);
    }
    let Some(wanted) = filter("content", upload.to_string().into()) else {
        return Ok(UploadReference::Unknown);
    };
    // Asked after the view was taken: it knows every collection that the view has.
    for holder in shared.holders() {
        let Some(collection) = view.system_collection(&holder) else { continue };
        // Now, and at the revisions of snapshots.
        let pinned = view.pinned_revisions(&collection)?.iter().copied().map(Some);
        for as_of in std::iter::once(None).chain(pinned) {
            let query = ListQuery { filter: Some(wanted.clone()), as_of, ..ListQuery::of(1) };
            let page = view.list(&collection, &query, &|| false)?;
            let Some(document) = page.items.first() else { continue };
            let content = serde_json::from_slice::<ContentRef>(document)
                .ok()
                .filter(|content| content.upload == upload);
            return Ok(content.map_or(UploadReference::Unknown, UploadReference::To));
        }
    }
    Ok(UploadReference::None)
}

/// The hashes of all chunks of `content`; `None` if this node lacks the list.
fn listed(shared: &ContentState, content: &ContentRef) -> Option<HashSet<ChunkHash>> {
    let of = |chunks: &ChunkList| {
        chunks.as_slice().iter().map(|chunk| chunk.hash).collect::<HashSet<_>>()
    };
    if let Some(chunks) = &content.chunks {
        return Some(of(chunks));
    }
    let list = content.chunk_list.as_ref()?;
    let mut packed = Vec::new();
    for chunk in list.as_slice() {
        let Ok(ChunkRead::Whole(part)) = shared.store.get(content.upload, &chunk.hash) else {
            return None;
        };
        packed.extend(part);
    }
    let mut hashes = of(&ChunkList::unpack(&packed)?);
    hashes.extend(of(list));
    Some(hashes)
}

/// Reads this node's state and disk where that may block.
pub(super) async fn blocking<T: Send + 'static>(
    shared: &Arc<ContentState>,
    work: impl FnOnce(&ContentState, &StateView) -> Result<T, QueryError> + Send + 'static,
) -> Result<T, Problem> {
    let (shared, view) = (shared.clone(), shared.handle.local_view()?);
    let done = tokio::task::spawn_blocking(move || work(&shared, &view));
    Ok(done.await.map_err(Problem::from_join_error)??)
}
