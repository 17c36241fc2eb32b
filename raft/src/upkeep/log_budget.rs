//! How many bytes of log a node keeps for a member that is behind, or for the log archive.

use crate::base::runtime::disk_space::{DiskPurpose, DiskSpace};
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;

/// The default budget of a small state, unless its disk is small too.
const DEFAULT_BYTES_MIN: u64 = 1 << 30;
/// The default budget is at most this fraction of the disk.
const DISK_DIVISOR: u64 = 10;
/// The log may use this much even on a full disk. Otherwise a follower that is only a moment behind
/// would need a snapshot, which takes far more space.
const SPACE_BYTES_MIN: u64 = 32 << 20;

/// The sizes that the budget follows from.
#[derive(Clone, Copy, Debug, Default)]
struct DiskUsage {
    /// 0 if unknown.
    size_bytes: u64,
    free_bytes: u64,
    log_bytes: u64,
    state_bytes: u64,
}

/// The limits of the log at one point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogBudget {
    /// How far a reader may be behind. At most `space_bytes`.
    pub(super) bytes: u64,
    /// The size that the log can reach before the disk is low on space.
    pub(super) space_bytes: u64,
}

impl LogBudget {
    pub(super) async fn measure(node: &RaftNode) -> Self {
        let process = &node.upkeep.process;
        let configured = node.options.log_keep_bytes;
        let log_bytes = node.storage.log.log_bytes();
        // Measuring lists every file, and the result matters only for a long log.
        let state_bytes = if configured.is_none() && log_bytes > DEFAULT_BYTES_MIN / 2 {
            let machine = process.machine();
            let dir = node.options.data_dir.join("state");
            run_blocking(node.storage.spawner.as_ref(), move || machine.disk_used_bytes(&dir)).await
        } else {
            0
        };
        let usage = DiskUsage {
            size_bytes: process.disk_size_bytes(),
            free_bytes: process.disk_free_bytes(),
            log_bytes,
            state_bytes,
        };
        Self::compute(configured, usage)
    }

    /// Beyond the state's size, a snapshot is cheaper to send than the log.
    fn compute(configured_bytes: Option<u64>, usage: DiskUsage) -> Self {
        let DiskUsage { size_bytes, free_bytes, log_bytes, state_bytes } = usage;
        let default_bytes = state_bytes.max(DEFAULT_BYTES_MIN);
        if size_bytes == 0 {
            let bytes = configured_bytes.unwrap_or(default_bytes);
            return Self { bytes, space_bytes: u64::MAX };
        }
        let wanted_bytes = configured_bytes.unwrap_or(default_bytes.min(size_bytes / DISK_DIVISOR));
        let without_log = DiskSpace { size_bytes, free_bytes: log_bytes + free_bytes };
        let space_bytes = without_log.available_bytes(DiskPurpose::KeptLog).max(SPACE_BYTES_MIN);
        Self { bytes: wanted_bytes.min(space_bytes), space_bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_budget_follows_the_state_within_the_disk() {
        let check = |configured, size_gib: u64, state_gib: u64, expected| {
            let usage = DiskUsage {
                size_bytes: size_gib * GIB,
                free_bytes: size_gib * GIB / 2,
                log_bytes: 0,
                state_bytes: state_gib * GIB,
            };
            assert_eq!(LogBudget::compute(configured, usage).bytes, expected, "{usage:?}");
        };
        check(None, 100, 0, GIB);
        check(None, 100, 4, 4 * GIB);
        check(None, 100, 40, 10 * GIB);
        check(None, 5, 0, GIB / 2);
        check(None, 0, 0, GIB);
        check(Some(1_000), 100, 4, 1_000);
        check(Some(20 * GIB), 100, 4, 20 * GIB);
    }

    #[test]
    fn free_space_limits_even_a_configured_budget() {
        let size_bytes = 100 * GIB;
        let compute = |log_bytes, free_bytes| {
            let usage = DiskUsage { size_bytes, free_bytes, log_bytes, state_bytes: 0 };
            LogBudget::compute(Some(20 * GIB), usage).bytes
        };
        let low_bytes = DiskSpace { size_bytes, free_bytes: 0 }.kept_bytes(DiskPurpose::KeptLog);
        assert_eq!(compute(0, low_bytes + 3 * GIB), 3 * GIB);
        assert_eq!(compute(2 * GIB, low_bytes + GIB), 3 * GIB, "the log's growth changes nothing");
        assert_eq!(compute(0, 0), SPACE_BYTES_MIN);
    }
}
