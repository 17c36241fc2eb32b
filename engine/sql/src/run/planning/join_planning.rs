//! Plans a join when it first runs in a statement. Each stage follows only if the one before shows
//! that the join is large, so planning costs a fraction of the join:
//!
//! 1. Choose among the binder's orders by bounded counts (`estimate`).
//! 2. Estimate all orders from table sizes and index ranges.
//! 3. Estimate them again with samples, and build the cheapest.
//!
//! A *candidate* is a join order that the binder has prepared without seeing any data. A *group*
//! lists the inputs and conditions of the join, from which any other order can be built.

use std::rc::Rc;

use super::cardinality::EstimateContext;
use super::estimate::{CandidateChoice, SORTED_ROWS_MAX};
use crate::base::SqlResult;
use crate::optimize::join_costs::{JoinCosts, RowEstimate, get_cost};
use crate::optimize::join_graph::JoinGraph;
use crate::plan::{ExprKind, JoinCandidate, JoinGroup, PlanNode};
use crate::run::operators::row_batch::RowConsumer;
use crate::run::operators::semi_join::LOADED_KEYS_MAX;
use crate::run::{QueryFrame, SqlSession};

/// The minimum cost, in rows read, of a join that is planned from data. A cheaper join keeps one of
/// the binder's orders.
const LARGE_COST_MIN: usize = 2_000;
/// Replaces [`LARGE_COST_MIN`] in a call that can write. Planning costs more there, because the
/// host has to count the keys of each table.
const LARGE_WRITING_COST_MIN: usize = 16_000;
/// The work units that must be left for each input, so that planning cannot exhaust the budget.
const UNITS_PER_INPUT_MIN: u64 = 500_000;
/// The work units that are charged for each node of a join that is copied and optimized.
const UNITS_PER_NODE: usize = 16;
/// The cost of a join that justifies sampling one row.
const COST_PER_SAMPLED_ROW: usize = 64;
/// The bounds of the size of each table's sample.
const SAMPLE_ROWS_MIN: usize = 64;
const SAMPLE_ROWS_MAX: usize = 512;

/// The plan that a statement has chosen for a join.
#[derive(Clone)]
pub(in crate::run) enum ChosenJoin {
    /// One of the binder's candidates, by position.
    Candidate(usize),
    /// A plan that was built from estimates of the data.
    Planned(Rc<PlanNode>),
}

/// Whether `candidate` filters an input that it does not start with. It can then read any number of
/// rows before it reaches a small limit.
fn has_late_filter(group: &JoinGroup, candidate: &JoinCandidate) -> bool {
    let first = candidate.positions[0];
    group.conditions.iter().any(|(_, inputs)| {
        matches!(inputs[..], [input] if input != first && group.inputs[input].is_movable())
    })
}

impl<'a> SqlSession<'a> {
    /// Runs a join. Its plan is kept for the statement, by the memory address of `candidates`.
    pub(in crate::run) fn run_choice(
        &mut self,
        frame: &mut QueryFrame<'_>,
        candidates: &[JoinCandidate],
        group: Option<&JoinGroup>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let identity = candidates.as_ptr().addr();
        let chosen = match frame.join_orders.get(&identity) {
            Some(chosen) => chosen.clone(),
            None => {
                let chosen = self.choose_join(frame, candidates, group)?;
                frame.join_orders.insert(identity, chosen.clone());
                chosen
            }
        };
        match chosen {
            ChosenJoin::Candidate(position) => {
                self.feed_consumer(frame, &candidates[position].plan, consumer)
            }
            ChosenJoin::Planned(plan) => self.feed_consumer(frame, &plan, consumer),
        }
    }

    /// Picks one of the binder's candidates, and replaces it by a plan from data if it may be slow.
    fn choose_join(
        &mut self,
        frame: &mut QueryFrame<'_>,
        candidates: &[JoinCandidate],
        group: Option<&JoinGroup>,
    ) -> SqlResult<ChosenJoin> {
        // The rows that the consumer is likely to need, as under `LIMIT`. `None` means all.
        let rows_wanted = frame.rows_wanted;
        let CandidateChoice { position, is_final } = self.choose_candidate(frame, candidates)?;
        let candidate = &candidates[position];
        // A limit does not stop a join whose rows must all be read and sorted.
        let needs_sorting = !candidate.is_ordered && candidates.iter().any(|it| it.is_ordered);
        let limit = if needs_sorting { None } else { rows_wanted };
        let wants_many_rows = rows_wanted.is_none_or(|rows| rows > SORTED_ROWS_MAX);

        // Keep the candidate if it is known to be good (`is_final`), if a small limit will stop it
        // early, or if the statement cannot afford planning.
        if let Some(group) = group
            && !is_final
            && (wants_many_rows || has_late_filter(group, candidate))
            && self.meter.remaining_units() > UNITS_PER_INPUT_MIN * group.inputs.len() as u64
            && self.can_be_large(frame, candidate)?
            && let Some(plan) = self.plan_from_data(frame, group, candidate, limit)?
        {
            frame.rows_wanted = None;
            return Ok(ChosenJoin::Planned(Rc::new(plan)));
        }
        frame.rows_wanted = limit;
        Ok(ChosenJoin::Candidate(position))
    }

    /// Whether `candidate` may cost enough to justify planning from data.
    fn can_be_large(
        &mut self,
        frame: &mut QueryFrame<'_>,
        candidate: &JoinCandidate,
    ) -> SqlResult<bool> {
        let can_write = self.meter.limits.allows_writes();
        // If each row of a full scan can have many matches, even a small table can hide a large
        // join.
        if candidate.can_multiply_table() && !can_write {
            return Ok(true);
        }
        let cost_min = if can_write { LARGE_WRITING_COST_MIN } else { LARGE_COST_MIN };
        let estimate = self.estimate_plan(frame, &candidate.plan, cost_min)?;
        let is_unmeasured_scan = !estimate.is_complete && !candidate.start.uses_index();
        Ok(estimate.cost >= cost_min || (is_unmeasured_scan && !can_write))
    }

    /// Returns the cheapest plan for `group`, or `None` to keep `candidate`. The loop runs at most
    /// twice: first without samples, and again with samples if even the best order is costly.
    /// `limit` is the number of rows after which `candidate` would stop.
    fn plan_from_data(
        &mut self,
        frame: &mut QueryFrame<'_>,
        group: &JoinGroup,
        candidate: &JoinCandidate,
        limit: Option<usize>,
    ) -> SqlResult<Option<PlanNode>> {
        let mut context = EstimateContext::default();
        loop {
            let (graph, inputs) = self.estimate_inputs(frame, group, &mut context)?;
            if context.is_incomplete {
                return Ok(None);
            }
            let mut costs = JoinCosts::new(&graph, inputs, &context.columns, &self.meter.limits);
            let candidate_order = costs.estimate_order(&candidate.positions);
            let candidate_cost = get_cost(&candidate_order);
            let is_sampled = context.sample_rows > 0;
            if !is_sampled && candidate_cost < LARGE_COST_MIN as f64 {
                return Ok(None);
            }

            let best = costs.search(&mut self.meter)?;
            let cost = get_cost(&best) as usize;
            if is_sampled || cost < LARGE_COST_MIN {
                // The candidate stops at a limit, and a new plan may have to run to its end.
                if let Some(limit) = limit
                    && let Some(whole_join) = candidate_order.last()
                {
                    let needed_share = limit as f64 / whole_join.rows;
                    if needed_share < 1.0 && candidate_cost * needed_share < get_cost(&best) {
                        return Ok(None);
                    }
                }
                let steps = costs.list_steps(&best);
                return Ok(Some(graph.build_plan(steps)));
            }

            // Prepare the second round, with an effort in proportion to the cost of the join.
            let budget =
                limit.map_or(cost, |rows| cost.min(rows.saturating_mul(group.inputs.len())));
            self.load_cheap_keys(frame, group, budget / 2)?;
            let sample_rows = (budget / COST_PER_SAMPLED_ROW / group.inputs.len())
                .clamp(SAMPLE_ROWS_MIN, SAMPLE_ROWS_MAX);
            context = EstimateContext { sample_rows, ..EstimateContext::default() };
        }
    }

    /// Loads the `IN` and `EXISTS` subqueries of `group` that cost less than `cost_max`. Their
    /// selectivity is then known, and their keys can drive the join.
    fn load_cheap_keys(
        &mut self,
        frame: &mut QueryFrame<'_>,
        group: &JoinGroup,
        cost_max: usize,
    ) -> SqlResult<()> {
        for (condition, _) in &group.conditions {
            let keys = match &condition.kind {
                ExprKind::Exists(keys) => &*keys.0,
                // In `value IN (subquery)`, the subquery is the last operand.
                _ if let Some((keys, _)) =
                    condition.operands.last().and_then(|it| it.as_probed()) =>
                {
                    keys
                }
                _ => continue,
            };
            let estimate = self.estimate_plan(frame, &keys.plan, cost_max)?;
            if estimate.is_complete && estimate.cost < cost_max.min(LOADED_KEYS_MAX) {
                self.try_buffering(frame, |it, frame| it.eval_subquery(frame, keys))?;
            }
        }
        Ok(())
    }

    /// Builds the graph of `group`, and estimates each input under its own conditions.
    fn estimate_inputs(
        &mut self,
        frame: &mut QueryFrame<'_>,
        group: &JoinGroup,
        context: &mut EstimateContext,
    ) -> SqlResult<(JoinGraph, Vec<RowEstimate>)> {
        self.meter.spend(group.node_count * UNITS_PER_NODE)?;
        self.poll_interrupt()?;
        let graph = JoinGraph::new(group, |condition, slots| {
            condition
                .is_costly(&|slot| slots.contains(&slot), &|buffer| frame.buffers[buffer].is_some())
        });
        context.key_slots.extend(graph.list_key_slots());
        let mut estimates = Vec::new();
        for plan in graph.plan_inputs() {
            let plan = Rc::new(plan);
            // Values are cached by memory address, so the plan must not be freed yet.
            frame.estimated_plans.push(plan.clone());
            estimates.push(self.estimate_cardinality(frame, &plan, context)?);
        }
        Ok((graph, estimates))
    }

    /// Estimates a join inside an input of the join that is being planned.
    pub(in crate::run) fn estimate_nested_join(
        &mut self,
        frame: &mut QueryFrame<'_>,
        group: &JoinGroup,
        context: &mut EstimateContext,
    ) -> SqlResult<RowEstimate> {
        let (graph, inputs) = self.estimate_inputs(frame, group, context)?;
        let mut costs = JoinCosts::new(&graph, inputs, &context.columns, &self.meter.limits);
        let best = costs.search(&mut self.meter)?;
        Ok(best.last().map(|all| RowEstimate::new(all.rows, all.cost)).unwrap_or_default())
    }
}
