//! Prepares the batches of an index build that visits documents in ID order. Each batch is one
//! `BuildIndex` command, with the entries for the IDs in `(after, up_to]`.
//!
//! The references of collections use this order, and so does a build that started below feature
//! level 11. All others use `key_order.rs`.

use aerodb_proto::{BuildIndex, IndexableDocument};
use bytes::Bytes;

use crate::document::body::BodyReader;
use crate::document::index::CompiledIndex;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::keys;

/// The approximate size of the entries in one build batch.
const BATCH_BYTES_MAX: usize = 1 << 20;

impl StateView {
    /// Adds the entries of up to `limit` documents after `batch.after` to `batch`.
    pub(super) fn read_build_documents(
        &self,
        index: &CompiledIndex,
        mut batch: BuildIndex,
        limit: usize,
    ) -> Result<BuildIndex, QueryError> {
        let after = Some(batch.after.as_str()).filter(|after| !after.is_empty());
        let ids = keys::ids_after(after);
        let mut found = self.documents_at(batch.collection_id, self.revision(), &ids, false);
        (batch.read_revision, batch.last) = (self.revision(), true);
        let mut visited = 0;
        let mut bytes = 0;
        let mut reader = BodyReader::new(index.members.clone());
        let mut entry = Vec::new();
        while let Some(document) = found.next()? {
            // A batch cannot end at the empty ID, because the next batch would take that for the
            // start of the collection.
            if (visited >= limit || bytes > BATCH_BYTES_MAX) && !batch.up_to.is_empty() {
                batch.last = false;
                break;
            }
            visited += 1;
            let id = String::from_utf8(document.id.to_vec())
                .map_err(|e| Error::malformed("an id", e))?;
            batch.up_to.clone_from(&id);
            // Skip documents written since the index was created: those writes added their own
            // entries.
            if document.revision < index.definition.created_revision {
                let read = reader.read(document.body);
                let read = read.map_err(|e| Error::malformed("a document", e))?;
                // `unfit` says why the document cannot be indexed, and is empty if it can.
                let (entries, unfit) = match index
                    .check_comparable(read)
                    .and_then(|()| index.check_level(read, self.feature_level()))
                    .and_then(|()| index.new_entries(read, &mut entry))
                {
                    Ok(entries) => (entries, String::new()),
                    Err(unfit) => (Vec::new(), unfit.to_string()),
                };
                bytes += id.len() + entries.iter().map(Bytes::len).sum::<usize>();
                batch.documents.push(IndexableDocument { id, entries, unfit });
            }
        }
        Ok(batch)
    }
}
