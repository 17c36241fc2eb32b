//! Divides `cache_bytes_max` among the caches and the state's memtables.

use aerodb_engine::kv::rocks::{SMALL_MEMTABLE_BYTES, WRITE_BUDGET_MEMTABLES};

/// The document cache gets half of the budget up to this size, and an eighth of any budget beyond.
const SMALL_CACHE_BYTES: usize = 512 << 20;
/// Larger memtables would rarely fill up, because each Raft snapshot flushes them.
const MEMTABLE_BYTES_MAX: usize = 128 << 20;

/// The parts of a node's cache.
pub(super) struct CacheSizes {
    /// The cached documents, excluding the overhead of the cache's lookup tables.
    pub(super) document_bytes: usize,
    /// Text and vector search structures, and cached columns.
    pub(super) search_bytes: usize,
    /// RocksDB's block cache.
    pub(super) block_bytes: usize,
    /// One memtable of the state.
    pub(super) memtable_bytes: usize,
}

impl CacheSizes {
    /// Divides the budget. Whatever memtables get beyond their minimum size is taken from the block
    /// cache, so that the memory that a node needs in addition to `cache_bytes_max` stays constant.
    pub(super) fn divide(cache_bytes_max: u64) -> Self {
        let total = cache_bytes_max as usize;
        let small = total.min(SMALL_CACHE_BYTES);
        let documents = small / 2 + (total - small) / 8;
        let search_bytes = total / 16 * 3;
        let memtable_bytes = (total / 16).clamp(SMALL_MEMTABLE_BYTES, MEMTABLE_BYTES_MAX);
        let memtable_growth = (memtable_bytes - SMALL_MEMTABLE_BYTES) * WRITE_BUDGET_MEMTABLES;
        Self {
            document_bytes: documents / 16 * 15,
            search_bytes,
            block_bytes: total - documents - search_bytes - memtable_growth,
            memtable_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_caches_favor_blocks_and_memtables() {
        for (cache_mib, expected_mib) in [
            (128_u64, [60, 24, 40, 32]),
            (512, [240, 96, 160, 32]),
            (1_024, [300, 192, 384, 64]),
            (2_048, [420, 384, 832, 128]),
            (8_192, [1_140, 1_536, 5_056, 128]),
        ] {
            let CacheSizes { document_bytes, search_bytes, block_bytes, memtable_bytes } =
                CacheSizes::divide(cache_mib << 20);
            let parts = [document_bytes, search_bytes, block_bytes, memtable_bytes];
            assert_eq!(parts.map(|bytes| bytes >> 20), expected_mib, "{cache_mib} MiB");
        }
    }
}
