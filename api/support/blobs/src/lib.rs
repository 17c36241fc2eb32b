//! File content, stored as immutable chunks on every node. It is the only durable state outside of
//! documents (invariant A3). Documents contain the chunk hashes, so every byte is verified against
//! replicated state.
//!
//! ```ignore
//! let place = contents.place(None);                                 // on the nodes
//! let upload = contents.begin(json!({}), lifetime).await?;  // a document in `_uploads`
//! let mut writing = contents.write(upload, &place, bytes_max);      // chunks on a majority of the
//! disks writing.push(bytes).await?; let content = contents.seal(upload, &place,
//! writing.finish().await?).await?; let write = SystemWrite::new().put(&PICTURES, id, &json!({..,
//! ..content}))?; state.write_as_service(end_upload(write, upload)?, None).await?;  // from now on
//! it is referred to ```
//!
//! A collection that refers to content embeds a [`ContentRef`] in its documents
//! (`#[serde(flatten)]`) and has the index [`INDEX`]. Unreferenced content is deleted by
//! [`garbage_collection`]. Chunks can also be stored in external object stores ([`remote`]).

// This crate stands outside of what replicas decide: it reads the clock and draws ids.
#![allow(clippy::disallowed_methods)]

mod garbage_collection;
mod metrics;
mod names;
mod peers;
mod read;
mod remote;
mod scrub;
mod snapshot;
mod store;
mod write;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::rfc3339;
use aerodb_proto::{Outcome, outcome};
use aerodb_raft::{FileStatus, Handle, Messages};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, RwLock, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;
pub use metrics::Metrics;
pub use names::{CHUNK_BYTES_MAX, ChunkList, ContentLocation, ContentRef, UploadId};
pub use remote::{
    FORMER_STORES, OBJECT_STORES, ObjectStoreSettings, RemoteStore, cause as store_error_text,
    keep_stores_in_memory, store_name,
};
pub use snapshot::{ContentFile, ContentSnapshot};
use store::ChunkStore;
pub use write::next_part;

/// The index by which the documents are found that refer to an upload.
pub const INDEX: &str = r#"{"name":"content","fields":["content"]}"#;

/// Uploads that have begun and not ended. An abandoned one goes when its time is over, and its
/// content with it.
pub const UPLOADS: SystemCollection = SystemCollection {
    name: "_uploads",
    indexes: &[
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
        // To add up what counts against quotas.
        r#"{"name":"bucket","fields":["bucket_id","arriving_bytes"]}"#,
        r#"{"name":"owner","fields":["owner","arriving_bytes"]}"#,
    ],
    history_seconds: 0,
};

/// Memory that uploads take at once on this node, and downloads, in KiB.
const WRITING_KIB_MAX: usize = 256 << 10;
const READING_KIB_MAX: usize = 256 << 10;
/// How long a part of a file waits for memory.
const ROOM_TIME_MAX: Duration = Duration::from_secs(20);
/// How long a write may take.
const WRITE_TIME_MAX: Duration = Duration::from_secs(15);
/// For how long a node that has not answered is left out, if the others are enough.
const AWAY: Duration = Duration::from_secs(5);

/// The content of this node. Cheap to clone.
#[derive(Clone)]
pub struct ContentService(Arc<ContentState>);

struct ContentState {
    handle: Handle,
    messages: Messages,
    store: ChunkStore,
    metrics: Metrics,
    /// Memory for what uploads bring, and for what downloads take: KiB.
    writing: Arc<Semaphore>,
    reading: Arc<Semaphore>,
    /// Uploads whose content is being read here, and how often: it is not removed meanwhile.
    held: Mutex<HashMap<UploadId, usize>>,
    /// Lock held for writing by garbage collection, and for reading by a [`ContentSnapshot`], which
    /// needs all content.
    removal: Arc<RwLock<()>>,
    /// How long content is kept that nothing refers to: a download may have just found its
    /// document.
    unused_kept: Duration,
    /// Nodes that have not taken a chunk in time, and when that was.
    away: Mutex<HashMap<u64, Instant>>,
    /// Clients of object stores of other services.
    clients: remote::StoreClients,
}

impl ContentService {
    /// Starts to keep the content of this node, until `stopped`. Call it within the runtime that
    /// serves.
    pub fn start(
        handle: Handle,
        unused_kept: Duration,
        metrics: Metrics,
        stopped: &CancellationToken,
    ) -> Self {
        let shared = Arc::new(ContentState {
            messages: handle.messages(),
            store: ChunkStore::new(handle.data_dir().join("content")),
            metrics,
            writing: Arc::new(Semaphore::new(WRITING_KIB_MAX)),
            reading: Arc::new(Semaphore::new(READING_KIB_MAX)),
            held: Mutex::default(),
            removal: Arc::default(),
            unused_kept,
            away: Mutex::default(),
            clients: remote::StoreClients::default(),
            handle,
        });
        shared.note(FileStatus { fetching: true, missing: 0 });
        scrub::register(&shared);
        // Opened before anything can be asked of it.
        let inbox = peers::open(&shared.messages);
        let work = [
            tokio::spawn(
                stopped.clone().run_until_cancelled_owned(peers::serve(shared.clone(), inbox)),
            ),
            tokio::spawn(
                stopped.clone().run_until_cancelled_owned(garbage_collection::run(shared.clone())),
            ),
            tokio::spawn(stopped.clone().run_until_cancelled_owned(remote::run(shared.clone()))),
        ];
        drop(work);
        Self(shared)
    }

    /// Begins an upload: `document` is in `_uploads` until [`end_upload`], for
    /// `lifetime` at most.
    ///
    /// # Errors
    /// When it cannot be written.
    pub async fn begin(
        &self,
        mut document: Value,
        lifetime: Duration,
    ) -> Result<UploadId, Problem> {
        document["expires_at"] = self.expiry(lifetime).into();
        let id = uuid::Builder::from_random_bytes(rand::random()).into_uuid();
        let write = SystemWrite::new().insert(&UPLOADS, &id.simple().to_string(), &document)?;
        let outcome = self.decide(write).await?;
        Ok(UploadId { revision: outcome.revision, document: id })
    }

    /// The content that `chunks` of an upload make up, as a document refers to it.
    ///
    /// # Errors
    /// When the list of chunks is long, and cannot be stored.
    pub async fn seal(
        &self,
        upload: UploadId,
        place: &ContentLocation,
        chunks: ChunkList,
    ) -> Result<ContentRef, Problem> {
        if let Some(content) = ContentRef::listed(upload, place, &chunks) {
            return Ok(content);
        }
        let mut writing = self.write(upload, place, u64::MAX);
        writing.push(chunks.pack().into()).await?;
        let list = writing.finish().await?;
        Ok(ContentRef {
            upload,
            place: place.clone(),
            size: chunks.bytes(),
            chunks: None,
            chunk_list: Some(list),
        })
    }

    /// The chunks of sealed content.
    ///
    /// # Errors
    /// When no node that can be reached has the list.
    pub async fn chunks(&self, content: &ContentRef) -> Result<ChunkList, Problem> {
        self.0.chunks(content).await
    }

    /// When an upload ends that has `lifetime` left. Where the clock is behind, the time of the
    /// last write counts.
    pub fn expiry(&self, lifetime: Duration) -> String {
        let written_ms = self.0.handle.local_view().map_or(0, |view| view.time_ms());
        let now_ms = self.0.handle.cluster_clock().now_ms();
        rfc3339(now_ms.max(written_ms) + u64::try_from(lifetime.as_millis()).unwrap_or_default())
    }

    /// Gives up an upload. Its content goes a little later.
    pub async fn abandon(&self, upload: UploadId) -> Result<(), Problem> {
        match self.decide(end_upload(SystemWrite::new(), upload)?).await {
            Err(problem) if problem.code() == Code::NotFound => Ok(()),
            other => other.map(drop),
        }
    }

    /// Removes at once what nothing refers to, and returns how many parts are left.
    /// For tests, which cannot wait for the next round.
    ///
    /// # Errors
    /// When the replicated state or the disk cannot be read.
    pub async fn remove_now(&self) -> Result<usize, Problem> {
        garbage_collection::remove_unreferenced(&self.0, &mut HashMap::new(), Duration::ZERO)
            .await?;
        let chunks = |shard| self.0.store.list(shard).map(|chunks| chunks.len());
        ChunkStore::shards().map(chunks).sum::<Result<_, _>>().map_err(Problem::internal)
    }

    async fn decide(&self, write: SystemWrite) -> Result<Outcome, Problem> {
        let outcome = of_cluster(self.0.handle.write(write.command(None), WRITE_TIME_MAX)).await?;
        match outcome.result {
            Some(outcome::Result::Refusal(refusal)) => {
                Err(refusal_problem(refusal, outcome.revision))
            }
            _ => Ok(outcome),
        }
    }
}

/// `write`, which also ends the upload: to be decided with the document that refers to its content.
/// If the upload's time is over, neither is.
pub fn end_upload(write: SystemWrite, upload: UploadId) -> Result<SystemWrite, Problem> {
    let id = upload.document.simple().to_string();
    Ok(write.delete(&UPLOADS, &id)?)
}

impl ContentState {
    /// Reports the state of this node's content to `raft`, which decides on the cluster's members.
    fn note(&self, status: FileStatus) {
        self.metrics.missing.set(i64::try_from(status.missing).unwrap_or(i64::MAX));
        self.handle.note_files(status);
    }

    /// The system's collections that refer to content.
    fn holders(&self) -> Vec<String> {
        let catalog = self.handle.catalog();
        let holds = |collection: &&Arc<aerodb_proto::Collection>| {
            collection.dropped().is_none()
                && collection.indexes.iter().any(|index| index.name == "content")
        };
        let system = catalog.list_with(aerodb_engine::CollectionProperty::System);
        system.filter(holds).map(|collection| collection.name.clone()).collect()
    }

    /// `kib` of the memory that `all` share.
    async fn room(
        &self,
        all: &Arc<Semaphore>,
        kib: usize,
    ) -> Result<OwnedSemaphorePermit, Problem> {
        let kib = u32::try_from(kib).unwrap_or(u32::MAX);
        match timeout(ROOM_TIME_MAX, all.clone().acquire_many_owned(kib)).await {
            Ok(Ok(room)) => Ok(room),
            _ => Err(Problem::new(
                Code::Overloaded,
                "too many file transfers are in progress on this node; retry later",
            )),
        }
    }

    /// Notes that a node has not taken a chunk.
    fn note_away(&self, node: u64) {
        self.away.lock().insert(node, Instant::now());
    }

    /// The other members that are to store a chunk: all of them, unless those that answered lately
    /// are enough.
    fn reachable(&self, voters: &[u64]) -> BTreeSet<u64> {
        let others = self.messages.others();
        let mut away = self.away.lock();
        away.retain(|_, since| since.elapsed() < AWAY);
        let there: BTreeSet<u64> =
            others.iter().copied().filter(|node| !away.contains_key(node)).collect();
        let own = usize::from(voters.contains(&self.handle.node_id()));
        let votes = own + there.iter().filter(|node| voters.contains(node)).count();
        if votes > voters.len() / 2 { there } else { others.into_iter().collect() }
    }
}
