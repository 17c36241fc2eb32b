//! The planner: chooses an access path by id, through an index, or through several at once. The
//! choice affects the cost of a query, never its result: documents are checked against the filter
//! unless an index covers it, and every order is total.

mod by_id;
mod cost;
mod distinct;
mod estimate;
mod merge;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use aerodb_proto::Collection;

pub(in crate::view) use self::by_id::IdRangeScan;
pub(in crate::view) use self::cost::{ALL, cost_of_each};
use self::cost::{AccessRequirements, ESTIMATE_ENTRIES_MAX, ESTIMATE_RANGES_MAX};
#[cfg(test)]
pub(crate) use self::cost::{CHEAP, TestCosts};
pub(in crate::view) use self::merge::{MergeKind, MergedAccess};
use crate::filter::Filter;
use crate::index::{CompiledIndex, EntryRange, EntryRoles, IndexScan};
use crate::order::SortOrder;
use crate::view::list::{CountMode, ListQuery};
use crate::view::scan::adaptive::AlternativePath;
use crate::view::scan::entries::RangeSample;
use crate::view::statistics::{EstimatedEntries, ScanToEstimate};
use crate::view::{QueryError, StateView};

/// The assumed selectivity of conditions without statistics.
const SHARE_UNKNOWN: f64 = 0.3;

/// The plan of a list.
pub(in crate::view) struct AccessPlan {
    pub(in crate::view) access: PlannedAccess,
    /// The access paths that were considered, the chosen one included.
    pub(in crate::view) candidates: Vec<PlanCandidate>,
    /// The plan needs a full scan, which the collection forbids.
    forbidden: bool,
    /// The index that counts all matches, if a count is requested and the access path does not read
    /// all of them.
    pub(in crate::view) counter: Option<IndexScan>,
    /// The alternative of an adaptive scan, if its early end is a guess.
    pub(in crate::view) alternative: Option<AlternativePath>,
}

/// An access path, ready to run.
#[derive(Clone, Debug)]
pub(in crate::view) enum PlannedAccess {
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
    /// Entries or documents that it would read, about.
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
    pub(in crate::view) fn path(&self) -> AccessPath {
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
    pub(in crate::view) fn covers(&self) -> bool {
        self.covering().is_some()
    }

    /// The index scan that covers the filter, in whatever order.
    pub(in crate::view) fn covering(&self) -> Option<&Self> {
        match self {
            PlannedAccess::Index(scan) if scan.covers_filter => Some(self),
            PlannedAccess::Merged(merged) => merged.only().and_then(PlannedAccess::covering),
            _ => None,
        }
    }

    /// Whether this is an index-only scan.
    pub(in crate::view) fn is_index_only(&self) -> bool {
        matches!(self, PlannedAccess::Index(scan) if scan.index_only)
    }

    /// This access path, restricted to a key range.
    pub(in crate::view) fn within(self, range: EntryRange) -> Self {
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

    /// The conditions of the query's filter that bound it, each as a filter of its own.
    pub(in crate::view) fn bounds(&self, query: &ListQuery) -> Vec<Filter> {
        let Some(filter) = &query.filter else { return Vec::new() };
        match self {
            PlannedAccess::Ids(_) => by_id::bounds(filter),
            PlannedAccess::Index(scan) => scan.bounds(filter),
            PlannedAccess::Merged(MergedAccess {
                kind: MergeKind::Intersection, parts, ..
            }) => parts.iter().flat_map(|part| part.bounds(query)).collect(),
            // Each part of a union has its own.
            PlannedAccess::Merged(_) => Vec::new(),
        }
    }

    pub(in crate::view) fn is_ordered(&self) -> bool {
        match self {
            PlannedAccess::Ids(by_id) => by_id.ordered,
            PlannedAccess::Index(scan) => scan.ordered,
            PlannedAccess::Merged(merged) => merged.ordered,
        }
    }

    /// This access path, from behind the document with these sort values and this id.
    pub(in crate::view) fn behind(
        self,
        order: &SortOrder,
        values: &[crate::json::Value],
        id: &str,
    ) -> Self {
        match self {
            PlannedAccess::Ids(by_id) => PlannedAccess::Ids(by_id.behind(id)),
            PlannedAccess::Index(scan) => PlannedAccess::Index(scan.behind(order, values, id)),
            PlannedAccess::Merged(merged) => PlannedAccess::Merged(merged.behind(id)),
        }
    }

    /// Calls `visit` with every index that it uses.
    fn each_index(&self, visit: &mut impl FnMut(&CompiledIndex)) {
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
    ToTell,
    /// To run it: the best access path is enough.
    ToTake,
}

/// An access path with its estimated number of entries or documents.
#[derive(Clone)]
struct EstimatedAccess<A = PlannedAccess> {
    access: A,
    entries: f64,
    /// The number is based on statistics.
    known: bool,
}

impl StateView {
    /// The plan of `query` at `revision`, with all candidates.
    pub(in crate::view) fn plan(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<AccessPlan, QueryError> {
        self.plan_for(collection, query, revision, PlanPurpose::ToTell)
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
        let documents = self.counts(collection)?.documents as f64;
        let mut candidates = Vec::new();
        let by_id = self.by_id(collection, query, documents)?;
        let mut scans = Vec::new();
        for index in self.catalog.indexes(collection.id) {
            if index.search.is_some() {
                match IndexScan::of_search(index, query.filter.as_ref(), revision) {
                    Err(reason) => candidates.push(PlanCandidate::impossible(
                        AccessPath::Index(index.definition.name.clone()),
                        reason,
                    )),
                    Ok(mut searches) => {
                        searches.iter_mut().for_each(|scan| scan.order(&query.order));
                        scans.append(&mut searches);
                    }
                }
                continue;
            }
            match self.scan(collection, index, query.filter.as_ref(), query, revision)? {
                Err(reason) => {
                    candidates.push(PlanCandidate::impossible(
                        AccessPath::Index(index.definition.name.clone()),
                        reason,
                    ));
                }
                Ok(scan) => {
                    scans.extend(scan.all_in_order(&query.order));
                    scans.push(scan);
                }
            }
        }
        let mut unions = Vec::new();
        for union in self.unions(collection, query, revision, documents)? {
            match union {
                Ok(union) => unions.push(union),
                Err(impossible) => candidates.push(impossible),
            }
        }
        // Fast path: a page in the order of the only suitable index. Its entries need no second
        // look.
        if purpose == PlanPurpose::ToTake
            && unions.is_empty()
            && let [scan] = &scans[..]
            && cost::is_surely_best(scan, &by_id, query)
        {
            let access = PlannedAccess::Index(scan.clone());
            return Ok(AccessPlan {
                access,
                candidates,
                forbidden: false,
                counter: None,
                alternative: None,
            });
        }
        let scans = scans.into_iter();
        // If all matches are read, or only counted, each key range may be estimated.
        let ranges_max = if query.limit >= ALL { usize::MAX } else { ESTIMATE_RANGES_MAX };
        let max = (ESTIMATE_ENTRIES_MAX, ranges_max);
        let scans = scans.map(|scan| self.estimated(collection, scan, query, max));
        let scans = scans.collect::<Result<Vec<_>, _>>()?;
        // The selectivity that one path knows holds for the others too.
        let bounded = scans.iter().filter(|path| path.access.bounded > 0).map(|path| path.entries);
        let bounded = bounded.chain(by_id.access.bounded.then_some(by_id.entries));
        let bounded = bounded.chain(unions.iter().map(|path| path.entries));
        let is_said = query.filter.is_none()
            || by_id.access.alone
            || scans.iter().any(|path| path.access.covers_filter);
        let unknown = if is_said { 1.0 } else { SHARE_UNKNOWN };
        let share = bounded
            .fold(unknown, |share, entries| share.min(entries.max(1.0) / documents.max(1.0)));

        let counts = query.count == CountMode::Exact
            && query.filter.is_some()
            && query.policies_now(self, collection, revision).is_none();
        let covers = scans.iter().filter(|path| counts && path.access.covers_filter);
        let counter = covers.min_by(|a, b| a.entries.total_cmp(&b.entries)).cloned();
        let counter = counter.as_ref();
        let mut wanted = AccessRequirements {
            query,
            documents,
            share,
            forbids_scan: collection.full_scans_forbidden,
            counter,
        };
        let intersection = wanted.intersection(&by_id, &scans);
        // An intersection matches fewer documents than each of its parts.
        if let Some(both) = &intersection {
            wanted.share = wanted.share.min(both.entries.max(1.0) / documents.max(1.0));
        }
        let merges = intersection.into_iter().chain(unions);
        let merges: Vec<_> = merges.map(|path| wanted.merged(path)).collect();
        let all = by_id.entries;
        let mut paths = vec![wanted.by_id(by_id)];
        paths.extend(scans.into_iter().map(|path| wanted.scan(path)));
        paths.extend(merges);
        // The first of the cheapest: the order of candidates is fixed, so a query always gets the
        // same plan.
        let best = (0..paths.len())
            .reduce(|best, path| if paths[path].1.cost < paths[best].1.cost { path } else { best });
        let best = best.unwrap_or(0);
        paths[best].1.chosen = true;
        let alternative = AlternativePath::beside(&paths, all);
        if let Some(alternative) = &alternative {
            let note = alternative.note(&paths[best].0);
            paths[best].1.reason.push_str(&note);
        }
        let (access, forbidden) = (paths[best].0.clone(), paths[best].1.cost.is_infinite());
        candidates.splice(0..0, paths.into_iter().map(|(_, candidate)| candidate));
        Ok(AccessPlan {
            access,
            candidates,
            forbidden,
            counter: counter.map(|path| path.access.clone()),
            alternative,
        })
    }

    /// The plan of `query`, to be run.
    ///
    /// # Errors
    /// [`QueryError::FullScan`], or when the storage fails.
    pub(in crate::view) fn plan_to_run(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<AccessPlan, QueryError> {
        let plan = self.plan_to_take(collection, query, revision)?;
        self.record_index_use(collection, &plan.access);
        Ok(plan)
    }

    /// The plan of `query`, without counting the use of indexes.
    pub(in crate::view) fn plan_to_take(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<AccessPlan, QueryError> {
        let plan = self.plan_for(collection, query, revision, PlanPurpose::ToTake)?;
        if plan.forbidden {
            return Err(QueryError::FullScan { collection: collection.name.clone() });
        }
        Ok(plan)
    }

    /// Counts the use of the indexes of an access path.
    pub(in crate::view) fn record_index_use(
        &self,
        collection: &Collection,
        access: &PlannedAccess,
    ) {
        access.each_index(&mut |index| self.uses.record_use(collection.id, index.definition.id));
    }

    /// The scan by id.
    fn by_id(
        &self,
        collection: &Collection,
        query: &ListQuery,
        documents: f64,
    ) -> Result<EstimatedAccess<IdRangeScan>, QueryError> {
        let access = IdRangeScan::bounded(query.filter.as_ref(), &query.order);
        let entries =
            if access.bounded { self.documents_by_id(collection, &access)? } else { documents };
        Ok(EstimatedAccess { access, entries, known: true })
    }

    /// An estimate of the documents in its ranges.
    fn documents_by_id(
        &self,
        collection: &Collection,
        by_id: &IdRangeScan,
    ) -> Result<f64, QueryError> {
        match by_id.points() {
            Some(points) => Ok(points.count() as f64),
            None => {
                self.documents_in(collection, RangeSample::new(&by_id.ranges, ESTIMATE_RANGES_MAX))
            }
        }
    }

    /// The scan of `index` for `filter`, in the order of `query`, or why there is none.
    fn scan(
        &self,
        collection: &Collection,
        index: &Arc<CompiledIndex>,
        filter: Option<&Filter>,
        query: &ListQuery,
        revision: u64,
    ) -> Result<Result<IndexScan, &'static str>, QueryError> {
        // A reference may be one of ids.
        if index.path() == "id" {
            return Ok(Err("lookups and sorting by `id` need no index"));
        }
        let roles = EntryRoles::at(&self.index_counts(collection, index)?, revision);
        let mut scan = match IndexScan::find(index, filter, roles, revision) {
            Ok(scan) => scan,
            Err(reason) => return Ok(Err(reason)),
        };
        scan.order(&query.order);
        // Entries do not say how a document is now.
        if let Some(grouping) = &query.grouping
            && query.policies_now(self, collection, revision).is_none()
        {
            let mut paths = Vec::new();
            grouping.each_path(&mut |path| paths.push(path));
            scan.check_index_only(filter, &paths, grouping.aggregates.is_empty());
        }
        if scan.bounded == 0 && !scan.ordered && !scan.index_only {
            return Ok(Err(
                "the filter does not constrain the leading index fields, and the index does not \
                 provide the requested order",
            ));
        }
        Ok(Ok(scan))
    }

    /// An estimate of the entries of a scan. At most `entries_max` are counted, in some of its key
    /// ranges.
    fn estimated(
        &self,
        collection: &Collection,
        scan: IndexScan,
        query: &ListQuery,
        (entries_max, ranges_max): (u64, usize),
    ) -> Result<EstimatedAccess<IndexScan>, QueryError> {
        let enough = cost::met_anyway(&scan, query).unwrap_or(u64::MAX);
        let to_estimate = ScanToEstimate {
            collection: collection.id,
            index: scan.index.definition.id,
            ranges: scan.ranges.clone(),
            is_bounded: scan.bounded > 0,
            ranges_max,
            entries_max: entries_max.min(enough),
            is_enough: enough <= entries_max,
        };
        let estimate =
            |asked: &ScanToEstimate| self.estimate_entries(collection, &scan.index, asked);
        let EstimatedEntries { entries, known } = self.estimate_once(to_estimate, estimate)?;
        Ok(EstimatedAccess { access: scan, entries, known })
    }

    fn estimate_entries(
        &self,
        collection: &Collection,
        index: &CompiledIndex,
        scan: &ScanToEstimate,
    ) -> Result<EstimatedEntries, QueryError> {
        let ranges = RangeSample::new(&scan.ranges, scan.ranges_max);
        let all = self.index_counts(collection, index)?.entries as f64;
        let counted = self.count_entries(collection.id, index, ranges, scan.entries_max)?;
        let met = counted as f64;
        // There are more than were counted. If only the first ones are read anyway, half of all is
        // a good enough guess.
        let (entries, known) = match counted < scan.entries_max {
            true => (met, true),
            false if scan.is_enough => ((all / 2.0).max(met), false),
            false if !scan.is_bounded => (all, true),
            false => (self.entries_in(collection, index, ranges)?.max(met), true),
        };
        Ok(EstimatedEntries { entries, known })
    }
}

impl PlanCandidate {
    fn impossible(path: AccessPath, reason: impl Into<String>) -> Self {
        Self { path, rows: 0.0, cost: f64::INFINITY, chosen: false, reason: reason.into() }
    }
}
