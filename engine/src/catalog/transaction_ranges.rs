//! Maps the revisions within a large transaction to those that readers observe.
//!
//! A large transaction writes in *hidden batches*, each with its own revision (see
//! `decide/hidden.rs`). Its rows, events and column changes are stored with those revisions, but
//! take effect only at its commit. A *committed range* spans the revisions from before its first
//! batch to its commit, and other readers see none of its changes within that range.

use super::Catalog;
use super::marks::CommittedRange;

impl Catalog {
    /// The committed range of `collection` that has `revision` strictly between its ends.
    pub(crate) fn find_committed_range(
        &self,
        collection: u32,
        revision: u64,
    ) -> Option<CommittedRange> {
        let ranges = self.marks().list_committed(collection);
        let next = ranges.get(ranges.partition_point(|range| range.commit <= revision));
        next.copied().filter(|range| range.before < revision)
    }

    /// The revision at which a write that is stored with `revision` became visible.
    pub(crate) fn commit_revision(&self, collection: u32, revision: u64) -> u64 {
        self.find_committed_range(collection, revision).map_or(revision, |range| range.commit)
    }

    /// Whether the revision `expected` of a precondition refers to the version that is stored with
    /// `revision`. Clients send either the document's own revision or the one in their write's
    /// response, which for a large transaction is that of the commit.
    pub fn matches_expected_revision(&self, collection: u32, expected: u64, revision: u64) -> bool {
        expected == revision
            || self
                .list_with_partitions(collection)
                .into_iter()
                .any(|it| expected == self.commit_revision(it, revision))
    }

    /// Whether the same transaction wrote a version at revision `from` and replaced it at `to`, so
    /// that no other transaction has seen it.
    pub(crate) fn is_intermediate_version(&self, collection: u32, from: u64, to: u64) -> bool {
        self.find_committed_range(collection, from).is_some_and(|range| to < range.commit)
    }

    /// Returns `revision` or, if it is within an open or committed transaction, the revision before
    /// that transaction's first hidden batch. The result refers to the same rows whether the
    /// transaction commits or rolls back.
    pub(crate) fn stable_revision(&self, collection: u32, revision: u64) -> u64 {
        match self.find_committed_range(collection, revision) {
            Some(range) => range.before,
            None => self.marks().find_open(collection).map_or(revision, |it| it.min(revision)),
        }
    }

    /// Returns the commit revisions of the ranges that can be forgotten, because no read can fall
    /// within them any more. A range expires once the history `watermark` has reached its commit
    /// and no reader pins a revision inside it. `stable_revision` has rounded such `pins` down to
    /// `range.before`, so only that value is checked.
    pub(crate) fn list_expired_ranges(
        &self,
        collection: u32,
        watermark: u64,
        pins: &[u64],
    ) -> Vec<u64> {
        let ranges = self.marks().list_committed(collection).iter();
        ranges
            .filter(|range| range.commit <= watermark && !pins.contains(&range.before))
            .map(|range| range.commit)
            .collect()
    }
}
