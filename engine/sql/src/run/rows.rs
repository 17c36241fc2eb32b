//! The dispatch over plan nodes ([`SqlSession::run_plan`]), and the simple operators:
//! set-returning calls, limits, set operations and CTEs.
//!
//! An operator writes each row into the frame's slots and calls `sink`. It returns false if the
//! sink asked it to stop.

use std::cmp::Ordering;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

use super::row_batch::{FilterConsumer, ProjectionConsumer, RowConsumer, SinkConsumer};
use super::row_table::KeyTable;
use super::{QueryFrame, RowList, RowSink};
use crate::limits::{BYTES_PER_STEP, with_stack};
use crate::plan::*;
use crate::syntax::tree::SetOperator;
use crate::value::collation::COLLATED_BYTES_MAX;
use crate::{SortDirection, SqlResult, SqlSession, SqlState, SqlType, SqlValue, sqlstate};

pub(crate) fn compare_rows(
    keys: &[(usize, SortDirection)],
    a: &[SqlValue],
    b: &[SqlValue],
) -> Ordering {
    let compare = |&(at, direction): &(usize, SortDirection)| {
        // `collate` sorts nulls last, so reversing it puts them first.
        let is_reversed = if a[at].is_null() || b[at].is_null() {
            direction.nulls_first
        } else {
            direction.is_descending
        };
        if is_reversed { b[at].collate(&a[at]) } else { a[at].collate(&b[at]) }
    };
    keys.iter().map(compare).find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}

/// Returns the extra work, in budget steps, of comparing `value` by collation instead of by bytes.
pub(super) fn count_collation_steps(value: &SqlValue) -> usize {
    match value {
        SqlValue::Text(text) => 1 + text.len().min(COLLATED_BYTES_MAX) / BYTES_PER_STEP,
        SqlValue::Citext(_) | SqlValue::Array(_) | SqlValue::Row(..) => {
            1 + value.measure().0 / BYTES_PER_STEP
        }
        _ => 0,
    }
}

/// Returns the work, in budget steps, of finding `key` in a hash table or a sorted list.
#[inline]
pub(super) fn count_lookup_steps(key: &[SqlValue]) -> usize {
    4 + SqlValue::count_bytes(key) / BYTES_PER_STEP
}

impl<'a> SqlSession<'a> {
    /// Sends the rows of `plan` to `sink`. Returns false if the sink stopped it.
    pub(super) fn run_plan(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        self.feed_consumer(frame, plan, &mut SinkConsumer { sink, reads_all: false })
    }

    /// Sends the rows of `plan` to `consumer`, in batches where both support them. Returns false if
    /// the consumer stopped it.
    pub(super) fn feed_consumer(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        self.meter.spend(1)?;
        self.poll_interrupt()?;
        with_stack(|| match plan {
            PlanNode::Unit => consumer.push_row(self, frame),
            PlanNode::Scan(scan) => self.run_scan(frame, scan, consumer),
            PlanNode::Filter(input, conditions) => {
                self.feed_consumer(frame, input, &mut FilterConsumer { conditions, next: consumer })
            }
            PlanNode::Project(input, outputs, base) => {
                let mut projection = ProjectionConsumer { outputs, base: *base, next: consumer };
                self.feed_consumer(frame, input, &mut projection)
            }
            PlanNode::Join(join) => self.run_join(frame, join, consumer),
            PlanNode::Choice(candidates, group) => {
                self.run_choice(frame, candidates, group.as_deref(), consumer)
            }
            _ => self.run_row_operator(frame, plan, &mut |session, frame| {
                consumer.push_row(session, frame)
            }),
        })
    }

    /// Runs an operator that produces its rows one at a time.
    fn run_row_operator(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        match plan {
            PlanNode::Unit
            | PlanNode::Scan(_)
            | PlanNode::Filter(..)
            | PlanNode::Project(..)
            | PlanNode::Join(_)
            | PlanNode::Choice(..) => unreachable!("`feed_consumer` runs this operator"),
            PlanNode::Values(rows, base) => {
                for row in rows {
                    self.fill_slots(frame, row, *base)?;
                    if !sink(self, frame)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            PlanNode::Expand { input, calls, ordinal_slot } => {
                self.run_plan(frame, input, &mut |session, frame| {
                    session.run_calls(frame, calls, *ordinal_slot, sink)
                })
            }
            PlanNode::Aggregate { input, keys, sets, calls, carried } => {
                let grouping = super::aggregate::RowGrouping { keys, sets, carried };
                self.run_aggregate(frame, input, grouping, calls, sink)
            }
            PlanNode::Window { input, calls, carried } => {
                self.run_window(frame, input, calls, carried, sink)
            }
            PlanNode::Sort(sort) => self.run_sort(frame, sort, None, sink),
            PlanNode::Distinct(input, slots) => self.run_distinct(frame, input, slots, sink),
            PlanNode::Limit { input, limit, offset, ties } => {
                self.run_limit(frame, input, limit.as_deref(), offset.as_deref(), ties, sink)
            }
            PlanNode::SetOperation { operator, is_all, sides, slots, work_buffer } => {
                match operator {
                    SetOperator::Union => {
                        self.run_union(frame, sides, *is_all, slots, *work_buffer, sink)
                    }
                    _ => self.run_intersect_or_except(
                        frame,
                        sides,
                        *operator == SetOperator::Intersect,
                        *is_all,
                        slots,
                        sink,
                    ),
                }
            }
            PlanNode::With(ctes, input) => {
                ctes.iter().for_each(|cte| frame.buffers[cte.buffer] = None);
                // A write whose rows are read runs before any scan is open. As in PostgreSQL, the
                // other writes follow the main statement, in reverse order.
                let writes = ctes.iter().filter(|cte| cte.is_write);
                for cte in writes.clone().filter(|cte| cte.reader_count.load(Relaxed) > 0) {
                    self.load_cte(frame, cte)?;
                }
                let wants_more = self.run_plan(frame, input, sink)?;
                for cte in writes.rev() {
                    self.load_cte(frame, cte)?;
                }
                Ok(wants_more)
            }
            PlanNode::Buffered { cte: Some(cte), base, .. } if cte.is_streamed.load(Relaxed) => {
                frame.rows_wanted = None;
                let mut row = Vec::new();
                self.run_plan(frame, &cte.plan, &mut |session, frame| {
                    row.extend(frame.read_slots(&cte.slots));
                    session.emit_rows(frame, [row.drain(..)], *base.., sink)
                })
            }
            PlanNode::Buffered { buffer, cte, base } => {
                if let Some(partition) = frame.partitions.get(buffer).cloned() {
                    let rows = partition.list_rows().map(|row| row.iter().cloned());
                    return self.emit_rows(frame, rows, *base.., sink);
                }
                cte.as_ref().map(|cte| self.load_cte(frame, cte)).transpose()?;
                let rows = frame.buffers[*buffer].clone().unwrap_or_default();
                self.emit_rows(frame, rows.iter().map(|row| row.iter().cloned()), *base.., sink)
            }
            PlanNode::Modify(modify) => self.run_modify(frame, modify, sink),
            PlanNode::Merge(merge) => self.run_merge(frame, merge, sink),
            PlanNode::Barrier(barrier) => self.run_barrier(frame, barrier, sink),
        }
    }

    pub(super) fn fill_slots(
        &mut self,
        frame: &mut QueryFrame<'_>,
        outputs: &[BoundExpr],
        base: usize,
    ) -> SqlResult<()> {
        for (output, slot) in outputs.iter().zip(base..) {
            frame.slots[slot] = self.eval(frame, output)?;
        }
        Ok(())
    }

    /// Loads each of `rows` into `slots`, and calls `sink` for it.
    pub(super) fn emit_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        rows: impl IntoIterator<Item = impl IntoIterator<Item = SqlValue, IntoIter: ExactSizeIterator>>,
        slots: impl Iterator<Item = usize> + Clone,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        for row in rows {
            let row = row.into_iter();
            self.meter.spend(1 + row.len() / 4)?;
            self.poll_interrupt()?;
            frame.restore(slots.clone(), row);
            if !sink(self, frame)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Runs `plan` to its end, and buffers what `read` returns for each row.
    pub(super) fn collect_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        mut read: impl FnMut(&mut Self, &mut QueryFrame<'_>) -> SqlResult<Vec<SqlValue>>,
    ) -> SqlResult<RowList> {
        let mut rows = Vec::new();
        frame.rows_wanted = None;
        self.drain_plan(frame, plan, &mut |session, frame| {
            let row = read(session, frame)?;
            rows.push(session.retain_row(row)?);
            Ok(true)
        })?;
        Ok(rows)
    }

    /// Charges for finding `key` in a hash table or a sorted list.
    pub(super) fn charge_lookup(&mut self, key: &[SqlValue]) -> SqlResult<()> {
        self.meter.spend(count_lookup_steps(key))
    }

    pub(super) fn charge_sort(&mut self, count: usize, bytes: usize) -> SqlResult<()> {
        self.poll_interrupt()?;
        self.meter.spend((count + bytes / (16 * BYTES_PER_STEP)) * count.max(1).ilog2() as usize)
    }

    /// Sorts `values` as `ORDER BY` does, and charges for it.
    pub(crate) fn sort_values(
        &mut self,
        values: &[SqlValue],
        direction: SortDirection,
    ) -> SqlResult<Vec<SqlValue>> {
        let keys = [(0, direction)];
        let mut rows: Vec<_> = values.iter().map(|value| vec![value.clone()]).collect();
        self.charge_sort(rows.len(), SqlValue::count_bytes(values))?;
        self.charge_collation(&keys, &rows)?;
        self.sort_interruptibly(&mut rows, &|a, b| compare_rows(&keys, a, b))?;
        Ok(rows.concat())
    }

    /// Charges the work budget for the string comparisons of sorting `rows` by `keys`.
    pub(super) fn charge_collation(
        &mut self,
        keys: &[(usize, SortDirection)],
        rows: &[Vec<SqlValue>],
    ) -> SqlResult<()> {
        let values =
            rows.iter().flat_map(|row| keys.iter().filter_map(move |(at, _)| row.get(*at)));
        let steps: usize = values.map(count_collation_steps).sum();
        self.poll_interrupt()?;
        self.meter.spend(steps * rows.len().max(1).ilog2() as usize)
    }

    fn run_distinct(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        slots: &[usize],
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut seen = KeyTable::default();
        let mut key = Vec::new();
        let wants_more = self.run_plan(frame, input, &mut |session, frame| {
            key.clear();
            key.extend(frame.read_slots(slots));
            if session.insert_if_new(&mut seen, &key)? { sink(session, frame) } else { Ok(true) }
        })?;
        self.meter.release(seen.bytes);
        Ok(wants_more)
    }

    fn load_cte(&mut self, frame: &mut QueryFrame<'_>, cte: &BoundCte) -> SqlResult<()> {
        if frame.buffers[cte.buffer].is_none() {
            let rows = self.collect_rows(frame, &cte.plan, |_, frame| {
                Ok(frame.save(cte.slots.iter().copied()))
            })?;
            frame.buffers[cte.buffer] = Some(Rc::new(rows));
        }
        Ok(())
    }

    /// Emits the results of set-returning calls side by side. Shorter results are padded with
    /// nulls.
    fn run_calls(
        &mut self,
        frame: &mut QueryFrame<'_>,
        calls: &[SetCall],
        ordinal_slot: usize,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut results = Vec::new();
        for call in calls {
            let value = self.eval(frame, &call.call)?;
            results.push(if call.returns_set { value } else { SqlValue::array(vec![value]) });
        }
        for ordinal in 0..results.iter().map(|rows| rows.items().len()).max().unwrap_or(0) {
            for (call, rows) in calls.iter().zip(&results) {
                self.meter.spend(1 + call.slots.len() / 4)?;
                let row = rows.items().get(ordinal).cloned().unwrap_or_default();
                if call.is_spread {
                    // A function that returns `record` has its columns declared by the query.
                    let row = row.cast(&SqlType::Record, &call.call.result, &mut self.meter)?;
                    frame.restore(
                        call.slots.clone(),
                        row.items().iter().cloned().chain(std::iter::repeat(SqlValue::Null)),
                    );
                } else {
                    frame.slots[call.slots.start] = row;
                }
            }
            self.poll_interrupt()?;
            frame.slots[ordinal_slot] = SqlValue::Int(ordinal as i64 + 1);
            if !sink(self, frame)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn run_limit(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        limit: Option<&BoundExpr>,
        offset: Option<&BoundExpr>,
        ties: &[usize],
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut read = |count: Option<&BoundExpr>, code: SqlState| match count
            .map(|it| self.eval(frame, it))
            .transpose()?
        {
            Some(SqlValue::Int(count)) => usize::try_from(count)
                .map(Some)
                .map_err(|_| error!(code, "LIMIT and OFFSET must not be negative")),
            _ => Ok(None),
        };
        let offset =
            read(offset, sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?.unwrap_or(0);
        let limit = read(limit, sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?;
        if limit == Some(0) {
            return Ok(true);
        }
        let (end, mut count, mut wants_more) =
            (limit.map(|limit| limit.saturating_add(offset)), 0, true);
        frame.rows_wanted = end;
        let mut last_keys = None;
        let limited: RowSink<'_, 'a> = &mut |session, frame| {
            count += 1;
            if !ties.is_empty() && end.is_some_and(|end| count >= end) {
                let keys = frame.save(ties.iter().copied());
                session.charge_lookup(&keys)?;
                if *last_keys.get_or_insert_with(|| keys.clone()) != keys {
                    return Ok(false);
                }
            }
            wants_more = count <= offset || sink(session, frame)?;
            Ok(wants_more && (Some(count) != end || !ties.is_empty()))
        };
        match input {
            PlanNode::Sort(sort) if ties.is_empty() => self.run_sort(frame, sort, end, limited)?,
            _ => self.run_plan(frame, input, limited)?,
        };
        Ok(wants_more)
    }

    /// Runs both sides in turn. With a `work_buffer`, this is a recursive CTE: the right side
    /// repeats on the rows of the previous iteration until it produces none.
    fn run_union(
        &mut self,
        frame: &mut QueryFrame<'_>,
        sides: &[PlanNode; 2],
        is_all: bool,
        slots: &std::ops::Range<usize>,
        work_buffer: Option<usize>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut seen = KeyTable::default();
        let mut side = 0;
        loop {
            let mut produced = Vec::new();
            let is_complete = self.run_plan(frame, &sides[side], &mut |session, frame| {
                if !is_all && !session.insert_if_new(&mut seen, &frame.slots[slots.clone()])? {
                    return Ok(true);
                }
                if work_buffer.is_some() {
                    produced.push(session.retain_row(frame.save(slots.clone()))?);
                }
                sink(session, frame)
            })?;
            match work_buffer {
                // Feed the new rows to the next iteration of the recursive term.
                Some(buffer) if is_complete && !produced.is_empty() => {
                    frame.buffers[buffer] = Some(Rc::new(produced))
                }
                // A plain union continues with its right side.
                None if is_complete && side == 0 => {}
                _ => {
                    self.meter.release(seen.bytes);
                    return Ok(is_complete);
                }
            }
            side = 1;
        }
    }

    /// Runs `INTERSECT` if `keeps_common` is set, and `EXCEPT` otherwise.
    fn run_intersect_or_except(
        &mut self,
        frame: &mut QueryFrame<'_>,
        sides: &[PlanNode; 2],
        keeps_common: bool,
        is_all: bool,
        slots: &std::ops::Range<usize>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut right = KeyTable::default();
        let mut counts: Vec<usize> = Vec::new();
        frame.rows_wanted = None;
        self.run_plan(frame, &sides[1], &mut |session, frame| {
            let number = session.add_key(&mut right, &frame.slots[slots.clone()])?;
            counts.resize(right.count(), 0);
            counts[number] += 1;
            Ok(true)
        })?;
        let mut seen = KeyTable::default();
        let wants_more = self.run_plan(frame, &sides[0], &mut |session, frame| {
            let row = &frame.slots[slots.clone()];
            session.charge_lookup(row)?;
            let common = right.find(row).filter(|number| counts[*number] > 0);
            // With `ALL`, each right row matches only one left row.
            if is_all && let Some(number) = common {
                counts[number] -= 1;
            }
            if common.is_some() == keeps_common
                && (is_all || session.insert_if_new(&mut seen, row)?)
            {
                sink(session, frame)
            } else {
                Ok(true)
            }
        })?;
        self.meter.release(right.bytes + seen.bytes);
        Ok(wants_more)
    }
}
