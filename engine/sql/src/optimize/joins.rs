//! Chooses join orders and join methods.
//!
//! Plans are cached and use no statistics, so orders are ranked by the indexes that they can use.
//! [`optimize_join`] proceeds as follows:
//!
//! 1. Flatten the tree of inner and left joins into a [`JoinGroup`].
//! 2. Build one order greedily from each input that can come first.
//! 3. Plan the best order. If it can still be slow, keep the next best too, so that the executor
//!    can choose by row estimates, and the group, so that it can plan a large join by cost.
//!
//! Relative to one input, a condition is *local* if it reads only that input, and *linked* if it
//! also reads inputs that are joined earlier. An [`AccessClass`] says how an input is read, from a
//! unique lookup to a full scan. A smaller class is cheaper.

use std::sync::Arc;

use super::pushdown::estimate_access_class;
use super::rules::disjunctions::{factor_conditions, is_simple_test, restrict_disjunction};
use super::rules::stable_parts::cache_stable_parts;
use super::{filter, optimize, reads_any, split_conjunction};
use crate::base::limits::{
    COSTED_RELATIONS_MAX, JOIN_ORDERS_MAX, REORDERED_RELATIONS_MAX, RETAINED_NODES_MAX, with_stack,
};
use crate::plan::walk::{can_copy, count_copied_nodes};
use crate::plan::*;
use crate::syntax::tree::JoinKind;

/// A join that starts at one row and follows indexes keeps its order, up to this many inputs.
const SHORT_JOIN_INPUTS_MAX: usize = 3;

/// An order of the inputs. The derived comparison ranks the better order first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct JoinOrder {
    /// How many inputs are read without an index.
    full_scans: usize,
    /// How the first input is read.
    start: AccessClass,
    /// Indexes into `JoinGroup::inputs`, in join order.
    positions: Vec<usize>,
    /// Whether a later input is read through a lookup that can find many rows.
    fans_out: bool,
    /// Whether `fans_out` is set and the first input has no condition, so that the lookups run for
    /// all its rows.
    is_unselective: bool,
}

/// Whether `condition` removes the rows in which all of `slots` are null.
fn rejects_nulls(condition: &BoundExpr, slots: &[usize]) -> bool {
    let is_strict = matches!(
        condition.kind,
        ExprKind::Compare(ValueComparison { nulls: NullHandling::Strict, .. })
            | ExprKind::Quantified {
                test: ElementTest::Search | ElementTest::Compare(ValueComparison::EQUAL),
                is_all: false,
            }
    );
    let mut operands = condition.operands.iter().filter_map(BoundExpr::as_slot);
    is_strict && operands.any(|slot| slots.contains(&slot))
}

/// Returns the access class of `plan` under its `local` and `linked` conditions, and whether an
/// index lookup serves the linked conditions.
pub(crate) fn estimate_input_access(
    plan: &PlanNode,
    local: &[&BoundExpr],
    linked: &[&BoundExpr],
) -> (AccessClass, bool) {
    let alone = estimate_access_class(plan, local, true);
    if linked.is_empty() || alone == AccessClass::Unique {
        return (alone, false);
    }
    let joined = estimate_access_class(plan, &[local, linked].concat(), true);
    // The linked conditions use an index if they improve the class, or if they use one by
    // themselves. Passing `false` ignores the filters that are already in `plan`.
    let is_lookup = joined < alone || estimate_access_class(plan, linked, false).uses_index();
    (joined, is_lookup)
}

impl JoinGroup {
    fn add_plan(&mut self, plan: PlanNode, slots: Vec<usize>) {
        match plan {
            PlanNode::Join(join) if join.kind != JoinKind::Full => {
                with_stack(|| self.add_join(*join));
            }
            plan => self.inputs.push(JoinInput { plan, slots, outer_on: None, is_lateral: false }),
        }
    }

    /// Flattens `join` into the group. A left join becomes an inner one if a condition would remove
    /// its null-extended rows anyway.
    fn add_join(&mut self, join: JoinPlan) {
        let JoinPlan { kind, sides, slots, conditions, is_lateral, .. } = join;
        let ([left, right], [left_slots, slots]) = (sides, slots);
        let mut on = factor_conditions(conditions);
        cache_stable_parts(&mut on);
        let is_outer = kind == JoinKind::Left
            && !self.conditions.iter().any(|(it, _)| rejects_nulls(it, &slots));
        let outer_on = is_outer.then(|| std::mem::take(&mut on));
        let (volatile, stable): (Vec<_>, Vec<_>) = on.into_iter().partition(BoundExpr::is_volatile);
        self.conditions.splice(0..0, stable.into_iter().map(|it| (it, Vec::new())));
        let first = self.inputs.len();
        self.add_plan(left, left_slots);
        if is_outer || is_lateral {
            self.inputs.push(JoinInput { plan: right, slots, outer_on, is_lateral });
        } else {
            self.add_plan(right, slots);
        }
        // A volatile condition must run for each pair of rows, so make it depend on all inputs of
        // this join, whichever columns it reads.
        let joined: Vec<usize> = (first..self.inputs.len()).collect();
        self.conditions.extend(volatile.into_iter().map(|it| (it, joined.clone())));
    }

    /// Returns the `[local, linked]` conditions of the input `at`, given that the inputs in
    /// `placed` are already joined.
    fn list_conditions(&self, at: usize, placed: &[usize]) -> [Vec<&BoundExpr>; 2] {
        let mut lists = [Vec::new(), Vec::new()];
        for (condition, required_inputs) in &self.conditions {
            if required_inputs.contains(&at)
                && required_inputs.iter().all(|it| *it == at || placed.contains(it))
            {
                lists[usize::from(required_inputs.len() > 1)].push(condition);
            }
        }
        lists
    }

    /// Builds a join order that starts with the input `first`. Each step adds the cheapest input
    /// that has a linked condition, or else the next input in the SQL.
    fn build_greedy_order(&self, first: usize) -> JoinOrder {
        let rate = |at: usize, placed: &[usize]| {
            let [local, linked] = self.list_conditions(at, placed);
            estimate_input_access(&self.inputs[at].plan, &local, &linked).0.without_prefix()
        };
        let (start, mut positions) = (rate(first, &[]), vec![first]);
        let (mut full_scans, mut fans_out) = (usize::from(start == AccessClass::Full), false);
        let mut rest: Vec<usize> = (0..self.inputs.len()).filter(|at| *at != first).collect();
        while let Some(&first_remaining) = rest.first() {
            let linked = rest.iter().copied().filter(|at| {
                self.inputs[*at].is_movable()
                    && !self.list_conditions(*at, &positions)[1].is_empty()
            });
            let next = linked.min_by_key(|at| rate(*at, &positions)).unwrap_or(first_remaining);
            if self.inputs[next].is_movable() {
                let access = rate(next, &positions);
                full_scans += usize::from(access == AccessClass::Full);
                fans_out |= access == AccessClass::INDEXED;
            }
            rest.retain(|at| *at != next);
            positions.push(next);
        }
        let is_unselective = fans_out && self.list_conditions(first, &[])[0].is_empty();
        JoinOrder { full_scans, start, positions, fans_out, is_unselective }
    }

    /// Whether the group can be cloned for each candidate order. It must be small and have no
    /// nested join, whose own candidates would multiply the size of the plan.
    fn can_copy(&self) -> bool {
        let plans = self.inputs.iter().map(|input| &input.plan).collect();
        can_copy(plans, self.list_exprs(), |it| !matches!(it, PlanNode::Join(_)))
    }

    /// A copy for planning at run time, unless the group is too large.
    fn retain_copy(&self) -> Option<Arc<Self>> {
        let plans = self.inputs.iter().map(|input| &input.plan).collect();
        let node_count =
            count_copied_nodes(plans, self.list_exprs(), RETAINED_NODES_MAX, |_| true)?;
        (self.inputs.len() <= COSTED_RELATIONS_MAX)
            .then(|| Arc::new(Self { node_count, ..self.clone() }))
    }

    /// Adds the filters on single inputs that an `OR` over several inputs implies.
    fn add_implied_filters(&mut self) {
        let mut implied = Vec::new();
        for (condition, positions) in &self.conditions {
            if condition.kind != ExprKind::Or
                || !(2..=REORDERED_RELATIONS_MAX).contains(&positions.len())
                || condition.is_volatile()
            {
                continue;
            }
            for position in positions.iter().filter(|it| self.inputs[**it].is_movable()) {
                let is_local = |term: &BoundExpr| {
                    positions
                        .iter()
                        .all(|it| reads_any(term, &self.inputs[*it].slots) == (it == position))
                };
                let restriction =
                    restrict_disjunction(condition, |term| is_local(term) && is_simple_test(term));
                implied.extend(restriction.map(|it| (it, vec![*position])));
            }
        }
        self.conditions.append(&mut implied);
    }

    /// Builds the join in the order of `positions`, with lookups wherever an index allows them.
    fn build_plan(self, positions: &[usize]) -> PlanNode {
        self.build_steps(
            positions.iter().map(|it| JoinStep { input: *it, ..JoinStep::default() }).collect(),
        )
    }

    /// Builds a left-deep join. Each condition is applied as soon as all the inputs that it needs
    /// are joined.
    pub(crate) fn build_steps(mut self, steps: Vec<JoinStep>) -> PlanNode {
        let mut inputs: Vec<_> = self.inputs.into_iter().map(Some).collect();
        let (mut plan, mut slots) = (PlanNode::Unit, Vec::new());
        for (position, mut step) in steps.into_iter().enumerate() {
            let Some(input) = inputs[step.input].take() else { continue };
            let ready = self.conditions.extract_if(.., |(_, required_inputs)| {
                required_inputs.iter().all(|it| inputs[*it].is_none())
            });
            let mut ready: Vec<_> = ready.map(|(condition, _)| condition).collect();
            if position == 0 {
                ready.append(&mut step.filters);
                (plan, slots) = (optimize(input.plan, ready), input.slots);
                continue;
            }
            // A left join tests only its `ON` clause. Other conditions go in a filter above it, so
            // that they also see the null-extended rows.
            let (kind, on, mut above) = match input.outer_on {
                Some(on) => (JoinKind::Left, on, ready),
                None => (JoinKind::Inner, ready, Vec::new()),
            };
            let sides = [plan, input.plan];
            let mut join = JoinPlan::new(kind, sides, [slots, input.slots], input.is_lateral);
            join.buffer_after = step.buffer_after;
            above.append(&mut step.filters);
            slots = join.slots.concat();
            plan = filter(plan_right_side(join, on), above);
        }
        plan
    }
}

impl JoinPlan {
    /// If `condition` equates a value of the left side with a value of the right side, returns
    /// which operand (0 or 1) belongs to the left side.
    fn find_key(&self, condition: &BoundExpr) -> Option<usize> {
        if condition.kind != ExprKind::Compare(ValueComparison::EQUAL) || condition.is_volatile() {
            return None;
        }
        (0..2).find(|at: &usize| {
            !reads_any(&condition.operands[*at], &self.slots[1])
                && !reads_any(&condition.operands[1 - at], &self.slots[0])
        })
    }

    /// Adds equalities between the two sides as join keys, and the rest as residual conditions.
    fn add_conditions(&mut self, conditions: Vec<BoundExpr>) {
        for mut condition in conditions {
            if let Some(left) = self.find_key(&condition) {
                self.keys[0].push(condition.operands.remove(left));
                self.keys[1].append(&mut condition.operands);
            } else {
                self.conditions.push(condition);
            }
        }
    }
}

/// Decides how an inner or left join finds the rows of its right side.
fn plan_right_side(mut join: JoinPlan, on: Vec<BoundExpr>) -> PlanNode {
    let right = std::mem::replace(&mut join.sides[1], PlanNode::Unit);
    let is_hashed = join.buffer_after.is_some();
    // The lookups of a hash join must depend only on its keys, because they are cached by them.
    let (residual, stable): (Vec<_>, Vec<_>) = on.into_iter().partition(|it| {
        it.is_volatile()
            || is_hashed && reads_any(it, &join.slots[0]) && join.find_key(it).is_none()
    });
    let (linked, local): (Vec<&BoundExpr>, Vec<&BoundExpr>) =
        stable.iter().partition(|it| reads_any(it, &join.slots[0]));
    let (access, is_lookup) = estimate_input_access(&right, &local, &linked);
    // A table that is joined only by equalities can be read once and buffered by key. It gets both
    // that plan and any index lookup, and the executor chooses. Any other input with a lookup is
    // rerun for each left row, like a lateral one.
    let can_buffer =
        matches!(right, PlanNode::Scan(_)) && linked.iter().all(|it| join.find_key(it).is_some());
    join.is_unique = access == AccessClass::Unique;
    join.is_lateral |= is_lookup && !can_buffer && !is_hashed;
    if join.is_lateral {
        join.sides[1] = optimize(right, stable);
    } else {
        join.lookup = is_lookup.then(|| optimize(right.clone(), stable.clone()));
        let (linked, local) = stable.into_iter().partition(|it| reads_any(it, &join.slots[0]));
        join.sides[1] = optimize(right, local);
        join.add_conditions(linked);
    }
    join.conditions.extend(residual);
    PlanNode::Join(Box::new(join))
}

/// Returns a plan for the rows of `join` that meet the conditions from `above`.
pub(crate) fn optimize_join(mut join: JoinPlan, above: Vec<BoundExpr>) -> PlanNode {
    if join.kind == JoinKind::Full {
        let on = split_conjunction(std::mem::take(&mut join.conditions));
        join.add_conditions(on);
        join.sides = join.sides.map(|side| optimize(side, Vec::new()));
        return filter(PlanNode::Join(Box::new(join)), above);
    }
    let mut group = JoinGroup::default();
    group.conditions.extend(above.into_iter().map(|it| (it, Vec::new())));
    group.add_join(join);
    let count = group.inputs.len();
    for (condition, required_inputs) in group.conditions.iter_mut().filter(|it| it.1.is_empty()) {
        required_inputs
            .extend((0..count).filter(|at| reads_any(condition, &group.inputs[*at].slots)));
    }
    group.add_implied_filters();
    let starts: Vec<usize> = (0..count).filter(|at| group.inputs[*at].is_movable()).collect();
    if starts.len() > COSTED_RELATIONS_MAX || group.inputs[1..].iter().all(|it| it.is_lateral) {
        return group.build_plan(&(0..count).collect::<Vec<_>>());
    }
    let mut orders: Vec<_> = if starts.len() > REORDERED_RELATIONS_MAX {
        vec![JoinOrder { positions: (0..count).collect(), ..group.build_greedy_order(0) }]
    } else {
        starts.into_iter().map(|first| group.build_greedy_order(first)).collect()
    };
    orders.sort();
    plan_orders(group, orders)
}

/// Plans the first of `orders`, and keeps alternatives if it can be slow.
fn plan_orders(group: JoinGroup, orders: Vec<JoinOrder>) -> PlanNode {
    let best = &orders[0];
    let start = best.start;
    // If the first input is cheaper than a non-unique index lookup, no alternative order is needed.
    let has_alternatives = start >= AccessClass::INDEXED && orders.len() > 1;
    let can_be_large = has_alternatives
        || best.full_scans > 0
        || best.fans_out && orders.len() > SHORT_JOIN_INPUTS_MAX;
    let retained = if can_be_large { group.retain_copy() } else { None };
    let count = if has_alternatives && group.can_copy() { JOIN_ORDERS_MAX } else { 1 };
    if count == 1 && retained.is_none() {
        return group.build_plan(&best.positions);
    }
    let candidates = orders.into_iter().take(count).map(|order| JoinCandidate {
        plan: group.clone().build_plan(&order.positions),
        positions: order.positions,
        start: order.start,
        // A candidate may be picked to satisfy `ORDER BY` only if its first input is as cheap to
        // read as that of the best candidate.
        can_provide_order: order.start <= start,
        is_ordered: false,
        fans_out: order.fans_out,
        is_unselective: order.is_unselective,
    });
    PlanNode::Choice(candidates.collect(), retained)
}
