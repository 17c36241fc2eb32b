//! Checkpoints: file-level copies of a node's state, for backups.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::{CheckpointContents, Engine, PairVisitor, SharedDir};

use crate::base::error::Error;
use crate::base::runtime::spawn::run_blocking;
use crate::handle::Handle;
use crate::read::fresh_view::ReadConsistency;
use crate::storage::snapshot::{remove, remove_info_log_and_lock};

/// The subdirectory of the data directory that holds all checkpoints.
const CHECKPOINTS_DIR: &str = "backups";

/// A checkpoint of the state. Its files are deleted when the last clone is dropped.
#[derive(Clone)]
pub struct Checkpoint {
    directory: Arc<SharedDir>,
    engine: Arc<Engine>,
    /// Contents of the copy.
    pub contents: CheckpointContents,
    /// Creation time, in Unix milliseconds.
    pub time_ms: u64,
    /// File names and sizes in bytes.
    pub files: Vec<(String, u64)>,
}

impl Checkpoint {
    /// The path of the file `name`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Passes every key-value pair of the checkpoint to `visit` ([`Engine::read_pairs`]).
    ///
    /// # Errors
    /// If the checkpoint is corrupted or `visit` fails.
    pub fn read_pairs(&self, visit: &mut PairVisitor<'_>) -> io::Result<()> {
        self.engine.read_pairs(self.directory.path(), visit)
    }

    /// Computes a digest of all user collections
    /// ([`aerodb_engine::StateView::collections_digest`]). Reads the whole checkpoint, so it also
    /// detects corrupted blocks on this node's disk. Calls `pause` after every MiB.
    ///
    /// # Errors
    /// If the checkpoint is corrupted.
    pub fn digest(&self, pause: &mut dyn FnMut()) -> Result<String, aerodb_engine::Error> {
        // Verify all blocks first, because the digest does not read the system collections.
        self.engine.verify_copy(self.directory.path(), None)?;
        self.engine.digest_checkpoint(self.directory.path(), pause)
    }
}

impl Handle {
    /// Creates a checkpoint of the state at the given `consistency`. It shares the state's files,
    /// so it uses disk space only for those that the state later deletes. `name` must be unique
    /// among checkpoints.
    ///
    /// # Errors
    /// If `consistency` is not reached within `timeout`, or the disk fails.
    pub async fn checkpoint(
        &self,
        name: &str,
        consistency: ReadConsistency,
        timeout: Duration,
    ) -> Result<Checkpoint, Error> {
        self.read(consistency, timeout).await?;
        let node = self.node();
        let (engine, time_ms) = (node.storage.engine.clone(), node.upkeep.clock.now_ms());
        let root = root(&node.options.data_dir);
        let directory = Arc::new(SharedDir::new(root.join(name)));
        // Mark the directory for deletion on drop now, so that a failed copy is cleaned up too.
        directory.retire();
        let created =
            run_blocking(node.storage.spawner.as_ref(), move || -> io::Result<Checkpoint> {
                std::fs::create_dir_all(&root)?;
                let contents = engine.checkpoint(directory.path())?;
                remove_info_log_and_lock(directory.path())?;
                let files = list_files(directory.path())?;
                Ok(Checkpoint { directory, engine, contents, time_ms, files })
            });
        created.await.map_err(|error| {
            Error::Fenced(format!("cannot create a checkpoint of the state: {error}"))
        })
    }
}

/// The directory of temporary checkpoints, which every start empties.
pub(crate) fn root(data_dir: &Path) -> PathBuf {
    data_dir.join(CHECKPOINTS_DIR)
}

/// Removes checkpoints left by a previous process.
pub(crate) fn clean(data_dir: &Path) -> io::Result<()> {
    remove(&root(data_dir))
}

fn list_files(dir: &Path) -> io::Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        files.push((entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len()));
    }
    files.sort();
    Ok(files)
}
