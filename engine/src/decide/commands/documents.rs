//! Decides the basic document commands: insert, put, patch and delete. Each resolves its
//! collection, stages its documents through [`OverlayWriter`] and builds the response.

use aerodb_proto as proto;
use proto::{DocumentRef, outcome};

use crate::catalog::credential::AccessOperation;
use crate::decide::base::OperationDecision;
use crate::decide::base::change::DocumentPatch;
use crate::decide::base::error::DecideError;
use crate::decide::overlay::FETCH_BATCH_MAX;
use crate::decide::sql::native::InsertOptions;
use crate::decide::write::target::{CREATE_ADVICE, TargetCollection};
use crate::decide::write::writer::{OnMissing, OverlayWriter, WrittenDocument};
use crate::document::body;

pub(in crate::decide) fn insert(
    writer: &mut OverlayWriter<'_>,
    insert: &proto::InsertDocuments,
) -> Result<OperationDecision, DecideError> {
    let mut target = TargetCollection::find(writer.overlay, &insert.collection, CREATE_ADVICE)?;
    writer.check_operation_allowed(&target, AccessOperation::Insert)?;
    let numbered = writer.with_next_ids(&target, &insert.documents)?;
    let new = numbered.as_ref().unwrap_or(&insert.documents);
    let mut documents = Vec::with_capacity(new.len());
    for (chunk, batch) in new.chunks(FETCH_BATCH_MAX).enumerate() {
        let ids: Vec<&str> = batch.iter().map(|document| &*document.id).collect();
        let bodies = body::render_new(batch, writer.stamp.time_ms, writer.stamp.revision);
        let found = writer.overlay.documents(target.id, &ids)?;
        for (offset, ((document, body), existing)) in
            batch.iter().zip(bodies).zip(found).enumerate()
        {
            let index = chunk * FETCH_BATCH_MAX + offset;
            target.checked_version = checked_version(insert, index);
            // The request itself may contain an ID twice.
            let exists = existing.is_some() || writer.overlay.is_staged(target.id, &document.id);
            let is_id_generated = target.may_run_sql && is_listed(&insert.generated_ids, index);
            let options = InsertOptions {
                is_id_generated,
                has_only_inserts: true,
                ..InsertOptions::default()
            };
            let written = writer.insert_new(&target, document, body, exists, options);
            documents.extend(written.map_err(|error| error.with_index(index))?.into_reference());
        }
    }
    let created = !documents.is_empty();
    let decision = writer.enforce_and_finish(build_result(target, documents, insert.many, created));
    decision.map_err(|error| {
        error.with_index_of_document(|id| new.iter().position(|document| document.id == id))
    })
}

/// Returns the schema version against which the receiving node validated the document at `index`,
/// or 0 if the leader must validate it.
pub(in crate::decide) fn checked_version(insert: &proto::InsertDocuments, index: usize) -> u64 {
    if is_listed(&insert.unfit, index) { 0 } else { insert.schema_version }
}

/// Whether the ascending `positions` include `index`.
pub(in crate::decide) fn is_listed(positions: &[u32], index: usize) -> bool {
    positions.binary_search(&(index as u32)).is_ok()
}

fn single_result(target: TargetCollection, written: WrittenDocument) -> outcome::Result {
    let created = written.created;
    build_result(target, written.into_reference().into_iter().collect(), false, created)
}

pub(in crate::decide) fn put(
    writer: &mut OverlayWriter<'_>,
    put: &proto::PutDocument,
) -> Result<OperationDecision, DecideError> {
    let target = TargetCollection {
        checked_version: put.schema_version,
        ..TargetCollection::find(writer.overlay, &put.collection, CREATE_ADVICE)?
    };
    let document = put.document.clone().unwrap_or_default();
    let written = writer.put(&target, &document, &put.preconditions)?;
    writer.enforce_and_finish(single_result(target, written))
}

pub(in crate::decide) fn patch(
    writer: &mut OverlayWriter<'_>,
    patch: &proto::PatchDocument,
    missing: OnMissing,
) -> Result<OperationDecision, DecideError> {
    let target = TargetCollection::find(writer.overlay, &patch.collection, CREATE_ADVICE)?;
    let change = DocumentPatch::parse(&patch.patch, writer.limits)
        .map_err(|refusal| DecideError::from(refusal).with_document_id(&patch.id))?;
    let written = writer.patch(&target, &patch.id, &change, missing, &patch.preconditions)?;
    writer.enforce_and_finish(single_result(target, written))
}

pub(in crate::decide) fn delete(
    writer: &mut OverlayWriter<'_>,
    delete: &proto::DeleteDocument,
) -> Result<OperationDecision, DecideError> {
    let target = TargetCollection::find(writer.overlay, &delete.collection, "nothing was deleted")?;
    writer.delete(&target, &delete.id, &delete.preconditions)?;
    writer.enforce_and_finish(outcome::Result::Deleted(proto::Deleted { id: delete.id.clone() }))
}

pub(in crate::decide) fn build_result(
    target: TargetCollection,
    documents: Vec<DocumentRef>,
    many: bool,
    created: bool,
) -> outcome::Result {
    let TargetCollection { id: collection_id, name: collection, .. } = target;
    outcome::Result::Documents(proto::Documents {
        collection,
        collection_id,
        documents,
        many,
        created,
    })
}
