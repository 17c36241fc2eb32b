//! Marks stable subexpressions, whose value is the same for all rows of a statement, so that they
//! are evaluated once. Evaluation is lazy, so a subexpression that no row reaches cannot fail.

use std::sync::Arc;

use crate::base::limits::with_stack;
use crate::plan::{BoundExpr, ByIdentity, ExprKind, PlanNode};
use crate::syntax::keywords::RowOperation;

/// Wraps the largest stable subexpressions of `exprs` in [`ExprKind::Once`].
pub(crate) fn cache_stable_parts(exprs: &mut [BoundExpr]) {
    for expr in exprs {
        if visit_parts(expr) {
            cache_value(expr);
        }
    }
}

/// Returns true if all of `expr` is stable, and otherwise wraps its stable parts.
fn visit_parts(expr: &mut BoundExpr) -> bool {
    let is_stable = match &expr.kind {
        ExprKind::Constant(_) | ExprKind::Once(_) => return true,
        ExprKind::Slot(_) | ExprKind::Subject => false,
        ExprKind::Subquery(subquery) => subquery.0.outer_slots.is_empty(),
        other => !other.is_volatile(),
    };
    let stable: Vec<bool> = with_stack(|| expr.operands.iter_mut().map(visit_parts).collect());
    if is_stable && !stable.contains(&false) {
        return true;
    }
    for (operand, _) in expr.operands.iter_mut().zip(stable).filter(|it| it.1) {
        cache_value(operand);
    }
    false
}

/// Wraps a stable expression, unless it is trivial to evaluate or already cached.
fn cache_value(expr: &mut BoundExpr) {
    match expr.kind {
        ExprKind::Constant(_)
        | ExprKind::Variable(_)
        | ExprKind::Subquery(_)
        | ExprKind::Once(_) => {}
        ExprKind::Field(_) => cache_value(&mut expr.operands[0]),
        _ => {
            // The address of this allocation identifies the cached value.
            let kind = ExprKind::Once(ByIdentity(Arc::new(())));
            let once = BoundExpr::new(kind, Vec::new(), expr.result.clone());
            let value = std::mem::replace(expr, once);
            expr.operands.push(value);
        }
    }
}

pub(super) fn cache_in_filter(plan: &mut PlanNode) {
    if let PlanNode::Filter(_, conditions) = plan {
        cache_stable_parts(conditions);
    }
}

pub(super) fn cache_in_outputs(plan: &mut PlanNode) {
    match plan {
        PlanNode::Project(input, outputs, _)
            if !matches!(**input, PlanNode::Unit | PlanNode::Modify(_)) =>
        {
            cache_stable_parts(outputs);
        }
        PlanNode::Aggregate { keys, calls, .. } => {
            cache_stable_parts(keys);
            for call in calls {
                cache_stable_parts(&mut call.arguments);
                cache_stable_parts(call.filter.as_mut_slice());
            }
        }
        PlanNode::Modify(modify) if modify.operation == RowOperation::Update => {
            for (_, value) in modify.rows.iter_mut().flatten() {
                cache_stable_parts(value.as_mut_slice());
            }
        }
        _ => {}
    }
}
