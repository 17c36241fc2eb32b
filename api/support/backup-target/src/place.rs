//! The objects of a target.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aerodb_api_blobs::store_error_text;
use bytes::Bytes;
use futures::{StreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};

use crate::error::{Error, Result};
use crate::manifest;
use crate::settings::TargetSettings;
use crate::upload::StoreUploader;

/// The folder of all clusters.
const FOLDER: &str = "aerodb-backups";
/// By this object all nodes see that they have the same target.
const PLACE: &str = "place";
/// Room that backups leave on the disk of a folder, bytes, and on a small disk this part of it. It
/// may be the disk of a node, which stops when that is full.
const ROOM_BYTES: u64 = 1 << 30;
const ROOM_PART: u64 = 10;

/// How long an operation may take: an unreachable network file system never responds. Transfers to
/// and from an object store have their own limits.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(600);

/// A target that was opened.
#[derive(Clone)]
pub struct BackupTarget {
    store: Arc<dyn ObjectStore>,
    root: String,
    /// The folder, if it is one.
    folder: Option<PathBuf>,
    /// Writes the objects, if the target is an object store.
    uploader: Option<Arc<StoreUploader>>,
}

/// An object of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// Its path within the cluster's folder.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// When it was written, milliseconds since the epoch.
    pub written_ms: u64,
}

impl BackupTarget {
    /// Opens a target. A folder must be there; a look at it may block.
    ///
    /// # Errors
    /// When the settings cannot be used.
    pub fn open(settings: &TargetSettings) -> Result<Self> {
        match settings {
            TargetSettings::Folder(path) => {
                let wrong = |why: String| {
                    Error::Settings(format!(
                        "cannot use backup destination {}: {why}",
                        path.display()
                    ))
                };
                if !path.is_dir() {
                    return Err(wrong("the directory does not exist".to_owned()));
                }
                let store = LocalFileSystem::new_with_prefix(path)
                    .map_err(|error| wrong(store_error_text(&error)))?;
                let (store, folder) = (Arc::new(store.with_fsync(true)), Some(path.clone()));
                Ok(Self { store, root: FOLDER.to_owned(), folder, uploader: None })
            }
            TargetSettings::Store(settings) => {
                let store = settings
                    .open()
                    .map_err(|problem| Error::Settings(problem.detail().to_owned()))?;
                let root = format!("{}/{FOLDER}", settings.prefix());
                let uploader = Some(Arc::new(StoreUploader::new(settings.clone())));
                Ok(Self { store, root, folder: None, uploader })
            }
        }
    }

    /// Makes the folder of a target if that alone is missing: without its parent, a disk may not
    /// be mounted.
    ///
    /// # Errors
    /// When the folder cannot be made.
    pub async fn create_folder(settings: &TargetSettings) -> Result<()> {
        let TargetSettings::Folder(path) = settings else { return Ok(()) };
        let path = path.clone();
        let make = move || match path.is_dir() {
            true => Ok(()),
            false => std::fs::create_dir(&path).or_else(|error| match path.is_dir() {
                // Another node has made it.
                true => Ok(()),
                false => Err(Error::Settings(format!(
                    "cannot create backup directory {}: {error}",
                    path.display()
                ))),
            }),
        };
        blocking(make).await?
    }

    /// Opens a target that may not answer.
    ///
    /// # Errors
    /// As [`BackupTarget::open`], and when that takes too long.
    pub async fn open_in_time(settings: TargetSettings) -> Result<Self> {
        blocking(move || Self::open(&settings)).await?
    }

    /// The ids of the clusters that have a folder here.
    ///
    /// # Errors
    /// When the target does not answer.
    pub async fn clusters(&self) -> Result<Vec<String>> {
        folders(&*self.store, &self.root).await
    }

    /// What the cluster `id` has here.
    pub fn place(&self, id: &str) -> BackupPlace {
        let root = format!("{}/{id}", self.root);
        let (folder, uploader) = (self.folder.clone(), self.uploader.clone());
        BackupPlace { store: self.store.clone(), root, folder, uploader }
    }
}

/// The folder of one cluster in a target. Cheap to clone.
#[derive(Clone)]
pub struct BackupPlace {
    store: Arc<dyn ObjectStore>,
    root: String,
    folder: Option<PathBuf>,
    uploader: Option<Arc<StoreUploader>>,
}

impl BackupPlace {
    /// Marks the place with `word`, by which other nodes know it again.
    ///
    /// # Errors
    /// When the target refuses to be written to.
    pub async fn mark(&self, word: &str) -> Result<()> {
        if let Some(folder) = self.folder.clone() {
            // Backups hold secrets: only the node's user may look into them.
            let shown = folder.display().to_string();
            let make = move || DirBuilder::new().mode(0o700).create(folder.join(FOLDER));
            if let Err(error) = blocking(make).await?
                && error.kind() != ErrorKind::AlreadyExists
            {
                return Err(Error::Target(format!("cannot write to {shown}: {error}")));
            }
        }
        self.put(PLACE, word.as_bytes().to_vec()).await
    }

    /// The word that the place is marked with; `new` if it had none. It keeps its word for good, so
    /// that a schedule which is refused afterwards does not end the one in force.
    ///
    /// # Errors
    /// When the target does not answer, or refuses to be written to.
    pub async fn marked(&self, new: String) -> Result<String> {
        let word = match self.get(PLACE).await {
            Ok(found) => std::str::from_utf8(&found).ok().map(str::to_owned),
            Err(Error::Missing(_)) => None,
            Err(error) => return Err(error),
        };
        let word = word.filter(|word| !word.is_empty()).unwrap_or(new);
        self.mark(&word).await?;
        Ok(word)
    }

    /// Checks that the place is the one that was marked with `word`.
    ///
    /// # Errors
    /// When it is another one, or does not answer.
    pub async fn check_mark(&self, word: &str) -> Result<()> {
        match self.get(PLACE).await {
            Ok(found) if found == word.as_bytes() => Ok(()),
            Err(Error::Missing(_)) => Err(Error::Settings(format!(
                "the marker object {} is missing from the backup destination: a lifecycle rule \
                 deleted it, the destination is not mounted, or this node sees a different one. \
                 Remove the cause, then run `aerodb backup schedule --to` again",
                self.path(PLACE)
            ))),
            Ok(_) => Err(Error::Settings(
                "this node sees a different backup destination than the one that was configured; \
                 all nodes must have access to the same destination"
                    .to_owned(),
            )),
            Err(error) => Err(error),
        }
    }

    /// Checks that objects can be listed and deleted, as retention requires. `token` makes the name
    /// of the test object unique.
    ///
    /// # Errors
    /// When the target rejects or ignores one of these operations.
    pub async fn check_listing_and_deletion(&self, token: &str) -> Result<()> {
        let name = format!("{}/check-{token}", manifest::FOLDER);
        self.put(&name, b"AeroDB tests this backup destination.".to_vec()).await?;
        let listed = self.list(manifest::FOLDER).await;
        let deleted = self.delete(vec![name.clone()]).await;
        let unusable = |action: &str, why: String| {
            Error::Settings(format!(
                "cannot {action} objects in the backup destination, which is required to remove \
                 expired backups: {why}"
            ))
        };
        let listed = listed.map_err(|error| unusable("list", error.to_string()))?;
        if listed.iter().all(|object| object.name != name) {
            return Err(unusable("list", "a test object is missing from the listing".to_owned()));
        }
        deleted.map_err(|error| unusable("delete", error.to_string()))?;
        if self.find(&name).await?.is_some() {
            return Err(unusable("delete", "a deleted test object still exists".to_owned()));
        }
        Ok(())
    }

    /// Writes an object; once this returns it is there as a whole.
    ///
    /// # Errors
    /// When the target is full or does not answer.
    pub async fn put(&self, name: &str, object: Vec<u8>) -> Result<()> {
        if let Some(folder) = self.folder.clone() {
            let bytes = object.len() as u64;
            blocking(move || check_room(&folder, bytes)).await??;
        }
        let path = self.path(name);
        if let Some(uploader) = &self.uploader {
            return uploader.put(&path, object).await;
        }
        let written = in_time(self.store.put(&path, object.into())).await?;
        written.map_err(|error| match &self.folder {
            Some(folder) => {
                let why = store_error_text(&error);
                Error::Target(format!("cannot write to {}: {why}", folder.display()))
            }
            None => unanswered(error),
        })?;
        Ok(())
    }

    /// Reads an object.
    ///
    /// # Errors
    /// When it is missing, or the target does not answer.
    pub async fn get(&self, name: &str) -> Result<Bytes> {
        let reading = async { self.store.get(&self.path(name)).await?.bytes().await };
        // The client of an object store times out on silence, so a slow download can take longer.
        let read = if self.folder.is_some() { in_time(reading).await? } else { reading.await };
        read.map_err(|error| match error {
            object_store::Error::NotFound { .. } => Error::Missing(name.to_owned()),
            error => unanswered(error),
        })
    }

    /// What is known of an object without reading it; `None`: there is none.
    ///
    /// # Errors
    /// When the target does not answer.
    pub async fn find(&self, name: &str) -> Result<Option<StoredObject>> {
        match in_time(self.store.head(&self.path(name))).await? {
            Ok(found) => Ok(self.describe(found)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(unanswered(error)),
        }
    }

    /// All objects in `folder`, by name.
    ///
    /// # Errors
    /// When the target does not answer.
    pub async fn list(&self, folder: &str) -> Result<Vec<StoredObject>> {
        let mut objects = Vec::new();
        self.visit(folder, |object| objects.push(object)).await?;
        objects.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(objects)
    }

    /// Hands all objects in `folder` to `take`, in any order: there may be millions.
    ///
    /// # Errors
    /// When the target does not answer.
    pub async fn visit(&self, folder: &str, mut take: impl FnMut(StoredObject)) -> Result<()> {
        let mut found = self.store.list(Some(&self.path(folder)));
        while let Some(object) = in_time(found.next()).await? {
            if let Some(object) = self.describe(object.map_err(unanswered)?) {
                take(object);
            }
        }
        Ok(())
    }

    /// Folders at the top of the cluster's own.
    ///
    /// # Errors
    /// When the target does not answer.
    pub async fn folders(&self) -> Result<Vec<String>> {
        folders(&*self.store, &self.root).await
    }

    /// Deletes objects. Those that are gone already are no error.
    ///
    /// # Errors
    /// When the target does not answer, or refuses.
    pub async fn delete(&self, names: Vec<String>) -> Result<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut deleting = self.store.delete_stream(stream::iter(paths).boxed());
        while let Some(deleted) = in_time(deleting.next()).await? {
            match deleted {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(unanswered(error)),
            }
        }
        Ok(())
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.root))
    }

    fn describe(&self, object: ObjectMeta) -> Option<StoredObject> {
        let root = Path::from(self.root.as_str()).to_string();
        let name = object.location.to_string().strip_prefix(&root)?.strip_prefix('/')?.to_owned();
        let written_ms = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
        Some(StoredObject { name, bytes: object.size, written_ms })
    }
}

/// The names of the folders directly in `root`.
async fn folders(store: &dyn ObjectStore, root: &str) -> Result<Vec<String>> {
    let root = Path::from(root);
    let listed = in_time(store.list_with_delimiter(Some(&root))).await?.map_err(unanswered)?;
    let names = listed.common_prefixes.iter().filter_map(|folder| folder.filename());
    Ok(names.map(str::to_owned).collect())
}

/// What comes of `work`, unless it takes too long.
async fn in_time<T>(work: impl Future<Output = T>) -> Result<T> {
    let done = tokio::time::timeout(ANSWER_TIME_MAX, work).await;
    done.map_err(|_| Error::Target("the request timed out".to_owned()))
}

/// Does what waits for a disk, which may be another machine's, where that holds up no one.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = in_time(tokio::task::spawn_blocking(work)).await?;
    done.map_err(|error| Error::Node(error.to_string()))
}

/// Refuses what would fill the disk of `folder`.
fn check_room(folder: &std::path::Path, bytes: u64) -> Result<()> {
    // A disk that does not say how much room it has is tried.
    let Ok(disk) = rustix::fs::statvfs(folder) else { return Ok(()) };
    let kept = ROOM_BYTES.min(disk.f_blocks * disk.f_frsize / ROOM_PART);
    let free = disk.f_bavail * disk.f_frsize;
    match free >= kept + bytes {
        true => Ok(()),
        false => Err(Error::Full { free_mib: free >> 20 }),
    }
}

fn unanswered(error: object_store::Error) -> Error {
    Error::Target(store_error_text(&error))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn target_that_does_not_answer_is_given_up() {
        let late = ANSWER_TIME_MAX * 2;
        let config = ThrottleConfig {
            wait_delete_per_call: late,
            wait_list_per_call: late,
            wait_list_with_delimiter_per_call: late,
            ..ThrottleConfig::default()
        };
        let store = Arc::new(ThrottledStore::new(InMemory::new(), config));
        let place = BackupPlace { store, root: FOLDER.to_owned(), folder: None, uploader: None };
        assert!(place.list("log").await.is_err());
        assert!(place.folders().await.is_err());
        assert!(place.delete(vec!["object".to_owned()]).await.is_err());
    }
}
