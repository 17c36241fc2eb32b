//! The one rule for free disk space: each use of the disk must leave a part of it free.
//!
//! The last three *units* of a disk are its *reserve*. It keeps the node running when the data has
//! stopped growing: it takes the log, flushes and compactions, sign-ins, and deletions.

use std::path::Path;

use aerodb_engine::disk_budget::DiskHeadroom;

use super::process_stats::ResourceMonitor;

/// A unit is this fraction of the disk, within the following bounds. Larger disks hold larger
/// states, whose compactions need more space.
const UNIT_DIVISOR: u64 = 200;
const UNIT_BYTES_MIN: u64 = 256 << 20;
const UNIT_BYTES_MAX: u64 = 1 << 30;
/// On a small disk, a unit is at most this fraction.
const SMALL_DISK_DIVISOR: u64 = 10;

/// What disk space is needed for, in the order in which a filling disk stops these uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskPurpose {
    /// The log that is kept for members that are behind, which must block no write or upload.
    KeptLog,
    /// The content of uploads, which must not block other writes.
    Files,
    /// Writes that add data.
    Growth,
    /// The temporary files of statements.
    Temporary,
    /// Deletions, which copy rows to history. The rest is for the node itself.
    Deletion,
    /// A Raft snapshot that is being received. Its receiver applies no writes meanwhile, and frees
    /// its former state afterwards.
    Snapshot,
    /// The first part of a result that waits for its client. Operators export rows before they
    /// delete them.
    Export,
}

/// A measurement of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// Its size, or 0 if that is unknown. Nothing is refused then.
    pub size_bytes: u64,
    /// What this process can still use.
    pub free_bytes: u64,
}

impl DiskSpace {
    /// Measures the disk that holds `dir`. Blocks the thread.
    pub fn measure(machine: &dyn ResourceMonitor, dir: &Path) -> Self {
        Self { size_bytes: machine.disk_size_bytes(dir), free_bytes: machine.disk_free_bytes(dir) }
    }

    /// The space that `purpose` must leave free.
    pub fn kept_bytes(self, purpose: DiskPurpose) -> u64 {
        let unit = (self.size_bytes / UNIT_DIVISOR)
            .clamp(UNIT_BYTES_MIN, UNIT_BYTES_MAX)
            .min(self.size_bytes / SMALL_DISK_DIVISOR);
        match purpose {
            DiskPurpose::KeptLog => 5 * unit,
            DiskPurpose::Files => 4 * unit,
            DiskPurpose::Growth => 3 * unit,
            DiskPurpose::Temporary => 2 * unit,
            DiskPurpose::Deletion => unit,
            DiskPurpose::Snapshot => unit / 4,
            DiskPurpose::Export => unit / 8,
        }
    }

    /// The space that `purpose` can still take.
    pub fn available_bytes(self, purpose: DiskPurpose) -> u64 {
        if self.size_bytes == 0 {
            return u64::MAX;
        }
        self.free_bytes.saturating_sub(self.kept_bytes(purpose))
    }

    /// What replicated writes can still take. The state's `unflushed_bytes` are as good as written.
    /// The `temporary_bytes` of running queries are not, or a large sort would block other writes.
    pub(crate) fn compute_headroom(
        self,
        unflushed_bytes: u64,
        temporary_bytes: u64,
    ) -> DiskHeadroom {
        let flushed = Self { free_bytes: self.free_bytes.saturating_sub(unflushed_bytes), ..self };
        let idle = Self { free_bytes: flushed.free_bytes + temporary_bytes, ..self };
        let deletion_bytes = flushed.available_bytes(DiskPurpose::Deletion);
        let growth_bytes = idle.available_bytes(DiskPurpose::Growth).min(deletion_bytes);
        DiskHeadroom { growth_bytes, deletion_bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_reserve_follows_the_size_of_the_disk() {
        for (size_mib, reserve_mib) in [(320, 96), (4_096, 768), (102_400, 1_536), (1 << 20, 3_072)]
        {
            let disk = DiskSpace { size_bytes: size_mib * MIB, free_bytes: 0 };
            assert_eq!(disk.kept_bytes(DiskPurpose::Growth), reserve_mib * MIB, "{size_mib}");
        }
    }

    #[test]
    fn headroom_counts_unflushed_data_but_no_running_query() {
        let disk = DiskSpace { size_bytes: 1_000 * MIB, free_bytes: 350 * MIB };
        for (unflushed, temporary, growth, deletion) in
            [(0, 0, 50, 250), (60, 0, 0, 190), (60, 100, 90, 190), (200, 500, 50, 50)]
        {
            let headroom = disk.compute_headroom(unflushed * MIB, temporary * MIB);
            assert_eq!(headroom.growth_bytes, growth * MIB);
            assert_eq!(headroom.deletion_bytes, deletion * MIB);
        }
    }

    #[test]
    fn an_unknown_disk_refuses_nothing() {
        assert_eq!(DiskSpace::default().compute_headroom(5, 0), DiskHeadroom::UNLIMITED);
    }
}
