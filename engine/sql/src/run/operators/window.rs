//! Runs window functions.
//!
//! All rows are buffered. For each call, they are sorted by its partition and order keys, and each
//! partition is computed on its own. Rows with equal keys are called peers.
//!
//! As in `aggregate`, a call's input for one row is `[sort keys.., passes FILTER, arguments..]`.
//! The partition keys are the first sort keys, and the offsets of the frame follow the last.

use std::ops::Range;

use super::aggregate::AggregateState;
use super::window_frame::{FrameRows, RowPosition, WindowPartition};
use crate::base::sqlstate::{
    INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION, INVALID_ARGUMENT_FOR_NTILE_FUNCTION,
};
use crate::base::{SqlMeter, SqlResult};
use crate::plan::{AggregateCall, PlanNode};
use crate::run::builtins::{FunctionBody, WindowKind};
use crate::run::{QueryFrame, RowList, RowSink, SqlSession, count_row_bytes};
use crate::value::SqlValue;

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
    let first_argument = partition.call.order.len() + 1;
    // Returns argument `index` of the call as evaluated for `row`, if both exist.
    let argument =
        |row: usize, index: usize| partition.rows.get(row)?.get(first_argument + index).cloned();
    let read_value = |row: Option<usize>| argument(row?, 0);
    let peers = partition.find_peers(at);
    let count = partition.rows.len();
    Ok(match kind {
        WindowKind::RowNumber => Some(Int(at.row as i64 + 1)),
        WindowKind::Rank => Some(Int(peers.start as i64 + 1)),
        WindowKind::DenseRank => Some(Int(at.group as i64 + 1)),
        WindowKind::PercentRank => Some(Float(peers.start as f64 / (count - 1).max(1) as f64)),
        WindowKind::CumulativeShare => Some(Float(peers.end as f64 / count as f64)),
        // `lag` and `lead` take a value, an offset and a default.
        WindowKind::Shift(direction) => match argument(at.row, 1).unwrap_or(Int(1)) {
            Int(offset) => read_value(at.row.checked_add_signed((direction * offset) as isize))
                .or_else(|| argument(at.row, 2)),
            _ => None,
        },
        WindowKind::Tile => match argument(0, 0) {
            Some(Int(tiles)) => Some(Int(find_tile(at.row as i64, count as i64, tiles)?)),
            _ => None,
        },
        WindowKind::Nth => match argument(at.row, 1) {
            Some(Int(..=0)) => bail!(
                INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION,
                "argument of nth_value must be greater than zero"
            ),
            Some(Int(nth)) => {
                read_value(find_nth_row(partition.find_frame(at, meter)?, nth as usize - 1))
            }
            _ => None,
        },
        WindowKind::First => read_value(find_nth_row(partition.find_frame(at, meter)?, 0)),
        WindowKind::Last => {
            read_value(partition.find_frame(at, meter)?.into_iter().flatten().next_back())
        }
    })
}

/// An aggregate over the frame of the previous row.
#[derive(Default)]
struct FrameAggregate {
    state: AggregateState,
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
        let mut rows = self.collect_rows(frame, input, |session, frame| {
            for (call, inputs) in calls.iter().zip(&mut inputs) {
                let mut input = Vec::with_capacity(call.order.len() + 1 + call.arguments.len());
                session.read_input(frame, call, &mut input)?;
                inputs.push(session.retain_row(input)?);
            }
            Ok(frame.save(carried.iter().copied()))
        })?;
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
        let slots = carried.iter().copied().chain(calls.iter().map(|call| call.slot));
        self.emit_rows(frame, order.iter().map(|at| std::mem::take(&mut rows[*at])), slots, sink)
    }

    /// The value of `call` for each row of a sorted partition.
    fn compute_window(
        &mut self,
        call: &AggregateCall,
        rows: &[&[SqlValue]],
    ) -> SqlResult<Vec<SqlValue>> {
        let partition = WindowPartition::new(call, rows, &self.meter.zone)?;
        let mut running = FrameAggregate::default();
        let mut values = Vec::with_capacity(rows.len());
        for at in partition.list_positions() {
            self.poll_interrupt()?;
            let value = if let FunctionBody::Window(kind) = call.function.body {
                compute_function(kind, &partition, at, &mut self.meter)?.unwrap_or_default()
            } else {
                let frame = partition.find_frame(at, &mut self.meter)?;
                self.aggregate_frame(&partition, frame, &mut running)?
            };
            self.meter.retain(size_of::<SqlValue>() + value.measure().0)?;
            values.push(value);
        }
        Ok(values)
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
            self.accumulate(partition.call, &mut running.state, partition.rows[row])?;
        }
        running.bytes += self.meter.statement_bytes.saturating_sub(held);
        if running.result.is_none() {
            running.result = Some(self.finish_aggregate(partition.call, &mut running.state)?);
        }
        Ok(running.result.clone().unwrap_or_default())
    }
}
