//! Finds the documents that match a bulk write's filter at the time when it is decided.
//!
//! If an index covers the filter, the matches are its entries, adjusted for pending writes.
//! Otherwise the *candidates* are used, which the receiving node found by a search at an earlier
//! revision. Every document that has changed since then is checked against the filter. The change
//! feed and the overlay list those documents.

use std::collections::{BTreeSet, HashSet};

use aerodb_proto::{BulkWrite, Candidate};

use crate::base::work::{WorkExceeded, WorkMeter};
use crate::catalog::credential::AccessOperation;
use crate::decide::access::index_search::{FilterCoverage, find_by_index};
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::{FETCH_BATCH_MAX, recent_changes};
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::filter::Filter;
use crate::document::matcher::FilterMatcher;
use crate::document::query_error::QueryError;

/// The maximum number of events to check since the search. Beyond it, the search is repeated.
const EVENTS_MAX: usize = 2_000;

/// Rechecking changed documents may use at most `1 / RECHECK_SHARE` of the command's work budget.
const RECHECK_SHARE: u64 = 10;

/// The matching documents.
pub(super) struct MatchingIds {
    pub(super) ids: BTreeSet<String>,
    /// Whether there may be more matches.
    pub(super) more: bool,
}

/// The documents that match `filter` and that the caller may apply `operation` to. A search stops
/// once it has found more than `max`.
pub(super) fn find_permitted(
    writer: &OverlayWriter<'_>,
    (target, operation): (&TargetCollection, AccessOperation),
    bulk: &BulkWrite,
    (filter, max): (&Filter, usize),
) -> Result<MatchingIds, DecideError> {
    let recheck = || {
        let MatchingIds { ids, more } = find_matching_ids(writer, target, bulk, filter)?;
        Ok(MatchingIds { ids: writer.keep_permitted(target, ids, operation)?, more })
    };
    // The decide task only rechecks the candidates. A detached run, which executes a large command
    // on a snapshot in another thread, can afford a full search.
    let Some(state) = &writer.overlay.detached else { return recheck() };
    // A filter stands for the reads of one collection. Those of partitions are recorded as they
    // are.
    if !writer.overlay.catalog().is_partitioned(target.id) {
        state.snapshot.record_filter(target.id, filter);
    }
    // Prefer the receiving node's search if it is complete and recent. Unlike the search below, it
    // could use the SQL predicates of policies to narrow its scan.
    if !bulk.more {
        match recheck() {
            Err(DecideError::Refused(refused)) if refused.code == "prepared_too_early" => {}
            found => return found,
        }
    }
    // Otherwise a detached run searches its own snapshot.
    let Some(collection) = writer.overlay.catalog().by_id(target.id) else { return recheck() };
    let (mut ids, mut failure) = (BTreeSet::new(), None);
    let mut visit = |candidate: Candidate| {
        match writer.keep_permitted(target, BTreeSet::from([candidate.id]), operation) {
            Ok(permitted) => ids.extend(permitted),
            Err(error) => failure = Some(error),
        }
        writer.allow_work_for(ids.len());
        failure.is_none() && ids.len() <= max
    };
    let snapshot = &*state.snapshot;
    let is_cancelled = || snapshot.is_cancelled();
    let searched =
        state.view.visit_matches(collection, (filter.clone(), max + 1), &is_cancelled, &mut visit);
    match (searched, failure) {
        (Err(QueryError::Storage(error)), _) => Err(error.into()),
        (_, Some(error)) => Err(error),
        (Err(other), None) => Err(refusal("query_too_expensive", other.to_string()).into()),
        (Ok(()), None) => Ok(MatchingIds { ids, more: false }),
    }
}

fn find_matching_ids(
    writer: &OverlayWriter<'_>,
    target: &TargetCollection,
    bulk: &BulkWrite,
    filter: &Filter,
) -> Result<MatchingIds, DecideError> {
    let documents_max = writer.limits.bulk_documents_max;
    match find_by_index(
        writer.overlay,
        target,
        filter,
        documents_max,
        FilterCoverage::Whole,
        writer.meter,
    )? {
        Some(ids) => Ok(MatchingIds { ids, more: false }),
        None => Ok(MatchingIds {
            ids: recheck_candidates(writer, target, bulk, filter)?,
            more: bulk.more,
        }),
    }
}

/// Brings the receiving node's candidates up to date: keeps those that are unchanged, and tests
/// every document that has changed since its search.
fn recheck_candidates(
    writer: &OverlayWriter<'_>,
    target: &TargetCollection,
    bulk: &BulkWrite,
    filter: &Filter,
) -> Result<BTreeSet<String>, DecideError> {
    let overlay = &*writer.overlay;
    // Attaching or detaching a partition changes the table's rows, and has no events.
    if overlay.catalog().is_partitioned(target.id)
        && overlay.catalog().revision > bulk.read_revision
    {
        let detail = "definitions changed after the request was prepared: retry the request";
        return Err(refusal("prepared_too_early", detail).into());
    }
    // A search during a restore has seen the state before the restore.
    let read_revision = overlay.catalog().settled_revision(target.id, bulk.read_revision);
    let mut matcher = FilterMatcher::new(filter);
    let steps_max = (writer.limits.command_steps_max / RECHECK_SHARE).min(writer.meter.remaining());
    let meter = WorkMeter::with_limit(steps_max);
    let mut matches_counted = |body: &[u8]| {
        let before = meter.spent();
        let result = matcher.matches_within(body, &meter);
        // Add these work units to the command's meter too, so that they count against the caller's
        // share of the leader's time.
        let units = meter.spent().min(steps_max + 1).saturating_sub(before);
        writer.meter.spend(usize::try_from(units).unwrap_or(usize::MAX))?;
        Ok::<_, WorkExceeded>(result)
    };
    let mut matches = |body: &[u8]| match matches_counted(body)? {
        // The recheck budget ran out. Ask the receiving node to search again, which does not delay
        // other writes.
        Err(DecideError::Refused(_)) => Err(refusal(
            "prepared_too_early",
            "too many documents changed after the request was prepared: retry the request",
        )
        .into()),
        result => result,
    };
    let (mut matching, mut changed) = (BTreeSet::new(), HashSet::new());
    let collections = overlay.catalog().list_with_partitions(target.id);
    for (id, document) in
        collections.iter().flat_map(|it| overlay.pending_since(*it, read_revision))
    {
        changed.insert(id);
        if let Some(document) = document
            && matches(&document.body)?
        {
            matching.insert(id.to_owned());
        }
    }
    let mut applied = BTreeSet::new();
    for collection in collections {
        let events_max = EVENTS_MAX.saturating_sub(applied.len());
        applied.append(&mut recent_changes::changed_since(
            overlay,
            collection,
            read_revision,
            events_max,
        )?);
    }
    let others: Vec<&str> =
        applied.iter().map(String::as_str).filter(|id| !changed.contains(id)).collect();
    for ids in others.chunks(FETCH_BATCH_MAX) {
        for (id, document) in ids.iter().zip(overlay.documents(target.id, ids)?) {
            changed.insert(id);
            if let Some(document) = document
                && matches(&document.body)?
            {
                matching.insert((*id).to_owned());
            }
        }
    }
    let unchanged =
        bulk.candidates.iter().filter(|candidate| !changed.contains(candidate.id.as_str()));
    matching.extend(unchanged.map(|candidate| candidate.id.clone()));
    Ok(matching)
}
