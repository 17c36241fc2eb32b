//! Refuses a snapshot that does not fit on the disk, before any of it is sent.

use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;

use crate::base::runtime::disk_space::{DiskPurpose, DiskSpace};
use crate::base::runtime::process_stats::ResourceMonitor;

/// A snapshot that was refused for lack of space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the snapshot needs {lacking_bytes} more bytes of free disk space on its receiver")]
pub(crate) struct SpaceShortage {
    /// The first entry that the snapshot does not contain.
    pub(crate) next_index: u64,
    pub(crate) lacking_bytes: u64,
}

/// Checks offers against the free space, and reports those that it refuses.
#[derive(Clone)]
pub(crate) struct SpaceCheck {
    machine: Arc<dyn ResourceMonitor>,
    /// The result for the latest offer.
    shortage: watch::Sender<Option<SpaceShortage>>,
}

impl SpaceCheck {
    pub(crate) fn new(machine: Arc<dyn ResourceMonitor>) -> Self {
        Self { machine, shortage: watch::Sender::default() }
    }

    /// Changes with every offer. The sender repeats an offer that was refused.
    pub(crate) fn watch_shortage(&self) -> watch::Receiver<Option<SpaceShortage>> {
        self.shortage.subscribe()
    }

    /// Checks that `dir` can take the `missing_bytes` of the snapshot before `next_index`. Blocks.
    pub(super) fn check(
        &self,
        dir: &Path,
        next_index: u64,
        missing_bytes: u64,
    ) -> Result<(), SpaceShortage> {
        let disk = DiskSpace::measure(&*self.machine, dir);
        if missing_bytes <= disk.available_bytes(DiskPurpose::Snapshot) {
            self.shortage.send_replace(None);
            return Ok(());
        }
        let needed_bytes = missing_bytes.saturating_add(disk.kept_bytes(DiskPurpose::Snapshot));
        let lacking_bytes = needed_bytes - disk.free_bytes;
        let shortage = SpaceShortage { next_index, lacking_bytes };
        if self.shortage.send_replace(Some(shortage)).is_none() {
            tracing::warn!(
                event = "snapshot_refused",
                lacking_bytes,
                "this node needs a snapshot that does not fit on its disk; free some disk space"
            );
        }
        Err(shortage)
    }
}
