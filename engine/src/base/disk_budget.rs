//! How many more bytes the leader may let the cluster write.
//!
//! The budget is an input of decide, like the clock. It never affects apply, so the replicas stay
//! identical however full their disks are (A1).

use std::sync::atomic::{AtomicU64, Ordering};

/// The code of a write that was refused for lack of disk space.
pub const STORAGE_FULL: &str = "storage_full";

/// What to do about it.
pub const DISK_SPACE_ADVICE: &str = "Add disk space, or free it with DROP TABLE, `aerodb \
    collection drop`, `aerodb snapshot delete`, or by deleting files. Deleted rows keep their \
    space until their history expires: run `aerodb collection update NAME --history 1s`.";

/// The message of that refusal.
pub fn describe_storage_full() -> String {
    format!("the cluster has too little disk space for this write. {DISK_SPACE_ADVICE}")
}

/// The bytes that a disk, or a majority of the voters' disks, can still take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskHeadroom {
    /// For writes that add data.
    pub growth_bytes: u64,
    /// For deletions, which copy rows to history. It includes a part of the reserve.
    pub deletion_bytes: u64,
}

impl DiskHeadroom {
    /// The headroom of a disk that has not been measured.
    pub const UNLIMITED: Self = Self { growth_bytes: u64::MAX, deletion_bytes: u64::MAX };

    /// Whether only the reserve is left.
    pub fn is_nearly_full(self) -> bool {
        self.growth_bytes == 0
    }
}

/// The estimated disk space that a write needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskDemand {
    /// It adds data.
    Growth { bytes: u64 },
    /// It deletes data. If it is a part of a large transaction, `spare_bytes` must stay free for
    /// the rest of that transaction, and for its rollback.
    Deletion { bytes: u64, spare_bytes: u64 },
}

impl DiskDemand {
    pub(crate) fn bytes(self) -> u64 {
        let (Self::Growth { bytes } | Self::Deletion { bytes, .. }) = self;
        bytes
    }
}

/// The headroom as last reported, less what has been written since. Reports are too rare to stop a
/// fast writer in time, so each write is subtracted when it is decided. A follower subtracts what
/// it applies, because it may become the leader before the next report.
#[derive(Debug)]
pub struct DiskBudget {
    /// The estimated size of all writes since this node started.
    spent_bytes: AtomicU64,
    /// The last term in which this node has decided, and so has counted the writes already.
    decided_term: AtomicU64,
    /// The values of `spent_bytes` at which each kind of headroom is used up.
    growth_end: AtomicU64,
    deletion_end: AtomicU64,
}

impl Default for DiskBudget {
    fn default() -> Self {
        Self {
            spent_bytes: 0.into(),
            decided_term: 0.into(),
            growth_end: u64::MAX.into(),
            deletion_end: u64::MAX.into(),
        }
    }
}

impl DiskBudget {
    /// The estimated size of all writes since this node started.
    pub fn spent_bytes(&self) -> u64 {
        self.spent_bytes.load(Ordering::Relaxed)
    }

    /// Sets the `headroom` that the disks had when [`Self::spent_bytes`] was `spent_bytes`.
    pub fn renew(&self, headroom: DiskHeadroom, spent_bytes: u64) {
        let DiskHeadroom { growth_bytes, deletion_bytes } = headroom;
        self.growth_end.store(spent_bytes.saturating_add(growth_bytes), Ordering::Relaxed);
        self.deletion_end.store(spent_bytes.saturating_add(deletion_bytes), Ordering::Relaxed);
    }

    /// What is left of the headroom.
    pub fn remaining(&self) -> DiskHeadroom {
        let spent_bytes = self.spent_bytes();
        DiskHeadroom {
            growth_bytes: self.growth_end.load(Ordering::Relaxed).saturating_sub(spent_bytes),
            deletion_bytes: self.deletion_end.load(Ordering::Relaxed).saturating_sub(spent_bytes),
        }
    }

    pub(crate) fn begin_deciding(&self, term: u64) {
        self.decided_term.store(term, Ordering::Relaxed);
    }

    /// Whether the writes of `term` were spent when they were decided.
    pub(crate) fn has_counted(&self, term: u64) -> bool {
        self.decided_term.load(Ordering::Relaxed) == term
    }

    pub(crate) fn spend(&self, bytes: u64) {
        if !crate::planted!("disk-writes-uncounted") {
            self.spent_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Whether a write with this `demand` may proceed. The last write that grows the data may reach
    /// into the reserve, so that large and small writes are refused from the same point on.
    pub(crate) fn allows(&self, demand: DiskDemand) -> bool {
        let remaining = self.remaining();
        match demand {
            DiskDemand::Growth { bytes } => {
                !remaining.is_nearly_full() && bytes <= remaining.deletion_bytes
            }
            DiskDemand::Deletion { .. } if crate::planted!("deletion-without-reserve") => true,
            DiskDemand::Deletion { bytes, spare_bytes } => {
                bytes + spare_bytes <= remaining.deletion_bytes
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_since_a_report_count_against_it() {
        let budget = DiskBudget::default();
        budget.spend(40);
        budget.renew(DiskHeadroom { growth_bytes: 100, deletion_bytes: 300 }, 10);
        assert_eq!(budget.remaining(), DiskHeadroom { growth_bytes: 70, deletion_bytes: 270 });
        assert!(budget.allows(DiskDemand::Growth { bytes: 270 }));
        assert!(!budget.allows(DiskDemand::Growth { bytes: 271 }));

        budget.spend(70);
        assert!(!budget.allows(DiskDemand::Growth { bytes: 1 }));
        assert!(budget.allows(DiskDemand::Deletion { bytes: 150, spare_bytes: 50 }));
        assert!(!budget.allows(DiskDemand::Deletion { bytes: 150, spare_bytes: 51 }));
    }
}
