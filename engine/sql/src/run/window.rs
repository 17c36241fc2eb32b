//! Runs window functions.
//!
//! All rows are buffered. For each call, they are sorted by its partition and order keys, and each
//! partition is computed on its own. Rows with equal keys are called peers.
//!
//! As in `aggregate`, a call's input for one row is `[sort keys.., passes FILTER, arguments..]`.
//! The partition keys are the first sort keys.

use super::aggregate::AggregateState;
use super::rows::compare_rows;
use super::{QueryFrame, RowList, RowSink, count_row_bytes};
use crate::builtins::{FunctionBody, WindowKind};
use crate::plan::{AggregateCall, PlanNode};
use crate::{SqlResult, SqlSession, SqlValue};

/// The result of `ntile` for one of `count` rows. The first tiles have one more row than the rest.
fn find_tile(row: i64, count: i64, tiles: i64) -> SqlResult<i64> {
    if tiles <= 0 {
        bail!("22014", "argument of ntile must be greater than zero");
    }
    let (size, larger) = (count / tiles, count % tiles);
    Ok(1 + if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size })
}

impl<'a> SqlSession<'a> {
    /// Buffers the rows of `input`, and sends them to `sink` with the result of each call.
    /// `carried` lists the input slots that are still needed afterwards.
    pub(super) fn run_window(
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
            self.charge_collation(&call.directions, inputs)?;
            order.sort_by(|a, b| compare_rows(&call.directions, &inputs[*a], &inputs[*b]));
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
        let (Some((_, bounds)), key_count, count) =
            (call.window, call.order.len(), rows.len() as i64)
        else {
            return Ok(Vec::new());
        };
        // Returns argument `index` of the call as evaluated for `row`, if both exist.
        let argument = |row: i64, index: usize| {
            rows.get(usize::try_from(row).ok()?)?.get(key_count + 1 + index).cloned()
        };
        let (mut values, mut state, mut accumulated) =
            (Vec::new(), AggregateState::default(), 0..0);
        for (dense_rank, peers) in (1..).zip(rows.chunk_by(|a, b| a[..key_count] == b[..key_count]))
        {
            let (first_peer, last_peer) =
                (values.len() as i64, (values.len() + peers.len()) as i64 - 1);
            for row in first_peer..=last_peer {
                let (low, high) =
                    if bounds.includes_peers { (first_peer, last_peer) } else { (row, row) };
                // The window frame is the rows `start..end`.
                let start = bounds.start.map_or(0, |offset| (low + offset).clamp(0, count));
                let end =
                    bounds.end.map_or(count, |offset| (high + offset + 1).clamp(start, count));
                let value = match call.function.body {
                    FunctionBody::Window(WindowKind::RowNumber) => SqlValue::Int(row + 1),
                    FunctionBody::Window(WindowKind::Rank) => SqlValue::Int(first_peer + 1),
                    FunctionBody::Window(WindowKind::DenseRank) => SqlValue::Int(dense_rank),
                    FunctionBody::Window(WindowKind::PercentRank) => {
                        SqlValue::Float(first_peer as f64 / (count - 1).max(1) as f64)
                    }
                    FunctionBody::Window(WindowKind::CumulativeShare) => {
                        SqlValue::Float((last_peer + 1) as f64 / count as f64)
                    }
                    FunctionBody::Window(WindowKind::Shift(direction)) => {
                        // `lag` and `lead` take a value, an offset and a default.
                        match argument(row, 1).unwrap_or(SqlValue::Int(1)) {
                            SqlValue::Int(offset) => argument(row + direction * offset, 0)
                                .or_else(|| argument(row, 2))
                                .unwrap_or_default(),
                            _ => SqlValue::Null,
                        }
                    }
                    FunctionBody::Window(WindowKind::Tile) => match argument(0, 0) {
                        Some(SqlValue::Int(tiles)) => SqlValue::Int(find_tile(row, count, tiles)?),
                        _ => SqlValue::Null,
                    },
                    FunctionBody::Window(WindowKind::Nth) => match argument(row, 1) {
                        Some(SqlValue::Int(..=0)) => {
                            bail!("22016", "argument of nth_value must be greater than zero")
                        }
                        Some(SqlValue::Int(nth)) if start + nth <= end => {
                            argument(start + nth - 1, 0).unwrap_or_default()
                        }
                        _ => SqlValue::Null,
                    },
                    FunctionBody::Window(WindowKind::First) => {
                        argument(start, 0).filter(|_| start < end).unwrap_or_default()
                    }
                    FunctionBody::Window(WindowKind::Last) => {
                        argument(end - 1, 0).filter(|_| start < end).unwrap_or_default()
                    }
                    FunctionBody::Aggregate(_)
                    | FunctionBody::Scalar(_)
                    | FunctionBody::System(_) => {
                        // While the frame only grows at its end, only the new rows are accumulated.
                        if accumulated.start != start {
                            (state, accumulated) = (AggregateState::default(), start..start);
                        }
                        (accumulated.end..end).try_for_each(|at| {
                            self.accumulate(call, &mut state, rows[at as usize])
                        })?;
                        accumulated.end = end;
                        self.finish_aggregate(call, &mut state)?
                    }
                };
                self.meter.retain(size_of::<SqlValue>() + value.measure().0)?;
                values.push(value);
            }
        }
        Ok(values)
    }
}
