//! Prepares online index builds. A build adds the documents that predate the index in batches, each
//! of which the leader proposes as a command.

mod builder;
mod changed_rows;
mod document_order;
mod key_order;

use std::sync::Arc;

use aerodb_proto::{ChangeSettings, Collection, WalkProgress};
use prost::Message;

use crate::catalog::CollectionProperty;
use crate::catalog::{index_replacements, key_conversions};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::{META, keys};
pub use builder::{BuildPosition, IndexBuilder};

impl StateView {
    /// The command that starts replacing indexes, or `None` if none needs it. An index is replaced
    /// if this node has found entries missing, or if an older version wrote its keys.
    ///
    /// # Errors
    /// When the catalog is damaged.
    pub fn find_due_rebuild(&self) -> Result<Option<ChangeSettings>, QueryError> {
        // Collections that are dropped or being restored are handled once they are available again.
        let is_available =
            |found: &&Arc<Collection>| found.dropped().is_none() && found.restore().is_none();
        for collection in
            self.catalog.list_with(CollectionProperty::OutdatedIndex).filter(is_available)
        {
            // `settle` starts any needed replacements. Run it on a copy to see if there are any.
            let mut settled = Collection::clone(collection);
            index_replacements::settle(&mut settled, self.revision())?;
            if settled != **collection {
                let lacking = collection.indexes.iter().filter(|index| index.lacks_entries);
                return Ok(Some(ChangeSettings {
                    collection: collection.name.clone(),
                    lacking_indexes: lacking.map(|index| index.id).collect(),
                    ..ChangeSettings::default()
                }));
            }
        }
        let available =
            self.catalog.list_with(CollectionProperty::OutdatedIndex).filter(is_available);
        let mut candidates = available.filter(|it| self.catalog.marks().find_open(it.id).is_none());
        Ok(candidates.find(|it| key_conversions::is_due(it)).map(|collection| ChangeSettings {
            collection: collection.name.clone(),
            converts_keys: true,
            ..ChangeSettings::default()
        }))
    }

    /// The progress of an index build.
    pub(super) fn walk_progress(
        &self,
        collection: u32,
        index: u32,
    ) -> Result<WalkProgress, QueryError> {
        let bytes =
            self.snapshot.get(META, &keys::walk_progress(collection, index))?.unwrap_or_default();
        Ok(WalkProgress::decode(&*bytes)
            .map_err(|e| Error::malformed("the progress record of an index", e))?)
    }
}
