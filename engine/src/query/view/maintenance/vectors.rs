//! Trains the IVF centroids of vector indexes on a sample, once an index is large enough and again
//! whenever its size has doubled.

use std::sync::Arc;

use aerodb_proto::{ChangeSettings, Collection, TrainedIndex, VectorCenters};
use aerodb_search::vectors::{PackedVector, choose_list_count, train};

use crate::catalog::CollectionProperty;
use crate::document::index::{CompiledIndex, SearchIndex};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::scan::deadline::DeadlineCheck;
use crate::query::view::scan::entries::IndexWalk;

/// The number of vectors from which an index has IVF lists. Fewer are searched exhaustively.
const VECTORS_MIN: u64 = if cfg!(test) { 500 } else { 20_000 };
/// The number of sampled vectors per IVF list.
const SAMPLE_PER_LIST: usize = 12;

impl StateView {
    /// New centroids for an index that needs them, or `None` if none does. Takes seconds of CPU
    /// time.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn train_due_centroids(
        &self,
        expired: DeadlineCheck<'_>,
    ) -> Result<Option<ChangeSettings>, QueryError> {
        let is_available = |found: &&Arc<Collection>| {
            found.dropped().is_none()
                && found.restore().is_none()
                && self.catalog.marks().find_open(found.id).is_none()
        };
        for collection in
            self.catalog.list_with(CollectionProperty::VectorIndex).filter(is_available)
        {
            for index in self.catalog.indexes(collection.id) {
                if let Some(centers) = self.train_if_due(collection, index, expired)? {
                    let (index_id, centers) = (index.definition.id, Some(centers));
                    return Ok(Some(ChangeSettings {
                        collection: collection.name.clone(),
                        trained_index: Some(TrainedIndex { index_id, centers }),
                        ..ChangeSettings::default()
                    }));
                }
            }
        }
        Ok(None)
    }

    fn train_if_due(
        &self,
        collection: &Collection,
        index: &CompiledIndex,
        expired: DeadlineCheck<'_>,
    ) -> Result<Option<VectorCenters>, QueryError> {
        let (Some(SearchIndex::Vector(field)), Some(definition)) =
            (&index.search, &index.definition.vector)
        else {
            return Ok(None);
        };
        let id = index.definition.id;
        // Do not train while new centroids are pending, or the index is part of a replacement.
        let is_changing = definition.next.is_some()
            || index.definition.replaces != 0
            || collection.indexes.iter().any(|other| other.replaces == id);
        let vectors = self.index_counts(collection, index)?.entries;
        let vectors_min = VECTORS_MIN.max(2 * definition.trained_documents);
        if is_changing || !index.serves(self.revision()) || vectors < vectors_min {
            return Ok(None);
        }
        let lists = choose_list_count(vectors, field.dimensions);
        let step = (vectors as usize / (SAMPLE_PER_LIST * lists)).max(1);
        let all = (Vec::new(), vec![u8::MAX; field.dimensions]);
        let walk = IndexWalk::new(self, collection.id, index, self.revision(), vec![all], false);
        let (mut walk, mut visited, mut sample) = (walk.with_deadline(expired), 0, Vec::new());
        while walk.advance()? {
            if visited % step == 0 {
                sample.extend(field.packed(walk.key()?).and_then(PackedVector::unpack));
            }
            visited += 1;
        }
        let centers = train(field.dimensions, &sample, lists).to_bytes().into();
        Ok(Some(VectorCenters { centers, trained_documents: vectors }))
    }
}
