//! The slot table of the derived cache. Each slot holds a *segment* (the cached index entries with
//! one key prefix) and its *tail* (the changes to those entries since the segment was built).

use std::any::Any;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::memory::MemoryCharge;
use super::{EntryChange, encode_rows_prefix};
use crate::document::index::EntryRole;
use crate::storage::state::keys;

/// The estimated memory of a slot and an empty segment, without the prefix.
const SLOT_BYTES: usize = 512;
/// The estimated memory of a tail event, without its key.
const EVENT_BYTES: usize = 80;
/// A slot is dropped when its tail exceeds this many events, plus one for every
/// [`ENTRIES_PER_EVENT`] entries of its segment. This bounds a query's work on the tail.
const TAIL_EVENTS_BASE: usize = 512;
const ENTRIES_PER_EVENT: usize = 16;

/// Every prefix starts with the IDs of a collection and an index.
const INDEX_PREFIX_BYTES: usize = 2 * size_of::<u32>();

/// A segment of any type.
type AnySegment = Arc<dyn Any + Send + Sync>;

/// The addition of an entry, or its removal if `role` is `None`. The derived order is chronological
/// for each key: a revision that replaces an entry removes it first, and `None` sorts first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TailEvent {
    key: Arc<[u8]>,
    revision: u64,
    role: Option<EntryRole>,
}

/// The state of one key prefix.
pub(super) struct SegmentSlot {
    /// Distinguishes this slot from an evicted one with the same prefix.
    pub(super) serial: u64,
    /// The revision of `base`, or the oldest that a first `base` can have. The tail has all events
    /// after it.
    pub(super) since: u64,
    /// The segment, once it is built.
    pub(super) base: Option<AnySegment>,
    /// The number of entries in `base`.
    pub(super) entries: usize,
    /// The tail events that queries have read since the last build began.
    pub(super) changes_read: usize,
    pub(super) is_building: bool,
    pub(super) is_too_large: bool,
    tail: Vec<TailEvent>,
    /// The table's `clock` at the last use.
    used_at: u64,
    /// The memory reserved for the slot and its tail.
    charge: MemoryCharge,
}

impl SegmentSlot {
    pub(super) fn count_events(&self) -> usize {
        self.tail.len()
    }

    /// The events up to `revision`.
    pub(super) fn read_tail(&mut self, revision: u64) -> Vec<TailEvent> {
        let events = self.tail.iter().filter(|event| event.revision <= revision);
        let events: Vec<TailEvent> = events.cloned().collect();
        self.changes_read += events.len();
        events
    }

    /// Stores a segment that was built at `revision`, and drops the events that it includes.
    pub(super) fn replace_base(&mut self, base: AnySegment, revision: u64, entries: usize) {
        let included = self.tail.iter().filter(|event| event.revision <= revision);
        let freed: usize = included.map(|event| EVENT_BYTES + event.key.len()).sum();
        self.charge.set(self.charge.bytes() - freed);
        self.tail.retain(|event| event.revision > revision);
        self.tail.shrink_to_fit();
        (self.base, self.since, self.entries) = (Some(base), revision, entries);
        self.changes_read = 0;
    }

    /// Appends the events of one entry. Returns false if the tail has become too long.
    fn append(&mut self, key: &[u8], events: &[(u64, Option<EntryRole>)]) -> bool {
        for &(revision, role) in events {
            if revision > self.since {
                self.tail.push(TailEvent { key: Arc::from(key), revision, role });
                self.charge.set(self.charge.bytes() + EVENT_BYTES + key.len());
            }
        }
        self.tail.len() <= TAIL_EVENTS_BASE + self.entries / ENTRIES_PER_EVENT
    }
}

/// The memory of a new slot.
pub(super) fn measure_slot(prefix: &[u8]) -> usize {
    SLOT_BYTES + prefix.len()
}

/// The last event of each key, sorted by key.
pub(super) fn net_changes(mut events: Vec<TailEvent>) -> Vec<EntryChange> {
    events.sort_unstable();
    // Reverse, so that deduplication, which keeps the first of each run, keeps the latest event.
    events.reverse();
    events.dedup_by(|a, b| a.key == b.key);
    events.into_iter().rev().map(|TailEvent { key, role, .. }| EntryChange { key, role }).collect()
}

/// All slots.
#[derive(Default)]
pub(super) struct SlotTable {
    /// The revision up to which apply has recorded changes.
    pub(super) revision: u64,
    /// The revision of the last catalog change, or the one at which the table was created.
    catalog_revision: u64,
    /// By collection, the last revision after `catalog_revision` that wrote one of its rows.
    row_revisions: BTreeMap<u32, u64>,
    pub(super) hits: u64,
    pub(super) builds: u64,
    /// By collection, the full scans since its cached columns were last found. It outlives slots.
    pub(super) missed_scans: BTreeMap<u32, u64>,
    /// The slots by key prefix. Prefixes can nest, such as the term `cart` and the prefix search
    /// `car`.
    slots: BTreeMap<Arc<[u8]>, SegmentSlot>,
    /// The prefixes by `used_at`.
    recency: BTreeMap<u64, Arc<[u8]>>,
    /// A counter that advances whenever a slot is added or used.
    clock: u64,
}

impl SlotTable {
    pub(super) fn new(revision: u64) -> Self {
        Self { revision, catalog_revision: revision, ..Self::default() }
    }

    /// Records that the batch which ends at `self.revision` writes rows of `collection`.
    pub(super) fn note_row_write(&mut self, collection: u32) {
        self.row_revisions.insert(collection, self.revision);
    }

    /// Records that the batch which ends at `self.revision` changes the catalog.
    pub(super) fn note_catalog_change(&mut self) {
        self.catalog_revision = self.revision;
        self.row_revisions.clear();
    }

    /// A revision after which the entries with `prefix` have not changed. For the rows of a table
    /// it ignores writes to other tables, so that those cannot make a scan too old to be cached.
    fn find_unchanged_since(&self, prefix: &[u8]) -> u64 {
        let collection = keys::doc_collection(prefix);
        if prefix != encode_rows_prefix(collection) {
            return self.revision;
        }
        self.row_revisions.get(&collection).copied().unwrap_or(self.catalog_revision)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn count_slots(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn contains(&self, prefix: &[u8]) -> bool {
        self.slots.contains_key(prefix)
    }

    /// Adds a slot that records changes from now on.
    pub(super) fn insert(&mut self, prefix: &[u8], charge: MemoryCharge) {
        self.clock += 1;
        let slot = SegmentSlot {
            serial: self.clock,
            since: self.find_unchanged_since(prefix),
            base: None,
            entries: 0,
            changes_read: 0,
            is_building: false,
            is_too_large: false,
            tail: Vec::new(),
            used_at: self.clock,
            charge,
        };
        let prefix: Arc<[u8]> = Arc::from(prefix);
        self.recency.insert(self.clock, prefix.clone());
        self.slots.insert(prefix, slot);
    }

    /// Returns a slot and marks it as the most recently used.
    pub(super) fn touch(&mut self, prefix: &[u8]) -> Option<&mut SegmentSlot> {
        let slot = self.slots.get_mut(prefix)?;
        let prefix = self.recency.remove(&slot.used_at)?;
        self.clock += 1;
        slot.used_at = self.clock;
        self.recency.insert(self.clock, prefix);
        Some(slot)
    }

    /// The slot with this serial number, unless it was evicted.
    pub(super) fn find(&mut self, prefix: &[u8], serial: Option<u64>) -> Option<&mut SegmentSlot> {
        self.slots.get_mut(prefix).filter(|slot| Some(slot.serial) == serial)
    }

    /// Removes the least recently used slot. Returns false if there is none.
    pub(super) fn evict_oldest(&mut self) -> bool {
        let Some((_, prefix)) = self.recency.pop_first() else { return false };
        self.slots.remove(&*prefix);
        true
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&[u8]) -> bool) {
        let recency = &mut self.recency;
        self.slots.retain(|prefix, slot| {
            let is_kept = keep(prefix);
            if !is_kept {
                recency.remove(&slot.used_at);
            }
            is_kept
        });
    }

    /// Appends the events of the entry at `key` to every slot whose prefix it has.
    pub(super) fn append(&mut self, key: &[u8], events: &[(u64, Option<EntryRole>)]) {
        // Visit the matching slots from the longest prefix to the shortest. Each round takes the
        // greatest slot up to `bound`. If that is not a prefix of `key`, any remaining match is a
        // prefix of the bytes that the two share, so `bound` shrinks to those.
        let mut bound = key;
        loop {
            let range = (Bound::Unbounded, Bound::Included(bound));
            let Some((prefix, slot)) = self.slots.range_mut::<[u8], _>(range).next_back() else {
                return;
            };
            let shared = prefix.iter().zip(bound).take_while(|(a, b)| a == b).count();
            if shared < INDEX_PREFIX_BYTES {
                return;
            }
            if shared < prefix.len() {
                bound = &key[..shared];
                continue;
            }
            if !slot.append(keys::index_parts(key), events) {
                self.recency.remove(&slot.used_at);
                self.slots.remove(&key[..shared]);
            }
            bound = &key[..shared - 1];
        }
    }
}
