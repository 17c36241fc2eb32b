//! Passes rows between operators in batches.
//!
//! A consumer that reads all of its input, such as an aggregate, accepts a [`RowBatch`] as well as
//! single rows. A scan then sends each page as a batch. Filters, projections and hash joins process
//! it one expression at a time, and charge the meter for the whole batch.
//!
//! A batch is evaluated ahead of its consumer. These rules keep that unobservable:
//!
//! - A statement that writes or calls a volatile function uses no batches.
//! - A consumer that can stop early, such as `LIMIT` or `EXISTS`, receives single rows.
//! - A condition is tested only on the rows that passed the conditions before it.
//! - The error of a row is raised only after the consumer has processed all earlier rows.

use crate::base::{SqlError, SqlResult};
use crate::plan::{BoundExpr, PlanNode};
use crate::run::eval::batch::{BatchValues, can_eval_batch};
use crate::run::{QueryFrame, RowSink, SqlSession};
use crate::value::SqlValue;

/// The minimum size of a page that is sent as a batch. Fewer rows do not repay the setup.
pub(in crate::run) const BATCH_ROWS_MIN: usize = 16;
/// The maximum number of columns in a batch, which bounds its memory. Wider rows pass singly.
pub(in crate::run) const BATCH_COLUMNS_MAX: usize = 32;

/// The values of one slot, by row number.
pub(in crate::run) struct BatchColumn {
    pub(in crate::run) slot: usize,
    pub(in crate::run) values: Vec<SqlValue>,
}

/// Rows that are stored by column. A slot without a column has the frame's value in every row.
///
/// A *row number* is an index into the columns, and a *position* is an index into `selected`.
#[derive(Default)]
pub(in crate::run) struct RowBatch {
    pub(in crate::run) columns: Vec<BatchColumn>,
    /// The numbers of the rows that no filter has rejected, in ascending order.
    pub(in crate::run) selected: Vec<usize>,
    /// The error of the earliest row that has failed. That row follows all selected rows.
    error: Option<SqlError>,
}

impl RowBatch {
    /// Creates an empty batch with a column for each of `slots`.
    pub(in crate::run) fn new(slots: impl Iterator<Item = usize>) -> Self {
        let columns = slots.map(|slot| BatchColumn { slot, values: Vec::new() }).collect();
        Self { columns, ..Self::default() }
    }

    /// Selects the first `count` rows.
    pub(in crate::run) fn select_first(&mut self, count: usize) {
        self.selected.clear();
        self.selected.extend(0..count);
    }

    pub(in crate::run) fn find_column(&self, slot: usize) -> Option<usize> {
        self.columns.iter().rposition(|column| column.slot == slot)
    }

    /// Copies the row at `position` into the frame's slots.
    pub(in crate::run) fn load_row(&self, position: usize, frame: &mut QueryFrame<'_>) {
        let row = self.selected[position];
        for column in &self.columns {
            frame.slots[column.slot] = column.values[row].clone();
        }
    }

    /// Records that the row at `position` failed, and deselects it and all later rows. An error
    /// that ends the whole call, such as an exceeded limit, is returned at once.
    pub(in crate::run) fn defer_error(
        &mut self,
        position: usize,
        error: SqlError,
    ) -> SqlResult<()> {
        if !error.is_local() {
            return Err(error);
        }
        self.selected.truncate(position);
        self.error = Some(error);
        Ok(())
    }

    /// Raises the deferred error, unless the consumer has stopped before the row that failed. The
    /// producer of a batch calls this with the result of its sink.
    pub(in crate::run) fn finish(&mut self, wants_more: bool) -> SqlResult<bool> {
        match self.error.take() {
            Some(error) if wants_more => Err(error),
            _ => Ok(wants_more),
        }
    }

    /// Adds a column that has `values` in the selected rows.
    pub(in crate::run) fn add_column(&mut self, slot: usize, values: &BatchValues) {
        let row_count = self.selected.last().map_or(0, |last| last + 1);
        let mut column = vec![SqlValue::Null; row_count];
        for (position, row) in self.selected.iter().enumerate() {
            column[*row] = values.get(self, position).clone();
        }
        self.columns.push(BatchColumn { slot, values: column });
    }
}

/// An operator that receives rows. Both methods return whether it wants more.
pub(in crate::run) trait RowConsumer<'a> {
    /// Receives the row that is in the frame's slots.
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool>;

    /// Whether producers may call [`Self::push_batch`].
    fn accepts_batches(&self) -> bool {
        true
    }

    /// Receives the selected rows of `batch`, and may overwrite their values.
    fn push_batch(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<bool>;
}

/// Passes each row to a [`RowSink`].
pub(in crate::run) struct SinkConsumer<'s, 'a> {
    pub(in crate::run) sink: RowSink<'s, 'a>,
    /// Whether the sink is expected to take every row, so that no work on a batch is wasted.
    pub(in crate::run) reads_all: bool,
}

impl<'a> RowConsumer<'a> for SinkConsumer<'_, 'a> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        (self.sink)(session, frame)
    }

    fn accepts_batches(&self) -> bool {
        self.reads_all
    }

    fn push_batch(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<bool> {
        session.push_each_row(frame, batch, self)
    }
}

/// Passes on the rows that meet all `conditions`.
pub(in crate::run) struct FilterConsumer<'s, 'a> {
    pub(in crate::run) conditions: &'s [BoundExpr],
    pub(in crate::run) next: &'s mut dyn RowConsumer<'a>,
}

impl<'a> RowConsumer<'a> for FilterConsumer<'_, 'a> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        if session.test_all(frame, self.conditions)? {
            self.next.push_row(session, frame)
        } else {
            Ok(true)
        }
    }

    fn accepts_batches(&self) -> bool {
        self.next.accepts_batches()
    }

    fn push_batch(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<bool> {
        if !self.conditions.iter().all(can_eval_batch) {
            return session.push_each_row(frame, batch, self);
        }
        session.filter_batch(frame, batch, self.conditions)?;
        Ok(batch.selected.is_empty() || self.next.push_batch(session, frame, batch)?)
    }
}

/// Computes `outputs` into the slots from `base` on. It skips the slots that nothing reads.
pub(in crate::run) struct ProjectionConsumer<'s, 'a> {
    pub(in crate::run) outputs: &'s [BoundExpr],
    pub(in crate::run) base: usize,
    pub(in crate::run) next: &'s mut dyn RowConsumer<'a>,
}

impl<'a> RowConsumer<'a> for ProjectionConsumer<'_, 'a> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        for (output, slot) in self.outputs.iter().zip(self.base..) {
            if frame.is_used(slot) {
                frame.slots[slot] = session.eval(frame, output)?;
            } else {
                session.meter.spend(1)?;
            }
        }
        self.next.push_row(session, frame)
    }

    fn accepts_batches(&self) -> bool {
        self.next.accepts_batches()
    }

    fn push_batch(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<bool> {
        let input_width = batch.columns.len();
        if input_width + self.outputs.len() > BATCH_COLUMNS_MAX
            || !self.outputs.iter().all(can_eval_batch)
        {
            return session.push_each_row(frame, batch, self);
        }
        for (output, slot) in self.outputs.iter().zip(self.base..) {
            if frame.is_used(slot) {
                let values = session.eval_batch(frame, batch, output)?;
                batch.add_column(slot, &values);
            } else {
                session.meter.spend(batch.selected.len())?;
            }
        }
        let wants_more = self.next.push_batch(session, frame, batch);
        batch.columns.truncate(input_width);
        wants_more
    }
}

impl<'a> SqlSession<'a> {
    /// Like [`Self::run_plan`], for a `sink` that is expected to take every row. The operators of
    /// `plan` can then work on batches.
    pub(in crate::run) fn drain_plan(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        self.feed_consumer(frame, plan, &mut SinkConsumer { sink, reads_all: true })
    }

    /// Calls [`Self::drain_plan`] if `reads_all` is set, and [`Self::run_plan`] otherwise.
    pub(in crate::run) fn feed_sink(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        reads_all: bool,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        if reads_all {
            self.drain_plan(frame, plan, sink)
        } else {
            self.run_plan(frame, plan, sink)
        }
    }

    /// Moves each selected row of `batch` into the slots, and sends it to `consumer`.
    pub(in crate::run) fn push_each_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let outer_bytes = self.meter.computed_bytes;
        for &row in &batch.selected {
            self.poll_interrupt()?;
            for column in &mut batch.columns {
                std::mem::swap(&mut frame.slots[column.slot], &mut column.values[row]);
            }
            let bytes_before = self.meter.computed_bytes;
            if !consumer.push_row(self, frame)? {
                return Ok(false);
            }
            self.recount_computed_bytes(frame, outer_bytes, bytes_before);
        }
        Ok(true)
    }

    /// Stops counting the large values that were computed only for the latest row or batch.
    /// `outer_bytes` is the count before the loop over rows, and `bytes_before` is the count before
    /// that row or batch.
    #[inline]
    pub(in crate::run) fn recount_computed_bytes(
        &mut self,
        frame: &QueryFrame<'_>,
        outer_bytes: usize,
        bytes_before: usize,
    ) {
        if self.meter.computed_bytes > bytes_before {
            let live_bytes = outer_bytes + frame.count_live_bytes();
            self.meter.computed_bytes = self.meter.computed_bytes.min(live_bytes);
        }
    }
}
