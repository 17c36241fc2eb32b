//! Receives the rows of both sides of a join, singly or in batches. The right side *builds* the
//! hash table, and the left side *probes* it.

use super::batch::LookupBatch;
use super::{JoinBuffer, JoinRun, NO_ROW};
use crate::base::limits::PAGE_ROWS_MAX;
use crate::base::{MemoryLease, SqlResult};
use crate::optimize::join_costs::UNBATCHED_ROWS;
use crate::plan::{BoundExpr, JoinPlan};
use crate::run::eval::batch::{BatchValues, can_eval_batch, gather_values};
use crate::run::operators::row_batch::{BATCH_COLUMNS_MAX, RowBatch, RowConsumer};
use crate::run::operators::rows::count_lookup_units;
use crate::run::operators::spill::{KeyedWriter, SpillOwner};
use crate::run::{QueryFrame, SqlSession};
use crate::syntax::tree::JoinKind;
use crate::value::SqlValue;

fn can_batch_keys(keys: &[BoundExpr]) -> bool {
    keys.len() <= BATCH_COLUMNS_MAX && keys.iter().all(can_eval_batch)
}

/// Adds the rows of the right side to a hash table.
pub(super) struct BuildConsumer<'s> {
    pub(super) join: &'s JoinPlan,
    /// The slots that are kept of each row.
    pub(super) slots: &'s [usize],
    pub(super) buffer: &'s mut JoinBuffer,
    /// Reused for the key of each row.
    pub(super) key: Vec<SqlValue>,
    /// Set once the rows have outgrown memory. `buffer` then collects a page at a time for it.
    pub(super) writer: Option<KeyedWriter>,
}

impl BuildConsumer<'_> {
    /// Charges for the added rows or spills them, and returns whether the join wants more. Without
    /// temporary files, a join that can use lookups stops building when memory runs short.
    fn finish_additions(&mut self, session: &mut SqlSession<'_>) -> SqlResult<bool> {
        let buffer = &mut *self.buffer;
        let row_count = buffer.rows.count();
        if session.meter.must_spill_before(row_count, buffer.bytes, buffer.unpaid_bytes)
            || (self.writer.is_some() && row_count >= PAGE_ROWS_MAX)
        {
            let writer = match &mut self.writer {
                Some(writer) => writer,
                empty => empty.insert(KeyedWriter::open(session, SpillOwner::Join)?),
            };
            std::mem::take(buffer).spill(session, writer)?;
        }
        buffer.charge_additions(&mut session.meter)?;
        Ok(self.join.lookup.is_none()
            || session.meter.limits.spill.is_some()
            || session.can_cache_rows())
    }
}

impl<'a> RowConsumer<'a> for BuildConsumer<'_> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        self.key.clear();
        session.eval_into(frame, &self.join.keys[1], &mut self.key)?;
        self.buffer.add_keyed_row(&self.key, frame.read_slots(self.slots));
        self.finish_additions(session)
    }

    fn push_batch(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<bool> {
        if !can_batch_keys(&self.join.keys[1]) {
            return session.push_each_row(frame, batch, self);
        }
        let keys = session.eval_batch_all(frame, batch, &self.join.keys[1])?;
        let columns: Vec<_> =
            self.slots.iter().map(|slot| BatchValues::of_slot(*slot, batch, frame)).collect();
        session.visit_batch(batch, |_, batch, position| {
            let key = gather_values(&keys, batch, position, &mut self.key);
            let row = columns.iter().map(|column| column.get(batch, position).clone());
            self.buffer.add_keyed_row(key, row);
            Ok(std::mem::take(&mut self.buffer.unpaid_units))
        })?;
        self.finish_additions(session)
    }
}

/// The row numbers of a joined row.
struct RowPair {
    /// The row in the left batch.
    left: usize,
    /// The row in the hash table, or [`NO_ROW`] for the nulls of a left join.
    right: usize,
}

/// Joins the rows of the left side, and sends the results to `next`.
pub(super) struct ProbeConsumer<'s, 'p, 'a> {
    pub(super) run: &'s mut JoinRun<'p>,
    pub(super) next: &'s mut dyn RowConsumer<'a>,
    /// Whether the join may queue left rows in a [`LookupBatch`].
    pub(super) can_queue: bool,
    /// The number of single rows that have been received.
    pub(super) row_count: u64,
}

impl<'a> ProbeConsumer<'_, '_, 'a> {
    /// Whether [`Self::probe_batch`] supports this join, for a batch of `left_width` columns.
    pub(super) fn can_probe(&self, left_width: usize) -> bool {
        let join = self.run.join;
        // With conditions, an outer join must finish each left row to know whether it has a match.
        let is_supported = join.kind == JoinKind::Inner
            || (join.kind == JoinKind::Left && join.conditions.is_empty());
        is_supported
            && self.run.stored.is_none()
            && left_width + self.run.slots.len() <= BATCH_COLUMNS_MAX
            && can_batch_keys(&join.keys[0])
            && join.conditions.iter().all(can_eval_batch)
    }

    /// Joins the selected rows of `batch`. The hash table must contain all of their matches.
    pub(super) fn probe_batch(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<bool> {
        if self.run.has_empty_result() {
            return Ok(false);
        }
        self.run.pass_key_filters(frame);
        let first_matches = self.find_first_matches(session, frame, batch)?;
        self.run.work.rows_read += first_matches.len() as u64;
        let keeps_unmatched = self.run.join.kind == JoinKind::Left;
        let mut pairs = Vec::with_capacity(first_matches.len());
        for (&left, mut right) in batch.selected.iter().zip(first_matches) {
            if right == NO_ROW && keeps_unmatched {
                pairs.push(RowPair { left, right });
            }
            while right != NO_ROW {
                if pairs.len() >= PAGE_ROWS_MAX {
                    if !self.emit_pairs(session, frame, batch, &pairs)? {
                        return Ok(false);
                    }
                    pairs.clear();
                }
                pairs.push(RowPair { left, right });
                right = self.run.buffer.next_rows[right];
            }
        }
        Ok(pairs.is_empty() || self.emit_pairs(session, frame, batch, &pairs)?)
    }

    /// Returns the first match of each selected row, or [`NO_ROW`] if it has none.
    fn find_first_matches(
        &self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<Vec<usize>> {
        let table = &self.run.buffer;
        let keys = session.eval_batch_all(frame, batch, &self.run.join.keys[0])?;
        let mut key_buffer = Vec::new();
        let mut matches = Vec::with_capacity(batch.selected.len());
        session.visit_batch(batch, |_, batch, position| {
            let key = gather_values(&keys, batch, position, &mut key_buffer);
            matches.push(table.keys.find(key).map_or(NO_ROW, |number| table.chains[number].first));
            Ok(count_lookup_units(key))
        })?;
        Ok(matches)
    }

    /// Builds a batch from `pairs`, and sends on the rows that meet the join's conditions.
    fn emit_pairs(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        left: &RowBatch,
        pairs: &[RowPair],
    ) -> SqlResult<bool> {
        let run = &mut *self.run;
        session.meter.spend(pairs.len() * (1 + run.slots.len() / 2))?;
        session.poll_interrupt()?;
        let left_slots = left.columns.iter().map(|column| column.slot);
        let mut joined = RowBatch::new(left_slots.chain(run.slots.iter().copied()));
        let lease = MemoryLease::default();
        lease.cover(pairs.len() * joined.columns.len() * size_of::<SqlValue>())?;

        let (left_columns, right_columns) = joined.columns.split_at_mut(left.columns.len());
        for (column, source) in left_columns.iter_mut().zip(&left.columns) {
            column.values.extend(pairs.iter().map(|pair| source.values[pair.left].clone()));
        }
        for (index, column) in right_columns.iter_mut().enumerate() {
            column.values.extend(pairs.iter().map(|pair| match pair.right {
                NO_ROW => SqlValue::Null,
                row => run.buffer.rows.get(row)[index].clone(),
            }));
        }

        joined.select_first(pairs.len());
        session.filter_batch(frame, &mut joined, &run.join.conditions)?;
        run.work.rows_returned += joined.selected.len() as u64;
        let wants_more = self.next.push_batch(session, frame, &mut joined)?;
        joined.finish(wants_more)
    }
}

impl<'a> RowConsumer<'a> for ProbeConsumer<'_, '_, 'a> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        if self.can_queue && self.row_count == UNBATCHED_ROWS {
            self.run.batch = LookupBatch::open(self.run, frame);
        }
        self.row_count += 1;
        self.run.pass_key_filters(frame);
        session.queue_left_row(frame, self.run, self.next)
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
        let is_hash_join = self.run.buffer.is_complete && self.run.batch.is_none();
        if !is_hash_join || !self.can_probe(batch.columns.len()) {
            return session.push_each_row(frame, batch, self);
        }
        self.probe_batch(session, frame, batch)
    }
}
