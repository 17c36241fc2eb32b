//! Postpones the evaluation of output columns until after a sort, so that they are computed in the
//! order of the result, and only for the rows that are returned.

use crate::plan::{BoundExpr, ExprKind, PlanNode, SortPlan};
use crate::value::{SqlType, SqlValue};

/// Postpones the volatile outputs of a sort, so that they are evaluated in the order of the result.
pub(super) fn defer_volatile(plan: &mut PlanNode) {
    if let PlanNode::Sort(sort) = plan {
        sort.defer_outputs(ExprKind::is_volatile);
    }
}

/// Postpones the outputs with subqueries or user-defined calls if the sort is under a `LIMIT`, so
/// that they are not computed for the discarded rows.
pub(super) fn defer_costly(plan: &mut PlanNode) {
    if let PlanNode::Limit { input, limit: Some(_), .. } = plan
        && let PlanNode::Sort(sort) = &mut **input
    {
        sort.defer_outputs(|kind| {
            matches!(kind, ExprKind::Subquery(_) | ExprKind::Exists(_) | ExprKind::Call(..))
        });
    }
}

impl SortPlan {
    /// Postpones the outputs that are not sort keys and have a part that passes `test`. They are
    /// then evaluated in the sort's order, and only for the rows that it returns.
    fn defer_outputs(&mut self, mut test: impl FnMut(&ExprKind) -> bool) {
        let PlanNode::Project(_, outputs, base) = &mut self.input else { return };
        if *base != self.slots.start {
            return;
        }
        for (at, output) in outputs.iter_mut().enumerate() {
            if output.any(&mut test) && self.keys.iter().all(|key| key.0 != at) {
                // The sort must keep the values that the postponed expression reads.
                output.reads(|slot| {
                    self.carried.push(slot);
                    false
                });
                let null = BoundExpr::constant(SqlValue::Null, SqlType::Unknown);
                self.deferred.push((*base + at, std::mem::replace(output, null)));
            }
        }
        self.deferred.sort_by_key(|(slot, _)| *slot);
        self.carried.sort_unstable();
        self.carried.dedup();
    }
}
