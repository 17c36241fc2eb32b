//! Chooses join orders and join methods at run time, from the host's row estimates. The unit of
//! cost is one examined row.
//!
//! The host estimates by counting rows, which is work too. Counting therefore stops at a bound, and
//! is repeated with a larger bound only if no plan has won yet. The binder's preferred plan is
//! replaced only by one whose scans were counted completely.

use crate::base::limits::{JOIN_ORDERS_MAX, with_stack};
use crate::base::{ErrorCause, SqlResult};
use crate::optimize::join_costs::AccessCosts;
use crate::plan::host::ScanRequest;
use crate::plan::{JoinCandidate, JoinPlan, PlanNode, ScanPlan};
use crate::run::{QueryFrame, SqlSession};

/// The row counts at which successive rounds of estimation stop counting.
const ESTIMATED_ROWS_MAX: [usize; 3] = [64, 512, 4_096];
/// A plan that is no more costly than this is not worth replacing.
const SMALL_COST_MAX: usize = 256;
/// Below this row count, sorting a join's result is preferred to a join order that produces sorted
/// rows and stops at the limit.
pub(in crate::run) const SORTED_ROWS_MAX: usize = 512;
/// Lookups that have cost this much are likely to continue, so they are replaced sooner.
const REPORT_COST_MIN: usize = 16_000;
/// The rows that are assumed for a lookup that is not unique, and for a function or CTE.
const ASSUMED_ROWS: usize = 30;
/// Limits the work spent on estimates: they examine at most `remaining units / 256` rows.
const UNITS_PER_ESTIMATED_ROW: u64 = 256;

/// The expected row count and cost of a plan. The default means that nothing is known.
#[derive(Clone, Copy, Default)]
pub(in crate::run) struct PlanEstimate {
    rows: usize,
    pub(in crate::run) cost: usize,
    /// Whether all scans were counted to their end. Otherwise the numbers are lower bounds.
    pub(in crate::run) is_complete: bool,
}

/// One of the binder's orders of a join.
#[derive(Default)]
pub(in crate::run) struct CandidateChoice {
    pub(in crate::run) position: usize,
    /// Whether it is known to be good enough, so that no further planning is needed.
    pub(in crate::run) is_final: bool,
}

/// The accumulated cost of a join's or subquery's per-row lookups. It decides when to switch to
/// reading all rows once.
#[derive(Clone, Copy, Default)]
pub(in crate::run) struct LookupCost {
    lookups: usize,
    /// The keys that were looked up in batches, besides `lookups`.
    batched_keys: usize,
    rows: usize,
    /// The total cost when `compare_with_lookups` last made an estimate.
    compared: usize,
    /// The total cost at which to switch without an estimate.
    switch_at: Option<usize>,
}

impl LookupCost {
    pub(in crate::run) fn for_join(join: &JoinPlan) -> Self {
        Self { switch_at: join.buffer_after, ..Self::default() }
    }

    pub(in crate::run) fn add_lookup(&mut self, rows_read: u64) {
        self.lookups += 1;
        self.rows += rows_read as usize;
    }

    pub(in crate::run) fn add_batch(&mut self, keys: usize, rows_read: u64) {
        self.batched_keys += keys;
        self.rows += rows_read as usize;
    }

    fn total(&self, costs: AccessCosts) -> usize {
        self.lookups * costs.lookup
            + self.batched_keys * costs.batched_key
            + self.rows.max(self.batched_keys) * costs.fetch
    }

    /// Whether the lookups are too few to be worth replacing.
    pub(in crate::run) fn is_small(&self) -> bool {
        self.total(AccessCosts::WORK_UNITS) < SMALL_COST_MAX
    }

    pub(in crate::run) fn average_rows(&self) -> usize {
        self.rows / (self.lookups + self.batched_keys).max(1)
    }

    pub(in crate::run) fn stop_comparing(&mut self) {
        self.compared = usize::MAX;
        self.switch_at = None;
    }
}

impl SqlSession<'_> {
    /// How many rows an estimate may examine, given the call's remaining work budget.
    fn count_affordable_rows(&self) -> usize {
        if self.meter.limits.is_timed {
            return usize::MAX;
        }
        (self.meter.remaining_units() / UNITS_PER_ESTIMATED_ROW) as usize
    }

    pub(in crate::run) fn list_estimate_bounds(&self) -> Vec<usize> {
        ESTIMATED_ROWS_MAX.into_iter().filter(|it| *it <= self.count_affordable_rows()).collect()
    }

    /// Like [`Self::speculate`] for filling an optional buffer, which may also run out of memory.
    pub(in crate::run) fn try_buffering<T>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        fill: impl FnOnce(&mut Self, &mut QueryFrame<'_>) -> SqlResult<T>,
    ) -> SqlResult<Option<T>> {
        let bytes_before = self.meter.statement_bytes;
        match self.speculate(frame, fill) {
            Err(error) if error.cause == ErrorCause::Limit("memory_bytes_max") => {
                self.meter.statement_bytes = bytes_before;
                Ok(None)
            }
            other => other,
        }
    }

    /// Asks the host how many rows `scan` reads, counting at most `rows_max`.
    pub(in crate::run) fn estimate_scan(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        rows_max: usize,
    ) -> SqlResult<PlanEstimate> {
        if scan.search.is_some() {
            return Ok(PlanEstimate::default());
        }
        let conditions = self.eval_conditions(frame, &scan.conditions)?;
        if conditions.is_impossible {
            return Ok(PlanEstimate::default());
        }
        let request = ScanRequest {
            purpose: scan.purpose,
            ..ScanRequest::new(&scan.table, &conditions.list)
        };
        let was_definer = self.set_definer(self.is_definer || scan.as_owner);
        let rows = self.speculate(frame, |it, _| {
            if scan.table.is_system {
                it.host.open_system_catalog()?.estimate_rows(&request).map(Some)
            } else if scan.table.is_temporary {
                it.temporary.count_versions(&scan.table).map(Some)
            } else {
                it.host.estimate_rows(&request, rows_max, &mut it.meter)
            }
        });
        self.set_definer(was_definer);
        // Cap the count at `rows_max`, because the host may be guessing beyond that bound.
        let Some(rows) = rows?.flatten().map(|rows| rows.min(rows_max)) else {
            return Ok(PlanEstimate::default());
        };
        Ok(PlanEstimate { rows, cost: rows, is_complete: rows < rows_max })
    }

    pub(in crate::run) fn estimate_plan(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        rows_max: usize,
    ) -> SqlResult<PlanEstimate> {
        self.meter.spend(1)?;
        with_stack(|| match plan {
            PlanNode::Scan(scan) => self.estimate_scan(frame, scan, rows_max),
            PlanNode::Filter(input, conditions) => {
                let mut estimate = self.estimate_plan(frame, input, rows_max)?;
                if self.meter.limits.is_timed
                    && conditions.iter().any(|it| it.is_costly(&|_| true, &|_| true))
                {
                    let tests = estimate
                        .rows
                        .saturating_mul(AccessCosts::under(&self.meter.limits).subquery());
                    estimate.cost = estimate.cost.saturating_add(tests);
                }
                Ok(estimate)
            }
            PlanNode::Sort(sort) => self.estimate_plan(frame, &sort.input, rows_max),
            PlanNode::Barrier(barrier) if barrier.operands.is_empty() => {
                self.estimate_plan(frame, &barrier.input, rows_max)
            }
            PlanNode::Project(input, ..)
            | PlanNode::Aggregate { input, .. }
            | PlanNode::Window { input, .. }
            | PlanNode::Distinct(input, _)
            | PlanNode::Expand { input, .. } => self.estimate_plan(frame, input, rows_max),
            PlanNode::Choice(all, _) => self.estimate_plan(frame, &all[0].plan, rows_max),
            PlanNode::Join(join) => {
                let left = self.estimate_plan(frame, &join.sides[0], rows_max)?;
                let matches = if join.is_unique { 1 } else { ASSUMED_ROWS };
                let rows = left.rows.saturating_mul(matches);
                if join.is_lateral || join.lookup.is_some() {
                    let lookups =
                        left.rows.saturating_mul(AccessCosts::WORK_UNITS.lookup + matches);
                    return Ok(PlanEstimate {
                        rows,
                        cost: left.cost.saturating_add(lookups),
                        ..left
                    });
                }
                // A hash join reads each side once, and also buffers the right rows.
                let right = self.estimate_plan(frame, &join.sides[1], rows_max)?;
                Ok(PlanEstimate {
                    rows: rows.min(left.rows.max(right.rows)),
                    cost: left.cost.saturating_add(right.cost).saturating_add(right.rows),
                    is_complete: left.is_complete && right.is_complete,
                })
            }
            PlanNode::Unit
            | PlanNode::Values(..)
            | PlanNode::Copy(_)
            | PlanNode::Buffered { .. } => {
                Ok(PlanEstimate { rows: ASSUMED_ROWS, cost: 0, is_complete: true })
            }
            _ => Ok(PlanEstimate::default()),
        })
    }

    /// Whether running `plan` once costs clearly less than the lookups so far. To limit the
    /// overhead, `plan` is estimated again only after the cost of the lookups has doubled.
    pub(in crate::run) fn compare_with_lookups(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        lookups: &mut LookupCost,
    ) -> SqlResult<bool> {
        let total = lookups.total(AccessCosts::under(&self.meter.limits));
        if let Some(switch_at) = lookups.switch_at {
            if total >= switch_at {
                lookups.stop_comparing();
            }
            return Ok(total >= switch_at);
        }
        if lookups.is_small() || total < lookups.compared.saturating_mul(2) {
            return Ok(false);
        }
        lookups.compared = total;
        let is_report = self.meter.limits.is_timed && total > REPORT_COST_MIN;
        let rows_max =
            if is_report { total } else { (total / 2).min(self.count_affordable_rows()) };
        let estimate = self.estimate_plan(frame, plan, rows_max)?;
        Ok(estimate.is_complete && estimate.cost < rows_max)
    }

    /// Picks one of the candidate join orders, of which the binder prefers the first.
    ///
    /// A candidate is *ordered* if it produces rows in the query's sort order. It *fans out* if one
    /// of its lookups can return many rows, and is *unselective* if its first table is also
    /// unfiltered.
    pub(in crate::run) fn choose_candidate(
        &mut self,
        frame: &mut QueryFrame<'_>,
        candidates: &[JoinCandidate],
    ) -> SqlResult<CandidateChoice> {
        let position = match (frame.rows_wanted, candidates.iter().position(|it| it.is_ordered)) {
            (Some(_), Some(ordered)) => {
                self.find_small_candidate(frame, candidates)?.unwrap_or(ordered)
            }
            // Under an unordered limit, the join stops early, so its total cost is irrelevant.
            (Some(_), None) => 0,
            _ if candidates.len() == 1 => return Ok(CandidateChoice::default()),
            _ if candidates[1..].iter().all(|it| it.is_unselective) => 0,
            _ => return self.find_cheapest(frame, candidates),
        };
        let chosen = &candidates[position];
        let is_final = chosen.start.uses_index() && chosen.positions.len() <= JOIN_ORDERS_MAX;
        Ok(CandidateChoice { position, is_final })
    }

    /// Finds an unordered candidate with few enough rows to sort. That is safer than an ordered
    /// scan, which may read a whole table before it finds enough matches.
    fn find_small_candidate(
        &mut self,
        frame: &mut QueryFrame<'_>,
        candidates: &[JoinCandidate],
    ) -> SqlResult<Option<usize>> {
        let rows_max = SORTED_ROWS_MAX.min(self.count_affordable_rows());
        for (at, candidate) in candidates.iter().enumerate().filter(|it| !it.1.is_ordered) {
            // Skip candidates whose lookups can return far more rows than estimated. The preferred
            // candidate, at position 0, is skipped only if its first table is also unfiltered.
            let is_risky = if at == 0 { candidate.is_unselective } else { candidate.fans_out };
            if !is_risky && self.estimate_plan(frame, &candidate.plan, rows_max)?.is_complete {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// The cheapest candidate. The first one wins unless another costs less than
    /// half as much.
    fn find_cheapest(
        &mut self,
        frame: &mut QueryFrame<'_>,
        candidates: &[JoinCandidate],
    ) -> SqlResult<CandidateChoice> {
        for rows_max in self.list_estimate_bounds() {
            let preferred = self.estimate_plan(frame, &candidates[0].plan, rows_max)?;
            // Keep the preferred candidate if its cost is unknown (0) or small.
            if preferred.cost == 0 || preferred.is_complete && preferred.cost <= SMALL_COST_MAX {
                let is_final = preferred.is_complete && !candidates[0].can_multiply_table();
                return Ok(CandidateChoice { position: 0, is_final });
            }
            // The cost to beat, and the position of the best candidate so far.
            let mut best = (preferred.cost / 2, 0);
            for (at, other) in
                candidates.iter().enumerate().skip(1).filter(|it| !it.1.is_unselective)
            {
                let estimate = self.estimate_plan(frame, &other.plan, rows_max)?;
                if estimate.is_complete {
                    best = best.min((estimate.cost, at));
                }
            }
            if best.1 != 0 || preferred.is_complete {
                let (cost, position) = best;
                let is_final =
                    cost <= ESTIMATED_ROWS_MAX[1] && !candidates[position].can_multiply_table();
                return Ok(CandidateChoice { position, is_final });
            }
        }
        Ok(CandidateChoice::default())
    }
}
