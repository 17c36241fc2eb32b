//! The planner of native queries and SQL scans: chooses an access path by ID, through an index, or
//! through several at once. The choice affects the cost of a query, never its result: documents are
//! checked against the filter unless an index covers it.

mod by_id;
mod candidates;
mod choice;
mod cost;
mod distinct;
mod estimate;
mod merge;
mod statistics;
#[cfg(test)]
mod tests;

use aerodb_proto::Collection;

pub(crate) use self::by_id::IdRangeScan;
pub(crate) use self::candidates::remove_implied;
pub(crate) use self::choice::{PlanReader, QueryPlanner};
pub(crate) use self::cost::ALL;
pub(in crate::query::view) use self::cost::estimate_document_cost;
#[cfg(test)]
pub(crate) use self::cost::{CHEAP, TestCosts};
pub(crate) use self::merge::{MergeKind, MergedAccess};
pub(crate) use self::statistics::{
    CountLimits, CountRound, EstimatedEntries, PlanStatistics, VIEW_ROUND, ViewStatistics,
};
use crate::document::filter::Filter;
use crate::document::index::{CompiledIndex, EntryRange, IndexScan};
use crate::document::order::SortOrder;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::list::{CountMode, ListQuery};
use crate::query::view::scan::adaptive::AlternativePath;

/// The plan of a list query.
pub(crate) struct AccessPlan {
    pub(crate) access: PlannedAccess,
    /// The access paths that were considered, the chosen one included.
    pub(crate) candidates: Vec<PlanCandidate>,
    /// The plan needs a full scan, which the collection forbids.
    forbidden: bool,
    /// The index that counts all matches, if a count is requested and the access path does not read
    /// all of them.
    pub(crate) counter: Option<IndexScan>,
    /// The path to switch to if the chosen scan by ID reads too many non-matching documents.
    pub(in crate::query::view) alternative: Option<AlternativePath>,
}

impl AccessPlan {
    fn from_access(access: PlannedAccess) -> Self {
        Self { access, candidates: Vec::new(), forbidden: false, counter: None, alternative: None }
    }
}

/// An access path, ready to run.
#[derive(Clone, Debug)]
pub(crate) enum PlannedAccess {
    /// A scan by id, of all documents or of some ranges of ids.
    Ids(IdRangeScan),
    /// An index scan.
    Index(IndexScan),
    /// Several access paths at once, or one whose ids are gathered and sorted.
    Merged(MergedAccess),
}

/// An access path that was considered.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanCandidate {
    /// The access path.
    pub path: AccessPath,
    /// The approximate number of entries or documents that it would read.
    pub rows: f64,
    /// Its cost, in documents read by a scan.
    pub cost: f64,
    /// Whether the planner chose it.
    pub chosen: bool,
    /// The reason for its cost, or why it is impossible.
    pub reason: String,
}

/// An access path, by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessPath {
    /// A full scan.
    Scan,
    /// A scan of the ids that the filter allows.
    Ids,
    /// A scan of the index with this name.
    Index(String),
    /// The documents that all of these paths find.
    Intersection(Vec<AccessPath>),
    /// The documents that any of these paths finds.
    Union(Vec<AccessPath>),
}

impl PlannedAccess {
    pub(crate) fn path(&self) -> AccessPath {
        match self {
            PlannedAccess::Ids(IdRangeScan { bounded: false, .. }) => AccessPath::Scan,
            PlannedAccess::Ids(_) => AccessPath::Ids,
            PlannedAccess::Index(scan) => AccessPath::Index(scan.index.definition.name.clone()),
            PlannedAccess::Merged(merged) => {
                let paths = || merged.parts.iter().map(PlannedAccess::path).collect();
                match (merged.only(), merged.kind) {
                    (Some(only), _) => only.path(),
                    (None, MergeKind::Intersection) => AccessPath::Intersection(paths()),
                    (None, MergeKind::Union) => AccessPath::Union(paths()),
                }
            }
        }
    }

    /// Whether every entry is one matching document.
    pub(crate) fn covers(&self) -> bool {
        self.covering().is_some()
    }

    /// The index scan that covers the filter, in whatever order.
    pub(crate) fn covering(&self) -> Option<&Self> {
        match self {
            PlannedAccess::Index(scan) if scan.covers_filter => Some(self),
            PlannedAccess::Merged(merged) => merged.only().and_then(PlannedAccess::covering),
            _ => None,
        }
    }

    /// Whether this is an index-only scan.
    pub(crate) fn is_index_only(&self) -> bool {
        matches!(self, PlannedAccess::Index(scan) if scan.index_only)
    }

    /// This access path, restricted to a key range.
    pub(crate) fn within(self, range: EntryRange) -> Self {
        match self {
            PlannedAccess::Ids(by_id) => {
                PlannedAccess::Ids(IdRangeScan { ranges: vec![range], ..by_id })
            }
            PlannedAccess::Index(scan) => {
                PlannedAccess::Index(IndexScan { ranges: vec![range], ..scan })
            }
            merged @ PlannedAccess::Merged(_) => merged,
        }
    }

    /// Returns the filter conditions that determine this path's key ranges, each as a separate
    /// filter.
    pub(crate) fn bounds(&self, query: &ListQuery) -> Vec<Filter> {
        let Some(filter) = &query.filter else { return Vec::new() };
        match self {
            PlannedAccess::Ids(_) => by_id::bounds(filter),
            PlannedAccess::Index(scan) => scan.bounds(filter),
            PlannedAccess::Merged(MergedAccess {
                kind: MergeKind::Intersection, parts, ..
            }) => parts.iter().flat_map(|part| part.bounds(query)).collect(),
            // Each part of a union has different bounds, so none applies to the whole.
            PlannedAccess::Merged(_) => Vec::new(),
        }
    }

    pub(crate) fn is_ordered(&self) -> bool {
        match self {
            PlannedAccess::Ids(by_id) => by_id.ordered,
            PlannedAccess::Index(scan) => scan.ordered,
            PlannedAccess::Merged(merged) => merged.ordered,
        }
    }

    /// Resumes this access path after the document with these sort values and this ID.
    pub(crate) fn resume_after(
        self,
        order: &SortOrder,
        values: &[crate::document::json::Value],
        id: &str,
    ) -> Self {
        match self {
            PlannedAccess::Ids(by_id) => PlannedAccess::Ids(by_id.resume_after(id)),
            PlannedAccess::Index(scan) => {
                PlannedAccess::Index(scan.resume_after(order, values, id))
            }
            PlannedAccess::Merged(merged) => PlannedAccess::Merged(merged.resume_after(id)),
        }
    }

    /// Calls `visit` with every index that it uses.
    pub(crate) fn each_index(&self, visit: &mut impl FnMut(&CompiledIndex)) {
        match self {
            PlannedAccess::Ids(_) => {}
            PlannedAccess::Index(scan) => visit(&scan.index),
            PlannedAccess::Merged(merged) => {
                merged.parts.iter().for_each(|part| part.each_index(visit))
            }
        }
    }
}

/// The purpose of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PlanPurpose {
    /// To explain it: all access paths are estimated.
    Explain,
    /// To run it: the best access path is enough.
    Execute,
    /// To run it as a SQL scan would, for matches in any order.
    LookUp,
}

/// An access path with its estimated number of entries or documents.
#[derive(Clone)]
struct EstimatedAccess<A = PlannedAccess> {
    access: A,
    entries: f64,
    /// Whether `entries` is based on statistics, rather than guessed.
    known: bool,
}

impl StateView {
    /// The plan of `query` at `revision`, with all candidates.
    pub(crate) fn plan(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<AccessPlan, QueryError> {
        self.plan_for(collection, query, revision, PlanPurpose::Explain)
    }

    fn plan_for(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
        purpose: PlanPurpose,
    ) -> Result<AccessPlan, QueryError> {
        query.check_text_index(collection)?;
        self.check_vectors(collection, query, revision)?;
        // Groups and counts can come from index entries alone, but not if policies must also check
        // the latest version of each document.
        let checks_latest = (query.grouping.is_some() || query.count == CountMode::Exact)
            && query.policies_for_latest(self, collection, revision).is_some();
        let planner = QueryPlanner {
            collection,
            // Each partition is planned when it is read.
            indexes: if collection.is_partitioned() {
                &[]
            } else {
                self.catalog.indexes(collection.id)
            },
            query,
            reader: match purpose {
                PlanPurpose::LookUp => PlanReader::Sql { columns: None },
                _ => PlanReader::Documents { checks_latest },
            },
            statistics: &ViewStatistics { view: self, collection, revision },
            rounds: &[VIEW_ROUND],
            explains: purpose == PlanPurpose::Explain,
        };
        planner.choose_plan()
    }

    /// The plan of `query`, to be run.
    ///
    /// # Errors
    /// [`QueryError::FullScan`], or when the storage fails.
    pub(crate) fn plan_to_run(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<AccessPlan, QueryError> {
        let plan = self.plan_without_recording(collection, query, revision)?;
        self.record_index_use(collection, &plan.access);
        Ok(plan)
    }

    /// Like [`Self::plan_to_run`], for a query whose matches can come in any order.
    pub(crate) fn plan_lookup(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<AccessPlan, QueryError> {
        // Lookups are planned as SQL scans, whose plans do not reject forbidden full scans. Use the
        // native rules for such a collection.
        if collection.full_scans_forbidden {
            return self.plan_to_run(collection, query, revision);
        }
        let plan = self.plan_for(collection, query, revision, PlanPurpose::LookUp)?;
        self.record_index_use(collection, &plan.access);
        Ok(plan)
    }

    /// The plan of `query`, without counting the use of indexes.
    pub(crate) fn plan_without_recording(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<AccessPlan, QueryError> {
        let plan = self.plan_for(collection, query, revision, PlanPurpose::Execute)?;
        if plan.forbidden {
            return Err(QueryError::FullScan { collection: collection.name.clone() });
        }
        Ok(plan)
    }

    /// Counts the use of the indexes of an access path.
    pub(crate) fn record_index_use(&self, collection: &Collection, access: &PlannedAccess) {
        access.each_index(&mut |index| self.uses.record_use(collection.id, index.definition.id));
    }
}

impl PlanCandidate {
    fn impossible(path: AccessPath, reason: impl Into<String>) -> Self {
        Self { path, rows: 0.0, cost: f64::INFINITY, chosen: false, reason: reason.into() }
    }
}
