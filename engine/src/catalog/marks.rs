//! Tracks the revisions of each collection that readers must not see.
//!
//! A restore or a large transaction *marks* a collection and then changes it over several
//! revisions. Those revisions are *unsettled*: they hold only a part of the change, so readers use
//! the revision before the mark instead.
//!
//! A restore's mark is stored in the collection's catalog record. A transaction's mark has a
//! separate record, because a catalog change would abort concurrent transactions.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::{Collection, RevisionRange};

use crate::storage::before_mark::BeforeMarkSnapshot;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::routed_snapshot::RoutedSnapshot;
use crate::storage::state::marks::decode_marks;
use crate::storage::state::{META, keys};

pub(crate) use aerodb_proto::CommittedRange;

/// The marks and unsettled ranges, by collection ID.
#[derive(Clone, Debug, Default)]
pub(crate) struct RevisionMarks {
    /// The `StateMeta::marks_version` at which `open` and `committed` were loaded.
    pub(super) version: u64,
    /// The revision before the mark of an open transaction.
    open: BTreeMap<u32, u64>,
    /// The ranges of committed transactions, in ascending order.
    committed: BTreeMap<u32, Vec<CommittedRange>>,
    /// The ranges of restores. That of a running restore is open-ended.
    restores: BTreeMap<u32, Vec<RevisionRange>>,
}

impl RevisionMarks {
    /// Replaces the marks and ranges of transactions with those in `snapshot`.
    pub(super) fn reload(&mut self, snapshot: &dyn KvSnapshot, version: u64) -> Result<(), Error> {
        self.version = version;
        self.open.clear();
        self.committed.clear();
        let (from, to) = keys::all_marks();
        let mut scan = snapshot.scan(META, &from, &to, false);
        while let Some((key, value)) = scan.next()? {
            let collection = key.last_chunk().copied().map(u32::from_be_bytes);
            let collection = collection.ok_or_else(|| Error::malformed("a mark", "corrupt key"))?;
            let stored = decode_marks(value)?;
            if let Some(mark) = stored.open {
                self.mark(collection, mark.before);
            }
            if !stored.committed.is_empty() {
                self.committed.insert(collection, stored.committed);
            }
        }
        Ok(())
    }

    /// The collections that have an open mark or a committed range of a transaction.
    pub(crate) fn list_marked(&self) -> impl Iterator<Item = u32> {
        self.open.keys().chain(self.committed.keys()).copied()
    }

    /// Adds a transaction's mark. `before` is the last revision that others see.
    pub(crate) fn mark(&mut self, collection: u32, before: u64) {
        self.open.insert(collection, before);
    }

    /// Removes a transaction's mark after its writes have been reverted.
    pub(crate) fn unmark(&mut self, collection: u32) {
        self.open.remove(&collection);
    }

    /// Turns a transaction's mark into a committed range.
    pub(crate) fn commit(&mut self, collection: u32, commit_revision: u64) {
        if let Some(before) = self.open.remove(&collection) {
            // `preceding_bytes` only positions events in the change feed. This method is for the
            // leader's decide task, which does not read the feed.
            let range = CommittedRange { before, commit: commit_revision, preceding_bytes: 0 };
            self.committed.entry(collection).or_default().push(range);
        }
    }

    /// Removes the range that was committed at `commit_revision`, if there is one.
    pub(crate) fn forget(&mut self, collection: u32, commit_revision: u64) {
        let Some(ranges) = self.committed.get_mut(&collection) else { return };
        ranges.retain(|range| range.commit != commit_revision);
        if ranges.is_empty() {
            self.committed.remove(&collection);
        }
    }

    /// The revision before the mark, if an open transaction has marked the collection.
    pub(crate) fn find_open(&self, collection: u32) -> Option<u64> {
        self.open.get(&collection).copied()
    }

    pub(crate) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// The collections that open transactions have marked, in ascending order.
    pub(crate) fn list_open(&self) -> impl Iterator<Item = u32> {
        self.open.keys().copied()
    }

    /// The ranges of committed transactions, in ascending order.
    pub(crate) fn list_committed(&self, collection: u32) -> &[CommittedRange] {
        self.committed.get(&collection).map_or(&[], Vec::as_slice)
    }

    /// Returns `raw` without the writes of open transactions.
    pub(crate) fn hide(&self, raw: Arc<dyn KvSnapshot>) -> Arc<dyn KvSnapshot> {
        if !self.has_open() {
            return raw;
        }
        let mut routes: BTreeMap<u32, Arc<dyn KvSnapshot>> = BTreeMap::new();
        for (&collection, &before) in &self.open {
            let earlier = BeforeMarkSnapshot::new(raw.clone(), collection, before);
            routes.insert(collection, Arc::new(earlier));
        }
        Arc::new(RoutedSnapshot { base: raw, routes })
    }

    /// Returns `revision`, or the revision before the mark if it is unsettled. This ignores the
    /// marks of open transactions, whose writes [`Self::hide`] removes.
    #[inline]
    pub(super) fn settled_revision(&self, collection: u32, revision: u64) -> u64 {
        if let Some(ranges) = self.committed.get(&collection)
            && let Some(range) = ranges.get(ranges.partition_point(|it| it.commit <= revision))
            && range.before < revision
        {
            return range.before;
        }
        let Some(restores) = self.restores.get(&collection) else { return revision };
        let range = restores.iter().find(|range| (range.first..=range.last).contains(&revision));
        range.map_or(revision, |range| range.first - 1)
    }

    /// Whether a restore of the collection is running. Its range then ends at `u64::MAX`.
    pub(super) fn is_restoring(&self, collection: u32) -> bool {
        let latest = self.restores.get(&collection).and_then(|ranges| ranges.last());
        latest.is_some_and(|range| range.last == u64::MAX)
    }

    /// Takes the ranges of restores from a collection's record.
    pub(super) fn set_restores(&mut self, collection: &Collection) {
        let mut ranges =
            collection.past.as_ref().map_or_else(Vec::new, |past| past.unsettled.clone());
        if let Some(restore) = collection.restore() {
            ranges.push(RevisionRange { first: restore.before + 1, last: u64::MAX });
        }
        if ranges.is_empty() {
            self.remove_restores(collection.id);
        } else {
            self.restores.insert(collection.id, ranges);
        }
    }

    pub(super) fn remove_restores(&mut self, collection: u32) {
        self.restores.remove(&collection);
    }
}
