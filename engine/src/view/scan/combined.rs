//! Two searches in one order: documents that are among the first of both come first.
//!
//! The numbers of two searches have nothing in common, but their places do. Each search gives a
//! document one part in [`PLACE_OFFSET`] plus its place (reciprocal rank fusion, by Cormack, Clarke
//! and Büttcher, 2009). The order is made anew for each page, so there are no cursors.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use aerodb_proto::Collection;
use bytes::Bytes;

use super::deadline::{self, DeadlineCheck};
use super::distance::near_of;
use super::ranked::FETCHED_MAX;
use crate::error::Error;
use crate::filter::{FieldTest, Filter, FilterCondition};
use crate::json::{self, Value};
use crate::order::{DISTANCE, RELEVANCE, SortOrder};
use crate::packed_keys::PackedKeys;
use crate::projection::Projection;
use crate::state::keys;
use crate::view::list::{CountMode, DocumentPage, ListQuery, QueryCost};
use crate::view::{QueryError, StateView};

/// Makes the first places count about the same.
const PLACE_OFFSET: u64 = 60;
/// Documents of each search that are compared, at least. From there on their number doubles: pages
/// that compare as many have one order.
const COMPARED_MIN: usize = 256;
/// What one part is divided into.
const WHOLE: u64 = 1 << 40;

impl StateView {
    /// The page of a query in the order of relevance and distance together.
    pub(super) fn list_combined(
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
        let end = query.offset + query.limit;
        let revision = query.as_of.unwrap_or(self.revision());
        let (mut scores, mut cost) = (BTreeMap::<String, u64>::new(), QueryCost::default());
        for order in [RELEVANCE, DISTANCE] {
            let searching = |filter| searching_one(filter, query.policy_conditions, order);
            let one = ListQuery {
                filter: query.filter.clone().map(searching),
                select: Projection::from_value(&Value::Array(vec![Value::from("id")])).ok(),
                order: SortOrder::parse(order)
                    .map_err(|error| QueryError::InvalidOrder(error.to_string()))?,
                limit: end.next_power_of_two().max(COMPARED_MIN),
                offset: 0,
                count: CountMode::None,
                as_of: Some(revision),
                ..query.clone()
            };
            let (page, own) = self.list_ranked(collection, &one, expired)?;
            cost.add(&own);
            for (place, item) in (1..).zip(&page.items) {
                let item = json::parse(item, &json::STORED);
                let item = item.map_err(|error| Error::malformed("a document", error))?;
                let id = item.get("id").and_then(Value::as_str).unwrap_or_default().to_owned();
                *scores.entry(id).or_default() += WHOLE / (PLACE_OFFSET + place);
            }
        }
        let mut found: Vec<(Reverse<u64>, String)> =
            scores.into_iter().map(|(id, score)| (Reverse(score), id)).collect();
        found.sort_unstable();
        let prefix = collection.id.to_be_bytes();
        let ids: Vec<&str> =
            found.iter().skip(query.offset).take(query.limit).map(|(_, id)| id.as_str()).collect();
        let (mut items, mut bytes) = (Vec::new(), 0);
        for ids in ids.chunks(FETCHED_MAX) {
            deadline::check(expired)?;
            if bytes > self.limits.page_bytes_max {
                let problem =
                    "the documents exceed the page size limit: request fewer documents per page";
                return Err(QueryError::TooExpensive(problem.to_owned()));
            }
            let mut wanted = PackedKeys::with_capacity(ids.len());
            ids.iter().for_each(|id| wanted.push(keys::doc_parts(&prefix, id.as_bytes())));
            let documents = self.documents_of(collection.id, &wanted, revision)?;
            for document in documents.into_iter().flatten() {
                let item: Bytes = match &query.select {
                    Some(select) => {
                        let document = json::parse(&document.body, &json::STORED);
                        let document =
                            document.map_err(|error| Error::malformed("a document", error))?;
                        select.apply(&document).to_bytes().into()
                    }
                    None => document.body,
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
            let (counted, own) = self.run(collection, &counted, expired)?;
            page.count = counted.count;
            cost.add(&own);
        }
        cost.returned = page.items.len() as u64;
        Ok((page, cost))
    }
}

/// The filter for one of two searches. Where either of them is enough, the other one is left out.
/// Conditions of policies stay.
fn searching_one(mut filter: Filter, policy_conditions: usize, order: &str) -> Filter {
    let has = |filter: &Filter| match order {
        RELEVANCE => has_text(filter),
        _ => near_of(&filter.conditions).is_some(),
    };
    let one = |condition| match condition {
        FilterCondition::Or(filters) if filters.iter().any(has) => {
            FilterCondition::And(filters.into_iter().filter(has).take(1).collect())
        }
        condition => condition,
    };
    let own = filter.conditions.split_off(policy_conditions.min(filter.conditions.len()));
    filter.conditions.extend(own.into_iter().map(one));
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
