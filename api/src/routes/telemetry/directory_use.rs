//! Divides the size of a node's data directory by what it holds.

use std::path::Path;

use aerodb_engine::StateSpace;
use aerodb_raft::DirectoryMeter;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The bytes on disk, after compression. The parts add up to the total. Those of the database are
/// estimates, and recent writes count only as log until they are flushed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DirectoryUse {
    /// The whole data directory.
    pub total_bytes: u64,
    /// Current rows and documents, including users and other system data.
    pub rows_bytes: u64,
    /// Current index entries.
    pub indexes_bytes: u64,
    /// Earlier versions and change events within their retention.
    pub history_bytes: u64,
    /// Earlier versions that only named and automatic snapshots keep.
    pub snapshots_bytes: u64,
    /// Dropped tables and collections that a snapshot or a running read keeps.
    pub dropped_bytes: u64,
    /// What awaits compaction, and the replaced files that the Raft snapshot still has.
    pub reclaimable_bytes: u64,
    /// The Raft log.
    pub log_bytes: u64,
    /// The content of stored files.
    pub files_bytes: u64,
    /// What running backups, scrubs and incoming snapshots take beyond the database.
    pub copies_bytes: u64,
    /// The file that is deleted to start the node on a full disk.
    pub reserve_bytes: u64,
    /// Everything else, such as the catalog, logs, metrics, compiled functions and the quarantine.
    pub other_bytes: u64,
}

/// Measures `data_dir`, whose state has the parts in `state`. Blocks.
pub(super) fn measure_data_directory(data_dir: &Path, state: StateSpace) -> DirectoryUse {
    let mut meter = DirectoryMeter::default();
    let mut parts = DirectoryUse::default();
    // A shared file counts for the first directory that has it, so the state comes first.
    let mut state_bytes = meter.measure(&data_dir.join("state"));
    parts.log_bytes = meter.measure(&data_dir.join("log"));
    parts.copies_bytes = meter.measure(&data_dir.join("backups"));
    for (name, path) in list_entries(&data_dir.join("snapshots")) {
        if name.starts_with("s-") {
            parts.reclaimable_bytes += meter.measure(&path);
        } else {
            parts.copies_bytes += meter.measure(&path);
        }
    }
    for (name, path) in list_entries(data_dir) {
        match name.as_str() {
            "state" | "log" | "backups" | "snapshots" => {}
            "content" => parts.files_bytes += meter.measure(&path),
            "reserve" => parts.reserve_bytes += meter.measure(&path),
            _ => parts.other_bytes += meter.measure(&path),
        }
    }
    parts.total_bytes = state_bytes
        + parts.log_bytes
        + parts.copies_bytes
        + parts.reclaimable_bytes
        + parts.files_bytes
        + parts.reserve_bytes
        + parts.other_bytes;

    // A compaction may have shrunk the state since its parts were measured.
    for (part, bytes) in [
        (&mut parts.rows_bytes, state.rows),
        (&mut parts.indexes_bytes, state.indexes),
        (&mut parts.history_bytes, state.history),
        (&mut parts.snapshots_bytes, state.snapshots),
        (&mut parts.dropped_bytes, state.dropped),
        (&mut parts.reclaimable_bytes, state.dead),
    ] {
        *part += bytes.min(state_bytes);
        state_bytes = state_bytes.saturating_sub(bytes);
    }
    parts.other_bytes += state_bytes;
    parts
}

fn list_entries(dir: &Path) -> impl Iterator<Item = (String, std::path::PathBuf)> + use<> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()))
}
