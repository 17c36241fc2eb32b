//! Information about a collection's indexes.

use aerodb_proto::{Collection, Index};

use crate::catalog::CollectionProperty;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::state::{self, INDEX, keys};

/// An index and its statistics.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexInfo {
    /// Its record in the catalog.
    pub definition: Index,
    /// The number of entries.
    pub entries: u64,
    /// The approximate size of its entries on disk and in memory.
    pub bytes: u64,
    /// The number of queries on this node that have used the index since the store was opened.
    pub uses: u64,
    /// Documents that its build has processed, while it is being built.
    pub built_documents: Option<u64>,
    /// The progress of the build, from 0 to 1.
    pub built_part: Option<f64>,
    /// The index that is being built to replace this one.
    pub replacement: Option<Box<IndexInfo>>,
}

/// A running build of an index or reference.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexBuildProgress {
    /// The collection's name.
    pub collection: String,
    /// The index's name.
    pub index: String,
    /// The progress, from 0 to 1.
    pub part: f64,
}

impl StateView {
    /// The indexes of a collection, in the order of their creation.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn indexes(&self, collection: &Collection) -> Result<Vec<IndexInfo>, QueryError> {
        let info = |index: &std::sync::Arc<crate::document::index::CompiledIndex>| {
            let definition = index.definition.clone();
            let entries =
                state::index_counts(&|key| self.statistic(key), collection.id, definition.id)?
                    .entries;
            let built = index
                .is_building()
                .then(|| self.measure_build_progress(collection, definition.id))
                .transpose()?;
            let (built_documents, built_part) = built.unzip();
            let (from, to) = (
                keys::index_prefix(collection.id, definition.id),
                keys::index_end(collection.id, definition.id),
            );
            let bytes = self.snapshot.bytes_between(INDEX, &from, &to)?;
            let uses = self.uses.use_count(collection.id, definition.id);
            let replacement = None;
            Ok(IndexInfo {
                definition,
                entries,
                bytes,
                uses,
                built_documents,
                built_part,
                replacement,
            })
        };
        let all = self.catalog.indexes(collection.id).iter();
        let all = all.map(info).collect::<Result<Vec<_>, QueryError>>()?;
        let (replacements, mut indexes): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|index| index.definition.replaces != 0);
        for replacement in replacements {
            let replaced = replacement.definition.replaces;
            if let Some(index) = indexes.iter_mut().find(|index| index.definition.id == replaced) {
                index.replacement = Some(Box::new(replacement));
            }
        }
        Ok(indexes)
    }

    /// The running index builds with their progress.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn builds(&self) -> Result<Vec<IndexBuildProgress>, QueryError> {
        let mut builds = Vec::new();
        for collection in self.catalog.list_with(CollectionProperty::UnfinishedIndex) {
            builds.append(&mut self.builds_of(collection)?);
        }
        Ok(builds)
    }

    /// The running index builds of one collection.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn builds_of(
        &self,
        collection: &Collection,
    ) -> Result<Vec<IndexBuildProgress>, QueryError> {
        let build = |index: &std::sync::Arc<crate::document::index::CompiledIndex>| {
            let (_, part) = self.measure_build_progress(collection, index.definition.id)?;
            Ok(IndexBuildProgress {
                collection: collection.name.clone(),
                index: index.definition.name.clone(),
                part,
            })
        };
        let indexes = self.catalog.indexes(collection.id).iter();
        indexes.filter(|index| index.is_building()).map(build).collect()
    }

    /// The documents that a build has processed, and its progress from 0 to 1.
    fn measure_build_progress(
        &self,
        collection: &Collection,
        index: u32,
    ) -> Result<(u64, f64), QueryError> {
        let documents = self.walk_progress(collection.id, index)?.documents;
        let all = self.counts(collection)?.documents.max(1);
        // Documents can change during the build, so it may have processed more than currently
        // exist.
        Ok((documents, (documents as f64 / all as f64).min(1.0)))
    }
}
