//! Runs correlated subqueries, and shares work between their runs.
//!
//! A subquery first runs for each outer row. Once that has become costly, its results are memoized
//! by the outer values. Once it has cost more than reading all its rows would, they are loaded into
//! the partitions that `optimize::rules::decorrelation` has planned. A *partition* holds the rows
//! for one value of the correlation key: for `WHERE item.order_id = orders.id`, the items of one
//! order.

use std::ops::Range;
use std::rc::Rc;

use super::row_table::{KeyTable, PackedRows};
use super::spill::{KeyedRows, KeyedWriter, SpillOwner};
use crate::base::{OperatorWork, SqlResult};
use crate::plan::patterns::is_call_of;
use crate::plan::{
    BoundExpr, BoundSubquery, DecorrelatedPlan, ExprKind, PartitionSource, SubqueryReuse,
};
use crate::run::planning::estimate::LookupCost;
use crate::run::{QueryFrame, RowSink, SqlSession, count_row_bytes};
use crate::syntax::tree::SubqueryKind;
use crate::value::SqlValue;

/// The maximum number of results that are memoized before any is reused. Each reuse allows one
/// more.
const UNUSED_RESULTS_MAX: usize = 1_024;
/// The maximum size of a string in the key of a memoized result.
const MEMO_KEY_BYTES_MAX: usize = 256;
/// The work units that count as one row read, for a subquery that reads buffers instead of tables.
const UNITS_PER_ROW: u64 = 64;
/// Reading this many buffered rows costs as much as reading one from a table.
const BUFFERED_ROWS_PER_READ: usize = 16;

/// What the runs of one subquery in a statement share.
#[derive(Default)]
pub(in crate::run) struct SubqueryState {
    cost: LookupCost,
    memo_keys: KeyTable,
    /// The result for each of `memo_keys`.
    results: Vec<SqlValue>,
    reuse_count: usize,
    partitions: Option<Rc<LoadedPartitions>>,
    /// Reused for the outer values of each run.
    memo_key: Vec<SqlValue>,
    /// Reused for the partition key of each run.
    partition_key: Vec<SqlValue>,
    /// The memory that is counted for the memoized results and the partitions.
    bytes: usize,
}

/// The rows of a decorrelated subquery, grouped by the key that outer rows look up.
#[derive(Default)]
struct LoadedPartitions {
    keys: KeyTable,
    /// The rows for each of `keys`.
    chains: Vec<PartitionChain>,
    /// The rows for any other key.
    unmatched: PartitionChain,
    rows: PackedRows,
    /// The successor of each row in its chain.
    next_rows: Vec<usize>,
    bytes: usize,
    /// The rows of all keys, if they have spilled. Only `unmatched` is then in memory.
    stored: Option<KeyedRows>,
}

/// The rows of one partition, as a linked list in the order in which they were read.
#[derive(Clone, Copy, Default)]
struct PartitionChain {
    first: usize,
    last: usize,
    row_count: usize,
}

impl LoadedPartitions {
    /// Appends `row` to the partition of the key with this number, or else to `unmatched`. Returns
    /// the size of the row.
    fn add_row(
        &mut self,
        key_number: Option<usize>,
        row: impl ExactSizeIterator<Item = SqlValue>,
    ) -> usize {
        let chain = match key_number {
            Some(number) => &mut self.chains[number],
            None => &mut self.unmatched,
        };
        let added = self.rows.push(row);
        // This is a placeholder until the row gets a successor. `row_count` ends the chain.
        self.next_rows.push(added);
        if chain.row_count == 0 {
            chain.first = added;
        } else {
            self.next_rows[chain.last] = added;
        }
        chain.last = added;
        chain.row_count += 1;
        count_row_bytes(self.rows.get(added))
    }

    fn list_rows(&self, chain: PartitionChain) -> impl Iterator<Item = &[SqlValue]> {
        let mut next = chain.first;
        (0..chain.row_count).map(move |_| {
            let row = self.rows.get(next);
            next = self.next_rows[next];
            row
        })
    }

    fn spill(self, session: &mut SqlSession<'_>) -> SqlResult<KeyedWriter> {
        let mut writer = KeyedWriter::open(session, SpillOwner::Subquery)?;
        for (number, chain) in self.chains.iter().enumerate() {
            for row in self.list_rows(*chain) {
                writer.push(session, self.keys.get(number), row)?;
            }
        }
        session.meter.release(self.bytes);
        Ok(writer)
    }
}

/// The rows that a decorrelated subquery reads for the current outer row.
#[derive(Clone)]
pub(in crate::run) struct RowPartition {
    all: Rc<LoadedPartitions>,
    chain: PartitionChain,
    /// The numbers of its rows in the file. If there are any, they replace `chain`.
    stored: Range<usize>,
}

impl RowPartition {
    pub(in crate::run) fn count_rows(&self) -> usize {
        if self.stored.is_empty() { self.chain.row_count } else { self.stored.len() }
    }
}

/// Whether `value` can be the key of a memoized result. Equal keys must give identical results,
/// which rules out types such as `numeric`: `1.0` equals `1.00`, but is printed differently.
fn can_memoize(value: &SqlValue) -> bool {
    use SqlValue::*;
    match value {
        Text(text) => text.len() <= MEMO_KEY_BYTES_MAX,
        Null | Bool(_) | Int(_) | Uuid(_) | Date(_) | Timestamp(_) | TimestampTz(_) | Enum(..) => {
            true
        }
        _ => false,
    }
}

impl<'a> SqlSession<'a> {
    /// Sends the rows of `partition` to `sink`, in the slots from `base` on.
    pub(super) fn emit_matching_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        partition: &RowPartition,
        base: usize,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        if let Some(stored) = &partition.all.stored
            && !partition.stored.is_empty()
        {
            let mut rows = partition.stored.clone().map(|number| stored.get(number));
            return self.emit_stored_rows(frame, &mut rows, base.., sink);
        }
        let rows = partition.all.list_rows(partition.chain).map(|row| row.iter().cloned());
        self.emit_rows(frame, rows, base.., sink)
    }

    /// Drops what subqueries have shared, if the volatile `expr` can have changed a setting.
    pub(in crate::run) fn forget_subqueries(
        &mut self,
        frame: &mut QueryFrame<'_>,
        expr: &BoundExpr,
    ) {
        if !frame.subqueries.is_empty()
            && (matches!(expr.kind, ExprKind::Call(..)) || is_call_of(expr, "set_config"))
        {
            self.meter.release(frame.subqueries.values().map(|state| state.bytes).sum());
            frame.subqueries.clear();
            frame.partitions.clear();
        }
    }

    /// The value of `subquery` for the current outer row.
    pub(in crate::run) fn eval_correlated(
        &mut self,
        frame: &mut QueryFrame<'_>,
        subquery: &BoundSubquery,
    ) -> SqlResult<SqlValue> {
        if matches!(subquery.reuse, SubqueryReuse::Never) {
            return self.run_subquery(frame, subquery, &subquery.plan);
        }
        let mut state = frame.subqueries.remove(&subquery.buffer).unwrap_or_default();
        let value = self.eval_memoized(frame, subquery, &mut state);
        frame.subqueries.insert(subquery.buffer, state);
        value
    }

    /// Returns the earlier result for the same outer values, or computes and memoizes it.
    fn eval_memoized(
        &mut self,
        frame: &mut QueryFrame<'_>,
        subquery: &BoundSubquery,
        state: &mut SubqueryState,
    ) -> SqlResult<SqlValue> {
        if state.cost.is_small()
            || !subquery.outer_slots.iter().all(|slot| can_memoize(&frame.slots[*slot]))
        {
            return self.run_cheaper_plan(frame, subquery, state);
        }
        state.memo_key.clear();
        state.memo_key.extend(frame.read_slots(&subquery.outer_slots));
        self.meter.spend(state.memo_key.len())?;
        if let Some(number) = state.memo_keys.find(&state.memo_key) {
            state.reuse_count += 1;
            return Ok(state.results[number].clone());
        }
        let value = self.run_cheaper_plan(frame, subquery, state)?;
        // The next run replaces a list that has spilled.
        if subquery.kind == SubqueryKind::Rows && matches!(value, SqlValue::Int(_)) {
            return Ok(value);
        }
        let bytes =
            count_row_bytes(&state.memo_key) + SqlValue::count_bytes(std::slice::from_ref(&value));
        if state.results.len() < UNUSED_RESULTS_MAX + state.reuse_count && self.can_cache_rows() {
            self.meter.retain(bytes)?;
            state.bytes += bytes;
            state.memo_keys.insert(&state.memo_key);
            state.results.push(value.clone());
        }
        Ok(value)
    }

    /// Runs the subquery on a loaded partition if there is one. Otherwise runs its original plan,
    /// and adds the cost to `state`.
    fn run_cheaper_plan(
        &mut self,
        frame: &mut QueryFrame<'_>,
        subquery: &BoundSubquery,
        state: &mut SubqueryState,
    ) -> SqlResult<SqlValue> {
        if let SubqueryReuse::Partitions(decorrelated) = &subquery.reuse
            && let Some(rows) = self.find_keyed_rows(frame, decorrelated, state)?
        {
            frame.partitions.insert(decorrelated.buffer, rows);
            return self.run_subquery(frame, subquery, &decorrelated.plan);
        }
        let rows_before = self.meter.read_rows();
        let units_before = self.meter.units();
        let value = self.run_subquery(frame, subquery, &subquery.plan)?;
        let rows_read = self.meter.read_rows() - rows_before;
        let units = self.meter.units() - units_before;
        state.cost.add_lookup(if rows_read > 0 { rows_read } else { units / UNITS_PER_ROW });
        Ok(value)
    }

    /// The rows for the current outer row, unless the original plan is expected to cost less.
    fn find_keyed_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        decorrelated: &DecorrelatedPlan,
        state: &mut SubqueryState,
    ) -> SqlResult<Option<RowPartition>> {
        let source = &decorrelated.source;
        // Try once to load the partitions, as soon as that is cheaper than the runs so far.
        if self.compare_with_lookups(frame, &source.rows, &mut state.cost)? {
            state.cost.stop_comparing();
            state.partitions = self.try_load_partitions(frame, source)?.map(Rc::new);
            state.bytes += state.partitions.as_ref().map_or(0, |it| it.bytes);
        }
        let Some(partitions) = &state.partitions else { return Ok(None) };

        // If evaluating the key fails, use the original plan, which raises the error only if it
        // needs the value.
        let key = &mut state.partition_key;
        key.clear();
        if self
            .speculate(frame, |it, frame| it.eval_into(frame, &source.outer_keys, key))?
            .is_none()
        {
            return Ok(None);
        }
        self.charge_lookup(key)?;
        let chain =
            partitions.keys.find(key).map_or(partitions.unmatched, |it| partitions.chains[it]);
        let stored = partitions.stored.as_ref().map(|rows| rows.find(key)).transpose()?;
        let rows =
            RowPartition { all: partitions.clone(), chain, stored: stored.unwrap_or_default() };
        // An index can find a few rows of a large partition, as for `ORDER BY ... LIMIT 1`.
        let is_cheaper =
            rows.count_rows() <= (state.cost.average_rows() + 1) * BUFFERED_ROWS_PER_READ;
        Ok(is_cheaper.then_some(rows))
    }

    /// Returns `None` if the rows need too much memory, or if one of them raises an error: the
    /// statement may never need that row.
    fn try_load_partitions(
        &mut self,
        frame: &mut QueryFrame<'_>,
        source: &PartitionSource,
    ) -> SqlResult<Option<LoadedPartitions>> {
        let bytes_before = self.meter.statement_bytes;
        let mut partitions = LoadedPartitions::default();
        match self
            .try_buffering(frame, |it, frame| it.load_partitions(frame, source, &mut partitions))?
        {
            Some(is_complete) if is_complete => return Ok(Some(partitions)),
            // Memory ran short.
            Some(_) => self.meter.release(partitions.bytes),
            // Operators that fail do not release their memory.
            None => self.meter.statement_bytes = bytes_before,
        }
        Ok(None)
    }

    /// Reads the rows of `source` into `partitions`. Returns false if memory ran short.
    fn load_partitions(
        &mut self,
        frame: &mut QueryFrame<'_>,
        source: &PartitionSource,
        partitions: &mut LoadedPartitions,
    ) -> SqlResult<bool> {
        let mut work = OperatorWork { runs: 1, ..OperatorWork::default() };
        frame.rows_wanted = None;
        let mut key = Vec::new();
        let mut writer: Option<KeyedWriter> = None;
        let is_complete = self.drain_plan(frame, &source.rows, &mut |session, frame| {
            work.rows_read += 1;
            key.clear();
            session.eval_into(frame, &source.inner_keys, &mut key)?;
            // A null key equals no outer key, so skip the row and continue.
            if key.iter().any(SqlValue::is_null) {
                return Ok(true);
            }
            session.charge_lookup(&key)?;
            if let Some(writer) = &mut writer {
                writer.push(session, &key, &frame.save(source.slots.iter().copied()))?;
                return Ok(true);
            }
            let mut bytes = 0;
            let number = partitions.keys.find(&key).unwrap_or_else(|| {
                bytes += size_of::<PartitionChain>() + count_row_bytes(&key);
                partitions.chains.push(PartitionChain::default());
                partitions.keys.insert(&key)
            });
            bytes += partitions.add_row(Some(number), frame.read_slots(&source.slots));
            session.meter.retain(bytes)?;
            partitions.bytes += bytes;
            if session.meter.must_spill(partitions.rows.count(), partitions.bytes) {
                writer = Some(std::mem::take(partitions).spill(session)?);
            }
            Ok(session.meter.limits.spill.is_some() || session.can_cache_rows())
        })?;
        partitions.stored = writer.map(|writer| writer.finish(self)).transpose()?;

        // A key without matches can still have a result, such as 0 for `count(*)`.
        let unmatched = self.collect_rows(frame, &source.unmatched, |_, frame| {
            Ok(frame.save(source.slots.iter().copied()))
        })?;
        for row in unmatched {
            partitions.add_row(None, row.into_iter());
        }
        if let Some(profile) = self.host.profile() {
            work.rows_returned = partitions.chains.len() as u64;
            profile.record_operator(None, "hashed subquery", work);
        }
        Ok(is_complete)
    }
}
