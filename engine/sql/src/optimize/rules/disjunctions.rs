//! Rewrites of `OR` that expose join keys and filters on single tables.
//!
//! In `(a AND b) OR c`, the *branches* are `a AND b` and `c`, and the *terms* are `a`, `b` and `c`.

use crate::base::limits::with_stack;
use crate::optimize::split_conjunction;
use crate::plan::patterns::is_call_of;
use crate::plan::*;
use crate::value::SqlType;
use crate::value::types::CastContext;

/// The maximum number of terms of the first branch that are searched for in the other branches.
const FACTORED_TERMS_MAX: usize = 32;
/// Built-in functions that are cheap, have no effects and parse none of their input.
const SIMPLE_FUNCTIONS: [&str; 21] = [
    "is null",
    "is not null",
    "~~",
    "~~*",
    "!~~",
    "!~~*",
    "lower",
    "upper",
    "left",
    "length",
    "substr",
    "substring",
    "starts_with",
    "extract",
    "date_part",
    "date_trunc",
    "->",
    "->>",
    "@>",
    "+",
    "-",
];

/// Whether `expr` applies only comparisons and [`SIMPLE_FUNCTIONS`] to the values of a row. It can
/// then be tested on rows that the query, as it is written, would not have tested.
pub(crate) fn is_simple_test(expr: &BoundExpr) -> bool {
    use ExprKind::*;
    let is_simple = match &expr.kind {
        Slot(_) | Subject | Let | Field(_) | Member(_) | Compare(_) | And | Or | Not | Case
        | Coalesce | Array | Exists(_) => true,
        Quantified { test, .. } => !matches!(test, ElementTest::BuiltIn(_)),
        Cast(source, target) => {
            !source.is_untyped()
                && !target.has_object_names()
                && source.casts_to(target, CastContext::Implicit)
        }
        BuiltIn(_) => SIMPLE_FUNCTIONS.iter().any(|name| is_call_of(expr, name)),
        _ => false,
    };
    if is_simple {
        with_stack(|| expr.operands.iter().all(is_simple_test))
    } else {
        // Any other expression qualifies if it has the same value for all rows. A `Subject` stands
        // for a value that an enclosing expression has computed, possibly from the row.
        let reads_row = expr.reads(|_| true);
        !reads_row && !expr.any(&mut |kind| kind.is_volatile() || *kind == Subject)
    }
}

/// The operands of nested `AND`s or `OR`s, in their written order.
fn flatten<'e>(expr: &'e BoundExpr, kind: &ExprKind) -> Vec<&'e BoundExpr> {
    let mut operands = Vec::new();
    let mut pending = vec![expr];
    while let Some(next) = pending.pop() {
        if next.kind == *kind {
            pending.extend(next.operands.iter().rev());
        } else {
            operands.push(next);
        }
    }
    operands
}

/// The terms of each branch of an `OR`.
fn list_branches(condition: &BoundExpr) -> Vec<Vec<&BoundExpr>> {
    flatten(condition, &ExprKind::Or).into_iter().map(|it| flatten(it, &ExprKind::And)).collect()
}

/// The weaker condition that has only those terms of an `OR` that pass `is_kept`: `(a AND x) OR b`
/// implies `a OR b`. Returns `None` if a branch keeps no term, which makes the result true.
pub(crate) fn restrict_disjunction(
    condition: &BoundExpr,
    is_kept: impl Fn(&BoundExpr) -> bool,
) -> Option<BoundExpr> {
    let mut branches = Vec::new();
    for terms in list_branches(condition) {
        let mut terms: Vec<_> = terms.into_iter().filter(|it| is_kept(it)).cloned().collect();
        branches.push(if terms.len() > 1 {
            BoundExpr::new(ExprKind::And, terms, SqlType::Bool)
        } else {
            terms.pop()?
        });
    }
    Some(BoundExpr::new(ExprKind::Or, branches, SqlType::Bool))
}

/// Whether two terms are the same, counting `x = y` and `y = x` as such.
fn is_same_term(a: &BoundExpr, b: &BoundExpr) -> bool {
    let is_equality = a.kind == ExprKind::Compare(ValueComparison::EQUAL);
    a == b || is_equality && a.kind == b.kind && a.operands.iter().eq(b.operands.iter().rev())
}

/// The terms that occur in every branch of `condition`, if it is an `OR`.
fn list_common_terms(condition: &BoundExpr) -> Vec<BoundExpr> {
    if condition.kind != ExprKind::Or || condition.is_volatile() {
        return Vec::new();
    }
    let branches = list_branches(condition);
    let Some((first, others)) = branches.split_first() else { return Vec::new() };
    let is_common = |term: &&BoundExpr| {
        others.iter().all(|terms| terms.iter().any(|other| is_same_term(term, other)))
            && is_simple_test(term)
    };
    first.iter().copied().take(FACTORED_TERMS_MAX).filter(is_common).cloned().collect()
}

/// Splits `conditions` at `AND`, and turns `(a AND b) OR (a AND c)` into `a` and `b OR c`.
pub(crate) fn factor_conditions(conditions: Vec<BoundExpr>) -> Vec<BoundExpr> {
    let mut factored = Vec::new();
    for condition in split_conjunction(conditions) {
        let common = list_common_terms(&condition);
        if common.is_empty() {
            factored.push(condition);
            continue;
        }
        let rest = restrict_disjunction(&condition, |term| {
            !common.iter().any(|it| is_same_term(it, term))
        });
        factored.extend(common);
        factored.extend(rest);
    }
    factored
}

/// Factors the terms that all branches of an `OR` share out of a filter's conditions.
pub(super) fn factor_filter(plan: &mut PlanNode) {
    if let PlanNode::Filter(_, conditions) = plan {
        *conditions = factor_conditions(std::mem::take(conditions));
    }
}
