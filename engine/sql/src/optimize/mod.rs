//! The optimizer, which rewrites the plans that the binder passes to it.
//!
//! [`optimize`] walks a plan from the top. At each node it applies a first list of [`rules`], then
//! [`pushdown`], which descends to the node's inputs and orders [`joins`], and then a second list
//! of rules. The rules use no statistics, so a plan depends only on the catalog. [`join_costs`] is
//! for the join orders that are chosen at run time.

pub(crate) mod barrier;
pub(crate) mod cursor_plan;
pub(crate) mod cursor_streaming;
pub(crate) mod join_costs;
pub(crate) mod join_graph;
pub(crate) mod joins;
mod pushdown;
pub(crate) mod rules;

use std::sync::Arc;

use crate::base::SqlResult;
use crate::base::limits::with_stack;
use crate::plan::*;
use crate::value::SqlType;

pub(super) fn split_conjunction(conditions: Vec<BoundExpr>) -> Vec<BoundExpr> {
    let split = |it: BoundExpr| {
        if it.kind == ExprKind::And { split_conjunction(it.operands) } else { vec![it] }
    };
    conditions.into_iter().flat_map(split).collect()
}

pub(super) fn filter(plan: PlanNode, conditions: Vec<BoundExpr>) -> PlanNode {
    if conditions.is_empty() { plan } else { PlanNode::Filter(Box::new(plan), conditions) }
}

pub(super) fn reads_any(expr: &BoundExpr, slots: &[usize]) -> bool {
    expr.reads(|slot| slots.contains(&slot))
}

/// Rewrites `expr` to read the input of a projection, which writes `outputs` to the slots (row
/// value positions) from `base` on. Returns `None` if `expr` reads a computed output.
pub(super) fn substitute(
    expr: &BoundExpr,
    outputs: &[BoundExpr],
    base: usize,
) -> Option<BoundExpr> {
    let find = |slot: usize| outputs.get(slot.checked_sub(base)?);
    let kind = match &expr.kind {
        ExprKind::Slot(slot) => {
            ExprKind::Slot(find(*slot).map_or(Some(*slot), BoundExpr::as_slot)?)
        }
        ExprKind::Subquery(_) if expr.reads(|slot| find(slot).is_some()) => return None,
        other => other.clone(),
    };
    let operands = with_stack(|| {
        expr.operands.iter().map(|it| substitute(it, outputs, base)).collect::<Option<_>>()
    })?;
    Some(BoundExpr::new(kind, operands, expr.result.clone()))
}

/// Returns a plan for the rows of `plan` that meet `conditions`. Each node takes the conditions
/// that it can push down, and the rest become a filter above it.
pub(crate) fn optimize(mut plan: PlanNode, mut conditions: Vec<BoundExpr>) -> PlanNode {
    with_stack(|| {
        for rule in rules::BEFORE_PUSHDOWN {
            rule(&mut plan, &mut conditions);
        }
        // Pushdown replaces a filter or a join with nodes that are already optimized, so the second
        // list of rules must not run on the result again.
        let is_replaced = matches!(plan, PlanNode::Filter(..) | PlanNode::Join(_));
        let mut plan = pushdown::push_into_inputs(plan, &mut conditions);
        if !is_replaced {
            for rule in rules::AFTER_PUSHDOWN {
                rule(&mut plan);
            }
        }
        filter(plan, conditions)
    })
}

/// Provides the slots and buffers for the nodes that a rule adds to a statement.
pub(crate) trait SlotAllocator {
    /// Returns the first of `count` new slots.
    fn add_slots(&mut self, count: usize) -> SqlResult<usize>;

    /// Returns the index of a new row buffer.
    fn add_buffer(&mut self) -> usize;
}

/// Optimizes a subquery, and returns the expression for its value.
pub(crate) fn optimize_subquery(
    mut subquery: BoundSubquery,
    result: SqlType,
    allocator: &mut dyn SlotAllocator,
) -> SqlResult<BoundExpr> {
    if let Some(split) = rules::semi_join::split_exists(&subquery) {
        return rules::semi_join::plan_exists(subquery, split, result, allocator);
    }
    subquery.reuse = rules::decorrelation::plan_reuse(&subquery, allocator)?;
    subquery.plan = optimize(subquery.plan, Vec::new());
    Ok(BoundExpr::new(ExprKind::Subquery(ByIdentity(Arc::new(subquery))), Vec::new(), result))
}
