//! Turns a planned text or vector search into a request to the host.

use super::QueryFrame;
use crate::builtins::read_text_query;
use crate::plan::{ScanPlan, TextConversion};
use crate::{ScanSearch, SearchKind, SqlResult, SqlSession, SqlValue};

impl SqlSession<'_> {
    /// Returns the search request for `scan`, if an index can serve it. A vector search is used
    /// only if the query has a limit (`is_limited`).
    pub(super) fn prepare_search<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &'p ScanPlan,
        is_limited: bool,
    ) -> SqlResult<Option<ScanSearch<'p>>> {
        let Some(plan) = scan.search.as_ref().filter(|it| is_limited || it.distance.is_none())
        else {
            return Ok(None);
        };
        let kind = match (plan.distance, self.eval(frame, &plan.operand)?) {
            // A zero vector has no cosine distance.
            (Some(distance), SqlValue::Vector(vector)) if vector.iter().any(|x| *x != 0.0) => {
                Some(SearchKind::Nearest { distance, vector })
            }
            (Some(_), _) => None,
            (None, query) => {
                let search = read_text_query(&query, plan.conversion == TextConversion::Stored);
                // Use the index only if `to_tsvector` and the query have the same language. The
                // index analyzes text in the query's language, whereas PostgreSQL uses that of
                // `to_tsvector`.
                let search = search.filter(|it| match plan.conversion {
                    TextConversion::Analyzed(language) if it.analysis().is_postgres() => {
                        language == Some(it.analysis().language())
                    }
                    _ => true,
                });
                search.map(SearchKind::Text)
            }
        };
        let search = kind.map(|kind| ScanSearch { field: &plan.field, kind });
        Ok(search.filter(|search| self.host.can_search(&scan.table, search)))
    }
}
