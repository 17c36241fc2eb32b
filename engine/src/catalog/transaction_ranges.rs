//! Maps the revisions within a large transaction to those that readers observe.
//!
//! Its rows, events and column changes are stored with the revisions of its hidden steps, but take
//! effect at its commit. Other readers pass through those revisions without seeing any of them.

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

    /// Whether the revision `expected` of a precondition names the version that is stored with
    /// `revision`. Clients send either the document's revision or that of their write's response.
    pub fn names_version(&self, collection: u32, expected: u64, revision: u64) -> bool {
        expected == revision || expected == self.commit_revision(collection, revision)
    }

    /// Whether one transaction both wrote a version at `from` and replaced it at `to`, so that no
    /// other has seen it.
    pub(crate) fn is_intermediate_version(&self, collection: u32, from: u64, to: u64) -> bool {
        self.find_committed_range(collection, from).is_some_and(|range| to < range.commit)
    }

    /// Returns `revision` or, if it is within an open or committed transaction, the revision before
    /// its mark. The result names the same rows however that transaction ends.
    pub(crate) fn stable_revision(&self, collection: u32, revision: u64) -> u64 {
        match self.find_committed_range(collection, revision) {
            Some(range) => range.before,
            None => self.marks().find_open(collection).map_or(revision, |it| it.min(revision)),
        }
    }

    /// The commit revisions of the ranges that nothing can read within: the `watermark` has passed
    /// them, and none of the `pins`, which are stable revisions, can be from inside them.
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
