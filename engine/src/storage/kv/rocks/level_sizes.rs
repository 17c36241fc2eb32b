//! The sizes of the state's memtables, tables and levels, which all follow from one number.
//!
//! A compaction needs free disk space for its output, so these sizes shrink as the disk fills.

use rocksdb::DBCompressionType;

/// The size of the state's memtables on a small node.
pub const SMALL_MEMTABLE_BYTES: usize = 32 << 20;
/// The maximum size of a table below L0. On a small node, it is that of a memtable.
const TABLE_BYTES_MAX: u64 = 64 << 20;
/// A compaction below L0 reads at most this many full tables. RocksDB's default is 25.
const MERGED_TABLES_MAX: u64 = 4;

/// The size of a memtable on a full disk.
const MEMTABLE_BYTES_MIN: u64 = 1 << 20;
/// The free space holds at least this many memtables. A compaction of L0 reads up to eight, so it
/// needs at most half of that space.
const FREE_MEMTABLES_MIN: u64 = 16;
/// Memtables grow again only if this many fit, so that their size does not alternate.
const FREE_MEMTABLES_TO_GROW: u64 = 24;

/// The sizes of one column family of the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LevelSizes {
    pub(super) memtable_bytes: u64,
}

impl LevelSizes {
    pub(super) fn new(memtable_bytes: usize) -> Self {
        Self { memtable_bytes: memtable_bytes as u64 }
    }

    /// The sizes that follow these on a disk with `free_bytes`. They never exceed `configured`.
    pub(super) fn fit(self, free_bytes: u64, configured: Self) -> Self {
        let divide = |count: u64| 1 << (free_bytes / count).max(MEMTABLE_BYTES_MIN).ilog2();
        let memtable_bytes = self
            .memtable_bytes
            .clamp(divide(FREE_MEMTABLES_TO_GROW), divide(FREE_MEMTABLES_MIN))
            .min(configured.memtable_bytes);
        Self { memtable_bytes }
    }

    /// The target size of the level below L0. A flushed table spans nearly all keys, so each L0
    /// compaction rewrites that whole level.
    pub(super) fn base_level_bytes(self) -> u64 {
        self.memtable_bytes * if self.is_small() { 2 } else { 4 }
    }

    /// The target size of a table below L0.
    pub(super) fn table_bytes(self) -> u64 {
        self.memtable_bytes.min(TABLE_BYTES_MAX)
    }

    /// The maximum size of the input of a compaction below L0.
    pub(super) fn merge_bytes_max(self) -> u64 {
        self.table_bytes() * MERGED_TABLES_MAX
    }

    /// Small tables are soon merged into the next level, so compressing them does not pay off.
    /// Large ones can hold most of a database for a long time.
    pub(super) fn flush_compression(self) -> DBCompressionType {
        if self.is_small() { DBCompressionType::None } else { DBCompressionType::Lz4 }
    }

    /// The sizes as options of RocksDB, which can all be changed while a store is open.
    pub(super) fn to_options(self) -> [(&'static str, u64); 4] {
        [
            ("write_buffer_size", self.memtable_bytes),
            ("max_bytes_for_level_base", self.base_level_bytes()),
            ("target_file_size_base", self.table_bytes()),
            ("max_compaction_bytes", self.merge_bytes_max()),
        ]
    }

    fn is_small(self) -> bool {
        self.memtable_bytes <= SMALL_MEMTABLE_BYTES as u64
    }
}

#[cfg(test)]
mod tests {
    use super::LevelSizes;

    #[test]
    fn memtables_shrink_with_the_free_space_and_grow_later() {
        let configured = LevelSizes::new(100 << 20);
        let mut sizes = configured;
        for (free_mib, expected_mib) in
            [(9_000, 100), (2_047, 64), (700, 32), (1_100, 32), (1_536, 64), (0, 1), (9_000, 100)]
        {
            sizes = sizes.fit(free_mib << 20, configured);
            assert_eq!(sizes.memtable_bytes >> 20, expected_mib, "{free_mib} MiB free");
        }
        assert_eq!(sizes.fit(u64::MAX, configured), configured);
    }
}
