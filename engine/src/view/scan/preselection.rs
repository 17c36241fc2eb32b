//! Preselection: the few documents that the other conditions of a search leave.
//!
//! A search meets documents in its own order, and the filter then sorts them out. Where a user owns
//! a hundred of a million, nearly all would be read in vain. If an index serves such a condition,
//! its ids are gathered first, and the search passes over all others.

use parking_lot::Mutex;

use super::gather;
use super::ranked::{CANDIDATES_MIN, RankedRun, candidates_max};
use super::run::QueryRun;
use crate::view::QueryError;
use crate::view::list::ListQuery;
use crate::view::plan::{ALL, AccessPath};

/// Ids that are gathered in the time that a document takes which is read in vain.
const IDS_PER_DOCUMENT: f64 = 8.0;

/// Ids in their order. Every document that matches the filter is among them.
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
    /// The ids that the other conditions leave; `None` where gathering them does not pay.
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
        // The planner's number is an estimate.
        let mut ids = Vec::new();
        gather::each_id(&run, &plan.access, &mut |id| {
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

    /// The number of ids up to which gathering them costs less than the documents that a page reads
    /// in vain without them: of `n` ids, that is `documents / n` for each item.
    fn preselected_max(&self) -> Result<usize, QueryError> {
        let documents = self.view.counts(self.collection)?.documents as f64;
        let items = (self.query.offset + self.query.limit + 1).max(CANDIDATES_MIN) as f64;
        let even = (IDS_PER_DOCUMENT * items * documents).sqrt() as usize;
        Ok(even.min(candidates_max(self.view)))
    }
}
