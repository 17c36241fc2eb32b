//! A disk that can hold a snapshot only in place of the node's state.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_raft::ResourceMonitor;

/// The reason with which a node exits to discard its state.
pub(crate) const DISCARDS_STATE: &str = "it restarts without its state";

/// Reports no space for incoming snapshots while the disk is cramped. All other uses of the disk
/// see `machine`, so that the node still takes writes.
pub(crate) struct CrampedMachine<M> {
    pub(crate) machine: M,
    pub(crate) is_cramped: Arc<AtomicBool>,
}

impl<M> CrampedMachine<M> {
    fn is_cramped_at(&self, dir: &Path, name: &str) -> bool {
        self.is_cramped.load(Ordering::Relaxed) && dir.ends_with(name)
    }
}

impl<M: ResourceMonitor> ResourceMonitor for CrampedMachine<M> {
    fn cpu_micros(&self) -> u64 {
        self.machine.cpu_micros()
    }

    fn memory_bytes(&self) -> u64 {
        self.machine.memory_bytes()
    }

    fn disk_free_bytes(&self, dir: &Path) -> u64 {
        if self.is_cramped_at(dir, "incoming") { 0 } else { self.machine.disk_free_bytes(dir) }
    }

    fn disk_size_bytes(&self, dir: &Path) -> u64 {
        if self.is_cramped_at(dir, "incoming") { 1 } else { self.machine.disk_size_bytes(dir) }
    }

    fn disk_used_bytes(&self, dir: &Path) -> u64 {
        if self.is_cramped_at(dir, "state") { 1 << 28 } else { self.machine.disk_used_bytes(dir) }
    }
}
