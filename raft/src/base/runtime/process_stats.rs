//! Process and disk statistics for the topology. They are sent to other nodes, so a simulation
//! injects its own: the bytes on the wire must not depend on the host machine.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aerodb_engine::disk_budget::DiskHeadroom;
use parking_lot::Mutex;
use prometheus::IntGauge;

use super::directory_meter::DirectoryMeter;
use super::disk_space::DiskSpace;

/// The resource usage of this process. Unavailable values are 0.
pub trait ResourceMonitor: Send + Sync + 'static {
    /// CPU time used so far, microseconds.
    fn cpu_micros(&self) -> u64;

    /// Resident memory.
    fn memory_bytes(&self) -> u64;

    /// Free space on the disk that holds `dir`.
    fn disk_free_bytes(&self, dir: &Path) -> u64;

    /// The size of the disk that holds `dir`, excluding space that this process cannot use.
    fn disk_size_bytes(&self, _dir: &Path) -> u64 {
        0
    }

    /// Disk space of the files below `dir`, in bytes. Blocks the thread.
    fn disk_used_bytes(&self, dir: &Path) -> u64;
}

/// Reads resource usage from the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemResourceMonitor;

impl ResourceMonitor for SystemResourceMonitor {
    fn cpu_micros(&self) -> u64 {
        let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        used.tv_sec as u64 * 1_000_000 + used.tv_nsec as u64 / 1_000
    }

    fn memory_bytes(&self) -> u64 {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
        let pages: u64 = statm.split(' ').nth(1).and_then(|pages| pages.parse().ok()).unwrap_or(0);
        pages * rustix::param::page_size() as u64
    }

    fn disk_free_bytes(&self, dir: &Path) -> u64 {
        rustix::fs::statvfs(dir).map_or(0, |found| found.f_bavail * found.f_frsize)
    }

    fn disk_size_bytes(&self, dir: &Path) -> u64 {
        rustix::fs::statvfs(dir).map_or(0, |found| {
            usable_blocks(found.f_blocks, found.f_bfree, found.f_bavail) * found.f_frsize
        })
    }

    fn disk_used_bytes(&self, dir: &Path) -> u64 {
        DirectoryMeter::default().measure(dir)
    }
}

/// Blocks that are used or available. Blocks reserved for root are excluded, so that usage matches
/// `df`.
fn usable_blocks(all: u64, free: u64, available: u64) -> u64 {
    all.saturating_sub(free).saturating_add(available)
}

/// The statistics of this process. Expensive ones are cached from the last measurement.
pub(crate) struct ProcessStats {
    machine: Arc<dyn ResourceMonitor>,
    disk_space: Mutex<DiskSpace>,
    disk_headroom: Mutex<DiskHeadroom>,
    disk_used_bytes: AtomicU64,
    /// The size of the temporary files of running queries.
    temporary_bytes: IntGauge,
}

impl ProcessStats {
    pub(crate) fn new(machine: Arc<dyn ResourceMonitor>, temporary_bytes: IntGauge) -> Self {
        Self {
            machine,
            disk_space: Mutex::default(),
            disk_headroom: Mutex::new(DiskHeadroom::UNLIMITED),
            disk_used_bytes: 0.into(),
            temporary_bytes,
        }
    }

    pub(crate) fn machine(&self) -> Arc<dyn ResourceMonitor> {
        self.machine.clone()
    }

    pub(crate) fn cpu_micros(&self) -> u64 {
        self.machine.cpu_micros()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.machine.memory_bytes()
    }

    /// The disk at the last measurement: a disk that hangs must not delay the caller.
    pub(crate) fn disk_space(&self) -> DiskSpace {
        *self.disk_space.lock()
    }

    /// The size of the disk at the last measurement.
    pub(crate) fn disk_size_bytes(&self) -> u64 {
        self.disk_space().size_bytes
    }

    /// Free disk space at the last measurement.
    pub(crate) fn disk_free_bytes(&self) -> u64 {
        self.disk_space().free_bytes
    }

    /// What the disk could still take at the last measurement.
    pub(crate) fn disk_headroom(&self) -> DiskHeadroom {
        *self.disk_headroom.lock()
    }

    /// Disk space of the data at the last measurement.
    pub(crate) fn disk_used_bytes(&self) -> u64 {
        self.disk_used_bytes.load(Ordering::Relaxed)
    }

    /// Measures the disk that holds `dir`, to which the state has yet to write `unflushed_bytes`.
    /// Blocks.
    pub(crate) fn measure_disk(&self, dir: &Path, unflushed_bytes: u64) {
        let space = DiskSpace::measure(&*self.machine, dir);
        let temporary_bytes = self.temporary_bytes.get().cast_unsigned();
        *self.disk_space.lock() = space;
        *self.disk_headroom.lock() = space.compute_headroom(unflushed_bytes, temporary_bytes);
    }

    /// Measures the files under `dir`. Blocks.
    pub(crate) fn measure(&self, dir: &Path) {
        self.disk_used_bytes.store(self.machine.disk_used_bytes(dir), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::usable_blocks;

    #[test]
    fn disk_size_leaves_out_what_is_reserved_for_root() {
        // 60 of the blocks are reserved: of the other 40, 16 are available, which is 40 %.
        assert_eq!(usable_blocks(100, 76, 16), 40);
        assert_eq!(usable_blocks(100, 30, 30), 100);
    }
}
