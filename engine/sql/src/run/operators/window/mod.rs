//! Runs window functions.
//!
//! All rows are buffered. For each call, they are sorted by its partition and order keys, and each
//! partition is computed on its own. Rows with equal keys are called peers.
//!
//! As in `aggregate`, a call's input for one row is `[sort keys.., passes FILTER, arguments..]`.
//! The partition keys are the first sort keys, and the offsets of the frame follow the last.

mod frame;
mod partition;
mod sorted;

use std::ops::Range;

use self::frame::{FrameRows, RowPosition, WindowPartition};
use self::partition::{PartitionRows, count_input_values};
use super::aggregate::SpillingAggregate;
use super::spill::{RowSorter, SpillOwner};
use crate::base::SqlResult;
use crate::base::sqlstate::{
    INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION, INVALID_ARGUMENT_FOR_NTILE_FUNCTION,
};
use crate::builtins::{FunctionBody, WindowKind};
use crate::plan::{AggregateCall, PlanNode};
use crate::run::{QueryFrame, RowList, RowSink, SqlSession, count_row_bytes};
use crate::value::{SqlMeter, SqlValue};

/// The memory that is expected for a result, besides a copy of its input.
const RESULT_BYTES: usize = 64;

/// The result of `ntile` for one of `count` rows. The first tiles have one more row than the rest.
fn find_tile(row: i64, count: i64, tiles: i64) -> SqlResult<i64> {
    if tiles <= 0 {
        bail!(INVALID_ARGUMENT_FOR_NTILE_FUNCTION, "argument of ntile must be greater than zero");
    }
    let (size, larger) = (count / tiles, count % tiles);
    Ok(1 + if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size })
}

/// The row of `frame` with this index, counted from 0.
fn find_nth_row(frame: FrameRows, index: usize) -> Option<usize> {
    let [before, current, after] = frame;
    before.chain(current).chain(after).nth(index)
}

/// The result of a window function that is not an aggregate. `None` is null.
fn compute_function(
    kind: WindowKind,
    partition: &WindowPartition<'_>,
    at: RowPosition,
    meter: &mut SqlMeter,
) -> SqlResult<Option<SqlValue>> {
    use SqlValue::{Float, Int};
    let call = partition.call;
    let count = partition.rows.count();
    // Returns argument `index` of the call as evaluated for `row`, if both exist.
    let argument = |row: usize, index: usize| -> SqlResult<Option<SqlValue>> {
        if row >= count || index >= call.arguments.len() {
            return Ok(None);
        }
        Ok(partition.rows.get(row)?.get(call.order.len() + 1 + index).cloned())
    };
    let read_value = |row: Option<usize>| row.map_or(Ok(None), |row| argument(row, 0));
    let peers = partition.find_peers(at.group)?;
    Ok(match kind {
        WindowKind::RowNumber => Some(Int(at.row as i64 + 1)),
        WindowKind::Rank => Some(Int(peers.start as i64 + 1)),
        WindowKind::DenseRank => Some(Int(at.group as i64 + 1)),
        WindowKind::PercentRank => Some(Float(peers.start as f64 / (count - 1).max(1) as f64)),
        WindowKind::CumulativeShare => Some(Float(peers.end as f64 / count as f64)),
        // `lag` and `lead` take a value, an offset and a default.
        WindowKind::Shift(direction) => match argument(at.row, 1)?.unwrap_or(Int(1)) {
            Int(offset) => {
                match read_value(at.row.checked_add_signed((direction * offset) as isize))? {
                    None => argument(at.row, 2)?,
                    value => value,
                }
            }
            _ => None,
        },
        WindowKind::Tile => match argument(0, 0)? {
            Some(Int(tiles)) => Some(Int(find_tile(at.row as i64, count as i64, tiles)?)),
            _ => None,
        },
        WindowKind::Nth => match argument(at.row, 1)? {
            Some(Int(..=0)) => bail!(
                INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION,
                "argument of nth_value must be greater than zero"
            ),
            Some(Int(nth)) => {
                read_value(find_nth_row(partition.find_frame(at, meter)?, nth as usize - 1))?
            }
            _ => None,
        },
        WindowKind::First => read_value(find_nth_row(partition.find_frame(at, meter)?, 0))?,
        WindowKind::Last => {
            read_value(partition.find_frame(at, meter)?.into_iter().flatten().next_back())?
        }
    })
}

/// An aggregate over the frame of the previous row.
#[derive(Default)]
struct FrameAggregate {
    state: SpillingAggregate,
    frame: FrameRows,
    result: Option<SqlValue>,
    /// The memory that `state` retains.
    bytes: usize,
}

impl<'a> SqlSession<'a> {
    /// Buffers the rows of `input`, and sends them to `sink` with the result of each call.
    /// `carried` lists the input slots that are still needed afterwards.
    pub(in crate::run) fn run_window(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        calls: &[AggregateCall],
        carried: &[usize],
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut inputs = vec![RowList::new(); calls.len()];
        let mut rows = RowList::new();
        let mut bytes = 0;
        let mut sorter = None;
        frame.rows_wanted = None;
        self.drain_plan(frame, input, &mut |session, frame| {
            let row_count = rows.len() + 1;
            for (call, inputs) in calls.iter().zip(&mut inputs) {
                let mut input = Vec::with_capacity(count_input_values(call));
                session.read_input(frame, call, &mut input)?;
                bytes += session.buffer_window_row(input, inputs)?;
            }
            bytes += session.buffer_window_row(frame.save(carried.iter().copied()), &mut rows)?;
            let result_bytes = bytes + row_count * calls.len() * RESULT_BYTES;
            if sorter.is_none() && session.meter.must_spill_before(row_count, bytes, result_bytes) {
                sorter = Some(RowSorter::open(session, SpillOwner::Window)?);
            }
            if let Some(sorter) = &mut sorter {
                session.spill_window_rows(sorter, calls, &mut inputs, &mut rows)?;
                session.meter.release(std::mem::take(&mut bytes));
            }
            Ok(true)
        })?;
        let slots = carried.iter().copied().chain(calls.iter().map(|call| call.slot));
        if let Some(sorter) = sorter {
            return self.emit_sorted_windows(
                frame,
                sorter,
                calls,
                &slots.collect::<Vec<_>>(),
                sink,
            );
        }
        let held_bytes = self.meter.statement_bytes;
        let mut order: Vec<_> = (0..rows.len()).collect();
        for (call, inputs) in calls.iter().zip(&inputs) {
            self.charge_sort(
                inputs.len(),
                inputs.iter().map(|input| count_row_bytes(input)).sum(),
            )?;
            let collator = self.prepare_collator(&call.directions, inputs)?;
            self.sort_collated(&collator, &mut order, &|a, b| {
                collator.compare(&inputs[*a], &inputs[*b])
            })?;
            let partition_keys = call.window.map_or(0, |(partition_keys, _)| partition_keys);
            for partition in
                order.chunk_by(|a, b| inputs[*a][..partition_keys] == inputs[*b][..partition_keys])
            {
                let members: Vec<_> = partition.iter().map(|at| &inputs[*at][..]).collect();
                for (at, value) in partition.iter().zip(self.compute_window(call, &members)?) {
                    rows[*at].push(value);
                }
            }
        }
        bytes += self.meter.statement_bytes.saturating_sub(held_bytes);
        let sorted = order.iter().map(|at| std::mem::take(&mut rows[*at]));
        let wants_more = self.emit_rows(frame, sorted, slots, sink)?;
        self.meter.release_spillable(bytes);
        Ok(wants_more)
    }

    /// Adds `row` to `rows`, and returns the memory that is retained for it.
    fn buffer_window_row(&mut self, row: Vec<SqlValue>, rows: &mut RowList) -> SqlResult<usize> {
        let bytes = count_row_bytes(&row);
        rows.push(row);
        self.meter.retain(bytes).map(|()| bytes)
    }

    /// The value of `call` for each row of a sorted partition.
    fn compute_window(
        &mut self,
        call: &AggregateCall,
        rows: &[&[SqlValue]],
    ) -> SqlResult<Vec<SqlValue>> {
        let inputs = PartitionRows::from_inputs(call, rows, &self.meter.zone)?;
        let partition = WindowPartition::new(call, inputs)?;
        let mut running = FrameAggregate::default();
        let mut values = Vec::with_capacity(rows.len());
        partition.visit_rows(&mut |at| {
            self.poll_interrupt()?;
            let value = self.compute_window_value(&partition, at, &mut running)?;
            self.meter.retain(size_of::<SqlValue>() + value.measure().0)?;
            values.push(value);
            Ok(true)
        })?;
        self.meter.release(running.bytes);
        Ok(values)
    }

    fn compute_window_value(
        &mut self,
        partition: &WindowPartition<'_>,
        at: RowPosition,
        running: &mut FrameAggregate,
    ) -> SqlResult<SqlValue> {
        if let FunctionBody::Window(kind) = partition.call.function.body {
            return Ok(compute_function(kind, partition, at, &mut self.meter)?.unwrap_or_default());
        }
        let frame = partition.find_frame(at, &mut self.meter)?;
        self.aggregate_frame(partition, frame, running)
    }

    /// Aggregates the rows of `frame`. While frames only grow at their end, it adds the new rows to
    /// `running`. Otherwise it starts again.
    fn aggregate_frame(
        &mut self,
        partition: &WindowPartition<'_>,
        frame: FrameRows,
        running: &mut FrameAggregate,
    ) -> SqlResult<SqlValue> {
        let previous = &running.frame;
        let mut added = frame.clone();
        if previous[0].start == frame[0].start
            && previous[0].end <= frame[0].end
            && previous[1..].iter().all(Range::is_empty)
        {
            added[0].start = previous[0].end;
        } else {
            self.meter.release(std::mem::take(running).bytes);
        }
        running.frame = frame;
        let held = self.meter.statement_bytes;
        for row in added.into_iter().flatten() {
            running.result = None;
            self.poll_interrupt()?;
            let row = partition.rows.get(row)?;
            let input = &row[..row.len().min(count_input_values(partition.call))];
            running.state.add_input(self, partition.call, input)?;
        }
        running.bytes = (running.bytes + self.meter.statement_bytes).saturating_sub(held);
        if running.result.is_none() {
            running.result = Some(running.state.finish(self, partition.call)?);
        }
        Ok(running.result.clone().unwrap_or_default())
    }
}
