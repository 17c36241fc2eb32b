//! Checks of a closed store or a checkpoint: block checksums, lost writes and torn log tails.

use std::ffi::{CStr, c_int};
use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::path::Path;
use std::ptr;

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB, Options};

use super::super::{Error, Result, StoreErrorKind, StoreOptions};
use super::framing::{self, TornTail};
use super::{RocksEnv, synced_marker};

/// How often the rate limiter hands out its budget. Short periods keep bursts small.
const REFILL_MICROS: i64 = 10_000;
/// RocksDB's default. It has no effect here, because all reads have the same priority.
const FAIRNESS: i32 = 10;
/// `RateLimiter::Mode::kReadsOnly`.
const READS_ONLY: c_int = 0;
/// `Env::IO_LOW`. Reads without a priority bypass the rate limiter.
const LOW_PRIORITY: c_int = 0;

/// See [`super::StoreEnv::verify`].
pub(super) fn verify(
    env: &RocksEnv,
    dir: &Path,
    spec: &StoreOptions,
    bytes_per_second: Option<u64>,
) -> Result<()> {
    framing::check(dir)?;
    let mut options = env.options(spec);
    if let Some(rate) = bytes_per_second {
        limit_reads(&mut options, rate);
    }
    verify_blocks(&env.open_copy(dir, spec, options)?)
}

/// See [`super::StoreEnv::has_torn_tail`].
pub(super) fn has_torn_tail(env: &RocksEnv, dir: &Path, spec: &StoreOptions) -> Result<bool> {
    let logs = framing::inspect(dir)?;
    // `synced` is the sequence number of the last write that is known to have been fsynced.
    let (synced, is_torn) = (synced_marker::read(dir)?, !logs.torn_tails.is_empty());
    if logs.last_sequence >= synced {
        return Ok(is_torn);
    }
    // The logs are empty after a flush, and then only the tables have the last sequence number.
    let mut options = env.options(spec);
    options.set_wal_recovery_mode(rocksdb::DBRecoveryMode::PointInTime);
    framing::check(dir)?;
    let found = env.open_copy(dir, spec, options)?.latest_sequence_number();
    if found >= synced {
        return Ok(is_torn);
    }
    let marker = dir.join(synced_marker::FILE_NAME);
    let detail = format!(
        "synced writes are missing: the log ends at sequence number {found}, but {} records {synced}",
        marker.display()
    );
    Err(Error::corruption("opening the store", detail))
}

/// See [`super::StoreEnv::drop_torn_tail`].
pub(super) fn drop_torn_tail(dir: &Path, copy_prefix: &Path) -> Result<()> {
    for tail in framing::inspect(dir)?.torn_tails {
        copy_and_truncate(&tail, copy_prefix).map_err(|error| {
            Error::new(
                StoreErrorKind::Io,
                "discarding a partially written log record",
                error.to_string(),
            )
        })?;
    }
    Ok(())
}

fn copy_and_truncate(tail: &TornTail, copy_prefix: &Path) -> io::Result<()> {
    let mut copy_path = copy_prefix.as_os_str().to_owned();
    copy_path.push(tail.path.file_name().unwrap_or_default());
    let mut log = OpenOptions::new().read(true).write(true).open(&tail.path)?;
    let mut copy = File::create(copy_path)?;
    log.seek(SeekFrom::Start(tail.intact_bytes))?;
    io::copy(&mut log, &mut copy)?;
    copy.sync_all()?;
    log.set_len(tail.intact_bytes)?;
    log.sync_all()
}

#[allow(unsafe_code)]
fn limit_reads(options: &mut Options, bytes_per_second: u64) {
    let rate = i64::try_from(bytes_per_second.max(1)).unwrap_or(i64::MAX);
    // SAFETY: the options are borrowed exclusively. They share ownership of the limiter, so its
    // handle can be destroyed at once.
    unsafe {
        let limiter = ffi::rocksdb_ratelimiter_create_with_mode(
            rate,
            REFILL_MICROS,
            FAIRNESS,
            READS_ONLY,
            false,
        );
        ffi::rocksdb_options_set_ratelimiter(options.as_raw_ptr(), limiter);
        ffi::rocksdb_ratelimiter_destroy(limiter);
    }
}

/// Reads every block of every table from its file, bypassing the block cache.
#[allow(unsafe_code)]
fn verify_blocks(db: &DB) -> Result<()> {
    let mut error = ptr::null_mut();
    // SAFETY: the database is borrowed, and the read options live until the call has returned. An
    // error is a NUL-terminated string that the caller owns and frees once.
    let detail = unsafe {
        let options = ffi::rocksdb_readoptions_create();
        ffi::rocksdb_readoptions_set_rate_limiter_priority(options, LOW_PRIORITY);
        ffi::rocksdb_verify_checksum_with_options(db.as_raw_ptr(), options, &mut error);
        ffi::rocksdb_readoptions_destroy(options);
        if error.is_null() {
            return Ok(());
        }
        let detail = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        detail
    };
    let kind = if is_damage(&detail) { StoreErrorKind::Corruption } else { StoreErrorKind::Io };
    Err(Error::new(kind, "verifying checksums", detail))
}

/// Whether an error of RocksDB means that a file of the store is damaged or missing.
pub(super) fn is_damage(detail: &str) -> bool {
    detail.starts_with("Corruption")
        || ["No such file or directory", "Column family not found"]
            .iter()
            .any(|sign| detail.contains(sign))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use tempfile::TempDir;

    use super::*;
    use crate::storage::kv::{Cf, StoreEnv, WalMode, WriteBatch};

    const SPEC: StoreOptions = StoreOptions {
        families: &["a"],
        logging: WalMode::WriteAhead,
        write_buffer_bytes: 1 << 20,
    };

    /// A closed store with one table and three synced writes in its log.
    struct ClosedStore {
        env: RocksEnv,
        dir: TempDir,
        /// The length of the log after each of these writes.
        ends: Vec<u64>,
    }

    impl ClosedStore {
        fn new() -> Self {
            let (env, dir) = (RocksEnv::new(1 << 20), TempDir::new().unwrap());
            let store = env.open(dir.path(), &SPEC).unwrap();
            let mut closed = Self { env, dir, ends: Vec::new() };
            for key in ["flushed", "one", "two", "three"] {
                let mut batch = WriteBatch::new();
                batch.put(Cf(0), key, vec![7; 100]);
                store.write(batch, true).unwrap();
                if key == "flushed" {
                    store.flush().unwrap();
                } else {
                    closed.ends.push(closed.file(".log").metadata().unwrap().len());
                }
            }
            closed
        }

        /// The newest file whose name contains `part`.
        fn file(&self, part: &str) -> PathBuf {
            let paths = fs::read_dir(self.dir.path()).unwrap().map(|entry| entry.unwrap().path());
            let matches =
                |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().contains(part);
            paths.filter(matches).max().unwrap()
        }

        fn change(&self, part: &str, change: impl FnOnce(&mut Vec<u8>)) {
            let mut bytes = fs::read(self.file(part)).unwrap();
            change(&mut bytes);
            fs::write(self.file(part), bytes).unwrap();
        }

        fn has_torn_tail(&self) -> std::result::Result<bool, StoreErrorKind> {
            self.env.has_torn_tail(self.dir.path(), &SPEC).map_err(|error| error.kind)
        }
    }

    #[test]
    fn intact_store_passes_all_checks_before_and_after_reopening() {
        let store = ClosedStore::new();
        for _ in 0..2 {
            assert_eq!(store.has_torn_tail(), Ok(false));
            store.env.verify(store.dir.path(), &SPEC, Some(1 << 20)).unwrap();
            store.env.open(store.dir.path(), &SPEC).unwrap();
        }
    }

    #[test]
    fn loss_of_synced_writes_is_corruption() {
        let damages: [fn(&ClosedStore); 6] = [
            |store| store.change(".log", |bytes| bytes.truncate(store.ends[1] as usize)),
            |store| store.change(".log", Vec::clear),
            |store| store.change(".log", |bytes| bytes[store.ends[1] as usize + 5] ^= 32),
            |store| fs::remove_file(store.file(".log")).unwrap(),
            |store| fs::remove_file(store.file("CURRENT")).unwrap(),
            |store| fs::remove_file(store.file("MANIFEST")).unwrap(),
        ];
        for (number, damage) in damages.into_iter().enumerate() {
            let store = ClosedStore::new();
            damage(&store);
            assert_eq!(store.has_torn_tail(), Err(StoreErrorKind::Corruption), "{number}");
        }
    }

    #[test]
    fn damage_before_a_complete_record_is_corruption_without_the_marker() {
        let store = ClosedStore::new();
        fs::remove_file(store.file("SYNCED")).unwrap();
        store.change(".log", |bytes| bytes[store.ends[0] as usize + 5] ^= 32);
        assert_eq!(store.has_torn_tail(), Err(StoreErrorKind::Corruption));
    }

    #[test]
    fn checkpoint_restores_a_deleted_marker() {
        let (closed, copies) = (ClosedStore::new(), TempDir::new().unwrap());
        let store = closed.env.open(closed.dir.path(), &SPEC).unwrap();
        fs::remove_file(closed.file("SYNCED")).unwrap();
        store.checkpoint(&copies.path().join("copy")).unwrap();
        let mut batch = WriteBatch::new();
        batch.put(Cf(0), "five", vec![7]);
        store.write(batch, true).unwrap();
        assert_eq!(synced_marker::read(closed.dir.path()).unwrap(), 5);
    }

    #[test]
    fn torn_tail_is_copied_and_dropped() {
        let (store, copies) = (ClosedStore::new(), TempDir::new().unwrap());
        store.change(".log", |bytes| bytes.extend(b"\0\0\0\0\x02\0\x01torn"));
        assert_eq!(store.has_torn_tail(), Ok(true));
        store.env.drop_torn_tail(store.dir.path(), &copies.path().join("tail-")).unwrap();
        assert_eq!(store.has_torn_tail(), Ok(false));
        let copy = fs::read_dir(copies.path()).unwrap().next().unwrap().unwrap().path();
        assert!(fs::read(copy).unwrap().ends_with(b"torn"));
        let opened = store.env.open(store.dir.path(), &SPEC).unwrap();
        assert!(opened.get(Cf(0), b"three").unwrap().is_some());
    }

    #[test]
    fn damaged_or_missing_table_fails_verification() {
        let damages: [fn(&ClosedStore); 3] = [
            |store| store.change(".sst", |bytes| bytes[50] ^= 1),
            |store| store.change(".sst", |bytes| bytes.truncate(50)),
            |store| fs::remove_file(store.file(".sst")).unwrap(),
        ];
        for damage in damages {
            let store = ClosedStore::new();
            damage(&store);
            let error = store.env.verify(store.dir.path(), &SPEC, None).unwrap_err();
            assert_eq!(error.kind, StoreErrorKind::Corruption, "{error}");
        }
    }
}
