//! The RocksDB implementation of [`KvStore`]. This is the only module that uses RocksDB (A10).
//! A "table" here is one of its SST files.
//!
//! A node has two stores, which are tuned differently: the Raft *log* (`WalMode::WriteAhead`) and
//! the *state* (`WalMode::None`).

mod cache_warming;
mod compaction_guard;
mod empty_ranges;
mod files;
mod framing;
mod integrity;
mod level_sizes;
mod manifest;
mod range_tracker;
mod ranges;
mod scan;
mod sizes;
mod skipped_keys;
mod synced_marker;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tombstone_tests;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rocksdb::{
    BlockBasedOptions, BottommostLevelCompaction, Cache, ColumnFamily, ColumnFamilyDescriptor,
    CompactOptions, DB, DBCompressionType, DBRawIteratorWithThreadMode, FlushOptions,
    IngestExternalFileOptions, Options, ReadOptions, ReadTier, SnapshotWithThreadMode,
    SstFileWriter, WriteOptions, checkpoint::Checkpoint,
};
use self_cell::self_cell;

use self::cache_warming::{CacheWarming, UNCACHE_DELETED_TABLES};
use self::compaction_guard::CompactionGuard;
use self::level_sizes::LevelSizes;
pub use self::level_sizes::SMALL_MEMTABLE_BYTES;
use self::range_tracker::{RangeTracker, SnapshotRanges};
use self::scan::{RangeScan, ScanOrder};
use self::skipped_keys::SkippedKeys;
use self::synced_marker::SyncedMarker;
use super::{
    Cf, EmptyScan, Error, FailedScan, FamilyFiles, KeyRange, KvScan, KvSnapshot, KvStore,
    RecentWrites, Result, StoreEnv, StoreErrorKind, StoreOptions, StoreSequences, StoreWrite,
    UnflushedData, WalMode, WriteBatch,
};

/// The fraction of a memtable used for its Bloom filter: ten bits per key for index entries.
const MEMTABLE_BLOOM_RATIO: f64 = 0.015;
/// The uncompressed block size of the state's tables: about fifty documents of a few hundred bytes.
/// Scans read fewer blocks than with RocksDB's 4 KiB. An uncached point lookup reads four times as
/// much, so individually read documents have their own cache (`document_cache`).
const BLOCK_BYTES: usize = 16 << 10;
/// The maximum number of consecutive tombstones that a memory-only scan skips before it defers to a
/// caller that may block.
const SKIPPED_AT_ONCE_MAX: u64 = 4_096;
/// A table is compacted as soon as it is written if half of this many consecutive keys are
/// tombstones.
const TOMBSTONE_WINDOW_KEYS: usize = 8_192;

/// Up to this many L0 tables are normal and do not count as a backlog: a compaction starts at four,
/// and more arrive while it runs.
const FLUSHED_TABLES_USUAL: u64 = 6;
/// The write buffer budget that the state's column families share, in memtables. Reaching it starts
/// a flush but does not block writers, because a long scan can retain flushed memtables.
pub const WRITE_BUDGET_MEMTABLES: usize = 4;
/// After a snapshot is released, RocksDB rewrites each bottommost table to drop the versions that
/// the snapshot may have retained. Reads take snapshots all the time, and few retain anything.
/// Without this delay, an import would compact the state twice as much, and rewrite tables of the
/// log that are about to be deleted.
const LAST_LEVEL_DELAY: &str = "bottommost_file_compaction_delay=3600";
/// Higher zstd levels take longer and save at most 1% more.
const LAST_LEVEL_ZSTD: &str = "bottommost_compression_opts={enabled=true;level=1}";
/// Makes a batched lookup search the memtable from the previous key, instead of from the top of the
/// skip list.
const LOOKUP_HINTS: &str = "memtable_batch_lookup_optimization=true";
/// The bounds on concurrent flushes and compactions, of which there is one per two cores. More
/// would compete with the log's fsync and with requests.
const BACKGROUND_JOBS: (usize, usize) = (2, 8);

/// The size of the separate cache for read-only stores, so that scanning a copy does not evict the
/// data that clients use.
const COPIES_CACHE_BYTES: usize = 8 << 20;

/// The write buffer size of an unused column family: RocksDB's minimum.
const EMPTY_BUFFER_BYTES: usize = 64 << 10;

/// The write buffer and cache size in the options for writing a bulk-load table.
const LOAD_BUFFER_BYTES: usize = 1 << 20;

/// Counts bulk-load tables, to give each a unique file name.
static TABLES_LOADED: AtomicU64 = AtomicU64::new(0);

/// Opens RocksDB stores that share one block cache.
pub struct RocksEnv {
    cache: Cache,
    cache_bytes: usize,
    /// The cache of read-only stores.
    copies_cache: Cache,
    /// Overrides the write buffer size of a writable state.
    state_memtable_bytes: Option<usize>,
}

impl RocksEnv {
    /// An environment whose stores share a block cache of `cache_bytes`.
    pub fn new(cache_bytes: usize) -> Self {
        Self {
            cache: Cache::new_hyper_clock_cache(cache_bytes, 0),
            cache_bytes,
            copies_cache: Cache::new_lru_cache(COPIES_CACHE_BYTES),
            state_memtable_bytes: None,
        }
    }

    /// Sets the size of the state's memtables. Its write buffer budget and its levels follow.
    #[must_use]
    pub fn with_state_memtables(self, memtable_bytes: usize) -> Self {
        Self { state_memtable_bytes: Some(memtable_bytes), ..self }
    }

    fn options(&self, spec: &StoreOptions) -> Options {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_paranoid_checks(true);
        options.set_atomic_flush(spec.logging == WalMode::None);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let jobs = (cores / 2).clamp(BACKGROUND_JOBS.0, BACKGROUND_JOBS.1);
        options.set_max_background_jobs(jobs as i32);
        options.set_keep_log_file_num(2);
        options.set_max_log_file_size(4 << 20);
        options.set_bytes_per_sync(1 << 20);
        options.set_max_open_files(512);
        options.set_wal_recovery_mode(rocksdb::DBRecoveryMode::TolerateCorruptedTailRecords);
        // A family with few writes keeps every write-ahead log until this limit flushes it.
        options.set_max_total_wal_size(2 * spec.write_buffer_bytes as u64);
        // Detects an older write-ahead log that is missing or truncated. The newest is checked
        // against the file `SYNCED`, which records the last synced write (see `synced_marker`).
        options.set_track_and_verify_wals_in_manifest(spec.logging == WalMode::WriteAhead);
        options
    }

    fn family_options(spec: &StoreOptions, cache: &Cache) -> Options {
        let mut block = BlockBasedOptions::default();
        block.set_block_cache(cache);
        block.set_cache_index_and_filter_blocks(true);
        block.set_pin_l0_filter_and_index_blocks_in_cache(true);
        block.set_format_version(5);
        let mut settings = vec![LAST_LEVEL_DELAY, LAST_LEVEL_ZSTD];
        if spec.logging == WalMode::None {
            settings.extend([LOOKUP_HINTS, UNCACHE_DELETED_TABLES]);
        }
        let parsed = Options::default().get_options_from_string(settings.join(";"));
        let mut options = parsed.expect("the column family options must be valid");
        match spec.logging {
            WalMode::WriteAhead => {
                // Log tables are short-lived and are only searched for keys that exist, so neither
                // compression nor Bloom filters pay off.
                options.set_compression_type(DBCompressionType::None);
                // Tables in L0 cannot be discarded. They do not overlap, so moving them is free.
                options.set_level_zero_file_num_compaction_trigger(1);
            }
            WalMode::None => {
                block.set_block_size(BLOCK_BYTES);
                block.set_bloom_filter(10.0, false);
                // Most lookups miss the memtable, such as those for a new ID or index entry.
                options.set_memtable_whole_key_filtering(true);
                options.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
                // zstd makes rows with UUIDs and their indexes a third smaller than LZ4, but on
                // every level it would use 10 to 17% of the CPU time of bulk inserts.
                let sizes = LevelSizes::new(spec.write_buffer_bytes);
                let flush_compression = sizes.flush_compression();
                options.set_compression_per_level(&[flush_compression, DBCompressionType::Lz4]);
                options.set_bottommost_compression_type(DBCompressionType::Zstd);
                options.set_max_bytes_for_level_base(sizes.base_level_bytes());
                options.set_target_file_size_base(sizes.table_bytes());
                options.set_max_compaction_bytes(sizes.merge_bytes_max());
                let window = TOMBSTONE_WINDOW_KEYS;
                options.add_compact_on_deletion_collector_factory(window, window / 2, 0.0);
            }
        }
        options.set_block_based_table_factory(&block);
        options.set_write_buffer_size(spec.write_buffer_bytes);
        options.set_level_compaction_dynamic_level_bytes(true);
        options
    }

    fn build_descriptors(
        spec: &StoreOptions,
        cache: &Cache,
        guard: Option<&CompactionGuard>,
    ) -> Vec<ColumnFamilyDescriptor> {
        let named = spec.families.iter().enumerate().map(|(position, name)| {
            let mut options = Self::family_options(spec, cache);
            options.set_disable_auto_compactions(guard.is_some_and(|it| it.is_paused(position)));
            ColumnFamilyDescriptor::new(*name, options)
        });
        // RocksDB requires a column family named `default`. It stays empty, so it gets the smallest
        // write buffer, whose Bloom filter is allocated up front.
        let mut empty = Self::family_options(spec, cache);
        empty.set_write_buffer_size(EMPTY_BUFFER_BYTES);
        named.chain([ColumnFamilyDescriptor::new("default", empty)]).collect()
    }

    /// Opens a checkpoint, or a store that is not open, for reading.
    fn open_copy(&self, dir: &Path, spec: &StoreOptions, mut options: Options) -> Result<DB> {
        options.create_if_missing(false);
        // Each additional thread would get its own malloc arena, which retains freed memory.
        options.set_max_file_opening_threads(1);
        let families = Self::build_descriptors(spec, &self.copies_cache, None);
        DB::open_cf_descriptors_read_only(&options, dir, families, false)
            .map_err(|e| open_error("opening the store for reading", &e))
    }
}

impl StoreEnv for RocksEnv {
    fn open(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        framing::check(dir)?;
        let mut options = self.options(spec);
        let is_state = spec.logging == WalMode::None;
        let skipped_keys = is_state.then(|| SkippedKeys::enable(&mut options));
        let mut sized = spec.clone();
        if is_state {
            sized.write_buffer_bytes = self.state_memtable_bytes.unwrap_or(spec.write_buffer_bytes);
            options.set_db_write_buffer_size(sized.write_buffer_bytes * WRITE_BUDGET_MEMTABLES);
        }
        let guard = is_state.then(|| CompactionGuard::new(dir, &sized));
        let families = Self::build_descriptors(&sized, &self.cache, guard.as_ref());
        let db = DB::open_cf_descriptors(&options, dir, families)
            .map_err(|e| open_error("opening the store", &e))?;
        let mut store = RocksStore::new(db, &sized);
        if is_state {
            store.skipped_keys = skipped_keys;
            store.compaction_guard = guard;
            store.cache_warming = Some(CacheWarming::new(self.cache_bytes));
            store.empty_ranges = Some(RangeTracker::new(spec.families.len()));
        } else {
            store.synced = Some(SyncedMarker::open(dir)?);
        }
        Ok(Arc::new(store))
    }

    fn open_read_only(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>> {
        framing::check(dir)?;
        Ok(Arc::new(RocksStore::new(self.open_copy(dir, spec, self.options(spec))?, spec)))
    }

    fn verify(&self, dir: &Path, spec: &StoreOptions, bytes_per_second: Option<u64>) -> Result<()> {
        integrity::verify(self, dir, spec, bytes_per_second)
    }

    fn has_torn_tail(&self, dir: &Path, spec: &StoreOptions) -> Result<bool> {
        integrity::has_torn_tail(self, dir, spec)
    }

    fn drop_torn_tail(&self, dir: &Path, copy_prefix: &Path) -> Result<()> {
        integrity::drop_torn_tail(dir, copy_prefix)
    }
}

struct RocksStore {
    db: Arc<DB>,
    families: &'static [&'static str],
    logging: WalMode,
    /// Present if the store has a write-ahead log and is writable.
    synced: Option<SyncedMarker>,
    /// Present in a writable state. The log deletes only by range.
    empty_ranges: Option<Arc<RangeTracker>>,
    /// Present in a writable state.
    skipped_keys: Option<SkippedKeys>,
    /// Present in a writable state.
    cache_warming: Option<CacheWarming>,
    /// Present in a writable state.
    compaction_guard: Option<CompactionGuard>,
}

impl RocksStore {
    fn new(db: DB, spec: &StoreOptions) -> Self {
        Self {
            db: Arc::new(db),
            families: spec.families,
            logging: spec.logging,
            synced: None,
            empty_ranges: None,
            skipped_keys: None,
            cache_warming: None,
            compaction_guard: None,
        }
    }

    /// Runs `change`, which adds or removes tables without a write batch.
    fn change_files(&self, change: impl FnOnce() -> Result<()>) -> Result<()> {
        match &self.empty_ranges {
            Some(tracker) => tracker.track_file_change(change),
            None => change(),
        }
    }

    fn family(&self, cf: Cf) -> Result<&ColumnFamily> {
        family(&self.db, self.families, cf)
    }

    /// The value of `property` for each column family that has it.
    fn of_families(&self, property: &str) -> impl Iterator<Item = u64> {
        (0..self.families.len())
            .filter_map(|n| self.family(Cf(n as u8)).ok())
            .filter_map(move |cf| self.db.property_int_value_cf(cf, property).ok().flatten())
    }

    /// A store-wide property, or 0 if RocksDB does not have it.
    fn read_property(&self, name: &str) -> u64 {
        self.db.property_int_value(name).ok().flatten().unwrap_or(0)
    }
}

fn family<'a>(db: &'a DB, families: &'static [&'static str], cf: Cf) -> Result<&'a ColumnFamily> {
    families.get(cf.index()).and_then(|name| db.cf_handle(name)).ok_or_else(|| {
        Error::new(
            StoreErrorKind::Misuse,
            "finding a column family",
            format!("{cf:?} does not exist"),
        )
    })
}

impl KvStore for RocksStore {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.db.get_cf(self.family(cf)?, key).map_err(|e| error("reading", &e))
    }

    fn get_durable(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        self.db
            .get_cf_opt(self.family(cf)?, key, &options)
            .map_err(|e| error("reading persisted data", &e))
    }

    fn write(&self, batch: WriteBatch, sync: bool) -> Result<()> {
        let mut native = rocksdb::WriteBatch::with_capacity_bytes(batch.bytes_max());
        // Finding a column family searches by name, and consecutive writes mostly share one.
        let mut last_family: Option<(Cf, &ColumnFamily)> = None;
        for write in batch.writes() {
            let (StoreWrite::Put { cf, .. }
            | StoreWrite::Delete { cf, .. }
            | StoreWrite::DeleteRange { cf, .. }) = write;
            let family = match last_family {
                Some((last_cf, family)) if last_cf == *cf => family,
                _ => self.family(*cf)?,
            };
            last_family = Some((*cf, family));
            match write {
                StoreWrite::Put { key, value, .. } => native.put_cf(family, key, value),
                StoreWrite::Delete { key, .. } => native.delete_cf(family, key),
                StoreWrite::DeleteRange { from, to, .. } => {
                    native.delete_range_cf(family, from, to)
                }
            }
        }
        // Do not enable `memtable_insert_hint_per_batch`. With a concurrent writer, RocksDB reuses
        // the hints of point keys for range deletes, which have a separate list, and loses what it
        // inserts into the wrong list (as it did with prefixes:
        // https://github.com/facebook/rocksdb/pull/12558).
        let mut options = WriteOptions::default();
        match self.logging {
            WalMode::WriteAhead => options.set_sync(sync),
            WalMode::None if sync => {
                return Err(Error::new(
                    StoreErrorKind::Misuse,
                    "writing",
                    "cannot sync the write to disk because the store has no write-ahead log",
                ));
            }
            WalMode::None => options.disable_wal(true),
        }
        let write = || self.db.write_opt(native, &options).map_err(|e| error("writing", &e));
        match &self.empty_ranges {
            Some(tracker) => tracker.track_write(&batch, write)?,
            None => write()?,
        }
        match self.synced.as_ref().filter(|_| sync) {
            Some(synced) => synced.advance(self.db.latest_sequence_number()),
            None => Ok(()),
        }
    }

    /// Writes an SST file and ingests it, which avoids sorting and compaction.
    fn load(&self, cf: Cf, pairs: &mut dyn KvScan) -> Result<()> {
        // RocksDB cannot finish an empty table.
        let Some((key, value)) = pairs.next()? else { return Ok(()) };
        let family = self.family(cf)?;
        let failed = |failure: rocksdb::Error| error("loading", &failure);
        let spec = StoreOptions {
            families: self.families,
            logging: self.logging,
            write_buffer_bytes: LOAD_BUFFER_BYTES,
        };
        let options = RocksEnv::family_options(&spec, &Cache::new_lru_cache(LOAD_BUFFER_BYTES));
        let number = TABLES_LOADED.fetch_add(1, Ordering::Relaxed);
        let path = self.db.path().join(format!("load-{number}.new"));
        let mut table = SstFileWriter::create(&options);
        table.open(&path).map_err(failed)?;
        table.put(key, value).map_err(failed)?;
        while let Some((key, value)) = pairs.next()? {
            table.put(key, value).map_err(failed)?;
        }
        table.finish().map_err(failed)?;
        let mut ingestion = IngestExternalFileOptions::default();
        ingestion.set_move_files(true);
        self.change_files(|| {
            self.db.ingest_external_file_cf_opts(family, &ingestion, vec![path]).map_err(failed)
        })
    }

    /// Deletes the tables whose keys are all in the span. RocksDB skips tables in level 0 and those
    /// that are being compacted.
    fn discard_files(&self, cf: Cf, first: &[u8], last: &[u8]) -> Result<()> {
        let deleted = self.db.delete_file_in_range_cf(self.family(cf)?, first, last);
        // Deleting can take seconds, and affects no key that is in use, so writers do not wait.
        self.change_files(|| deleted.map_err(|e| error("deleting table files", &e)))
    }

    fn compact(&self, cf: Cf, first: &[u8], last: &[u8]) -> Result<()> {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db.compact_range_cf_opt(self.family(cf)?, Some(first), Some(last), &options);
        // The C API discards the status, but a failure also counts as a background error.
        if self.background_errors() > 0 {
            let detail = "RocksDB reported a background error; see the file LOG of the store";
            return Err(Error::new(StoreErrorKind::Io, "compacting", detail));
        }
        Ok(())
    }

    fn forget_deleted_files(&self) -> Result<()> {
        manifest::replace_manifest(&self.db)
    }

    fn list_files(&self) -> Vec<FamilyFiles> {
        let mut families = files::list_files(&self.db, self.families);
        for (position, files) in families.iter_mut().enumerate() {
            let Ok(family) = self.family(Cf(position as u8)) else { continue };
            let read = |name| self.db.property_int_value_cf(family, name).ok().flatten();
            files.unflushed_deletions = read("rocksdb.num-deletes-active-mem-table").unwrap_or(0);
            files.base_level = read("rocksdb.base-level").unwrap_or(0) as usize;
            if let Some(guard) = &self.compaction_guard {
                files.merge_bytes_max = guard.read_settings(position).sizes.merge_bytes_max();
            }
        }
        families
    }

    fn read_sequences(&self) -> StoreSequences {
        let latest = self.db.latest_sequence_number();
        let read = |name| self.db.property_int_value(name).ok().flatten();
        // RocksDB also reports 0 if there is no snapshot.
        let seen_by_all = match read("rocksdb.oldest-snapshot-sequence") {
            Some(0) if read("rocksdb.num-snapshots") == Some(0) => latest,
            oldest => oldest.unwrap_or(0),
        };
        StoreSequences { latest, seen_by_all }
    }

    fn adjust_cache_warming(&self, families: &[Cf]) -> Result<()> {
        let Some(warming) = &self.cache_warming else { return Ok(()) };
        let families = families.iter().map(|cf| self.family(*cf)).collect::<Result<Vec<_>>>()?;
        warming.adjust(&self.db, &families)
    }

    fn adjust_compactions(&self, free_bytes: u64, writes: RecentWrites) -> Result<()> {
        let Some(guard) = &self.compaction_guard else { return Ok(()) };
        let files = self.list_files();
        let families = (0..files.len()).map(|position| self.family(Cf(position as u8)));
        guard.adjust(&self.db, &families.collect::<Result<Vec<_>>>()?, &files, free_bytes, writes)
    }

    fn take_skipped_keys(&self) -> u64 {
        self.skipped_keys.as_ref().map_or(0, SkippedKeys::take)
    }

    fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        let take = || RocksView::new(self.db.clone(), |db| SnapshotWithThreadMode::new(db));
        let shared = match &self.empty_ranges {
            Some(tracker) => {
                let (view, ranges) = tracker.track_snapshot(take);
                SharedSnapshot { view, empty_ranges: Some(ranges) }
            }
            None => SharedSnapshot { view: take(), empty_ranges: None },
        };
        Arc::new(RocksSnapshot {
            shared: Arc::new(shared),
            families: self.families,
            reads_disk: true,
        })
    }

    fn flush(&self) -> Result<()> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let families = (0..self.families.len())
            .map(|n| self.family(Cf(n as u8)))
            .collect::<Result<Vec<_>>>()?;
        self.db.flush_cfs_opt(&families, &options).map_err(|e| error("flushing", &e))
    }

    fn checkpoint(&self, dir: &Path) -> Result<()> {
        // Verify the store's `CURRENT` file first: a checkpoint gets a new one, which would hide
        // damage. Try twice, because the check can race with a switch to a new MANIFEST.
        let check_current = || {
            let missing =
                || Error::corruption("beginning a checkpoint", "the CURRENT file is missing");
            framing::current_manifest(self.db.path())?.ok_or_else(missing)
        };
        check_current().or_else(|_| check_current())?;
        // Recreate the file `SYNCED` if it was deleted. Every scrub takes a checkpoint, and so
        // repairs it.
        self.synced.iter().try_for_each(|synced| synced.reopen(self.db.path()))?;
        let checkpoint =
            Checkpoint::new(&self.db).map_err(|e| error("beginning a checkpoint", &e))?;
        checkpoint.create_checkpoint(dir).map_err(|e| error("writing a checkpoint", &e))
    }

    #[cfg(test)]
    fn wait_for_compactions(&self) {
        self.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
    }

    fn is_stalled(&self) -> bool {
        ["rocksdb.is-write-stopped", "rocksdb.actual-delayed-write-rate"]
            .into_iter()
            .any(|sign| self.read_property(sign) > 0)
    }

    fn compaction_backlog(&self) -> u32 {
        // Slower writes would not help a family that is paused.
        let is_paused = |n| self.compaction_guard.as_ref().is_some_and(|it| it.is_paused(n));
        let counts = self.of_families("rocksdb.num-files-at-level0").enumerate();
        let tables = counts.filter(|(n, _)| !is_paused(*n)).map(|(_, it)| it).max().unwrap_or(0);
        u32::try_from(tables.saturating_sub(FLUSHED_TABLES_USUAL)).unwrap_or(u32::MAX)
    }

    fn background_errors(&self) -> u64 {
        self.read_property("rocksdb.background-errors")
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        let sum = |property: &str| self.of_families(property).sum::<u64>() as f64;
        let store_wide = |property: &str| self.read_property(property) as f64;
        vec![
            ("sst_bytes", sum("rocksdb.total-sst-files-size")),
            ("live_data_bytes", sum("rocksdb.estimate-live-data-size")),
            ("memtable_bytes", sum("rocksdb.cur-size-all-mem-tables")),
            ("table_reader_bytes", sum("rocksdb.estimate-table-readers-mem")),
            ("pending_compaction_bytes", sum("rocksdb.estimate-pending-compaction-bytes")),
            ("compaction_backlog_tables", f64::from(self.compaction_backlog())),
            ("block_cache_bytes", store_wide("rocksdb.block-cache-usage")),
            ("running_compactions", store_wide("rocksdb.num-running-compactions")),
            ("running_flushes", store_wide("rocksdb.num-running-flushes")),
            ("write_stopped", store_wide("rocksdb.is-write-stopped")),
            (
                "delayed_write_rate_bytes_per_second",
                store_wide("rocksdb.actual-delayed-write-rate"),
            ),
            ("background_errors", store_wide("rocksdb.background-errors")),
        ]
    }
}

type DbSnapshot<'a> = SnapshotWithThreadMode<'a, DB>;
type RawIterator<'a> = DBRawIteratorWithThreadMode<'a, DB>;

self_cell!(
    /// A RocksDB snapshot together with the database that it borrows from.
    struct RocksView {
        owner: Arc<DB>,
        #[covariant]
        dependent: DbSnapshot,
    }
);

/// What a snapshot shares with its memory-only version.
struct SharedSnapshot {
    view: RocksView,
    empty_ranges: Option<SnapshotRanges>,
}

struct RocksSnapshot {
    shared: Arc<SharedSnapshot>,
    families: &'static [&'static str],
    reads_disk: bool,
}

impl RocksSnapshot {
    fn options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        if !self.reads_disk {
            options.set_read_tier(ReadTier::BlockCache);
            options.set_max_skippable_internal_keys(SKIPPED_AT_ONCE_MAX);
        }
        options
    }

    /// An unpositioned iterator over `from..to`.
    fn open_iterator(
        &self,
        cf: Cf,
        from: &[u8],
        to: &[u8],
        mut options: ReadOptions,
    ) -> Result<RawIterator<'_>> {
        options.set_iterate_lower_bound(from);
        options.set_iterate_upper_bound(to);
        let family = family(self.shared.view.borrow_owner(), self.families, cf)?;
        Ok(self.shared.view.borrow_dependent().raw_iterator_cf_opt(family, options))
    }

    /// Converts a read error.
    fn error(&self, what: &'static str, error: &rocksdb::Error) -> Error {
        read_error(self.reads_disk, what, error)
    }
}

impl KvSnapshot for RocksSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let family = family(self.shared.view.borrow_owner(), self.families, cf)?;
        let found = self.shared.view.borrow_dependent().get_cf_opt(family, key, self.options());
        found.map_err(|e| self.error("reading a snapshot", &e))
    }

    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>> {
        if !self.reads_disk {
            // RocksDB's multi-get can read from disk even in this mode. When it does not, it
            // returns an empty value for a key whose block is not cached.
            return keys.iter().map(|key| self.get(cf, key)).collect();
        }
        let db = self.shared.view.borrow_owner();
        let family = family(db, self.families, cf)?;
        let mut options = self.options();
        options.set_snapshot(self.shared.view.borrow_dependent());
        let found =
            db.batched_multi_get_cf_opt(&family, keys, keys.is_sorted(), &options).into_iter();
        let value = |value: rocksdb::DBPinnableSlice<'_>| value.to_vec();
        found
            .map(|found| Ok(found.map_err(|e| error("reading a snapshot", &e))?.map(value)))
            .collect()
    }

    fn bytes_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<u64> {
        let db = self.shared.view.borrow_owner();
        sizes::bytes_between(db, family(db, self.families, cf)?, from, to)
    }

    fn unflushed_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<UnflushedData> {
        let db = self.shared.view.borrow_owner();
        sizes::unflushed_between(db, family(db, self.families, cf)?, from, to)
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        let order = if reverse { ScanOrder::Descending } else { ScanOrder::Ascending };
        Box::new(RangeScan::new(self, cf, (from.to_vec(), to.to_vec()), order))
    }

    fn scan_ranges<'a>(&'a self, cf: Cf, ranges: Vec<KeyRange>) -> Box<dyn KvScan + 'a> {
        match ranges::MultiRangeScan::new(self, cf, ranges) {
            Ok(Some(scan)) => Box::new(scan),
            Ok(None) => Box::new(EmptyScan),
            Err(error) => Box::new(FailedScan(error)),
        }
    }

    fn share_files(&self, _collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        if !self.reads_disk {
            let detail = "later reads may need the disk";
            return Err(Error::new(StoreErrorKind::NotInMemory, "sharing a snapshot", detail));
        }
        Ok(Arc::new(Self {
            shared: self.shared.clone(),
            families: self.families,
            reads_disk: true,
        }))
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(Self { shared: self.shared.clone(), families: self.families, reads_disk: false })
    }
}

/// Converts a read error. `Incomplete` means `NotInMemory` only for memory-only reads.
fn read_error(reads_disk: bool, what: &'static str, native: &rocksdb::Error) -> Error {
    match native.kind() {
        rocksdb::ErrorKind::Incomplete if !reads_disk => Error::new(
            StoreErrorKind::NotInMemory,
            what,
            "the memory-only read cannot be completed because the data is not cached or too many \
             deleted keys would have to be skipped",
        ),
        _ => error(what, native),
    }
}

/// Converts and frees the error of a call to RocksDB's C API.
///
/// # Safety
/// `error` must be null, or an error of that API which is not used afterwards.
#[allow(unsafe_code)]
unsafe fn check_c_error(what: &'static str, error: *mut std::ffi::c_char) -> Result<()> {
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: an error is a NUL-terminated string that the caller owns and frees once.
    let detail = unsafe {
        let detail = std::ffi::CStr::from_ptr(error).to_string_lossy().into_owned();
        librocksdb_sys::rocksdb_free(error.cast());
        detail
    };
    Err(Error::new(StoreErrorKind::Io, what, detail))
}

/// An error while opening a store. A missing file counts as corruption.
fn open_error(what: &'static str, native: &rocksdb::Error) -> Error {
    let error = error(what, native);
    if integrity::is_damage(&error.detail) { Error::corruption(what, error.detail) } else { error }
}

fn error(what: &'static str, error: &rocksdb::Error) -> Error {
    let detail = error.to_string();
    let kind = match error.kind() {
        rocksdb::ErrorKind::Corruption => StoreErrorKind::Corruption,
        rocksdb::ErrorKind::Busy => StoreErrorKind::Busy,
        _ if detail.contains("No space left") => StoreErrorKind::NoSpace,
        // The store is locked by another process or by this one.
        _ if detail.contains("While lock file")
            || detail.contains("lock hold by current process") =>
        {
            StoreErrorKind::Busy
        }
        _ => StoreErrorKind::Io,
    };
    Error::new(kind, what, detail)
}
