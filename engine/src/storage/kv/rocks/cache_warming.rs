//! Keeps data in the block cache when a flush or a compaction moves it to a new table.
//!
//! Blocks are cached by file, so the first read of each block of a new table would have to
//! decompress it. RocksDB can instead cache blocks as it writes them. It cannot tell which of them
//! are in use, so this *warming* is enabled only while all of the data fits in the cache.

use std::sync::atomic::{AtomicBool, Ordering};

use rocksdb::{ColumnFamily, DB};

use super::error;
use crate::storage::kv::Result;

/// Makes RocksDB erase the cached blocks of a deleted table, which would otherwise stay until the
/// cache is full. This is the value that its documentation suggests.
pub(super) const UNCACHE_DELETED_TABLES: &str = "uncache_aggressiveness=300";
/// The assumed size of a table in the cache, as a multiple of its compressed size.
const CACHED_SIZE_FACTOR: u64 = 3;
const ACTION: &str = "changing how the block cache is filled";

/// Whether a store caches the blocks that it writes.
pub(super) struct CacheWarming {
    cache_bytes: u64,
    is_enabled: AtomicBool,
}

impl CacheWarming {
    /// Warming is disabled until the first [`Self::adjust`].
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self { cache_bytes: cache_bytes as u64, is_enabled: AtomicBool::new(false) }
    }

    /// Enables warming for `families` if their tables fit in the cache, and otherwise disables it.
    pub(super) fn adjust(&self, db: &DB, families: &[&ColumnFamily]) -> Result<()> {
        let mut table_bytes = 0;
        for family in families {
            let bytes = db.property_int_value_cf(*family, "rocksdb.live-sst-files-size");
            table_bytes += bytes.map_err(|e| error(ACTION, &e))?.unwrap_or(0);
        }
        let fits = table_bytes * CACHED_SIZE_FACTOR <= self.cache_bytes;
        if self.is_enabled.load(Ordering::Relaxed) == fits {
            return Ok(());
        }
        let mode = if fits { "kFlushAndCompaction" } else { "kDisable" };
        let setting = format!("{{prepopulate_block_cache={mode};}}");
        for family in families {
            db.set_options_cf(*family, &[("block_based_table_factory", &setting)])
                .map_err(|e| error(ACTION, &e))?;
        }
        self.is_enabled.store(fits, Ordering::Relaxed);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tempfile::TempDir;

    use crate::storage::kv::rocks::RocksEnv;
    use crate::storage::kv::rocks::tests::{A, B, spec};
    use crate::storage::kv::{Cf, KvStore, StoreEnv, WalMode, WriteBatch};

    const CACHE_BYTES: usize = 6 << 20;
    /// Two values never share a block.
    const VALUE_BYTES: usize = 32 << 10;

    fn open(dir: &TempDir) -> Arc<dyn KvStore> {
        let env = RocksEnv::new(CACHE_BYTES).with_state_memtables(8 << 20);
        let store = env.open(dir.path(), &spec(WalMode::None)).unwrap();
        store.adjust_cache_warming(&[A]).unwrap();
        store
    }

    fn flush_values(store: &dyn KvStore, cf: Cf, keys: std::ops::Range<u8>) {
        let mut batch = WriteBatch::new();
        keys.for_each(|key| batch.put(cf, [key], vec![key; VALUE_BYTES]));
        store.write(batch, false).unwrap();
        store.flush().unwrap();
    }

    fn is_cached(store: &dyn KvStore, cf: Cf, key: u8) -> bool {
        store.snapshot().in_memory().get(cf, &[key]).is_ok_and(|value| value.is_some())
    }

    fn read_cache_usage(store: &dyn KvStore) -> f64 {
        store.figures().iter().find(|(name, _)| *name == "block_cache_bytes").unwrap().1
    }

    #[test]
    fn compaction_replaces_the_cached_blocks_of_a_warmed_family() {
        let dir = TempDir::new().unwrap();
        let store = open(&dir);
        flush_values(&*store, A, 0..20);
        flush_values(&*store, B, 0..20);
        assert!(is_cached(&*store, A, 7));
        assert!(!is_cached(&*store, B, 7));
        let usage = read_cache_usage(&*store);

        flush_values(&*store, A, 0..20);
        store.compact(A, &[0], &[20]).unwrap();
        store.wait_for_compactions();
        assert!(is_cached(&*store, A, 7));
        assert!(read_cache_usage(&*store) < usage * 1.5);
    }

    #[test]
    fn warming_stops_while_the_tables_exceed_the_cache() {
        let dir = TempDir::new().unwrap();
        let store = open(&dir);
        flush_values(&*store, A, 0..80);
        store.adjust_cache_warming(&[A]).unwrap();
        flush_values(&*store, A, 80..90);
        assert!(!is_cached(&*store, A, 85));

        // Only the compaction compresses the values.
        store.compact(A, &[0], &[90]).unwrap();
        store.adjust_cache_warming(&[A]).unwrap();
        flush_values(&*store, A, 90..100);
        assert!(is_cached(&*store, A, 95));
    }
}
