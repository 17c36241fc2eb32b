//! Decorrelates subqueries that are linked to the outer row by equalities.
//!
//! `... FROM t WHERE t.k = outer.k AND rest` gets a second plan, in which `t` is read once and
//! partitioned by `k`. The remainder of the subquery then runs on one partition for each outer row.
//! It is not rewritten, so nulls, empty results and errors keep their meaning in every kind of
//! subquery. If it starts with an aggregation, each partition is reduced to the aggregated row.
//! `run::operators::subquery` decides when to switch to this plan.

use std::collections::BTreeSet;

use crate::base::SqlResult;
use crate::base::limits::{RETAINED_NODES_MAX, with_stack};
use crate::optimize::rules::disjunctions::factor_conditions;
use crate::optimize::{SlotAllocator, optimize, reads_any};
use crate::plan::walk::{count_copied_nodes, list_operands};
use crate::plan::*;
use crate::syntax::tree::SubqueryKind;
use crate::value::SqlType;

/// The maximum number of columns in the rows of a partition.
const PARTITION_COLUMNS_MAX: usize = 64;

/// The conditions of a subquery's `WHERE`, by how they depend on the outer row.
#[derive(Default)]
struct SplitConditions {
    uncorrelated: Vec<BoundExpr>,
    /// The two sides of each equality such as `t.k = outer.k`, at matching positions.
    inner_keys: Vec<BoundExpr>,
    outer_keys: Vec<BoundExpr>,
    /// The correlated conditions that are not equalities of keys.
    residual: Vec<BoundExpr>,
}

impl SplitConditions {
    fn new(conditions: Vec<BoundExpr>, outer_slots: &[usize]) -> Self {
        let mut split = Self::default();
        for mut condition in factor_conditions(conditions) {
            if !reads_any(&condition, outer_slots) {
                split.uncorrelated.push(condition);
            } else if let Some(inner) = find_inner_key(&condition, outer_slots) {
                split.inner_keys.push(condition.operands.remove(inner));
                split.outer_keys.append(&mut condition.operands);
            } else {
                split.residual.push(condition);
            }
        }
        split
    }
}

/// If `condition` equates a value of the subquery with an outer one, returns which operand is the
/// subquery's.
pub(crate) fn find_inner_key(condition: &BoundExpr, outer_slots: &[usize]) -> Option<usize> {
    if condition.kind != ExprKind::Compare(ValueComparison::EQUAL) {
        return None;
    }
    let inner = condition.operands.iter().position(|it| !reads_any(it, outer_slots))?;
    (!condition.operands[1 - inner].reads(|slot| !outer_slots.contains(&slot))).then_some(inner)
}

/// Whether all nodes of `plan` and of the CTEs that it reads pass `test`. False for a huge plan.
fn test_all_nodes(plan: &PlanNode, test: impl Fn(&PlanNode) -> bool) -> bool {
    let mut pending = vec![plan];
    for _ in 0..RETAINED_NODES_MAX {
        let Some(node) = pending.pop() else { return true };
        if !test(node) {
            return false;
        }
        pending.extend(node.list_inputs());
        if let PlanNode::Buffered { cte: Some(cte), .. } = node {
            pending.push(&cte.plan);
        }
    }
    false
}

/// Whether the result of `subquery` depends only on its outer slots, and reading it has no effect.
fn is_repeatable(subquery: &BoundSubquery) -> bool {
    !subquery.is_volatile
        && test_all_nodes(&subquery.plan, |node| match node {
            // A scan has a `purpose` if it reads rows for a write or for `FOR UPDATE`.
            PlanNode::Scan(scan) => scan.purpose.is_none(),
            PlanNode::Buffered { cte, .. } => cte.is_some(),
            _ => true,
        })
}

/// The input of a node that passes or summarizes the rows of one `SELECT`.
fn find_input(plan: &mut PlanNode) -> Option<&mut PlanNode> {
    match plan {
        PlanNode::Filter(input, _)
        | PlanNode::Project(input, ..)
        | PlanNode::Distinct(input, _)
        | PlanNode::Aggregate { input, .. }
        | PlanNode::Limit { input, .. } => Some(input),
        PlanNode::Sort(sort) if matches!(sort.input, PlanNode::Project(..)) => {
            Some(&mut sort.input)
        }
        _ => None,
    }
}

/// Searches a subquery from its root for the correlated `WHERE`.
struct SourceSearch<'s> {
    outer_slots: &'s [usize],
    /// The slots that the nodes above the current one read, and do not write themselves.
    needed_slots: BTreeSet<usize>,
}

impl SourceSearch<'_> {
    /// Records the subquery's own slots that `expr` reads, which a partition must provide.
    fn add_reads(&mut self, expr: &BoundExpr) {
        // `reads` stops at the first `true`, so returning `false` visits every slot.
        expr.reads(|slot| {
            if !self.outer_slots.contains(&slot) {
                self.needed_slots.insert(slot);
            }
            false
        });
    }

    /// If `plan` is a filter with an equality to the outer row, and its input is uncorrelated,
    /// returns that input under the uncorrelated conditions, and the remaining conditions.
    fn split_filter(&self, plan: &PlanNode) -> Option<(PlanNode, SplitConditions)> {
        let PlanNode::Filter(from, conditions) = plan else { return None };
        let mut split = SplitConditions::new(conditions.clone(), self.outer_slots);
        if split.inner_keys.is_empty()
            || !test_all_nodes(from, |it| !it.reads_any(self.outer_slots))
        {
            return None;
        }
        Some((PlanNode::Filter(from.clone(), std::mem::take(&mut split.uncorrelated)), split))
    }

    /// Turns `SELECT count(*) FROM t WHERE t.k = outer.k` into an aggregation grouped by `t.k`. A
    /// key without a group gets the aggregates of no rows, so that its count is 0 and not null.
    /// Returns `None` if `plan` has another form, or any other correlation.
    fn split_aggregate(&self, plan: &PlanNode) -> Option<PartitionSource> {
        let PlanNode::Aggregate { input, keys, sets, calls, .. } = plan else { return None };
        if !keys.is_empty()
            || !sets.is_empty()
            || list_operands(calls).any(|it| reads_any(it, self.outer_slots))
        {
            return None;
        }
        let (rows, split) = self.split_filter(input)?;
        if !split.residual.is_empty() {
            return None;
        }
        let mut key_reads = Self { outer_slots: self.outer_slots, needed_slots: BTreeSet::new() };
        split.inner_keys.iter().for_each(|key| key_reads.add_reads(key));
        let aggregate = |input, keys, carried| PlanNode::Aggregate {
            input: Box::new(input),
            keys,
            sets: Vec::new(),
            calls: calls.clone(),
            carried,
        };
        Some(PartitionSource {
            rows: aggregate(rows, split.inner_keys.clone(), Vec::from_iter(key_reads.needed_slots)),
            unmatched: aggregate(PlanNode::Values(Vec::new(), 0), Vec::new(), Vec::new()),
            slots: calls.iter().map(|call| call.slot).collect(),
            inner_keys: split.inner_keys,
            outer_keys: split.outer_keys,
        })
    }

    /// Finds the node that a partition replaces. Returns it, the source of the partitions, and the
    /// conditions that remain to be tested.
    fn find<'p>(
        &mut self,
        plan: &'p mut PlanNode,
    ) -> Option<(&'p mut PlanNode, PartitionSource, Vec<BoundExpr>)> {
        if let Some(source) = self.split_aggregate(plan) {
            return Some((plan, source, Vec::new()));
        }
        if let Some((rows, split)) = self.split_filter(plan) {
            split.residual.iter().for_each(|condition| self.add_reads(condition));
            let source = PartitionSource {
                rows,
                unmatched: PlanNode::Values(Vec::new(), 0),
                slots: self.needed_slots.iter().copied().collect(),
                inner_keys: split.inner_keys,
                outer_keys: split.outer_keys,
            };
            return Some((plan, source, split.residual));
        }
        // Descend by one node. A partition need not provide the slots that this node writes, but
        // must provide those that it reads.
        match &*plan {
            PlanNode::Project(_, outputs, base) => {
                self.needed_slots.retain(|slot| !(*base..base + outputs.len()).contains(slot));
            }
            PlanNode::Aggregate { calls, .. } => {
                self.needed_slots.retain(|slot| calls.iter().all(|call| call.slot != *slot));
            }
            _ => {}
        }
        plan.list_exprs().into_iter().for_each(|expr| self.add_reads(expr));
        let input = find_input(plan)?;
        with_stack(move || self.find(input))
    }
}

/// Decides what the runs of the unoptimized `subquery` can share. If it can be decorrelated,
/// copies its plan, and replaces the correlated filter by a read of one partition.
pub(crate) fn plan_reuse(
    subquery: &BoundSubquery,
    allocator: &mut dyn SlotAllocator,
) -> SqlResult<SubqueryReuse> {
    if subquery.outer_slots.is_empty() || !is_repeatable(subquery) {
        return Ok(SubqueryReuse::Never);
    }
    // If the plan is too large to copy, only cache its results for equal outer values.
    if count_copied_nodes(vec![&subquery.plan], Vec::new(), RETAINED_NODES_MAX, |_| true).is_none()
    {
        return Ok(SubqueryReuse::Results);
    }
    let mut plan = subquery.plan.clone();
    // `EXISTS` ignores the selected columns, so the partitions need not store them.
    if let (SubqueryKind::Exists, PlanNode::Project(_, outputs, _)) = (subquery.kind, &mut plan)
        && outputs.iter().all(|output| output.as_slot().is_some())
    {
        outputs.clear();
    }
    let mut search =
        SourceSearch { outer_slots: &subquery.outer_slots, needed_slots: BTreeSet::new() };
    search.add_reads(&subquery.output);
    let Some((node, mut source, residual)) = search.find(&mut plan) else {
        return Ok(SubqueryReuse::Results);
    };
    if source.slots.len() > PARTITION_COLUMNS_MAX {
        return Ok(SubqueryReuse::Results);
    }
    // A buffer fills consecutive slots, from which each value is copied to its own.
    let base = allocator.add_slots(source.slots.len())?;
    let buffer = allocator.add_buffer();
    let mut partition = PlanNode::Buffered { buffer, cte: None, base };
    for (target, slot) in source.slots.iter().zip(base..) {
        let value = BoundExpr::slot(slot, SqlType::Unknown);
        partition = PlanNode::Project(Box::new(partition), vec![value], *target);
    }
    *node = PlanNode::Filter(Box::new(partition), residual);
    source.rows = optimize(source.rows, Vec::new());
    let plan = optimize(plan, Vec::new());
    Ok(SubqueryReuse::Partitions(Box::new(DecorrelatedPlan { source, buffer, base, plan })))
}
