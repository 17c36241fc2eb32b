//! Gathers the IDs that access paths yield, sorted and deduplicated. This serves unions,
//! intersections, and pages in ID order from an index that has a different order.
//!
//! To bound memory, each pass reads all entries but keeps only as many of the next IDs as fit.
//! Their documents are fetched before the next pass.

use super::entries::IndexWalk;
use super::run::QueryRun;
use super::source::DocumentScan;
use crate::document::index::IndexScan;
use crate::document::query_error::QueryError;
use crate::prepare::ID_BYTES_MAX;
use crate::query::view::plan::{MergeKind, MergedAccess, PlannedAccess};

/// Ids read between two checks of the deadline.
const IDS_PER_CHECK: usize = 1_024;
/// The approximate memory overhead of an ID.
const ID_BYTES: usize = 48;

/// Yields the IDs of a union or an intersection in order.
pub(super) struct GatheredIds<'a> {
    run: &'a QueryRun<'a>,
    merged: &'a MergedAccess,
    /// The memory limit of one pass.
    bytes_max: usize,
    /// The memory that the largest pass took.
    pub(super) bytes: usize,
    /// The IDs of the latest pass that have not been returned yet.
    ids: std::vec::IntoIter<Vec<u8>>,
    /// The next pass starts after this ID.
    after: Option<Vec<u8>>,
    /// Another pass may find more ids.
    more: bool,
}

impl<'a> GatheredIds<'a> {
    pub(super) fn new(run: &'a QueryRun<'a>, merged: &'a MergedAccess) -> Self {
        // Use half of the query's memory. The other half is for sorting and grouping.
        let budget_bytes = run.view.limits.query_bytes_max / 2;
        // If every ID becomes a row of the page, a pass needs only that many. The size is doubled
        // because a pass can discard half of its IDs.
        let is_page = merged.ordered
            && !run.counts_matches()
            && merged.only().is_some_and(PlannedAccess::covers);
        let enough =
            (run.query.offset + run.query.limit + 1).saturating_mul(2 * (ID_BYTES_MAX + ID_BYTES));
        let bytes_max = if is_page { budget_bytes.min(enough) } else { budget_bytes };
        let after = merged.after_id.clone().map(String::into_bytes);
        Self { run, merged, bytes_max, bytes: 0, ids: Vec::new().into_iter(), after, more: true }
    }

    /// Up to `max` next IDs, or none at the end.
    pub(super) fn next(&mut self, max: usize) -> Result<impl Iterator<Item = Vec<u8>>, QueryError> {
        // The rest of a pass is returned first, however short: a new pass begins only when nothing
        // is left.
        while self.more && self.ids.as_slice().is_empty() {
            self.collect_next_ids()?;
        }
        Ok(self.ids.by_ref().take(max))
    }

    /// Whether every id belongs to an existing document.
    pub(super) fn must_exist(&self) -> bool {
        !self.merged.has_ids()
    }

    /// Reads all entries and keeps the next ids.
    fn collect_next_ids(&mut self) -> Result<(), QueryError> {
        let Self { run, merged, bytes_max, .. } = *self;
        let mut batch = IdBatch {
            merged,
            after: self.after.take(),
            bytes_max,
            ids: Vec::new(),
            bytes: 0,
            last: None,
        };
        // Collect IDs from the `leading` parts: all parts of a union, or the first part of an
        // intersection. Then keep only the IDs that each remaining part also has.
        let leading = match merged.kind {
            MergeKind::Intersection => merged.parts.len().min(1),
            MergeKind::Union => merged.parts.len(),
        };
        let (leading, others) = merged.parts.split_at(leading);
        for part in leading {
            visit_ids(run, part, &mut |id| {
                batch.add(id);
                Ok(true)
            })?;
        }
        batch.sort();
        let IdBatch { mut ids, bytes, last, .. } = batch;
        for part in others {
            let mut is_found = vec![false; ids.len()];
            visit_ids(run, part, &mut |id| {
                if let Ok(at) = ids.binary_search_by(|other| merged.compare(other, id)) {
                    is_found[at] = true;
                }
                Ok(true)
            })?;
            let mut is_found = is_found.into_iter();
            ids.retain(|_| is_found.next().unwrap_or(false));
        }
        // If any IDs were dropped, the pass reached its memory limit.
        self.bytes = self.bytes.max(if last.is_some() { bytes_max } else { bytes });
        (self.more, self.after, self.ids) = (last.is_some(), last, ids.into_iter());
        Ok(())
    }
}

/// The first IDs after a given one, as many as fit in memory.
struct IdBatch<'a> {
    /// Compares ids in the requested direction.
    merged: &'a MergedAccess,
    after: Option<Vec<u8>>,
    bytes_max: usize,
    ids: Vec<Vec<u8>>,
    /// Approximate size.
    bytes: usize,
    /// The last ID kept, if any were dropped. No ID before it is missing.
    last: Option<Vec<u8>>,
}

impl IdBatch<'_> {
    fn add(&mut self, id: &[u8]) {
        let is_before = |last: &Vec<u8>| self.merged.compare(id, last).is_lt();
        let is_after = |after: &Vec<u8>| self.merged.compare(id, after).is_gt();
        if self.last.as_ref().is_none_or(is_before) && self.after.as_ref().is_none_or(is_after) {
            self.ids.push(id.to_vec());
            self.bytes += id.len() + ID_BYTES;
            if self.bytes > self.bytes_max {
                self.shrink_to_limit();
            }
        }
    }

    fn shrink_to_limit(&mut self) {
        self.sort();
        // Drop IDs only if removing duplicates did not free enough memory.
        if self.bytes > self.bytes_max / 2 {
            self.ids.truncate(self.ids.len().div_ceil(2));
            self.bytes = measure_ids(&self.ids);
            self.last = self.ids.last().cloned();
        }
    }

    /// Sorts and deduplicates.
    fn sort(&mut self) {
        let merged = self.merged;
        self.ids.sort_unstable_by(|a, b| merged.compare(a, b));
        self.ids.dedup();
        self.bytes = measure_ids(&self.ids);
    }
}

/// The approximate memory of `ids`.
fn measure_ids(ids: &[Vec<u8>]) -> usize {
    ids.iter().map(|id| id.len() + ID_BYTES).sum()
}

/// Calls `visit` with every ID of an access path, possibly with duplicates, until it returns false.
/// Checks the deadline periodically.
pub(in crate::query::view) fn visit_ids(
    run: &QueryRun<'_>,
    access: &PlannedAccess,
    visit: &mut impl FnMut(&[u8]) -> Result<bool, QueryError>,
) -> Result<(), QueryError> {
    let mut units = 0;
    let mut visit = |id: &[u8]| {
        units += 1;
        if units % IDS_PER_CHECK == 0 {
            run.check_time()?;
        }
        visit(id)
    };
    match access {
        PlannedAccess::Ids(by_id) => match by_id.points() {
            Some(points) => {
                for id in points {
                    if !visit(id)? {
                        break;
                    }
                }
            }
            None => {
                let mut scanned = DocumentScan::new(run, by_id);
                while let Some(document) = scanned.next()? {
                    if !visit(document.id)? {
                        break;
                    }
                }
            }
        },
        PlannedAccess::Index(IndexScan { index, ranges, .. }) => {
            let walk = IndexWalk::new(
                run.view,
                run.collection.id,
                index,
                run.revision,
                ranges.clone(),
                false,
            );
            let mut walk = walk.single_scan().with_deadline(run.expired);
            while walk.advance()? && visit(&walk.id()?)? {}
        }
        PlannedAccess::Merged(merged) => {
            let mut gathered = GatheredIds::new(run, merged);
            while let Some(id) = gathered.next(1)?.next() {
                if !visit(&id)? {
                    break;
                }
            }
        }
    }
    Ok(())
}
