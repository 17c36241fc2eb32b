//! Finds the functions on which a statement needs `EXECUTE` even if no row reaches their calls.
//!
//! PostgreSQL checks every call that is left after planning. A call that its planner could remove
//! is not listed here, and is checked only when it runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::inspection::IDENTITY_FUNCTIONS;
use crate::base::limits::with_stack;
use crate::catalog::SqlFunction;
use crate::plan::patterns::is_call_of;
use crate::plan::*;

/// Collects the calls that would survive PostgreSQL's constant folding.
#[derive(Default)]
struct CallSearch {
    functions: Vec<Arc<SqlFunction>>,
    /// The buffers of the subqueries that have been visited.
    subqueries: BTreeSet<usize>,
    /// Whether PostgreSQL's planner may treat variables as constants. It does in a query, but not
    /// in a simple PL/pgSQL expression, which has no table or subquery.
    knows_variables: bool,
    /// Whether a constant condition can remove a part of the plan.
    has_constant_filter: bool,
}

/// Lists the user-defined functions whose privileges are checked before the statement runs.
pub(in crate::bind) fn list_required_calls(
    plan: &PlanNode,
    outputs: &[BoundExpr],
) -> Vec<Arc<SqlFunction>> {
    let has_subquery = |it: &BoundExpr| it.any(&mut |kind| matches!(kind, ExprKind::Subquery(_)));
    let knows_variables = !matches!(plan, PlanNode::Unit) || outputs.iter().any(has_subquery);
    let mut search = CallSearch { knows_variables, ..CallSearch::default() };
    outputs.iter().for_each(|output| search.add_expr(output));
    search.add_outputs(plan);
    search.add_plan(plan);
    // A filter such as `WHERE false` could remove any call, so none is certain to remain.
    if search.has_constant_filter { Vec::new() } else { search.functions }
}

/// Whether `expr` is a call that returns something about the caller or the transaction.
fn reads_session(expr: &BoundExpr) -> bool {
    is_call_of(expr, "now") || IDENTITY_FUNCTIONS.iter().any(|name| is_call_of(expr, name))
}

impl CallSearch {
    /// Whether planning can replace `expr` by its value.
    fn can_fold(&self, expr: &BoundExpr) -> bool {
        let mut operands = expr.operands.iter();
        with_stack(|| match expr.kind {
            ExprKind::Slot(_) | ExprKind::Subquery(_) | ExprKind::Call(..) => false,
            ExprKind::BuiltIn(function) if function.is_volatile || reads_session(expr) => false,
            ExprKind::Variable(_) => self.knows_variables,
            // One constant operand can decide these, as in `true OR x`.
            ExprKind::And | ExprKind::Or | ExprKind::Case | ExprKind::Coalesce => {
                operands.any(|it| self.can_fold(it))
            }
            _ => operands.all(|it| self.can_fold(it)),
        })
    }

    /// Adds the calls in `expr`, except those that folding could remove, as in `false AND f()`.
    fn add_expr(&mut self, expr: &BoundExpr) {
        match &expr.kind {
            ExprKind::And | ExprKind::Or | ExprKind::Coalesce if self.can_fold(expr) => return,
            // The operands are pairs of a test and a result. A constant test can remove arms.
            ExprKind::Case
                if expr
                    .operands
                    .chunks(2)
                    .any(|arm| matches!(arm, [test, _] if self.can_fold(test))) =>
            {
                return;
            }
            // A constant argument could be null, which folds a call of a strict function to null.
            ExprKind::Call(function, _)
                if function.0.is_strict() && expr.operands.iter().any(|it| self.can_fold(it)) =>
            {
                return;
            }
            ExprKind::Call(function, _)
                if !self.functions.iter().any(|it| Arc::ptr_eq(it, &function.0)) =>
            {
                self.functions.push(function.0.clone())
            }
            ExprKind::Subquery(subquery) if self.subqueries.insert(subquery.0.buffer) => {
                self.add_plan(&subquery.0.plan)
            }
            _ => {}
        }
        with_stack(|| expr.operands.iter().for_each(|operand| self.add_expr(operand)));
    }

    /// Adds the calls in the outermost select list. Inner lists are skipped, because PostgreSQL
    /// removes the unused columns of subqueries and views.
    fn add_outputs(&mut self, plan: &PlanNode) {
        match plan {
            PlanNode::Project(_, outputs, _) => outputs.iter().for_each(|it| self.add_expr(it)),
            PlanNode::Limit { input, .. } | PlanNode::With(_, input) => self.add_outputs(input),
            PlanNode::Sort(sort) => self.add_outputs(&sort.input),
            _ => {}
        }
    }

    /// Adds the calls in the filters and writes of `plan`.
    fn add_plan(&mut self, plan: &PlanNode) {
        if let PlanNode::Filter(_, conditions) = plan {
            self.has_constant_filter |= conditions.iter().any(|it| self.can_fold(it));
        }
        if matches!(plan, PlanNode::Filter(..) | PlanNode::Modify(_)) {
            plan.list_exprs().into_iter().for_each(|expr| self.add_expr(expr));
        }
        let inputs = match plan {
            // An unused CTE or outer join is removed.
            PlanNode::With(_, input) => vec![&**input],
            PlanNode::Join(join) if join.kind == crate::syntax::tree::JoinKind::Left => {
                vec![&join.sides[0]]
            }
            _ => plan.list_inputs(),
        };
        with_stack(|| inputs.into_iter().for_each(|input| self.add_plan(input)));
    }
}
