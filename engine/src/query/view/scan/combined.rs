//! Hybrid search: the rankings by relevance and by distance, merged by reciprocal rank fusion
//! (Cormack, Clarke and Büttcher, 2009). Each ranking adds `1 / (RANK_OFFSET + rank)` to the score
//! of a document.
//!
//! Scores depend on how deep the rankings are read, so the order is built in rounds of doubling
//! depth. Each round fixes the positions up to its depth, and later rounds only append. Every page
//! is therefore a slice of the same order, and costs at most twice as much as its last round.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::Collection;
use bytes::Bytes;

use super::deadline::{self, DeadlineCheck};
use super::distance::find_near_test;
use super::ranked::FETCHED_MAX;
use crate::base::packed_keys::PackedKeys;
use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::json::{self, Value};
use crate::document::order::{DISTANCE, RELEVANCE, SortOrder};
use crate::document::projection::Projection;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::list::{CountMode, DocumentPage, ListQuery, QueryCost};
use crate::storage::error::Error;
use crate::storage::state::keys;

/// Dampens the score differences between the top ranks.
const RANK_OFFSET: u64 = 60;
/// The depth of the first round, in documents of each ranking.
const FIRST_DEPTH: usize = 256;
/// The fixed-point representation of 1.
const FIXED_POINT_ONE: u64 = 1 << 40;

impl StateView {
    /// The page of a query in the order of relevance and distance together.
    pub(super) fn list_hybrid(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: DeadlineCheck<'_>,
    ) -> Result<(DocumentPage, QueryCost), QueryError> {
        if query.cursor.is_some() {
            let problem = "ordering by both relevance and distance does not support cursors: paginate with \
                 `offset`";
            return Err(QueryError::InvalidCursor(problem.to_owned()));
        }
        let revision = query.as_of.unwrap_or(self.revision());
        let mut cost = QueryCost::default();
        let found = fuse_in_rounds(query.offset.saturating_add(query.limit), |depth| {
            let mut read = |order| {
                let (ids, ranking_cost) =
                    self.read_ranking(collection, query, order, depth, expired)?;
                cost.add(&ranking_cost);
                Ok::<_, QueryError>(ids)
            };
            Ok([read(RELEVANCE)?, read(DISTANCE)?])
        })?;
        let prefix = collection.id.to_be_bytes();
        let ids: Vec<&str> =
            found.iter().skip(query.offset).take(query.limit).map(String::as_str).collect();
        let (mut items, mut bytes) = (Vec::new(), 0);
        for ids in ids.chunks(FETCHED_MAX) {
            deadline::check(expired)?;
            if bytes > self.limits.page_bytes_max {
                let problem =
                    "the documents exceed the page size limit: request fewer documents per page";
                return Err(QueryError::TooExpensive(problem.to_owned()));
            }
            let mut document_keys = PackedKeys::with_capacity(ids.len());
            ids.iter().for_each(|id| document_keys.push(keys::doc_parts(&prefix, id.as_bytes())));
            let documents = self.read_documents_at(collection.id, &document_keys, revision)?;
            for document in documents.into_iter().flatten() {
                let item: Bytes = match &query.select {
                    Some(select) => {
                        let document = json::parse(&document.body, &json::STORED);
                        let document =
                            document.map_err(|error| Error::malformed("a document", error))?;
                        select.apply(&document).to_bytes().into()
                    }
                    None => document.body.into_json(),
                };
                bytes += item.len();
                items.push(item);
            }
        }
        let mut page = DocumentPage { items, next_cursor: None, count: None, revision };
        if query.count != CountMode::None {
            let order = SortOrder::default();
            let counted =
                ListQuery { order, limit: 1, offset: 0, as_of: Some(revision), ..query.clone() };
            let (counted, count_cost) = self.run(collection, &counted, expired)?;
            page.count = counted.count;
            cost.add(&count_cost);
        }
        cost.returned = page.items.len() as u64;
        Ok((page, cost))
    }

    /// The IDs of the first `depth` documents in `order`, which is one of the two rankings.
    fn read_ranking(
        &self,
        collection: &Collection,
        query: &ListQuery,
        order: &str,
        depth: usize,
        expired: DeadlineCheck<'_>,
    ) -> Result<(Vec<String>, QueryCost), QueryError> {
        let searching = |filter| keep_one_search(filter, query.policy_conditions, order);
        let ranking_query = ListQuery {
            filter: query.filter.clone().map(searching),
            select: Projection::from_value(&Value::Array(vec![Value::from("id")])).ok(),
            order: SortOrder::parse(order)
                .map_err(|error| QueryError::InvalidOrder(error.to_string()))?,
            limit: depth,
            bytes_max: usize::MAX,
            offset: 0,
            count: CountMode::None,
            as_of: Some(query.as_of.unwrap_or(self.revision())),
            ..query.clone()
        };
        let (page, cost) = self.list_ranked(collection, &ranking_query, expired)?;
        // A ranking that the page size limit cut short would look complete.
        if page.items.len() < depth && page.next_cursor.is_some() {
            let problem = "the offset is too large for a hybrid search: narrow the filter";
            return Err(QueryError::TooExpensive(problem.to_owned()));
        }
        let mut ids = Vec::with_capacity(page.items.len());
        for item in &page.items {
            let item = json::parse(item, &json::STORED);
            let item = item.map_err(|error| Error::malformed("a document", error))?;
            ids.push(item.get("id").and_then(Value::as_str).unwrap_or_default().to_owned());
        }
        Ok((ids, cost))
    }
}

/// At least the first `count` IDs of the fused order, or all of them if there are fewer.
/// `read_rankings` returns both rankings up to a depth.
fn fuse_in_rounds(
    count: usize,
    mut read_rankings: impl FnMut(usize) -> Result<[Vec<String>; 2], QueryError>,
) -> Result<Vec<String>, QueryError> {
    let mut fused: Vec<String> = Vec::new();
    let mut depth = FIRST_DEPTH;
    loop {
        let rankings = read_rankings(depth)?;
        let is_complete = rankings.iter().all(|ranking| ranking.len() < depth);
        let placed: BTreeSet<&String> = fused.iter().collect();
        let mut scores = BTreeMap::<String, u64>::new();
        for ranking in rankings {
            for (rank, id) in (1_u64..).zip(ranking).filter(|(_, id)| !placed.contains(id)) {
                *scores.entry(id).or_default() += FIXED_POINT_ONE / (RANK_OFFSET + rank);
            }
        }
        let mut best: Vec<(Reverse<u64>, String)> =
            scores.into_iter().map(|(id, score)| (Reverse(score), id)).collect();
        best.sort_unstable();
        if !is_complete {
            best.truncate(depth - fused.len());
        }
        fused.extend(best.into_iter().map(|(_, id)| id));
        if is_complete || fused.len() >= count {
            return Ok(fused);
        }
        depth *= 2;
    }
}

/// The filter for one of the two rankings. If the searches are branches of an `$or`, the other
/// search is removed. The conditions of policies are kept.
fn keep_one_search(mut filter: Filter, policy_conditions: usize, order: &str) -> Filter {
    let has_search = |filter: &Filter| match order {
        RELEVANCE => has_text(filter),
        _ => find_near_test(&filter.conditions).is_some(),
    };
    let keep_search_branch = |condition| match condition {
        FilterCondition::Or(filters) if filters.iter().any(has_search) => {
            FilterCondition::And(filters.into_iter().filter(has_search).take(1).collect())
        }
        condition => condition,
    };
    let caller_conditions =
        filter.conditions.split_off(policy_conditions.min(filter.conditions.len()));
    filter.conditions.extend(caller_conditions.into_iter().map(keep_search_branch));
    filter
}

/// Whether all documents must pass a `$text`.
fn has_text(filter: &Filter) -> bool {
    filter.conditions.iter().any(|condition| match condition {
        FilterCondition::And(filters) => filters.iter().any(has_text),
        FilterCondition::Field { tests, .. } => {
            tests.iter().any(|test| matches!(test, FieldTest::Text(_)))
        }
        FilterCondition::Text(_) => true,
        _ => false,
    })
}
