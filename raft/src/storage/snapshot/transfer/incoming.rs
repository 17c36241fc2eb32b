//! Receives snapshots, one transfer at a time, into a directory that may be deleted at any time.
//!
//! The sender *offers* a manifest, and learns how much of each file is already here. It then sends
//! the missing chunks. Finally, the files are verified, synced and handed over for installation.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aerodb_engine::planted;
use aerodb_proto as proto;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::base::types::{Vote, no_leader_vote};
use crate::storage::snapshot::{Snapshot, SnapshotDir, SnapshotVerifier, manifest};

use super::{CHUNK_BYTES_MAX, SpaceCheck, SpaceShortage, TransferProgress};

/// Why an offer, chunk or snapshot was rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotReceiveError {
    /// The sender's request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The transfer was replaced by another, or the node has restarted: offer again.
    #[error("unknown or expired snapshot transfer {0}")]
    Superseded(String),
    /// A snapshot is being installed.
    #[error("cannot accept the snapshot because another snapshot is being installed")]
    Busy,
    /// A chunk is out of order or was corrupted in transit: offer again.
    #[error("{0}")]
    Broken(String),
    /// A file does not match the manifest and was deleted: offer again.
    #[error("the received file {0} is corrupt and was deleted")]
    Damaged(String),
    /// The snapshot does not fit on this node's disk.
    #[error(transparent)]
    NoSpace(#[from] SpaceShortage),
    /// This node's disk failed.
    #[error("the snapshot cannot be stored: {0}")]
    Io(#[from] io::Error),
}

impl From<manifest::InvalidManifest> for SnapshotReceiveError {
    fn from(error: manifest::InvalidManifest) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<SnapshotReceiveError> for Status {
    fn from(refused: SnapshotReceiveError) -> Self {
        let message = refused.to_string();
        match refused {
            SnapshotReceiveError::Invalid(_) => Status::invalid_argument(message),
            SnapshotReceiveError::Superseded(_) | SnapshotReceiveError::Broken(_) => {
                Status::aborted(message)
            }
            SnapshotReceiveError::Damaged(_) => Status::data_loss(message),
            SnapshotReceiveError::Busy => Status::unavailable(message),
            SnapshotReceiveError::NoSpace(_) => Status::resource_exhausted(message),
            SnapshotReceiveError::Io(_) => {
                tracing::error!(error = %message, "cannot receive a snapshot");
                Status::unavailable(message)
            }
        }
    }
}

/// The response to an offer, which tells the sender where to resume.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct AcceptedOffer {
    /// Names the transfer.
    pub(crate) transfer: String,
    /// The number of bytes already received of each file.
    pub(crate) have_bytes: Vec<u64>,
}

/// A snapshot that is complete, verified and durable.
#[derive(Debug)]
pub(crate) struct ReceivedSnapshot {
    /// The vote of the leader that sent it.
    pub(crate) vote: Vote,
    /// It is stored under `incoming/`, and installation must move it out.
    pub(crate) snapshot: Snapshot,
}

/// Receives snapshots, one at a time.
pub(crate) struct SnapshotReceiver {
    store: Arc<Mutex<TransferDir>>,
    /// The progress of the current transfer.
    progress: Arc<Mutex<Option<Arc<TransferProgress>>>>,
    spawner: Arc<dyn Spawner>,
    verifier: Option<SnapshotVerifier>,
    space: Option<SpaceCheck>,
}

impl SnapshotReceiver {
    /// Receives into `root` (`<data>/snapshots/incoming`). Files of an earlier run are kept if the
    /// transfer can be resumed.
    pub(crate) async fn open(root: PathBuf, spawner: Arc<dyn Spawner>) -> io::Result<Self> {
        let store = run_blocking(spawner.as_ref(), move || TransferDir::open(root)).await?;
        Ok(Self {
            store: Arc::new(Mutex::new(store)),
            progress: Arc::default(),
            spawner,
            verifier: None,
            space: None,
        })
    }

    /// Verifies the block checksums of each snapshot before it is installed. The manifest's
    /// checksums only prove that the files arrived as the sender had them.
    pub(crate) fn with_verifier(self, verifier: SnapshotVerifier) -> Self {
        Self { verifier: Some(verifier), ..self }
    }

    /// Refuses the snapshots that do not fit on the disk.
    pub(crate) fn with_space_check(self, space: SpaceCheck) -> Self {
        Self { space: Some(space), ..self }
    }

    /// The results of the space check, if there is one.
    pub(crate) fn watch_shortage(&self) -> Option<watch::Receiver<Option<SpaceShortage>>> {
        self.space.as_ref().map(SpaceCheck::watch_shortage)
    }

    /// Accepts an offered snapshot, abandoning any transfer of a different one.
    pub(crate) async fn offer(
        &self,
        vote: Vote,
        manifest: proto::SnapshotManifest,
    ) -> Result<AcceptedOffer, SnapshotReceiveError> {
        let progress = self.progress.clone();
        let space = self.space.clone();
        self.with_store(move |store| {
            let offered = store.offer(vote, &manifest)?;
            let total: u64 = manifest.files.iter().map(|file| file.size_bytes).sum();
            let done: u64 = offered.have_bytes.iter().sum();
            let next_index = manifest.last_log_id.map_or(0, |id| id.index.saturating_add(1));
            if let Some(space) = space
                && let Err(shortage) = space.check(&store.root, next_index, total - done)
            {
                store.current = None;
                *progress.lock() = None;
                return Err(shortage.into());
            }
            *progress.lock() = Some(Arc::new(TransferProgress::new(total, done)));
            Ok(offered)
        })
        .await
    }

    /// Writes one chunk.
    pub(crate) async fn write(
        &self,
        chunk: proto::SnapshotChunk,
    ) -> Result<(), SnapshotReceiveError> {
        let bytes = chunk.data.len() as u64;
        self.with_store(move |store| store.write(&chunk)).await?;
        if let Some(progress) = &*self.progress.lock() {
            progress.add(bytes);
        }
        Ok(())
    }

    /// Verifies the completed transfer and makes it durable. Nothing else is received until
    /// [`Self::installed`].
    pub(crate) async fn finish(
        &self,
        transfer: &str,
    ) -> Result<ReceivedSnapshot, SnapshotReceiveError> {
        let (transfer, verifier) = (transfer.to_owned(), self.verifier.clone());
        self.with_store(move |store| {
            let received = store.finish(&transfer)?;
            let snapshot = &received.snapshot.snapshot;
            if let Some(Err(error)) = verifier.map(|verifier| verifier.verify(snapshot)) {
                // End the transfer and delete its files, so that the next offer starts over.
                store.installed(&transfer, true)?;
                return Err(error.into());
            }
            Ok(received)
        })
        .await
    }

    /// Ends the transfer after its installation. If that succeeded (`done`), deletes its remaining
    /// files.
    pub(crate) async fn installed(&self, transfer: &str, done: bool) {
        let transfer = transfer.to_owned();
        let progress = self.progress.clone();
        let cleaned = self.with_store(move |store| {
            *progress.lock() = None;
            store.installed(&transfer, done)
        });
        if let Err(error) = cleaned.await {
            tracing::warn!(%error, "cannot clean up a received snapshot");
        }
    }

    /// Deletes a partly received snapshot whose entries this node has applied by now. Its sender
    /// has failed, and the next leader still had the log.
    pub(crate) async fn remove_outdated(&self, applied: u64) {
        if !self.store.try_lock().is_some_and(|store| store.is_outdated(applied)) {
            return;
        }
        let progress = self.progress.clone();
        let removed = self.with_store(move |store| {
            if store.is_outdated(applied) {
                *progress.lock() = None;
                store.clear()?;
            }
            Ok(())
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "cannot delete a partly received snapshot");
        }
    }

    /// The received and total bytes of the current transfer.
    pub(crate) fn progress(&self) -> Option<(u64, u64)> {
        self.progress.lock().as_ref().map(|progress| progress.bytes())
    }

    /// Runs `work` on a blocking thread. It holds the store's lock until it finishes, even if the
    /// caller is cancelled.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut TransferDir) -> Result<T, SnapshotReceiveError> + Send + 'static,
    ) -> Result<T, SnapshotReceiveError> {
        let store = self.store.clone();
        run_blocking(self.spawner.as_ref(), move || work(&mut store.lock())).await
    }
}

/// The incoming directory and its current transfer. Its methods block.
struct TransferDir {
    root: PathBuf,
    /// The number of accepted offers, which makes transfer names unique.
    offers: u64,
    current: Option<IncomingTransfer>,
    /// The last log index of the snapshot whose files are here. They outlast a restart.
    stored_index: Option<u64>,
}

/// The transfer in progress.
struct IncomingTransfer {
    name: String,
    vote: Vote,
    manifest: proto::SnapshotManifest,
    dir: PathBuf,
    files: Vec<PartialFile>,
    /// The file that was written to last.
    open: Option<(usize, File)>,
    /// The snapshot is being installed, and must not be modified until that finishes.
    installing: bool,
}

/// Received part of one file.
struct PartialFile {
    bytes: u64,
    /// The running checksum of these bytes. `None` after a resumed transfer, in which case the file
    /// is read back to verify it.
    crc: Option<u32>,
}

impl TransferDir {
    fn open(root: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&root)?;
        // Names start with the log index, so the last resumable directory is the newest.
        let mut directories = list_entries(&root)?;
        directories.sort();
        let resumable = |path: &PathBuf| {
            manifest::read(path)
                .is_ok_and(|found| path.file_name().is_some_and(|f| *f == *manifest::name(&found)))
        };
        let kept = directories.iter().rev().find(|path| resumable(path)).cloned();
        for path in directories.iter().filter(|path| Some(*path) != kept.as_ref()) {
            remove(path)?;
        }
        let stored = kept.and_then(|path| manifest::read(&path).ok()?.last_log_id);
        Ok(Self { root, offers: 0, current: None, stored_index: stored.map(|id| id.index) })
    }

    fn is_outdated(&self, applied: u64) -> bool {
        self.stored_index.is_some_and(|index| index <= applied)
            && !self.current.as_ref().is_some_and(|transfer| transfer.installing)
    }

    fn clear(&mut self) -> io::Result<()> {
        self.current = None;
        self.stored_index = None;
        list_entries(&self.root)?.iter().try_for_each(|path| remove(path))
    }

    fn offer(
        &mut self,
        vote: Vote,
        offered: &proto::SnapshotManifest,
    ) -> Result<AcceptedOffer, SnapshotReceiveError> {
        manifest::check(offered)?;
        manifest::meta(offered)?;
        let last_term = offered.last_log_id.map_or(0, |id| id.term);
        // Only a leader may send a snapshot, unless this node asked for one to repair its state.
        // The sender then uses `no_leader_vote`.
        if vote != no_leader_vote() && (!vote.committed || last_term > vote.leader_id.term) {
            return Err(SnapshotReceiveError::Invalid(
                "the sender is not an elected leader, or the snapshot is newer than its term"
                    .to_owned(),
            ));
        }
        match self.current.take() {
            Some(running) if running.installing => {
                self.current = Some(running);
                return Err(SnapshotReceiveError::Busy);
            }
            // The old sender's next chunk is rejected. The data that it wrote is resumed below.
            _ => {}
        }
        let name = manifest::name(offered);
        fs::create_dir_all(&self.root)?;
        let dir = self.root.join(&name);
        for other in list_entries(&self.root)?.iter().filter(|path| **path != dir) {
            remove(other)?;
        }
        self.stored_index = offered.last_log_id.map(|id| id.index);
        let files = match manifest::read(&dir) {
            Ok(found) if found == *offered => resume(&dir, offered)?,
            _ => self.begin(&dir, offered)?,
        };
        self.offers += 1;
        let transfer = format!("{name}.{}", self.offers);
        let have_bytes = files.iter().map(|part| part.bytes).collect();
        self.current = Some(IncomingTransfer {
            name: transfer.clone(),
            vote,
            manifest: offered.clone(),
            dir,
            files,
            open: None,
            installing: false,
        });
        Ok(AcceptedOffer { transfer, have_bytes })
    }

    fn begin(&self, dir: &Path, offered: &proto::SnapshotManifest) -> io::Result<Vec<PartialFile>> {
        remove(dir)?;
        fs::create_dir(dir)?;
        manifest::write(dir, offered)?;
        manifest::sync_dir(&self.root)?;
        Ok(offered.files.iter().map(|_| PartialFile { bytes: 0, crc: Some(0) }).collect())
    }

    fn write(&mut self, chunk: &proto::SnapshotChunk) -> Result<(), SnapshotReceiveError> {
        let transfer = self.find_active_transfer(&chunk.transfer)?;
        // An empty chunk only identifies the transfer.
        if chunk.data.is_empty() {
            return Ok(());
        }
        transfer.check(chunk)?;
        let written = transfer.write(chunk);
        if written.is_err() {
            // The number of bytes written is unknown. The next offer reads it from disk.
            self.current = None;
        }
        Ok(written?)
    }

    fn finish(&mut self, name: &str) -> Result<ReceivedSnapshot, SnapshotReceiveError> {
        let transfer = self.find_active_transfer(name)?;
        let finished = transfer.finish();
        match finished {
            Ok(()) => {
                transfer.installing = true;
                let meta = manifest::meta(&transfer.manifest)?;
                let snapshot = SnapshotDir::new(transfer.dir.clone(), transfer.manifest.clone());
                Ok(ReceivedSnapshot { vote: transfer.vote, snapshot: Snapshot { meta, snapshot } })
            }
            Err(error) => {
                self.current = None;
                Err(error)
            }
        }
    }

    fn installed(&mut self, name: &str, done: bool) -> Result<(), SnapshotReceiveError> {
        if self.current.as_ref().is_some_and(|transfer| transfer.name == name) {
            let transfer = self.current.take();
            if let Some(transfer) = transfer.filter(|_| done) {
                self.stored_index = None;
                remove(&transfer.dir)?;
            }
        }
        Ok(())
    }

    fn find_active_transfer(
        &mut self,
        name: &str,
    ) -> Result<&mut IncomingTransfer, SnapshotReceiveError> {
        match &mut self.current {
            Some(transfer) if transfer.name == name && !transfer.installing => Ok(transfer),
            _ => Err(SnapshotReceiveError::Superseded(name.to_owned())),
        }
    }
}

impl IncomingTransfer {
    /// Checks that the chunk is the next one of its file and matches its checksum.
    fn check(&self, chunk: &proto::SnapshotChunk) -> Result<(), SnapshotReceiveError> {
        let index = chunk.file as usize;
        let (Some(file), Some(part)) = (self.manifest.files.get(index), self.files.get(index))
        else {
            return Err(SnapshotReceiveError::Invalid(format!(
                "a snapshot chunk refers to file index {index}, which is not in the manifest"
            )));
        };
        let length = chunk.data.len();
        if length > CHUNK_BYTES_MAX {
            return Err(SnapshotReceiveError::Invalid(format!(
                "a chunk has {length} bytes, but the limit is {CHUNK_BYTES_MAX}"
            )));
        }
        if chunk.offset != part.bytes {
            return Err(SnapshotReceiveError::Broken(format!(
                "a chunk of {} starts at offset {}, expected {}",
                file.name, chunk.offset, part.bytes
            )));
        }
        if length as u64 > file.size_bytes - part.bytes {
            return Err(SnapshotReceiveError::Invalid(format!(
                "a chunk extends beyond the end of {}",
                file.name
            )));
        }
        if crc32c::crc32c(&chunk.data) != chunk.crc32c && !planted!("checksum-ignored") {
            return Err(SnapshotReceiveError::Broken(format!(
                "a chunk of {} was corrupted in transit",
                file.name
            )));
        }
        Ok(())
    }

    fn write(&mut self, chunk: &proto::SnapshotChunk) -> io::Result<()> {
        let index = chunk.file as usize;
        let file = match &mut self.open {
            Some((open, file)) if *open == index => file,
            open => {
                let path = self.dir.join(&self.manifest.files[index].name);
                let file = OpenOptions::new().create(true).append(true).open(path)?;
                &mut open.insert((index, file)).1
            }
        };
        file.write_all(&chunk.data)?;
        let part = &mut self.files[index];
        part.bytes += chunk.data.len() as u64;
        part.crc = part.crc.map(|crc| crc32c::crc32c_append(crc, &chunk.data));
        if part.bytes == self.manifest.files[index].size_bytes {
            // Sync each file as it completes, so that `finish` need not wait for all at once.
            file.sync_data()?;
            self.open = None;
        }
        Ok(())
    }

    /// Verifies every file and makes all of it durable. Deletes what is damaged.
    fn finish(&mut self) -> Result<(), SnapshotReceiveError> {
        self.open = None;
        let mut damaged = None;
        for (file, part) in self.manifest.files.iter().zip(&self.files) {
            if part.bytes != file.size_bytes {
                return Err(SnapshotReceiveError::Broken(format!(
                    "received only {} of {} bytes of {}",
                    part.bytes, file.size_bytes, file.name
                )));
            }
            let path = self.dir.join(&file.name);
            if file.size_bytes == 0 {
                File::create(&path)?;
            }
            let found = match part.crc {
                Some(crc) => (fs::metadata(&path)?.len(), crc),
                None => manifest::checksum(&path)?,
            };
            if found == (file.size_bytes, file.crc32c) || planted!("checksum-ignored") {
                // Also covers data from an earlier run, which may have exited before syncing.
                File::open(&path)?.sync_all()?;
            } else {
                fs::remove_file(&path)?;
                damaged = Some(file.name.clone());
            }
        }
        if let Some(name) = damaged {
            return Err(SnapshotReceiveError::Damaged(name));
        }
        Ok(manifest::sync_dir(&self.dir)?)
    }
}

/// Finds the received part of each file. Deletes files that are too long or not in the manifest.
fn resume(dir: &Path, offered: &proto::SnapshotManifest) -> io::Result<Vec<PartialFile>> {
    let known: std::collections::BTreeSet<&str> =
        offered.files.iter().map(|file| file.name.as_str()).collect();
    for path in list_entries(dir)? {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if name != manifest::FILE_NAME && !known.contains(name) {
            remove(&path)?;
        }
    }
    let part = |file: &proto::SnapshotFile| {
        let path = dir.join(&file.name);
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_file() && found.len() <= file.size_bytes => {
                let bytes = found.len();
                Ok(PartialFile { bytes, crc: (bytes == 0).then_some(0) })
            }
            Ok(_) => remove(&path).map(|()| PartialFile { bytes: 0, crc: Some(0) }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(PartialFile { bytes: 0, crc: Some(0) })
            }
            Err(error) => Err(error),
        }
    };
    offered.files.iter().map(part).collect()
}

/// The paths of a directory's entries.
fn list_entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}

/// Removes a file, or a directory recursively, if it exists.
fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
