//! Runs `EXISTS` and `IN` subqueries as semi-joins. A *key* is the value by which an outer row is
//! matched with the subquery's rows.
//!
//! `optimize::rules::semi_join` plans each such subquery in two ways:
//!
//! - Probe: run the subquery once for each outer row, restricted to that row's key.
//! - Load: run it once and buffer all its keys, which can then also narrow the outer scan.
//!
//! Row estimates choose between the two before the outer scan starts. Execution switches from
//! probing to loading once the probes have become more expensive.

use crate::base::SqlResult;
use crate::plan::{BoundSubquery, ConditionPlan, ScanPlan};
use crate::run::planning::estimate::LookupCost;
use crate::run::{QueryFrame, SqlSession};
use crate::value::SqlValue;

/// Loading this many keys costs about as much as reading one outer row and probing for it.
const KEYS_PER_PROBE: usize = 4;
/// The keys that are loaded on the strength of an estimate, before any probe.
pub(in crate::run) const LOADED_KEYS_MAX: usize = 262_144;

impl SqlSession<'_> {
    /// Probes whether the subquery `keys` returns `key`, or any row if `key` is null. Returns
    /// `None` if the caller should search the subquery's full result instead.
    pub(in crate::run) fn probe_key(
        &mut self,
        frame: &mut QueryFrame<'_>,
        keys: &BoundSubquery,
        key: &SqlValue,
    ) -> SqlResult<Option<bool>> {
        let Some(probe) = keys.probe.as_ref().filter(|_| frame.buffers[keys.buffer].is_none())
        else {
            return Ok(None);
        };
        // Do not probe for `IN` if the statement's functions can write: later probes would see
        // those writes.
        if frame.drains_scans && !probe.is_exists {
            return Ok(None);
        }
        let mut cost = frame.probe_costs.get(&keys.buffer).copied().unwrap_or_default();
        // Switch to loading if that is now cheaper. If loading fails, keep probing.
        if self.compare_with_lookups(frame, &keys.plan, &mut cost)?
            && self.try_buffering(frame, |it, frame| it.eval_subquery(frame, keys))?.is_some()
        {
            return Ok(None);
        }
        let rows_read = self.meter.read_rows();
        frame.slots[probe.slot] = key.clone();
        frame.rows_wanted = Some(1);
        let plan = if key.is_null() { &keys.plan } else { &probe.plan };
        // The sink stops the plan at the first row, so a plan that runs to its end found nothing.
        let is_found = !self.run_plan(frame, plan, &mut |_, _| Ok(false))?;
        cost.add_lookup(self.meter.read_rows() - rows_read);
        frame.probe_costs.insert(keys.buffer, cost);
        Ok(Some(is_found))
    }

    /// Loads the keys of the subqueries in `conditions` where that is cheaper than probing, so that
    /// the keys can narrow `scan`. An entry in `frame.probe_costs` marks a subquery for which this
    /// statement has already made the choice.
    pub(in crate::run) fn load_narrowing_keys(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        conditions: &[ConditionPlan],
        is_limited: bool,
    ) -> SqlResult<()> {
        for condition in conditions {
            if let ConditionPlan::AnyOf(branches) = condition {
                for branch in branches {
                    self.load_narrowing_keys(frame, scan, branch, is_limited)?;
                }
            } else if let ConditionPlan::Test(test) = condition
                && let Some((keys, probe)) = test.value.as_probed()
                && !frame.probe_costs.contains_key(&keys.buffer)
            {
                // If the estimates are inconclusive, load the keys for `IN` and probe for `EXISTS`.
                if self
                    .is_loading_cheaper(frame, keys, scan, is_limited)?
                    .unwrap_or(!probe.is_exists)
                {
                    self.try_buffering(frame, |it, frame| it.eval_subquery(frame, keys))?;
                }
                frame.probe_costs.insert(keys.buffer, LookupCost::default());
            }
        }
        Ok(())
    }

    /// Whether loading `keys` is cheaper than a probe for each row of `scan`. `None` if the
    /// estimates are inconclusive.
    fn is_loading_cheaper(
        &mut self,
        frame: &mut QueryFrame<'_>,
        keys: &BoundSubquery,
        scan: &ScanPlan,
        is_limited: bool,
    ) -> SqlResult<Option<bool>> {
        // Estimate both sides with a growing row limit, until one is known to be cheaper. A scan
        // with a `LIMIT` may stop early, so it gets only two rounds.
        let rounds = if is_limited { 2 } else { usize::MAX };
        let mut bounds = self.list_estimate_bounds();
        bounds.extend(self.meter.limits.is_timed.then_some(LOADED_KEYS_MAX));
        for rows_max in bounds.into_iter().take(rounds) {
            let outer = self.estimate_scan(frame, scan, rows_max / KEYS_PER_PROBE)?;
            let probe_cost = outer.cost.saturating_mul(KEYS_PER_PROBE).min(rows_max);
            if outer.is_complete && outer.cost <= 1 {
                return Ok(Some(false));
            }
            // The outer scan has no estimate.
            if probe_cost == 0 {
                break;
            }
            let inner = self.estimate_plan(frame, &keys.plan, probe_cost)?;
            let is_cheaper = inner.is_complete && inner.cost < probe_cost;
            if is_cheaper || outer.is_complete {
                return Ok(Some(is_cheaper));
            }
        }
        Ok(None)
    }
}
