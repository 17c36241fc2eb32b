//! Runs common table expressions (CTEs). A *streamed* CTE sends its rows directly to its only
//! reader. Any other is loaded into one of the frame's buffers when it is first read.
//!
//! The methods that take a consumer return whether it wants more rows.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::row_batch::{BATCH_COLUMNS_MAX, BATCH_ROWS_MIN, RowBatch, RowConsumer};
use super::spill::{RowStore, SpillOwner};
use crate::base::SqlResult;
use crate::base::limits::PAGE_ROWS_MAX;
use crate::plan::{BoundCte, PlanNode};
use crate::run::eval::batch::BatchValues;
use crate::run::{QueryFrame, SqlSession};

/// Copies the `sources` slots of a streamed CTE to those of its reader, which start at `base`.
struct CopyConsumer<'s, 'a> {
    sources: &'s [usize],
    base: usize,
    next: &'s mut dyn RowConsumer<'a>,
}

/// Returns the work units of copying a row with `width` columns.
fn count_copy_units(width: usize) -> usize {
    1 + width / 4
}

impl<'a> RowConsumer<'a> for CopyConsumer<'_, 'a> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        session.meter.spend(count_copy_units(self.sources.len()))?;
        session.poll_interrupt()?;
        for (source, target) in self.sources.iter().zip(self.base..) {
            frame.slots[target] = frame.slots[*source].clone();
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
        if input_width + self.sources.len() > BATCH_COLUMNS_MAX {
            return session.push_each_row(frame, batch, self);
        }
        session.meter.spend(batch.selected.len() * count_copy_units(self.sources.len()))?;
        for (source, target) in self.sources.iter().zip(self.base..) {
            if frame.is_used(target) {
                let values = BatchValues::of_slot(*source, batch, frame);
                batch.add_column(target, &values);
            }
        }
        let wants_more = self.next.push_batch(session, frame, batch);
        batch.columns.truncate(input_width);
        wants_more
    }
}

impl<'a> SqlSession<'a> {
    /// Runs `input`, the statement that follows `WITH ctes`, and the CTEs that write.
    pub(in crate::run) fn run_with_ctes(
        &mut self,
        frame: &mut QueryFrame<'_>,
        ctes: &[Arc<BoundCte>],
        input: &PlanNode,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        // Discard the rows of an earlier run, such as that for another outer row of a subquery.
        ctes.iter().for_each(|cte| self.discard_buffer(frame, cte.buffer));
        // A write whose rows are read runs before any scan is open. As in PostgreSQL, the other
        // writes follow the main statement, in reverse order.
        let writes = ctes.iter().filter(|cte| cte.is_write);
        for cte in writes.clone().filter(|cte| cte.reader_count.load(Relaxed) > 0) {
            self.load_cte(frame, cte)?;
        }
        let wants_more = self.feed_consumer(frame, input, consumer)?;
        for cte in writes.rev() {
            self.load_cte(frame, cte)?;
        }
        Ok(wants_more)
    }

    pub(super) fn discard_buffer(&mut self, frame: &mut QueryFrame<'_>, buffer: usize) {
        if let Some(rows) = frame.buffers[buffer].take() {
            rows.release(&mut self.meter);
        }
    }

    fn load_cte(&mut self, frame: &mut QueryFrame<'_>, cte: &BoundCte) -> SqlResult<()> {
        if frame.buffers[cte.buffer].is_none() {
            let mut rows = RowStore::default();
            let is_read = !cte.is_write || cte.reader_count.load(Relaxed) > 0;
            frame.rows_wanted = None;
            self.drain_plan(frame, &cte.plan, &mut |session, frame| {
                if is_read {
                    rows.push(session, SpillOwner::Cte, frame.read_slots(&cte.slots))?;
                }
                Ok(true)
            })?;
            frame.buffers[cte.buffer] = Some(Rc::new(rows));
        }
        Ok(())
    }

    /// Sends the rows of `buffer` to `consumer`, in the slots from `base` on. Without a `cte`, the
    /// buffer belongs to a recursive union or to a decorrelated subquery.
    pub(in crate::run) fn run_buffered(
        &mut self,
        frame: &mut QueryFrame<'_>,
        buffer: usize,
        cte: Option<&BoundCte>,
        base: usize,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        if let Some(cte) = cte {
            if cte.is_streamed.load(Relaxed) {
                frame.rows_wanted = None;
                let mut copy = CopyConsumer { sources: &cte.slots, base, next: consumer };
                return self.feed_consumer(frame, &cte.plan, &mut copy);
            }
            self.load_cte(frame, cte)?;
        } else if let Some(partition) = frame.partitions.get(&buffer).cloned() {
            // A decorrelated subquery reads only the rows that match the current outer row.
            return self.emit_matching_rows(frame, &partition, base, &mut |it, frame| {
                consumer.push_row(it, frame)
            });
        }

        let store = frame.buffers[buffer].clone().unwrap_or_default();
        let Some(rows) = store.in_memory() else {
            let mut rows = (0..store.count()).map(|number| store.get(number).map(Cow::into_owned));
            return self.emit_stored_rows(frame, &mut rows, base.., &mut |it, frame| {
                consumer.push_row(it, frame)
            });
        };
        let width = rows.first().map_or(0, |row| row.len());
        let is_batched = rows.count() >= BATCH_ROWS_MIN
            && width <= BATCH_COLUMNS_MAX
            && frame.allows_batches
            && consumer.accepts_batches();
        if !is_batched {
            let rows = (0..rows.count()).map(|number| rows.get(number).iter().cloned());
            return self
                .emit_rows(frame, rows, base.., &mut |it, frame| consumer.push_row(it, frame));
        }
        let mut batch = RowBatch::new((base..base + width).filter(|slot| frame.is_used(*slot)));
        for start in (0..rows.count()).step_by(PAGE_ROWS_MAX) {
            let page = start..rows.count().min(start + PAGE_ROWS_MAX);
            self.meter.spend(page.len() * count_copy_units(width))?;
            self.poll_interrupt()?;
            for column in &mut batch.columns {
                let index = column.slot - base;
                column.values.clear();
                column.values.extend(page.clone().map(|number| rows.get(number)[index].clone()));
            }
            batch.select_first(page.len());
            let wants_more = consumer.push_batch(self, frame, &mut batch)?;
            if !batch.finish(wants_more)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
