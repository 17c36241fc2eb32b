//! Chooses what a read snapshot (`StateView`) shows of the collections that open transactions have
//! marked.
//!
//! A large transaction *marks* a collection before it stores uncommitted rows there, which are
//! called *hidden writes* (`decide/hidden.rs`). That transaction reads its own hidden writes.
//! Everyone else reads the collection as it was before the mark.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_proto::Collection;

use super::StateView;
use crate::catalog::marks::RevisionMarks;
use crate::storage::kv::{EmptySnapshot, KvSnapshot};
use crate::storage::routed_snapshot::RoutedSnapshot;
use crate::storage::state::keys;

/// The marked collections of a view. They are kept here instead of being looked up in the view's
/// catalog, because that catalog can be replaced.
pub(super) struct MarkedCollections {
    /// The store's snapshot, including all hidden writes.
    raw: Arc<dyn KvSnapshot>,
    reads: BTreeMap<u32, MarkedRead>,
}

/// The state in which a view shows a marked collection.
#[derive(Clone, Copy)]
pub(super) enum MarkedRead {
    /// As it was at this revision, the last before the mark.
    Before(u64),
    /// With the hidden writes up to this revision, which can exceed that of the view.
    OwnWrites(u64),
}

impl MarkedCollections {
    /// Returns `None` if no transaction has an open mark.
    pub(super) fn collect(marks: &RevisionMarks, raw: &Arc<dyn KvSnapshot>) -> Option<Arc<Self>> {
        if !marks.has_open() {
            return None;
        }
        let read = |id: u32| Some((id, MarkedRead::Before(marks.find_open(id)?)));
        let reads = marks.list_open().filter_map(read).collect();
        Some(Arc::new(Self { raw: raw.clone(), reads }))
    }
}

impl StateView {
    /// The revision that describes a read of `collection` at `revision`. The rows of an open
    /// transaction's hidden batches will all appear above it.
    pub fn exclude_hidden_batches(&self, collection: &Collection, revision: u64) -> u64 {
        match self.find_marked_read(collection.id) {
            Some(MarkedRead::Before(before)) => revision.min(before),
            Some(MarkedRead::OwnWrites(_)) => revision,
            None if self.marked.is_none() => revision,
            None => {
                let partitions = self.list_partitions(collection).into_iter();
                partitions.fold(revision, |revision, it| self.exclude_hidden_batches(it, revision))
            }
        }
    }

    /// The latest revision whose hidden writes this view shows, if any.
    pub(crate) fn find_own_revision(&self) -> Option<u64> {
        self.marked.as_ref()?.reads.values().find_map(|read| match read {
            MarkedRead::OwnWrites(revision) => Some(*revision),
            MarkedRead::Before(_) => None,
        })
    }

    /// This view, except that `collections` are read from `latest`, including their hidden writes.
    pub(crate) fn with_own_writes(&self, latest: &Self, collections: &BTreeSet<u32>) -> Self {
        self.with_routes(latest.raw_snapshot(), latest.revision(), collections)
    }

    /// This view, except that `collections` are empty, as if a batch at `revision` had cleared
    /// them.
    pub(crate) fn with_cleared(&self, revision: u64, collections: &BTreeSet<u32>) -> Self {
        let empty: Arc<dyn KvSnapshot> = Arc::new(EmptySnapshot);
        self.with_routes(&empty, revision, collections)
    }

    /// This view, except that `collections` are read from `source`, which is treated as the
    /// transaction's own hidden writes up to `revision`.
    pub(crate) fn with_routes(
        &self,
        source: &Arc<dyn KvSnapshot>,
        revision: u64,
        collections: &BTreeSet<u32>,
    ) -> Self {
        let routes = collections.iter().map(|&id| (id, source.clone())).collect();
        let mut reads = self.marked.as_ref().map(|it| it.reads.clone()).unwrap_or_default();
        reads.extend(collections.iter().map(|&id| (id, MarkedRead::OwnWrites(revision))));
        Self {
            marked: Some(Arc::new(MarkedCollections { raw: self.raw_snapshot().clone(), reads })),
            statistics: Arc::default(),
            ..self.with_snapshot(Arc::new(RoutedSnapshot { base: self.snapshot.clone(), routes }))
        }
    }

    /// The store's snapshot, including all hidden writes.
    pub(crate) fn raw_snapshot(&self) -> &Arc<dyn KvSnapshot> {
        self.marked.as_ref().map_or(&self.snapshot, |marked| &marked.raw)
    }

    #[inline]
    pub(super) fn find_marked_read(&self, collection: u32) -> Option<MarkedRead> {
        self.marked.as_ref()?.reads.get(&collection).copied()
    }

    /// Whether the document at `key` is in a marked collection. It must then bypass the document
    /// cache, which mirrors the store and therefore includes hidden writes.
    #[inline]
    pub(super) fn is_marked_document(&self, key: &[u8]) -> bool {
        self.marked.as_ref().is_some_and(|it| it.reads.contains_key(&keys::doc_collection(key)))
    }
}
