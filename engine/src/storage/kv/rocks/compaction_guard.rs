//! Pauses the automatic compactions of a column family while they might not fit on the disk.
//!
//! RocksDB merges L0 with the whole level below it, however little space is free, and the failed
//! write would fence the node. Manual compactions check the space first, so they continue.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use rocksdb::{ColumnFamily, DB};

use super::error;
use crate::storage::kv::{FamilyFiles, Result, StoreFile};

const ACTION: &str = "pausing or resuming compactions";
/// A compaction leaves this fraction of the free space for the log and for other families.
const UNTOUCHED_DIVISOR: u64 = 4;

/// Which column families of a store have their automatic compactions paused.
pub(super) struct CompactionGuard {
    paused: Vec<AtomicBool>,
}

impl CompactionGuard {
    /// The guard of the store in `dir`, before that is opened. RocksDB compacts as soon as it has
    /// opened a store, so all families begin paused unless a copy of it would fit.
    pub(super) fn new(dir: &Path, family_count: usize) -> Self {
        let files = fs::read_dir(dir).into_iter().flatten().flatten();
        let stored_bytes: u64 = files.flat_map(|file| file.metadata()).map(|it| it.len()).sum();
        let is_paused = rustix::fs::statvfs(dir)
            .is_ok_and(|disk| disk.f_blocks > 0 && disk.f_bavail * disk.f_frsize < stored_bytes);
        Self { paused: (0..family_count).map(|_| AtomicBool::new(is_paused)).collect() }
    }

    /// Whether the family at `position` is paused.
    pub(super) fn is_paused(&self, position: usize) -> bool {
        self.paused.get(position).is_some_and(|paused| paused.load(Ordering::Relaxed))
    }

    /// Pauses or resumes `family`, which is at `position` and has `files`.
    pub(super) fn adjust(
        &self,
        db: &DB,
        position: usize,
        family: &ColumnFamily,
        files: &FamilyFiles,
        free_bytes: u64,
    ) -> Result<()> {
        let read = |name| db.property_int_value_cf(family, name).map_err(|e| error(ACTION, &e));
        let base_level = read("rocksdb.base-level")?.unwrap_or(0) as usize;
        let memtable_bytes = read("rocksdb.cur-size-all-mem-tables")?.unwrap_or(0);
        // A flush starts the compaction, which then writes the same data again.
        let needed_bytes = estimate_largest_input(files, base_level) + 2 * memtable_bytes;
        let must_pause = needed_bytes > free_bytes - free_bytes / UNTOUCHED_DIVISOR;
        if must_pause != self.is_paused(position) {
            db.set_options_cf(family, &[("disable_auto_compactions", &must_pause.to_string())])
                .map_err(|e| error(ACTION, &e))?;
            self.paused[position].store(must_pause, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The most bytes that an automatic compaction reads, if L0 is merged into `base_level`.
fn estimate_largest_input(files: &FamilyFiles, base_level: usize) -> u64 {
    let sum_bytes = |level: &Vec<StoreFile>| level.iter().map(|file| file.bytes).sum::<u64>();
    // `levels` begins with L1.
    let base_bytes: u64 = files.levels.iter().take(base_level).map(sum_bytes).sum();
    (sum_bytes(&files.flushed) + base_bytes).max(files.merge_bytes_max.min(files.count_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::kv::rocks::tests::{store, write};

    #[test]
    fn only_the_level_below_l0_is_rewritten_whole() {
        let level = |bytes| {
            let keys = vec![0]..=vec![9];
            vec![StoreFile { keys, bytes, entries: 1, deletions: 0, newest_sequence: 0 }]
        };
        let files = FamilyFiles {
            flushed: level(10),
            levels: vec![Vec::new(), level(100), level(1_000)],
            unflushed_deletions: 0,
            merge_bytes_max: 40,
        };
        assert_eq!([1, 2, 3].map(|base| estimate_largest_input(&files, base)), [40, 110, 1_110]);
    }

    #[test]
    fn compactions_wait_for_disk_space_without_slowing_writes() {
        let (store, _dir) = store();
        write(&*store, "a=0 z=0");
        store.adjust_compactions(0).unwrap();
        for value in 0..30 {
            write(&*store, &format!("a={value} z={value}"));
            store.flush().unwrap();
        }
        store.wait_for_compactions();
        assert_eq!(store.list_files()[0].flushed.len(), 30);
        assert!(!store.is_stalled() && store.compaction_backlog() == 0);

        store.adjust_compactions(1 << 30).unwrap();
        store.wait_for_compactions();
        assert!(store.list_files()[0].flushed.is_empty());
    }
}
