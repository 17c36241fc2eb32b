//! Transactions: atomic operations on any documents, at one revision.
//!
//! A caller whose writes depend on earlier reads passes the revision of those reads. If no document
//! that the transaction names has changed since, the result is the same as if it had read them now
//! (optimistic concurrency control by validation at commit; Kung and Robinson, 1981).

use aerodb_proto as proto;
use proto::operation::Action;
use proto::{DocumentRef, NewDocument, Operated, Operation, Refusal, Transaction, outcome};

use super::documents::is_listed;
use crate::catalog::credential::AccessOperation;
use crate::catalog::is_system;
use crate::decide::base::change::DocumentPatch;
use crate::decide::base::error::DecideError;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::overlay::Overlay;
use crate::decide::sql::native::InsertOptions;
use crate::decide::write::references;
use crate::decide::write::target::{CREATE_ADVICE, TargetCollection};
use crate::decide::write::writer::{OnMissing, OverlayWriter};
use crate::planted;
use crate::storage::error::Error;
use crate::storage::state::record::{DocumentRecord, HistoryRecord};
use crate::storage::state::{HISTORY, keys};

/// Finds the collection of an operation: [`TargetCollection::find`] for callers,
/// [`TargetCollection::find_any`] for services.
type CollectionLookup = fn(&Overlay, &str, &str) -> Result<TargetCollection, Refusal>;

pub(in crate::decide) fn transact(
    writer: &mut OverlayWriter<'_>,
    transaction: &Transaction,
    find_collection: CollectionLookup,
) -> Result<OperationDecision, DecideError> {
    if let Some(guard) = writer.guard {
        guard.is_read_back.set(transaction.is_read_back);
    }
    let mut operations = stage(writer, transaction, find_collection)?;
    let add_index = |error: DecideError| {
        error.with_index_of_document(|id| {
            transaction.operations.iter().rposition(|operation| operation.id == id)
        })
    };
    references::enforce(writer).map_err(|error| match &error {
        DecideError::Refused(refused) if refused.sql.is_some() => {
            blame_statement(error, transaction, transaction.operations.len())
        }
        _ => add_index(error),
    })?;
    // With `is_read_back`, the response has each row as its operation left it, like `RETURNING`.
    for operated in operations.iter_mut().filter(|_| !transaction.is_read_back) {
        use_final_version(writer, operated)?;
    }
    writer.finish(outcome::Result::Transacted(proto::Transacted { operations })).map_err(add_index)
}

/// Attributes `error` to the statement that precedes the operation at `next`.
fn blame_statement(error: DecideError, transaction: &Transaction, next: usize) -> DecideError {
    let done = &transaction.operations[..next];
    match done.iter().rposition(|operation| !is_system(&operation.collection)) {
        Some(index) if !transaction.is_one_statement => error.with_index(index),
        _ => error,
    }
}

/// Stages the operations, and returns the result of each.
pub(in crate::decide) fn stage(
    writer: &mut OverlayWriter<'_>,
    transaction: &Transaction,
    find_collection: CollectionLookup,
) -> Result<Vec<Operated>, DecideError> {
    let (read_revision, max) = (transaction.read_revision, writer.limits.transaction_bytes_max);
    if read_revision >= writer.stamp.revision {
        let detail = format!(
            "read_revision {read_revision} is ahead of the cluster's current revision {}",
            writer.stamp.revision - 1
        );
        return Err(refusal("revision_ahead", detail).into());
    }
    let rows_max = writer.limits.bulk_documents_max.max(writer.limits.transaction_operations_max);
    if transaction.is_one_statement && transaction.operations.len() > rows_max {
        let detail = format!("the request writes more than {rows_max} rows: split it");
        return Err(refusal("too_large", detail).into());
    }
    let mut operations = Vec::with_capacity(transaction.operations.len());
    let mut bytes = 0;
    for (index, operation) in transaction.operations.iter().enumerate() {
        if !transaction.is_one_statement {
            // Each operation is its own statement, except that a write to a system collection does
            // not end the previous one: a service's writes, such as a user and their identity,
            // belong together.
            if !is_system(&operation.collection) {
                writer
                    .end_operation()
                    .map_err(|error| blame_statement(error, transaction, index))?;
            }
            writer.begin_statement()?;
        }
        writer.detect_file_move(operation, &transaction.operations[index + 1..])?;
        let target = find_collection(writer.overlay, &operation.collection, CREATE_ADVICE)
            .map_err(DecideError::from);
        let is_id_generated = is_listed(&transaction.generated_ids, index);
        let options = InsertOptions {
            is_id_generated,
            is_key_null: is_id_generated && operation.id.is_empty(),
            on_conflict: transaction.on_conflict.as_ref(),
            has_only_inserts: transaction.is_one_statement,
            is_sql_insert: transaction.is_one_statement,
            ..InsertOptions::default()
        };
        let operated = target
            .and_then(|target| run_operation(writer, &target, operation, read_revision, options));
        let operated =
            operated.map_err(|error| add_document_id(error, operation).with_index(index))?;
        bytes += operated.document.as_ref().map_or(0, |document| document.body.len());
        if bytes > max || writer.overlay.staged_bytes() > 2 * max {
            let detail = format!(
                "the documents that the transaction reads and writes exceed {max} bytes: split \
                 the transaction"
            );
            return Err(DecideError::from(refusal("too_large", detail)).with_index(index));
        }
        operations.push(operated);
    }
    Ok(operations)
}

/// Returns the final version of each written document in the response. That version has the
/// transaction's revision, and is what a retry returns.
fn use_final_version(writer: &OverlayWriter<'_>, operated: &mut Operated) -> Result<(), Error> {
    if let Some(document) =
        operated.document.take_if(|document| document.revision == writer.stamp.revision)
    {
        let last = writer.overlay.document(operated.collection_id, &document.id)?;
        operated.document = last.map(|last| DocumentRef {
            revision: last.revision,
            body: last.body.into_json(),
            ..document
        });
    }
    Ok(())
}

fn run_operation(
    writer: &mut OverlayWriter<'_>,
    target: &TargetCollection,
    operation: &Operation,
    read_revision: u64,
    options: InsertOptions<'_>,
) -> Result<Operated, DecideError> {
    let (id, preconditions) = (&operation.id, &operation.preconditions[..]);
    // A read during a restore saw the state from before the restore, so validate against that
    // revision. A revision of 0 disables validation. `planted!` injects a bug in tests only.
    let read_revision = if planted!("hidden-write-counts-as-read") {
        read_revision
    } else {
        writer.overlay.catalog().settled_revision(target.id, read_revision)
    };
    if read_revision != 0 && !planted!("read-revision-ignored") {
        match check_unchanged(writer, target, id, read_revision) {
            // Do not reveal changes to a document that the caller could not see.
            Err(DecideError::Refused(_)) if !writer.was_visible(target, id, read_revision)? => {}
            checked => checked?,
        }
    }
    let find = |writer: &OverlayWriter<'_>| writer.overlay.document(target.id, id);
    let written = match &operation.action {
        Some(Action::Insert(fields)) => {
            writer.check_operation_allowed(target, AccessOperation::Insert)?;
            // A hidden document blocks the insert, but its preconditions are skipped so that they
            // reveal nothing more.
            if !preconditions.is_empty() {
                let found = find(writer)?;
                if !is_hidden_from_caller(writer, target, found.as_ref())? {
                    writer.check_preconditions(target, id, preconditions, found.as_ref())?;
                }
            }
            let document = NewDocument { id: id.clone(), fields: fields.clone() };
            let document = writer.with_next_id(target, &document)?.unwrap_or(document);
            writer.insert(target, &document, options)?
        }
        Some(Action::Put(fields)) => writer.put(
            target,
            &NewDocument { id: id.clone(), fields: fields.clone() },
            preconditions,
        )?,
        Some(Action::Patch(patch)) => {
            let change = DocumentPatch::parse(patch, writer.limits)?;
            writer.patch(target, id, &change, OnMissing::Refuse, preconditions)?
        }
        Some(Action::PatchOrCreate(patch)) => {
            let change = DocumentPatch::parse(patch, writer.limits)?;
            writer.patch(target, id, &change, OnMissing::Create, preconditions)?
        }
        Some(Action::Delete(_)) => {
            let is_skipped = !writer.delete(target, id, preconditions)?;
            return Ok(Operated { collection_id: target.id, is_skipped, ..Operated::default() });
        }
        Some(Action::Get(_)) => {
            writer.check_operation_allowed(target, AccessOperation::Select)?;
            let found = find(writer)?;
            let found =
                if is_hidden_from_caller(writer, target, found.as_ref())? { None } else { found };
            writer.check_preconditions(target, id, preconditions, found.as_ref())?;
            let document = found.map(|found| DocumentRef {
                id: id.clone(),
                revision: found.revision,
                body: found.body.into_json(),
            });
            return Ok(Operated { collection_id: target.id, document, ..Operated::default() });
        }
        None => {
            return Err(refusal(
                "unknown_operation",
                "this server version does not support the operation",
            )
            .into());
        }
    };
    Ok(Operated {
        collection_id: target.id,
        created: written.created,
        is_skipped: written.is_skipped,
        document: written.into_reference(),
    })
}

/// Whether the document exists but is hidden from the caller.
fn is_hidden_from_caller(
    writer: &OverlayWriter<'_>,
    target: &TargetCollection,
    found: Option<&DocumentRecord>,
) -> Result<bool, DecideError> {
    found.map_or(Ok(false), |found| Ok(!writer.is_visible(target, found)?))
}

/// Adds the operation's document ID to a refusal. In a transaction, a failed precondition is
/// reported as a conflict.
fn add_document_id(error: DecideError, operation: &Operation) -> DecideError {
    match error {
        DecideError::Refused(refusal) => DecideError::Refused(Refusal {
            // A default or a trigger may have given the document another ID.
            document_id: if refusal.code == "already_exists" {
                refusal.document_id.clone()
            } else {
                operation.id.clone()
            },
            code: if refusal.code == "precondition_failed" {
                "conflict".to_owned()
            } else {
                refusal.code
            },
            ..refusal
        }),
        failed @ DecideError::Failed(_) => failed,
    }
}

/// Fails if the document has changed between `read_revision` and the start of the transaction.
fn check_unchanged(
    writer: &OverlayWriter<'_>,
    target: &TargetCollection,
    id: &str,
    read_revision: u64,
) -> Result<(), DecideError> {
    // A collection that was created after the read is a conflict, because the caller may have read
    // a dropped collection with the same name.
    let created = writer
        .overlay
        .catalog()
        .by_id(target.id)
        .map_or(0, |collection| collection.created_revision);
    // A system collection that this command creates has no history.
    if created > read_revision && created != writer.stamp.revision {
        let detail = format!(
            "collection {:?} was created at revision {created}, after read_revision \
             {read_revision}: read again, then retry",
            target.name
        );
        return Err(refusal("conflict", detail).into());
    }
    let changed = match writer.overlay.base(target.id, id)? {
        Some(document) if document.revision > read_revision => true,
        Some(document) => {
            // A large transaction may have committed this row after the read. Only its range shows
            // that, and ranges below the watermark are forgotten.
            if document.reserved_xmin != 0 {
                check_retained(writer, target.id, read_revision)?;
            }
            false
        }
        None => {
            let mut was_deleted = false;
            for collection in writer.overlay.catalog().list_with_partitions(target.id) {
                was_deleted |= match writer.overlay.pending_deletion(collection, id) {
                    Some(deleted) => deleted > read_revision,
                    None => existed_since(writer, collection, id, read_revision)?,
                };
            }
            was_deleted
        }
    };
    if !changed {
        return Ok(());
    }
    let detail =
        format!("document {id:?} in {:?} has changed since revision {read_revision}", target.name);
    Err(refusal("conflict", detail).into())
}

fn check_retained(
    writer: &OverlayWriter<'_>,
    collection: u32,
    revision: u64,
) -> Result<(), DecideError> {
    let watermark = writer.overlay.read_watermark(collection)?;
    if revision < watermark {
        let detail =
            format!("revisions before {watermark} have been compacted: read again, then retry");
        return Err(refusal("compacted", detail).into());
    }
    Ok(())
}

/// Whether a document that no longer exists did exist at or after `revision`.
fn existed_since(
    writer: &OverlayWriter<'_>,
    collection: u32,
    id: &str,
    revision: u64,
) -> Result<bool, DecideError> {
    let snapshot = writer.overlay.snapshot();
    check_retained(writer, collection, revision)?;
    let (from, to) =
        (keys::history_of(collection, id.as_bytes()), keys::history_end(collection, id.as_bytes()));
    let newest = snapshot
        .scan(HISTORY, &from, &to, false)
        .next()
        .map_err(Error::from)?
        .map(|(_, value)| value.to_vec());
    let until =
        newest.map(|value| HistoryRecord::decode_to(&value)).transpose().map_err(Error::from)?;
    Ok(until.is_some_and(|until| until > revision))
}
