//! The content of this node for a backup: while it is read, nothing is removed.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::OwnedRwLockReadGuard;

use super::names::{ChunkHash, UploadId};
use super::store::{ChunkFile, ChunkStore};
use super::{ContentService, ContentState, garbage_collection, scrub};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// Keeps all content of this node on its disk for as long as this lives.
pub struct ContentSnapshot {
    shared: Arc<ContentState>,
    _unremoved: OwnedRwLockReadGuard<()>,
}

/// A file of content.
#[derive(Clone, Debug)]
pub struct ContentFile {
    /// Below the folder `content`.
    pub name: String,
    /// Where the file lies.
    pub path: PathBuf,
    /// The file's length.
    pub bytes: u64,
    upload: UploadId,
    hash: ChunkHash,
}

impl ContentFile {
    /// Reads the chunk and verifies its hash, so that no backup gets a corrupted copy. Blocks.
    ///
    /// # Errors
    /// Of the kind `InvalidData` if the chunk is corrupted.
    pub fn read_verified(&self) -> io::Result<Vec<u8>> {
        let content = std::fs::read(&self.path)?;
        if *blake3::hash(&content).as_bytes() == self.hash {
            return Ok(content);
        }
        let detail = format!("file chunk {} is corrupted; run `aerodb cluster scrub`", self.name);
        Err(io::Error::new(io::ErrorKind::InvalidData, detail))
    }
}

impl ContentService {
    /// From now on nothing is removed here.
    pub async fn freeze(&self) -> ContentSnapshot {
        ContentSnapshot {
            shared: self.0.clone(),
            _unremoved: self.0.removal.clone().read_owned().await,
        }
    }

    /// Reads a chunk for a backup. A corrupted one is first fetched from another node.
    ///
    /// # Errors
    /// If the chunk cannot be read, or is corrupted and cannot be repaired.
    pub async fn read_for_backup(&self, file: &ContentFile) -> io::Result<Vec<u8>> {
        let read = || {
            let file = file.clone();
            panics::spawn_blocking(move || file.read_verified())
        };
        match read().await? {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                // The second read reports a failed repair.
                drop(scrub::repair_chunk(&self.0, file.upload, file.hash).await);
                read().await?
            }
            result => result,
        }
    }

    /// The files that were written here from `since` on and are still there.
    ///
    /// # Errors
    /// When they cannot be listed.
    pub async fn written_since(&self, since: SystemTime) -> Result<Vec<ContentFile>, Problem> {
        let shared = self.0.clone();
        let listing = panics::spawn_blocking(move || -> io::Result<Vec<ContentFile>> {
            let mut files = Vec::new();
            for shard in ChunkStore::shards() {
                let written = shared.store.list_since(shard, since)?;
                files.extend(written.into_iter().filter_map(|entry| describe(shard, entry).ok()));
            }
            Ok(files)
        });
        listing.await.map_err(Problem::from_join_error)?.map_err(Problem::internal)
    }
}

impl ContentSnapshot {
    /// All content to which documents up to `revision` may refer. `complete`: what this node lacks
    /// is fetched first.
    ///
    /// # Errors
    /// When something is missing that was to be complete.
    pub async fn files(&self, revision: u64, complete: bool) -> Result<Vec<ContentFile>, Problem> {
        let mut fetching = Duration::ZERO;
        if complete && garbage_collection::repair(&self.shared, &mut fetching).await? > 0 {
            let detail = "this node is missing file chunks and cannot fetch them; use another node or retry later";
            return Err(Problem::new(Code::ContentUnavailable, detail));
        }
        let shared = self.shared.clone();
        let listing = panics::spawn_blocking(move || list(&shared.store, revision));
        listing.await.map_err(Problem::from_join_error)?.map_err(Problem::internal)
    }
}

fn list(store: &ChunkStore, revision: u64) -> io::Result<Vec<ContentFile>> {
    let mut files = Vec::new();
    for shard in ChunkStore::shards() {
        for entry in
            store.list(shard)?.into_iter().filter(|entry| entry.upload.revision <= revision)
        {
            files.push(describe(shard, entry)?);
        }
    }
    Ok(files)
}

fn describe(shard: u8, entry: ChunkFile) -> io::Result<ContentFile> {
    let file = entry.path.file_name().unwrap_or_default().to_string_lossy();
    let name = format!("{shard:02x}/{file}");
    let ChunkFile { upload, hash, path } = entry;
    Ok(ContentFile { name, bytes: path.metadata()?.len(), path, upload, hash })
}
