//! Prepares the batches of online index builds. Each batch is one `BuildIndex` command.
//!
//! A build adds its entries either in the order of document IDs (`document_order.rs`) or sorted by
//! index key (`key_order.rs`). This module chooses the order, and keeps the state of the sorts
//! between batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::{BuildIndex, SortedRange};
use aerodb_sql::{SortSpace, SpoolDisk};
use bytes::Bytes;

use super::key_order::SortedBuild;
use crate::document::index::CompiledIndex;
use crate::document::query_error::QueryError;
use crate::query::entry_sorter::SORT_MEMORY_BYTES;
use crate::query::view::StateView;

/// The maximum number of sorts that are kept. Only one build runs at a time, but a newer one can
/// interrupt it, and it should then not have to sort again.
const SORTS_MAX: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct BuildId {
    collection: u32,
    index: u32,
}

impl BuildId {
    /// The index, unless its build has ended.
    fn find_index(self, view: &StateView) -> Option<&Arc<CompiledIndex>> {
        let mut indexes = view.catalog.indexes(self.collection).iter();
        indexes.find(|index| index.definition.id == self.index && index.is_building())
    }
}

/// Where a batch of a build starts.
pub struct BuildPosition {
    build: BuildId,
    /// In a build in document order, the last ID that earlier batches have covered.
    after_id: String,
    /// In a build in key order, the last entry that they have covered. At most one of these two
    /// fields is non-empty.
    after_entry: Bytes,
}

impl BuildPosition {
    /// Returns the position after `batch`. Returns `None` if it is the last batch, or if it reports
    /// a document that cannot be indexed and will therefore probably fail the build.
    pub fn following(batch: &BuildIndex) -> Option<Self> {
        let is_valid = batch.documents.iter().all(|document| document.unfit.is_empty());
        (is_valid && !batch.last).then(|| Self {
            build: BuildId { collection: batch.collection_id, index: batch.index_id },
            after_id: batch.up_to.clone(),
            after_entry: batch.sorted.as_ref().map(|range| range.up_to.clone()).unwrap_or_default(),
        })
    }

    /// Whether the build adds its entries in key order. A build that has added entries keeps its
    /// order. A new one uses key order, except for a reference of a collection: that is
    /// checked once for each document, which can have many entries or none.
    fn is_in_key_order(&self, view: &StateView, index: &CompiledIndex) -> bool {
        if !self.after_entry.is_empty() {
            return true;
        }
        let table = view.catalog.by_id(self.build.collection).and_then(|it| it.sql_table.as_ref());
        let has_columns = table.is_some_and(|table| !table.columns.is_empty());
        self.after_id.is_empty() && (has_columns || index.reference().is_none())
    }
}

/// Prepares the batches of online index builds on the leader. Each call needs a view that is at
/// least as new as the previous one. The default builder never uses temporary files.
#[derive(Default)]
pub struct IndexBuilder {
    space: Option<SortSpace>,
    sorts: BTreeMap<BuildId, SortedBuild>,
    /// Makes new builds use document order too, so that any index can test it.
    #[cfg(test)]
    pub(crate) forces_document_order: bool,
}

impl IndexBuilder {
    /// Creates a builder whose sorts overflow to `disk`.
    pub fn new(disk: Arc<dyn SpoolDisk>) -> Self {
        Self::with_space(SortSpace { disk, memory_bytes: SORT_MEMORY_BYTES })
    }

    pub(crate) fn with_space(space: SortSpace) -> Self {
        Self { space: Some(space), ..Self::default() }
    }

    /// Frees the memory and the files of all sorts.
    pub fn discard_sorts(&mut self) {
        self.sorts.clear();
    }

    fn discard_ended_sorts(&mut self, view: &StateView) {
        self.sorts.retain(|build, _| build.find_index(view).is_some());
    }

    /// Prepares the batch that follows the applied progress of a running build. Its work is about
    /// that of indexing `limit` documents. Returns `None` if no build can proceed.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn prepare_next(
        &mut self,
        view: &StateView,
        limit: usize,
    ) -> Result<Option<BuildIndex>, QueryError> {
        let Some((collection, index)) = view.catalog.building() else {
            self.discard_ended_sorts(view);
            return Ok(None);
        };
        let build = BuildId { collection, index: index.definition.id };
        let progress = view.walk_progress(collection, build.index)?;
        let position =
            BuildPosition { build, after_id: progress.after, after_entry: progress.after_entry };
        self.prepare_at(view, position, limit)
    }

    /// Prepares the batch at `position`, which can be ahead of the applied progress. Returns `None`
    /// if the build has ended, or must resume with [`Self::prepare_next`].
    ///
    /// # Errors
    /// When the storage fails.
    pub fn prepare_at(
        &mut self,
        view: &StateView,
        position: BuildPosition,
        limit: usize,
    ) -> Result<Option<BuildIndex>, QueryError> {
        self.discard_ended_sorts(view);
        let build = position.build;
        let Some(index) = build.find_index(view) else { return Ok(None) };
        let is_next = view.catalog.building().is_some_and(|(_, next)| Arc::ptr_eq(next, index));
        let is_marked = view.catalog.marks().find_open(build.collection).is_some();
        // Every build pauses while a large transaction has marked its table. A conversion to
        // compact keys also yields to other builds and to schema checks.
        if is_marked || (index.definition.is_conversion && !is_next) {
            return Ok(None);
        }
        let start = BuildIndex {
            collection_id: build.collection,
            index_id: build.index,
            after: position.after_id.clone(),
            ..BuildIndex::default()
        };
        let is_in_key_order = position.is_in_key_order(view, index);
        #[cfg(test)]
        let is_in_key_order = is_in_key_order && !self.forces_document_order;
        if !is_in_key_order {
            return view.read_build_documents(index, start, limit).map(Some);
        }
        // Take the sort out of the map, so that it is dropped if the batch fails.
        let known = self.sorts.remove(&build);
        if self.sorts.len() >= SORTS_MAX {
            self.sorts.pop_last();
        }
        let mut sort =
            known.unwrap_or_else(|| SortedBuild::new(view, build.collection, self.space.clone()));
        let range = SortedRange { after: position.after_entry, ..SortedRange::default() };
        let start = BuildIndex { sorted: Some(Box::new(range)), ..start };
        let batch = sort.prepare_batch(view, index, start, limit)?;
        self.sorts.insert(build, sort);
        Ok(batch)
    }
}
