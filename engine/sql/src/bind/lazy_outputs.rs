//! Separates the volatile outputs of a cursor's query from its plan, so that they can be evaluated
//! when their row is fetched. The executor cannot pause, so the rest runs when the cursor opens.

use std::collections::BTreeSet;

use super::walk::can_copy;
use crate::SqlValue;
use crate::plan::{BoundExpr, BoundQuery, ExprKind, PlanNode};

/// The part of a query that runs for each fetched row.
pub(crate) struct LazyOutputs {
    /// The slots that are kept of each row until then.
    pub(crate) saved_slots: Vec<usize>,
    /// The volatile expressions, each with the slot that receives its value.
    pub(crate) assignments: Vec<(usize, BoundExpr)>,
    pub(crate) outputs: Vec<BoundExpr>,
    pub(crate) slot_count: usize,
}

/// Whether an expression needs the snapshot or other state of its statement. A volatile function
/// does not, because it takes its own snapshots.
fn needs_statement(kind: &ExprKind) -> bool {
    match kind {
        ExprKind::Subquery(_) | ExprKind::Exists(_) | ExprKind::Store(_) => true,
        ExprKind::Call(..) => !kind.is_volatile(),
        _ => false,
    }
}

/// Removes the volatile expressions that `plan` evaluates last, once for each returned row.
fn take_volatile_outputs(plan: &mut PlanNode) -> Vec<(usize, BoundExpr)> {
    match plan {
        PlanNode::With(_, input) => take_volatile_outputs(input),
        PlanNode::Limit { input, offset: None, ties, .. } if ties.is_empty() => {
            take_volatile_outputs(input)
        }
        PlanNode::Sort(sort) => sort.deferred.extract_if(.., |it| it.1.is_volatile()).collect(),
        PlanNode::Project(_, outputs, base) => {
            let mut taken = Vec::new();
            for (slot, output) in (*base..).zip(outputs.iter_mut()) {
                if output.is_volatile() && !output.locks_row() {
                    let null = BoundExpr::constant(SqlValue::Null, output.result.clone());
                    taken.push((slot, std::mem::replace(output, null)));
                }
            }
            taken
        }
        _ => Vec::new(),
    }
}

impl BoundQuery {
    /// Returns the plan without its volatile calls, and those calls. Returns `None` unless all of
    /// them can wait, because postponing only some would change their order.
    pub(crate) fn split_lazy_outputs(&self) -> Option<(PlanNode, LazyOutputs)> {
        if !self.is_volatile || self.is_write || !can_copy(vec![&self.plan], Vec::new(), |_| true) {
            return None;
        }
        let mut plan = self.plan.clone();
        let assignments = take_volatile_outputs(&mut plan);
        let is_stable = |node: &PlanNode| node.list_exprs().iter().all(|it| !it.is_volatile());
        if !can_copy(vec![&plan], Vec::new(), is_stable) {
            return None;
        }
        let mut saved_slots = BTreeSet::new();
        for expr in assignments.iter().map(|(_, expr)| expr).chain(&self.outputs) {
            if expr.any(&mut needs_statement) {
                return None;
            }
            expr.reads(|slot| {
                saved_slots.insert(slot);
                false
            });
        }
        let lazy = LazyOutputs {
            saved_slots: saved_slots.into_iter().collect(),
            assignments,
            outputs: self.outputs.clone(),
            slot_count: self.slot_count,
        };
        Some((plan, lazy))
    }
}
