//! The size of a simulated disk, and how much of it the node's stores use.

use super::disk::SimStoreRole;

/// The size of a bounded disk.
pub const DISK_BYTES: u64 = 4 << 20;
/// The size of a nearly full disk, whose reserve can still take a snapshot.
const NEARLY_FULL_BYTES: u64 = 1 << 30;

/// How much a disk can hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SimDiskCapacity {
    /// It never fills, and reports no size.
    #[default]
    Unbounded,
    /// It has [`DISK_BYTES`], and a write that does not fit fails.
    Bounded,
    /// It reports that only a part of the reserve is free, but no write fails.
    NearlyFull,
}

/// The use of a disk. A checkpoint is not counted, because it shares the files of its store.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SimDiskSpace {
    pub(super) capacity: SimDiskCapacity,
    log_bytes: u64,
    state_bytes: u64,
}

impl SimDiskSpace {
    /// Records the size of the store `role` after a write.
    pub(super) fn record(&mut self, role: SimStoreRole, bytes: u64) {
        match role {
            SimStoreRole::Log => self.log_bytes = bytes,
            SimStoreRole::State => self.state_bytes = bytes,
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { capacity: self.capacity, ..Self::default() };
    }

    /// 0 if the disk is unbounded.
    pub(super) fn size_bytes(&self) -> u64 {
        match self.capacity {
            SimDiskCapacity::Unbounded => 0,
            SimDiskCapacity::Bounded => DISK_BYTES,
            SimDiskCapacity::NearlyFull => NEARLY_FULL_BYTES,
        }
    }

    /// `None` if the disk is unbounded.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        match self.capacity {
            SimDiskCapacity::Unbounded => None,
            SimDiskCapacity::Bounded => {
                Some(DISK_BYTES.saturating_sub(self.log_bytes + self.state_bytes))
            }
            SimDiskCapacity::NearlyFull => Some(NEARLY_FULL_BYTES / 5),
        }
    }
}
