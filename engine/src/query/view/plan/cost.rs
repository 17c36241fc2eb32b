//! The cost model. The unit of cost is one document read by a sequential scan.
//!
//! A path costs the documents that it reads, plus any sorting, counting and *gathering* (collecting
//! and sorting IDs before their documents are fetched). A path that is already in the requested
//! order stops once the page is full. A forbidden path has an infinite cost.
//!
//! An index scan's `bounded` is the number of index fields that the filter constrains; 0 means that
//! the whole index is read. A `share` is a selectivity: the fraction of documents that match.

use super::{EstimatedAccess, IdRangeScan, MergeKind, MergedAccess, PlanCandidate, PlannedAccess};
use crate::document::index::IndexScan;
use crate::query::view::list::{CountMode, ListQuery};

/// The longest page, with its offset, that is read from an ordered index without an estimate.
const PAGE_ENTRIES_MAX: u64 = 1_000;
/// The multiplier for a page's reads if an index provides only a prefix of the order, so that all
/// rows that tie on the prefix must be read and sorted.
const TIES_FACTOR: f64 = 2.0;
/// The cost of fetching a document by id; reading the next one of a scan costs 1.
const FETCH_COST: f64 = 4.0;
/// The cost of counting an entry.
const ENTRY_COST: f64 = 0.3;
/// The cost of an entry in an index-only scan.
const INDEX_ONLY_COST: f64 = 0.4;
/// The cost of gathering an id.
const GATHER_COST: f64 = 0.5;
/// The cost of sorting a document.
const SORT_COST: f64 = 0.5;
/// The approximate number of IDs gathered in one pass. A larger intersection is not worthwhile.
const GATHERED_MAX: f64 = 200_000.0;
/// A page size that stands for all documents.
pub(crate) const ALL: usize = usize::MAX / 2;
/// The reason why a full scan is impossible.
const FORBIDDEN_SCAN_REASON: &str =
    "requires a full scan, which the collection forbids (`full_scans`)";

/// Costs that tests lower, so that small collections get the plans of large ones.
#[cfg(test)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TestCosts {
    Nothing,
    Fetches,
    Merges,
}

#[cfg(test)]
thread_local! {
    pub(crate) static CHEAP: std::cell::Cell<TestCosts> = const { std::cell::Cell::new(TestCosts::Nothing) };
}

/// [`FETCH_COST`], unless a test lowers it.
fn fetch_cost() -> f64 {
    #[cfg(test)]
    if CHEAP.get() == TestCosts::Fetches {
        return 0.01;
    }
    FETCH_COST
}

/// The cost per document of an access path. A gathering path rereads all its entries for each batch
/// of [`GATHERED_MAX`] IDs, so that cost is spread over the batch.
pub(in crate::query::view) fn estimate_document_cost(access: &PlannedAccess) -> f64 {
    match access {
        PlannedAccess::Ids(by_id) if by_id.points().is_none() => 1.0,
        PlannedAccess::Ids(_) | PlannedAccess::Index(_) => fetch_cost(),
        PlannedAccess::Merged(merged) => fetch_cost() + merged.entries * GATHER_COST / GATHERED_MAX,
    }
}

/// The multiplier for the cost of unions and intersections: 1, unless a test lowers it.
fn merge_factor() -> f64 {
    #[cfg(test)]
    if CHEAP.get() == TestCosts::Merges {
        return 0.0;
    }
    1.0
}

/// Returns [`count_page_entries`] if `scan` provides the requested order and a scan by ID does not.
/// Such a scan can stop early, however large it is.
pub(super) fn count_ordered_page_entries(scan: &IndexScan, query: &ListQuery) -> Option<u64> {
    count_page_entries(query).filter(|_| scan.ordered && query.order.by_id().is_none())
}

/// The number of matches that a page needs, including one that shows whether more follow. `None` if
/// the page is long or the query also counts all matches.
pub(super) fn count_page_entries(query: &ListQuery) -> Option<u64> {
    let entries = (query.offset + query.limit + 1) as u64;
    (query.count == CountMode::None && entries <= PAGE_ENTRIES_MAX).then_some(entries)
}

/// Whether this index scan beats the scan by ID regardless of its size, because its first entries
/// fill the page and cost less than reading all documents.
pub(super) fn is_surely_best(scan: &IndexScan, documents: f64, query: &ListQuery) -> bool {
    let cost_max =
        count_ordered_page_entries(scan, query).map(|entries| entries as f64 * fetch_cost());
    scan.bounded > 0 && cost_max.is_some_and(|cost_max| cost_max < documents)
}

/// The inputs of the cost model that all access paths of a query share.
pub(super) struct CostModel<'a> {
    pub(super) query: &'a ListQuery,
    /// Documents of the collection.
    pub(super) documents: f64,
    /// The filter's selectivity: the expected fraction of the documents that match.
    pub(super) share: f64,
    /// The collection forbids full scans.
    pub(super) forbids_scan: bool,
    /// The index scan that counts all matches, if an exact count is requested and an index covers
    /// the filter.
    pub(super) counter: Option<&'a EstimatedAccess<IndexScan>>,
}

impl<'a> CostModel<'a> {
    /// The model for `query` if all `documents` match.
    pub(super) fn new(query: &'a ListQuery, documents: f64) -> Self {
        Self { query, documents, share: 1.0, forbids_scan: false, counter: None }
    }

    /// The number of documents that an ordered path reads to fill the page. It is infinite if the
    /// path must also count every match.
    fn estimate_page_reads(&self, share: f64) -> f64 {
        match self.query.count == CountMode::Exact
            && self.query.filter.is_some()
            && self.counter.is_none()
        {
            true => f64::INFINITY,
            false => (self.query.offset + self.query.limit + 1) as f64 / share,
        }
    }

    /// Estimates the fraction of a path's `entries` that match, given that the path contains all
    /// matches.
    fn estimate_selectivity(&self, entries: f64) -> f64 {
        (self.share * self.documents / entries.max(1.0)).min(1.0)
    }

    /// Returns the cost of a separate scan that counts all matches, and a note for the plan's
    /// explanation. Only an `ordered` path needs that scan, because it stops after one page.
    fn estimate_count_cost(&self, ordered: bool) -> (f64, String) {
        match self.counter.filter(|_| ordered) {
            None => (0.0, String::new()),
            Some(EstimatedAccess { access, entries, .. }) => {
                let name = &access.index.definition.name;
                (entries * ENTRY_COST, format!("; the total is counted from index {name}"))
            }
        }
    }

    /// Estimates the cost of a scan by ID.
    pub(super) fn cost_id_scan(
        &self,
        EstimatedAccess { access, entries, .. }: EstimatedAccess<IdRangeScan>,
    ) -> (PlannedAccess, PlanCandidate) {
        let filtered = self.query.filter.is_some();
        let share = self.estimate_selectivity(entries);
        let rows =
            if access.ordered { entries.min(self.estimate_page_reads(share)) } else { entries };
        let (count_cost, count_note) = self.estimate_count_cost(access.ordered);
        // The stored document count is only valid for the current revision.
        let counts_past_revision = self.query.count != CountMode::None
            && (self.query.as_of.is_some() || self.query.cursor.is_some());
        let may_read_all =
            !access.ordered || counts_past_revision || filtered || self.query.limit >= ALL;
        let forbidden = self.forbids_scan && !access.bounded && may_read_all;
        let sorting = if access.ordered { 0.0 } else { rows * SORT_COST * share };
        let row_cost = if access.points().is_some() { fetch_cost() } else { 1.0 };
        let cost = if forbidden { f64::INFINITY } else { rows * row_cost + sorting + count_cost };
        let subject = if access.bounded { "the filter bounds the IDs" } else { "full scan" };
        let reason = match (access.ordered, access.reverse) {
            _ if forbidden => FORBIDDEN_SCAN_REASON.to_owned(),
            _ if self.query.grouping.is_some() => format!("{subject}, then grouped"),
            (true, false) => {
                format!("{subject}, in ascending ID order until the limit is reached{count_note}")
            }
            (true, true) => {
                format!("{subject}, in descending ID order until the limit is reached{count_note}")
            }
            (false, _) => format!("{subject}, then sorted"),
        };
        build_candidate(PlannedAccess::Ids(access), rows, cost, reason)
    }

    /// Estimates the cost of an index scan. The returned path gathers the scan's IDs if they must
    /// be deduplicated or sorted.
    pub(super) fn cost_index_scan(
        &self,
        EstimatedAccess { access, entries, known }: EstimatedAccess<IndexScan>,
    ) -> (PlannedAccess, PlanCandidate) {
        let scan = access;
        let is_by_id = self.query.order.by_id().is_some() && self.query.grouping.is_none();
        // To produce ID order from an index, gather its IDs, but only if the needed IDs fit in one
        // pass: each pass rereads all entries. Otherwise the fetched documents are sorted instead.
        let in_one_pass = || {
            entries.min(self.estimate_page_reads(self.estimate_selectivity(entries)))
                <= GATHERED_MAX
        };
        // A scan of the whole index counts as a full scan, which the collection may forbid.
        let is_restricted_full_scan = self.forbids_scan && scan.bounded == 0;
        if !is_restricted_full_scan
            && (scan.repeats || (is_by_id && !scan.ordered && in_one_pass()))
        {
            // Gather the IDs, because the scan `repeats` documents or is not in ID order. This is
            // expressed as an intersection with a single part.
            let access = MergedAccess::new(
                MergeKind::Intersection,
                vec![PlannedAccess::Index(scan)],
                entries,
                &self.query.order,
            );
            return self.cost_merge(EstimatedAccess { access, entries, known });
        }
        // Conditions beyond the bounds may still exclude documents. If the size of a bounded scan
        // is only a guess, no selectivity can be derived from it, so assume that every entry
        // matches.
        let share = if known || is_by_id || scan.bounded == 0 {
            self.estimate_selectivity(entries)
        } else {
            1.0
        };
        // The index may provide only the leading sort keys, as in an incremental sort.
        let is_presorted = !scan.ordered && scan.sequence.sorted_keys > 0;
        let rows = entries.min(match (scan.ordered, is_presorted) {
            (true, _) => self.estimate_page_reads(share),
            (_, true) => self.estimate_page_reads(share) * TIES_FACTOR,
            _ => entries,
        });
        let (count_cost, count_note) = self.estimate_count_cost(scan.ordered || is_presorted);
        // A scan without bounds is still allowed if it is sure to stop after one page.
        let forbidden = is_restricted_full_scan
            && (!scan.covers_filter || !scan.ordered || self.query.limit >= ALL);
        let is_grouped = self.query.grouping.is_some();
        let row_cost = match scan.ordered || is_grouped {
            _ if scan.index_only => INDEX_ONLY_COST,
            true => fetch_cost(),
            false => fetch_cost() + SORT_COST,
        };
        let cost = if forbidden { f64::INFINITY } else { rows * row_cost + count_cost };
        let order = match (scan.ordered, scan.reverse) {
            _ if scan.index_only => "the index covers the aggregation, so no documents are read",
            _ if is_grouped => "results are grouped",
            (true, false) => "the index provides the requested order",
            (true, true) => "the index provides the requested order when scanned backwards",
            _ if is_presorted => "the index provides a prefix of the order, and ties are sorted",
            (false, _) => "results are sorted",
        };
        let reason = match forbidden {
            true => FORBIDDEN_SCAN_REASON.to_owned(),
            false => format!("{}; {order}{count_note}", describe_bounds(&scan)),
        };
        build_candidate(PlannedAccess::Index(scan), rows, cost, reason)
    }

    /// Estimates the cost of a path that gathers IDs.
    pub(super) fn cost_merge(
        &self,
        EstimatedAccess { access, entries, .. }: EstimatedAccess<MergedAccess>,
    ) -> (PlannedAccess, PlanCandidate) {
        let page_reads = self.estimate_page_reads(self.estimate_selectivity(entries));
        let rows = if access.ordered { entries.min(page_reads) } else { entries };
        let (count_cost, count_note) = self.estimate_count_cost(access.ordered);
        let sorting = if access.ordered { 0.0 } else { SORT_COST };
        let passes = (rows / GATHERED_MAX).ceil().max(1.0);
        let factor = if access.only().is_some() { 1.0 } else { merge_factor() };
        let gathering = passes * access.entries * GATHER_COST;
        let cost = (gathering + rows * (fetch_cost() + sorting)) * factor + count_cost;
        let subject = match (access.only(), access.kind) {
            (Some(PlannedAccess::Index(scan)), _) => describe_bounds(scan),
            (_, MergeKind::Intersection) => "intersection of these scans".to_owned(),
            (_, MergeKind::Union) => "union of these scans".to_owned(),
        };
        let order = match access.ordered {
            _ if self.query.grouping.is_some() => "results are grouped",
            true => "documents are fetched in the requested order until the limit is reached",
            false => "results are sorted",
        };
        let reason = format!(
            "{subject}; about {:.0} IDs are collected, and {order}{count_note}",
            access.entries
        );
        build_candidate(PlannedAccess::Merged(access), rows, cost, reason)
    }

    /// Builds an intersection greedily: starts with the smallest path, and adds each further one
    /// that lowers the cost. If none does, it returns the best pair anyway, so that the explanation
    /// shows its cost.
    pub(super) fn find_intersection(
        &self,
        by_id: &EstimatedAccess<IdRangeScan>,
        scans: &[EstimatedAccess<IndexScan>],
    ) -> Option<EstimatedAccess<MergedAccess>> {
        let bounding = scans.iter().filter(|path| path.access.bounded > 0 && path.known);
        let mut paths: Vec<_> = bounding
            .map(|path| (PlannedAccess::Index(path.access.clone()), path.entries))
            .collect();
        if by_id.access.bounded {
            paths.push((PlannedAccess::Ids(by_id.access.clone()), by_id.entries));
        }
        paths.sort_by(|(_, a), (_, b)| a.total_cmp(b));
        let cost = |gathered: f64, matches: f64| {
            gathered * GATHER_COST * merge_factor() + matches * fetch_cost()
        };
        let mut paths = paths.into_iter();
        let (first, entries) = paths.next()?;
        // `gathered` is the total number of IDs in the chosen parts, and `matches` is the estimated
        // number that they have in common.
        let (mut gathered, mut matches) = (entries, entries);
        let mut used_bounds = first.bounds(self.query);
        let (mut parts, mut runner_up) = (vec![first], None);
        for (path, entries) in paths {
            // The planner assumes that conditions are independent.
            let next_matches = matches * (entries / self.documents.max(1.0)).min(1.0);
            let next_gathered = gathered + entries;
            let current_cost =
                if parts.len() == 1 { matches * fetch_cost() } else { cost(gathered, matches) };
            let bounds = path.bounds(self.query);
            let adds_bound = bounds.iter().any(|bound| !used_bounds.contains(bound));
            if !adds_bound || next_gathered > GATHERED_MAX {
                continue;
            }
            if cost(next_gathered, next_matches) <= current_cost {
                (gathered, matches) = (next_gathered, next_matches);
                used_bounds.extend(bounds);
                parts.push(path);
            } else if runner_up.is_none() {
                runner_up = Some((path, next_gathered, next_matches));
            }
        }
        if let (1, Some((path, next_gathered, next_matches))) = (parts.len(), runner_up) {
            (gathered, matches) = (next_gathered, next_matches);
            parts.push(path);
        }
        (parts.len() > 1).then(|| EstimatedAccess {
            access: MergedAccess::new(MergeKind::Intersection, parts, gathered, &self.query.order),
            entries: matches,
            known: false,
        })
    }
}

/// Describes the bounds of an index scan.
fn describe_bounds(scan: &IndexScan) -> String {
    if let Some(search) = &scan.search {
        return search.text.clone();
    }
    match scan.bounded {
        0 => "the filter bounds no index fields".to_owned(),
        bounded => {
            format!("the filter bounds {bounded} of {} index fields", scan.index.fields.len())
        }
    }
}

fn build_candidate(
    access: PlannedAccess,
    rows: f64,
    cost: f64,
    reason: String,
) -> (PlannedAccess, PlanCandidate) {
    let path = access.path();
    (access, PlanCandidate { path, rows, cost, chosen: false, reason })
}
