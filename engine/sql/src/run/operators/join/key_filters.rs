//! Runtime filters for hash joins. Once a join has rejected most of its left (probe) rows, it
//! passes the keys of its buffered right side to the scan that produces the left rows. The scan
//! then skips rows that cannot match, which also saves the work of all joins in between.

use std::ptr::from_ref;
use std::sync::Arc;

use super::JoinRun;
use crate::plan::host::KeyFilter;
use crate::plan::{JoinPlan, PlanNode, ScanPlan};
use crate::run::QueryFrame;
use crate::syntax::tree::JoinKind;

/// The number of left rows after which a join first checks its selectivity.
pub(super) const UNFILTERED_ROWS: u64 = 256;

/// A key filter, with the join that built it and the scan that applies it. Both are identified by
/// the memory addresses of their plan nodes.
struct PassedFilter {
    join: usize,
    scan: usize,
    filter: Arc<KeyFilter>,
}

/// The filters of a statement's running joins.
#[derive(Default)]
pub(in crate::run) struct PassedFilters(Vec<PassedFilter>);

impl PassedFilters {
    pub(in crate::run) fn list_for(&self, scan: &ScanPlan) -> Vec<Arc<KeyFilter>> {
        let passed = self.0.iter().filter(|it| it.scan == from_ref(scan).addr());
        passed.map(|it| it.filter.clone()).collect()
    }

    /// Removes the filters of `join`. Call this after each execution of the join, even a failed
    /// one, because the next execution can have other keys.
    pub(super) fn withdraw(&mut self, join: &JoinPlan) {
        self.0.retain(|it| it.join != from_ref(join).addr());
    }
}

/// Returns the leftmost scan of `plan`, if it is safe to filter: skipping one of its rows must
/// remove only the result rows that contain it, and change no others.
fn find_driving_scan(mut plan: &PlanNode) -> Option<&ScanPlan> {
    loop {
        match plan {
            PlanNode::Scan(scan) if scan.search.is_none() => return Some(&**scan),
            PlanNode::Filter(input, _) => plan = input,
            PlanNode::Join(join) if join.kind != JoinKind::Full => plan = &join.sides[0],
            _ => return None,
        }
    }
}

impl JoinRun<'_> {
    /// Whether a left row is returned only if its key is in the buffer. That is true for an inner
    /// join whose whole right side is in memory.
    fn requires_buffered_key(&self) -> bool {
        self.buffer.is_complete && self.stored.is_none() && self.join.kind == JoinKind::Inner
    }

    /// Whether the join is known to return nothing, so that the left side can stop.
    pub(super) fn has_empty_result(&self) -> bool {
        self.requires_buffered_key()
            && self.buffer.keys.count() == 0
            && self.work.rows_returned == 0
    }

    /// Passes a filter for each key column to the left side's scan, once the join returns at most
    /// half as many rows as it reads. Until then, it checks again every `UNFILTERED_ROWS` rows.
    pub(super) fn pass_key_filters(&mut self, frame: &mut QueryFrame<'_>) {
        if self.filter_after.is_none_or(|rows| self.work.rows_read < rows) {
            return;
        }
        if !self.requires_buffered_key() || self.work.rows_returned > self.work.rows_read / 2 {
            self.filter_after = Some(self.work.rows_read + UNFILTERED_ROWS);
            return;
        }
        self.filter_after = None;
        let Some(scan) = find_driving_scan(&self.join.sides[0]) else { return };
        let slots = scan.base..scan.base + scan.table.definition.columns.len();
        let keys = &self.buffer.keys;
        for (position, key) in self.join.keys[0].iter().enumerate() {
            let values = (0..keys.count()).map(|number| &keys.get(number)[position]);
            if let Some(slot) = key.as_slot()
                && slots.contains(&slot)
                && let Some(filter) = KeyFilter::build(slot - scan.base, values)
            {
                frame.key_filters.0.push(PassedFilter {
                    join: from_ref(self.join).addr(),
                    scan: from_ref(scan).addr(),
                    filter: Arc::new(filter),
                });
            }
        }
    }
}
