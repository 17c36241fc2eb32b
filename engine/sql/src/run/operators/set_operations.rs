//! Runs `DISTINCT`, `UNION`, `INTERSECT` and `EXCEPT`. Each looks up the *key* of every row, which
//! is its values in some slots, in a hash table. The methods return whether their consumer wants
//! more rows.

use std::ops::Range;
use std::rc::Rc;

use super::row_batch::{RowBatch, RowConsumer, SinkConsumer};
use super::rows::count_lookup_units;
use super::spill::{KeyCounts, RowStore, SpillOwner};
use crate::base::SqlResult;
use crate::plan::PlanNode;
use crate::run::eval::batch::{BatchValues, gather_values};
use crate::run::{QueryFrame, SqlSession};
use crate::syntax::tree::SetOperator;
use crate::value::SqlValue;

/// The fields of [`PlanNode::SetOperation`].
pub(in crate::run) struct SetOperationRun<'p> {
    pub(in crate::run) operator: SetOperator,
    pub(in crate::run) is_all: bool,
    pub(in crate::run) sides: &'p [PlanNode; 2],
    pub(in crate::run) slots: Range<usize>,
    pub(in crate::run) work_buffer: Option<usize>,
}

/// Looks up the key of a row, and returns whether the row is kept.
type KeyTest<'s> = &'s mut dyn FnMut(&[SqlValue], &mut SqlSession<'_>) -> SqlResult<bool>;

/// Passes on the rows whose key passes `test`, and charges one lookup for each row.
struct KeyFilterConsumer<'s, 'a> {
    slots: &'s [usize],
    test: KeyTest<'s>,
    next: &'s mut dyn RowConsumer<'a>,
    /// Reused for the key of each row.
    key: Vec<SqlValue>,
}

impl<'a> RowConsumer<'a> for KeyFilterConsumer<'_, 'a> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        self.key.clear();
        self.key.extend(frame.read_slots(self.slots));
        session.charge_lookup(&self.key)?;
        if (self.test)(&self.key, session)? { self.next.push_row(session, frame) } else { Ok(true) }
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
        let columns: Vec<_> =
            self.slots.iter().map(|slot| BatchValues::of_slot(*slot, batch, frame)).collect();
        let mut kept = Vec::with_capacity(batch.selected.len());
        session.visit_batch(batch, |session, batch, position| {
            let key = gather_values(&columns, batch, position, &mut self.key);
            if (self.test)(key, session)? {
                kept.push(batch.selected[position]);
            }
            Ok(count_lookup_units(key))
        })?;
        batch.selected = kept;
        Ok(batch.selected.is_empty() || self.next.push_batch(session, frame, batch)?)
    }
}

impl<'a> SqlSession<'a> {
    /// Sends `consumer` the rows of `input` whose values in `slots` pass `test`.
    fn filter_by_key(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        slots: &[usize],
        consumer: &mut dyn RowConsumer<'a>,
        test: KeyTest<'_>,
    ) -> SqlResult<bool> {
        let mut filter = KeyFilterConsumer { slots, test, next: consumer, key: Vec::new() };
        self.feed_consumer(frame, input, &mut filter)
    }

    pub(in crate::run) fn run_distinct(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        slots: &[usize],
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let mut seen = KeyCounts::default();
        let wants_more =
            self.filter_by_key(frame, input, slots, consumer, &mut |key, session| {
                seen.add_if_new(session, key)
            })?;
        self.meter.release(seen.count_bytes());
        Ok(wants_more)
    }

    pub(in crate::run) fn run_set_operation(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &SetOperationRun<'_>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        // The rows that have been returned, unless `ALL` keeps duplicates.
        let mut seen = KeyCounts::default();
        let wants_more = if run.operator != SetOperator::Union {
            self.run_intersect_or_except(frame, run, &mut seen, consumer)?
        } else if let Some(buffer) = run.work_buffer {
            self.run_recursive_union(frame, run, buffer, &mut seen, consumer)?
        } else {
            self.run_union_side(frame, run, &run.sides[0], &mut seen, consumer)?
                && self.run_union_side(frame, run, &run.sides[1], &mut seen, consumer)?
        };
        self.meter.release(seen.count_bytes());
        Ok(wants_more)
    }

    fn run_union_side(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &SetOperationRun<'_>,
        side: &PlanNode,
        seen: &mut KeyCounts,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        if run.is_all {
            return self.feed_consumer(frame, side, consumer);
        }
        let slots: Vec<usize> = run.slots.clone().collect();
        self.filter_by_key(frame, side, &slots, consumer, &mut |key, session| {
            seen.add_if_new(session, key)
        })
    }

    /// Runs a recursive CTE. After the left side, the right side repeats until it produces no rows.
    /// It reads the rows of the previous iteration from `buffer`.
    fn run_recursive_union(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &SetOperationRun<'_>,
        buffer: usize,
        seen: &mut KeyCounts,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let mut side = &run.sides[0];
        loop {
            let mut produced = RowStore::default();
            let mut recorder: SinkConsumer<'_, 'a> = SinkConsumer {
                reads_all: false,
                sink: &mut |session, frame| {
                    let row = &frame.slots[run.slots.clone()];
                    produced.push(session, SpillOwner::Cte, row.iter().cloned())?;
                    consumer.push_row(session, frame)
                },
            };
            let wants_more = self.run_union_side(frame, run, side, seen, &mut recorder)?;
            self.discard_buffer(frame, buffer);
            if !wants_more || produced.count() == 0 {
                produced.release(&mut self.meter);
                return Ok(wants_more);
            }
            frame.buffers[buffer] = Some(Rc::new(produced));
            side = &run.sides[1];
        }
    }

    fn run_intersect_or_except(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &SetOperationRun<'_>,
        seen: &mut KeyCounts,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let slots: Vec<usize> = run.slots.clone().collect();
        // Count the right rows of each key. None of them is passed on.
        let mut right = KeyCounts::default();
        frame.rows_wanted = None;
        self.filter_by_key(frame, &run.sides[1], &slots, consumer, &mut |key, session| {
            if run.is_all {
                right.set(session, key, right.get(key)? + 1)?;
            } else {
                right.add_if_new(session, key)?;
            }
            Ok(false)
        })?;

        let keeps_common = run.operator == SetOperator::Intersect;
        let wants_more =
            self.filter_by_key(frame, &run.sides[0], &slots, consumer, &mut |key, session| {
                let count = right.get(key)?;
                // With `ALL`, each right row matches only one left row.
                if run.is_all && count > 0 {
                    right.set(session, key, count - 1)?;
                }
                Ok((count > 0) == keeps_common && (run.is_all || seen.add_if_new(session, key)?))
            })?;
        self.meter.release(right.count_bytes());
        Ok(wants_more)
    }
}
