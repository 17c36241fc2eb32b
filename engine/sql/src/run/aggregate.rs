//! Runs aggregates and window functions.
//!
//! Each group has one [`AggregateState`] for each aggregate call. Rows are normally accumulated as
//! they arrive. A call with `ORDER BY` or `DISTINCT` buffers them instead, and accumulates them in
//! sorted order when its result is needed.
//!
//! A call's input for one row is a flat list: `[sort keys.., passes FILTER, arguments..]`.

use std::collections::{BTreeMap, BTreeSet};

use super::rows::{compare_rows, count_collation_steps};
use super::{QueryFrame, RowList, RowSink, count_row_bytes};
use crate::builtins::{AggregateKind, CallContext, FunctionBody, WindowKind, add_values};
use crate::limits::BYTES_PER_STEP;
use crate::plan::{AggregateCall, BoundExpr, PlanNode};
use crate::{SqlResult, SqlSession, SqlType, SqlValue};

/// The running state of one aggregate call in one group or window frame.
#[derive(Clone, Default)]
struct AggregateState {
    /// The number of accumulated rows.
    count: i64,
    /// The sum, minimum or maximum so far.
    value: SqlValue,
    /// The arguments of all rows, for aggregates that build one value from them.
    collected: Vec<SqlValue>,
    /// Inputs that must be sorted before they are accumulated.
    deferred: RowList,
    /// The arguments so far, for `DISTINCT`.
    seen: BTreeSet<Vec<SqlValue>>,
}

/// The result of `ntile` for one of `count` rows. The first tiles have one more row than the rest.
fn find_tile(row: i64, count: i64, tiles: i64) -> SqlResult<i64> {
    if tiles <= 0 {
        bail!("22014", "argument of ntile must be greater than zero");
    }
    let (size, larger) = (count / tiles, count % tiles);
    Ok(1 + if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size })
}

impl<'a> SqlSession<'a> {
    /// Evaluates the input of `call` for the current row. If `FILTER` rejects the row, `input` is
    /// left empty, except that a window call still gets its sort keys and the flag.
    fn read_input(
        &mut self,
        frame: &mut QueryFrame<'_>,
        call: &AggregateCall,
        input: &mut Vec<SqlValue>,
    ) -> SqlResult<()> {
        input.clear();
        let is_included = self.test_all(frame, call.filter.as_slice())?;
        if !is_included && call.window.is_none() {
            return Ok(());
        }
        self.eval_into(frame, &call.order, input)?;
        input.push(SqlValue::Bool(is_included));
        if is_included {
            self.eval_into(frame, &call.arguments, input)?;
        }
        Ok(())
    }

    /// Adds one row to a group: drops a duplicate under `DISTINCT`, and accumulates or buffers the
    /// rest.
    fn add_input(
        &mut self,
        call: &AggregateCall,
        state: &mut AggregateState,
        input: &[SqlValue],
    ) -> SqlResult<()> {
        if input.is_empty() {
            return Ok(());
        }
        if call.is_distinct {
            let arguments = &input[call.order.len() + 1..];
            self.charge_lookup(arguments)?;
            if state.seen.contains(arguments) {
                return Ok(());
            }
            state.seen.insert(self.retain_row(arguments.to_vec())?);
        }
        let is_count = matches!(call.function.body, FunctionBody::Aggregate(AggregateKind::Count));
        if is_count || !call.is_distinct && call.order.is_empty() {
            return self.accumulate(call, state, input);
        }
        state.deferred.push(self.retain_row(input.to_vec())?);
        Ok(())
    }

    /// Updates `state` with one input, unless it is filtered out or is a null that the function
    /// skips.
    fn accumulate(
        &mut self,
        call: &AggregateCall,
        state: &mut AggregateState,
        input: &[SqlValue],
    ) -> SqlResult<()> {
        self.meter.spend(1)?;
        let (FunctionBody::Aggregate(kind), Some([SqlValue::Bool(true), arguments @ ..])) =
            (call.function.body, input.get(call.order.len()..))
        else {
            return Ok(());
        };
        let value = match arguments.first() {
            Some(SqlValue::Null) if call.function.is_strict => return Ok(()),
            first => first.cloned().unwrap_or_default(),
        };
        state.count += 1;
        self.meter.spend(value.measure().0 / BYTES_PER_STEP)?;
        match kind {
            AggregateKind::Count => {}
            AggregateKind::Collect(_) => {
                self.meter.retain(SqlValue::count_bytes(arguments))?;
                state.collected.extend_from_slice(arguments);
            }
            AggregateKind::Sum | AggregateKind::Average => {
                let value = value.cast(&call.arguments[0].result, &call.result, &mut self.meter)?;
                state.value =
                    if state.count == 1 { value } else { add_values(&state.value, &value)? };
            }
            AggregateKind::Extreme(wanted) => {
                self.meter.spend(count_collation_steps(&value))?;
                if state.count == 1 || value.collate(&state.value) != wanted.reverse() {
                    self.meter.retain(value.measure().0.saturating_sub(state.value.measure().0))?;
                    state.value = value;
                }
            }
        }
        Ok(())
    }

    /// Accumulates the buffered inputs, and returns the result. `state` can take more rows
    /// afterwards.
    fn finish_aggregate(
        &mut self,
        call: &AggregateCall,
        state: &mut AggregateState,
    ) -> SqlResult<SqlValue> {
        let mut inputs = std::mem::take(&mut state.deferred);
        self.charge_sort(inputs.len(), inputs.iter().map(|input| count_row_bytes(input)).sum())?;
        if call.is_distinct {
            let first = call.order.len();
            self.charge_collation(&[(first + 1, Default::default())], &inputs)?;
            inputs.sort_by(|a, b| SqlValue::collate_lists(&a[first..], &b[first..]));
        }
        self.charge_collation(&call.directions, &inputs)?;
        inputs.sort_by(|a, b| compare_rows(&call.directions, a, b));
        inputs.iter().try_for_each(|input| self.accumulate(call, state, input))?;
        let value = match (call.function.body, &state.value) {
            (FunctionBody::Aggregate(AggregateKind::Count), _) => SqlValue::Int(state.count),
            _ if state.count == 0 => SqlValue::Null,
            (FunctionBody::Aggregate(AggregateKind::Collect(build)), _) => {
                self.meter.reserve(SqlValue::count_bytes(&state.collected))?;
                build(
                    &mut CallContext { session: self, result: &SqlType::Unknown, path: None },
                    &state.collected,
                )?
            }
            (FunctionBody::Aggregate(AggregateKind::Average), sum) => match sum {
                SqlValue::Numeric(sum) => SqlValue::Numeric(sum.divide(&state.count.into())?),
                SqlValue::Interval(sum) => {
                    SqlValue::Interval(sum.scale(|part| part / state.count as f64)?)
                }
                sum => SqlValue::Float(sum.float() / state.count as f64),
            },
            (_, value) => value.clone(),
        };
        self.meter.admit(value)
    }

    /// Groups the rows of `input` by `keys`, and sends one row for each group to `sink`, in key
    /// order. The `carried` slots get their values from the group's first row.
    pub(super) fn run_aggregate(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        keys: &[BoundExpr],
        calls: &[AggregateCall],
        carried: &[usize],
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut positions = BTreeMap::<Vec<SqlValue>, usize>::new();
        let mut groups: Vec<(Vec<SqlValue>, Vec<AggregateState>)> = Vec::new();
        let new_states = || vec![AggregateState::default(); calls.len()];
        let (mut key, mut values) = (Vec::new(), Vec::new());
        frame.rows_wanted = None;
        self.run_plan(frame, input, &mut |session, frame| {
            key.clear();
            session.eval_into(frame, keys, &mut key)?;
            session.charge_lookup(&key)?;
            let at = positions.get(&key).copied().unwrap_or(groups.len());
            if at == groups.len() {
                session.meter.retain(calls.len() * size_of::<AggregateState>())?;
                positions.insert(session.retain_row(key.clone())?, at);
                groups
                    .push((session.retain_row(frame.save(carried.iter().copied()))?, new_states()));
            }
            for (call, state) in calls.iter().zip(&mut groups[at].1) {
                session.read_input(frame, call, &mut values)?;
                session.add_input(call, state, &values)?;
            }
            Ok(true)
        })?;
        // Without `GROUP BY`, even an empty input has one group.
        if keys.is_empty() && groups.is_empty() {
            positions.insert(Vec::new(), 0);
            groups.push((Vec::new(), new_states()));
        }
        for at in positions.into_values() {
            let (row, states) = std::mem::take(&mut groups[at]);
            for (call, mut state) in calls.iter().zip(states) {
                frame.slots[call.slot] = self.finish_aggregate(call, &mut state)?;
            }
            if !self.emit_rows(frame, [row], carried.iter().copied(), sink)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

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
            let width = call.window.map_or(0, |(width, _)| width);
            for partition in order.chunk_by(|a, b| inputs[*a][..width] == inputs[*b][..width]) {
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
        let (Some((_, bounds)), keys, count) = (call.window, call.order.len(), rows.len() as i64)
        else {
            return Ok(Vec::new());
        };
        let argument = |row: i64, index: usize| {
            rows.get(usize::try_from(row).ok()?)?.get(keys + 1 + index).cloned()
        };
        let (mut values, mut state, mut folded) = (Vec::new(), AggregateState::default(), 0..0);
        for (dense_rank, peers) in (1..).zip(rows.chunk_by(|a, b| a[..keys] == b[..keys])) {
            let (first, last) = (values.len() as i64, (values.len() + peers.len()) as i64 - 1);
            for row in first..=last {
                let (low, high) = if bounds.includes_peers { (first, last) } else { (row, row) };
                // The window frame is the rows `start..end`.
                let start = bounds.start.map_or(0, |offset| (low + offset).clamp(0, count));
                let end =
                    bounds.end.map_or(count, |offset| (high + offset + 1).clamp(start, count));
                let value = match call.function.body {
                    FunctionBody::Window(WindowKind::RowNumber) => SqlValue::Int(row + 1),
                    FunctionBody::Window(WindowKind::Rank) => SqlValue::Int(first + 1),
                    FunctionBody::Window(WindowKind::DenseRank) => SqlValue::Int(dense_rank),
                    FunctionBody::Window(WindowKind::PercentRank) => {
                        SqlValue::Float(first as f64 / (count - 1).max(1) as f64)
                    }
                    FunctionBody::Window(WindowKind::CumulativeShare) => {
                        SqlValue::Float((last + 1) as f64 / count as f64)
                    }
                    FunctionBody::Window(WindowKind::Shift(direction)) => {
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
                    FunctionBody::Aggregate(_) | FunctionBody::Scalar(_) => {
                        // While the frame only grows at its end, only the new rows are accumulated.
                        if folded.start != start {
                            (state, folded) = (AggregateState::default(), start..start);
                        }
                        (folded.end..end).try_for_each(|at| {
                            self.accumulate(call, &mut state, rows[at as usize])
                        })?;
                        folded.end = end;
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
