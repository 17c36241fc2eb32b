//! Derives conditions on the left side of a left join from the `OR` conditions above the join, so
//! that pushdown can filter that side before it is joined.

use crate::optimize::reads_any;
use crate::optimize::rules::disjunctions::restrict_disjunction;
use crate::plan::{BoundExpr, ExprKind, PlanNode};
use crate::syntax::tree::JoinKind;

pub(super) fn add_implied_conditions(plan: &PlanNode, conditions: &mut Vec<BoundExpr>) {
    if let PlanNode::Join(join) = plan
        && join.kind == JoinKind::Left
    {
        let implied: Vec<_> =
            conditions.iter().filter_map(|it| restrict_left_side(it, &join.slots[1])).collect();
        conditions.splice(0..0, implied);
    }
}

/// Derives a condition on the left side of a join from an `OR` over both sides, as PostgreSQL does:
/// `(l.a AND r.b) OR l.c` implies `l.a OR l.c`. `right` lists the slots of the right side.
fn restrict_left_side(condition: &BoundExpr, right: &[usize]) -> Option<BoundExpr> {
    (condition.kind == ExprKind::Or && reads_any(condition, right)).then_some(())?;
    // Leave out volatile calls and correlated subqueries: the original condition is still tested,
    // so they would run twice for each row.
    let is_costly = |kind: &ExprKind| {
        kind.is_volatile() || matches!(kind, ExprKind::Subquery(it) if !it.0.outer_slots.is_empty())
    };
    restrict_disjunction(condition, |term| !reads_any(term, right) && !term.any(&mut &is_costly))
}
