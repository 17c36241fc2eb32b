//! Removes from object stores what no document refers to. The leader does it for the cluster.
//!
//! It needs no lock, for the same reason as on nodes (`crate::garbage_collection`). Only what this
//! cluster has written is looked at: one that was restored from a backup still reads what the
//! former one keeps.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use futures::{StreamExt, stream};
use object_store::path::Path;
use tokio::time::sleep;

use super::{FORMER_STORES, MARKER, OBJECT_STORES, RemoteStore, StoreClient, cause, unavailable};
use crate::garbage_collection::{UploadReference, blocking, reference};
use crate::names::{ChunkHash, ContentRef, UploadId};
use crate::store::parse_name;
use crate::{ContentService, ContentState};
use aerodb_api_http::error::{Code, Problem};

/// The pause between two rounds: a list of a million chunks takes a thousand requests.
const PAUSE: Duration = Duration::from_secs(3_600);
/// How long content is kept that nothing refers to: another node may be sending it to a reader.
const KEPT: Duration = Duration::from_secs(3_500);
/// Chunks that are looked at together.
const TOGETHER: usize = 1_000;
/// Uploads that are remembered until they are removed. Others wait for a later round.
const UNWANTED_MAX: usize = 500_000;
/// Stores that are looked at: more than there can be.
const STORES_MAX: usize = 1_000;

/// Uploads of which something is not referred to, and since when that is known. True: nothing of
/// the upload is.
type UnreferencedUploads = HashMap<(UploadId, bool), Instant>;

/// Works until it is dropped.
pub(crate) async fn run(shared: Arc<ContentState>) {
    let mut unwanted = UnreferencedUploads::new();
    loop {
        sleep(PAUSE).await;
        // A copy of another cluster changes nothing at other services.
        if !shared.handle.is_leader() || shared.handle.are_side_effects_suspended() {
            unwanted.clear();
            continue;
        }
        if let Err(problem) = round(&shared, &mut unwanted, KEPT).await {
            tracing::warn!(
                code = problem.code().name(),
                detail = problem.detail(),
                "object store garbage collection failed"
            );
        }
    }
}

/// Looks at all stores once, and says how many chunks are left in those that are in use.
async fn round(
    shared: &Arc<ContentState>,
    unwanted: &mut UnreferencedUploads,
    kept: Duration,
) -> Result<usize, Problem> {
    let (mut left, mut still, mut failed) = (0, UnreferencedUploads::new(), None);
    for store in stores(shared, &OBJECT_STORES).await? {
        match tidy(shared, &store, (&*unwanted, &mut still), kept).await {
            Ok(more) => left += more,
            // The other stores have theirs.
            Err(problem) => failed = Some(problem),
        }
    }
    for store in stores(shared, &FORMER_STORES).await? {
        if let Err(problem) = empty(shared, &store).await {
            failed = Some(problem);
        }
    }
    *unwanted = still;
    failed.map_or(Ok(left), Err)
}

async fn stores(
    shared: &Arc<ContentState>,
    collection: &SystemCollection,
) -> Result<Vec<RemoteStore>, Problem> {
    let name = collection.name;
    let reading = blocking(shared, move |_, view| {
        let Some(stores) = view.system_collection(name) else { return Ok(Vec::new()) };
        let page = view.list(&stores, &ListQuery::of(STORES_MAX), &|| false)?;
        Ok(page.items.iter().filter_map(|item| serde_json::from_slice(item).ok()).collect())
    });
    reading.await
}

async fn tidy(
    shared: &Arc<ContentState>,
    store: &RemoteStore,
    (unwanted, still): (&UnreferencedUploads, &mut UnreferencedUploads),
    kept: Duration,
) -> Result<usize, Problem> {
    let client = StoreClient::open(&store.settings)?;
    let folder = client.folder(&store.key(), &shared.handle.cluster_id());
    let mut left = 0;
    let mut listed = client.store.list(Some(&folder)).chunks(TOGETHER);
    while let Some(page) = listed.next().await {
        let page = page
            .into_iter()
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| unavailable(&store.id, &error))?;
        let chunks: Vec<(UploadId, ChunkHash, Path)> =
            page.into_iter().filter_map(|found| named(found.location)).collect();
        let uploads: BTreeSet<UploadId> = chunks.iter().map(|(upload, ..)| *upload).collect();
        let referring = blocking(shared, move |shared, view| {
            let with_reference = |upload| Ok((upload, reference(shared, view, upload)?));
            uploads.into_iter().map(with_reference).collect::<Result<Vec<_>, _>>()
        });
        // The chunks that are wanted; `None`: all of them.
        let mut wanted: HashMap<UploadId, Option<HashSet<ChunkHash>>> = HashMap::new();
        for (upload, reference) in referring.await? {
            let hashes = match reference {
                UploadReference::Unknown => None,
                UploadReference::None => Some(HashSet::new()),
                // Without the list the upload's chunks are unknown, so all are kept.
                UploadReference::To(content) => hashes(shared, &content).await.ok(),
            };
            wanted.insert(upload, hashes);
        }
        let mut removed = Vec::new();
        for (upload, hash, path) in chunks {
            let Some(Some(hashes)) = wanted.get(&upload).filter(|hashes| !is_wanted(hashes, &hash))
            else {
                left += 1;
                continue;
            };
            let key = (upload, hashes.is_empty());
            let since = unwanted.get(&key).copied().unwrap_or_else(Instant::now);
            if since.elapsed() >= kept {
                removed.push(path);
                continue;
            }
            left += 1;
            if still.len() < UNWANTED_MAX {
                still.insert(key, since);
            }
        }
        remove(&client, &store.id, removed).await;
    }
    Ok(left)
}

fn is_wanted(hashes: &Option<HashSet<ChunkHash>>, hash: &ChunkHash) -> bool {
    hashes.as_ref().is_none_or(|hashes| hashes.contains(hash))
}

/// The hashes of all chunks of `content`, and of its list.
async fn hashes(
    shared: &Arc<ContentState>,
    content: &ContentRef,
) -> Result<HashSet<ChunkHash>, Problem> {
    let chunks = shared.chunks(content).await?;
    let list = content.chunk_list.iter().flat_map(|list| list.as_slice());
    Ok(chunks.as_slice().iter().chain(list).map(|chunk| chunk.hash).collect())
}

fn named(path: Path) -> Option<(UploadId, ChunkHash, Path)> {
    let (upload, hash) = parse_name(path.filename()?)?;
    Some((upload, hash, path))
}

/// Removes files, and says how many are still there. One that cannot be removed keeps no other.
async fn remove(client: &StoreClient, name: &str, paths: Vec<Path>) -> usize {
    let mut removing = client.store.delete_stream(stream::iter(paths).map(Ok).boxed());
    let mut failed = 0;
    while let Some(removed) = removing.next().await {
        match removed {
            // A file that is already gone counts as removed.
            Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
            Err(error) => {
                failed += 1;
                tracing::warn!(
                    store = name,
                    cause = cause(&error),
                    "failed to delete a file from an object store"
                );
            }
        }
    }
    failed
}

/// Removes what this cluster has left in a deleted store, and then forgets the store.
async fn empty(shared: &Arc<ContentState>, store: &RemoteStore) -> Result<(), Problem> {
    // The document's id is the key.
    let (client, key) = (StoreClient::open(&store.settings)?, &store.id);
    let (mut left, mut listed) = (
        0,
        client.store.list(Some(&client.folder(key, &shared.handle.cluster_id()))).chunks(TOGETHER),
    );
    while let Some(page) = listed.next().await {
        let page = page
            .into_iter()
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| unavailable(key, &error))?;
        left += remove(&client, key, page.into_iter().map(|found| found.location).collect()).await;
    }
    if left > 0 {
        return Err(Problem::new(
            Code::StoreUnavailable,
            format!("failed to delete {left} files from object store {key}"),
        ));
    }
    let root = client.root(key);
    let rest = client.store.list(Some(&root)).take(2).collect::<Vec<_>>().await;
    // Another cluster, from which this one was restored, may use it.
    if let [Ok(last)] = &rest[..]
        && last.location == root.clone().join(MARKER)
    {
        remove(&client, key, vec![last.location.clone()]).await;
    }
    let write = SystemWrite::new().delete(&FORMER_STORES, key)?;
    match ContentService(shared.clone()).decide(write).await {
        Err(problem) if problem.code() != Code::NotFound => Err(problem),
        _ => Ok(()),
    }
}

impl ContentService {
    /// Removes what is left in a deleted store. Where that fails, the leader does it later.
    pub async fn empty_former_store(&self, key: &str) {
        if self.0.handle.are_side_effects_suspended() {
            return;
        }
        let emptying = async {
            let former =
                stores(&self.0, &FORMER_STORES).await?.into_iter().find(|store| store.id == key);
            match former {
                Some(store) => empty(&self.0, &store).await,
                None => Ok(()),
            }
        };
        if let Err(problem) = emptying.await {
            tracing::warn!(
                store = key,
                detail = problem.detail(),
                "a deleted object store is not empty yet"
            );
        }
    }

    /// Removes at once what nothing refers to, and returns how many chunks are left in all stores.
    /// For tests, which cannot wait for the next round.
    ///
    /// # Errors
    /// When a store or the replicated state cannot be read.
    pub async fn tidy_stores_now(&self) -> Result<usize, Problem> {
        round(&self.0, &mut UnreferencedUploads::new(), Duration::ZERO).await
    }
}
