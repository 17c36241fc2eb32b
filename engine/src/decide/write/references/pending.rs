//! Tracks the references that are decided but not yet applied. The stored index lacks them, so a
//! search for referring documents merges both sources.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, VecDeque};

use aerodb_proto::IndexChange;
use bytes::Bytes;
use smallvec::SmallVec;

use crate::catalog::Catalog;
use crate::document::index::{CompiledIndex, encode};
use crate::storage::error::Error;
use crate::storage::kv::{self, KvScan, KvSnapshot};
use crate::storage::state::entry_id::decode_id;
use crate::storage::state::{INDEX, keys};

/// An index entry of a reference: its key prefix (see [`CompiledIndex::referrers_key`]) and the
/// referring document's ID. UUIDs need no allocation.
pub(in crate::decide) type ReferenceEntry = (SmallVec<u8, 64>, SmallVec<u8, 36>);

/// The reference entries among those that a document adds to an index. Each of `added` is one byte
/// for the entry's kind, followed by the encoded values.
pub(in crate::decide) fn list_reference_entries(
    collection: u32,
    index: &CompiledIndex,
    id: &str,
    added: &[Bytes],
) -> impl Iterator<Item = ReferenceEntry> {
    // A conversion can become a reference before these entries are applied.
    let is_reference = index.reference().is_some() || index.definition.is_conversion;
    let added = if is_reference { added } else { &[] };
    let values =
        added.iter().filter_map(|entry| entry.get(1..)).filter(|values| encode::is_string(values));
    values.map(move |values| {
        let prefix = keys::encode_index_prefix(collection, index.definition.id);
        let mut key = SmallVec::<u8, 64>::from(&prefix[..]);
        key.extend_from_slice_copy(values);
        (key, SmallVec::from(id.as_bytes()))
    })
}

/// Appends the reference entries of a document in all indexes that its new version changes.
pub(in crate::decide) fn list_added_references(
    catalog: &Catalog,
    collection: u32,
    id: &str,
    changes: &[IndexChange],
    entries: &mut Vec<ReferenceEntry>,
) {
    for change in changes {
        let mut indexes = catalog.indexes(collection).iter();
        if let Some(index) = indexes.find(|index| index.definition.id == change.index_id) {
            entries.extend(list_reference_entries(collection, index, id, &change.added));
        }
    }
}

/// The index entries of references that are not applied yet.
#[derive(Default)]
pub(in crate::decide) struct PendingReferrers {
    /// The entries of the current command.
    staged: Vec<ReferenceEntry>,
    /// The entries of decided commands, oldest first.
    decided: VecDeque<DecidedReferences>,
    /// Only searches extend it, so bulk inserts do not pay for it.
    lookup: RefCell<ReferrerLookup>,
}

/// The entries that one command adds.
struct DecidedReferences {
    /// Identifies the command's log entry.
    seq: u64,
    entries: Vec<ReferenceEntry>,
}

/// The entries of the oldest decided commands, by key prefix.
#[derive(Default)]
struct ReferrerLookup {
    command_count: usize,
    /// The referring IDs, each with the `seq` of the last log entry that adds it.
    ids: HashMap<Vec<u8>, BTreeMap<String, u64>>,
}

impl ReferrerLookup {
    fn add_newest(&mut self, command: &DecidedReferences) {
        for (key, id) in &command.entries {
            let id = String::from_utf8_lossy(id).into_owned();
            self.ids.entry(key.to_vec()).or_default().insert(id, command.seq);
        }
        self.command_count += 1;
    }

    /// Keeps the entries that a later log entry adds again.
    fn remove_oldest(&mut self, command: &DecidedReferences) {
        for (key, id) in &command.entries {
            let Some(ids) = self.ids.get_mut(key.as_slice()) else { continue };
            let id = String::from_utf8_lossy(id);
            if ids.get(&*id).is_some_and(|added_seq| *added_seq <= command.seq) {
                ids.remove(&*id);
            }
            if ids.is_empty() {
                self.ids.remove(key.as_slice());
            }
        }
        self.command_count -= 1;
    }
}

impl PendingReferrers {
    /// Stages entries of the current command.
    pub(in crate::decide) fn stage(&mut self, entries: impl IntoIterator<Item = ReferenceEntry>) {
        self.staged.extend(entries);
    }

    /// Assigns the staged index entries to the log entry `seq`.
    pub(in crate::decide) fn commit(&mut self, seq: u64) {
        let entries = self.take_staged();
        if !entries.is_empty() {
            self.decided.push_back(DecidedReferences { seq, entries });
        }
    }

    pub(in crate::decide) fn take_staged(&mut self) -> Vec<ReferenceEntry> {
        std::mem::take(&mut self.staged)
    }

    pub(in crate::decide) fn shrink(&mut self) {
        self.decided.shrink_to_fit();
        self.lookup.get_mut().ids.shrink_to_fit();
    }

    pub(in crate::decide) fn discard(&mut self) {
        self.staged.clear();
    }

    /// Removes what the log entries up to `seq` have added, which are applied.
    pub(in crate::decide) fn prune(&mut self, seq: u64) {
        let lookup = self.lookup.get_mut();
        let applied_count = self.decided.partition_point(|command| command.seq <= seq);
        for command in self.decided.drain(..applied_count) {
            if lookup.command_count > 0 {
                lookup.remove_oldest(&command);
            }
        }
    }

    /// The IDs of the decided entries with the prefix `key`, in descending order.
    fn list_decided(&self, key: &[u8]) -> Vec<String> {
        let mut lookup = self.lookup.borrow_mut();
        while let Some(command) = self.decided.get(lookup.command_count) {
            lookup.add_newest(command);
        }
        lookup.ids.get(key).into_iter().flat_map(BTreeMap::keys).rev().cloned().collect()
    }

    /// The documents whose pending or applied entries start with `key`, in ID order.
    pub(in crate::decide) fn find<'s>(
        &self,
        snapshot: &'s dyn KvSnapshot,
        key: &[u8],
    ) -> ReferrerScan<'s> {
        let pending = self.list_decided(key);
        // No ID starts with 0xff, and no encoded value is a prefix of another.
        let scan = snapshot.scan(INDEX, key, &[key, &[u8::MAX]].concat(), false);
        ReferrerScan { pending, scan, key_length: key.len(), peeked: None, ended: false }
    }
}

/// Merges the pending and applied referrers, without duplicates.
pub(in crate::decide) struct ReferrerScan<'s> {
    /// The pending IDs, in descending order.
    pending: Vec<String>,
    scan: Box<dyn KvScan + 's>,
    key_length: usize,
    /// The ID that the scan has read ahead.
    peeked: Option<String>,
    ended: bool,
}

impl ReferrerScan<'_> {
    /// The next referring document's ID.
    ///
    /// # Errors
    /// When the storage fails.
    pub(in crate::decide) fn next(&mut self) -> Result<Option<String>, Error> {
        if self.peeked.is_none() && !self.ended {
            let length = self.key_length;
            let found: Option<kv::KeyValue<'_>> = self.scan.next()?;
            let id = found.map(|(key, _)| decode_id(key.get(length..).unwrap_or_default()));
            self.peeked = id.transpose()?;
            self.ended = self.peeked.is_none();
        }
        let order = self
            .peeked
            .as_ref()
            .zip(self.pending.last())
            .map(|(peeked, pending)| peeked.cmp(pending));
        Ok(match order {
            Some(std::cmp::Ordering::Equal) => {
                self.pending.pop();
                self.peeked.take()
            }
            Some(std::cmp::Ordering::Less) => self.peeked.take(),
            Some(std::cmp::Ordering::Greater) => self.pending.pop(),
            None => self.peeked.take().or_else(|| self.pending.pop()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_stay_until_applied_whenever_the_first_search_runs() {
        for searched_seq in 0..=3 {
            let mut referrers = PendingReferrers::default();
            for (seq, id) in [(1, "a"), (1, "b"), (2, "c"), (3, "a")] {
                referrers.stage([(SmallVec::from(&b"key"[..]), SmallVec::from(id.as_bytes()))]);
                referrers.commit(seq);
                if seq == searched_seq {
                    assert!(referrers.list_decided(b"other").is_empty());
                }
            }
            referrers.prune(1);
            assert_eq!(referrers.list_decided(b"key"), ["c", "a"]);
            referrers.prune(3);
            assert!(referrers.list_decided(b"key").is_empty());
        }
    }
}
