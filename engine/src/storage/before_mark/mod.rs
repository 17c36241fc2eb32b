//! Reads a collection as it was before a large transaction marked it. The *mark* records the last
//! revision before the transaction's uncommitted *hidden writes* (`decide/hidden.rs`).
//!
//! Hidden writes are stored like all others, so they must be undone while reading. A key-value
//! *pair* that was written after the mark is skipped. A pair that such a write has moved to history
//! is returned under its original key.

mod scan;

use std::sync::{Arc, OnceLock};

use aerodb_proto::{CollectionCounts, OpenMark};
use prost::Message;

use crate::storage::kv::{
    Cf, EmptyScan, Error, FailedScan, KvScan, KvSnapshot, Result, StoreErrorKind, UnflushedData,
};
use crate::storage::state::marks::read_marks;
use crate::storage::state::record::{HistoryRecord, IndexEntry, RecordView};
use crate::storage::state::{CHANGE, DOC, HISTORY, INDEX, INDEX_HISTORY, META, keys};
use scan::BeforeMarkScan;

/// A snapshot of one collection before its mark. It is valid only for that collection's keys and
/// counters, so it is used as a route of a
/// [`RoutedSnapshot`](super::routed_snapshot::RoutedSnapshot).
pub(crate) struct BeforeMarkSnapshot {
    raw: Arc<dyn KvSnapshot>,
    collection: u32,
    /// The last revision that is visible.
    before: u64,
    /// The mark's record, loaded on first use. `None` if `raw` predates the mark.
    mark: OnceLock<Option<OpenMark>>,
    /// False for a memory-only snapshot, which refuses scans.
    may_block: bool,
}

impl BeforeMarkSnapshot {
    pub(crate) fn new(raw: Arc<dyn KvSnapshot>, collection: u32, before: u64) -> Self {
        Self { raw, collection, before, mark: OnceLock::new(), may_block: true }
    }

    /// Returns the stored record of this mark, or `None` if `raw` does not contain it.
    fn load_mark(&self) -> Result<Option<&OpenMark>> {
        if let Some(mark) = self.mark.get() {
            return Ok(mark.as_ref());
        }
        let stored = read_marks(&*self.raw, self.collection)?.open;
        Ok(self.mark.get_or_init(|| stored.filter(|mark| mark.before == self.before)).as_ref())
    }

    /// Returns the value that a counter had before the mark, from the copy in the mark's record.
    fn read_counter(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(mark) = self.load_mark()? else { return self.raw.get(META, key) };
        let saved = mark.counters.iter().find(|counter| counter.key == key);
        Ok(saved.map(|counter| counter.value.to_vec()))
    }

    /// Whether the collection had no documents before the mark.
    fn was_empty(&self) -> Result<bool> {
        let bytes = self.read_counter(&keys::collection_counts(self.collection))?;
        let counts = CollectionCounts::decode(bytes.unwrap_or_default().as_slice())
            .map_err(|e| Error::corruption("reading collection statistics", e.to_string()))?;
        Ok(counts.documents == 0)
    }

    /// The value of `key` before the mark, given the value that is `stored` now.
    fn resolve(&self, cf: Cf, key: &[u8], stored: Option<Vec<u8>>) -> Result<Option<Vec<u8>>> {
        if cf == META {
            return self.read_counter(key);
        }
        if let Some(value) = stored
            && read_write_revision(cf, key, &value)? <= self.before
        {
            return Ok(Some(value));
        }
        // Both scans start at the newest version that was written before the mark.
        let mut versions = match cf {
            DOC => {
                let from = keys::history(self.collection, keys::doc_id(key), self.before);
                let to = keys::history_end(self.collection, keys::doc_id(key));
                self.raw.scan(HISTORY, &from, &to, false)
            }
            INDEX => {
                let from = keys::index_history_key(key, 0);
                let to = keys::index_history_key(key, self.before + 1);
                self.raw.scan(INDEX_HISTORY, &from, &to, true)
            }
            _ => return Ok(None),
        };
        let Some((key, value)) = versions.next()? else { return Ok(None) };
        Ok(FormerPair::decode(cf, key, value, self.before)?.value)
    }

    /// Opens a scan of the state before the mark. If the collection was empty then, it avoids
    /// reading and skipping all the hidden rows.
    fn open_scan<'a>(
        &'a self,
        cf: Cf,
        from: &[u8],
        to: &[u8],
        reverse: bool,
    ) -> Result<Box<dyn KvScan + 'a>> {
        if !self.may_block {
            return Err(Error::new(
                StoreErrorKind::NotInMemory,
                "scanning",
                "the memory-only scan may have to skip many uncommitted rows",
            ));
        }
        let first_hidden_event = keys::change(self.collection, self.before + 1, 0);
        let to = if cf == CHANGE { to.min(first_hidden_event.as_slice()) } else { to };
        if from >= to || (matches!(cf, DOC | INDEX) && self.was_empty()?) {
            return Ok(Box::new(EmptyScan));
        }
        Ok(Box::new(BeforeMarkScan::new(self, cf, from, to, reverse)))
    }
}

impl KvSnapshot for BeforeMarkSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.resolve(cf, key, self.raw.get(cf, key)?)
    }

    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>> {
        let stored = self.raw.get_many(cf, keys)?;
        keys.iter().zip(stored).map(|(key, stored)| self.resolve(cf, key, stored)).collect()
    }

    fn bytes_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<u64> {
        self.raw.bytes_between(cf, from, to)
    }

    fn unflushed_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<UnflushedData> {
        self.raw.unflushed_between(cf, from, to)
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        match self.open_scan(cf, from, to, reverse) {
            Ok(scan) => scan,
            Err(error) => Box::new(FailedScan(error)),
        }
    }

    fn share_files(&self, collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        self.raw.share_files(collection)
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        let snapshot = Self::new(self.raw.in_memory(), self.collection, self.before);
        Arc::new(Self { may_block: false, ..snapshot })
    }
}

/// Returns the revision at which a pair was written to `cf`, which must not be `meta`.
fn read_write_revision(cf: Cf, key: &[u8], value: &[u8]) -> Result<u64> {
    match cf {
        DOC => Ok(RecordView::parse(value)?.revision),
        HISTORY => HistoryRecord::decode_to(value),
        CHANGE => Ok(keys::change_parts(key).ok_or_else(corrupt_key_error)?.0),
        _ => Ok(IndexEntry::decode(value)?.revision),
    }
}

/// A document or an index entry as it was stored before it moved to history.
pub(crate) struct FormerPair<'k> {
    pub(crate) key: &'k [u8],
    /// `None` if this version was not current at the requested revision.
    pub(crate) value: Option<Vec<u8>>,
}

impl<'k> FormerPair<'k> {
    /// Decodes a pair from the history of `cf`, which is `doc` or `index`.
    pub(crate) fn decode(cf: Cf, key: &'k [u8], value: &[u8], revision: u64) -> Result<Self> {
        if cf == DOC {
            let (key, written) = keys::split_history_key(key).ok_or_else(corrupt_key_error)?;
            let (replaced, document) = HistoryRecord::split(value)?;
            let was_current = (written..replaced).contains(&revision);
            return Ok(Self { key, value: was_current.then(|| document.to_vec()) });
        }
        let (key, added) = keys::split_index_history_key(key).ok_or_else(corrupt_key_error)?;
        let IndexEntry { revision: removed, role } = IndexEntry::decode(value)?;
        let was_current = (added..removed).contains(&revision);
        Ok(Self { key, value: was_current.then(|| IndexEntry { revision: added, role }.encode()) })
    }
}

fn corrupt_key_error() -> Error {
    Error::corruption("reading the state", "a key of a collection's history is corrupt")
}
