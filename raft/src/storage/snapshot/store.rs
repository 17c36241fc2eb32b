//! Snapshots on disk. Each `snapshots/s-<name>/` is a checkpoint of the state with its manifest,
//! and the newest is the current one. A snapshot is made durable and then published by an atomic
//! rename.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aerodb_engine::Engine;
use aerodb_proto as proto;
use parking_lot::Mutex;

use super::{SnapshotDir, manifest};

const BUILDING: &str = "building";
const PREFIX: &str = "s-";

/// The snapshots of a node. Its methods block on the disk.
pub(crate) struct SnapshotStore {
    root: PathBuf,
    engine: Arc<Engine>,
    current: Mutex<Option<SnapshotDir>>,
    /// One snapshot is built or adopted at a time.
    changing: Mutex<()>,
}

impl SnapshotStore {
    /// Opens the directory `root`, and removes all but the newest complete snapshot.
    pub(crate) fn open(root: PathBuf, engine: Arc<Engine>) -> io::Result<Self> {
        fs::create_dir_all(&root)?;
        remove(&root.join(BUILDING))?;
        let current = Self::find_current(&root)?;
        for path in list_directories(&root)? {
            if current.as_ref().is_none_or(|current| current.path() != path) {
                remove(&path)?;
            }
        }
        Ok(Self { root, engine, current: Mutex::new(current), changing: Mutex::new(()) })
    }

    /// The newest snapshot in `root`. A damaged manifest is an error of the kind `InvalidData`,
    /// unless the snapshot has been replaced. Changes nothing.
    pub(crate) fn find_current(root: &Path) -> io::Result<Option<SnapshotDir>> {
        for path in list_directories(root)?.into_iter().rev() {
            match manifest::read(&path) {
                Ok(manifest) => return Ok(Some(SnapshotDir::new(path, manifest))),
                // Its removal was interrupted.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Deletes the snapshots in `root`, which no store has open. A partly received one stays.
    pub(crate) fn remove_all(root: &Path) -> io::Result<()> {
        for path in list_directories(root)? {
            remove(&path)?;
        }
        Ok(())
    }

    /// The newest snapshot.
    pub(crate) fn current(&self) -> Option<SnapshotDir> {
        self.current.lock().clone()
    }

    /// Builds a snapshot of the current state. On return, the snapshot is durable, and so is the
    /// live state up to it.
    pub(crate) fn build(&self) -> io::Result<SnapshotDir> {
        let _changing = self.changing.lock();
        let dir = self.root.join(BUILDING);
        remove(&dir)?;
        let contents = self.engine.checkpoint(&dir)?;
        remove_info_log_and_lock(&dir)?;
        let manifest = proto::SnapshotManifest {
            last_log_id: contents.meta.applied,
            membership: Some(contents.membership),
            files: manifest::scan(&dir, self.current().as_ref())?,
            revision: contents.meta.revision,
            cluster_id: contents.cluster_id,
        };
        manifest::write(&dir, &manifest)?;
        self.adopt_directory(&dir, manifest)
    }

    /// Moves a received snapshot into the store and makes it the current one.
    pub(crate) fn adopt(&self, snapshot: SnapshotDir) -> io::Result<SnapshotDir> {
        let _changing = self.changing.lock();
        if snapshot.path().parent() == Some(&self.root) {
            return Ok(snapshot);
        }
        self.adopt_directory(snapshot.path(), snapshot.manifest.clone())
    }

    fn adopt_directory(
        &self,
        dir: &Path,
        manifest: proto::SnapshotManifest,
    ) -> io::Result<SnapshotDir> {
        let path = self.root.join(format!("{PREFIX}{}", manifest::name(&manifest)));
        if let Some(same) = self.current().filter(|current| current.path() == path) {
            remove(dir)?;
            return Ok(same);
        }
        // A snapshot may be installed while one is being built: no replica needs the older
        // of the two.
        if let Some(newer) = self
            .current()
            .filter(|current| last_log_index(&current.manifest) > last_log_index(&manifest))
        {
            remove(dir)?;
            return Ok(newer);
        }
        remove(&path)?;
        fs::rename(dir, &path)?;
        manifest::sync_dir(&self.root)?;
        let taken = SnapshotDir::new(path, manifest);
        // The old snapshot is deleted only after any transfer of it has finished.
        if let Some(former) = self.current.lock().replace(taken.clone()) {
            former.retire();
        }
        Ok(taken)
    }

    /// Deletes the current snapshot if there is a gap between it and `first`, the log's first
    /// entry, because no replica could continue from it. openraft then builds a new one.
    pub(crate) fn forget_before(&self, first: u64) -> io::Result<()> {
        let mut current = self.current.lock();
        if let Some(useless) =
            current.take_if(|snapshot| last_log_index(&snapshot.manifest) + 1 < first)
        {
            remove(useless.path())?;
        }
        Ok(())
    }
}

/// The directories of snapshots, oldest first: their names start with the log index.
fn list_directories(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    if root.exists() {
        for entry in fs::read_dir(root)? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(|name| name.starts_with(PREFIX)) {
                found.push(entry.path());
            }
        }
    }
    found.sort();
    Ok(found)
}

fn last_log_index(manifest: &proto::SnapshotManifest) -> u64 {
    manifest.last_log_id.map_or(0, |id| id.index)
}

/// Removes a directory if it exists.
pub(crate) fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes RocksDB's info log and lock file, which opening the checkpoint creates. They are not
/// part of the snapshot.
pub(crate) fn remove_info_log_and_lock(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if name == "LOCK" || name == "LOG" || name.starts_with("LOG.old") {
            fs::remove_file(&path)?;
        }
    }
    Ok(())
}
