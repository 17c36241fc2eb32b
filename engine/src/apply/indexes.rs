//! Adds and removes index entries as the leader computed them. A removed entry moves to history
//! with the revision interval in which it was valid.
//!
//! Changes are buffered for a *run*: the log entries that are applied as one atomic batch. Each
//! index also counts its entries by [`EntryRole`], which tells whether an entry is, for example, a
//! document's sort key or one of its array elements.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::effects::put_counters;
use crate::base::hash_maps::IndexMap;
use crate::base::shared_bytes::SharedBytes;
use crate::document::index::EntryRole;
use crate::query::scan_threads::ThreadBudget;
use crate::storage::error::Error;
use crate::storage::generations::GenerationStore;
use crate::storage::kv::{KvSnapshot, WriteBatch};
use crate::storage::state::entry_run::{split_entry, visit_batch_keys};
use crate::storage::state::record::IndexEntry;
use crate::storage::state::{self, INDEX, INDEX_HISTORY, META, keys};
use aerodb_proto::effect::Kind;
use aerodb_proto::{Effect, IndexBatch, IndexChange, IndexCounts};

/// The number of entries that a command must remove for them to be read in batches.
const PREFETCHED_ENTRIES_MIN: usize = 64;
/// The number of entries read in one batch. Each pins a storage block during the read.
pub(super) const PREFETCH_BATCH_ENTRIES: usize = 256;

/// The number of entries that are worth another thread.
const THREAD_ENTRIES_MIN: usize = 512;

/// What a run knows about a key in [`INDEX`]. `None` means that it has no entry.
#[derive(Clone, Copy)]
enum KeyState {
    Stored(Option<IndexEntry>),
    Changed(Option<IndexEntry>),
}

/// An entry that moves to history.
struct FormerEntry {
    /// The position of its former key in [`IndexWrites::entries`], which orders the writes.
    position: usize,
    /// Its key in [`INDEX_HISTORY`].
    key: Bytes,
    entry: IndexEntry,
}

/// Changes to indexes by a run of log entries.
#[derive(Default)]
pub(super) struct IndexWrites {
    /// The keys that the run has read or changed. A large command adds its keys in ascending order,
    /// so they and their history need little further sorting.
    entries: IndexMap<Bytes, KeyState>,
    /// Entries of documents that had none before. Most entries are of this kind, so they are
    /// appended here and sorted once at the end. A change to an existing document first merges them
    /// into `entries`.
    fresh: Vec<(Bytes, IndexEntry)>,
    /// The removed entries, in the order of their removal.
    historical: Vec<FormerEntry>,
    /// The changes to the counters, by collection ID and index ID.
    counts: BTreeMap<(u32, u32), IndexDelta>,
    /// Whether the current log entry's feature level counts entries by role.
    pub(super) counts_roles: bool,
    /// Whether an inconsistent index is marked for a rebuild. Otherwise it is a fatal error.
    pub(super) can_rebuild: bool,
    /// The indexes that the last change found to be inconsistent.
    inconsistent: Vec<u32>,
    /// The memory of the keys.
    shared: SharedBytes,
}

/// Changes to one index in this run.
#[derive(Clone, Copy, Default, PartialEq)]
struct IndexDelta {
    entries: i64,
    /// Whether a `Member` entry was added. Older feature levels store only this flag and
    /// `has_unsortable`, instead of the counts below.
    has_members: bool,
    has_unsortable: bool,
    /// Entries that are one of several for their document, such as array elements.
    members: RoleDelta,
    /// Entries of documents that cannot be sorted by the indexed fields.
    unsortable: RoleDelta,
    /// Entries that do not hold their document's exact values.
    inexact: RoleDelta,
    /// Entries that contain a float with an integer value, such as `1.0`.
    whole_floats: RoleDelta,
}

/// The change in the number of an index's entries that have a given role.
#[derive(Clone, Copy, Default, PartialEq)]
struct RoleDelta {
    entries: i64,
    /// The last revision that removed such an entry.
    gone_revision: u64,
}

impl IndexDelta {
    fn select_delta(&mut self, role: EntryRole) -> Option<&mut RoleDelta> {
        match role {
            EntryRole::Member => Some(&mut self.members),
            EntryRole::Unsortable => Some(&mut self.unsortable),
            EntryRole::Inexact => Some(&mut self.inexact),
            EntryRole::Whole(floats) => (!floats.is_empty()).then_some(&mut self.whole_floats),
            EntryRole::Word(_) => None,
        }
    }

    fn add(&mut self, role: EntryRole, counts_roles: bool) {
        self.entries += 1;
        if !counts_roles {
            self.has_members |= role == EntryRole::Member;
            self.has_unsortable |= role == EntryRole::Unsortable;
        } else if let Some(delta) = self.select_delta(role) {
            delta.entries += 1;
        }
    }

    fn remove(&mut self, role: EntryRole, revision: u64, counts_roles: bool) {
        self.entries -= 1;
        if let Some(delta) = self.select_delta(role).filter(|_| counts_roles) {
            delta.entries -= 1;
            delta.gone_revision = revision;
        }
    }

    fn add_to(self, counts: &mut IndexCounts) {
        counts.entries = counts.entries.saturating_add_signed(self.entries);
        counts.has_members |= self.has_members;
        counts.has_unsortable |= self.has_unsortable;
        for (delta, counted) in [
            (self.members, &mut counts.members),
            (self.unsortable, &mut counts.unsortable),
            (self.inexact, &mut counts.untold),
            (self.whole_floats, &mut counts.whole_floats),
        ] {
            if delta != RoleDelta::default() {
                let counted = counted.get_or_insert_default();
                // The count can become negative, because entries added before roles were counted
                // can be removed. Clamping it at 0 would make the sum depend on the run boundaries.
                counted.entries += delta.entries;
                counted.gone_revision = counted.gone_revision.max(delta.gone_revision);
            }
        }
    }
}

impl IndexWrites {
    #[inline]
    fn build_key(
        &mut self,
        collection: u32,
        change: &IndexChange,
        values: &[u8],
        id: &[u8],
    ) -> Bytes {
        self.shared.build(|key| {
            keys::write_index_entry(collection, change.index_id, values, id, change.id_form(), key);
        })
    }

    /// Loads the entries that `effects` remove or replace others with into `entries`. Reads them
    /// in key order, so that adjacent keys share a block read.
    pub(super) fn prefetch(
        &mut self,
        store: &GenerationStore,
        helpers: &Arc<ThreadBudget>,
        effects: &[Effect],
    ) -> Result<(), Error> {
        let documents = effects.iter().filter_map(|effect| match &effect.kind {
            Some(Kind::PutDoc(it)) => Some((it.collection_id, &it.id, &it.indexes)),
            Some(Kind::DeleteDoc(it)) => Some((it.collection_id, &it.id, &it.indexes)),
            _ => None,
        });
        let count: usize = documents.clone().flat_map(|it| it.2).map(|it| it.removed.len()).sum();
        if count < PREFETCHED_ENTRIES_MIN {
            return Ok(());
        }
        let mut needed: Vec<Bytes> = Vec::with_capacity(count);
        for (collection, id, changes) in documents {
            for change in changes.iter().filter(|change| !change.removed.is_empty()) {
                for entry in change.removed.iter().chain(&change.added) {
                    needed.push(self.build_key(collection, change, split_entry(entry)?.1, id));
                }
            }
        }
        needed.sort_unstable();
        self.entries.reserve(needed.len());
        self.historical.reserve(count);
        let snapshot = store.snapshot();
        let permit = helpers.take((needed.len() / THREAD_ENTRIES_MIN).saturating_sub(1));
        // The entries of one index can be much closer together than those of another, so the
        // threads take the next batch when they are done with one.
        let batches = Mutex::new(needed.chunks(PREFETCH_BATCH_ENTRIES).enumerate());
        let take_batch = || batches.lock().next();
        let read_batches = |(): &()| -> Vec<_> {
            let read = |(position, batch)| (position, read_entries(&*snapshot, batch));
            std::iter::from_fn(take_batch).map(read).collect()
        };
        let found = permit.map_parts(&vec![(); permit.threads() + 1], read_batches);
        let mut found: Vec<_> = found.into_iter().flatten().collect();
        found.sort_unstable_by_key(|(position, _)| *position);
        let mut needed = needed.into_iter();
        for (_, entries) in found {
            for (entry, key) in entries?.into_iter().zip(&mut needed) {
                self.entries.entry(key).or_insert(KeyState::Stored(entry));
            }
        }
        Ok(())
    }

    /// Updates the entries of a document. `fresh` means that it had no entries in these indexes,
    /// which skips the lookups. Returns the keys of the entries that moved to history.
    pub(super) fn change(
        &mut self,
        store: &GenerationStore,
        revision: u64,
        (collection, id): (u32, &[u8]),
        changes: &[IndexChange],
        fresh: bool,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let mut historical = Vec::new();
        if !fresh && !changes.is_empty() {
            self.merge_fresh()?;
        }
        for change in changes {
            let index = change.index_id;
            for entry in &change.removed {
                let (_, values) = split_entry(entry)?;
                let key = self.build_key(collection, change, values, id);
                let Some(entry) = self.read_entry(store, &key)? else {
                    // An index that is still being built may not have reached this document.
                    if change.building {
                        continue;
                    }
                    if self.can_rebuild {
                        self.inconsistent.push(index);
                        continue;
                    }
                    return Err(Error::Inconsistent(format!(
                        "index {index} of collection {collection} is missing an entry"
                    )));
                };
                historical.push(self.remove((collection, index), key, entry, revision));
            }
            for entry in &change.added {
                let (role, values) = split_entry(entry)?;
                let key = self.build_key(collection, change, values, id);
                let entry = IndexEntry { revision, role };
                if fresh {
                    self.fresh.push((key, entry));
                } else {
                    if self.read_entry(store, &key)?.is_some() {
                        if !self.can_rebuild {
                            return Err(duplicate_entry_error(&key));
                        }
                        self.inconsistent.push(index);
                    }
                    self.entries.insert(key, KeyState::Changed(Some(entry)));
                }
                self.counts.entry((collection, index)).or_default().add(role, self.counts_roles);
            }
        }
        Ok(historical)
    }

    /// Adds the entries of a build batch. They are new, because a build skips the documents that
    /// have changed since the index was created, and never repeats an entry.
    pub(super) fn add_batch(&mut self, batch: &IndexBatch, revision: u64) -> Result<(), Error> {
        let delta = self.counts.entry((batch.collection_id, batch.index_id)).or_default();
        visit_batch_keys(batch, |key, role| {
            self.fresh.push((self.shared.copy(key), IndexEntry { revision, role }));
            delta.add(role, self.counts_roles);
        })
    }

    /// Moves the current `entry` at `key` to history, and returns its key there.
    #[inline]
    pub(super) fn remove(
        &mut self,
        (collection, index): (u32, u32),
        key: Bytes,
        entry: IndexEntry,
        revision: u64,
    ) -> Vec<u8> {
        // The history key holds the revision that added the entry, and the value holds the revision
        // that removed it.
        let past = keys::index_history_key(&key, entry.revision);
        let (position, _) = self.entries.insert_full(key, KeyState::Changed(None));
        self.historical.push(FormerEntry {
            position,
            key: self.shared.copy(&past),
            entry: IndexEntry { revision, role: entry.role },
        });
        let delta = self.counts.entry((collection, index)).or_default();
        delta.remove(entry.role, revision, self.counts_roles);
        past
    }

    /// The keys that this run has added, sorted. [`Self::finish`] finds `fresh` in order then.
    pub(super) fn sort_added_keys(&mut self) -> Vec<Bytes> {
        self.fresh.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let mut added: Vec<Bytes> = self.fresh.iter().map(|(key, _)| key.clone()).collect();
        for (key, known) in &self.entries {
            if matches!(known, KeyState::Changed(Some(_))) {
                added.push(key.clone());
            }
        }
        added.sort();
        added
    }

    /// Takes the IDs of the indexes that the last change found to be inconsistent.
    pub(super) fn take_inconsistent(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.inconsistent)
    }

    /// Merges `fresh` into `entries`, so that later lookups find them.
    fn merge_fresh(&mut self) -> Result<(), Error> {
        for (key, entry) in std::mem::take(&mut self.fresh) {
            if let Some(KeyState::Changed(Some(_))) = self.entries.get(&key) {
                return Err(duplicate_entry_error(&key));
            }
            self.entries.insert(key, KeyState::Changed(Some(entry)));
        }
        Ok(())
    }

    /// Discards this run's changes to a dropped index.
    pub(super) fn forget(&mut self, collection: u32, index: u32) {
        let prefix = keys::index_prefix(collection, index);
        self.fresh.retain(|(key, _)| !key.starts_with(&prefix));
        self.entries.retain(|key, _| !key.starts_with(&prefix));
        // The positions have shifted, and earlier removals must still be written first.
        self.historical.iter_mut().for_each(|former| former.position = 0);
        self.historical.retain(|former| !former.key.starts_with(&prefix));
        self.counts.remove(&(collection, index));
    }

    /// Discards the counts of a dropped collection. Garbage collection removes its entries.
    pub(super) fn forget_collection(&mut self, collection: u32) {
        self.counts.retain(|(id, _), _| *id != collection);
    }

    /// Adds all changes to `batch`.
    pub(super) fn finish(
        &mut self,
        store: &GenerationStore,
        batch: &mut WriteBatch,
    ) -> Result<(), Error> {
        let mut values = SharedBytes::default();
        // Fast path for a run that only inserts documents: sort once instead of filling the map.
        if self.entries.is_empty() {
            self.fresh.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
            if let Some(pair) = self.fresh.windows(2).find(|pair| pair[0].0 == pair[1].0) {
                return Err(duplicate_entry_error(&pair[0].0));
            }
            for (key, entry) in std::mem::take(&mut self.fresh) {
                batch.set(INDEX, key, Some(values.copy(&entry.to_bytes())));
            }
        }
        self.merge_fresh()?;
        // Key order is the fastest to insert. A stable sort only merges the parts that have it.
        let mut entries: Vec<_> = std::mem::take(&mut self.entries).into_iter().collect();
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        for (key, known) in entries {
            if let KeyState::Changed(entry) = known {
                batch.set(INDEX, key, entry.map(|entry| values.copy(&entry.to_bytes())));
            }
        }
        self.historical.sort_by_cached_key(|former| former.position);
        for FormerEntry { key, entry, .. } in std::mem::take(&mut self.historical) {
            batch.set(INDEX_HISTORY, key, Some(values.copy(&entry.to_bytes())));
        }
        for ((collection, index), delta) in std::mem::take(&mut self.counts) {
            if delta == IndexDelta::default() {
                continue;
            }
            let mut counts = state::index_counts(&|key| store.get(META, key), collection, index)?;
            delta.add_to(&mut counts);
            put_counters(batch, keys::index_counts(collection, index), &counts);
        }
        Ok(())
    }

    fn read_entry(&self, store: &GenerationStore, key: &[u8]) -> Result<Option<IndexEntry>, Error> {
        if let Some(KeyState::Stored(entry) | KeyState::Changed(entry)) = self.entries.get(key) {
            return Ok(*entry);
        }
        Ok(store.get(INDEX, key)?.map(|bytes| IndexEntry::decode(&bytes)).transpose()?)
    }
}

fn read_entries(
    snapshot: &dyn KvSnapshot,
    keys: &[Bytes],
) -> Result<Vec<Option<IndexEntry>>, Error> {
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    let found = snapshot.get_many(INDEX, &keys)?.into_iter();
    found.map(|stored| Ok(stored.map(|bytes| IndexEntry::decode(&bytes)).transpose()?)).collect()
}

fn duplicate_entry_error(key: &[u8]) -> Error {
    // An index key starts with the collection ID and the index ID, four bytes each.
    let number = |at: usize| {
        key.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u32::from_be_bytes(*bytes))
    };
    Error::Inconsistent(format!(
        "index {} of collection {} has a duplicate entry",
        number(4),
        number(0)
    ))
}
