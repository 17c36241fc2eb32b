//! Compares reads with a naive model that keeps every past state.

use std::collections::BTreeMap;

use aerodb_proto::command::Op;

pub(super) use super::*;
pub(super) use crate::document::filter::Filter;
pub(super) use crate::document::json::{self, Value};
pub(super) use crate::document::order::SortOrder;
pub(super) use crate::document::projection::Projection;
pub(super) use crate::testing::{
    IDS, SeededRandom, TestLeader, check, command, create, create_index, delete, put, random,
};
use model::HistoryModel;

mod cached;
mod cached_postings;
mod cursors;
mod date_times;
mod groups;
mod index_functions;
mod limits;
mod memory_reads;
pub(super) mod model;
mod preselection;
mod reads;
mod searches;
mod sequences;
mod times;
mod tokenizers;
mod vectors;

/// A query for the first `limit` documents by ID.
pub(super) fn query(limit: usize) -> ListQuery {
    ListQuery { caller: "me".into(), ..ListQuery::of(limit) }
}

pub(super) fn filter(text: &str) -> Option<Filter> {
    Some(Filter::parse(&json::tests::value(text)).unwrap())
}

/// Inserts `count` documents with these members into `c`, with IDs from `d00000` on.
pub(super) fn fill(leader: &mut TestLeader, count: usize, members: impl Fn(usize) -> String) {
    for from in (0..count).step_by(500) {
        let document = |n: usize| format!(r#"{{"id":"d{n:05}",{}}}"#, members(n));
        let documents: Vec<String> = (from..count.min(from + 500)).map(document).collect();
        leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
    }
}

pub(super) fn list(
    leader: &TestLeader,
    name: &str,
    query: &ListQuery,
) -> Result<DocumentPage, QueryError> {
    let view = leader.node.view();
    let collection = view.collection(name).expect("the collection exists");
    let page = view.list(&collection, query, &|| false);
    if let Ok(Some(at_once)) = view.list_from_memory::<bytes::Bytes>(&collection, query) {
        assert_eq!(Some(&at_once), page.as_ref().ok(), "{query:?}");
    }
    page
}

/// A short description of the result or error.
pub(super) fn word<T: std::fmt::Debug>(result: Result<T, QueryError>) -> String {
    match result {
        Ok(_) => "fine".into(),
        Err(QueryError::Compacted { oldest }) => format!("compacted {oldest}"),
        Err(QueryError::RevisionAhead { current }) => format!("ahead {current}"),
        Err(QueryError::InvalidCursor(_)) => "invalid cursor".into(),
        Err(QueryError::InvalidOrder(_)) => "invalid order".into(),
        Err(QueryError::InvalidGroup(_)) => "invalid group".into(),
        Err(QueryError::FullScan { .. }) => "full scan".into(),
        Err(QueryError::TextIndexMissing { .. }) => "no text index".into(),
        Err(QueryError::VectorLength { dimensions, found, .. }) => {
            format!("{found} numbers, not {dimensions}")
        }
        Err(QueryError::TooExpensive(_) | QueryError::OutOfTime { .. }) => "too expensive".into(),
        Err(QueryError::Policy(refusal)) => format!("policy: {refusal:?}"),
        Err(QueryError::Storage(error)) => format!("storage: {error}"),
    }
}

/// The IDs of the `documents` that `query` matches, in its order.
pub(super) fn ids_in_order(documents: &[Value], query: &ListQuery) -> Vec<String> {
    let matches =
        |document: &&Value| query.filter.as_ref().is_none_or(|filter| filter.matches(document));
    let mut found: Vec<_> = documents.iter().filter(matches).collect();
    let id = |document: &Value| document.get("id").and_then(Value::as_str).unwrap().to_owned();
    let place = |document: &Value| (query.order.key(document).unwrap(), id(document));
    found.sort_by(|a, b| query.order.compare(&place(a), &place(b)));
    found.into_iter().map(id).collect()
}

/// The ids of all pages, and the count that each page gives.
pub(super) fn ids_by_page(
    view: &StateView,
    collection: &Collection,
    query: &ListQuery,
) -> (Vec<String>, Vec<Option<u64>>) {
    let (mut cursor, mut found, mut counts) = (None, Vec::new(), Vec::new());
    loop {
        let query = ListQuery { cursor, ..query.clone() };
        let page = view.list(collection, &query, &|| false).unwrap();
        if let Some(at_once) = view.list_from_memory::<bytes::Bytes>(collection, &query).unwrap() {
            assert_eq!(at_once, page, "{query:?}");
        }
        let id = |body: &bytes::Bytes| {
            model::parse(body).get("id").and_then(Value::as_str).unwrap().to_owned()
        };
        found.extend(page.items.iter().map(id));
        counts.push(page.count);
        cursor = page.next_cursor;
        if cursor.is_none() {
            return (found, counts);
        }
    }
}

/// Allows or forbids full scans of `c`.
pub(super) fn allow_full_scans(leader: &mut TestLeader, allowed: bool) {
    leader.submit(&command(Op::ChangeSettings(proto::ChangeSettings {
        collection: "c".into(),
        full_scans_forbidden: Some(!allowed),
        ..Default::default()
    })));
    leader.apply();
}

/// Advances a collection's watermark to `revision`.
pub(super) fn advance_watermark(leader: &mut TestLeader, name: &str, revision: u64) {
    let collection_id = leader.node.view().collection(name).unwrap().id;
    let watermarks = vec![proto::Watermark { collection_id, revision }];
    leader.submit(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })));
}

/// Removes what is below the watermarks.
pub(super) fn collect_garbage(leader: &TestLeader) {
    while leader.node.engine().collect_batch().unwrap() {}
}

pub(super) fn versions_query(id: &str, limit: usize) -> VersionsQuery {
    VersionsQuery { id: id.into(), limit, newest_first: false, cursor: None, caller: "me".into() }
}

/// All versions, read `limit` at a time.
pub(super) fn all_versions(
    view: &StateView,
    collection: &Collection,
    id: &str,
    limit: usize,
) -> Vec<DocumentVersion> {
    let mut query = versions_query(id, limit);
    let mut found = Vec::new();
    loop {
        let page = view.history(collection, &query, &|| false).unwrap();
        assert!(
            page.items.len() == limit || page.next_cursor.is_none(),
            "{} of {limit}",
            page.items.len()
        );
        found.extend(page.items);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return found;
        }
    }
}
