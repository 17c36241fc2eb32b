//! A node-local cache of search structures and table columns, which are derived from the store.
//!
//! A *segment* is an immutable in-memory form of all entries of one index that share a key prefix,
//! such as the postings of a term or an IVF list. A query builds it from its snapshot. From then
//! on, apply appends each change to those entries to the segment's *tail*, with its revision. The
//! segment and its tail together give the exact entries at every later revision.
//!
//! The columns of a table are the segment of an imaginary index ([`encode_rows_prefix`]), whose
//! entries are the IDs. Writing a row removes its entry, so readers take that row from the store.
//!
//! Two rules keep this correct without making queries and apply wait for each other's I/O:
//! - Apply records a batch before it writes it, so a tail is complete for every existing view.
//! - A slot starts recording before its segment is built, and only accepts a segment that is at
//!   least as new as the start of its tail. An older segment serves only the query that built it.
//!
//! A *slot* is the cache's record for one prefix: its segment (`base`) and its tail. The cache
//! belongs to one store. A restart, snapshot install or repair starts with an empty one.

mod memory;
mod slots;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use parking_lot::Mutex;

use crate::catalog::Catalog;
use crate::document::index::EntryRole;
use crate::storage::error::Error;
use crate::storage::kv::{StoreWrite, WriteBatch};
use crate::storage::state::record::IndexEntry;
use crate::storage::state::{DOC, INDEX, INDEX_HISTORY, keys};
pub(crate) use memory::ChargedSegment;
use memory::{MemoryCharge, MemoryUsage};
use slots::SlotTable;

/// The fixed cost of a rebuild, expressed as a number of entries scanned.
const REBUILD_OVERHEAD_ENTRIES: usize = 64;
/// The longest backoff between two attempts to cache a table, in full scans.
const BACKOFF_SCANS_MAX: u64 = 64;

/// The prefix of the segment with the rows of `collection`. No index has its ID.
pub(crate) fn encode_rows_prefix(collection: u32) -> [u8; 8] {
    keys::encode_index_prefix(collection, u32::MAX)
}

/// Converts index entries into a segment.
pub(crate) trait SegmentBuilder {
    type Segment: Send + Sync + 'static;

    /// Adds an entry. Entries arrive in key order; `key` is the values followed by the ID.
    fn push(&mut self, key: &[u8], role: EntryRole) -> Result<(), Error>;

    /// The heap size of the segment with the entries so far. Called for every entry.
    fn bytes(&self) -> usize;

    fn finish(self) -> Self::Segment;
}

/// The entries with one key prefix at one revision.
pub(crate) struct SegmentRead<S> {
    pub(crate) base: Arc<ChargedSegment<S>>,
    /// The net changes since `base` was built, sorted by key. Each overrides the entry with the
    /// same key in `base`, if there is one.
    pub(crate) changes: Vec<EntryChange>,
}

/// The state of an entry that has changed since a segment was built.
pub(crate) struct EntryChange {
    /// The values followed by the ID.
    pub(crate) key: Arc<[u8]>,
    /// `None` if the entry was removed.
    pub(crate) role: Option<EntryRole>,
}

/// The result of [`DerivedCache::look_up`].
pub(crate) enum SegmentLookup<'a, S> {
    Hit(SegmentRead<S>),
    /// The caller should build the segment.
    Miss(SegmentBuild<'a>),
    /// The segment does not fit, or another query is building it.
    Unavailable,
}

/// Segments by key prefix, with least-recently-used eviction.
pub(crate) struct DerivedCache {
    bytes_max: usize,
    usage: MemoryUsage,
    table: Mutex<SlotTable>,
}

impl DerivedCache {
    /// An empty cache for a store at `revision`.
    pub(crate) fn new(bytes_max: usize, revision: u64) -> Self {
        Self {
            bytes_max,
            usage: MemoryUsage::default(),
            table: Mutex::new(SlotTable::new(revision)),
        }
    }

    /// Finds the entries at `revision` whose keys in [`INDEX`] start with `prefix`, which includes
    /// the collection and the index.
    pub(crate) fn look_up<S: Send + Sync + 'static>(
        &self,
        prefix: &[u8],
        revision: u64,
    ) -> SegmentLookup<'_, S> {
        let mut guard = self.table.lock();
        let table = &mut *guard;
        if !table.contains(prefix) {
            let mut charge = self.usage.start_charge();
            if !self.reserve(table, &mut charge, slots::measure_slot(prefix)) {
                return SegmentLookup::Unavailable;
            }
            table.insert(prefix, charge);
        }
        let Some(slot) = table.touch(prefix).filter(|slot| !slot.is_too_large) else {
            return SegmentLookup::Unavailable;
        };
        // The slot can serve only revisions from the start of its tail on.
        let is_covered = revision >= slot.since;
        let base = slot.base.clone().filter(|_| is_covered);
        // Rebuild once queries have spent as much on the tail as a rebuild costs.
        let is_stale = slot.changes_read > slot.entries + REBUILD_OVERHEAD_ENTRIES;
        if let Some(base) = base.and_then(|base| base.downcast::<ChargedSegment<S>>().ok())
            && (!is_stale || slot.is_building)
        {
            let events = slot.read_tail(revision);
            table.hits += 1;
            drop(guard);
            return SegmentLookup::Hit(SegmentRead { base, changes: slots::net_changes(events) });
        }
        if is_covered {
            if slot.is_building {
                return SegmentLookup::Unavailable;
            }
            (slot.is_building, slot.changes_read) = (true, 0);
        }
        let serial = is_covered.then_some(slot.serial);
        table.builds += 1;
        let (prefix, charge) = (prefix.to_vec(), self.usage.start_charge());
        SegmentLookup::Miss(SegmentBuild {
            cache: self,
            prefix,
            serial,
            revision,
            entries: 0,
            charge,
        })
    }

    /// Like [`Self::look_up`], for a caller that builds nothing, and that reads a tail of at most
    /// `events_max`.
    pub(crate) fn find_built<S: Send + Sync + 'static>(
        &self,
        prefix: &[u8],
        revision: u64,
        events_max: usize,
    ) -> Option<SegmentRead<S>> {
        let mut table = self.table.lock();
        let slot = table.touch(prefix)?;
        if revision < slot.since || slot.count_events() > events_max {
            return None;
        }
        let base = slot.base.clone()?.downcast::<ChargedSegment<S>>().ok()?;
        let events = slot.read_tail(revision);
        table.hits += 1;
        table.missed_scans.remove(&keys::doc_collection(prefix));
        drop(table);
        Some(SegmentRead { base, changes: slots::net_changes(events) })
    }

    /// Starts to cache the rows of `collection`, for a full scan that the cache could not serve.
    /// Attempts back off exponentially until one leads to a hit. Otherwise every scan would copy a
    /// table that is too large, is written too often, or is evicted before its next scan.
    pub(crate) fn begin_rows_build<S: Send + Sync + 'static>(
        &self,
        collection: u32,
        revision: u64,
    ) -> Option<SegmentBuild<'_>> {
        let mut table = self.table.lock();
        let misses: &mut u64 = table.missed_scans.entry(collection).or_default();
        *misses += 1;
        let is_due = misses.is_power_of_two() || misses.is_multiple_of(BACKOFF_SCANS_MAX);
        drop(table);
        if !is_due {
            return None;
        }
        match self.look_up::<S>(&encode_rows_prefix(collection), revision) {
            SegmentLookup::Miss(build) if build.will_be_cached() => Some(build),
            _ => None,
        }
    }

    pub(crate) fn segment_bytes_max(&self) -> usize {
        self.bytes_max / 2
    }

    /// Appends the changes in `batch`, which ends at `revision`, to the tails. Must be called
    /// before the batch is written.
    pub(crate) fn record(&self, batch: &WriteBatch, revision: u64) -> Result<(), Error> {
        let mut table = self.table.lock();
        table.revision = revision;
        let mut last_collection = None;
        for (key, _) in batch.single_writes(DOC) {
            let collection = keys::doc_collection(key);
            if last_collection.replace(collection) != Some(collection) {
                table.note_row_write(collection);
            }
        }
        if table.is_empty() {
            return Ok(());
        }
        for write in batch.writes() {
            match write {
                StoreWrite::Put { cf, key, value } if *cf == INDEX => {
                    let entry = IndexEntry::decode(value)?;
                    table.append(key, &[(entry.revision, Some(entry.role))]);
                }
                // Detect removals by their history records, which give the revisions at which the
                // entry was added and removed. Unlike the deletion from `INDEX`, this also covers
                // an entry that was added within the same batch.
                StoreWrite::Put { cf, key, value }
                    if *cf == INDEX_HISTORY && !keys::is_value_chunk(key) =>
                {
                    let (key, added) = keys::split_index_history_key(key).ok_or_else(|| {
                        Error::malformed("a historical index entry", "corrupt key")
                    })?;
                    let entry = IndexEntry::decode(value)?;
                    table.append(key, &[(added, Some(entry.role)), (entry.revision, None)]);
                }
                StoreWrite::DeleteRange { cf, from, to } if *cf == INDEX => {
                    table.retain(|prefix| prefix < from.as_slice() || prefix >= to.as_slice());
                }
                // No view lies within a batch, so its last revision serves for all of its rows.
                StoreWrite::Put { cf, key, .. } | StoreWrite::Delete { cf, key } if *cf == DOC => {
                    let prefix = encode_rows_prefix(keys::doc_collection(key));
                    if table.contains(&prefix) {
                        let entry = [&prefix[..], keys::doc_id(key)].concat();
                        table.append(&entry, &[(revision, None)]);
                    }
                }
                _ => {}
            }
        }
        while self.usage.bytes() > self.bytes_max && table.evict_oldest() {}
        Ok(())
    }

    /// Frees the segments of a collection that a batch truncates, or whose hidden writes it
    /// reverts. A tail cannot express that. Must be called after [`Self::record`] and before the
    /// batch is written.
    pub(crate) fn evict_collection(&self, collection: u32) {
        let mut table = self.table.lock();
        table.note_row_write(collection);
        table.retain(|prefix| keys::doc_collection(prefix) != collection);
    }

    /// Frees the segments of indexes that are not in `catalog`, and those of all rows, whose
    /// columns may have changed.
    pub(crate) fn retain_indexes(&self, catalog: &Catalog) {
        let mut table = self.table.lock();
        table.note_catalog_change();
        table.missed_scans.retain(|collection, _| catalog.by_id(*collection).is_some());
        table.retain(|prefix| {
            let Some(collection) = prefix.first_chunk::<4>() else { return false };
            let collection = u32::from_be_bytes(*collection);
            catalog.indexes(collection).iter().any(|index| {
                prefix.starts_with(&keys::index_prefix(collection, index.definition.id))
            })
        });
    }

    /// Returns metric names and values, in the format of [`crate::storage::kv::KvStore::figures`].
    pub(crate) fn figures(&self) -> [(&'static str, f64); 4] {
        let table = self.table.lock();
        [
            ("derived_cache_bytes", self.usage.bytes() as f64),
            ("derived_cache_segments", table.count_slots() as f64),
            ("derived_cache_hits", table.hits as f64),
            ("derived_cache_builds", table.builds as f64),
        ]
    }

    #[cfg(test)]
    pub(crate) fn clear(&self) {
        self.table.lock().retain(|_| false);
    }

    /// Grows the memory reservation `charge` to `bytes`, evicting segments as needed. Returns false
    /// if running queries hold too much of the memory.
    fn reserve(&self, table: &mut SlotTable, charge: &mut MemoryCharge, bytes: usize) -> bool {
        while self.usage.bytes() - charge.bytes() + bytes > self.bytes_max {
            if !table.evict_oldest() {
                return false;
            }
        }
        charge.set(bytes);
        true
    }
}

/// A segment under construction. Dropping it lets another query try.
pub(crate) struct SegmentBuild<'a> {
    cache: &'a DerivedCache,
    prefix: Vec<u8>,
    /// The serial number of the slot that will store the segment. `None` if the segment cannot be
    /// cached, because `revision` precedes the start of the slot's tail.
    serial: Option<u64>,
    revision: u64,
    entries: usize,
    charge: MemoryCharge,
}

impl SegmentBuild<'_> {
    /// Whether the segment is new enough to serve other queries, and its slot still exists.
    pub(crate) fn will_be_cached(&self) -> bool {
        self.cache.table.lock().find(&self.prefix, self.serial).is_some()
    }

    /// Accounts for one more entry, which brought the segment to `bytes`. Returns false if the
    /// segment does not fit.
    pub(crate) fn grow(&mut self, bytes: usize) -> bool {
        self.entries += 1;
        if bytes <= self.charge.bytes() {
            return true;
        }
        let segment_bytes_max = self.cache.segment_bytes_max();
        let mut table = self.cache.table.lock();
        if bytes <= segment_bytes_max {
            // Reserve ahead, so that the lock is rarely needed.
            let reserved = (bytes + bytes / 4).min(segment_bytes_max);
            return self.cache.reserve(&mut table, &mut self.charge, reserved);
        }
        // Mark the segment as too large. Otherwise every query for it would evict half of the cache
        // before giving up.
        if let Some(slot) = table.find(&self.prefix, self.serial) {
            (slot.is_too_large, slot.base, slot.entries) = (true, None, self.entries);
        }
        false
    }

    /// Completes the segment, and stores it.
    pub(crate) fn finish<B: SegmentBuilder>(mut self, builder: B) -> SegmentRead<B::Segment> {
        let bytes = builder.bytes();
        self.store(builder.finish(), bytes)
    }

    /// Caches `segment` if its slot still exists.
    pub(crate) fn store<S: Send + Sync + 'static>(
        &mut self,
        segment: S,
        bytes: usize,
    ) -> SegmentRead<S> {
        let mut charge = std::mem::replace(&mut self.charge, self.cache.usage.start_charge());
        charge.set(bytes.min(charge.bytes()));
        let base = Arc::new(ChargedSegment::new(segment, charge));
        let mut table = self.cache.table.lock();
        if let Some(slot) = table.find(&self.prefix, self.serial) {
            slot.replace_base(base.clone(), self.revision, self.entries);
        }
        SegmentRead { base, changes: Vec::new() }
    }
}

impl Drop for SegmentBuild<'_> {
    fn drop(&mut self) {
        let mut table = self.cache.table.lock();
        if let Some(slot) = table.find(&self.prefix, self.serial) {
            slot.is_building = false;
        }
    }
}
