//! The dispatch over plan nodes ([`SqlSession::run_plan`]), and the simple operators:
//! set-returning calls and limits.
//!
//! An operator writes each row into the frame's slots and calls `sink`. It returns false if the
//! sink asked it to stop.

use std::cmp::Ordering;
use std::iter::Peekable;

use super::row_batch::{FilterConsumer, ProjectionConsumer, RowConsumer, SinkConsumer};
use super::set_operations::SetOperationRun;
use crate::base::limits::{BYTES_PER_UNIT, with_stack};
use crate::base::{SqlResult, SqlState, sqlstate};
use crate::builtins::{CallContext, SeriesValues, open_series};
use crate::plan::patterns::is_call_of;
use crate::plan::*;
use crate::run::{QueryFrame, RowList, RowSink, SqlSession};
use crate::syntax::tree::SortDirection;
use crate::value::{SqlType, SqlValue};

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
        let (left, right) = if is_reversed { (&b[at], &a[at]) } else { (&a[at], &b[at]) };
        if direction.text_order.is_linguistic() {
            left.collate_with(right, direction.json_order)
        } else {
            direction.text_order.compare(left, right, direction.json_order)
        }
    };
    keys.iter().map(compare).find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}

/// Returns the work units of finding `key` in a hash table or a sorted list.
#[inline]
pub(in crate::run) fn count_lookup_units(key: &[SqlValue]) -> usize {
    4 + SqlValue::count_bytes(key) / BYTES_PER_UNIT
}

/// The rows of a set-returning call. They must be read in order.
enum CallRows {
    Array(SqlValue),
    Series(Peekable<SeriesValues>),
    /// The index of a transition table in the session, and its loaded row.
    Transition(usize, Option<SqlValue>),
}

impl CallRows {
    /// Computes the row at `ordinal` if necessary, and returns whether it exists.
    fn load_row(&mut self, ordinal: usize, session: &mut SqlSession<'_>) -> SqlResult<bool> {
        Ok(match self {
            Self::Array(rows) => ordinal < rows.items().len(),
            Self::Series(values) => values.peek().is_some(),
            Self::Transition(index, row) => {
                *row = session.transition_tables[*index].read_row(ordinal)?;
                row.is_some()
            }
        })
    }

    fn take_row(&mut self, ordinal: usize) -> Option<SqlValue> {
        match self {
            Self::Array(rows) => rows.items().get(ordinal).cloned(),
            Self::Series(values) => values.next(),
            Self::Transition(_, row) => row.take(),
        }
    }
}

impl<'a> SqlSession<'a> {
    /// Sends the rows of `plan` to `sink`. Returns false if the sink stopped it.
    pub(in crate::run) fn run_plan(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        self.feed_consumer(frame, plan, &mut SinkConsumer { sink, reads_all: false })
    }

    /// Sends the rows of `plan` to `consumer`, in batches where both support them. Returns false if
    /// the consumer stopped it.
    pub(in crate::run) fn feed_consumer(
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
            PlanNode::Distinct(input, slots) => self.run_distinct(frame, input, slots, consumer),
            PlanNode::SetOperation { operator, is_all, sides, slots, work_buffer } => {
                let run = SetOperationRun {
                    operator: *operator,
                    is_all: *is_all,
                    sides,
                    slots: slots.clone(),
                    work_buffer: *work_buffer,
                };
                self.run_set_operation(frame, &run, consumer)
            }
            PlanNode::With(ctes, input) => self.run_with_ctes(frame, ctes, input, consumer),
            PlanNode::Buffered { buffer, cte, base } => {
                self.run_buffered(frame, *buffer, cte.as_deref(), *base, consumer)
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
            | PlanNode::Distinct(..)
            | PlanNode::SetOperation { .. }
            | PlanNode::With(..)
            | PlanNode::Buffered { .. }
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
            PlanNode::Copy(copy) => self.run_copy(frame, copy, sink),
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
            PlanNode::Limit { input, limit, offset, ties } => {
                self.run_limit(frame, input, limit.as_deref(), offset.as_deref(), ties, sink)
            }
            PlanNode::Modify(modify) => self.run_modify(frame, modify, sink),
            PlanNode::Merge(merge) => self.run_merge(frame, merge, sink),
            PlanNode::Barrier(barrier) => self.run_barrier(frame, barrier, sink),
        }
    }

    pub(in crate::run) fn fill_slots(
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
    pub(in crate::run) fn emit_rows(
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

    /// Like [`Self::emit_rows`], for rows that are read from a temporary file.
    pub(in crate::run) fn emit_stored_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        rows: &mut dyn Iterator<Item = SqlResult<Vec<SqlValue>>>,
        slots: impl Iterator<Item = usize> + Clone,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let outer_bytes = self.meter.computed_bytes;
        for row in rows {
            self.charge_stored_row()?;
            frame.restore(slots.clone(), row?);
            if !sink(self, frame)? {
                return Ok(false);
            }
            self.recount_computed_bytes(frame, outer_bytes, outer_bytes);
        }
        Ok(true)
    }

    /// Runs `plan` to its end, and buffers what `read` returns for each row.
    pub(in crate::run) fn collect_rows(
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
    pub(in crate::run) fn charge_lookup(&mut self, key: &[SqlValue]) -> SqlResult<()> {
        self.meter.spend(count_lookup_units(key))
    }

    pub(in crate::run) fn charge_sort(&mut self, count: usize, bytes: usize) -> SqlResult<()> {
        self.poll_interrupt()?;
        self.meter.spend((count + bytes / (16 * BYTES_PER_UNIT)) * count.max(1).ilog2() as usize)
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
        let collator = self.prepare_collator(&keys, &rows)?;
        self.sort_collated(&collator, &mut rows, &|a, b| collator.compare(a, b))?;
        Ok(rows.concat())
    }

    fn open_call(&mut self, frame: &mut QueryFrame<'_>, set: &SetCall) -> SqlResult<CallRows> {
        let call = &set.call;
        let limits = &self.meter.limits;
        if (limits.is_streaming() || limits.spill.is_some()) && is_call_of(call, "generate_series")
        {
            let arguments = self.eval_all(frame, &call.operands)?;
            let context =
                CallContext { session: self, result: &call.result, has_ascii_rules: false };
            return Ok(CallRows::Series(open_series(&context, &arguments)?.peekable()));
        }
        Ok(match self.eval(frame, call)? {
            value if !set.returns_set => CallRows::Array(SqlValue::array(vec![value])),
            SqlValue::Int(index) => CallRows::Transition(index as usize, None),
            rows => CallRows::Array(rows),
        })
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
            results.push(self.open_call(frame, call)?);
        }
        let outer_bytes = self.meter.computed_bytes;
        let mut ordinal = 0;
        loop {
            let mut has_row = false;
            for rows in &mut results {
                has_row |= rows.load_row(ordinal, self)?;
            }
            if !has_row {
                return Ok(true);
            }
            let bytes_before = self.meter.computed_bytes;
            for (call, rows) in calls.iter().zip(&mut results) {
                self.meter.spend(1 + call.slots.len() / 4)?;
                let row = rows.take_row(ordinal).unwrap_or_default();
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
            self.recount_computed_bytes(frame, outer_bytes, bytes_before);
            ordinal += 1;
        }
    }

    pub(in crate::run) fn eval_offset_and_limit(
        &mut self,
        frame: &mut QueryFrame<'_>,
        offset: Option<&BoundExpr>,
        limit: Option<&BoundExpr>,
    ) -> SqlResult<(usize, Option<usize>)> {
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
        Ok((offset, limit))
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
        let (offset, limit) = self.eval_offset_and_limit(frame, offset, limit)?;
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
}
