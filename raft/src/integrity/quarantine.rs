//! The directory `quarantine`, which keeps damaged data until its repair has succeeded.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;
use crate::storage::snapshot::manifest::sync_dir;

const DIRECTORY: &str = "quarantine";

/// A path prefix in the quarantine directory that no existing name has.
pub(super) fn new_prefix(data_dir: &Path) -> io::Result<PathBuf> {
    let root = data_dir.join(DIRECTORY);
    fs::create_dir_all(&root)?;
    sync_dir(data_dir)?;
    let mut last = 0;
    for entry in fs::read_dir(&root)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.split_once('-')?.0.parse::<u64>().ok());
        last = last.max(number.unwrap_or(0));
    }
    Ok(root.join(format!("{}-", last + 1)))
}

/// Moves the subdirectory `name` into quarantine and leaves an empty one in its place.
pub(super) fn move_in(data_dir: &Path, name: &str) -> io::Result<()> {
    let mut target = new_prefix(data_dir)?.into_os_string();
    target.push(name);
    fs::rename(data_dir.join(name), target)?;
    sync_dir(&data_dir.join(DIRECTORY))?;
    fs::create_dir(data_dir.join(name))?;
    sync_dir(data_dir)
}

/// Renames the quarantine directory, so that it is never deleted automatically.
pub(crate) fn preserve_quarantine(data_dir: &Path, suffix: &str) -> io::Result<()> {
    match fs::rename(data_dir.join(DIRECTORY), data_dir.join(format!("{DIRECTORY}-{suffix}"))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.and_then(|()| sync_dir(data_dir)),
    }
}

/// Deletes the quarantined data once this node has caught up with the cluster.
pub(super) async fn clear_after_recovery(node: Arc<RaftNode>) {
    let root = node.options.data_dir.join(DIRECTORY);
    if !root.exists() {
        return;
    }
    node.wait_until_caught_up().await;
    // A sole voter keeps its copies of torn (incomplete) log writes, because no replica can confirm
    // that they were never acknowledged.
    let keeps_torn_writes = node.network.peers.other_voters().is_empty();
    let clear = move || clear(&root, keeps_torn_writes);
    match run_blocking(node.storage.spawner.as_ref(), clear).await {
        Ok(false) => {}
        Ok(true) => tracing::info!(
            event = "repair_finished",
            "repair finished: this node has caught up, and the quarantined data was deleted"
        ),
        Err(error) => tracing::warn!(%error, "cannot delete the quarantined data"),
    }
}

/// Deletes the quarantined stores (directories) and, unless `keeps_torn_writes`, the copies of torn
/// writes (files). Returns whether a store was deleted.
fn clear(root: &Path, keeps_torn_writes: bool) -> io::Result<bool> {
    let (mut had_store, mut is_empty) = (false, true);
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        if path.is_dir() {
            fs::remove_dir_all(path)?;
            had_store = true;
        } else if keeps_torn_writes {
            is_empty = false;
        } else {
            fs::remove_file(path)?;
        }
    }
    if is_empty {
        fs::remove_dir(root)?;
    }
    Ok(had_store)
}
