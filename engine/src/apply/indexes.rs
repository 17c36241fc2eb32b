//! Index entries: they come and go as the leader worked out. An entry that goes leaves the interval
//! in which it held.

use std::collections::{BTreeMap, btree_map};

use super::effects::put_figures;
use crate::error::Error;
use crate::index::EntryRole;
use crate::kv::{KvStore, WriteBatch};
use crate::maps::HashMap;
use crate::state::record::IndexEntry;
use crate::state::{self, INDEX, INDEX_HISTORY, META, keys};
use aerodb_proto::effect::Kind;
use aerodb_proto::{Effect, IndexChange, IndexCounts};

/// A command that removes fewer entries reads them one by one.
const PREFETCHED_ENTRIES_MIN: usize = 64;
/// The entries that are read together. Each pins a block of the store meanwhile.
const PREFETCH_BATCH_ENTRIES: usize = 256;

/// Changes to indexes by a run of log entries.
#[derive(Default)]
pub(super) struct IndexWrites {
    /// By key in [`INDEX`]: what is there now (`None`: nothing).
    entries: BTreeMap<Vec<u8>, Option<IndexEntry>>,
    /// What the store has for the entries that the current command removes.
    prefetched: HashMap<Vec<u8>, IndexEntry>,
    /// Entries of documents that had none before, apart until an older document changes: most of
    /// all entries, and sorted once.
    fresh: Vec<(Vec<u8>, IndexEntry)>,
    /// By key in [`INDEX_HISTORY`].
    former: BTreeMap<Vec<u8>, IndexEntry>,
    /// By collection and index.
    counts: BTreeMap<(u32, u32), IndexDelta>,
    /// The entry of the log that is being applied counts roles.
    pub(super) counts_roles: bool,
    /// Indexes whose entries are not those of their documents may be made again.
    pub(super) repairs: bool,
    /// Such indexes, of the last change.
    lacking: Vec<u32>,
}

/// Changes to one index in this run.
#[derive(Clone, Copy, Default, PartialEq)]
struct IndexDelta {
    entries: i64,
    /// Of what was written below the feature level that counts roles.
    has_members: bool,
    has_unsortable: bool,
    members: RoleDelta,
    unsortable: RoleDelta,
    inexact: RoleDelta,
    whole_floats: RoleDelta,
}

/// Changes by this run to the entries of one index that have one role.
#[derive(Clone, Copy, Default, PartialEq)]
struct RoleDelta {
    entries: i64,
    gone_revision: u64,
}

impl IndexDelta {
    fn of(&mut self, role: EntryRole) -> Option<&mut RoleDelta> {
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
        } else if let Some(of_role) = self.of(role) {
            of_role.entries += 1;
        }
    }

    fn remove(&mut self, role: EntryRole, revision: u64, counts_roles: bool) {
        self.entries -= 1;
        if let Some(of_role) = self.of(role).filter(|_| counts_roles) {
            of_role.entries -= 1;
            of_role.gone_revision = revision;
        }
    }

    fn add_to(self, counts: &mut IndexCounts) {
        counts.entries = counts.entries.saturating_add_signed(self.entries);
        counts.has_members |= self.has_members;
        counts.has_unsortable |= self.has_unsortable;
        for (of_role, counted) in [
            (self.members, &mut counts.members),
            (self.unsortable, &mut counts.unsortable),
            (self.inexact, &mut counts.untold),
            (self.whole_floats, &mut counts.whole_floats),
        ] {
            if of_role != RoleDelta::default() {
                let counted = counted.get_or_insert_default();
                // Never cut off at 0, though those from below the feature level were not counted:
                // the sum is the same in one run and in two.
                counted.entries += of_role.entries;
                counted.gone_revision = counted.gone_revision.max(of_role.gone_revision);
            }
        }
    }
}

impl IndexWrites {
    /// Reads the entries that `effects` remove in key order, so that neighbors share their blocks.
    pub(super) fn prefetch(
        &mut self,
        store: &dyn KvStore,
        effects: &[Effect],
    ) -> Result<(), Error> {
        self.prefetched.clear();
        let documents = effects.iter().filter_map(|effect| match &effect.kind {
            Some(Kind::PutDoc(it)) => Some((it.collection_id, &it.id, &it.indexes)),
            Some(Kind::DeleteDoc(it)) => Some((it.collection_id, &it.id, &it.indexes)),
            _ => None,
        });
        let count: usize = documents.clone().flat_map(|it| it.2).map(|it| it.removed.len()).sum();
        if count < PREFETCHED_ENTRIES_MIN {
            return Ok(());
        }
        let mut removed = Vec::with_capacity(count);
        for (collection, id, changes) in documents {
            for change in changes {
                for entry in &change.removed {
                    removed.push(keys::index_entry(
                        collection,
                        change.index_id,
                        split(entry)?.1,
                        id,
                    ));
                }
            }
        }
        removed.sort_unstable();
        self.prefetched.reserve(count);
        let snapshot = store.snapshot();
        for batch in removed.chunks_mut(PREFETCH_BATCH_ENTRIES) {
            let wanted: Vec<&[u8]> = batch.iter().map(Vec::as_slice).collect();
            let found = snapshot.get_many(INDEX, &wanted)?;
            for (key, stored) in batch.iter_mut().zip(found) {
                if let Some(stored) = stored {
                    self.prefetched.insert(std::mem::take(key), IndexEntry::decode(&stored)?);
                }
            }
        }
        Ok(())
    }

    /// A document's new version changes its entries. `fresh`: it had none in these indexes, and
    /// nothing is looked for. Returns the keys of those that are former ones now.
    pub(super) fn change(
        &mut self,
        store: &dyn KvStore,
        revision: u64,
        (collection, id): (u32, &[u8]),
        changes: &[IndexChange],
        fresh: bool,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let mut former = Vec::new();
        if !fresh {
            self.settle()?;
        }
        for change in changes {
            let index = change.index_id;
            for entry in &change.removed {
                let (_, values) = split(entry)?;
                let key = keys::index_entry(collection, index, values, id);
                let Some(entry) = self.entry(store, &key)? else {
                    if change.building {
                        continue;
                    }
                    if self.repairs {
                        self.lacking.push(index);
                        continue;
                    }
                    return Err(Error::Inconsistent(format!(
                        "index {index} of collection {collection} is missing an entry"
                    )));
                };
                let past = keys::index_past(&key, entry.revision);
                self.former.insert(past.clone(), IndexEntry { revision, role: entry.role });
                former.push(past);
                self.entries.insert(key, None);
                self.counts.entry((collection, index)).or_default().remove(
                    entry.role,
                    revision,
                    self.counts_roles,
                );
            }
            for entry in &change.added {
                let (role, values) = split(entry)?;
                let key = keys::index_entry(collection, index, values, id);
                let entry = IndexEntry { revision, role };
                match fresh {
                    true => self.fresh.push((key, entry)),
                    false => {
                        let stored = self.entry(store, &key)?;
                        if stored.is_some() && self.repairs {
                            self.lacking.push(index);
                            self.entries.insert(key, Some(entry));
                        } else {
                            self.add(key, entry, stored)?;
                        }
                    }
                }
                self.counts.entry((collection, index)).or_default().add(role, self.counts_roles);
            }
        }
        Ok(former)
    }

    /// The indexes in which the last change has not found what it should.
    pub(super) fn take_lacking(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.lacking)
    }

    /// Adds an entry; `stored`: what the store has there, if this run has not touched it.
    fn add(
        &mut self,
        key: Vec<u8>,
        entry: IndexEntry,
        stored: Option<IndexEntry>,
    ) -> Result<(), Error> {
        match self.entries.entry(key) {
            btree_map::Entry::Vacant(vacant) if stored.is_none() => {
                vacant.insert(Some(entry));
            }
            btree_map::Entry::Occupied(mut known) if known.get().is_none() => {
                known.insert(Some(entry));
            }
            btree_map::Entry::Vacant(vacant) => return Err(twice(vacant.key())),
            btree_map::Entry::Occupied(known) => return Err(twice(known.key())),
        }
        Ok(())
    }

    /// Whatever is asked for from now on is among the entries.
    fn settle(&mut self) -> Result<(), Error> {
        std::mem::take(&mut self.fresh)
            .into_iter()
            .try_for_each(|(key, entry)| self.add(key, entry, None))
    }

    /// An index goes, and whatever this run did to it.
    pub(super) fn forget(&mut self, collection: u32, index: u32) {
        let prefix = keys::index_prefix(collection, index);
        self.fresh.retain(|(key, _)| !key.starts_with(&prefix));
        self.entries.retain(|key, _| !key.starts_with(&prefix));
        self.former.retain(|key, _| !key.starts_with(&prefix));
        self.counts.remove(&(collection, index));
    }

    /// A collection goes. Its entries are left to the collector.
    pub(super) fn forget_collection(&mut self, collection: u32) {
        self.counts.retain(|(id, _), _| *id != collection);
    }

    /// Writes it all down.
    pub(super) fn finish(
        &mut self,
        store: &dyn KvStore,
        batch: &mut WriteBatch,
    ) -> Result<(), Error> {
        if self.entries.is_empty() {
            self.fresh.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
            if let Some(pair) = self.fresh.windows(2).find(|pair| pair[0].0 == pair[1].0) {
                return Err(twice(&pair[0].0));
            }
            for (key, entry) in std::mem::take(&mut self.fresh) {
                batch.put(INDEX, key, entry.encode());
            }
        }
        self.settle()?;
        for (key, entry) in std::mem::take(&mut self.entries) {
            match entry {
                Some(entry) => batch.put(INDEX, key, entry.encode()),
                None => batch.delete(INDEX, key),
            }
        }
        for (key, entry) in std::mem::take(&mut self.former) {
            batch.put(INDEX_HISTORY, key, entry.encode());
        }
        for ((collection, index), delta) in std::mem::take(&mut self.counts) {
            if delta == IndexDelta::default() {
                continue;
            }
            let mut counts = state::index_counts(&|key| store.get(META, key), collection, index)?;
            delta.add_to(&mut counts);
            put_figures(batch, keys::index_counts(collection, index), &counts);
        }
        Ok(())
    }

    fn entry(&self, store: &dyn KvStore, key: &[u8]) -> Result<Option<IndexEntry>, Error> {
        if let Some(entry) = self.entries.get(key) {
            return Ok(*entry);
        }
        if let Some(entry) = self.prefetched.get(key) {
            return Ok(Some(*entry));
        }
        Ok(store.get(INDEX, key)?.map(|bytes| IndexEntry::decode(&bytes)).transpose()?)
    }
}

fn twice(key: &[u8]) -> Error {
    let number = |at: usize| {
        key.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u32::from_be_bytes(*bytes))
    };
    Error::Inconsistent(format!(
        "index {} of collection {} has a duplicate entry",
        number(4),
        number(0)
    ))
}

/// An entry as the log carries it: its role and its values.
fn split(entry: &[u8]) -> Result<(EntryRole, &[u8]), Error> {
    let parts =
        entry.split_first().and_then(|(role, values)| Some((EntryRole::from_byte(*role)?, values)));
    parts.ok_or_else(|| Error::UnknownOperation("an index entry with an unknown role".into()))
}
