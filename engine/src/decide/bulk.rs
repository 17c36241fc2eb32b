//! Writes by filter, which change all matching documents at one revision (rule 7 in
//! `docs/design/replication.md`).
//!
//! The search can take long, so the receiving node runs it at an earlier revision. Decide only
//! brings its result up to date (`matching.rs`).

mod matching;

use aerodb_proto as proto;
use proto::bulk_write::Action;
use proto::{BulkWrite, outcome};

use self::matching::MatchingIds;
pub(super) use self::matching::{candidates_by_index, sample_by_index};
use super::change::DocumentPatch;
use super::error::DecideError;
use super::overlay::FETCH_BATCH_MAX;
use super::target::{CREATE_ADVICE, TargetCollection};
use super::writer::OverlayWriter;
use super::{OperationDecision, references, refusal};
use crate::catalog::credential::AccessOperation;

/// Patches or deletes all matching documents. The refusal `prepared_too_early` tells the receiving
/// node that its search is outdated and must be repeated.
pub(super) fn write(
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
    let collection = writer.overlay.catalog().by_id(target.id);
    let date_times = collection.and_then(|collection| collection.date_times.as_ref());
    if date_times.is_some_and(|fields| fields.revision > bulk.read_revision) {
        return Err(refusal(
            "prepared_too_early",
            "the collection's date-time fields changed after the request was prepared",
        )
        .into());
    }
    let operation = match &bulk.action {
        Some(Action::Delete(_)) => AccessOperation::Delete,
        Some(Action::Patch(_)) | None => AccessOperation::Update,
    };
    let filter = writer.parse_filter(&target, &bulk.filter)?;
    if collection.is_some_and(|it| filter.search_indexes(it) != bulk.search_indexes) {
        return Err(refusal(
            "prepared_too_early",
            "the collection's search indexes changed after the request was prepared",
        )
        .into());
    }
    if let Some(collection) = collection {
        // An older node may have prepared the request with an older tokenizer.
        filter
            .check_bulk_level(collection, writer.overlay.feature_level())
            .map_err(|detail| refusal(crate::base::levels::UPGRADE_UNFINISHED, detail))?;
    }
    let filter = writer.with_policies(&target, filter, operation)?;
    let max = match bulk.max_affected {
        0 => writer.limits.bulk_documents_max,
        max => usize::try_from(max).unwrap_or(usize::MAX).min(writer.limits.bulk_documents_max),
    };
    let MatchingIds { ids: matching, more } =
        matching::find_permitted(writer, (&target, operation), bulk, (&filter, max))?;
    if matching.len() > max {
        let detail = format!("more than {max} documents match: nothing was changed");
        let is_request_limit = bulk.max_affected == max as u64;
        let code = if is_request_limit { "too_many_affected" } else { "too_large" };
        return Err(refusal(code, detail).into());
    }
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
    let ids: Vec<&str> = matching.iter().map(String::as_str).collect();
    let (mut bytes, mut matched, mut directly_modified) = (0, 0, 0);
    for ids in ids.chunks(FETCH_BATCH_MAX) {
        for (id, existing) in ids.iter().zip(writer.overlay.documents(target.id, ids)?) {
            if let Some(document) = &existing
                && !writer.is_still_permitted(&target, document, operation)?
            {
                continue;
            }
            let (is_matched, is_modified) = match &change {
                Some(change) => {
                    let written = writer.patch_existing(&target, id, change, existing)?;
                    bytes += written.reference.body.len();
                    (!written.is_skipped, written.reference.revision == writer.stamp.revision)
                }
                None => writer
                    .delete_existing(&target, id, existing)
                    .map(|removed| (removed, removed))?,
            };
            matched += u64::from(is_matched);
            directly_modified += u64::from(is_modified);
            let max = writer.limits.transaction_bytes_max;
            // `staged_bytes` counts both the old and the new version of each document.
            if bytes > max || writer.overlay.staged_bytes() > 2 * max {
                let detail =
                    format!("the updated documents would exceed {max} bytes: narrow the filter");
                return Err(refusal("too_large", detail).into());
            }
        }
    }
    let cascaded = references::enforce(writer)?;
    // Omit cascaded changes from the count if policies apply to the caller (`guard`), because it
    // would reveal documents that they may not read.
    let cascaded = if writer.guard.is_some() { 0 } else { cascaded };
    let modified = directly_modified + cascaded as u64;
    writer.finish(outcome::Result::Affected(proto::Affected { matched, modified }))
}
