//! Preselection (pre-filtering): finds the few documents that pass the other conditions of a
//! search.
//!
//! A search yields documents in rank order, and the filter then rejects some. If a user owns a
//! hundred of a million documents, nearly all reads would be wasted. When an index serves such a
//! condition, its IDs are gathered first, and the search skips all others.

use parking_lot::Mutex;

use super::gather;
use super::ranked::{CANDIDATES_MIN, RankedRun, candidates_max};
use super::run::QueryRun;
use crate::document::query_error::QueryError;
use crate::query::view::list::ListQuery;
use crate::query::view::plan::{ALL, AccessPath};

/// The number of IDs that can be gathered in the time of one wasted document read.
const IDS_PER_DOCUMENT: f64 = 8.0;

/// Sorted IDs that include every match of the filter.
pub(super) struct PreselectedIds(Vec<Vec<u8>>);

impl PreselectedIds {
    pub(super) fn as_slice(&self) -> &[Vec<u8>] {
        &self.0
    }

    pub(super) fn contains(&self, id: &[u8]) -> bool {
        self.0.binary_search_by(|other| other[..].cmp(id)).is_ok()
    }
}

impl RankedRun<'_> {
    /// The IDs that the other conditions allow, or `None` if gathering them is not worthwhile.
    pub(super) fn preselect(&self) -> Result<Option<PreselectedIds>, QueryError> {
        let Self { view, collection, revision, expired, .. } = *self;
        let Some(others) = self.others else { return Ok(None) };
        let query = &ListQuery { filter: Some(others.clone()), ..ListQuery::of(ALL) };
        let plan = view.plan(collection, query, revision)?;
        let ids_max = self.preselected_max()?;
        let is_narrow = plan.candidates.iter().any(|path| {
            path.chosen && path.path != AccessPath::Scan && path.rows <= ids_max as f64
        });
        if !is_narrow {
            return Ok(None);
        }
        let actual = Mutex::default();
        let run = QueryRun::new(view, collection, query, revision, expired, &actual);
        // Enforce the limit again while collecting, because the planner's row count is an estimate.
        let mut ids = Vec::new();
        gather::visit_ids(&run, &plan.access, &mut |id| {
            ids.push(id.to_vec());
            Ok(ids.len() <= ids_max)
        })?;
        if ids.len() > ids_max {
            return Ok(None);
        }
        view.record_index_use(collection, &plan.access);
        ids.sort_unstable();
        ids.dedup();
        Ok(Some(PreselectedIds(ids)))
    }

    /// The number of IDs up to which gathering costs less than the reads that it saves. With `n`
    /// IDs, each item of the page would otherwise take `documents / n` reads.
    fn preselected_max(&self) -> Result<usize, QueryError> {
        let documents = self.view.counts(self.collection)?.documents as f64;
        let items = (self.query.offset + self.query.limit + 1).max(CANDIDATES_MIN) as f64;
        let break_even = (IDS_PER_DOCUMENT * items * documents).sqrt() as usize;
        Ok(break_even.min(candidates_max(self.view)))
    }
}
