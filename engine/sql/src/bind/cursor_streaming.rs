//! Finds the parts of a cursor's query that PostgreSQL *streams*: in each of its plans, they run
//! for a row only when that row is fetched. It can run all other parts at the first fetch.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::SqlType;
use crate::plan::{BoundCte, BoundExpr, PlanNode};
use crate::syntax::tree::SetOperator;

/// How many CTEs are inlined into one another. This bounds the depth of the plan.
const INLINED_CTES_MAX: usize = 16;

/// The streamed expressions of `plan`, after [`inline_streamed_ctes`].
pub(super) fn list_streamed_exprs(plan: &PlanNode) -> Vec<&BoundExpr> {
    let mut exprs = Vec::new();
    let mut nodes = vec![plan];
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
            // So can a join, except for a side that depends on the other.
            PlanNode::Join(join) => {
                exprs.extend(&join.conditions);
                if join.is_lateral {
                    nodes.push(&join.sides[1]);
                }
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

/// Replaces the only reader of a CTE by the CTE's plan, if its rows go straight to the result.
pub(super) fn inline_streamed_ctes(plan: &mut PlanNode) {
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
