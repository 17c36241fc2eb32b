//! Unions and intersections of access paths, for `$or` and for several selective conditions. Ids
//! are gathered first, and documents fetched in the order of ids; also for a single index in
//! another order.

use std::cmp::Ordering;

use aerodb_proto::Collection;

use super::cost::ALL;
use super::{AccessPath, EstimatedAccess, IdRangeScan, PlanCandidate, PlannedAccess};
use crate::filter::{Filter, FilterCondition};
use crate::index::IndexScan;
use crate::order::{SortDirection, SortOrder};
use crate::view::list::ListQuery;
use crate::view::{QueryError, StateView};

/// Filters of all `$or`s that are planned; an `$or` with more is not.
const UNION_WAYS_MAX: usize = 32;
/// Entries counted, and key ranges sampled, to estimate each of them.
const ESTIMATE_ENTRIES_MAX: u64 = 200;
const ESTIMATE_RANGES_MAX: usize = 32;

/// A merge of access paths, or a single one whose ids are gathered.
#[derive(Clone, Debug)]
pub(in crate::view) struct MergedAccess {
    pub(in crate::view) kind: MergeKind,
    /// The parts: scans by id or of an index. An intersection begins with the smallest.
    pub(in crate::view) parts: Vec<PlannedAccess>,
    /// Entries of all parts, about.
    pub(super) entries: f64,
    /// In descending order of ids.
    reverse: bool,
    /// Documents come in the requested order.
    pub(in crate::view) ordered: bool,
    /// Begins behind this id.
    pub(in crate::view) after_id: Option<String>,
}

/// The kind of a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::view) enum MergeKind {
    /// Intersection.
    Intersection,
    /// Union.
    Union,
}

impl MergedAccess {
    pub(super) fn new(
        how: MergeKind,
        parts: Vec<PlannedAccess>,
        entries: f64,
        order: &SortOrder,
    ) -> Self {
        let direction = order.by_id();
        let (reverse, ordered) =
            (direction == Some(SortDirection::Descending), direction.is_some());
        Self { kind: how, parts, entries, reverse, ordered, after_id: None }
    }

    /// The only part, if there is one.
    pub(in crate::view) fn only(&self) -> Option<&PlannedAccess> {
        match &self.parts[..] {
            [only] => Some(only),
            _ => None,
        }
    }

    /// Compares two ids in the direction of the scan.
    pub(in crate::view) fn compare(&self, a: &[u8], b: &[u8]) -> Ordering {
        if self.reverse { b.cmp(a) } else { a.cmp(b) }
    }

    /// Whether a part lists ids of documents that may not exist.
    pub(in crate::view) fn has_ids(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, PlannedAccess::Ids(_)))
    }

    /// This merge, from behind the document with this id.
    pub(super) fn behind(self, id: &str) -> Self {
        Self { after_id: Some(id.to_owned()), ..self }
    }
}

impl StateView {
    /// For each `$or` that every document must match: the union of access paths for its filters, or
    /// why there is none.
    pub(super) fn unions(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
        documents: f64,
    ) -> Result<Vec<Result<EstimatedAccess<MergedAccess>, PlanCandidate>>, QueryError> {
        let mut conditions = Vec::new();
        if let Some(filter) = &query.filter {
            flatten(filter, &mut conditions);
        }
        let (mut unions, mut ways_left) = (Vec::new(), UNION_WAYS_MAX);
        for (at, condition) in conditions.iter().enumerate() {
            let FilterCondition::Or(filters) = condition else { continue };
            if filters.len() > ways_left {
                let reason = match filters.len() > UNION_WAYS_MAX {
                    true => format!("the `$or` has more than {UNION_WAYS_MAX} branches"),
                    false => format!(
                        "the `$or` operators have more than {UNION_WAYS_MAX} branches in total"
                    ),
                };
                unions.push(Err(PlanCandidate::impossible(AccessPath::Union(Vec::new()), reason)));
                continue;
            }
            // Conditions outside the `$or` bound each of its filters.
            let others =
                || conditions[..at].iter().chain(&conditions[at + 1..]).map(|&other| other.clone());
            let (mut parts, mut entries, mut without) = (Vec::new(), 0.0, None);
            for one in filters {
                let filter =
                    Filter { conditions: one.conditions.iter().cloned().chain(others()).collect() };
                let Some((access, met)) = self.narrowest(collection, &filter, revision)? else {
                    without = Some(one);
                    break;
                };
                entries += met;
                parts.push(access);
            }
            ways_left -= parts.len() + usize::from(without.is_some());
            unions.push(match without {
                Some(filter) => {
                    let path = AccessPath::Union(parts.iter().map(PlannedAccess::path).collect());
                    Err(PlanCandidate::impossible(
                        path,
                        format!("no index can narrow the scan for the `$or` branch {filter}"),
                    ))
                }
                None => {
                    let access = MergedAccess::new(MergeKind::Union, parts, entries, &query.order);
                    Ok(EstimatedAccess { access, entries: entries.min(documents), known: false })
                }
            });
        }
        Ok(unions)
    }

    /// The most selective access path for `filter`, and its number of entries.
    fn narrowest(
        &self,
        collection: &Collection,
        filter: &Filter,
        revision: u64,
    ) -> Result<Option<(PlannedAccess, f64)>, QueryError> {
        // A part is read completely, and its order does not matter.
        let all = ListQuery::of(ALL);
        let by_id = IdRangeScan::bounded(Some(filter), &all.order);
        let mut narrowest = match by_id.bounded {
            true => {
                let entries = self.documents_by_id(collection, &by_id)?;
                Some((PlannedAccess::Ids(by_id), entries))
            }
            false => None,
        };
        let mut scans = Vec::new();
        for index in self.catalog.indexes(collection.id) {
            match index.search.is_some() {
                true => scans.extend(
                    IndexScan::of_search(index, Some(filter), revision).unwrap_or_default(),
                ),
                false => {
                    scans.extend(self.scan(collection, index, Some(filter), &all, revision)?)
                }
            }
        }
        for scan in scans.into_iter().filter(|scan| scan.bounded > 0) {
            let path = self.estimated(
                collection,
                scan,
                &all,
                (ESTIMATE_ENTRIES_MAX, ESTIMATE_RANGES_MAX),
            )?;
            if narrowest.as_ref().is_none_or(|(_, entries)| path.entries < *entries) {
                narrowest = Some((PlannedAccess::Index(path.access), path.entries));
            }
        }
        Ok(narrowest)
    }
}

/// The top-level conditions of `filter`, all of which every document must match.
fn flatten<'f>(filter: &'f Filter, conditions: &mut Vec<&'f FilterCondition>) {
    for condition in &filter.conditions {
        match condition {
            FilterCondition::And(filters) => {
                filters.iter().for_each(|filter| flatten(filter, conditions))
            }
            condition => conditions.push(condition),
        }
    }
}
