//! Plans `EXISTS` and `IN` subqueries as semi-joins.
//!
//! An eligible subquery gets two plans: one loads all its keys once, and the other, the probe,
//! looks up a single key for each outer row. `run::operators::semi_join` chooses between them at
//! run time.

use std::sync::Arc;

use super::decorrelation::find_inner_key;
use crate::base::SqlResult;
use crate::catalog::TableField;
use crate::optimize::pushdown::estimate_access_class;
use crate::optimize::{SlotAllocator, optimize, reads_any, split_conjunction};
use crate::plan::walk::can_copy;
use crate::plan::*;
use crate::syntax::keywords::IndexKind;
use crate::syntax::tree::SubqueryKind;
use crate::value::SqlType;

/// Splits a subquery into its `FROM`, `WHERE` and select list. Returns `None` unless it is small
/// enough to copy, is not volatile, only joins and filters tables, and has an uncorrelated `FROM`.
fn split_select(subquery: &BoundSubquery) -> Option<(&PlanNode, &[BoundExpr], &[BoundExpr])> {
    let PlanNode::Project(input, outputs, _) = &subquery.plan else { return None };
    let PlanNode::Filter(from, conditions) = &**input else { return None };
    let exprs: Vec<_> = conditions.iter().chain(outputs).collect();
    let is_plain = |it: &PlanNode| {
        matches!(it, PlanNode::Scan(_) | PlanNode::Join(_)) && !it.reads_any(&subquery.outer_slots)
    };
    let is_volatile = subquery.is_volatile || exprs.iter().any(|it| it.is_volatile());
    (!is_volatile && can_copy(vec![&**from], exprs, is_plain)).then_some((
        &**from,
        &conditions[..],
        &outputs[..],
    ))
}

/// Splits `EXISTS (... WHERE inner = outer AND rest)` into (a plan filtered by `rest`, `inner`,
/// `outer`). Returns `None` unless that equality is the only correlation.
pub(crate) fn split_exists(subquery: &BoundSubquery) -> Option<(PlanNode, BoundExpr, BoundExpr)> {
    if subquery.kind != SubqueryKind::Exists {
        return None;
    }
    let ((from, conditions, _), outer) = (split_select(subquery)?, &subquery.outer_slots);
    let (correlated, uncorrelated): (Vec<_>, Vec<_>) =
        split_conjunction(conditions.to_vec()).into_iter().partition(|it| reads_any(it, outer));
    let [equality] = &correlated[..] else { return None };
    let inner = find_inner_key(equality, outer)?;
    let operands = &equality.operands;
    let rows = PlanNode::Filter(Box::new(from.clone()), uncorrelated);
    Some((rows, operands[inner].clone(), operands[1 - inner].clone()))
}

/// The probe's condition: `key` equals the outer row's value, which the executor puts in `slot`.
fn compare_with_slot(key: &BoundExpr, slot: usize) -> BoundExpr {
    let operands = vec![key.clone(), BoundExpr::slot(slot, key.result.clone())];
    BoundExpr::new(ExprKind::Compare(ValueComparison::EQUAL), operands, SqlType::Bool)
}

/// Returns the expression for an `EXISTS` that [`split_exists`] has split.
pub(crate) fn plan_exists(
    subquery: BoundSubquery,
    (rows, inner, outer): (PlanNode, BoundExpr, BoundExpr),
    result: SqlType,
    allocator: &mut dyn SlotAllocator,
) -> SqlResult<BoundExpr> {
    let slot = allocator.add_slots(1)?;
    let plan = optimize(rows.clone(), vec![compare_with_slot(&inner, slot)]);
    let keys = BoundSubquery {
        kind: SubqueryKind::Rows,
        plan: optimize(rows, Vec::new()),
        output: inner,
        outer_slots: Vec::new(),
        probe: Some(ProbePlan { plan, slot, is_exists: true }),
        ..subquery
    };
    let kind = ExprKind::Exists(ByIdentity(Arc::new(keys)));
    Ok(BoundExpr::new(kind, vec![outer], result))
}

/// Plans a probe for `IN (subquery)`, if the subquery selects an indexed column. The column
/// must be `NOT NULL`: if it held a null, `IN` would return null instead of false for an absent
/// key.
pub(crate) fn plan_probe(
    subquery: &BoundSubquery,
    allocator: &mut dyn SlotAllocator,
) -> SqlResult<Option<ProbePlan>> {
    let Some((from @ PlanNode::Scan(scan), conditions, [key])) = split_select(subquery) else {
        return Ok(None);
    };
    let Some(TableField::Column(at)) = scan.find_field(key) else { return Ok(None) };
    // Treat a primary key as `NOT NULL`. A key that the host generates is declared nullable,
    // but every stored row has one.
    let mut primary =
        scan.table.definition.indexes.iter().filter(|it| it.kind == IndexKind::Primary);
    let is_key = primary.any(|index| index.fields.contains(&TableField::Column(at)));
    // The subquery must be uncorrelated, and must return the column itself, never a null.
    if !subquery.outer_slots.is_empty()
        || subquery.output.as_slot().is_none()
        || !(is_key || scan.table.definition.columns[at].is_not_null)
    {
        return Ok(None);
    }
    let slot = allocator.add_slots(1)?;
    let rows = PlanNode::Filter(Box::new(from.clone()), conditions.to_vec());
    let test = compare_with_slot(key, slot);
    // Use a probe only if testing the key gives a cheaper (lower rated) access path.
    if estimate_access_class(&rows, &[&test], true) >= estimate_access_class(&rows, &[], true) {
        return Ok(None);
    }
    Ok(Some(ProbePlan { plan: optimize(rows, vec![test]), slot, is_exists: false }))
}
