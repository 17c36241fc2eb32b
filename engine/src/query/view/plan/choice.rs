//! Chooses the access path of a query. [`QueryPlanner::choose_plan`] has three steps:
//!
//! - List the candidates: the scan by ID and the usable index scans.
//! - Accept an obviously best one, such as a unique lookup or a very short scan.
//! - Otherwise estimate the size of each, add unions and an intersection, and take the cheapest
//!   according to `cost.rs`.
//!
//! A path is *narrowed* if its bounds or a partial index exclude some documents. It *covers* the
//! filter if each of its entries is a match.
//!
//! An *entry* is one item that a path reads: an index entry, or a document in a scan by ID. A size
//! is *known* if it was counted or derived from statistics, rather than guessed.

use std::cmp::Reverse;
use std::sync::Arc;

use aerodb_proto::Collection;

use super::cost::{self, ALL, CostModel};
use super::merge::has_disjunction;
use super::{
    AccessPath, AccessPlan, CountLimits, CountRound, EstimatedAccess, EstimatedEntries,
    IdRangeScan, MergedAccess, PlanCandidate, PlanStatistics, PlannedAccess, VIEW_ROUND,
    remove_implied,
};
use crate::document::filter::Filter;
use crate::document::index::{CompiledIndex, IndexScan};
use crate::document::order::list_sql_columns;
use crate::document::query_error::QueryError;
use crate::query::view::list::{CountMode, ListQuery};
use crate::query::view::scan::adaptive::AlternativePath;

/// The assumed selectivity of conditions without statistics.
const DEFAULT_SELECTIVITY: f64 = 0.3;
/// The maximum number of key ranges that are sampled to estimate the size of a scan.
const ESTIMATE_RANGES_MAX: usize = 128;
/// The limits for detecting a very short path. Reading fewer than `entries_max` entries is cheaper
/// than searching for a better path.
const SHORT_PATH: CountLimits =
    CountLimits { entries_max: 33, ranges_max: ESTIMATE_RANGES_MAX, allows_guess: true };

/// The executor that a plan is for.
#[derive(Clone, Copy)]
pub(crate) enum PlanReader<'a> {
    /// A list query of the document API, which breaks ties by ID. `checks_latest` is set if the
    /// query reads history and policies must also admit each document's latest version. Index
    /// entries alone cannot answer such a query.
    Documents { checks_latest: bool },
    /// A SQL scan, which returns ties in any order. `columns` are the fields that it reads, if
    /// they can come from an index.
    Sql { columns: Option<&'a [&'a str]> },
}

/// Plans one query.
#[derive(Clone, Copy)]
pub(crate) struct QueryPlanner<'a> {
    pub(crate) collection: &'a Collection,
    pub(crate) indexes: &'a [Arc<CompiledIndex>],
    pub(crate) query: &'a ListQuery,
    pub(crate) reader: PlanReader<'a>,
    pub(crate) statistics: &'a dyn PlanStatistics,
    /// Growing limits on the entries that an estimate counts. Each is tried in turn, until the size
    /// of some path is known.
    pub(crate) rounds: &'a [CountRound],
    /// Whether the plan must list all candidates, for an explain request.
    pub(crate) explains: bool,
}

/// The candidates and their sizes.
struct EstimatedPaths {
    by_id: EstimatedAccess<IdRangeScan>,
    scans: Vec<EstimatedAccess<IndexScan>>,
    unions: Vec<EstimatedAccess<MergedAccess>>,
}

impl EstimatedPaths {
    /// Returns `(entries, known)` for each narrowed path.
    fn list_narrowed(&self) -> impl Iterator<Item = (f64, bool)> {
        let scans = self.scans.iter().filter(|path| path.access.is_narrowed());
        let by_id = self.by_id.access.bounded.then_some((self.by_id.entries, self.by_id.known));
        let unions = self.unions.iter().map(|path| (path.entries, path.known));
        scans.map(|path| (path.entries, path.known)).chain(by_id).chain(unions)
    }
}

impl QueryPlanner<'_> {
    pub(super) fn is_for_sql(&self) -> bool {
        matches!(self.reader, PlanReader::Sql { .. })
    }

    /// Whether the query reads a SQL table, for which the planner tries heuristics before it
    /// compares costs. Tables have overlapping indexes, and joins and embeds plan many small
    /// lookups, for which estimates would take longer than the reads.
    pub(super) fn is_relational(&self) -> bool {
        self.is_for_sql()
            || (self.query.grouping.is_none() && !list_sql_columns(self.collection).is_empty())
    }

    pub(crate) fn choose_plan(&self) -> Result<AccessPlan, QueryError> {
        let by_id = IdRangeScan::bounded(self.query.filter.as_ref(), &self.query.order);
        // A few lookups by ID need no further planning.
        let points = by_id.points().map(|points| points.count() as u64);
        if let Some(points) =
            points.filter(|it| self.is_relational() && *it < SHORT_PATH.entries_max)
        {
            return Ok(self.accept_path(PlannedAccess::Ids(by_id), points as f64));
        }
        let filter = self.query.filter.as_ref().map(remove_implied);
        let filter = filter.as_deref();
        let mut rejected = Vec::new();
        let scans = self.list_scans(filter, &mut |index, reason| {
            if self.explains {
                let path = AccessPath::Index(index.definition.name.clone());
                rejected.push(PlanCandidate::impossible(path, reason));
            }
        })?;
        let mut plan = match self.find_obvious(filter, &by_id, &scans)? {
            Some((access, entries)) => self.accept_path(access, entries),
            None => self.compare_paths(filter, &by_id, &scans, &mut rejected)?,
        };
        plan.candidates.append(&mut rejected);
        Ok(plan)
    }

    /// Looks for a path that is clearly best without comparing costs. Returns it with the number of
    /// entries that it reads, or 0 if they were not counted.
    fn find_obvious(
        &self,
        filter: Option<&Filter>,
        by_id: &IdRangeScan,
        scans: &[IndexScan],
    ) -> Result<Option<(PlannedAccess, f64)>, QueryError> {
        let accept = |scan: &IndexScan, entries: f64| -> Result<_, QueryError> {
            Ok(Some((PlannedAccess::Index(scan.clone()), entries)))
        };
        let has_unions = filter.is_some_and(has_disjunction);
        // Accept the scan by ID if it is the only path and its first documents fill the page.
        let is_only_path = scans.is_empty() && !has_unions && !self.explains;
        let is_page = by_id.ordered && cost::count_page_entries(self.query).is_some();
        if is_only_path && is_page && by_id.covers_filter {
            return Ok(Some((PlannedAccess::Ids(by_id.clone()), 0.0)));
        }
        // With a single index candidate, the only competitor is a full scan by ID.
        if let ([scan], false) = (scans, has_unions || by_id.bounded || self.explains) {
            let is_best = if self.is_for_sql() {
                // Prefer an equality or `IN` lookup, unless only the scan by ID avoids a sort.
                let is_lookup = scan.equal_fields > 0 || scan.ranges.len() > 1;
                is_lookup && scan.search.is_none() && (scan.ordered || !by_id.ordered)
            } else {
                cost::is_surely_best(scan, self.statistics.count_documents()?, self.query)
            };
            if is_best {
                return accept(scan, 0.0);
            }
        }
        if !self.is_relational() {
            return Ok(None);
        }
        if self.is_for_sql() && scans.is_empty() && !has_unions {
            return Ok(Some((PlannedAccess::Ids(by_id.clone()), 0.0)));
        }
        // Try the scans with the most equalities first. `scan.bounded` is the number of index
        // fields that the filter bounds.
        let mut bounded: Vec<&IndexScan> = scans.iter().filter(|scan| scan.bounded > 0).collect();
        bounded.sort_by_key(|it| Reverse((it.equal_fields, it.bounded, it.ordered)));
        for scan in &bounded {
            // Accept a unique lookup, or a scan whose every entry is a row of the page. No path
            // reads less.
            let page = cost::count_page_entries(self.query);
            let page = page.filter(|_| scan.ordered && scan.covers_filter && !scan.repeats);
            if let Some(entries) = scan.is_unique_lookup().then_some(1).or(page) {
                return accept(scan, entries as f64);
            }
        }
        // Otherwise accept the first scan that turns out to be very short.
        for scan in bounded {
            let entries = self.statistics.estimate_entries(scan, SHORT_PATH)?.entries;
            if entries < SHORT_PATH.entries_max as f64 {
                return accept(scan, entries);
            }
        }
        Ok(None)
    }

    /// Builds the plan for a path that was chosen without comparing costs.
    fn accept_path(&self, access: PlannedAccess, entries: f64) -> AccessPlan {
        let (model, known) = (CostModel::new(self.query, entries), true);
        let (access, candidate) = match access {
            PlannedAccess::Ids(access) if self.explains => {
                model.cost_id_scan(EstimatedAccess { access, entries, known })
            }
            // The cost model also decides whether the scan's IDs must be collected first, to sort
            // or deduplicate them.
            PlannedAccess::Index(access) if self.explains || access.repeats || !access.ordered => {
                model.cost_index_scan(EstimatedAccess { access, entries, known })
            }
            access => return AccessPlan::from_access(access),
        };
        let candidates = vec![PlanCandidate { chosen: true, ..candidate }];
        AccessPlan { candidates, ..AccessPlan::from_access(access) }
    }

    /// Estimates the size of every path, and builds the plan for the cheapest.
    fn compare_paths(
        &self,
        filter: Option<&Filter>,
        by_id: &IdRangeScan,
        scans: &[IndexScan],
        rejected: &mut Vec<PlanCandidate>,
    ) -> Result<AccessPlan, QueryError> {
        let documents = self.statistics.count_documents()?;
        let mut rounds = self.rounds.iter().copied();
        loop {
            let round = rounds.next().unwrap_or(VIEW_ROUND);
            let unions = self.list_unions(filter, documents, round.branch_max, rejected)?;
            let limits =
                CountLimits { entries_max: round.scan_max, allows_guess: false, ..SHORT_PATH };
            let narrowed = scans.iter().filter(|scan| scan.is_narrowed()).count();
            let has_rival = narrowed + unions.len() + usize::from(by_id.bounded) > 1;
            let scans = scans.iter().map(|scan| self.estimate_scan(scan, limits, has_rival));
            let scans = scans.collect::<Result<_, _>>()?;
            let by_id = if by_id.bounded {
                self.estimate_ids(by_id, limits)?
            } else {
                EstimatedAccess { access: by_id.clone(), entries: documents, known: true }
            };
            let paths = EstimatedPaths { by_id, scans, unions };
            // Skip the later rounds, which count further, if a path has ended within this round's
            // limit or there is nothing to compare.
            let is_short = |(entries, known): (f64, bool)| known && entries < round.scan_max as f64;
            if rounds.len() == 0 || !has_rival || paths.list_narrowed().any(is_short) {
                return Ok(self.choose_cheapest(paths, documents));
            }
        }
    }

    pub(super) fn estimate_ids(
        &self,
        by_id: &IdRangeScan,
        limits: CountLimits,
    ) -> Result<EstimatedAccess<IdRangeScan>, QueryError> {
        let EstimatedEntries { entries, known } = match by_id.points() {
            Some(points) => EstimatedEntries { entries: points.count() as f64, known: true },
            None => self.statistics.estimate_documents(&by_id.ranges, limits)?,
        };
        Ok(EstimatedAccess { access: by_id.clone(), entries, known })
    }

    /// Estimates the entries of `scan`. `has_rival` means that there are several narrowed paths,
    /// whose sizes must be compared.
    fn estimate_scan(
        &self,
        scan: &IndexScan,
        mut limits: CountLimits,
        has_rival: bool,
    ) -> Result<EstimatedAccess<IndexScan>, QueryError> {
        // An ordered scan stops after one page, so usually only that many entries are counted.
        let page = cost::count_ordered_page_entries(scan, self.query);
        if let Some(entries_max) = page.filter(|_| scan.covers_filter || !has_rival) {
            limits = CountLimits { entries_max, allows_guess: true, ..limits };
        } else if page.is_some() && !self.is_for_sql() {
            // Lower the limit, because counting further would take longer than reading the page.
            limits.entries_max = VIEW_ROUND.branch_max;
        } else if self.query.limit >= ALL && !self.is_for_sql() {
            // Examine every key range. The client may receive this estimate as a count, and
            // sampling would distort it.
            limits.ranges_max = usize::MAX;
        }
        let EstimatedEntries { entries, known } = self.statistics.estimate_entries(scan, limits)?;
        Ok(EstimatedAccess { access: scan.clone(), entries, known })
    }

    /// Computes the cost of each path in a collection of `documents`, and chooses the lowest.
    fn choose_cheapest(&self, paths: EstimatedPaths, documents: f64) -> AccessPlan {
        let query = self.query;
        // Estimate `share`, the filter's selectivity. Every path finds all matches, so the smallest
        // path gives an upper bound.
        let is_covered = query.filter.is_none()
            || paths.by_id.access.covers_filter
            || paths.scans.iter().any(|path| path.access.covers_filter);
        let to_selectivity = |entries: f64| entries.max(1.0) / documents.max(1.0);
        let selectivities = paths.list_narrowed().map(|(entries, _)| to_selectivity(entries));
        let share =
            selectivities.fold(if is_covered { 1.0 } else { DEFAULT_SELECTIVITY }, f64::min);
        let (needs_bounds, needs_index) = self.restrict_sql_paths(&paths);
        let EstimatedPaths { by_id, scans, unions } = paths;

        // An exact count can come from the smallest index scan that covers the filter.
        let can_count_from_index = query.count == CountMode::Exact
            && query.filter.is_some()
            && matches!(self.reader, PlanReader::Documents { checks_latest: false });
        let covers = scans.iter().filter(|path| can_count_from_index && path.access.covers_filter);
        let counter = covers.min_by(|a, b| a.entries.total_cmp(&b.entries)).cloned();
        let forbids_scan = self.collection.full_scans_forbidden
            && !query.filter.as_ref().is_some_and(Filter::has_interim_search);
        let mut model =
            CostModel { query, documents, share, forbids_scan, counter: counter.as_ref() };
        let intersection = model.find_intersection(&by_id, &scans);
        // An intersection matches fewer documents than each of its parts.
        if let Some(both) = &intersection {
            model.share = share.min(to_selectivity(both.entries));
        }
        let id_scan_entries = by_id.entries;
        // Pairs of an executable path and its description, which has the cost.
        let mut paths = Vec::new();
        if by_id.access.bounded || !needs_index {
            paths.push(model.cost_id_scan(by_id));
        }
        let scans = scans.into_iter().filter(|path| path.access.is_narrowed() || !needs_bounds);
        paths.extend(scans.map(|path| model.cost_index_scan(path)));
        paths.extend(intersection.into_iter().chain(unions).map(|path| model.cost_merge(path)));
        // Break ties by position. The order of candidates is fixed, so a query always gets the same
        // plan.
        let best = (0..paths.len())
            .reduce(|best, path| if paths[path].1.cost < paths[best].1.cost { path } else { best });
        let best = best.unwrap_or(0);
        paths[best].1.chosen = true;
        // A native scan by ID can switch to another path if it finds too few matches.
        let alternative =
            if self.is_for_sql() { None } else { AlternativePath::choose(&paths, id_scan_entries) };
        if let Some(alternative) = &alternative {
            let note = alternative.note(&paths[best].0);
            paths[best].1.reason.push_str(&note);
        }
        let (access, forbidden) = (paths[best].0.clone(), paths[best].1.cost.is_infinite());
        let candidates = paths.into_iter().map(|(_, candidate)| candidate).collect();
        let counter = counter.map(|path| path.access);
        AccessPlan { access, candidates, forbidden, counter, alternative }
    }

    /// Returns `(needs_bounds, needs_index)`. The first excludes index scans that are not narrowed,
    /// and the second excludes the full scan by ID.
    ///
    /// A SQL scan has limits on rows and memory and cannot change its path midway. It therefore
    /// reads a whole table only if all narrowed paths are known to be long and no index saves a
    /// sort.
    fn restrict_sql_paths(&self, paths: &EstimatedPaths) -> (bool, bool) {
        if !self.is_for_sql() {
            return (false, false);
        }
        let is_limited = self.query.limit < ALL;
        let has_unordered_limit = is_limited && self.query.order.keys().is_empty();
        let needs_bounds = paths.list_narrowed().any(|(entries, known)| {
            has_unordered_limit || !known || entries < VIEW_ROUND.scan_max as f64
        });
        let saves_sort = |scan: &IndexScan| {
            (is_limited && scan.sequence.sorted_keys > 0) || (scan.ordered && scan.covers_filter)
        };
        let needs_order =
            !paths.by_id.access.ordered && paths.scans.iter().any(|path| saves_sort(&path.access));
        (needs_bounds, needs_bounds || needs_order)
    }
}
