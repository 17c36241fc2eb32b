//! Assigns the input rows of an aggregation to their groups, singly or in batches, and updates the
//! state of each aggregate call.
//!
//! Each group also keeps the *carried* columns of its first row, for the operators after it.

use super::sorted::GroupSorter;
use super::{GroupTable, RowGrouping, collects_arguments};
use crate::base::SqlResult;
use crate::plan::AggregateCall;
use crate::run::eval::batch::{can_eval_batch, gather_values, has_row_effects};
use crate::run::operators::row_batch::{BATCH_COLUMNS_MAX, RowBatch, RowConsumer};
use crate::run::operators::row_table::KeyTable;
use crate::run::operators::rows::count_lookup_units;
use crate::run::{QueryFrame, SqlSession};
use crate::value::SqlValue;

/// With less free memory, rows are added singly, so that the groups spill before it runs out.
const BATCH_HEADROOM_BYTES: usize = 16 << 20;
/// Computing a result from collected arguments can copy them this often.
const ARGUMENT_COPIES: usize = 2;

/// Adds each row to one group of each grouping set.
pub(super) struct GroupConsumer<'p> {
    grouping: RowGrouping<'p>,
    calls: &'p [AggregateCall],
    pub(super) table: GroupTable,
    /// Replaces `table` once that has outgrown memory.
    pub(super) sorter: Option<Box<GroupSorter<'p>>>,
    /// The number of rows or batches that have enlarged `table`, and its size after the last.
    growth_count: usize,
    known_bytes: usize,
    /// The groups of the current rows. Each row has one consecutive entry for each grouping set.
    row_groups: Vec<usize>,
    /// Reused for the keys of a row, and for the input of a call.
    values: Vec<SqlValue>,
    /// Reused for the key of a row in one grouping set.
    set_key: Vec<SqlValue>,
}

/// Whether `call` needs nothing but one column of arguments, as in `sum(price * 2)`.
fn is_plain_call(call: &AggregateCall) -> bool {
    !call.is_distinct
        && call.filter.is_none()
        && call.order.is_empty()
        && call.arguments.len() <= 1
        && call.arguments.iter().all(can_eval_batch)
}

impl<'p> GroupConsumer<'p> {
    pub(super) fn new(grouping: RowGrouping<'p>, calls: &'p [AggregateCall]) -> Self {
        let mut table = GroupTable::default();
        if calls.iter().any(|call| call.is_distinct) {
            table.seen.resize_with(calls.len(), KeyTable::default);
        }
        Self {
            grouping,
            calls,
            table,
            sorter: None,
            growth_count: 0,
            known_bytes: 0,
            row_groups: Vec::new(),
            values: Vec::new(),
            set_key: Vec::new(),
        }
    }

    /// A plain `GROUP BY` counts as one grouping set.
    fn count_sets(&self) -> usize {
        self.grouping.sets.len().max(1)
    }

    #[inline]
    fn spill_if_full(&mut self, session: &mut SqlSession<'_>) -> SqlResult<()> {
        let bytes = self.table.keys.bytes + self.table.bytes;
        if bytes == self.known_bytes || session.meter.limits.spill.is_none() {
            return Ok(());
        }
        self.known_bytes = bytes;
        self.growth_count += 1;
        let row_count = self.table.keys.count().max(self.growth_count);
        let copies = if self.calls.iter().any(collects_arguments) { ARGUMENT_COPIES } else { 0 };
        if session.meter.must_spill_before(row_count, bytes, copies * self.table.bytes) {
            let table = std::mem::take(&mut self.table);
            let sorter = GroupSorter::open(session, self.grouping, self.calls, table)?;
            self.sorter = Some(Box::new(sorter));
        }
        Ok(())
    }

    /// Whether the groups have spilled, or could have to within `batch`.
    fn is_near_spilling(&self, session: &SqlSession<'_>, batch: &RowBatch) -> bool {
        let Some(threshold) = session.meter.limits.spill else { return false };
        self.sorter.is_some()
            || batch.selected.len() > threshold.rows_max
            || session.meter.count_free_bytes() < BATCH_HEADROOM_BYTES
    }

    fn can_group_batches(&self) -> bool {
        let has_effects = |call: &AggregateCall| {
            call.arguments.iter().chain(&call.filter).chain(&call.order).any(has_row_effects)
        };
        self.grouping.keys.len() + self.count_sets() <= BATCH_COLUMNS_MAX
            && self.grouping.keys.iter().all(can_eval_batch)
            && !self.calls.iter().any(has_effects)
    }

    /// Fills `row_groups` for the selected rows, and creates the groups that are new.
    fn assign_groups(
        &mut self,
        session: &mut SqlSession<'_>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<()> {
        let key_columns = session.eval_batch_all(frame, batch, self.grouping.keys)?;
        let set_count = self.count_sets();
        self.row_groups.clear();
        session.visit_batch(batch, |session, batch, position| {
            let keys = gather_values(&key_columns, batch, position, &mut self.values);
            let mut units = 0;
            for set in 0..set_count {
                let key = self.grouping.identify_group(set, keys, &mut self.set_key);
                if let Some(group) = self.table.keys.find(key) {
                    units += count_lookup_units(key);
                    self.row_groups.push(group);
                } else {
                    self.row_groups.push(session.add_key(&mut self.table.keys, key)?);
                    batch.load_row(position, frame);
                    let carried = frame.read_slots(self.grouping.carried);
                    self.table.open_group(carried, self.calls.len(), &mut session.meter)?;
                }
            }
            Ok(units)
        })
    }

    /// Updates one call with the row in the slots. `position` identifies the row in `row_groups`.
    fn accumulate_row(
        &mut self,
        session: &mut SqlSession<'_>,
        frame: &mut QueryFrame<'_>,
        call_index: usize,
        position: usize,
    ) -> SqlResult<()> {
        let call = &self.calls[call_index];
        session.read_input(frame, call, &mut self.values)?;
        // The input is empty only if the call's `FILTER` has rejected the row.
        if self.values.is_empty() {
            return Ok(());
        }
        let set_count = self.count_sets();
        let bytes_before = session.meter.statement_bytes;
        for &group in &self.row_groups[position * set_count..][..set_count] {
            if call.is_distinct {
                let seen = &mut self.table.seen[call_index];
                if !session.insert_distinct(call, seen, group, &mut self.values)? {
                    continue;
                }
            }
            let state = &mut self.table.states.get_mut(group)[call_index];
            session.add_input(call, state, &self.values)?;
        }
        self.table.bytes += session.meter.statement_bytes - bytes_before;
        Ok(())
    }

    /// Updates one call that satisfies [`is_plain_call`] with all selected rows.
    fn accumulate_batch(
        &mut self,
        session: &mut SqlSession<'_>,
        frame: &mut QueryFrame<'_>,
        call_index: usize,
        batch: &mut RowBatch,
    ) -> SqlResult<()> {
        let call = &self.calls[call_index];
        let columns = session.eval_batch_all(frame, batch, &call.arguments)?;
        let set_count = self.count_sets();
        let bytes_before = session.meter.statement_bytes;
        session.visit_batch(batch, |session, batch, position| {
            let arguments = gather_values(&columns, batch, position, &mut self.values);
            let mut units = 0;
            for &group in &self.row_groups[position * set_count..][..set_count] {
                let state = &mut self.table.states.get_mut(group)[call_index];
                units += state.add_arguments(call, arguments, &mut session.meter)?;
            }
            Ok(units)
        })?;
        self.table.bytes += session.meter.statement_bytes - bytes_before;
        Ok(())
    }
}

impl<'a> RowConsumer<'a> for GroupConsumer<'_> {
    fn push_row(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
    ) -> SqlResult<bool> {
        self.values.clear();
        session.eval_into(frame, self.grouping.keys, &mut self.values)?;
        if let Some(sorter) = &mut self.sorter {
            sorter.add_row(session, frame, &self.values)?;
            return Ok(true);
        }
        self.row_groups.clear();
        for set in 0..self.count_sets() {
            // Groups are numbered in order, so only a new key gets this number.
            let new_group = self.table.keys.count();
            let key = self.grouping.identify_group(set, &self.values, &mut self.set_key);
            let group = session.add_key(&mut self.table.keys, key)?;
            if group == new_group {
                let carried = frame.read_slots(self.grouping.carried);
                self.table.open_group(carried, self.calls.len(), &mut session.meter)?;
            }
            self.row_groups.push(group);
        }
        // `row_groups` has only this row, at position 0.
        for call_index in 0..self.calls.len() {
            self.accumulate_row(session, frame, call_index, 0)?;
        }
        self.spill_if_full(session)?;
        Ok(true)
    }

    fn push_batch(
        &mut self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
    ) -> SqlResult<bool> {
        if !self.can_group_batches() || self.is_near_spilling(session, batch) {
            return session.push_each_row(frame, batch, self);
        }
        self.assign_groups(session, frame, batch)?;
        for (call_index, call) in self.calls.iter().enumerate() {
            if is_plain_call(call) {
                self.accumulate_batch(session, frame, call_index, batch)?;
            } else {
                session.visit_loaded_rows(frame, batch, |session, frame, position| {
                    self.accumulate_row(session, frame, call_index, position)
                })?;
            }
        }
        self.spill_if_full(session)?;
        Ok(true)
    }
}
