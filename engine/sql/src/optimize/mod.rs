//! The rule-based optimizer, whose main job is predicate pushdown.
//!
//! [`optimize`] walks a plan from the top, and moves each condition as close to a scan as it can
//! without changing the result. On the way, it orders joins and asks scans for sort orders.
//! [`estimate_access_class`] predicts the resulting index use without rewriting the plan. The rules
//! use no statistics, so a plan depends only on the catalog.

pub(crate) mod barrier;
pub(crate) mod cursor_plan;
pub(crate) mod cursor_streaming;
pub(crate) mod join_costs;
pub(crate) mod join_graph;
pub(crate) mod joins;
pub(crate) mod rules;

use crate::base::limits::{PLAN_NODES_MAX, with_stack};
use crate::plan::walk::count_copied_nodes;
use crate::plan::*;
use crate::syntax::tree::JoinKind;
use joins::optimize_join;
use rules::disjunctions::{factor_conditions, restrict_disjunction};
use rules::sort_order::rewrite_min_max;
use rules::stable_parts::cache_stable_parts;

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

/// Predicts how `plan` would be read if `conditions` were pushed into it. If `with_filters` is set,
/// the filters already in the plan count too.
pub(super) fn estimate_access_class(
    plan: &PlanNode,
    conditions: &[&BoundExpr],
    with_filters: bool,
) -> AccessClass {
    let rate_passing = |input: &PlanNode, passes: &dyn Fn(&BoundExpr) -> bool| {
        let passing: Vec<_> = conditions.iter().copied().filter(|it| passes(it)).collect();
        estimate_access_class(input, &passing, with_filters)
    };
    let rate_rewritten = |input: &PlanNode, rewrite: &dyn Fn(&BoundExpr) -> Option<BoundExpr>| {
        let rewritten: Vec<_> = conditions.iter().copied().filter_map(rewrite).collect();
        estimate_access_class(input, &rewritten.iter().collect::<Vec<_>>(), with_filters)
    };
    with_stack(|| match plan {
        PlanNode::Scan(scan) => scan.rate_access(&scan.narrow_by(conditions.iter().copied())),
        PlanNode::Filter(input, node_conditions) => {
            let mut all = conditions.to_vec();
            let mut rest: Vec<_> = node_conditions.iter().filter(|_| with_filters).collect();
            while let Some(condition) = rest.pop() {
                if condition.kind == ExprKind::And {
                    rest.extend(&condition.operands);
                } else {
                    all.push(condition);
                }
            }
            estimate_access_class(input, &all, with_filters)
        }
        PlanNode::Project(input, outputs, base) => {
            // A lookup would compute volatile outputs again for each row that it is joined to.
            let is_stable = !outputs.iter().any(BoundExpr::is_volatile);
            rate_rewritten(input, &|it| {
                if is_stable { substitute(it, outputs, *base) } else { None }
            })
        }
        PlanNode::Aggregate { keys, sets, .. } if keys.is_empty() || !sets.is_empty() => {
            AccessClass::Computed
        }
        PlanNode::Aggregate { input, keys, calls, .. } => {
            rate_passing(input, &|it| can_push_below_aggregate(it, keys, calls))
        }
        PlanNode::Window { input, calls, carried } => {
            rate_passing(input, &|it| can_push_below_windows(it, calls, carried))
        }
        PlanNode::Distinct(input, keys) => {
            rate_passing(input, &|it| can_push_below_distinct(it, input, keys))
        }
        PlanNode::Sort(sort) => estimate_access_class(&sort.input, conditions, with_filters),
        PlanNode::Barrier(barrier) => {
            rate_rewritten(&barrier.input, &|it| barrier.make_leakproof(it, &mut Vec::new()))
        }
        PlanNode::SetOperation { sides, work_buffer: None, .. } => {
            let [a, b] = [0, 1]
                .map(|side: usize| estimate_access_class(&sides[side], conditions, with_filters));
            if a.uses_index() == b.uses_index() { a.max(b) } else { AccessClass::Full }
        }
        PlanNode::Join(join) if join.kind != JoinKind::Full => {
            // The sides that can be read first: either side of a plain inner join, else the left.
            let starts = if join.kind == JoinKind::Inner && !join.is_lateral { 0..2 } else { 0..1 };
            let rate = |side: usize| {
                rate_passing(&join.sides[side], &|it| !reads_any(it, &join.slots[1 - side]))
            };
            // A join is never rated unique, because one row of a side can have many matches.
            if starts.map(rate).any(AccessClass::uses_index) {
                AccessClass::INDEXED
            } else {
                AccessClass::Full
            }
        }
        PlanNode::Join(_) | PlanNode::With(..) => AccessClass::Full,
        _ => AccessClass::Computed,
    })
}

/// Whether `condition` is the same for all rows of a group. The binder has checked that everything
/// above an aggregation reads its input only through values that the keys determine.
fn can_push_below_aggregate(
    condition: &BoundExpr,
    keys: &[BoundExpr],
    calls: &[AggregateCall],
) -> bool {
    !keys.is_empty() && !condition.reads(|slot| calls.iter().any(|call| call.slot == slot))
}

/// Whether `condition` keeps or removes whole partitions of every window. `carried` lists the input
/// slots that pass through the window node.
fn can_push_below_windows(
    condition: &BoundExpr,
    calls: &[AggregateCall],
    carried: &[usize],
) -> bool {
    let varies = |slot: usize, call: &AggregateCall| {
        let partition = &call.order[..call.window.map_or(0, |(width, _)| width)];
        call.slot == slot
            || carried.contains(&slot) && partition.iter().all(|key| key.as_slot() != Some(slot))
    };
    !condition.reads(|slot| calls.iter().any(|call| varies(slot, call)))
}

/// Whether `condition` is the same for all rows of `input` that have equal `keys`.
fn can_push_below_distinct(condition: &BoundExpr, input: &PlanNode, keys: &[usize]) -> bool {
    let columns = match input {
        PlanNode::Sort(sort) if sort.carried.is_empty() => sort.slots.clone(),
        PlanNode::Project(_, outputs, base) => *base..*base + outputs.len(),
        _ => return false,
    };
    !condition.reads(|slot| columns.contains(&slot) && !keys.contains(&slot))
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

/// Removes and returns the conditions that are small enough to be copied into every branch of a set
/// operation with these `sides`.
fn take_copyable(conditions: &mut Vec<BoundExpr>, sides: &[PlanNode]) -> Vec<BoundExpr> {
    let mut branches = sides.len();
    let mut plans: Vec<_> = sides.iter().collect();
    while let Some(plan) = plans.pop() {
        branches += usize::from(matches!(plan, PlanNode::SetOperation { .. }));
        plans.extend(plan.list_inputs());
    }
    // Any condition fits into two branches.
    let mut nodes_left = 2 * PLAN_NODES_MAX / branches;
    let copyable = conditions.extract_if(.., |condition| {
        let nodes = count_copied_nodes(Vec::new(), vec![&*condition], nodes_left, |_| true);
        nodes_left -= nodes.unwrap_or(0);
        nodes.is_some()
    });
    copyable.collect()
}

/// Returns a plan for the rows of `plan` that meet `conditions`. Each node takes the conditions
/// that it can push down, and the rest become a filter above it.
pub(super) fn optimize(plan: PlanNode, mut conditions: Vec<BoundExpr>) -> PlanNode {
    let descend = |input: Box<PlanNode>, conditions| Box::new(optimize(*input, conditions));
    with_stack(|| {
        let plan = match plan {
            PlanNode::Filter(input, node_conditions) => {
                let mut node_conditions = factor_conditions(node_conditions);
                cache_stable_parts(&mut node_conditions);
                let (volatile, mut stable): (Vec<_>, Vec<_>) =
                    node_conditions.into_iter().partition(BoundExpr::is_volatile);
                stable.append(&mut conditions);
                filter(optimize(*input, stable), volatile)
            }
            PlanNode::Join(join) => {
                let above = conditions.iter().filter(|_| join.kind == JoinKind::Left);
                let mut all: Vec<_> =
                    above.filter_map(|it| restrict_left_side(it, &join.slots[1])).collect();
                all.append(&mut conditions);
                optimize_join(*join, all)
            }
            PlanNode::Scan(mut scan) => {
                scan.conditions = scan.narrow_by(&conditions);
                scan.search = conditions.iter().find_map(|it| scan.find_text_search(it));
                PlanNode::Scan(scan)
            }
            PlanNode::Project(input, mut outputs, base) => {
                let mut pushed = Vec::new();
                conditions.retain(|it| {
                    substitute(it, &outputs, base).map(|it| pushed.push(it)).is_none()
                });
                let input = descend(input, pushed);
                if !matches!(*input, PlanNode::Unit | PlanNode::Modify(_)) {
                    cache_stable_parts(&mut outputs);
                }
                PlanNode::Project(input, outputs, base)
            }
            PlanNode::Aggregate { input, mut keys, sets, mut calls, carried } => {
                let pushed = conditions
                    .extract_if(.., |it| {
                        sets.is_empty() && can_push_below_aggregate(it, &keys, &calls)
                    })
                    .collect();
                let mut input = optimize(*input, pushed);
                if keys.is_empty() {
                    // Rewrite a lone `min` or `max` as `ORDER BY ... LIMIT 1`.
                    input = rewrite_min_max(input, &calls);
                }
                cache_stable_parts(&mut keys);
                for call in &mut calls {
                    cache_stable_parts(&mut call.arguments);
                    cache_stable_parts(call.filter.as_mut_slice());
                }
                PlanNode::Aggregate { input: Box::new(input), keys, sets, calls, carried }
            }
            PlanNode::Sort(mut sort) => {
                sort.defer_outputs(ExprKind::is_volatile);
                let deferred: Vec<_> = sort.deferred.iter().map(|(slot, _)| *slot).collect();
                let pushed = conditions.extract_if(.., |it| !reads_any(it, &deferred)).collect();
                sort.input = optimize(sort.input, pushed);
                // Assume that there is no limit. A `Limit` node above repeats the request with
                // `true`.
                sort.request_order(false);
                PlanNode::Sort(sort)
            }
            // Only leakproof conditions may enter a view that reads with its owner's rights.
            PlanNode::Barrier(mut barrier) => {
                let (mut pushed, mut operands) = (Vec::new(), Vec::new());
                conditions.retain(|it| {
                    barrier.make_leakproof(it, &mut operands).map(|it| pushed.push(it)).is_none()
                });
                barrier.input = optimize(barrier.input, pushed);
                barrier.operands = operands;
                PlanNode::Barrier(barrier)
            }
            PlanNode::With(ctes, input) => {
                PlanNode::With(ctes, descend(input, std::mem::take(&mut conditions)))
            }
            PlanNode::Expand { input, calls, ordinal_slot } => {
                PlanNode::Expand { input: descend(input, Vec::new()), calls, ordinal_slot }
            }
            PlanNode::Window { input, calls, carried } => {
                let pushed = conditions
                    .extract_if(.., |it| can_push_below_windows(it, &calls, &carried))
                    .collect();
                PlanNode::Window { input: descend(input, pushed), calls, carried }
            }
            PlanNode::Distinct(input, slots) => {
                let pushed = conditions
                    .extract_if(.., |it| can_push_below_distinct(it, &input, &slots))
                    .collect();
                PlanNode::Distinct(descend(input, pushed), slots)
            }
            PlanNode::Limit { input, limit, offset, ties } => {
                let mut input = descend(input, Vec::new());
                if let (PlanNode::Sort(sort), Some(_)) = (&mut *input, &limit) {
                    sort.request_order(ties.is_empty());
                    sort.defer_costly_outputs();
                }
                PlanNode::Limit { input, limit, offset, ties }
            }
            // Push nothing into a recursive CTE, which has a work buffer: a row that fails the
            // conditions can still produce matching rows in the next iteration.
            PlanNode::SetOperation { operator, is_all, sides, slots, work_buffer } => {
                let pushed = if work_buffer.is_none() && !conditions.is_empty() {
                    take_copyable(&mut conditions, &sides[..])
                } else {
                    Vec::new()
                };
                PlanNode::SetOperation {
                    operator,
                    is_all,
                    sides: Box::new(sides.map(|side| optimize(side, pushed.clone()))),
                    slots,
                    work_buffer,
                }
            }
            PlanNode::Merge(mut merge) => {
                merge.input = optimize(merge.input, Vec::new());
                PlanNode::Merge(merge)
            }
            PlanNode::Modify(mut modify) => {
                modify.input = optimize(modify.input, Vec::new());
                if modify.operation == crate::plan::host::RowOperation::Update {
                    for (_, value) in modify.rows.iter_mut().flatten() {
                        cache_stable_parts(value.as_mut_slice());
                    }
                }
                PlanNode::Modify(modify)
            }
            leaf @ (PlanNode::Unit
            | PlanNode::Choice(..)
            | PlanNode::Values(..)
            | PlanNode::Buffered { .. }) => leaf,
        };
        filter(plan, conditions)
    })
}
