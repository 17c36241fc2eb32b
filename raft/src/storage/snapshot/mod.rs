//! Raft snapshots: a checkpoint directory, described by a manifest, sent file by file.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use aerodb_engine::SharedDir;
use aerodb_proto as proto;

use crate::base::types::TypeConfig;

pub(crate) mod manifest;
mod store;
pub(crate) mod transfer;
mod verifier;

pub(crate) use store::{SnapshotStore, remove, remove_info_log_and_lock};
pub(crate) use verifier::SnapshotVerifier;

/// openraft's snapshot type.
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotDir>;

/// A snapshot on disk. While the value exists all files stay readable, even after a newer snapshot
/// has replaced it.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotDir {
    /// The directory that holds its files.
    directory: Arc<SharedDir>,
    /// List of the files.
    pub(crate) manifest: proto::SnapshotManifest,
    /// The result of verifying its block checksums: a description of the damage, if there is any.
    verdict: Arc<OnceLock<Result<(), String>>>,
}

impl SnapshotDir {
    pub(crate) fn new(path: PathBuf, manifest: proto::SnapshotManifest) -> Self {
        Self { directory: Arc::new(SharedDir::new(path)), manifest, verdict: Arc::default() }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// The index of the first log entry that it does not contain.
    pub(crate) fn next_index(&self) -> u64 {
        self.manifest.last_log_id.map_or(0, |id| id.index + 1)
    }

    /// Marks the snapshot as replaced by a newer one. Its last reader removes it.
    fn retire(&self) {
        self.directory.retire();
    }
}
