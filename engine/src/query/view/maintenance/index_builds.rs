//! Prepares online index builds. A build reads the documents in ID order, in batches called
//! *steps*. The leader proposes each step as a command with the entries for the IDs in `(after,
//! up_to]`.

use std::sync::Arc;

use aerodb_proto::{BuildIndex, ChangeSettings, Collection, IndexableDocument, WalkProgress};
use bytes::Bytes;
use prost::Message;

use crate::catalog::{index_replacements, key_conversions};
use crate::document::body::BodyReader;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::{META, keys};

/// The approximate size of the entries in one build step.
const STEP_BYTES_MAX: usize = 1 << 20;

impl StateView {
    /// The next step of a running build, with up to `limit` documents and about 1 MiB of entries.
    /// Returns `None` if no index is being built.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn build_step(&self, limit: usize) -> Result<Option<BuildIndex>, QueryError> {
        let Some((collection_id, index)) = self.catalog.building() else { return Ok(None) };
        let (index_id, after) =
            (index.definition.id, self.walk_progress(collection_id, index.definition.id)?.after);
        self.build_step_at(
            BuildIndex { collection_id, index_id, after, ..BuildIndex::default() },
            limit,
        )
    }

    /// Adds the entries of the documents after `step.after` to `step`. That position can be ahead
    /// of the build's applied progress. Returns `None` if the index has been dropped.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn build_step_at(
        &self,
        mut step: BuildIndex,
        limit: usize,
    ) -> Result<Option<BuildIndex>, QueryError> {
        let indexes = self.catalog.indexes(step.collection_id);
        let Some(index) = indexes.iter().find(|index| index.definition.id == step.index_id) else {
            return Ok(None);
        };
        let after = Some(step.after.as_str()).filter(|after| !after.is_empty());
        let ids = keys::ids_after(after);
        let mut found = self.documents_at(step.collection_id, self.revision(), &ids, false);
        (step.read_revision, step.last) = (self.revision(), true);
        let (mut visited, mut bytes) = (0, 0);
        let mut reader = BodyReader::new(index.members.clone());
        let mut entry = Vec::new();
        while let Some(document) = found.next()? {
            // A step cannot end at the empty ID, which also stands for the start.
            if (visited >= limit || bytes > STEP_BYTES_MAX) && !step.up_to.is_empty() {
                step.last = false;
                break;
            }
            visited += 1;
            let id = String::from_utf8(document.id.to_vec())
                .map_err(|e| Error::malformed("an id", e))?;
            step.up_to.clone_from(&id);
            // Skip documents written since the index was created: those writes added their own
            // entries.
            if document.revision < index.definition.created_revision {
                let read = reader.read(document.body);
                let read = read.map_err(|e| Error::malformed("a document", e))?;
                // `unfit` says why the document cannot be indexed, and is empty if it can.
                let (entries, unfit) = match index
                    .check_comparable(read)
                    .and_then(|()| index.new_entries(read, &mut entry))
                {
                    Ok(entries) => (entries, String::new()),
                    Err(unfit) => (Vec::new(), unfit.to_string()),
                };
                bytes += id.len() + entries.iter().map(Bytes::len).sum::<usize>();
                step.documents.push(IndexableDocument { id, entries, unfit });
            }
        }
        Ok(Some(step))
    }

    /// The command that starts replacing indexes, or `None` if none needs it. An index is replaced
    /// if this node has found entries missing, or if an older version wrote its keys.
    ///
    /// # Errors
    /// When the catalog is damaged.
    pub fn find_due_rebuild(&self) -> Result<Option<ChangeSettings>, QueryError> {
        // Collections that are dropped or being restored are handled once they are available again.
        let is_available =
            |found: &&Arc<Collection>| found.dropped().is_none() && found.restore().is_none();
        for collection in self.catalog.list_rebuild_candidates().filter(is_available) {
            // `settle` starts any needed replacements. Run it on a copy to see if there are any.
            let mut settled = Collection::clone(collection);
            index_replacements::settle(&mut settled, self.feature_level(), self.revision())?;
            if settled != **collection {
                let lacking = collection.indexes.iter().filter(|index| index.lacks_entries);
                return Ok(Some(ChangeSettings {
                    collection: collection.name.clone(),
                    lacking_indexes: lacking.map(|index| index.id).collect(),
                    ..ChangeSettings::default()
                }));
            }
        }
        if self.feature_level() < aerodb_proto::FEATURE_LEVEL_11 {
            return Ok(None);
        }
        let mut candidates = self.catalog.list_rebuild_candidates().filter(is_available);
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
