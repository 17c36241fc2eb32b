//! Unions and intersections of access paths, for `$or` and for several selective conditions. IDs
//! are gathered first, and documents are then fetched in ID order. This is also used for a single
//! index that has a different order.

use std::cmp::Ordering;

use super::cost::ALL;
use super::{
    AccessPath, CountLimits, EstimatedAccess, EstimatedEntries, IdRangeScan, PlanCandidate,
    PlanReader, PlannedAccess, QueryPlanner,
};
use crate::document::filter::{Filter, FilterCondition};
use crate::document::order::{SortDirection, SortOrder};
use crate::document::query_error::QueryError;
use crate::query::view::list::ListQuery;

/// The maximum total number of `$or` branches that are planned. An `$or` that would exceed it gets
/// no union.
const UNION_BRANCHES_MAX: usize = 32;
/// The number of key ranges sampled to estimate each branch.
const ESTIMATE_RANGES_MAX: usize = 32;

/// A merge of access paths, or a single one whose ids are gathered.
#[derive(Clone, Debug)]
pub(crate) struct MergedAccess {
    pub(crate) kind: MergeKind,
    /// The parts: scans by id or of an index. An intersection begins with the smallest.
    pub(crate) parts: Vec<PlannedAccess>,
    /// The approximate number of entries in all parts.
    pub(super) entries: f64,
    /// In descending order of ids.
    reverse: bool,
    /// Documents come in the requested order.
    pub(crate) ordered: bool,
    /// The scan starts after this ID.
    pub(crate) after_id: Option<String>,
}

/// The kind of a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MergeKind {
    /// Intersection.
    Intersection,
    /// Union.
    Union,
}

impl MergedAccess {
    pub(super) fn new(
        kind: MergeKind,
        parts: Vec<PlannedAccess>,
        entries: f64,
        order: &SortOrder,
    ) -> Self {
        let direction = order.by_id();
        let (reverse, ordered) =
            (direction == Some(SortDirection::Descending), direction.is_some());
        Self { kind, parts, entries, reverse, ordered, after_id: None }
    }

    /// The only part, if there is one.
    pub(crate) fn only(&self) -> Option<&PlannedAccess> {
        match &self.parts[..] {
            [only] => Some(only),
            _ => None,
        }
    }

    /// Compares two ids in the direction of the scan.
    pub(crate) fn compare(&self, a: &[u8], b: &[u8]) -> Ordering {
        if self.reverse { b.cmp(a) } else { a.cmp(b) }
    }

    /// Whether a part lists ids of documents that may not exist.
    pub(crate) fn has_ids(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, PlannedAccess::Ids(_)))
    }

    /// Resumes this merge after the document with this ID.
    pub(super) fn resume_after(self, id: &str) -> Self {
        Self { after_id: Some(id.to_owned()), ..self }
    }
}

impl QueryPlanner<'_> {
    /// Builds a union for each top-level `$or`, with one access path per branch. If an `$or` cannot
    /// have a union, adds the reason to `rejected`.
    pub(super) fn list_unions(
        &self,
        filter: Option<&Filter>,
        documents: f64,
        entries_max: u64,
        rejected: &mut Vec<PlanCandidate>,
    ) -> Result<Vec<EstimatedAccess<MergedAccess>>, QueryError> {
        let mut conditions = Vec::new();
        if let Some(filter) = filter {
            flatten(filter, &mut conditions);
        }
        let limits =
            CountLimits { entries_max, ranges_max: ESTIMATE_RANGES_MAX, allows_guess: false };
        let (mut unions, mut branches_left) = (Vec::new(), UNION_BRANCHES_MAX);
        'conditions: for (at, condition) in conditions.iter().enumerate() {
            let FilterCondition::Or(filters) = condition else { continue };
            let branches: Vec<&Filter> = filters.iter().flat_map(list_branches).collect();
            if branches.len() > branches_left {
                let reason = if branches.len() > UNION_BRANCHES_MAX {
                    format!("the `$or` has more than {UNION_BRANCHES_MAX} branches")
                } else {
                    format!(
                        "the `$or` operators have more than {UNION_BRANCHES_MAX} branches in total"
                    )
                };
                rejected.push(PlanCandidate::impossible(AccessPath::Union(Vec::new()), reason));
                continue;
            }
            let outer_conditions = [&conditions[..at], &conditions[at + 1..]].concat();
            let (mut parts, mut entries, mut known) = (Vec::<PlannedAccess>::new(), 0.0, true);
            for branch in branches {
                branches_left -= 1;
                let Some(part) = self.find_narrowest(branch, &outer_conditions, limits)? else {
                    if self.explains {
                        let path =
                            AccessPath::Union(parts.iter().map(PlannedAccess::path).collect());
                        let reason =
                            format!("no index can narrow the scan for the `$or` branch {branch}");
                        rejected.push(PlanCandidate::impossible(path, reason));
                    }
                    continue 'conditions;
                };
                entries += part.entries;
                known &= part.known;
                parts.push(part.access);
            }
            let access = MergedAccess::new(MergeKind::Union, parts, entries, &self.query.order);
            unions.push(EstimatedAccess { access, entries: documents.min(entries), known });
        }
        Ok(unions)
    }

    /// The most selective path for `branch` together with the conditions outside its `$or`.
    fn find_narrowest(
        &self,
        branch: &Filter,
        outer_conditions: &[&FilterCondition],
        limits: CountLimits,
    ) -> Result<Option<EstimatedAccess>, QueryError> {
        let conditions =
            branch.conditions.iter().chain(outer_conditions.iter().copied()).cloned().collect();
        let filter = Filter { conditions };
        // A part is read completely, and only for its IDs.
        let query = &ListQuery::of(ALL);
        let reader =
            if self.is_for_sql() { PlanReader::Sql { columns: None } } else { self.reader };
        let planner = QueryPlanner { query, reader, ..*self };
        let by_id = IdRangeScan::bounded(Some(&filter), &query.order);
        let mut narrowest = None;
        if by_id.bounded {
            let EstimatedAccess { access, entries, known } = self.estimate_ids(&by_id, limits)?;
            narrowest =
                Some(EstimatedAccess { access: PlannedAccess::Ids(access), entries, known });
        }
        for scan in planner.list_scans(Some(&filter), &mut |_, _| {})? {
            // Skip a scan that the branch itself does not narrow. It would be cheaper to run that
            // scan once, without the union.
            let mut uses_branch = false;
            branch.each_path(&mut |path| uses_branch |= scan.is_narrowed_by(path));
            if !uses_branch || (scan.bounded == 0 && self.collection.full_scans_forbidden) {
                continue;
            }
            let EstimatedEntries { entries, known } =
                self.statistics.estimate_entries(&scan, limits)?;
            if narrowest.as_ref().is_none_or(|best| entries < best.entries) {
                narrowest =
                    Some(EstimatedAccess { access: PlannedAccess::Index(scan), entries, known });
            }
        }
        Ok(narrowest)
    }
}

/// Whether every document must match some `$or` of `filter`.
pub(super) fn has_disjunction(filter: &Filter) -> bool {
    filter.conditions.iter().any(|condition| match condition {
        FilterCondition::And(filters) => filters.iter().any(has_disjunction),
        other => matches!(other, FilterCondition::Or(_)),
    })
}

/// Flattens nested `$or`s, which policies can produce, into a list of branches. Any other filter is
/// a single branch.
fn list_branches(filter: &Filter) -> Vec<&Filter> {
    match &filter.conditions[..] {
        [FilterCondition::Or(branches)] => branches.iter().flat_map(list_branches).collect(),
        _ => vec![filter],
    }
}

/// The top-level conditions of `filter`, all of which every document must match.
pub(super) fn flatten<'f>(filter: &'f Filter, conditions: &mut Vec<&'f FilterCondition>) {
    for condition in &filter.conditions {
        match condition {
            FilterCondition::And(filters) => {
                filters.iter().for_each(|filter| flatten(filter, conditions))
            }
            condition => conditions.push(condition),
        }
    }
}
