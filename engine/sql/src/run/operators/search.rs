//! Turns a planned text or vector search into a request to the host.

use aerodb_search::text::{TextAnalysis, TextSearch};

use crate::base::SqlResult;
use crate::plan::host::{ScanSearch, SearchKind};
use crate::plan::{ScanPlan, SearchPlan, TextConversion};
use crate::run::{QueryFrame, SqlSession};
use crate::value::SqlValue;
use crate::value::text_query::TextQueryValue;

/// The search that finds what `@@` matches, if there is one.
fn convert_query(value: &TextQueryValue, plan: &SearchPlan) -> Option<TextSearch> {
    let analysis = match plan.conversion {
        TextConversion::Stored => TextAnalysis::load_for_vectors(value.source_language()),
        TextConversion::Analyzed(language) => TextAnalysis::load(language?, true),
    };
    TextSearch::from_query(&value.query, analysis).ok()
}

impl SqlSession<'_> {
    /// Returns the search request for `scan`, if an index can serve it. A vector search is used
    /// only if the query has a limit (`is_limited`).
    pub(in crate::run) fn prepare_search<'p>(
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
            (Some(_), _) | (None, SqlValue::Null) => None,
            (None, query) => convert_query(query.text_query(), plan).map(SearchKind::Text),
        };
        let search = kind.map(|kind| ScanSearch { field: &plan.field, kind });
        Ok(search.filter(|search| self.host.can_search(&scan.table, search)))
    }
}
