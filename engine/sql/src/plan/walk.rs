//! Walks over whole plans, to measure them and to find the slots that they use.

use std::collections::BTreeSet;

use crate::base::limits::{COPIED_NODES_MAX, with_stack};
use crate::plan::*;

pub(crate) fn list_operands(calls: &[AggregateCall]) -> impl Iterator<Item = &BoundExpr> {
    calls.iter().flat_map(|it| it.arguments.iter().chain(&it.filter).chain(&it.order))
}

impl PlanNode {
    /// The child nodes. A child that reads the slots of another child comes first.
    pub(crate) fn list_inputs(&self) -> Vec<&Self> {
        match self {
            Self::Unit
            | Self::Scan(_)
            | Self::Values(..)
            | Self::Copy(_)
            | Self::Buffered { .. } => Vec::new(),
            Self::Filter(input, _)
            | Self::Project(input, ..)
            | Self::Distinct(input, _)
            | Self::Expand { input, .. }
            | Self::Aggregate { input, .. }
            | Self::Window { input, .. }
            | Self::Limit { input, .. } => vec![&**input],
            Self::Join(join) => join.lookup.iter().chain(join.sides.iter().rev()).collect(),
            Self::Choice(candidates, _) => candidates.iter().map(|it| &it.plan).collect(),
            Self::SetOperation { sides, .. } => sides.iter().collect(),
            Self::With(ctes, input) => {
                std::iter::once(&**input).chain(ctes.iter().rev().map(|cte| &cte.plan)).collect()
            }
            Self::Sort(sort) => vec![&sort.input],
            Self::Modify(modify) => vec![&modify.input],
            Self::Merge(merge) => {
                merge.clauses.iter().map(|it| &it.write).chain([&merge.input]).collect()
            }
            Self::Barrier(barrier) => vec![&barrier.input],
        }
    }

    /// The expressions of this node, without those of its children. A scan lists none, because its
    /// conditions are copies from the nodes above it.
    pub(crate) fn list_exprs(&self) -> Vec<&BoundExpr> {
        match self {
            Self::Unit
            | Self::Scan(_)
            | Self::Copy(_)
            | Self::Choice(..)
            | Self::Distinct(..)
            | Self::With(..)
            | Self::SetOperation { .. }
            | Self::Buffered { .. } => Vec::new(),
            Self::Filter(_, exprs) | Self::Project(_, exprs, _) => exprs.iter().collect(),
            Self::Values(rows, _) => rows.iter().flatten().collect(),
            Self::Expand { calls, .. } => calls.iter().map(|it| &it.call).collect(),
            Self::Join(join) => join.keys.iter().flatten().chain(&join.conditions).collect(),
            Self::Aggregate { keys, calls, .. } => list_operands(calls).chain(keys).collect(),
            Self::Window { calls, .. } => list_operands(calls).collect(),
            Self::Sort(sort) => sort.deferred.iter().map(|(_, output)| output).collect(),
            Self::Limit { limit, offset, .. } => {
                limit.iter().chain(offset).map(|it| &**it).collect()
            }
            Self::Barrier(barrier) => barrier.operands.iter().collect(),
            Self::Merge(merge) => merge.clauses.iter().flat_map(|it| &it.conditions).collect(),
            Self::Modify(modify) => {
                let updates = modify.conflict.iter().filter_map(|it| it.assignments.as_ref());
                let values = modify.rows.iter().chain(updates).flatten();
                let conditions =
                    modify.conflict.iter().flat_map(|it| it.predicate.iter().chain(&it.conditions));
                values
                    .filter_map(|(_, value)| value.as_ref())
                    .chain(conditions)
                    .chain(&modify.view_checks)
                    .collect()
            }
        }
    }

    /// Whether one of its own expressions reads one of `slots`.
    pub(crate) fn reads_any(&self, slots: &[usize]) -> bool {
        self.list_exprs().iter().any(|expr| expr.reads(|slot| slots.contains(&slot)))
    }
}

impl JoinGroup {
    /// All conditions, including those of left joins.
    pub(crate) fn list_exprs(&self) -> Vec<&BoundExpr> {
        let on = self.inputs.iter().flat_map(|input| input.outer_on.iter().flatten());
        self.conditions.iter().map(|(condition, _)| condition).chain(on).collect()
    }
}

impl BoundQuery {
    /// The approximate size of the plan in memory.
    pub(crate) fn estimate_bytes(&self) -> usize {
        let mut plans = vec![&self.plan];
        let mut exprs: Vec<_> = self.outputs.iter().collect();
        let mut subqueries = BTreeSet::new();
        let mut bytes =
            size_of::<Self>() + self.slot_count * size_of::<(String, crate::value::SqlType)>();
        while let Some(plan) = plans.pop() {
            bytes += size_of::<JoinPlan>();
            if let PlanNode::Join(join) = plan {
                bytes += join.slots.iter().map(|it| size_of_val(&it[..])).sum::<usize>();
            }
            if let PlanNode::Choice(_, Some(group)) = plan {
                bytes += group.node_count * size_of::<JoinPlan>();
            }
            plans.extend(plan.list_inputs());
            exprs.extend(plan.list_exprs());
            while let Some(expr) = exprs.pop() {
                // Scans have copies of the conditions above them.
                bytes += 2 * size_of::<BoundExpr>();
                exprs.extend(&expr.operands);
                match &expr.kind {
                    ExprKind::Constant(value) => bytes += value.measure().0,
                    ExprKind::Subquery(it) | ExprKind::Exists(it)
                        if subqueries.insert(it.0.buffer) =>
                    {
                        exprs.push(&it.0.output);
                        plans.push(&it.0.plan);
                        plans.extend(it.0.probe.as_ref().map(|probe| &probe.plan));
                        if let SubqueryReuse::Partitions(other) = &it.0.reuse {
                            plans.extend([
                                &other.plan,
                                &other.source.rows,
                                &other.source.unmatched,
                            ]);
                        }
                    }
                    _ => {}
                }
            }
        }
        bytes
    }
}

/// Whether `plans` and `exprs` are small enough to copy, and all nodes of the plans pass `test`.
pub(crate) fn can_copy<'p>(
    plans: Vec<&'p PlanNode>,
    exprs: Vec<&'p BoundExpr>,
    test: impl Fn(&PlanNode) -> bool,
) -> bool {
    count_copied_nodes(plans, exprs, COPIED_NODES_MAX, test).is_some()
}

/// The size of `plans` and `exprs`, if it is below `nodes_max` and all plan nodes pass `test`.
pub(crate) fn count_copied_nodes<'p>(
    mut plans: Vec<&'p PlanNode>,
    mut exprs: Vec<&'p BoundExpr>,
    nodes_max: usize,
    test: impl Fn(&PlanNode) -> bool,
) -> Option<usize> {
    for count in 0..nodes_max {
        if let Some(expr) = exprs.pop() {
            exprs.extend(&expr.operands);
            continue;
        }
        let Some(plan) = plans.pop() else { return Some(count) };
        if !test(plan) {
            return None;
        }
        plans.extend(plan.list_inputs());
        exprs.extend(plan.list_exprs());
    }
    None
}

/// For each slot (a position in the statement's array of row values), whether its value is needed.
/// Scans and projections do not compute unused slots.
pub(crate) fn find_used_slots(plan: &PlanNode, outputs: &[BoundExpr], count: usize) -> Vec<bool> {
    let mut uses = SlotUses { is_used: vec![false; count], subqueries: BTreeSet::new() };
    outputs.iter().for_each(|output| uses.add_expr(output));
    uses.add_plan(plan);
    uses.is_used
}

/// Whether `output` may be there for its effect, such as an exception that denies access.
fn can_have_effect(output: &BoundExpr) -> bool {
    output.any(&mut |kind| match kind {
        ExprKind::Call(..) => true,
        ExprKind::Subquery(subquery) if subquery.0.outer_slots.is_empty() => true,
        other => other.is_volatile(),
    })
}

/// A liveness analysis of slots. It visits every reader of a slot before the node that writes it.
struct SlotUses {
    is_used: Vec<bool>,
    /// The buffers of the subqueries that have been visited.
    subqueries: BTreeSet<usize>,
}

impl SlotUses {
    fn add_slots(&mut self, slots: impl IntoIterator<Item = usize>) {
        slots.into_iter().for_each(|slot| self.is_used[slot] = true);
    }

    fn add_expr(&mut self, expr: &BoundExpr) {
        expr.any(&mut |kind| {
            match kind {
                ExprKind::Slot(slot) => self.is_used[*slot] = true,
                ExprKind::Subquery(it) | ExprKind::Exists(it) => self.add_subquery(&it.0),
                _ => {}
            }
            false
        });
    }

    fn add_subquery(&mut self, subquery: &BoundSubquery) {
        if self.subqueries.insert(subquery.buffer) {
            self.add_expr(&subquery.output);
            self.add_plan(&subquery.plan);
            subquery.probe.iter().for_each(|probe| self.add_plan(&probe.plan));
            if let SubqueryReuse::Partitions(decorrelated) = &subquery.reuse {
                self.add_decorrelated(decorrelated);
            }
        }
    }

    fn add_decorrelated(&mut self, decorrelated: &DecorrelatedPlan) {
        let source = &decorrelated.source;
        self.add_plan(&decorrelated.plan);
        for (kept, copy) in source.slots.iter().zip(decorrelated.base..) {
            self.is_used[*kept] |= self.is_used[copy];
        }
        source.inner_keys.iter().chain(&source.outer_keys).for_each(|key| self.add_expr(key));
        self.add_plan(&source.rows);
    }

    fn add_plan(&mut self, plan: &PlanNode) {
        let mut exprs = plan.list_exprs();
        let mut inputs = plan.list_inputs();
        match plan {
            PlanNode::Project(_, outputs, base) => {
                exprs.clear();
                for (output, slot) in outputs.iter().zip(*base..) {
                    self.is_used[slot] |= can_have_effect(output);
                    exprs.extend(self.is_used[slot].then_some(output));
                }
            }
            PlanNode::Buffered { cte: Some(cte), base, .. } => {
                for (source, slot) in cte.slots.iter().zip(*base..) {
                    self.is_used[*source] |= self.is_used[slot];
                }
            }
            PlanNode::Sort(sort) => {
                self.add_slots(sort.keys.iter().map(|(at, _)| sort.slots.start + at))
            }
            // Another order can test a condition above the projection that the candidates push it
            // into. So can a join within an input, which is then optimized again.
            PlanNode::Choice(_, Some(group)) => {
                exprs = group.list_exprs();
                inputs.extend(group.inputs.iter().rev().map(|input| &input.plan));
            }
            PlanNode::Distinct(_, slots) => self.add_slots(slots.iter().copied()),
            PlanNode::SetOperation { slots, .. } => self.add_slots(slots.clone()),
            PlanNode::Modify(it) => self.add_slots(it.base..=it.base + it.table.width()),
            _ => {}
        }
        with_stack(|| {
            exprs.into_iter().for_each(|expr| self.add_expr(expr));
            inputs.into_iter().for_each(|input| self.add_plan(input));
        });
    }
}
