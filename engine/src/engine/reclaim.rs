//! Finds dead bytes in the state's files, and compacts them away in batches of a bounded size.
//!
//! RocksDB compacts only when writes fill a level, so it never frees the space of the last updates
//! and deletions. Everything here is derived from the files, so it resumes after a restart. It
//! changes nothing that is readable.

use std::cmp::Reverse;
use std::sync::Arc;

use super::Engine;
use super::readers::OpenViews;
use super::state_pairs::KEYS_END;
use crate::catalog::Catalog;
use crate::query::engine_state::decode_meta;
use crate::storage::dead_bytes::{self, DeadSpan, FamilyKeys};
use crate::storage::error::Error;
use crate::storage::generations::GenerationSnapshot;
use crate::storage::kv::{Cf, FamilyFiles, KeyRange, KeySpan, KvSnapshot, KvStore};
use crate::storage::state::{self, COLLECTION_FAMILIES, DOC, HISTORY, INDEX, INDEX_HISTORY, keys};

/// A smaller size of a key range can be a rounding error, because it is counted in blocks.
const RANGE_BYTES_MIN: u64 = 64 << 10;
/// For how many compactions that may not fit on the disk one batch measures the live data.
const MEASURED_COMPACTIONS_MAX: usize = 4;

/// An estimate, and the state of the store for which it was made.
pub(super) struct DeadDataEstimate {
    latest_sequence: u64,
    families: Vec<FamilyFiles>,
    dead: DeadData,
}

/// The dead bytes in the state's files that are worth a compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadData {
    /// The largest first.
    spans: Vec<(Cf, DeadSpan)>,
}

impl DeadData {
    /// Their estimated size.
    pub fn count_bytes(&self) -> u64 {
        self.spans.iter().map(|(_, span)| span.bytes).sum()
    }

    /// Their estimated size in one column family.
    pub(super) fn count_family_bytes(&self, family: Cf) -> u64 {
        self.spans.iter().filter(|(cf, _)| *cf == family).map(|(_, span)| span.bytes).sum()
    }
}

/// The result of a compaction batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionResult {
    /// Files were rewritten, and more may remain.
    Compacted,
    /// Nothing was done, because the new files might not fit on the disk.
    NeedsSpace,
    /// Nothing is left that can be compacted now.
    Finished,
}

impl Engine {
    /// Estimates the dead bytes in the state's files.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_dead_data(&self) -> Result<DeadData, Error> {
        let current = self.current();
        let families = current.store.list_files();
        if families.iter().all(|family| family.count_bytes() == 0) {
            return Ok(DeadData::default());
        }
        // The estimate visits every collection, which an idle node need not repeat.
        let latest_sequence = current.store.read_sequences().latest;
        if let Some(known) = &*self.dead_data.lock()
            && known.latest_sequence == latest_sequence
            && known.families == families
        {
            return Ok(known.dead.clone());
        }
        let generations = current.tables.snapshot_generations();
        let snapshot = generations.files();
        let mut documents = 0;
        for collection in current.catalog.iter() {
            let read = |key: &[u8]| snapshot.get(state::META, key);
            documents += state::collection_counts(&read, collection.id)?.documents;
            let retired = generations.list_retired(collection.id).iter();
            documents += retired.map(|it| it.record.rows).sum::<u64>();
        }
        let mut spans = Vec::new();
        for (cf, family) in (0..).map(Cf).zip(&families) {
            let family_keys = match cf {
                DOC => FamilyKeys::Counted(documents),
                HISTORY | INDEX_HISTORY => FamilyKeys::WrittenOnce,
                _ => FamilyKeys::Uncounted,
            };
            let mut found = dead_bytes::find_dead_spans(family, family_keys);
            if COLLECTION_FAMILIES.contains(&cf) {
                let unused = list_unused_ranges(&current.catalog, &generations, cf);
                found.extend(find_deleted_ranges(&**snapshot, cf, family, unused)?);
            }
            spans.extend(found.into_iter().map(|span| (cf, span)));
        }
        spans.sort_by_key(|(_, span)| Reverse(span.bytes));
        let dead = DeadData { spans };
        // Apply publishes its catalog after it has written, so the catalog can have been older.
        let stored =
            snapshot.get(state::META, keys::STATE)?.map(|it| decode_meta(&it)).transpose()?;
        if stored.is_some_and(|meta| current.catalog.is_current(&meta)) {
            let estimate = DeadDataEstimate { latest_sequence, families, dead: dead.clone() };
            *self.dead_data.lock() = Some(estimate);
        }
        Ok(dead)
    }

    /// The most bytes in the state's files that deletions in memory can hide. No compaction frees
    /// them before a flush.
    pub fn estimate_unflushed_dead_bytes(&self) -> u64 {
        let estimate = |family: &FamilyFiles| {
            dead_bytes::estimate_hidden_bytes(family.unflushed_deletions, family.iter().collect())
        };
        self.current().store.list_files().iter().map(estimate).sum()
    }

    /// Runs the compaction that frees the most of `dead`, among those that write at most
    /// `spare_bytes`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn reclaim_batch(
        &self,
        dead: &DeadData,
        spare_bytes: u64,
    ) -> Result<CompactionResult, Error> {
        self.with_store(|store| {
            let seen_by_all = store.read_sequences().seen_by_all;
            let families = store.list_files();
            let mut ready: Vec<(Cf, &FamilyFiles, &KeySpan)> = dead
                .spans
                .iter()
                .filter(|(_, span)| span.newest_sequence <= seen_by_all)
                .filter_map(|(cf, span)| Some((*cf, families.get(cf.index())?, &span.keys)))
                .collect();
            if ready.is_empty() {
                return Ok(CompactionResult::Finished);
            }
            // Prefer those that are certain to fit. The sort is stable.
            ready.sort_by_cached_key(|(_, family, keys)| {
                dead_bytes::estimate_extent(family, keys).bytes > spare_bytes
            });
            for (cf, family, keys) in ready.into_iter().take(MEASURED_COMPACTIONS_MAX) {
                let result = self.compact_if_it_fits(store, cf, family, keys, spare_bytes)?;
                if result == CompactionResult::Compacted {
                    return Ok(result);
                }
            }
            Ok(CompactionResult::NeedsSpace)
        })
    }

    /// Whether the state still has the table file `name` that one of its checkpoints has. Blocks.
    pub fn has_file(&self, name: &str) -> bool {
        self.current().generation.path().join(name).exists()
    }

    /// Runs `work` on the store, without holding the view that readers share.
    pub(super) fn with_store<T>(&self, work: impl FnOnce(&Arc<dyn KvStore>) -> T) -> T {
        let current = self.current();
        // This guard keeps the store's directory from being deleted.
        let _generation = current.generation.clone();
        let store = current.store.clone();
        current.forget_view();
        drop(current);
        work(&store)
    }

    /// Compacts `keys`, unless that could write more than `spare_bytes`. A compaction that fills
    /// the disk would fence the node.
    pub(super) fn compact_if_it_fits(
        &self,
        store: &Arc<dyn KvStore>,
        cf: Cf,
        family: &FamilyFiles,
        keys: &KeySpan,
        spare_bytes: u64,
    ) -> Result<CompactionResult, Error> {
        let extent = dead_bytes::estimate_extent(family, keys);
        if extent.bytes > spare_bytes {
            // Only live values are written again, unless an earlier reader needs the others.
            let earlier = OpenViews::of(store);
            if has_more_live_bytes(&*store.snapshot(), cf, &extent.keys, spare_bytes)?
                || !self.are_closed(&earlier)
            {
                return Ok(CompactionResult::NeedsSpace);
            }
        }
        store.compact(cf, keys.start(), keys.end())?;
        Ok(CompactionResult::Compacted)
    }
}

/// Whether the pairs in `span` exceed `bytes_max`, before compression.
fn has_more_live_bytes(
    snapshot: &dyn KvSnapshot,
    cf: Cf,
    span: &KeySpan,
    bytes_max: u64,
) -> Result<bool, Error> {
    let end = [&span.end()[..], &[0]].concat();
    let mut scan = snapshot.scan(cf, span.start(), &end, false);
    let mut bytes = 0;
    while let Some((key, value)) = scan.next()? {
        bytes += (key.len() + value.len()) as u64;
        if bytes > bytes_max {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The size of `from..to` in the files of `cf`.
pub(super) fn measure_flushed(
    snapshot: &dyn KvSnapshot,
    cf: Cf,
    from: &[u8],
    to: &[u8],
) -> Result<u64, Error> {
    let bytes = snapshot.bytes_between(cf, from, to)?;
    if bytes == 0 {
        return Ok(0);
    }
    Ok(bytes.saturating_sub(snapshot.unflushed_between(cf, from, to)?.bytes))
}

/// The key ranges of `cf` that belong to no collection, generation or index, in ascending order.
fn list_unused_ranges(
    catalog: &Catalog,
    generations: &GenerationSnapshot,
    cf: Cf,
) -> Vec<KeyRange> {
    let mut used: Vec<KeyRange> = Vec::new();
    for &id in catalog.collections_by_id().keys() {
        let ranges = if cf == INDEX || cf == INDEX_HISTORY {
            let indexes = catalog.indexes(id).iter().map(|index| index.definition.id);
            indexes.map(|it| (keys::index_prefix(id, it), keys::index_end(id, it))).collect()
        } else {
            vec![(keys::collection_prefix(id), keys::collection_end(id))]
        };
        if cf == DOC || cf == INDEX {
            for storage in generations.list_storage(id) {
                used.extend(ranges.iter().map(|(from, to)| storage.encode_range(from, to)));
            }
        } else {
            used.extend(ranges);
        }
        if cf == INDEX_HISTORY {
            used.extend(generations.list_lifetimes(id).map(|it| keys::value_range(id, it)));
        }
    }
    used.sort();
    let mut unused = Vec::new();
    let mut from = Vec::new();
    for (start, end) in used {
        if from < start {
            unused.push((from, start));
        }
        from = end;
    }
    unused.push((from, KEYS_END.to_vec()));
    unused
}

/// Lists the files that have much data of dropped collections, generations and indexes. A range
/// tombstone counts as one entry, so only the size of the `unused` ranges reveals what it hides.
fn find_deleted_ranges(
    snapshot: &dyn KvSnapshot,
    cf: Cf,
    family: &FamilyFiles,
    unused: Vec<KeyRange>,
) -> Result<Vec<DeadSpan>, Error> {
    let mut deleted = Vec::new();
    for (from, to) in unused {
        if measure_flushed(snapshot, cf, &from, &to)? >= RANGE_BYTES_MIN
            && snapshot.scan(cf, &from, &to, false).next()?.is_none()
        {
            deleted.push(from..=to);
        }
    }
    let mut spans = Vec::new();
    for file in family.iter() {
        let mut parts = Vec::new();
        for range in deleted.iter().filter(|range| file.overlaps(range)) {
            let from = range.start().max(file.keys.start());
            let to = range.end().min(file.keys.end());
            parts.push((measure_flushed(snapshot, cf, from, to)?, from, to));
        }
        let bytes = parts.iter().map(|(bytes, ..)| bytes).sum::<u64>().min(file.bytes);
        if let Some((_, from, to)) = parts.into_iter().max()
            && dead_bytes::is_worthwhile(bytes, file.bytes)
        {
            let keys = from.clone()..=to.clone();
            spans.push(DeadSpan { keys, bytes, newest_sequence: file.newest_sequence });
        }
    }
    Ok(spans)
}

#[cfg(test)]
mod tests;
