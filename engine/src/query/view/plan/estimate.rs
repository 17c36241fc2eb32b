//! Estimated counts, from what is known without reading documents.

use aerodb_proto::Collection;

use super::{ALL, AccessPath};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::list::ListQuery;

impl StateView {
    /// The number of documents that the most selective access path reads: exact if an index covers
    /// the filter, otherwise an upper estimate.
    pub(in crate::query::view) fn estimate(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<u64, QueryError> {
        // Plan for all matches in any order. The plan of an ordered page would estimate only the
        // documents that the page reads.
        let all = ListQuery { filter: query.filter.clone(), ..ListQuery::of(ALL) };
        let documents = self.counts(collection)?.documents as f64;
        let paths = self.plan(collection, &all, revision)?.candidates;
        // The planner assumes that conditions of an intersection are independent, which is a guess.
        let known = paths.iter().filter(|path| {
            path.cost.is_finite() && !matches!(path.path, AccessPath::Intersection(_))
        });
        Ok(known.fold(documents, |fewest, path| fewest.min(path.rows)).round() as u64)
    }
}
