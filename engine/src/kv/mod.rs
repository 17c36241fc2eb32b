//! The ordered key-value store beneath everything: the one interface through which AeroDB names a
//! storage engine (A10). Production is RocksDB ([`rocks`]); a deterministic simulation hands in
//! another [`StoreEnv`].
//!
//! The interface is narrow on purpose: atomic batches, consistent snapshots, ordered scans, and a
//! precise word for what is durable. Calls block, so asynchronous tasks must run them on a suitable
//! thread.

mod batch;
mod error;
mod fail_stop;
pub mod rocks;

use std::path::Path;
use std::sync::Arc;

pub use batch::{StoreWrite, WriteBatch};
pub use error::{Error, StoreErrorKind};
pub use fail_stop::{ErrorReportingEnv, OnError};

/// The result of a storage call.
pub type Result<T> = std::result::Result<T, Error>;

/// Bytes that are loaded with one batch, where a store knows no cheaper way.
const LOAD_BATCH_BYTES: usize = 4 << 20;

/// A column family: the position of its name in [`StoreOptions::families`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cf(pub u8);

/// Durability of a batch of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalMode {
    /// A write-ahead log is kept; [`KvStore::write`] with `sync` returns once the batch would be
    /// found after a power cut.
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
    /// Memory for writes that are not flushed yet, bytes, per column family.
    pub write_buffer_bytes: usize,
}

/// Opens stores. One per process, so that stores can share a cache.
pub trait StoreEnv: Send + Sync + 'static {
    /// Opens the store in `dir`, creating it when missing.
    ///
    /// # Errors
    /// When the folder cannot be used, is in use by another process, or its content is damaged.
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

/// An open store.
pub trait KvStore: Send + Sync + 'static {
    /// The newest value of `key`.
    ///
    /// # Errors
    /// Any error means that the node can no longer vouch for its data (A7).
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// The value of `key` that would be found after a power cut now.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn get_durable(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// Writes `batch` atomically. With `sync` (only with [`WalMode::WriteAhead`]) it is durable on
    /// return.
    ///
    /// # Errors
    /// After an error nothing is known about what is durable: the process must end (A7).
    fn write(&self, batch: WriteBatch, sync: bool) -> Result<()>;

    /// Adds `pairs`, which come in the order of their keys, where `cf` has none between the first
    /// and the last of them. Cheaper than writes; durable with the next flush.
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

    /// Frees disk space of the keys of `cf` up to and including `last`, as far as that is possible
    /// without rewriting data. The caller must never use these keys again, even after a crash: each
    /// may stay, disappear or revert to an older value, also in existing snapshots.
    ///
    /// # Errors
    /// As [`KvStore::write`].
    fn discard_through(&self, _cf: Cf, _last: &[u8]) -> Result<()> {
        Ok(())
    }

    /// A consistent view of all column families as of now.
    fn snapshot(&self) -> Arc<dyn KvSnapshot>;

    /// Makes everything written so far durable, all column families at once.
    ///
    /// # Errors
    /// As [`KvStore::write`].
    fn flush(&self) -> Result<()>;

    /// Writes a copy of the store to the new folder `dir`, durable on return. Files are shared by
    /// hard links.
    ///
    /// # Errors
    /// When `dir` exists or cannot be written; the store itself is unharmed.
    fn checkpoint(&self, dir: &Path) -> Result<()>;

    /// True while a write would have to wait, because flushes or compactions do not keep up.
    fn is_stalled(&self) -> bool;

    /// Flushed tables that wait for their compaction beyond the usual number, in the family that
    /// has most. It grows while writes outrun compactions, and long before they stall.
    fn compaction_backlog(&self) -> u32 {
        0
    }

    /// Errors that the store met in the background (a failed flush reaches no writer when there is
    /// no log).
    fn background_errors(&self) -> u64;

    /// Figures for metrics: name (fixed, lower case, with its unit last) and value.
    fn figures(&self) -> Vec<(&'static str, f64)>;

    /// Waits until no flush or compaction is under way or due.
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

    /// The values of `keys` in this view, in their order: cheaper than one after the other.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>> {
        keys.iter().map(|key| self.get(cf, key)).collect()
    }

    /// About how many bytes the pairs in `from..to` take, on disk and in memory.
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

    /// The part that is not on disk yet. Zero if a store cannot tell.
    ///
    /// # Errors
    /// As [`KvStore::get`].
    fn unflushed_between(&self, _cf: Cf, _from: &[u8], _to: &[u8]) -> Result<UnflushedData> {
        Ok(UnflushedData::default())
    }

    /// Scans keys in `from..to` (bytes, `to` exclusive), ascending, or descending with `reverse`.
    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a>;

    /// Scans several ranges of keys, ascending, one behind the other; they are disjoint and in
    /// order. Cheaper than a scan of each.
    fn scan_ranges<'a>(&'a self, cf: Cf, ranges: Vec<KeyRange>) -> Box<dyn KvScan + 'a> {
        Box::new(ChainedScan { snapshot: self, cf, ranges: ranges.into_iter(), running: None })
    }

    /// This snapshot for callers that must not wait. Data that is not in memory is an error there,
    /// of the kind [`StoreErrorKind::NotInMemory`], and so is what lies behind very many removed
    /// keys.
    fn in_memory(&self) -> Arc<dyn KvSnapshot>;
}

/// Approximate data between two keys that is not on disk yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnflushedData {
    /// Size in memory. On disk it may be a fraction of that.
    pub bytes: u64,
    /// How many pairs. Each version of one counts, and so does a removal.
    pub pairs: u64,
}

/// Keys from the first one up to, not including, the second.
pub type KeyRange = (Vec<u8>, Vec<u8>);

/// A key and its value, borrowed from a [`KvScan`].
pub type KeyValue<'a> = (&'a [u8], &'a [u8]);

/// A running scan.
pub trait KvScan {
    /// The next pair, or `None` at the end.
    ///
    /// # Errors
    /// As [`KvStore::get`]; a scan that met an error never looks like one that ended.
    fn next(&mut self) -> Result<Option<KeyValue<'_>>>;
}

/// A scan of one range after the other.
struct ChainedScan<'a, S: ?Sized> {
    snapshot: &'a S,
    cf: Cf,
    ranges: std::vec::IntoIter<KeyRange>,
    running: Option<PeekedScan<'a>>,
}

/// A scan, and the pair that it gave last.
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
