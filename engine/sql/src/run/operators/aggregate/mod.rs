//! Runs `GROUP BY` and aggregate functions.
//!
//! Each group has one [`AggregateState`] for each aggregate call. Rows are normally accumulated as
//! they arrive. A call with `ORDER BY` or `DISTINCT` buffers them instead, and accumulates them in
//! sorted order when its result is needed.
//!
//! A call's input for one row is a flat list: `[sort keys.., passes FILTER, arguments..]`.

mod consumer;
mod sorted;
mod summaries;

use std::iter::repeat_n;

use self::consumer::GroupConsumer;
use self::summaries::HypotheticalRank;
pub(in crate::run) use self::summaries::SpillingAggregate;
use super::row_table::{KeyTable, PackedRows};
use crate::base::SqlResult;
use crate::base::limits::BYTES_PER_UNIT;
use crate::builtins::{AggregateKind, CallContext, CollectedValues, FunctionBody, add_values};
use crate::plan::{AggregateCall, BoundExpr, GroupingSet, PlanNode};
use crate::run::eval::collation::count_collation_units;
use crate::run::{QueryFrame, RowSink, SqlSession, count_row_bytes};
use crate::syntax::tree::SortDirection;
use crate::value::{JsonOrder, SqlMeter, SqlValue};

/// The fields of [`PlanNode::Aggregate`] that form its groups.
#[derive(Clone, Copy)]
pub(in crate::run) struct RowGrouping<'p> {
    pub(in crate::run) keys: &'p [BoundExpr],
    pub(in crate::run) sets: &'p [GroupingSet],
    pub(in crate::run) carried: &'p [usize],
}

impl RowGrouping<'_> {
    /// Identifies a group of the set with this `number`: the keys of the set, then the number.
    fn identify_group<'k>(
        &self,
        number: usize,
        keys: &'k [SqlValue],
        buffer: &'k mut Vec<SqlValue>,
    ) -> &'k [SqlValue] {
        let Some(set) = self.sets.get(number) else { return keys };
        buffer.clear();
        for (key, is_member) in keys.iter().zip(&set.members) {
            buffer.push(if *is_member { key.clone() } else { SqlValue::Null });
        }
        buffer.push(SqlValue::Int(number as i64));
        buffer
    }

    /// Replaces `head` with the `carried` values of a group, and with its `key` if that has slots.
    fn write_head(
        &self,
        carried: impl Iterator<Item = SqlValue>,
        key: &[SqlValue],
        head: &mut Vec<SqlValue>,
    ) {
        head.clear();
        head.extend(carried);
        if !self.sets.is_empty() {
            head.extend_from_slice(key);
        }
    }

    fn is_empty_set(&self, number: usize) -> bool {
        self.sets.get(number).map_or(self.keys.is_empty(), |set| !set.members.contains(&true))
    }
}

/// The running state of one aggregate call in one group or window frame.
#[derive(Clone, Default)]
pub(in crate::run) struct AggregateState {
    /// The number of accumulated rows.
    count: i64,
    /// The sum, minimum or maximum so far.
    value: SqlValue,
    /// Boxed, because most aggregates need none and a query can have many groups.
    buffers: Option<Box<AggregateBuffers>>,
}

#[derive(Clone, Default)]
struct AggregateBuffers {
    /// The arguments of all rows, for aggregates that build one value from them.
    collected: Vec<SqlValue>,
    /// Inputs that must be sorted before they are accumulated, one after the other.
    deferred: Vec<SqlValue>,
}

impl AggregateState {
    /// Accumulates the arguments of one row, unless the function skips them as nulls. Returns the
    /// work units that the caller must charge.
    #[inline]
    fn add_arguments(
        &mut self,
        call: &AggregateCall,
        arguments: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<usize> {
        let FunctionBody::Aggregate(kind) = call.function.body else { return Ok(1) };
        let value = match arguments {
            [SqlValue::Null, ..] if call.function.is_strict => return Ok(1),
            [first, ..] => first,
            [] => &SqlValue::Null,
        };
        // `regr_count` has a second argument.
        if matches!((kind, arguments), (AggregateKind::Count, [_, SqlValue::Null])) {
            return Ok(1);
        }
        self.count += 1;
        let mut units = 1 + value.measure().0 / BYTES_PER_UNIT;
        match kind {
            AggregateKind::Count => {}
            AggregateKind::Collect(_) | AggregateKind::Summarize(_) => {
                meter.retain(SqlValue::count_bytes(arguments))?;
                self.open_buffers(meter)?.collected.extend_from_slice(arguments);
            }
            AggregateKind::Sum | AggregateKind::Average => match (&mut self.value, value) {
                (SqlValue::Numeric(sum), SqlValue::Numeric(number)) => *sum = sum.add(number)?,
                (SqlValue::Numeric(sum), SqlValue::Int(number)) => {
                    *sum = sum.add(&(*number).into())?
                }
                (sum @ SqlValue::Int(_), SqlValue::Int(_)) => *sum = add_values(sum, value)?,
                (sum, _) => {
                    let source = &call.arguments[0].result;
                    let value = value.clone().cast(source, &call.result, meter)?;
                    *sum = if self.count == 1 { value } else { add_values(sum, &value)? };
                }
            },
            AggregateKind::Extreme(winning_order) => {
                // `min` or `max`. On a tie, the later value wins.
                let json_order = JsonOrder::of(&call.result);
                units += count_collation_units(value, &self.value, json_order);
                if self.count == 1
                    || value.collate_with(&self.value, json_order) != winning_order.reverse()
                {
                    meter.retain(value.measure().0.saturating_sub(self.value.measure().0))?;
                    self.value = value.clone();
                }
            }
        }
        Ok(units)
    }

    fn open_buffers(&mut self, meter: &mut SqlMeter) -> SqlResult<&mut AggregateBuffers> {
        if self.buffers.is_none() {
            meter.retain(size_of::<AggregateBuffers>())?;
        }
        Ok(&mut **self.buffers.get_or_insert_default())
    }
}

/// The groups of one run of an aggregation, by their numbers.
#[derive(Default)]
struct GroupTable {
    keys: KeyTable,
    carried: PackedRows,
    /// One state for each call of each group.
    states: PackedRows<AggregateState>,
    /// For each call with `DISTINCT`, the arguments so far, followed by their group's number.
    seen: Vec<KeyTable>,
    /// The memory that is retained besides that of `keys`.
    bytes: usize,
}

impl GroupTable {
    /// Completes the group whose key has just been added.
    fn open_group(
        &mut self,
        carried: impl ExactSizeIterator<Item = SqlValue>,
        call_count: usize,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        let group = self.carried.push(carried);
        let bytes = SqlValue::count_held_bytes(self.carried.get(group))
            + call_count * size_of::<AggregateState>();
        meter.retain(bytes)?;
        self.bytes += bytes;
        self.states.push(repeat_n(AggregateState::default(), call_count));
        Ok(())
    }
}

fn is_count(call: &AggregateCall) -> bool {
    matches!(call.function.body, FunctionBody::Aggregate(AggregateKind::Count))
}

/// Whether the result of `call` is computed from a list of all arguments.
fn collects_arguments(call: &AggregateCall) -> bool {
    use AggregateKind::{Collect, Summarize};
    matches!(call.function.body, FunctionBody::Aggregate(Collect(_) | Summarize(_)))
}

/// Whether the memory of `call` grows with the rows of a group.
fn keeps_inputs(call: &AggregateCall) -> bool {
    call.is_distinct || collects_arguments(call) || !(call.order.is_empty() || is_count(call))
}

/// The keys that sort the inputs of `call` by their arguments.
fn list_argument_keys(call: &AggregateCall) -> Vec<(usize, SortDirection)> {
    let directions = call.arguments.iter().map(|it| SortDirection::default().for_key(it));
    (call.order.len() + 1..).zip(directions).collect()
}

impl<'a> SqlSession<'a> {
    fn build_aggregate_context<'c>(&'c mut self, call: &'c AggregateCall) -> CallContext<'c, 'a> {
        CallContext { session: self, result: &call.result, has_ascii_rules: false }
    }

    /// Evaluates the input of `call` for the current row. If `FILTER` rejects the row, `input` is
    /// left empty, except that a window call still gets its sort keys and the flag.
    pub(in crate::run) fn read_input(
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

    /// Whether the arguments in `input` are new to `group`, for `DISTINCT`.
    fn insert_distinct(
        &mut self,
        call: &AggregateCall,
        seen: &mut KeyTable,
        group: usize,
        input: &mut Vec<SqlValue>,
    ) -> SqlResult<bool> {
        input.push(SqlValue::Int(group as i64));
        let is_new = self.insert_if_new(seen, &input[call.order.len() + 1..]);
        input.pop();
        is_new
    }

    /// Accumulates one row of a group, or buffers it until the rows can be sorted.
    fn add_input(
        &mut self,
        call: &AggregateCall,
        state: &mut AggregateState,
        input: &[SqlValue],
    ) -> SqlResult<()> {
        if is_count(call) || !call.is_distinct && call.order.is_empty() {
            return self.accumulate(call, state, input);
        }
        self.meter.retain(count_row_bytes(input))?;
        state.open_buffers(&mut self.meter)?.deferred.extend_from_slice(input);
        Ok(())
    }

    /// Updates `state` with one input, unless it is filtered out or is a null that the function
    /// skips.
    pub(in crate::run) fn accumulate(
        &mut self,
        call: &AggregateCall,
        state: &mut AggregateState,
        input: &[SqlValue],
    ) -> SqlResult<()> {
        let units = match input.get(call.order.len()..) {
            Some([SqlValue::Bool(true), arguments @ ..]) => {
                state.add_arguments(call, arguments, &mut self.meter)?
            }
            _ => 1,
        };
        self.meter.spend(units)
    }

    /// Accumulates the buffered inputs, and returns the result. `state` can take more rows
    /// afterwards.
    pub(in crate::run) fn finish_aggregate(
        &mut self,
        call: &AggregateCall,
        state: &mut AggregateState,
    ) -> SqlResult<SqlValue> {
        let deferred =
            state.buffers.as_mut().map(|it| std::mem::take(&mut it.deferred)).unwrap_or_default();
        let input_width = call.order.len() + 1 + call.arguments.len();
        let mut inputs: Vec<&[SqlValue]> = deferred.chunks(input_width).collect();
        self.charge_sort(inputs.len(), inputs.iter().map(|input| count_row_bytes(input)).sum())?;
        if call.is_distinct {
            // PostgreSQL removes duplicates by sorting, so the inputs are ordered by their
            // arguments. The stable sort below then applies `ORDER BY`.
            let keys = list_argument_keys(call);
            let collator = self.prepare_collator(&keys, &inputs)?;
            self.sort_collated(&collator, &mut inputs, &|a, b| collator.compare(a, b))?;
        }
        let collator = self.prepare_collator(&call.directions, &inputs)?;
        self.sort_collated(&collator, &mut inputs, &|a, b| collator.compare(a, b))?;
        if let FunctionBody::Window(kind) = call.function.body {
            let mut rank = HypotheticalRank::default();
            inputs.iter().for_each(|input| rank.add_input(call, input));
            return Ok(rank.finish(kind));
        }
        inputs.iter().try_for_each(|input| self.accumulate(call, state, input))?;
        let collected = state.buffers.as_ref().map_or(&[][..], |it| &it.collected[..]);
        let value = match (call.function.body, &state.value) {
            (FunctionBody::Aggregate(AggregateKind::Count), _) => SqlValue::Int(state.count),
            _ if state.count == 0 => SqlValue::Null,
            (FunctionBody::Aggregate(AggregateKind::Collect(build)), _) => {
                self.meter.reserve(SqlValue::count_bytes(collected))?;
                build(&mut self.build_aggregate_context(call), collected)?
            }
            (FunctionBody::Aggregate(AggregateKind::Summarize(summarize)), _) => {
                self.meter.reserve(SqlValue::count_bytes(collected))?;
                let values = CollectedValues {
                    count: collected.len(),
                    read: &|at| Ok(collected[at].clone()),
                };
                summarize(&mut self.build_aggregate_context(call), values)?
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

    /// Sends a group whose results are in their slots to `sink`. `head` comes from
    /// [`RowGrouping::write_head`].
    #[inline]
    fn emit_group(
        &mut self,
        frame: &mut QueryFrame<'_>,
        grouping: RowGrouping<'_>,
        head: &mut Vec<SqlValue>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let mut key_slots: &[usize] = &[];
        if let Some(number) = head.get(grouping.carried.len() + grouping.keys.len()) {
            let set = &grouping.sets[number.int() as usize];
            set.masks.iter().for_each(|(slot, mask)| frame.slots[*slot] = SqlValue::Int(*mask));
            key_slots = &set.key_slots;
        }
        let slots = grouping.carried.iter().chain(key_slots).copied();
        self.emit_rows(frame, [head.drain(..)], slots, sink)
    }

    /// Groups the rows of `input` by `keys`, and sends one row for each group to `sink`, in key
    /// order. The `carried` slots get their values from the group's first row.
    pub(in crate::run) fn run_aggregate(
        &mut self,
        frame: &mut QueryFrame<'_>,
        input: &PlanNode,
        grouping: RowGrouping<'_>,
        calls: &[AggregateCall],
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let RowGrouping { keys, sets, carried } = grouping;
        let mut consumer = GroupConsumer::new(grouping, calls);
        frame.rows_wanted = None;
        self.feed_consumer(frame, input, &mut consumer)?;
        if let Some(sorter) = consumer.sorter {
            return sorter.emit_groups(self, frame, sink);
        }
        let mut table = consumer.table;
        // A set without keys has one group even if the input is empty.
        if table.keys.count() == 0 {
            let nulls = vec![SqlValue::Null; keys.len()];
            self.meter.spend(sets.len() * (1 + keys.len()))?;
            for number in (0..sets.len().max(1)).filter(|number| grouping.is_empty_set(*number)) {
                table.keys.insert(grouping.identify_group(number, &nulls, &mut Vec::new()));
                table.open_group(
                    repeat_n(SqlValue::Null, carried.len()),
                    calls.len(),
                    &mut self.meter,
                )?;
            }
        }
        let mut groups: Vec<usize> = (0..table.keys.count()).collect();
        self.sort_interruptibly(&mut groups, &|a, b| table.keys.get(*a).cmp(table.keys.get(*b)))?;
        let mut wants_more = true;
        let mut head = Vec::new();
        for group in groups {
            let carried = table.carried.get(group).iter().cloned();
            grouping.write_head(carried, table.keys.get(group), &mut head);
            let held_bytes = self.meter.statement_bytes;
            for (call, state) in calls.iter().zip(table.states.get_mut(group)) {
                frame.slots[call.slot] = self.finish_aggregate(call, &mut std::mem::take(state))?;
            }
            self.meter.release_spillable(self.meter.statement_bytes.saturating_sub(held_bytes));
            wants_more = self.emit_group(frame, grouping, &mut head, sink)?;
            if !wants_more {
                break;
            }
        }
        self.meter.release(table.keys.bytes + table.bytes);
        Ok(wants_more)
    }
}
