//! Upserts: inserts that replace existing documents with the same IDs, like a `PUT` of each.

use aerodb_proto as proto;

use super::documents::{build_result, checked_version, is_listed};
use crate::decide::base::error::DecideError;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::overlay::FETCH_BATCH_MAX;
use crate::decide::sql::native::InsertOptions;
use crate::decide::write::target::{CREATE_ADVICE, TargetCollection};
use crate::decide::write::writer::OverlayWriter;

pub(in crate::decide) fn upsert(
    writer: &mut OverlayWriter<'_>,
    insert: &proto::InsertDocuments,
) -> Result<OperationDecision, DecideError> {
    let mut target = TargetCollection::find(writer.overlay, &insert.collection, CREATE_ADVICE)?;
    let numbered = writer.with_next_ids(&target, &insert.documents)?;
    let new = numbered.as_ref().unwrap_or(&insert.documents);
    let (mut documents, mut all_new) = (Vec::with_capacity(new.len()), true);
    for (chunk, batch) in new.chunks(FETCH_BATCH_MAX).enumerate() {
        let ids: Vec<&str> = batch.iter().map(|document| &*document.id).collect();
        let found = writer.overlay.documents(target.id, &ids)?;
        for (offset, (document, existing)) in batch.iter().zip(found).enumerate() {
            let index = chunk * FETCH_BATCH_MAX + offset;
            target.checked_version = checked_version(insert, index);
            // The request itself may contain an ID twice. The last one wins.
            let (existed, existing) = match writer.overlay.written(target.id, &document.id) {
                Some((base, now)) => (base.is_some(), now),
                None => (existing.is_some(), existing),
            };
            all_new &= !existed;
            let allowed = writer.check_before_upsert(&target, &document.id, existing.as_ref());
            let written = allowed.and_then(|()| {
                if target.may_run_sql && is_listed(&insert.generated_ids, index) {
                    let options =
                        InsertOptions { is_id_generated: true, ..InsertOptions::default() };
                    writer.insert(&target, document, options)
                } else {
                    writer.write_for_caller(&target, document, existing)
                }
            });
            documents.extend(written.map_err(|error| error.with_index(index))?.into_reference());
            check_bytes(writer).map_err(|error| error.with_index(index))?;
        }
    }
    if writer.overlay.staged_count() < documents.len() {
        // An ID that occurs twice returns its final version both times, as a retry would.
        for document in &mut documents {
            if let Some((_, Some(last))) = writer.overlay.written(target.id, &document.id) {
                document.body = last.body.into_json();
            }
        }
    }
    let created = all_new && !documents.is_empty();
    let decision = writer.enforce_and_finish(build_result(target, documents, insert.many, created));
    decision.map_err(|error| {
        error.with_index_of_document(|id| new.iter().rposition(|document| document.id == id))
    })
}

/// Limits the size of replaced versions, which are held in memory and written to history. A tiny
/// command could otherwise replace a thousand large documents.
pub(in crate::decide) fn check_bytes(writer: &OverlayWriter<'_>) -> Result<(), DecideError> {
    let max = 2 * writer.limits.transaction_bytes_max;
    if writer.overlay.staged_bytes() <= max {
        return Ok(());
    }
    let detail = format!(
        "the documents and those that they replace exceed {max} bytes: send fewer documents per \
         request"
    );
    Err(refusal("too_large", detail).into())
}
