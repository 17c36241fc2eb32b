//! Checks one batch of an online index build that visits documents in ID order. The parent module
//! describes builds.

use std::collections::HashSet;

use aerodb_proto::{BuildIndex, IndexBatch, IndexableDocument, IndexedDocument, WalkProgress};
use bytes::Bytes;

use super::{BatchCheck, describe_duplicate, describe_unindexable};
use crate::base::limits::Limits;
use crate::decide::base::error::DecideError;
use crate::decide::overlay::Overlay;
use crate::decide::write::references;
use crate::document::index::CompiledIndex;
use crate::storage::state::keys;

/// Checks the documents of `batch` against the index's constraints, adds their entries to `effect`,
/// and advances the build's progress. It skips the `rewritten` documents, which have changed since
/// the batch was read, because those writes have already indexed them.
pub(super) fn check_batch(
    overlay: &mut Overlay,
    index: &CompiledIndex,
    batch: &BuildIndex,
    rewritten: &HashSet<String>,
    limits: &Limits,
    effect: &mut IndexBatch,
) -> Result<BatchCheck, DecideError> {
    let collection = batch.collection_id;
    let progress: &mut WalkProgress = effect.progress.get_or_insert_default();
    let mut lookups = 0;
    for document in &batch.documents {
        if !rewritten.contains(&document.id) {
            if lookups > limits.reference_lookups_max {
                return Ok(BatchCheck::Partial);
            }
            if let Err(reason) = stage_document(overlay, collection, index, document, &mut lookups)?
            {
                return Ok(BatchCheck::Violation(reason));
            }
            progress.documents += 1;
            if !document.entries.is_empty() {
                let id = Bytes::copy_from_slice(document.id.as_bytes());
                effect.documents.push(IndexedDocument { id, added: document.entries.clone() });
            }
        }
        progress.after.clone_from(&document.id);
    }
    progress.after.clone_from(&batch.up_to);
    Ok(BatchCheck::Complete)
}

/// Checks a document that is unchanged since it was read, and records its unique values and foreign
/// key references in the overlay. The inner error says why it cannot be indexed.
fn stage_document(
    overlay: &mut Overlay,
    collection: u32,
    index: &CompiledIndex,
    document: &IndexableDocument,
    lookups: &mut usize,
) -> Result<Result<(), String>, DecideError> {
    if let Some(violation) =
        references::reference_violation(overlay, (collection, index), &document.id, lookups)?
    {
        return Ok(Err(violation));
    }
    if !document.unfit.is_empty() {
        return Ok(Err(describe_unindexable(document)));
    }
    if index.definition.unique {
        let prefix = keys::index_prefix(collection, index.definition.id);
        // The first byte of an entry is its role, and the rest encodes the indexed values.
        let values = document.entries.iter().filter_map(|entry| entry.get(1..));
        // `claims` skips values that a null exempts from the constraint. The owner of a key is the
        // document that already has those values.
        for values in values.filter(|values| index.claims(values)) {
            let key = [prefix.as_slice(), values].concat();
            match overlay.owner(&key)? {
                Some(owner) if owner != document.id => {
                    return Ok(Err(describe_duplicate(&owner, &document.id)));
                }
                _ => overlay.stage_owner(key, Some(document.id.clone())),
            }
        }
    }
    overlay.stage_built_references(collection, index, &document.id, &document.entries);
    Ok(Ok(()))
}
