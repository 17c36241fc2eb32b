//! Estimates the rows of a plan from table sizes, index ranges and samples.
//!
//! A sample has only rows that the scan could return, and only simple tests are evaluated on it
//! ([`is_simple_test`]). Their errors are ignored.
//!
//! A [`RowEstimate`] has the `total` rows without any condition, the rows `examined` by the access
//! path, and the `rows` that remain. Its `cost` is 1 for each row of a full scan.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::limits::with_stack;
use crate::base::{OperatorWork, SqlResult};
use crate::optimize::join_costs::{AccessCosts, DEFAULT_SELECTIVITY, DistinctValues, RowEstimate};
use crate::optimize::rules::disjunctions::is_simple_test;
use crate::plan::host::{ScanRequest, TableSample};
use crate::plan::*;
use crate::run::{QueryFrame, SqlSession};
use crate::value::SqlValue;

/// The rows that are assumed for a function, and for a plan that cannot be estimated.
const ASSUMED_ROWS: f64 = 100.0;
/// The rows of a group, and the matches of a lookup, if nothing is known about their keys.
const ASSUMED_GROUP_ROWS: f64 = 8.0;
/// The maximum number of plan nodes that one estimate visits. CTEs can be reached on exponentially
/// many paths.
const VISITED_NODES_MAX: usize = 512;
/// The work units that are charged for each visited plan node.
const UNITS_PER_NODE: usize = 4;
/// The work units that are charged for each sampled value of a key.
const UNITS_PER_SAMPLED_KEY: usize = 4;

/// The state of one estimate of a join.
#[derive(Default)]
pub(in crate::run) struct EstimateContext {
    /// The size of each sample. With 0, all rows are assumed to pass unindexed conditions.
    pub(in crate::run) sample_rows: usize,
    /// The slots whose distinct values are wanted.
    pub(in crate::run) key_slots: BTreeSet<usize>,
    /// The distinct values that have been estimated so far, by slot.
    pub(in crate::run) columns: BTreeMap<usize, DistinctValues>,
    /// Whether a table could not be estimated, which invalidates the result.
    pub(in crate::run) is_incomplete: bool,
    pub(in crate::run) visited_nodes: usize,
}

impl EstimateContext {
    /// Invalidates the whole estimate, and returns a placeholder for the current plan node.
    fn abandon(&mut self) -> RowEstimate {
        self.is_incomplete = true;
        RowEstimate::default()
    }
}

/// Estimates the distinct values of a column from how often two sampled rows share one.
fn estimate_distinct(sample: &TableSample, column: usize) -> Option<DistinctValues> {
    let values: Vec<_> =
        sample.rows.iter().map(|row| &row[column]).filter(|it| !it.is_null()).collect();
    if sample.rows.len() == sample.table_rows {
        let count = BTreeSet::from_iter(values).len() as f64;
        return Some(DistinctValues { count, is_exact: true });
    }
    // A sample consists of runs of `RUN_ROWS` adjacent rows. Neighbors tend to be similar, so each
    // value is compared only with those at least one run length before it.
    let mut earlier = BTreeMap::<&SqlValue, usize>::new();
    let mut pairs = 0;
    let mut equal_pairs = 0;
    for (position, value) in values.iter().skip(TableSample::RUN_ROWS).enumerate() {
        *earlier.entry(values[position]).or_default() += 1;
        pairs += position + 1;
        equal_pairs += earlier.get(value).copied().unwrap_or(0);
    }
    if equal_pairs == 0 {
        return None;
    }
    let rows = sample.table_rows as f64;
    // A value occurs in its own row, and in other rows as often as sampled pairs are equal.
    let group_rows = 1.0 + rows * equal_pairs as f64 / pairs as f64;
    Some(DistinctValues { count: rows / group_rows, is_exact: false })
}

impl SqlSession<'_> {
    /// Estimates the rows and cost of `plan`, and adds the distinct values of its keys to
    /// `context`.
    pub(in crate::run) fn estimate_cardinality(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        context: &mut EstimateContext,
    ) -> SqlResult<RowEstimate> {
        self.meter.spend(UNITS_PER_NODE)?;
        context.visited_nodes += 1;
        context.is_incomplete |= context.visited_nodes > VISITED_NODES_MAX;
        if context.is_incomplete {
            return Ok(RowEstimate::default());
        }
        with_stack(|| self.estimate_node(frame, plan, context))
    }

    fn estimate_node(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        context: &mut EstimateContext,
    ) -> SqlResult<RowEstimate> {
        Ok(match plan {
            PlanNode::Unit => RowEstimate::new(1.0, 0.0),
            PlanNode::Values(rows, _) => RowEstimate::new(rows.len() as f64, 0.0),
            PlanNode::Scan(scan) => self.estimate_table(frame, scan, &[], context)?,
            PlanNode::Filter(input, conditions) if let PlanNode::Scan(scan) = &**input => {
                self.estimate_table(frame, scan, conditions, context)?
            }
            PlanNode::Filter(input, _) => {
                let input = self.estimate_cardinality(frame, input, context)?;
                RowEstimate { rows: input.rows * DEFAULT_SELECTIVITY, ..input }
            }
            PlanNode::Project(input, outputs, base) => {
                let copies = outputs
                    .iter()
                    .zip(*base..)
                    .filter_map(|(it, slot)| Some((it.as_slot()?, slot)));
                self.estimate_copies(frame, input, copies.collect(), context)?
            }
            // Rows that are already in memory have a known count, and cost nothing.
            PlanNode::Buffered { buffer, .. } if let Some(rows) = &frame.buffers[*buffer] => {
                RowEstimate::new(rows.count() as f64, 0.0)
            }
            PlanNode::Buffered { buffer, .. } if let Some(rows) = frame.partitions.get(buffer) => {
                RowEstimate::new(rows.count_rows() as f64, 0.0)
            }
            PlanNode::Buffered { cte: Some(cte), base, .. } => {
                let copies = cte.slots.iter().copied().zip(*base..).collect();
                self.estimate_copies(frame, &cte.plan, copies, context)?
            }
            PlanNode::Aggregate { input, keys, .. } => {
                let keys: Vec<_> = keys.iter().map(BoundExpr::as_slot).collect();
                self.estimate_groups(frame, input, &keys, context)?
            }
            PlanNode::Distinct(input, slots) => {
                let keys: Vec<_> = slots.iter().copied().map(Some).collect();
                self.estimate_groups(frame, input, &keys, context)?
            }
            PlanNode::Sort(sort) => self.estimate_cardinality(frame, &sort.input, context)?,
            PlanNode::Window { input, .. } => self.estimate_cardinality(frame, input, context)?,
            // A view's security barrier. The conditions that were pushed into the view read
            // `operands`, so compute those first.
            PlanNode::Barrier(barrier) => {
                self.speculate(frame, |it, frame| {
                    it.fill_slots(frame, &barrier.operands, barrier.slots.end)
                })?;
                self.estimate_cardinality(frame, &barrier.input, context)?
            }
            PlanNode::Limit { input, limit, .. } => {
                let input = self.estimate_cardinality(frame, input, context)?;
                let limit = match limit.as_ref().map(|it| &it.kind) {
                    Some(ExprKind::Constant(SqlValue::Int(limit))) => *limit as f64,
                    Some(_) => ASSUMED_ROWS,
                    None => input.rows,
                };
                RowEstimate { rows: input.rows.min(limit), ..input }
            }
            PlanNode::SetOperation { sides, work_buffer: None, .. } => {
                let left = self.estimate_cardinality(frame, &sides[0], context)?;
                let right = self.estimate_cardinality(frame, &sides[1], context)?;
                RowEstimate::new(left.rows + right.rows, left.cost + right.cost)
            }
            // A join whose order is chosen at run time. With a `group`, any order is possible.
            PlanNode::Choice(_, Some(group)) => self.estimate_nested_join(frame, group, context)?,
            PlanNode::Choice(candidates, None) => {
                self.estimate_cardinality(frame, &candidates[0].plan, context)?
            }
            PlanNode::Join(join) => {
                let left = self.estimate_cardinality(frame, &join.sides[0], context)?;
                let matches = if join.is_unique { 1.0 } else { ASSUMED_GROUP_ROWS };
                let lookups = left.rows * AccessCosts::under(&self.meter.limits).subquery() as f64;
                RowEstimate::new(left.rows * matches, left.cost + lookups)
            }
            _ => RowEstimate::new(ASSUMED_ROWS, ASSUMED_ROWS),
        })
    }

    /// Estimates `input`, whose columns are copied from the first to the second slot of each pair.
    fn estimate_copies(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        mut copies: Vec<(usize, usize)>,
        context: &mut EstimateContext,
    ) -> SqlResult<RowEstimate> {
        copies.retain(|(_, target)| context.key_slots.contains(target));
        context.key_slots.extend(copies.iter().map(|(source, _)| *source));
        let estimate = self.estimate_cardinality(frame, input, context)?;
        for (source, target) in copies {
            if let Some(values) = context.columns.get(&source).copied() {
                context.columns.insert(target, values);
            }
        }
        Ok(estimate)
    }

    /// Estimates the groups of `input`. `keys` has the slot of each key that is a column.
    fn estimate_groups(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        keys: &[Option<usize>],
        context: &mut EstimateContext,
    ) -> SqlResult<RowEstimate> {
        context.key_slots.extend(keys.iter().flatten());
        let input = self.estimate_cardinality(frame, input, context)?;
        let count_values = |key: &Option<usize>| {
            let values = key.and_then(|slot| context.columns.get(&slot));
            values.map_or(input.total / ASSUMED_GROUP_ROWS, |it| it.count).max(1.0)
        };
        let total = keys.iter().map(count_values).product::<f64>().min(input.total);
        Ok(RowEstimate {
            rows: total.min(input.rows),
            ..RowEstimate::new(total, input.cost + input.rows)
        })
    }

    /// Estimates `scan` under `conditions`, and the distinct values of its key columns.
    ///
    /// The host reports the size of the table, and how many rows the best index would examine.
    /// Simple conditions are then tested on a sample, and each other one is assumed to keep
    /// [`DEFAULT_SELECTIVITY`] of the rows.
    fn estimate_table(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        conditions: &[BoundExpr],
        context: &mut EstimateContext,
    ) -> SqlResult<RowEstimate> {
        // Choose the columns to sample: those of simple tests, and the keys that are not unique.
        let slots = scan.base..scan.base + scan.table.width();
        let (unique_keys, other_keys): (Vec<usize>, Vec<usize>) = context
            .key_slots
            .range(slots.clone())
            .copied()
            .partition(|key| scan.is_unique_by(|slot| slot == *key));
        let (tests, untested): (Vec<&BoundExpr>, Vec<&BoundExpr>) =
            conditions.iter().partition(|it| {
                let is_row_slot = |_: usize| true;
                let is_loaded = |buffer: usize| frame.buffers[buffer].is_some();
                is_simple_test(it) && !it.is_costly(&is_row_slot, &is_loaded)
            });
        let mut columns: Vec<_> = slots.clone().map(|slot| other_keys.contains(&slot)).collect();
        for test in &tests {
            // `reads` stops at the first `true`, so returning `false` visits every slot.
            test.reads(|slot| {
                if slots.contains(&slot) {
                    columns[slot - scan.base] = true;
                }
                false
            });
        }
        let sample_rows = if columns.contains(&true) { context.sample_rows } else { 0 };

        // Get the sample and the best access path. The estimate needs both.
        let Some(sample) = self.read_sample(frame, scan, &columns, sample_rows)? else {
            return Ok(context.abandon());
        };
        let path = self.estimate_scan(frame, scan, usize::MAX)?;
        if !path.is_complete {
            return Ok(context.abandon());
        }

        // Record the distinct values of each key.
        let total = sample.table_rows as f64;
        for key in unique_keys {
            context.columns.insert(key, DistinctValues { count: total, is_exact: true });
        }
        for key in other_keys {
            self.meter.spend(UNITS_PER_SAMPLED_KEY * sample.rows.len())?;
            context.columns.extend(estimate_distinct(&sample, key - scan.base).map(|it| (key, it)));
        }

        // The conditions cannot keep more rows than the access path examines.
        let examined = (path.cost as f64).min(total);
        let mut rows = examined;
        if context.sample_rows > 0 {
            let assumed = if tests.is_empty() { 1.0 } else { DEFAULT_SELECTIVITY };
            let selectivity =
                self.measure_selectivity(frame, scan, &tests, sample)?.unwrap_or(assumed);
            let mut matching_rows = total * selectivity;
            for _ in &untested {
                matching_rows *= DEFAULT_SELECTIVITY;
            }
            rows = matching_rows.min(examined);
        }
        let access = AccessCosts::under(&self.meter.limits);
        // A full scan costs 1 per row, which caps the cost of fetching rows through an index.
        let cost = access.lookup as f64 + (examined * access.fetch as f64).min(total);
        Ok(RowEstimate { total, examined, rows, cost })
    }

    /// Reads the table's size and a sample of `columns`, with the rights of `scan`. Returns `None`
    /// if the host cannot or refuses; the scan itself reports any such error.
    fn read_sample(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        columns: &[bool],
        rows_wanted: usize,
    ) -> SqlResult<Option<TableSample>> {
        if scan.table.is_system {
            return Ok(None);
        }
        if scan.table.is_temporary {
            let table_rows = self.temporary.count_versions(&scan.table)?;
            return Ok(Some(TableSample { table_rows, ..TableSample::default() }));
        }
        let request = ScanRequest {
            columns: Some(columns),
            rows_wanted,
            ..ScanRequest::new(&scan.table, &[])
        };
        let was_definer = self.set_definer(self.is_definer || scan.as_owner);
        let sample = self.speculate(frame, |it, _| it.host.sample_rows(&request, &mut it.meter));
        self.set_definer(was_definer);
        let sample = sample?.flatten();
        if let Some(sample) = sample.as_ref().filter(|it| it.drawn_rows > 0)
            && let Some(profile) = self.host.profile()
        {
            let work = OperatorWork {
                runs: 1,
                rows_read: sample.drawn_rows as u64,
                ..OperatorWork::default()
            };
            profile.record_operator(Some(scan.table.clone()), "sample", work);
        }
        Ok(sample)
    }

    /// The share of the table's rows that are visible and pass `tests`.
    fn measure_selectivity(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        tests: &[&BoundExpr],
        sample: TableSample,
    ) -> SqlResult<Option<f64>> {
        if sample.drawn_rows == 0 {
            return Ok(None);
        }
        self.speculate(frame, |session, frame| {
            let mut matches = 0.0_f64;
            'rows: for row in sample.rows {
                frame.restore(scan.base.., row);
                for test in tests {
                    if !session.eval(frame, test)?.is_true() {
                        continue 'rows;
                    }
                }
                matches += 1.0;
            }
            // A sample without matches shows only that they are rare.
            Ok(matches.max(0.5) / sample.drawn_rows as f64)
        })
    }
}
