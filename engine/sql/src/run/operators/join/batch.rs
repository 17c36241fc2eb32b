//! Batches the lookups of a large join. Planning and opening a scan costs much more than reading a
//! few rows, so left rows are queued, one scan with `IN` reads their matches into the join's
//! buffer, and the rows are then joined in their original order.
//!
//! A [`LookupBatch`] is that queue. A [`RowBatch`] is only rows stored by column: the queue uses
//! one, but its rows can still be joined one at a time.
//!
//! In the `sides`, `keys` and `slots` of a [`JoinPlan`], index 0 is the left side and 1 the right.

use std::slice::from_ref;

use super::consumers::ProbeConsumer;
use super::{JoinBuffer, JoinRun};
use crate::base::SqlResult;
use crate::optimize::join_costs::{ROWS_PER_KEY_MAX, can_batch_lookups};
use crate::plan::host::ScanOperator;
use crate::plan::{BoundExpr, ConditionPlan, JoinPlan, PlanNode, ScanPlan, TestPlan};
use crate::run::operators::row_batch::{RowBatch, RowConsumer};
use crate::run::{QueryFrame, SqlSession};
use crate::value::{SqlMeter, SqlValue};

/// The maximum number of left rows in one batch.
const BATCH_ROWS_MAX: usize = 512;
/// A batch ends early once its left rows have this size.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Copying this many columns of a row costs one unit of the statement's budget.
const COLUMNS_PER_UNIT: usize = 4;

/// Whether the join's buffer has the matches of all queued rows.
#[derive(Clone, Copy, PartialEq)]
enum PrefetchOutcome {
    Complete,
    /// An error or a lack of memory stopped the scan.
    Abandoned,
}

/// The left rows that wait for their matches.
pub(super) struct LookupBatch<'p> {
    /// The condition by which a single lookup finds its key.
    key_test: &'p TestPlan,
    /// Has a column for each slot of the left side that the statement uses.
    rows: RowBatch,
    /// The key of each row.
    keys: Vec<SqlValue>,
    bytes: usize,
}

/// The scan of a plan that only reads and filters one table.
fn find_scan(plan: &PlanNode) -> Option<&ScanPlan> {
    match plan {
        PlanNode::Scan(scan) => Some(&**scan),
        PlanNode::Filter(input, _) => find_scan(input),
        _ => None,
    }
}

/// Adds `test` to the scan that [`find_scan`] returns.
fn narrow_scan(plan: &mut PlanNode, test: TestPlan) {
    match plan {
        PlanNode::Scan(scan) => scan.conditions.push(ConditionPlan::Test(test)),
        PlanNode::Filter(input, _) => narrow_scan(input, test),
        _ => {}
    }
}

/// The test `column = key`, if it is all that the lookup of `join` adds to the right side.
fn find_key_test(join: &JoinPlan) -> Option<&TestPlan> {
    let [key] = &join.keys[0][..] else { return None };
    let lookup = find_scan(join.lookup.as_ref()?)?;
    let right = find_scan(&join.sides[1])?;
    if !can_batch_lookups(key)
        || lookup.conditions.len() != right.conditions.len() + 1
        || lookup.search.is_some()
        || lookup.table.is_system
        || lookup.table.is_temporary
    {
        return None;
    }
    lookup.conditions.iter().find_map(|condition| {
        let ConditionPlan::Test(test) = condition else { return None };
        let is_equality = test.operator == ScanOperator::Equal && test.functions.is_empty();
        (is_equality && test.value == *key).then_some(test)
    })
}

impl<'p> LookupBatch<'p> {
    /// An empty batch, or `None` if the join would not gain from one.
    pub(super) fn open(run: &JoinRun<'p>, frame: &QueryFrame<'_>) -> Option<Self> {
        if run.buffer.is_complete || run.lookups.average_rows() > ROWS_PER_KEY_MAX {
            return None;
        }
        let slots = run.join.slots[0].iter().copied().filter(|slot| frame.is_used(*slot));
        Some(Self {
            key_test: find_key_test(run.join)?,
            rows: RowBatch::new(slots),
            keys: Vec::new(),
            bytes: 0,
        })
    }

    /// Adds the keys that `buffer` lacks to it, and returns them.
    fn add_missing_keys(
        &self,
        buffer: &mut JoinBuffer,
        meter: &mut SqlMeter,
    ) -> SqlResult<Vec<SqlValue>> {
        let mut missing = Vec::new();
        for key in &self.keys {
            // `add_key` returns the key's number, and only a new key gets the next unused one.
            let next_number = buffer.keys.count();
            if !key.is_null() && buffer.add_key(from_ref(key)) == next_number {
                missing.push(key.clone());
            }
        }
        buffer.charge_additions(meter)?;
        Ok(missing)
    }

    /// The right side of `join`, narrowed to `keys`.
    fn plan_lookup(&self, join: &JoinPlan, keys: Vec<SqlValue>) -> PlanNode {
        let value =
            BoundExpr::constant(SqlValue::array(keys), self.key_test.value.result.to_array());
        let mut plan = join.sides[1].clone();
        narrow_scan(
            &mut plan,
            TestPlan { operator: ScanOperator::In, value, ..self.key_test.clone() },
        );
        plan
    }
}

impl<'a> SqlSession<'a> {
    /// Queues the current left row, or joins it at once if there is no batch. Returns whether
    /// `consumer` wants more rows.
    pub(super) fn queue_left_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let Some(batch) = &mut run.batch else { return self.join_row(frame, run, consumer) };
        let key = self.eval(frame, &batch.key_test.value)?;
        for column in &mut batch.rows.columns {
            let value = &frame.slots[column.slot];
            batch.bytes += SqlValue::count_held_bytes(from_ref(value));
            column.values.push(value.clone());
        }
        batch.bytes += SqlValue::count_bytes(from_ref(&key));
        batch.keys.push(key);
        if batch.keys.len() < BATCH_ROWS_MAX && batch.bytes < BATCH_BYTES_MAX {
            return Ok(true);
        }
        self.join_batch(frame, run, consumer)
    }

    /// Joins the queued rows, and returns whether `consumer` wants more rows.
    pub(super) fn join_batch(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let Some(batch) = run.batch.take() else { return Ok(true) };
        if batch.keys.is_empty() {
            return Ok(true);
        }
        // The queued rows count against the memory limit until they are joined.
        self.meter.retain(batch.bytes)?;
        self.buffer_if_cheaper(frame, run)?;
        let is_fetched = run.buffer.is_complete
            || self.prefetch_matches(frame, run, &batch)? == PrefetchOutcome::Complete;

        let mut rows = batch.rows;
        rows.select_first(batch.keys.len());
        self.meter.spend(batch.keys.len() * (1 + rows.columns.len() / COLUMNS_PER_UNIT))?;
        // Joining overwrites the left slots. Save them, because the left plan may still be running:
        // a nested join, for example, reuses its outer row for its next match.
        let current_row = frame.save(rows.columns.iter().map(|column| column.slot));

        let is_columnar = is_fetched && frame.allows_batches && consumer.accepts_batches();
        let mut probe = ProbeConsumer { run, next: consumer, can_queue: false, row_count: 0 };
        let wants_more = if is_columnar && probe.can_probe(rows.columns.len()) {
            let wants_more = probe.probe_batch(self, frame, &mut rows)?;
            rows.finish(wants_more)?
        } else {
            self.push_each_row(frame, &mut rows, &mut probe)?
        };
        frame.restore(rows.columns.iter().map(|column| column.slot), current_row);
        self.meter.release(batch.bytes);
        // After a failed prefetch, the rest of the join runs without batches.
        if is_fetched {
            run.batch = LookupBatch::open(run, frame);
        }
        Ok(wants_more)
    }

    /// Buffers the matches of `batch`. If the attempt is abandoned, the buffer is left empty, so
    /// each row gets its own lookup.
    fn prefetch_matches(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        batch: &LookupBatch<'_>,
    ) -> SqlResult<PrefetchOutcome> {
        // As with single lookups, only unique matches stay cached.
        if !run.join.is_unique || !self.can_cache_rows() {
            self.meter.release(std::mem::take(&mut run.buffer).bytes);
        }
        let bytes_without_buffer = self.meter.statement_bytes.saturating_sub(run.buffer.bytes);
        let outcome = self.try_buffering(frame, |it, frame| it.read_matches(frame, run, batch))?;
        if outcome == Some(PrefetchOutcome::Complete) {
            return Ok(PrefetchOutcome::Complete);
        }
        // A plan that fails does not release its memory, so reset the count instead of subtracting.
        run.buffer = JoinBuffer::default();
        self.meter.statement_bytes = bytes_without_buffer;
        Ok(PrefetchOutcome::Abandoned)
    }

    /// Reads the matches of the keys that the buffer lacks, until memory runs short.
    fn read_matches(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        batch: &LookupBatch<'_>,
    ) -> SqlResult<PrefetchOutcome> {
        let join = run.join;
        let first_new_key = run.buffer.keys.count();
        let keys = batch.add_missing_keys(&mut run.buffer, &mut self.meter)?;
        let key_count = keys.len();
        if key_count == 0 {
            return Ok(PrefetchOutcome::Complete);
        }
        let plan = batch.plan_lookup(join, keys);
        let rows_before = self.meter.read_rows();
        // This scan reads every match, so clear the row count hint that a `LIMIT` may have set.
        frame.rows_wanted = None;
        let is_complete = self.run_plan(frame, &plan, &mut |session, frame| {
            let key = session.eval(frame, &join.keys[1][0])?;
            // A host can also return rows that the scan's conditions exclude.
            if let Some(number) = run.buffer.keys.find(from_ref(&key))
                && number >= first_new_key
            {
                run.buffer.add_row(Some(number), frame.read_slots(&run.slots));
                run.buffer.charge_additions(&mut session.meter)?;
            }
            Ok(session.can_cache_rows())
        })?;
        run.lookups.add_batch(key_count, self.meter.read_rows() - rows_before);
        Ok(if is_complete { PrefetchOutcome::Complete } else { PrefetchOutcome::Abandoned })
    }
}
