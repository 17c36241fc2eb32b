//! A snapshot that is read by ordinary keys, whichever generation stores them.

use std::ops::Range;
use std::sync::Arc;

use super::history::{get_retired_version, scan_history};
use super::retired_rows::RetiredRows;
use super::scans::GenerationScan;
use super::store::TruncatedTables;
use super::{RetiredStorage, StorageId, TableStorage};
use crate::base::packed_keys::PackedKeys;
use crate::storage::kv::{Cf, Error, KeyRange, KvScan, KvSnapshot, Result, UnflushedData};
use crate::storage::routed_snapshot::{concatenate_scans, scan_in_parts};
use crate::storage::state::{DOC, HISTORY, INDEX, INDEX_HISTORY, keys};

/// A snapshot of the store, and the generations that it contains.
#[derive(Clone)]
pub(crate) struct GenerationSnapshot {
    pub(super) files: Arc<dyn KvSnapshot>,
    pub(super) tables: Arc<TruncatedTables>,
}

impl GenerationSnapshot {
    /// The snapshot for reads by ordinary keys.
    pub(crate) fn into_translated(self) -> Arc<dyn KvSnapshot> {
        if self.tables.is_empty() { self.files } else { Arc::new(self) }
    }

    /// The snapshot for reads by stored keys.
    pub(crate) fn files(&self) -> &Arc<dyn KvSnapshot> {
        &self.files
    }

    /// The retired generations of `collection`, oldest first.
    pub(crate) fn list_retired(&self, collection: u32) -> &[Arc<RetiredStorage>] {
        self.tables.get(&collection).map_or(&[], |table| &table.retired)
    }

    /// All generations of `collection`, in the order of their keys.
    pub(crate) fn list_storage(&self, collection: u32) -> Vec<StorageId> {
        match self.tables.get(&collection) {
            Some(table) => table.list_ids().collect(),
            None => vec![StorageId::first(collection)],
        }
    }

    /// The revisions at which each generation of `collection` is current, in ascending order.
    pub(crate) fn list_lifetimes(&self, collection: u32) -> impl Iterator<Item = Range<u64>> {
        let current = self.tables.get(&collection).map_or(0, |table| table.current.first_revision);
        let retired = self.list_retired(collection).iter().map(|it| it.lifetime());
        retired.chain(std::iter::once(current..u64::MAX))
    }

    /// The collections that have retired generations.
    pub(crate) fn list_retiring(&self) -> impl Iterator<Item = u32> {
        self.tables.iter().filter(|(_, table)| !table.retired.is_empty()).map(|(id, _)| *id)
    }

    /// Scans the rows that the truncation at `revision` has removed from `collection`, in the order
    /// of their IDs, without the first `skipped_count`.
    pub(crate) fn scan_truncated(
        &self,
        collection: u32,
        revision: u64,
        skipped_count: u64,
    ) -> Result<RetiredRows<'_>> {
        let table = self.tables.get(&collection);
        let Some(retired) = table.and_then(|table| table.find_retired(revision)) else {
            let problem = format!("the rows that revision {revision} has truncated are missing");
            return Err(Error::corruption("reading the state", problem));
        };
        RetiredRows::open(&*self.files, retired, skipped_count)
    }

    /// The truncated table to which `key` belongs, if `cf` depends on its generations.
    #[inline]
    fn find_table(&self, cf: Cf, key: &[u8]) -> Option<&TableStorage> {
        if !is_translated(cf) {
            return None;
        }
        self.tables.get(&keys::doc_collection(key)).map(Arc::as_ref)
    }

    /// The stored form of a range within one collection. A history keeps its keys.
    fn encode_range(&self, cf: Cf, from: &[u8], to: &[u8]) -> KeyRange {
        match self.find_table(cf, from) {
            Some(table) if matches!(cf, DOC | INDEX) => table.current.encode_range(from, to),
            _ => (from.to_vec(), to.to_vec()),
        }
    }

    /// The keys inside `from..to` at which a truncated table begins or ends, in ascending order.
    fn list_boundaries(&self, from: &[u8], to: &[u8]) -> Vec<Vec<u8>> {
        let first = keys::doc_collection(from);
        if from.len() >= size_of::<u32>() && to <= keys::collection_end(first).as_slice() {
            return Vec::new();
        }
        let all = self.tables.keys();
        let all = all.flat_map(|&id| [keys::collection_prefix(id), keys::collection_end(id)]);
        let mut inside: Vec<_> =
            all.filter(|key| from < key.as_slice() && key.as_slice() < to).collect();
        inside.dedup();
        inside
    }

    /// Scans a range that has no boundary inside.
    fn scan_part<'a>(
        &'a self,
        cf: Cf,
        from: &[u8],
        to: &[u8],
        reverse: bool,
    ) -> Box<dyn KvScan + 'a> {
        match self.find_table(cf, from) {
            Some(table) if matches!(cf, DOC | INDEX) => {
                let (from, to) = table.current.encode_range(from, to);
                let stored = self.files.scan(cf, &from, &to, reverse);
                Box::new(GenerationScan::new(table.current, stored))
            }
            Some(table) if !table.retired.is_empty() => {
                scan_history(&*self.files, &table.retired, cf, from, to, reverse)
            }
            _ => self.files.scan(cf, from, to, reverse),
        }
    }
}

fn is_translated(cf: Cf) -> bool {
    matches!(cf, DOC | INDEX | HISTORY | INDEX_HISTORY)
}

impl KvSnapshot for GenerationSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(table) = self.find_table(cf, key) else { return self.files.get(cf, key) };
        if matches!(cf, DOC | INDEX) {
            return self.files.get(cf, &table.current.encode_key(key));
        }
        match self.files.get(cf, key)? {
            Some(version) => Ok(Some(version)),
            None => get_retired_version(&*self.files, &table.retired, cf, key),
        }
    }

    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>> {
        if keys.iter().all(|key| self.find_table(cf, key).is_none()) {
            return self.files.get_many(cf, keys);
        }
        if !matches!(cf, DOC | INDEX) {
            let mut versions = self.files.get_many(cf, keys)?;
            for (key, version) in keys.iter().zip(&mut versions) {
                if version.is_none()
                    && let Some(table) = self.find_table(cf, key)
                {
                    *version = get_retired_version(&*self.files, &table.retired, cf, key)?;
                }
            }
            return Ok(versions);
        }
        let mut stored_keys = PackedKeys::with_capacity(keys.len());
        let mut stored = Vec::new();
        for key in keys {
            stored.clear();
            match self.find_table(cf, key) {
                Some(table) => table.current.write_key(key, &mut stored),
                None => stored.extend_from_slice(key),
            }
            stored_keys.push([stored.as_slice()]);
        }
        self.files.get_many(cf, &stored_keys.iter().collect::<Vec<_>>())
    }

    fn bytes_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<u64> {
        let (from, to) = self.encode_range(cf, from, to);
        self.files.bytes_between(cf, &from, &to)
    }

    fn unflushed_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<UnflushedData> {
        let (from, to) = self.encode_range(cf, from, to);
        self.files.unflushed_between(cf, &from, &to)
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        if !is_translated(cf) {
            return self.files.scan(cf, from, to, reverse);
        }
        let boundaries = self.list_boundaries(from, to);
        scan_in_parts(from, to, boundaries, reverse, |from, to| {
            self.scan_part(cf, from, to, reverse)
        })
    }

    fn scan_ranges<'a>(&'a self, cf: Cf, ranges: Vec<KeyRange>) -> Box<dyn KvScan + 'a> {
        if let (Some((from, _)), Some((_, to))) = (ranges.first(), ranges.last())
            && self.list_boundaries(from, to).is_empty()
        {
            match self.find_table(cf, from) {
                Some(table) if matches!(cf, DOC | INDEX) => {
                    let stored =
                        ranges.iter().map(|(from, to)| table.current.encode_range(from, to));
                    let stored = self.files.scan_ranges(cf, stored.collect());
                    return Box::new(GenerationScan::new(table.current, stored));
                }
                Some(table) if !table.retired.is_empty() => {}
                _ => return self.files.scan_ranges(cf, ranges),
            }
        }
        concatenate_scans(
            ranges.into_iter().map(move |(from, to)| self.scan(cf, &from, &to, false)),
        )
    }

    fn share_files(&self, collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        self.files.share_files(collection)
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        Arc::new(Self { files: self.files.in_memory(), tables: self.tables.clone() })
    }
}
