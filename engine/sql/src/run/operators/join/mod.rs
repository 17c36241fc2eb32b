//! Runs joins. The left side streams its rows, and the matching right rows are found in one of two
//! ways:
//!
//! - Lookup join: the right plan runs again for each left row, or for each [`LookupBatch`].
//! - Hash join: the right side is read once into a [`JoinBuffer`], indexed by the join key.
//!
//! A join that can use an index starts with lookups, and switches to a hash join once they have
//! cost more than reading the right side would.
//!
//! The methods that take a `consumer` pass each joined row to it, and return whether it wants
//! more rows.

mod batch;
mod consumers;
mod key_filters;
mod stored;

use std::iter::repeat_n;

use self::batch::LookupBatch;
use self::consumers::{BuildConsumer, ProbeConsumer};
pub(in crate::run) use self::key_filters::PassedFilters;
use self::key_filters::UNFILTERED_ROWS;
use self::stored::StoredSide;
use super::row_batch::RowConsumer;
use super::row_table::{KeyTable, PackedRows};
use crate::base::limits::BYTES_PER_UNIT;
use crate::base::{OperatorWork, SqlResult};
use crate::plan::{JoinPlan, PlanNode};
use crate::run::planning::estimate::LookupCost;
use crate::run::{QueryFrame, RowSink, SqlSession, count_row_bytes};
use crate::syntax::tree::JoinKind;
use crate::value::{SqlMeter, SqlValue};

/// Marks the end of a [`RowChain`].
const NO_ROW: usize = usize::MAX;

/// The rows with one key, as a linked list in the order in which they were read.
#[derive(Clone, Copy)]
struct RowChain {
    first: usize,
    last: usize,
}

/// Rows of a join's right side, by their keys.
#[derive(Default)]
struct JoinBuffer {
    rows: PackedRows,
    keys: KeyTable,
    /// The rows of each key.
    chains: Vec<RowChain>,
    /// The successor of each row in its chain.
    next_rows: Vec<usize>,
    /// Whether each row has matched a left row, for `FULL JOIN`.
    is_matched: Vec<bool>,
    /// Whether the whole right side is buffered. Otherwise the buffer only caches the results of
    /// earlier lookups.
    is_complete: bool,
    /// The memory that the meter counts for the buffer.
    bytes: usize,
    /// The memory and work of the additions since the last call of [`Self::charge_additions`].
    unpaid_bytes: usize,
    unpaid_units: usize,
}

impl JoinBuffer {
    /// Finds or adds `key`, and returns its number.
    fn add_key(&mut self, key: &[SqlValue]) -> usize {
        let bytes = count_row_bytes(key);
        if let Some(number) = self.keys.find(key) {
            self.unpaid_units += bytes / BYTES_PER_UNIT;
            return number;
        }
        self.record_addition(bytes + size_of::<RowChain>());
        self.chains.push(RowChain { first: NO_ROW, last: NO_ROW });
        self.keys.insert(key)
    }

    /// Adds a row with `key`. A key that contains a null matches nothing.
    fn add_keyed_row(&mut self, key: &[SqlValue], row: impl ExactSizeIterator<Item = SqlValue>) {
        let has_null = key.iter().any(SqlValue::is_null);
        let number = if has_null { None } else { Some(self.add_key(key)) };
        self.add_row(number, row);
    }

    /// Adds a row with the key of this number. A row without a key matches nothing.
    fn add_row(&mut self, key: Option<usize>, row: impl ExactSizeIterator<Item = SqlValue>) {
        let at = self.rows.push(row);
        self.next_rows.push(NO_ROW);
        self.is_matched.push(false);
        if let Some(key) = key {
            let chain = &mut self.chains[key];
            match std::mem::replace(&mut chain.last, at) {
                NO_ROW => chain.first = at,
                previous => self.next_rows[previous] = at,
            }
        }
        self.record_addition(count_row_bytes(self.rows.get(at)));
    }

    fn record_addition(&mut self, bytes: usize) {
        self.unpaid_bytes += bytes;
        self.unpaid_units += bytes / BYTES_PER_UNIT;
    }

    /// Charges for the keys and rows that were added. It must follow each added row or batch.
    fn charge_additions(&mut self, meter: &mut SqlMeter) -> SqlResult<()> {
        let bytes = std::mem::take(&mut self.unpaid_bytes);
        meter.check_memory(bytes)?;
        meter.spend(std::mem::take(&mut self.unpaid_units))?;
        meter.statement_bytes += bytes;
        self.bytes += bytes;
        Ok(())
    }
}

/// The state of one run of a join.
struct JoinRun<'p> {
    join: &'p JoinPlan,
    /// The slots of the right side that the statement uses.
    slots: Vec<usize>,
    buffer: JoinBuffer,
    /// The right side, if it has spilled. `buffer` is then complete and empty.
    stored: Option<StoredSide>,
    /// The key of the current left row.
    key: Vec<SqlValue>,
    lookups: LookupCost,
    /// Set while lookups are batched.
    batch: Option<LookupBatch<'p>>,
    /// The limit for the lookup of a single left row.
    rows_wanted: Option<usize>,
    /// The number of left rows at which to consider passing key filters, if that is still possible.
    filter_after: Option<u64>,
    work: OperatorWork,
}

impl<'a> SqlSession<'a> {
    /// Whether the statement has memory to spare for optional buffering.
    pub(in crate::run) fn can_cache_rows(&self) -> bool {
        self.meter.statement_bytes < self.meter.limits.cache_bytes_max()
    }

    /// Reads the whole right side into the buffer or a file. If the call cannot spill and memory
    /// runs short, a join with a lookup plan discards the rows and continues with lookups.
    fn fill_buffer(&mut self, frame: &mut QueryFrame<'_>, run: &mut JoinRun<'_>) -> SqlResult<()> {
        let join = run.join;
        let mut buffer = JoinBuffer::default();
        let mut build = BuildConsumer {
            join,
            slots: &run.slots,
            buffer: &mut buffer,
            key: Vec::new(),
            writer: None,
        };
        frame.rows_wanted = None;
        if self.feed_consumer(frame, &join.sides[1], &mut build)? {
            if let Some(mut writer) = build.writer {
                std::mem::take(&mut buffer).spill(self, &mut writer)?;
                run.stored = Some(StoredSide::new(join, writer.finish(self)?));
            }
            buffer.is_complete = true;
            std::mem::swap(&mut buffer, &mut run.buffer);
        } else {
            run.lookups.stop_comparing();
        }
        // `buffer` is now the discarded one: the old lookup cache, or the incomplete read.
        self.meter.release(buffer.bytes);
        Ok(())
    }

    /// Switches to a hash join if there is no lookup plan, or if lookups have become too costly.
    #[inline]
    fn buffer_if_cheaper(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
    ) -> SqlResult<()> {
        let join = run.join;
        if run.buffer.is_complete {
            return Ok(());
        }
        if join.lookup.is_none() {
            self.fill_buffer(frame, run)?;
        } else if self.compare_with_lookups(frame, &join.sides[1], &mut run.lookups)? {
            self.try_buffering(frame, |it, frame| it.fill_buffer(frame, run))?;
        }
        Ok(())
    }

    /// Runs `right` for the current left row. The result of a unique lookup is cached.
    fn look_up_matches(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        right: &PlanNode,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let join = run.join;
        let is_cached = join.is_unique && !join.is_lateral && self.can_cache_rows();
        let cached_key = if is_cached { Some(run.buffer.add_key(&run.key)) } else { None };
        run.buffer.charge_additions(&mut self.meter)?;
        // Rows that were read earlier, or that `consumer` reads, are not this lookup's cost.
        let mut read_elsewhere = self.meter.read_rows();
        frame.rows_wanted = run.rows_wanted;
        let wants_more = self.run_plan(frame, right, &mut |session, frame| {
            if is_cached {
                run.buffer.add_row(cached_key, frame.read_slots(&run.slots));
                run.buffer.charge_additions(&mut session.meter)?;
            }
            if !session.test_all(frame, &join.conditions)? {
                return Ok(true);
            }
            run.work.rows_returned += 1;
            let before = session.meter.read_rows();
            let wants_more = consumer.push_row(session, frame)?;
            read_elsewhere += session.meter.read_rows() - before;
            Ok(wants_more)
        })?;
        run.lookups.add_lookup(self.meter.read_rows() - read_elsewhere);
        Ok(wants_more)
    }

    /// Sends the matches of the current left row to `consumer`, from the buffer or by a lookup.
    fn emit_matches(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let join = run.join;
        if join.is_lateral {
            return self.look_up_matches(frame, run, &join.sides[1], consumer);
        }
        self.buffer_if_cheaper(frame, run)?;
        run.key.clear();
        self.eval_into(frame, &join.keys[0], &mut run.key)?;
        self.charge_lookup(&run.key)?;
        let Some(number) = run.buffer.keys.find(&run.key) else {
            return match &join.lookup {
                Some(lookup) if !run.buffer.is_complete => {
                    self.look_up_matches(frame, run, lookup, consumer)
                }
                _ if run.has_empty_result() => Ok(false),
                _ => self.emit_stored_matches(frame, run, consumer),
            };
        };
        let mut at = run.buffer.chains[number].first;
        while at != NO_ROW {
            self.meter.spend(1 + run.slots.len() / 2)?;
            self.poll_interrupt()?;
            frame.restore(run.slots.iter().copied(), run.buffer.rows.get(at).iter().cloned());
            if self.test_all(frame, &join.conditions)? {
                run.buffer.is_matched[at] = true;
                run.work.rows_returned += 1;
                if !consumer.push_row(self, frame)? {
                    return Ok(false);
                }
            }
            at = run.buffer.next_rows[at];
        }
        Ok(true)
    }

    /// Joins the current left row. An outer join extends it with nulls if nothing matches.
    fn join_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        run.work.rows_read += 1;
        let returned = run.work.rows_returned;
        let wants_more = self.emit_matches(frame, run, consumer)?;
        if run.work.rows_returned > returned || run.join.kind == JoinKind::Inner {
            return Ok(wants_more);
        }
        run.work.rows_returned += 1;
        let padding = repeat_n(SqlValue::Null, run.slots.len());
        self.emit_rows(frame, [padding], run.slots.iter().copied(), &mut |session, frame| {
            consumer.push_row(session, frame)
        })
    }

    /// Runs the left side, and joins its rows.
    fn join_left_side(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let join = run.join;
        // Lookup batches save time but not work units, and they would read beyond a limit.
        let can_queue =
            self.meter.limits.is_timed && frame.rows_wanted.is_none() && !frame.drains_scans;
        if self.meter.limits.is_timed && frame.allows_batches {
            run.filter_after = Some(UNFILTERED_ROWS);
        }
        let mut probe = ProbeConsumer { run, next: consumer, can_queue, row_count: 0 };
        let wants_more = self.feed_consumer(frame, &join.sides[0], &mut probe)?;
        Ok(wants_more && self.join_batch(frame, run, consumer)?)
    }

    pub(in crate::run) fn run_join(
        &mut self,
        frame: &mut QueryFrame<'_>,
        join: &JoinPlan,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let mut run = JoinRun {
            join,
            slots: join.slots[1].iter().copied().filter(|slot| frame.is_used(*slot)).collect(),
            buffer: JoinBuffer::default(),
            stored: None,
            key: Vec::new(),
            lookups: LookupCost::for_join(join),
            batch: None,
            rows_wanted: None,
            filter_after: None,
            work: OperatorWork { runs: 1, ..OperatorWork::default() },
        };
        let (left, left_slots) = (&join.sides[0], join.slots[0].iter().copied());
        // `ordered_scan` is set if a sort above relies on the order of the right side's scan.
        let mut wants_more = if let Some(scan) = join.ordered_scan {
            run.rows_wanted = frame.rows_wanted;
            let rows = self.collect_rows(frame, left, |_, it| Ok(it.save(left_slots.clone())))?;
            // Lookups return sorted rows only if there is a single left row, so otherwise withdraw
            // the order. This is checked at run time, because even a unique index has duplicates
            // while it is being built, or until a statement ends.
            if rows.len() > 1 {
                frame.ordered_keys.remove(&scan);
            }
            self.emit_rows(frame, rows, left_slots.clone(), &mut |it, frame| {
                it.join_row(frame, &mut run, consumer)
            })?
        } else {
            let result = self.join_left_side(frame, &mut run, consumer);
            frame.key_filters.withdraw(join);
            result?
        };
        // An empty join stops its left side, although `consumer` has not asked for that.
        wants_more |= run.has_empty_result();
        if wants_more && join.kind == JoinKind::Full {
            if !run.buffer.is_complete {
                self.fill_buffer(frame, &mut run)?;
            }
            frame.restore(left_slots, std::iter::repeat(SqlValue::Null));
            let slots = run.slots.iter().copied();
            let sink: RowSink<'_, 'a> = &mut |session, frame| {
                run.work.rows_returned += 1;
                consumer.push_row(session, frame)
            };
            wants_more = if let Some(stored) = &run.stored {
                self.emit_stored_rows(frame, &mut stored.list_unmatched(), slots, sink)?
            } else {
                let JoinBuffer { rows, is_matched, .. } = &run.buffer;
                let unmatched = (0..is_matched.len()).filter(|at| !is_matched[*at]);
                self.emit_rows(
                    frame,
                    unmatched.map(|at| rows.get(at).iter().cloned()),
                    slots,
                    sink,
                )?
            };
        }
        self.meter.release(run.buffer.bytes);
        if let Some(profile) = self.host.profile() {
            let is_lookup = join.is_lateral || join.lookup.is_some() && !run.buffer.is_complete;
            let table = join.sides[1].find_first_scan().map(|scan| scan.table.clone() as _);
            profile.record_operator(
                table,
                if is_lookup { "lookup join" } else { "hash join" },
                run.work,
            );
        }
        Ok(wants_more)
    }
}
