//! Separates the search that ranks a query from the other conditions of its filter and policies, so
//! that those can be checked first.

use super::deadline;
use crate::base::work::WorkMeter;
use crate::document::body::BodyReader;
use crate::document::filter::{Filter, FilterCondition};
use crate::document::json::MemberNames;
use crate::document::order::{DISTANCE, RELEVANCE};
use crate::document::query_error::QueryError;
use crate::query::view::list::{ListQuery, has_ranking};
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;

/// Returns the query's filter without the ranking search (`$text` or `$near`), or `None` if nothing
/// remains. Every match of the query satisfies the result.
pub(super) fn other_conditions(query: &ListQuery) -> Option<Filter> {
    let rank = if query.order.is_by_relevance() { RELEVANCE } else { DISTANCE };
    let mut conditions = Vec::new();
    add_without_search(&query.filter.as_ref()?.conditions, rank, &mut conditions);
    (!conditions.is_empty()).then_some(Filter { conditions })
}

fn add_without_search(conditions: &[FilterCondition], rank: &str, to: &mut Vec<FilterCondition>) {
    for condition in conditions {
        match condition {
            FilterCondition::And(filters) => {
                filters.iter().for_each(|filter| add_without_search(&filter.conditions, rank, to));
            }
            _ if has_ranking(std::slice::from_ref(condition), rank) => {}
            _ => to.push(condition.clone()),
        }
    }
}

/// Filters documents by the other conditions before their large vectors or strings are parsed.
pub(super) struct EarlyCheck<'a>(Option<(&'a Filter, BodyReader)>);

impl<'a> EarlyCheck<'a> {
    pub(super) fn new(others: Option<&'a Filter>) -> Self {
        Self(others.map(|filter| {
            let mut members = MemberNames::default();
            filter.each_path(&mut |path| members.add(path));
            (filter, BodyReader::new(members))
        }))
    }

    pub(super) fn passes(
        &mut self,
        body: BodyView<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<bool, QueryError> {
        let Some((filter, reader)) = &mut self.0 else { return Ok(true) };
        let members =
            reader.read_view(body).map_err(|error| Error::malformed("a document", error))?;
        deadline::matches_in_time(Some(filter), members, meter)
    }
}
