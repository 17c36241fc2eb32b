//! Predicate pushdown: moves each condition as close to a scan as it can without changing the
//! result. [`estimate_access_class`] predicts the resulting index use without rewriting the plan.

use crate::base::limits::{PLAN_NODES_MAX, with_stack};
use crate::builtins::find_overloads;
use crate::builtins::text::collation_keys::ENCODE_KEY;
use crate::optimize::joins::optimize_join;
use crate::optimize::{filter, optimize, reads_any, substitute};
use crate::plan::walk::count_copied_nodes;
use crate::plan::{AccessClass, AggregateCall, BoundExpr, ExprKind, PlanNode};
use crate::syntax::tree::JoinKind;

/// Predicts how `plan` would be read if `conditions` were pushed into it. If `with_filters` is set,
/// the filters already in the plan count too.
pub(super) fn estimate_access_class(
    plan: &PlanNode,
    conditions: &[&BoundExpr],
    with_filters: bool,
) -> AccessClass {
    // Both closures rate an input. The first passes on the conditions that satisfy a test, and the
    // second those that can be rewritten in terms of the input.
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
        // No condition can be pushed below an aggregation without keys, or with grouping sets.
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
            // Both sides are read, so the worse one decides. If only one of them uses an index, the
            // whole operation counts as a full scan.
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
    // Under a nondeterministic collation, the rows of a group have different strings.
    let encoders = find_overloads(ENCODE_KEY);
    let mut is_collated =
        |kind: &ExprKind| matches!(kind, ExprKind::BuiltIn(it) if encoders.contains(*it));
    !keys.is_empty()
        && !keys.iter().any(|key| key.any(&mut is_collated))
        && !condition.reads(|slot| calls.iter().any(|call| call.slot == slot))
}

/// Whether `condition` keeps or removes whole partitions of every window. `carried` lists the input
/// slots that pass through the window node.
fn can_push_below_windows(
    condition: &BoundExpr,
    calls: &[AggregateCall],
    carried: &[usize],
) -> bool {
    // A slot varies within a partition if it is the call's result, or an input that is not a
    // `PARTITION BY` key. Those keys are the first `width` entries of `order`.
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

/// Removes and returns the conditions that are small enough to be copied into every branch of a set
/// operation with these `sides`.
fn take_copyable(conditions: &mut Vec<BoundExpr>, sides: &[PlanNode]) -> Vec<BoundExpr> {
    let mut branches = sides.len();
    let mut plans: Vec<_> = sides.iter().collect();
    while let Some(plan) = plans.pop() {
        branches += usize::from(matches!(plan, PlanNode::SetOperation { .. }));
        plans.extend(plan.list_inputs());
    }
    // Divide the budget among the branches. The factor 2 lets any condition be copied into a set
    // operation with only two branches.
    let mut nodes_left = 2 * PLAN_NODES_MAX / branches;
    let copyable = conditions.extract_if(.., |condition| {
        let nodes = count_copied_nodes(Vec::new(), vec![&*condition], nodes_left, |_| true);
        nodes_left -= nodes.unwrap_or(0);
        nodes.is_some()
    });
    copyable.collect()
}

/// Pushes `conditions` into the inputs of `plan` where that keeps the result, and optimizes those
/// inputs. The conditions that cannot be pushed down remain in `conditions`.
pub(super) fn push_into_inputs(plan: PlanNode, conditions: &mut Vec<BoundExpr>) -> PlanNode {
    let descend = |input: Box<PlanNode>, conditions| Box::new(optimize(*input, conditions));
    match plan {
        PlanNode::Filter(input, node_conditions) => {
            let (volatile, mut stable): (Vec<_>, Vec<_>) =
                node_conditions.into_iter().partition(BoundExpr::is_volatile);
            stable.append(conditions);
            filter(optimize(*input, stable), volatile)
        }
        PlanNode::Join(join) => optimize_join(*join, std::mem::take(conditions)),
        PlanNode::Project(input, outputs, base) => {
            // Move each condition that can be rewritten in terms of the input to `pushed`.
            let mut pushed = Vec::new();
            conditions
                .retain(|it| substitute(it, &outputs, base).map(|it| pushed.push(it)).is_none());
            PlanNode::Project(descend(input, pushed), outputs, base)
        }
        PlanNode::Aggregate { input, keys, sets, calls, carried } => {
            let pushed = conditions
                .extract_if(.., |it| sets.is_empty() && can_push_below_aggregate(it, &keys, &calls))
                .collect();
            PlanNode::Aggregate { input: descend(input, pushed), keys, sets, calls, carried }
        }
        PlanNode::Sort(mut sort) => {
            // Deferred values are computed after the sort, so conditions on them stay above it.
            let deferred: Vec<_> = sort.deferred.iter().map(|(slot, _)| *slot).collect();
            let pushed = conditions.extract_if(.., |it| !reads_any(it, &deferred)).collect();
            sort.input = optimize(sort.input, pushed);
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
            PlanNode::With(ctes, descend(input, std::mem::take(conditions)))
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
            PlanNode::Limit { input: descend(input, Vec::new()), limit, offset, ties }
        }
        // Push nothing into a recursive CTE, which has a work buffer: a row that fails the
        // conditions can still produce matching rows in the next iteration.
        PlanNode::SetOperation { operator, is_all, sides, slots, work_buffer } => {
            let pushed = if work_buffer.is_none() && !conditions.is_empty() {
                take_copyable(conditions, &sides[..])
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
            PlanNode::Modify(modify)
        }
        leaf @ (PlanNode::Unit
        | PlanNode::Scan(_)
        | PlanNode::Choice(..)
        | PlanNode::Values(..)
        | PlanNode::Copy(_)
        | PlanNode::Buffered { .. }) => leaf,
    }
}
