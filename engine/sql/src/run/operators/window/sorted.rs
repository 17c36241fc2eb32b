//! Runs window functions whose rows have outgrown memory. Each call sorts the rows, and reads one
//! partition at a time into a [`RowStore`].
//!
//! A row has three parts: the inputs of the calls that are not computed yet (see `partition.rs`),
//! the *carried* values, which later operators need, and the results so far. Each call removes its
//! input from the front and appends its result.

use super::FrameAggregate;
use super::frame::WindowPartition;
use super::partition::{PartitionRows, count_input_values, find_range_key};
use crate::base::SqlResult;
use crate::plan::AggregateCall;
use crate::run::operators::spill::{RowSorter, RowStore, SortedRows, SpillOwner, write_row_key};
use crate::run::{QueryFrame, RowList, RowSink, SqlSession};
use crate::value::SqlValue;

/// Receives a row from which a call has removed its input, and to which it has appended its result.
/// Returns whether it wants more rows.
type WindowSink<'s, 'a> = &'s mut dyn FnMut(&mut SqlSession<'a>, Vec<SqlValue>) -> SqlResult<bool>;

impl<'a> SqlSession<'a> {
    /// Moves the carried `rows` and the `inputs` of each call to the sorter of the first call.
    pub(super) fn spill_window_rows(
        &mut self,
        sorter: &mut RowSorter,
        calls: &[AggregateCall],
        inputs: &mut [RowList],
        rows: &mut RowList,
    ) -> SqlResult<()> {
        let mut row = Vec::new();
        for (number, carried) in rows.drain(..).enumerate() {
            row.clear();
            for (call, inputs) in calls.iter().zip(&mut *inputs) {
                let end = row.len() + count_input_values(call);
                row.append(&mut inputs[number]);
                // An input that `FILTER` has rejected lacks its arguments.
                row.resize(end, SqlValue::Null);
            }
            row.extend(carried);
            sorter.push(self, &row, &|key| write_row_key(&calls[0].directions, &row, key))?;
        }
        inputs.iter_mut().for_each(Vec::clear);
        Ok(())
    }

    /// Computes `calls` for the rows of `sorter`, and sends the rows to `sink` in `slots`.
    pub(super) fn emit_sorted_windows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        mut sorter: RowSorter,
        calls: &[AggregateCall],
        slots: &[usize],
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let outer_bytes = self.meter.computed_bytes;
        // Each call but the last sends its rows to the sorter of the next call.
        for pair in calls.windows(2) {
            let sorted = sorter.finish(self)?;
            sorter = RowSorter::open(self, SpillOwner::Window)?;
            self.compute_partitions(&pair[0], sorted, &mut |session, row| {
                sorter.push(session, &row, &|key| write_row_key(&pair[1].directions, &row, key))?;
                session.meter.computed_bytes = outer_bytes;
                Ok(true)
            })?;
        }
        let sorted = sorter.finish(self)?;
        self.compute_partitions(&calls[calls.len() - 1], sorted, &mut |session, row| {
            frame.restore(slots.iter().copied(), row);
            session.recount_computed_bytes(frame, outer_bytes, outer_bytes);
            sink(session, frame)
        })
    }

    /// Splits the `sorted` rows into partitions, computes `call` for each row, and sends the rows
    /// to `sink`. Returns whether the sink wants more.
    fn compute_partitions(
        &mut self,
        call: &AggregateCall,
        mut sorted: SortedRows,
        sink: WindowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let partition_keys = call.window.map_or(0, |(partition_keys, _)| partition_keys);
        let key_count = call.directions.len();
        let mut row = Vec::new();
        let mut has_row = sorted.read_next(self, &[], &mut row)?;
        let mut wants_more = true;
        while has_row && wants_more {
            let mut rows = RowStore::default();
            let mut groups = RowStore::default();
            let mut keys = row[..key_count].to_vec();
            while has_row && row[..partition_keys] == keys[..partition_keys] {
                // The first row, or a change of the sort keys, starts a new group of peers.
                if rows.count() == 0 || row[..key_count] != keys[..] {
                    keys.clone_from_slice(&row[..key_count]);
                    let range_key = find_range_key(call, &row, &self.meter.zone)?;
                    let group = [SqlValue::Int(rows.count() as i64), range_key.unwrap_or_default()];
                    groups.push(self, SpillOwner::Window, group.into_iter())?;
                }
                rows.push(self, SpillOwner::Window, row.drain(..))?;
                has_row = sorted.read_next(self, &[], &mut row)?;
            }
            let stored = PartitionRows::Stored { rows: &rows, groups: &groups };
            wants_more = self.emit_partition(&WindowPartition::new(call, stored)?, sink)?;
            rows.release(&mut self.meter);
            groups.release(&mut self.meter);
        }
        Ok(wants_more)
    }

    /// Computes the call for each row of one partition, and sends the rows to `sink`. Returns
    /// whether the sink wants more.
    fn emit_partition(
        &mut self,
        partition: &WindowPartition<'_>,
        sink: WindowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut running = FrameAggregate::default();
        let wants_more = partition.visit_rows(&mut |at| {
            self.charge_stored_row()?;
            let mut row = partition.rows.get(at.row)?.into_owned();
            row.drain(..count_input_values(partition.call));
            row.push(self.compute_window_value(partition, at, &mut running)?);
            sink(self, row)
        })?;
        self.meter.release(running.bytes);
        Ok(wants_more)
    }
}
