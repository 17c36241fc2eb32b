//! Keeps the automatic compactions of a column family within the free disk space.
//!
//! RocksDB merges L0 with the whole level below it, however little space is free, and the failed
//! write would fence the node. The levels therefore shrink as the disk fills. If it fills too fast
//! for that, the compactions are paused. Manual ones check the space first, so they continue.
//!
//! During a load, L0 collects more tables if the space allows it, because each compaction would
//! rewrite the rows of the previous ones.

use std::fs;
use std::path::Path;

use parking_lot::Mutex;
use rocksdb::{ColumnFamily, DB};

use super::error;
use super::level_sizes::LevelSizes;
use crate::storage::kv::{
    FamilyFiles, RecentWrites, Result, StoreOptions, find_overlapping, sum_bytes,
};

const ACTION: &str = "adjusting compactions to the free disk space";
/// A compaction leaves this fraction of the free space for the log and for other families.
const UNTOUCHED_DIVISOR: u64 = 4;
/// The number of tables in L0 that starts a compaction, normally and during a load.
const FLUSHED_TABLES_MAX: u32 = 4;
const LOADED_TABLES_MAX: u32 = 10;
/// The higher number applies only if the free space holds this many memtables.
const FREE_MEMTABLES_FOR_LOAD: u64 = 64;

/// How RocksDB compacts a column family.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CompactionSettings {
    pub(super) sizes: LevelSizes,
    flushed_tables_max: u32,
    is_paused: bool,
    /// False after a failed change, which RocksDB may have made nevertheless.
    is_confirmed: bool,
}

/// The settings of the column families of a store.
pub(super) struct CompactionGuard {
    /// The sizes on a disk with enough free space.
    configured: LevelSizes,
    families: Vec<Mutex<CompactionSettings>>,
}

impl CompactionGuard {
    /// The guard of the store in `dir`, before that is opened. RocksDB compacts as soon as it has
    /// opened a store, so all families begin paused unless a copy of it would fit.
    pub(super) fn new(dir: &Path, spec: &StoreOptions) -> Self {
        let files = fs::read_dir(dir).into_iter().flatten().flatten();
        let stored_bytes: u64 = files.flat_map(|file| file.metadata()).map(|it| it.len()).sum();
        let is_paused = rustix::fs::statvfs(dir)
            .is_ok_and(|disk| disk.f_blocks > 0 && disk.f_bavail * disk.f_frsize < stored_bytes);
        let configured = LevelSizes::new(spec.write_buffer_bytes);
        let settings = CompactionSettings {
            sizes: configured,
            flushed_tables_max: FLUSHED_TABLES_MAX,
            is_paused,
            is_confirmed: true,
        };
        Self { configured, families: spec.families.iter().map(|_| Mutex::new(settings)).collect() }
    }

    /// The settings of the family at `position`.
    pub(super) fn read_settings(&self, position: usize) -> CompactionSettings {
        *self.families[position].lock()
    }

    /// Whether the family at `position` is paused.
    pub(super) fn is_paused(&self, position: usize) -> bool {
        self.read_settings(position).is_paused
    }

    /// Resizes, pauses or resumes each of the `families`, which have `files`. A failure for one
    /// does not keep the others from being adjusted.
    pub(super) fn adjust(
        &self,
        db: &DB,
        families: &[&ColumnFamily],
        files: &[FamilyFiles],
        free_bytes: u64,
        writes: RecentWrites,
    ) -> Result<()> {
        let measure = |family: &&ColumnFamily| {
            let bytes = db.property_int_value_cf(*family, "rocksdb.cur-size-all-mem-tables");
            Ok(bytes.map_err(|e| error(ACTION, &e))?.unwrap_or(0))
        };
        let unflushed = families.iter().map(measure).collect::<Result<Vec<u64>>>()?;
        // A smaller size also applies to the current memtable, and so flushes all families.
        let can_flush = 2 * unflushed.iter().sum::<u64>() < free_bytes;
        let can_wait = writes == RecentWrites::Load
            && free_bytes / FREE_MEMTABLES_FOR_LOAD >= self.configured.memtable_bytes;
        let mut result = Ok(());
        for (position, family) in families.iter().enumerate() {
            // A flush starts the compaction, which then writes the same data again.
            let needed_bytes = estimate_largest_input(&files[position]) + 2 * unflushed[position];
            let current = self.read_settings(position);
            let fitting = current.sizes.fit(free_bytes, self.configured);
            let wanted = CompactionSettings {
                sizes: if can_flush { fitting } else { current.sizes },
                flushed_tables_max: if can_wait { LOADED_TABLES_MAX } else { FLUSHED_TABLES_MAX },
                is_paused: needed_bytes > free_bytes - free_bytes / UNTOUCHED_DIVISOR,
                is_confirmed: true,
            };
            if wanted != current {
                let changed = change_settings(db, family, wanted);
                *self.families[position].lock() =
                    CompactionSettings { is_confirmed: changed.is_ok(), ..wanted };
                result = result.and(changed);
            }
        }
        result
    }
}

fn change_settings(db: &DB, family: &ColumnFamily, settings: CompactionSettings) -> Result<()> {
    let sizes = settings.sizes.to_options().map(|(name, bytes)| (name, bytes.to_string()));
    let is_paused = settings.is_paused.to_string();
    let flushed_tables_max = settings.flushed_tables_max.to_string();
    let mut options = vec![
        ("disable_auto_compactions", is_paused.as_str()),
        ("level0_file_num_compaction_trigger", flushed_tables_max.as_str()),
    ];
    options.extend(sizes.iter().map(|(name, value)| (*name, value.as_str())));
    db.set_options_cf(family, &options).map_err(|e| error(ACTION, &e))
}

/// The most bytes that an automatic compaction reads.
fn estimate_largest_input(files: &FamilyFiles) -> u64 {
    let base_bytes = sum_bytes(files.levels.iter().take(files.base_level).flatten());
    let mut bytes_max = sum_bytes(&files.flushed) + base_bytes;
    // A file that was written on an emptier disk can overlap more than `merge_bytes_max`.
    for (level, next) in files.levels.iter().zip(files.levels.iter().skip(1)) {
        for file in level {
            bytes_max = bytes_max.max(file.bytes + sum_bytes(find_overlapping(next, &file.keys)));
        }
    }
    bytes_max.max(files.merge_bytes_max.min(files.count_bytes()))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::storage::kv::rocks::RocksEnv;
    use crate::storage::kv::rocks::tests::{spec, store, write};
    use crate::storage::kv::{StoreEnv, StoreFile, WalMode};

    #[test]
    fn only_the_level_below_l0_is_rewritten_whole() {
        let file = |first, last, bytes| {
            let keys = vec![first]..=vec![last];
            StoreFile { keys, bytes, entries: 1, deletions: 0, newest_sequence: 0 }
        };
        let estimate = |base_level, last_key_of_l2| {
            estimate_largest_input(&FamilyFiles {
                flushed: vec![file(0, 9, 10)],
                levels: vec![
                    Vec::new(),
                    vec![file(0, last_key_of_l2, 5)],
                    (0..10).map(|key| file(key, key, 20)).collect(),
                ],
                base_level,
                unflushed_deletions: 0,
                merge_bytes_max: 40,
            })
        };
        assert_eq!(estimate(2, 0), 40);
        assert_eq!(estimate(2, 4), 5 + 5 * 20);
        assert_eq!(estimate(3, 0), 10 + 5 + 10 * 20);
    }

    #[test]
    fn compactions_wait_for_disk_space_without_slowing_writes() {
        let (store, _dir) = store();
        write(&*store, "a=0 z=0");
        store.adjust_compactions(0, RecentWrites::Ordinary).unwrap();
        for value in 0..30 {
            write(&*store, &format!("a={value} z={value}"));
            store.flush().unwrap();
        }
        store.wait_for_compactions();
        assert_eq!(store.list_files()[0].flushed.len(), 30);
        assert!(!store.is_stalled() && store.compaction_backlog() == 0);

        store.adjust_compactions(1 << 30, RecentWrites::Ordinary).unwrap();
        store.wait_for_compactions();
        assert!(store.list_files()[0].flushed.is_empty());
    }

    #[test]
    fn compactions_wait_for_the_end_of_a_load() {
        let (store, _dir) = store();
        store.adjust_compactions(1 << 40, RecentWrites::Load).unwrap();
        for value in 0..8 {
            write(&*store, &format!("a={value} z={value}"));
            store.flush().unwrap();
        }
        store.wait_for_compactions();
        assert_eq!(store.list_files()[0].flushed.len(), 8);

        store.adjust_compactions(1 << 40, RecentWrites::Ordinary).unwrap();
        store.wait_for_compactions();
        assert!(store.list_files()[0].flushed.is_empty());
    }

    #[test]
    fn a_sudden_loss_of_space_starts_no_flush() {
        let dir = TempDir::new().unwrap();
        let options = StoreOptions { write_buffer_bytes: 32 << 20, ..spec(WalMode::None) };
        let store = RocksEnv::new(1 << 20).open(dir.path(), &options).unwrap();
        let value = "x".repeat(100 << 10);
        for key in 0..30 {
            write(&*store, &format!("{key}={value}"));
            if key == 20 {
                store.adjust_compactions(1 << 20, RecentWrites::Ordinary).unwrap();
            }
        }
        store.wait_for_compactions();
        assert_eq!(store.list_files()[0].count_bytes(), 0);
    }

    #[test]
    fn compactions_resume_after_a_change_that_could_not_be_saved() {
        let (store, dir) = store();
        let elsewhere = TempDir::new().unwrap();
        write(&*store, "a=0");
        fs::rename(dir.path(), elsewhere.path()).unwrap();
        store.adjust_compactions(0, RecentWrites::Ordinary).unwrap_err();
        fs::rename(elsewhere.path(), dir.path()).unwrap();

        store.adjust_compactions(1 << 40, RecentWrites::Ordinary).unwrap();
        for value in 0..30 {
            write(&*store, &format!("a={value} z={value}"));
            store.flush().unwrap();
        }
        store.wait_for_compactions();
        assert!(store.list_files()[0].flushed.len() < 30);
    }
}
