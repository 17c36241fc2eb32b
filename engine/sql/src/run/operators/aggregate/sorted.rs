//! Continues an aggregation that has outgrown memory. The groups so far and all later rows are
//! sorted by their group's key, and then aggregated one group at a time.
//!
//! The sorted records of a group form *sections*, whose number follows the group's key in the sort
//! key. The first section has the state that the group had in memory, and the second has its later
//! rows. The records of both start with the group's *head*: the column values that
//! [`SqlSession::emit_group`] needs to output it.
//!
//! An aggregate call that needs all its inputs at once, such as one with `DISTINCT` or `ORDER BY`,
//! has a further section, in which they are sorted in the call's order. An *input* of a call
//! consists of its sort keys, a flag for its `FILTER`, and its arguments.

use std::iter::repeat_n;

use super::{
    AggregateState, GroupTable, HypotheticalRank, RowGrouping, SpillingAggregate, is_count,
    keeps_inputs, list_argument_keys,
};
use crate::base::SqlResult;
use crate::builtins::FunctionBody;
use crate::plan::AggregateCall;
use crate::run::operators::spill::{RowSorter, SortedRows, SpillOwner, write_row_key};
use crate::run::{QueryFrame, RowSink, SqlSession};
use crate::value::SqlValue;
use crate::value::collation::sort_key::{KeyOrder, write_list_key};

const STATE_SECTION: usize = 0;
const ROW_SECTION: usize = 1;
const FIRST_CALL_SECTION: usize = 2;
const SECTION_BYTES: usize = size_of::<u32>();

/// Appends the sort key of one section: the key of `group`, followed by the section's number.
fn write_section_key(group: &[SqlValue], section: usize, key: &mut Vec<u8>) {
    write_list_key(group, KeyOrder::Plain, key);
    key.extend_from_slice(&(section as u32).to_be_bytes());
}

/// Turns the key of a section into that of another section of the same group.
fn select_section(key: &mut Vec<u8>, section: usize) {
    key.truncate(key.len() - SECTION_BYTES);
    key.extend_from_slice(&(section as u32).to_be_bytes());
}

/// Builds an input of `call` from `arguments`, with null sort keys, for cases where order is
/// irrelevant.
fn build_input(call: &AggregateCall, arguments: &[SqlValue]) -> Vec<SqlValue> {
    let leading = repeat_n(SqlValue::Null, call.order.len()).chain([SqlValue::Bool(true)]);
    leading.chain(arguments.iter().cloned()).collect()
}

/// Collects the saved groups and the later rows of an aggregation in an external sort.
pub(super) struct GroupSorter<'p> {
    grouping: RowGrouping<'p>,
    calls: &'p [AggregateCall],
    sorter: RowSorter,
    /// A reused buffer for the input of each call.
    inputs: Vec<Vec<SqlValue>>,
    /// A reused buffer for the record that is being written.
    row: Vec<SqlValue>,
}

impl<'p> GroupSorter<'p> {
    /// Moves the groups of the in-memory hash table `table` to a new sorter, and releases their
    /// memory.
    pub(super) fn open(
        session: &mut SqlSession<'_>,
        grouping: RowGrouping<'p>,
        calls: &'p [AggregateCall],
        table: GroupTable,
    ) -> SqlResult<Self> {
        let sorter = RowSorter::open(session, SpillOwner::Aggregate)?;
        let inputs = vec![Vec::new(); calls.len()];
        let mut groups = Self { grouping, calls, sorter, inputs, row: Vec::new() };
        for group in 0..table.keys.count() {
            groups.save_group(session, &table, group)?;
        }
        // `count(DISTINCT)` keeps its inputs only in the `seen` sets, so save them from there.
        for (index, seen) in table.seen.iter().enumerate().filter(|it| is_count(&calls[it.0])) {
            for number in 0..seen.count() {
                // An entry holds the call's arguments, followed by the number of their group.
                let (arguments, group) = seen.get(number).split_at(calls[index].arguments.len());
                let key = table.keys.get(group[0].int() as usize);
                groups.add_input(session, key, index, &build_input(&calls[index], arguments))?;
            }
        }
        session.meter.release(table.keys.bytes + table.bytes);
        Ok(groups)
    }

    /// Writes the in-memory state of one group to the sorter: its head, a count and a value for
    /// each call, and any inputs that the calls have buffered.
    fn save_group(
        &mut self,
        session: &mut SqlSession<'_>,
        table: &GroupTable,
        group: usize,
    ) -> SqlResult<()> {
        let key = table.keys.get(group);
        let calls = self.calls;
        self.grouping.write_head(table.carried.get(group).iter().cloned(), key, &mut self.row);
        for (index, (call, state)) in calls.iter().zip(table.states.get(group)).enumerate() {
            self.row.extend([SqlValue::Int(state.count), state.value.clone()]);
            let Some(buffers) = &state.buffers else { continue };
            for input in buffers.deferred.chunks(call.order.len() + 1 + call.arguments.len()) {
                self.add_input(session, key, index, input)?;
            }
            for arguments in buffers.collected.chunks(call.arguments.len().max(1)) {
                self.add_input(session, key, index, &build_input(call, arguments))?;
            }
        }
        self.sorter.push(session, &self.row, &|it| write_section_key(key, STATE_SECTION, it))
    }

    /// Adds `input` to the section of the call with this `index`.
    fn add_input(
        &mut self,
        session: &mut SqlSession<'_>,
        group: &[SqlValue],
        index: usize,
        input: &[SqlValue],
    ) -> SqlResult<()> {
        let call = &self.calls[index];
        self.sorter.push(session, input, &|key| {
            write_section_key(group, FIRST_CALL_SECTION + index, key);
            if is_count(call) {
                // Duplicates only have to be adjacent, which needs no collation.
                write_list_key(&input[call.order.len() + 1..], KeyOrder::Plain, key);
            } else {
                write_row_key(&call.directions, input, key);
                if call.is_distinct {
                    write_row_key(&list_argument_keys(call), input, key);
                }
            }
        })
    }

    /// Adds the current row of `frame`, whose grouping keys are `keys`, once for each grouping set.
    pub(super) fn add_row(
        &mut self,
        session: &mut SqlSession<'_>,
        frame: &mut QueryFrame<'_>,
        keys: &[SqlValue],
    ) -> SqlResult<()> {
        let calls = self.calls;
        let mut inputs = std::mem::take(&mut self.inputs);
        for (call, input) in calls.iter().zip(&mut inputs) {
            session.read_input(frame, call, input)?;
        }
        let mut set_key = Vec::new();
        for set in 0..self.grouping.sets.len().max(1) {
            let key = self.grouping.identify_group(set, keys, &mut set_key);
            self.grouping.write_head(frame.read_slots(self.grouping.carried), key, &mut self.row);
            for (index, (call, input)) in calls.iter().zip(&inputs).enumerate() {
                // A call that aggregates row by row has its input in this record, after its length.
                // Other calls have it in their own section.
                if !keeps_inputs(call) {
                    self.row.push(SqlValue::Int(input.len() as i64));
                    self.row.extend_from_slice(input);
                } else if !input.is_empty() {
                    self.add_input(session, key, index, input)?;
                }
            }
            // Skip an empty record if there are no grouping keys. The only group then gets its head
            // from its saved state.
            if !key.is_empty() || !self.row.is_empty() {
                let write_key = |it: &mut Vec<u8>| write_section_key(key, ROW_SECTION, it);
                self.sorter.push(session, &self.row, &write_key)?;
            }
        }
        self.inputs = inputs;
        Ok(())
    }

    /// Sends one row for each group to `sink`, in key order.
    pub(super) fn emit_groups<'a>(
        self,
        session: &mut SqlSession<'a>,
        frame: &mut QueryFrame<'_>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let Self { grouping, calls, sorter, row, .. } = self;
        let mut reader = GroupReader { sorted: sorter.finish(session)?, key: Vec::new(), row };
        let mut states = vec![AggregateState::default(); calls.len()];
        let outer_bytes = session.meter.computed_bytes;
        while let Some(key) = reader.sorted.peek_key() {
            key.clone_into(&mut reader.key);
            let held_bytes = session.meter.statement_bytes;
            let mut head = reader.read_rows(session, grouping, calls, &mut states)?;
            for (index, (call, state)) in calls.iter().zip(&mut states).enumerate() {
                frame.slots[call.slot] = if keeps_inputs(call) {
                    reader.aggregate_section(session, call, FIRST_CALL_SECTION + index)?
                } else {
                    session.finish_aggregate(call, &mut std::mem::take(state))?
                };
                session.meter.statement_bytes = held_bytes;
            }
            if !session.emit_group(frame, grouping, &mut head, sink)? {
                return Ok(false);
            }
            session.recount_computed_bytes(frame, outer_bytes, outer_bytes);
        }
        Ok(true)
    }
}

/// Reads the sorted records back, one group at a time.
struct GroupReader {
    sorted: SortedRows,
    /// The key of a section of the current group.
    key: Vec<u8>,
    /// A reused buffer for the record that is being read.
    row: Vec<SqlValue>,
}

impl GroupReader {
    /// Reads the first two sections of the group into `states`, and returns its head.
    fn read_rows(
        &mut self,
        session: &mut SqlSession<'_>,
        grouping: RowGrouping<'_>,
        calls: &[AggregateCall],
        states: &mut [AggregateState],
    ) -> SqlResult<Vec<SqlValue>> {
        // With grouping sets, the head also holds the group's key, which identifies its set.
        let key_width = if grouping.sets.is_empty() { 0 } else { grouping.keys.len() + 1 };
        let head_width = grouping.carried.len() + key_width;
        let mut head = None;
        select_section(&mut self.key, STATE_SECTION);
        if self.sorted.read_next(session, &self.key, &mut self.row)? {
            head = Some(self.row[..head_width].to_vec());
            for (state, saved) in states.iter_mut().zip(self.row[head_width..].chunks(2)) {
                state.count = saved[0].int();
                state.value = saved[1].clone();
            }
        }
        select_section(&mut self.key, ROW_SECTION);
        let held_bytes = session.meter.statement_bytes;
        while self.sorted.read_next(session, &self.key, &mut self.row)? {
            head.get_or_insert_with(|| self.row[..head_width].to_vec());
            let mut unread = &self.row[head_width..];
            for (call, state) in calls.iter().zip(&mut *states).filter(|it| !keeps_inputs(it.0)) {
                let (input, rest) = unread[1..].split_at(unread[0].int() as usize);
                session.accumulate(call, state, input)?;
                unread = rest;
            }
            // Reset the memory count. `min` and `max` add to it whenever they keep a longer value,
            // although they hold only one value at a time.
            session.meter.statement_bytes = held_bytes;
        }
        Ok(head.expect("a group has a saved state or a row"))
    }

    /// Computes the result of `call` from the inputs in its `section`.
    fn aggregate_section(
        &mut self,
        session: &mut SqlSession<'_>,
        call: &AggregateCall,
        section: usize,
    ) -> SqlResult<SqlValue> {
        select_section(&mut self.key, section);
        // A window function that is called as an aggregate is a hypothetical-set aggregate, such as
        // `rank(...) WITHIN GROUP (...)`.
        if let FunctionBody::Window(kind) = call.function.body {
            let mut rank = HypotheticalRank::default();
            while self.sorted.read_next(session, &self.key, &mut self.row)? {
                rank.add_input(call, &self.row);
            }
            return Ok(rank.finish(kind));
        }
        let mut aggregate = SpillingAggregate::default();
        let mut previous: Vec<SqlValue> = Vec::new();
        let start = call.order.len();
        while self.sorted.read_next(session, &self.key, &mut self.row)? {
            // For `DISTINCT`, skip an input that equals the previous one apart from its sort keys.
            if !call.is_distinct || previous.get(start..) != self.row.get(start..) {
                aggregate.add_input(session, call, &self.row)?;
                std::mem::swap(&mut previous, &mut self.row);
            }
        }
        aggregate.finish(session, call)
    }
}
