//! The ordered key-value store: AeroDB's only interface to a storage engine (A10). Production uses
//! RocksDB ([`rocks`]); a deterministic simulation injects another [`StoreEnv`].
//!
//! The interface is deliberately narrow: atomic batches, consistent snapshots, ordered scans, and
//! precise durability guarantees. Calls block, so async tasks must run them on a suitable thread.

mod batch;
mod error;
mod fail_stop;
mod files;
pub mod rocks;

use std::path::Path;
use std::sync::Arc;

pub use batch::{StoreWrite, WriteBatch};
pub use error::{Error, StoreErrorKind};
pub use fail_stop::{ErrorReportingEnv, OnError};
pub use files::{FamilyFiles, KeySpan, StoreFile, StoreSequences};
pub(crate) use files::{find_overlapping, sum_bytes};

/// The result of a storage call.
pub type Result<T> = std::result::Result<T, Error>;

/// The batch size of a bulk load, for stores without a cheaper mechanism.
const LOAD_BATCH_BYTES: usize = 4 << 20;

/// A column family: the position of its name in [`StoreOptions::families`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cf(pub u8);

impl Cf {
    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// Durability of a batch of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalMode {
    /// With a write-ahead log: [`KvStore::write`] with `sync` returns once the batch is durable.
    WriteAhead,
    /// No write-ahead log: a batch becomes durable with the next flush, which covers all column
    /// families atomically.
    None,
}

/// Options for opening a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The column families; created when missing.
    pub families: &'static [&'static str],
    /// How batches become durable.
    pub logging: WalMode,
    /// The size of each column family's write buffer (memtable).
    pub write_buffer_bytes: usize,
}

/// Opens stores. One per process, so that stores can share a cache.
pub trait StoreEnv: Send + Sync + 'static {
    /// Opens the store in `dir`, creating it when missing.
    ///
    /// # Errors
    /// If the directory cannot be used, is in use by another process, or is corrupted.
    fn open(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>>;

    /// Opens the store in `dir` for reading only; it must exist.
    ///
    /// # Errors
    /// As [`StoreEnv::open`].
    fn open_read_only(&self, dir: &Path, spec: &StoreOptions) -> Result<Arc<dyn KvStore>>;

    /// Verifies the checksums of all data in `dir`, which is a checkpoint or a store that is not
    /// open. Reads at most `bytes_per_second`, if the store can limit its rate.
    ///
    /// # Errors
    /// [`StoreErrorKind::Corruption`] if a file is damaged or missing.
    fn verify(
        &self,
        dir: &Path,
        spec: &StoreOptions,
        _bytes_per_second: Option<u64>,
    ) -> Result<()> {
        let snapshot = self.open_read_only(dir, spec)?.snapshot();
        for family in (0..).take(spec.families.len()) {
            let mut scan = snapshot.scan(Cf(family), &[], &[u8::MAX; 32], false);
            while scan.next()?.is_some() {}
        }
        Ok(())
    }

    /// Whether the write-ahead log of the store in `dir`, which is not open, ends with an
    /// incomplete write. [`StoreEnv::open`] would drop that write silently. Changes nothing.
    ///
    /// # Errors
    /// [`StoreErrorKind::Corruption`] if there is proof that a synced write is lost.
    fn has_torn_tail(&self, _dir: &Path, _spec: &StoreOptions) -> Result<bool> {
        Ok(false)
    }

    /// Removes the incomplete write that [`StoreEnv::has_torn_tail`] found. Its bytes are first
    /// copied to a file whose path starts with `copy_prefix`.
    ///
    /// # Errors
    /// If the files cannot be written.
    fn drop_torn_tail(&self, _dir: &Path, _copy_prefix: &Path) -> Result<()> {
        Ok(())
    }
}

/// [`StoreEnv::verify`] at full speed, unless no store has been created in `dir` yet.
///
/// # Errors
/// As [`StoreEnv::verify`].
pub fn verify_if_present(env: &dyn StoreEnv, dir: &Path, spec: &StoreOptions) -> Result<()> {
    if dir.join("CURRENT").exists() { env.verify(dir, spec, None) } else { Ok(()) }
}

/// What a store has received since its compactions were last adjusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecentWrites {
    /// Any writes except those of a load.
    Ordinary,
    /// Rows of a load, of which many more are likely to follow.
    Load,
}

/// An open store.
pub trait KvStore: Send + Sync + 'static {
    /// The newest value of `key`.
    ///
    /// # Errors
    /// Any error means that the node can no longer trust its data (A7).
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// The value of `key` that would survive a power failure now.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn get_durable(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// Writes `batch` atomically. With `sync` (only with [`WalMode::WriteAhead`]) it is durable on
    /// return.
    ///
    /// # Errors
    /// After an error, what is durable is unknown, so the process must exit (A7).
    fn write(&self, batch: WriteBatch, sync: bool) -> Result<()>;

    /// Bulk-loads `pairs`, which must be sorted by key and span a range in which `cf` has no keys.
    /// Cheaper than writes; durable with the next flush.
    ///
    /// # Errors
    /// As [`KvStore::write`], and when `pairs` cannot be read.
    fn load(&self, cf: Cf, pairs: &mut dyn KvScan) -> Result<()> {
        let (mut batch, mut bytes) = (WriteBatch::new(), 0);
        while let Some((key, value)) = pairs.next()? {
            bytes += key.len() + value.len();
            batch.put(cf, key, value.to_vec());
            if bytes >= LOAD_BATCH_BYTES {
                self.write(std::mem::take(&mut batch), false)?;
                bytes = 0;
            }
        }
        self.write(batch, false)
    }

    /// Frees disk space of the keys `first..=last` of `cf`, as far as that is possible without
    /// rewriting data. The caller must never use these keys again, even after a crash: each may
    /// stay, disappear or revert to an older value, also in existing snapshots.
    ///
    /// # Errors
    /// As [`KvStore::write`].
    fn discard_files(&self, _cf: Cf, _first: &[u8], _last: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Flushes the keys `first..=last` of `cf` and rewrites their files, so that those contain no
    /// deleted or overwritten value that an open snapshot does not need. Blocks until done.
    ///
    /// # Errors
    /// As [`KvStore::write`].
    fn compact(&self, _cf: Cf, _first: &[u8], _last: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Erases the store's records of deleted files, which quote some of their keys.
    ///
    /// # Errors
    /// As [`KvStore::write`].
    fn forget_deleted_files(&self) -> Result<()> {
        Ok(())
    }

    /// The files of each column family. Empty if the store does not use files.
    fn list_files(&self) -> Vec<FamilyFiles> {
        Vec::new()
    }

    /// How far the open snapshots are behind the writes. Zero if the store does not use files.
    fn read_sequences(&self) -> StoreSequences {
        StoreSequences::default()
    }

    /// Decides whether flushes and compactions cache the data that they write to `families`. The
    /// decision depends on the size of that data, so repeat the call with the same families.
    ///
    /// # Errors
    /// If the setting cannot be saved. The stored data is unaffected.
    fn adjust_cache_warming(&self, _families: &[Cf]) -> Result<()> {
        Ok(())
    }

    /// Sizes the automatic compactions for `free_bytes`, and pauses those that could need more.
    /// During a load, more L0 files accumulate before a compaction starts.
    ///
    /// # Errors
    /// If the setting cannot be saved. The stored data is unaffected.
    fn adjust_compactions(&self, _free_bytes: u64, _writes: RecentWrites) -> Result<()> {
        Ok(())
    }

    /// The number of tombstones and old versions that scans have stepped over since the last call.
    fn take_skipped_keys(&self) -> u64 {
        0
    }

    /// A consistent view of all column families as of now.
    fn snapshot(&self) -> Arc<dyn KvSnapshot>;

    /// Makes everything written so far durable, all column families at once.
    ///
    /// # Errors
    /// As [`KvStore::write`].
    fn flush(&self) -> Result<()>;

    /// Durably writes a copy of the store to the new directory `dir`. Files are shared by hard
    /// links.
    ///
    /// # Errors
    /// If `dir` exists or cannot be written. The store itself is unaffected.
    fn checkpoint(&self, dir: &Path) -> Result<()>;

    /// Whether writes are stalled because flushes or compactions are behind.
    fn is_stalled(&self) -> bool;

    /// The number of flushed tables awaiting compaction beyond the usual number, in the family with
    /// the most. It grows while writes outpace compactions, long before they stall.
    fn compaction_backlog(&self) -> u32 {
        0
    }

    /// The number of background errors. Without a write-ahead log, a failed flush is not reported
    /// to any writer.
    fn background_errors(&self) -> u64;

    /// Statistics for metrics, as pairs of name (fixed, lowercase, with its unit last) and value.
    fn figures(&self) -> Vec<(&'static str, f64)>;

    /// Waits until no flush or compaction is running or pending.
    #[cfg(test)]
    fn wait_for_compactions(&self) {}
}

/// A consistent view of a store; cheap to hold for seconds, not for hours.
pub trait KvSnapshot: Send + Sync {
    /// The value of `key` in this view.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// The values of `keys` in this view, in the same order. Cheaper than separate lookups.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>> {
        keys.iter().map(|key| self.get(cf, key)).collect()
    }

    /// The approximate size of the pairs in `from..to`, on disk and in memory.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn bytes_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<u64> {
        let (mut scan, mut bytes) = (self.scan(cf, from, to, false), 0);
        while let Some((key, value)) = scan.next()? {
            bytes += (key.len() + value.len()) as u64;
        }
        Ok(bytes)
    }

    /// The unflushed data in `from..to`. Zero if the store cannot tell.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn unflushed_between(&self, _cf: Cf, _from: &[u8], _to: &[u8]) -> Result<UnflushedData> {
        Ok(UnflushedData::default())
    }

    /// Scans keys in `from..to` (bytes, `to` exclusive), ascending, or descending with `reverse`.
    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a>;

    /// Scans several sorted, disjoint key ranges in ascending order. Cheaper than separate scans.
    fn scan_ranges<'a>(&'a self, cf: Cf, ranges: Vec<KeyRange>) -> Box<dyn KvScan + 'a> {
        Box::new(ChainedScan { snapshot: self, cf, ranges: ranges.into_iter(), running: None })
    }

    /// The snapshot of the stored pairs from which this one reads `collection`, for later reads.
    /// It translates, hides and records nothing.
    ///
    /// # Errors
    /// [`StoreErrorKind::NotInMemory`] if this snapshot must not block.
    fn share_files(&self, collection: u32) -> Result<Arc<dyn KvSnapshot>>;

    /// A memory-only version of this snapshot, for callers that must not block. A read fails with
    /// [`StoreErrorKind::NotInMemory`] if it needs disk I/O or would skip too many tombstones.
    fn in_memory(&self) -> Arc<dyn KvSnapshot>;
}

/// An estimate of the unflushed data in a key range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnflushedData {
    /// Size in memory. On disk it may be a fraction of that.
    pub bytes: u64,
    /// The number of pairs, counting overwritten versions but not deleted ones.
    pub pairs: u64,
}

/// A half-open key range: an inclusive start and an exclusive end.
pub type KeyRange = (Vec<u8>, Vec<u8>);

/// A key and its value, borrowed from a [`KvScan`].
pub type KeyValue<'a> = (&'a [u8], &'a [u8]);

/// A running scan.
pub trait KvScan {
    /// The next pair, or `None` at the end.
    ///
    /// # Errors
    /// As [`KvStore::get`]. A failed scan never appears to have reached its end.
    fn next(&mut self) -> Result<Option<KeyValue<'_>>>;
}

pub(crate) struct EmptyScan;

impl KvScan for EmptyScan {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        Ok(None)
    }
}

/// A snapshot without any keys.
pub(crate) struct EmptySnapshot;

impl KvSnapshot for EmptySnapshot {
    fn get(&self, _cf: Cf, _key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn scan<'a>(&'a self, _: Cf, _: &[u8], _: &[u8], _: bool) -> Box<dyn KvScan + 'a> {
        Box::new(EmptyScan)
    }

    fn share_files(&self, _collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        Ok(Arc::new(Self))
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(Self)
    }
}

pub(crate) struct FailedScan(pub(crate) Error);

impl KvScan for FailedScan {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        Err(self.0.clone())
    }
}

/// Scans several ranges in sequence.
struct ChainedScan<'a, S: ?Sized> {
    snapshot: &'a S,
    cf: Cf,
    ranges: std::vec::IntoIter<KeyRange>,
    running: Option<PeekedScan<'a>>,
}

/// A scan and the last pair that it returned.
struct PeekedScan<'a> {
    scan: Box<dyn KvScan + 'a>,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl<S: KvSnapshot + ?Sized> KvScan for ChainedScan<'_, S> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        loop {
            if let Some(running) = &mut self.running
                && let Some((key, value)) = running.scan.next()?
            {
                key.clone_into(&mut running.key);
                value.clone_into(&mut running.value);
                break;
            }
            let Some((from, to)) = self.ranges.next() else {
                self.running = None;
                break;
            };
            let scan = self.snapshot.scan(self.cf, &from, &to, false);
            self.running = Some(PeekedScan { scan, key: Vec::new(), value: Vec::new() });
        }
        Ok(self.running.as_ref().map(|running| (&*running.key, &*running.value)))
    }
}

/// The smallest key that is greater than every key that begins with `prefix`; `None` when there is
/// none.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&b| b != u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::prefix_end;

    #[test]
    fn prefix_end_is_the_next_key_outside() {
        assert_eq!(prefix_end(b"ab"), Some(b"ac".to_vec()));
        assert_eq!(prefix_end(&[1, 255]), Some(vec![2]));
        assert_eq!(prefix_end(&[255, 255]), None);
    }
}
