//! The content of this node for a backup: while it is read, nothing is removed.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::OwnedRwLockReadGuard;

use super::store::{ChunkFile, ChunkStore};
use super::{ContentService, ContentState, garbage_collection};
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
}

impl ContentService {
    /// From now on nothing is removed here.
    pub async fn freeze(&self) -> ContentSnapshot {
        ContentSnapshot {
            shared: self.0.clone(),
            _unremoved: self.0.removal.clone().read_owned().await,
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
    Ok(ContentFile { name, bytes: entry.path.metadata()?.len(), path: entry.path })
}
