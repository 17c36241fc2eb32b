//! Runs `GROUP BY` and aggregate functions.
//!
//! Each group has one [`AggregateState`] for each aggregate call. Rows are normally accumulated as
//! they arrive. A call with `ORDER BY` or `DISTINCT` buffers them instead, and accumulates them in
//! sorted order when its result is needed.
//!
//! A call's input for one row is a flat list: `[sort keys.., passes FILTER, arguments..]`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::rows::{compare_rows, count_collation_steps};
use super::{QueryFrame, RowList, RowSink, count_row_bytes};
use crate::builtins::{AggregateKind, CallContext, FunctionBody, WindowKind, add_values};
use crate::limits::BYTES_PER_STEP;
use crate::plan::{AggregateCall, BoundExpr, GroupingSet, PlanNode};
use crate::{SqlResult, SqlSession, SqlValue};

/// The fields of [`PlanNode::Aggregate`] that form its groups.
#[derive(Clone, Copy)]
pub(super) struct RowGrouping<'p> {
    pub(super) keys: &'p [BoundExpr],
    pub(super) sets: &'p [GroupingSet],
    pub(super) carried: &'p [usize],
}

impl RowGrouping<'_> {
    /// Identifies a group of the set with this `number`: the keys of the set, then the number.
    fn identify_group<'k>(&self, number: usize, keys: &'k [SqlValue]) -> Cow<'k, [SqlValue]> {
        let Some(set) = self.sets.get(number) else { return Cow::Borrowed(keys) };
        let keep = |(key, is_member): (&SqlValue, &bool)| {
            if *is_member { key.clone() } else { SqlValue::Null }
        };
        keys.iter().zip(&set.members).map(keep).chain([SqlValue::Int(number as i64)]).collect()
    }

    fn is_empty_set(&self, number: usize) -> bool {
        self.sets.get(number).map_or(self.keys.is_empty(), |set| !set.members.contains(&true))
    }
}

/// The running state of one aggregate call in one group or window frame.
#[derive(Clone, Default)]
pub(super) struct AggregateState {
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

/// The result of a ranking function for a row with the call's arguments as its sort keys, if it
/// were added to the sorted `inputs`.
fn rank_hypothetical_row(
    kind: WindowKind,
    call: &AggregateCall,
    inputs: &[Vec<SqlValue>],
) -> SqlValue {
    let key_count = call.order.len();
    let compare =
        |input: &[SqlValue]| compare_rows(&call.directions, input, &inputs[0][key_count + 1..]);
    let before = &inputs[..inputs.partition_point(|input| compare(input).is_lt())];
    match kind {
        WindowKind::DenseRank => {
            let groups = before.chunk_by(|a, b| a[..key_count] == b[..key_count]);
            SqlValue::Int(groups.count() as i64 + 1)
        }
        WindowKind::PercentRank => {
            SqlValue::Float(before.len() as f64 / inputs.len().max(1) as f64)
        }
        WindowKind::CumulativeShare => {
            let with_peers = inputs.partition_point(|input| compare(input).is_le());
            SqlValue::Float((with_peers + 1) as f64 / (inputs.len() + 1) as f64)
        }
        _ => SqlValue::Int(before.len() as i64 + 1),
    }
}

impl<'a> SqlSession<'a> {
    /// Evaluates the input of `call` for the current row. If `FILTER` rejects the row, `input` is
    /// left empty, except that a window call still gets its sort keys and the flag.
    pub(super) fn read_input(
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
    pub(super) fn accumulate(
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
        // `regr_count` has a second argument.
        if matches!((kind, arguments), (AggregateKind::Count, [_, SqlValue::Null])) {
            return Ok(());
        }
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
            AggregateKind::Extreme(winning_order) => {
                // `min` or `max`. On a tie, the later value wins.
                self.meter.spend(count_collation_steps(&value))?;
                if state.count == 1 || value.collate(&state.value) != winning_order.reverse() {
                    self.meter.retain(value.measure().0.saturating_sub(state.value.measure().0))?;
                    state.value = value;
                }
            }
        }
        Ok(())
    }

    /// Accumulates the buffered inputs, and returns the result. `state` can take more rows
    /// afterwards.
    pub(super) fn finish_aggregate(
        &mut self,
        call: &AggregateCall,
        state: &mut AggregateState,
    ) -> SqlResult<SqlValue> {
        let mut inputs = std::mem::take(&mut state.deferred);
        self.charge_sort(inputs.len(), inputs.iter().map(|input| count_row_bytes(input)).sum())?;
        if call.is_distinct {
            // PostgreSQL removes duplicates by sorting, so the inputs are ordered by their
            // arguments. The stable sort below then applies `ORDER BY`.
            let first = call.order.len();
            self.charge_collation(&[(first + 1, Default::default())], &inputs)?;
            inputs.sort_by(|a, b| SqlValue::collate_lists(&a[first..], &b[first..]));
        }
        self.charge_collation(&call.directions, &inputs)?;
        inputs.sort_by(|a, b| compare_rows(&call.directions, a, b));
        if let FunctionBody::Window(kind) = call.function.body {
            return Ok(rank_hypothetical_row(kind, call, &inputs));
        }
        inputs.iter().try_for_each(|input| self.accumulate(call, state, input))?;
        let value = match (call.function.body, &state.value) {
            (FunctionBody::Aggregate(AggregateKind::Count), _) => SqlValue::Int(state.count),
            _ if state.count == 0 => SqlValue::Null,
            (FunctionBody::Aggregate(AggregateKind::Collect(build)), _) => {
                self.meter.reserve(SqlValue::count_bytes(&state.collected))?;
                build(
                    &mut CallContext { session: self, result: &call.result, path: None },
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
        self.meter.charge_value(value)
    }

    /// Groups the rows of `input` by `keys`, and sends one row for each group to `sink`, in key
    /// order. The `carried` slots get their values from the group's first row.
    pub(super) fn run_aggregate(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        grouping: RowGrouping<'_>,
        calls: &[AggregateCall],
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let RowGrouping { keys, sets, carried } = grouping;
        let set_count = sets.len().max(1);
        // The groups of the current row: one in each set.
        let mut row_groups = vec![0; set_count];
        let mut group_by_key = BTreeMap::<Vec<SqlValue>, usize>::new();
        // Each group has the values of its `carried` slots, and one state for each call.
        let mut groups: Vec<(Vec<SqlValue>, Vec<AggregateState>)> = Vec::new();
        let new_states = || vec![AggregateState::default(); calls.len()];
        let (mut key, mut values) = (Vec::new(), Vec::new());
        frame.rows_wanted = None;
        self.run_plan(frame, input, &mut |session, frame| {
            key.clear();
            session.eval_into(frame, keys, &mut key)?;
            for (number, at) in row_groups.iter_mut().enumerate() {
                let key = grouping.identify_group(number, &key);
                session.charge_lookup(&key)?;
                *at = group_by_key.get(&*key).copied().unwrap_or(groups.len());
                if *at == groups.len() {
                    session.meter.retain(calls.len() * size_of::<AggregateState>())?;
                    group_by_key.insert(session.retain_row(key.into_owned())?, *at);
                    groups.push((
                        session.retain_row(frame.save(carried.iter().copied()))?,
                        new_states(),
                    ));
                }
            }
            for (position, call) in calls.iter().enumerate() {
                session.read_input(frame, call, &mut values)?;
                for at in &row_groups {
                    session.add_input(call, &mut groups[*at].1[position], &values)?;
                }
            }
            Ok(true)
        })?;
        // A set without keys has one group even if the input is empty.
        if groups.is_empty() {
            let nulls = vec![SqlValue::Null; keys.len()];
            self.meter.spend(sets.len() * (1 + keys.len()))?;
            for number in (0..set_count).filter(|number| grouping.is_empty_set(*number)) {
                self.meter.retain(number.min(1) * calls.len() * size_of::<AggregateState>())?;
                group_by_key
                    .insert(grouping.identify_group(number, &nulls).into_owned(), groups.len());
                groups.push((vec![SqlValue::Null; carried.len()], new_states()));
            }
        }
        for (key, at) in group_by_key {
            let (mut row, states) = std::mem::take(&mut groups[at]);
            let mut key_slots: &[usize] = &[];
            if let Some(number) = key.get(keys.len()) {
                let set = &sets[number.int() as usize];
                set.masks.iter().for_each(|(slot, mask)| frame.slots[*slot] = SqlValue::Int(*mask));
                key_slots = &set.key_slots;
                row.extend(key);
            }
            for (call, mut state) in calls.iter().zip(states) {
                frame.slots[call.slot] = self.finish_aggregate(call, &mut state)?;
            }
            if !self.emit_rows(frame, [row], carried.iter().chain(key_slots).copied(), sink)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
