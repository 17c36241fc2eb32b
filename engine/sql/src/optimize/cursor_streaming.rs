//! Finds the parts of a cursor's query that PostgreSQL *streams*: in each of its plans, they run
//! for a row only when that row is fetched. It can run all other parts at the first fetch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::cursor_plan::list_nested_nodes;
use crate::plan::patterns::is_one;
use crate::plan::{BoundCte, BoundExpr, ExprKind, PlanNode};
use crate::syntax::tree::SetOperator;
use crate::value::SqlType;

/// How many CTEs are inlined into one another. This bounds the depth of the plan.
const INLINED_CTES_MAX: usize = 16;

/// Which streamed expressions are listed.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum StreamScope {
    /// Those that run once for each row that they produce.
    Direct,
    /// Also those of CTEs and of both sides of a nested loop, whose rows can be used several times.
    All,
}

/// The streamed expressions of `plan`, after [`inline_streamed_ctes`].
pub(crate) fn list_streamed_exprs(plan: &PlanNode, scope: StreamScope) -> Vec<&BoundExpr> {
    let mut exprs = Vec::new();
    let mut nodes = vec![plan];
    let mut visited_ctes = BTreeSet::new();
    while let Some(node) = nodes.pop() {
        match node {
            PlanNode::SetOperation { operator: SetOperator::Union, is_all: true, .. }
            | PlanNode::SetOperation { work_buffer: Some(_), .. } => {
                nodes.extend(node.list_inputs())
            }
            // These can hash or sort their whole input first.
            PlanNode::SetOperation { .. }
            | PlanNode::Aggregate { .. }
            | PlanNode::Window { .. }
            | PlanNode::Distinct(..) => {}
            PlanNode::Sort(_) => exprs.extend(node.list_exprs()),
            // So can a join on equal keys. Any other is a nested loop.
            PlanNode::Join(join) => {
                exprs.extend(&join.conditions);
                if scope == StreamScope::All && join.keys[0].is_empty() {
                    nodes.extend(&join.sides);
                } else if join.is_lateral {
                    nodes.push(&join.sides[1]);
                }
            }
            PlanNode::Buffered { cte: Some(cte), .. } if scope == StreamScope::All => {
                nodes.extend(visited_ctes.insert(cte.buffer).then_some(&cte.plan));
            }
            PlanNode::With(_, input) => nodes.push(&**input),
            _ => {
                exprs.extend(node.list_exprs());
                nodes.extend(node.list_inputs());
            }
        }
    }
    exprs
}

/// Whether `expr` has a subquery that locks rows anew for each outer row.
pub(crate) fn has_correlated_locks(expr: &BoundExpr) -> bool {
    expr.any(&mut |kind| match kind {
        ExprKind::Subquery(subquery) if !subquery.0.outer_slots.is_empty() => {
            let nodes = list_nested_nodes(vec![&subquery.0.plan], vec![&subquery.0.output]);
            nodes.into_iter().flat_map(PlanNode::list_exprs).any(BoundExpr::locks_row)
        }
        _ => false,
    })
}

/// Whether PostgreSQL takes some locks of `plan` only as its rows are fetched.
pub(crate) fn has_streamed_locks(plan: &PlanNode) -> bool {
    let streamed = list_streamed_exprs(plan, StreamScope::All);
    streamed.into_iter().any(|it| it.locks_row() || has_correlated_locks(it))
}

/// Whether `plan` and `exprs` can run at a fetch. They must not read temporary tables, or results
/// that a statement computes only once, because neither is kept between fetches.
pub(crate) fn is_self_contained<'p>(plan: &'p PlanNode, mut exprs: Vec<&'p BoundExpr>) -> bool {
    for node in list_nested_nodes(vec![plan], exprs.clone()) {
        let is_temporary = node.as_scan().is_some_and(|scan| scan.table.is_temporary);
        if is_temporary || matches!(node, PlanNode::Buffered { .. }) {
            return false;
        }
        exprs.extend(node.list_exprs());
    }
    let mut runs_once = |kind: &ExprKind| match kind {
        ExprKind::Subquery(it) | ExprKind::Exists(it) => it.0.outer_slots.is_empty(),
        _ => false,
    };
    !exprs.iter().any(|expr| expr.any(&mut runs_once))
}

/// Whether all locks and volatile calls of `plan` precede its first row. That holds if it has only
/// one row, and for a function in `FROM`, whose result PostgreSQL stores first.
pub(crate) fn completes_by_first_row(mut plan: &PlanNode) -> bool {
    let mut has_later_work = false;
    loop {
        match plan {
            PlanNode::Project(input, exprs, _) | PlanNode::Filter(input, exprs) => {
                has_later_work |=
                    exprs.iter().any(|it| it.is_volatile() || has_correlated_locks(it));
                plan = &**input;
            }
            PlanNode::Expand { input, .. } => {
                return !has_later_work && matches!(**input, PlanNode::Unit);
            }
            PlanNode::Limit { limit: Some(limit), ties, .. } => {
                return ties.is_empty() && is_one(limit);
            }
            other => return matches!(other, PlanNode::Unit),
        }
    }
}

/// Replaces the only reader of a CTE by the CTE's plan, if its rows go straight to the result.
pub(crate) fn inline_streamed_ctes(plan: &mut PlanNode) {
    let PlanNode::With(ctes, input) = plan else { return };
    for _ in 0..INLINED_CTES_MAX {
        let Some(inlined) = inline_cte(input, ctes) else { break };
        ctes.remove(inlined);
    }
}

/// Inlines one of `ctes`, and returns its position.
fn inline_cte(mut node: &mut PlanNode, ctes: &[Arc<BoundCte>]) -> Option<usize> {
    let mut is_filtered = false;
    while !matches!(node, PlanNode::Buffered { .. }) {
        node = match node {
            PlanNode::Project(input, ..) | PlanNode::Limit { input, .. } => &mut **input,
            PlanNode::Filter(input, conditions) => {
                is_filtered |= !conditions.is_empty();
                &mut **input
            }
            _ => return None,
        };
    }
    let PlanNode::Buffered { cte: Some(cte), base, .. } = &*node else { return None };
    let position = ctes.iter().position(|it| Arc::ptr_eq(it, cte))?;
    if cte.reader_count.load(Relaxed) != 1 {
        return None;
    }
    let mut input = Box::new(cte.plan.clone());
    if is_filtered {
        // A CTE also runs for the rows that its reader discards, so no work may move out of it.
        input = Box::new(PlanNode::Limit { input, limit: None, offset: None, ties: Vec::new() });
    }
    let copies = cte.slots.iter().map(|slot| BoundExpr::slot(*slot, SqlType::Dynamic)).collect();
    let inlined = PlanNode::Project(input, copies, *base);
    *node = inlined;
    Some(position)
}
