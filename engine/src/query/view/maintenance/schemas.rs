//! Schema checks, which find the existing documents that violate a schema.

use aerodb_proto::{CheckSchema, Collection, SeenDocument, WalkProgress};

use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::keys::{self, SCHEMA_WALK};

/// The maximum number of violating documents that one batch proposes for rechecking.
const VIOLATIONS_PER_BATCH_MAX: usize = 500;

impl StateView {
    /// The progress of a collection's schema check.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn schema_progress(&self, collection: &Collection) -> Result<WalkProgress, QueryError> {
        self.walk_progress(collection.id, SCHEMA_WALK)
    }

    /// Validates the next batch of up to `documents_max` documents and about `bytes_max` bytes.
    /// Returns the command that records the result, or `None` if there is nothing to check.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn schema_batch(
        &self,
        documents_max: u64,
        bytes_max: usize,
    ) -> Result<Option<CheckSchema>, QueryError> {
        let Some((collection_id, schema)) = self.catalog.unchecked_schema() else {
            return Ok(None);
        };
        if self.catalog.by_id(collection_id).is_none() {
            return Ok(None);
        }
        let after = self.walk_progress(collection_id, SCHEMA_WALK)?.after;
        let mut batch = CheckSchema {
            collection_id,
            schema_version: schema.definition.created_revision,
            up_to: after.clone(),
            after,
            ..CheckSchema::default()
        };
        let after = Some(batch.after.as_str()).filter(|after| !after.is_empty());
        let range = keys::ids_after(after);
        let (mut found, mut bytes) =
            (self.documents_at(collection_id, self.revision(), &range, false), 0);
        while let Some(document) = found.next()? {
            let is_full = batch.documents >= documents_max
                || bytes > bytes_max
                || batch.offenders.len() >= VIOLATIONS_PER_BATCH_MAX;
            // A batch cannot end at the empty ID, which also stands for the start.
            if is_full && !batch.up_to.is_empty() {
                return Ok(Some(batch));
            }
            let id = String::from_utf8(document.id.to_vec())
                .map_err(|e| Error::malformed("an id", e))?;
            bytes += document.body.len();
            batch.documents += 1;
            batch.up_to.clone_from(&id);
            // A strict schema has already validated later writes.
            let is_validated =
                schema.is_strict() && document.revision >= schema.definition.created_revision;
            if !is_validated && !matches!(schema.first_violation_of(document.body), Ok(None)) {
                batch.offenders.push(SeenDocument { id, revision: document.revision });
            }
        }
        batch.last = true;
        Ok(Some(batch))
    }
}
