//! Writes by filter, which change all matching documents at one revision (rule 7 in
//! `docs/design/replication.md`).
//!
//! The search can take long, so the receiving node runs it at an earlier revision. Decide only
//! brings its result up to date (`matching.rs`). Rows of a SQL table that depend on an order, a
//! range or a time zone are selected here instead, by a SQL query.

mod matching;

use aerodb_proto as proto;
use proto::bulk_write::Action;
use proto::{BulkWrite, DocumentRef, Operated, outcome};

use self::matching::MatchingIds;
use crate::catalog::credential::AccessOperation;
use crate::decide::base::change::DocumentPatch;
use crate::decide::base::error::DecideError;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::overlay::FETCH_BATCH_MAX;
use crate::decide::sql::native::refuse_sql;
use crate::decide::write::references;
use crate::decide::write::target::{CREATE_ADVICE, TargetCollection};
use crate::decide::write::writer::{OverlayWriter, WrittenDocument};
use crate::query::sql::check_row_counts;

/// Patches or deletes all matching documents. The refusal `prepared_too_early` tells the receiving
/// node that its search is outdated and must be repeated.
pub(in crate::decide) fn write(
    writer: &mut OverlayWriter<'_>,
    bulk: &BulkWrite,
) -> Result<OperationDecision, DecideError> {
    let target = TargetCollection::find(writer.overlay, &bulk.collection, CREATE_ADVICE)?;
    if target.id != bulk.collection_id {
        // The collection was dropped and recreated after the search.
        return Err(refusal(
            "prepared_too_early",
            "the collection was dropped and recreated after the request was prepared",
        )
        .into());
    }
    let operation = match &bulk.action {
        Some(Action::Delete(_)) => AccessOperation::Delete,
        Some(Action::Patch(_)) | None => AccessOperation::Update,
    };
    let matching = match bulk.listed.as_ref().filter(|listed| !listed.query.is_empty()) {
        Some(listed) => select_by_query(writer, &target, operation, bulk, &listed.query)?,
        None => select_by_filter(writer, &target, operation, bulk)?,
    };
    let change = match &bulk.action {
        Some(Action::Patch(patch)) => Some(DocumentPatch::parse(patch, writer.limits)?),
        Some(Action::Delete(_)) => None,
        None => {
            return Err(refusal(
                "unknown_operation",
                "this server version does not support the requested bulk operation",
            )
            .into());
        }
    };
    // Check field permissions even if no document matches.
    change.iter().try_for_each(|change| writer.check_patched_fields(&target, change))?;
    if matching.is_empty() {
        writer.begin_filtered_write(&target, change.as_ref())?;
    }
    if let Some((guard, listed)) = writer.guard.zip(bulk.listed.as_ref()) {
        guard.is_read_back.set(listed.is_read_back);
    }
    let written = write_each(writer, &target, operation, &matching, change.as_ref(), bulk)?;
    let matched = written.len() as u64;
    let cascaded = references::enforce(writer)?;
    if let Some(listed) = &bulk.listed {
        check_row_counts(listed.expects_one_row, listed.affected_rows_max, matched, matched)
            .map_err(refuse_sql)?;
        let describe =
            |it| Operated { collection_id: target.id, document: Some(it), ..Operated::default() };
        let operations = written.into_iter().map(describe).collect();
        return writer.finish(outcome::Result::Transacted(proto::Transacted { operations }));
    }
    let is_modified = |it: &&DocumentRef| change.is_none() || it.revision == writer.stamp.revision;
    // Omit cascaded changes from the count if policies apply to the caller (`guard`), because it
    // would reveal documents that they may not read.
    let cascaded = if writer.guard.is_some() { 0 } else { cascaded };
    let modified = (written.iter().filter(is_modified).count() + cascaded) as u64;
    writer.finish(outcome::Result::Affected(proto::Affected { matched, modified }))
}

/// Patches or deletes the documents `ids`. Returns those that no trigger has skipped, as the patch
/// left them or as they were before their deletion. Deleted ones have a body only if `bulk` lists
/// them.
fn write_each(
    writer: &mut OverlayWriter<'_>,
    target: &TargetCollection,
    operation: AccessOperation,
    ids: &[String],
    change: Option<&DocumentPatch>,
    bulk: &BulkWrite,
) -> Result<Vec<DocumentRef>, DecideError> {
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    let mut written = Vec::with_capacity(ids.len());
    let mut bytes = 0;
    for ids in ids.chunks(FETCH_BATCH_MAX) {
        for (id, existing) in ids.iter().zip(writer.overlay.documents(target.id, ids)?) {
            if let Some(document) = &existing
                && !writer.is_still_permitted(target, document, operation)?
            {
                continue;
            }
            if let Some(change) = change {
                let patched = writer.patch_existing(target, id, change, existing)?;
                bytes += patched.reference.body.len();
                written.extend(patched.into_reference());
            } else if writer.delete_existing(target, id, existing.clone())?
                && let Some(old) = existing
            {
                written.push(if bulk.listed.is_some() {
                    // `staged_bytes` lacks the large values that this renders. It can reach twice
                    // the limit.
                    bytes += old.body.len().saturating_sub(old.body.measure_memory()) / 2;
                    WrittenDocument::unchanged(id, old).reference
                } else {
                    DocumentRef {
                        id: (*id).to_owned(),
                        revision: old.revision,
                        ..Default::default()
                    }
                });
            }
            let max = writer.limits.transaction_bytes_max;
            // `staged_bytes` counts both the old and the new version of each document.
            if bytes > max || writer.overlay.staged_bytes() > 2 * max {
                let detail =
                    format!("the updated documents would exceed {max} bytes: narrow the filter");
                return Err(refusal("too_large", detail).into());
            }
        }
    }
    Ok(written)
}

/// The most documents that `bulk` can change.
fn count_documents_max(writer: &OverlayWriter<'_>, bulk: &BulkWrite) -> usize {
    match bulk.max_affected {
        0 => writer.limits.bulk_documents_max,
        max => usize::try_from(max).unwrap_or(usize::MAX).min(writer.limits.bulk_documents_max),
    }
}

fn check_count(count: usize, max: usize, bulk: &BulkWrite) -> Result<(), DecideError> {
    if count > max {
        let detail = format!("more than {max} documents match: nothing was changed");
        let is_request_limit = bulk.max_affected == max as u64;
        let code = if is_request_limit { "too_many_affected" } else { "too_large" };
        return Err(refusal(code, detail).into());
    }
    Ok(())
}

/// The IDs that a generated SQL query selects, in its order.
fn select_by_query(
    writer: &mut OverlayWriter<'_>,
    target: &TargetCollection,
    operation: AccessOperation,
    bulk: &BulkWrite,
    query: &str,
) -> Result<Vec<String>, DecideError> {
    let mut ids = writer.select_row_ids(target, operation, query)?;
    check_count(ids.len(), count_documents_max(writer, bulk), bulk)?;
    writer.allow_work_for(ids.len());
    let permitted = writer.keep_permitted(target, ids.iter().cloned().collect(), operation)?;
    ids.retain(|id| permitted.contains(id));
    Ok(ids)
}

/// The IDs of the documents that match the filter, in ascending order.
fn select_by_filter(
    writer: &OverlayWriter<'_>,
    target: &TargetCollection,
    operation: AccessOperation,
    bulk: &BulkWrite,
) -> Result<Vec<String>, DecideError> {
    let collection = writer.overlay.catalog().by_id(target.id);
    let date_times = collection.and_then(|collection| collection.date_times.as_ref());
    if date_times.is_some_and(|fields| fields.revision > bulk.read_revision) {
        return Err(refusal(
            "prepared_too_early",
            "the collection's date-time fields changed after the request was prepared",
        )
        .into());
    }
    let filter = writer.parse_filter(target, &bulk.filter)?;
    if collection.is_some_and(|it| filter.search_indexes(it) != bulk.search_indexes) {
        return Err(refusal(
            "prepared_too_early",
            "the collection's search indexes changed after the request was prepared",
        )
        .into());
    }
    let filter = writer.with_policies(target, filter, operation)?;
    let max = count_documents_max(writer, bulk);
    let MatchingIds { ids: matching, more } =
        matching::find_permitted(writer, (target, operation), bulk, (&filter, max))?;
    check_count(matching.len(), max, bulk)?;
    if more {
        // The search stopped at its limit, but some of its results no longer match. Documents that
        // it never reached could match, so it must be repeated.
        return Err(refusal(
            "prepared_too_early",
            "the documents that match the filter changed while the request was being processed: \
             retry the request",
        )
        .into());
    }
    Ok(matching.into_iter().collect())
}
