//! Runs sorts, with three optimizations:
//!
//! - Top-k: under a limit, rows that cannot be among the first are dropped early.
//! - Incremental: if the input is ordered by the leading keys, each batch of rows that are equal in
//!   those keys is sorted and emitted on its own.
//! - Vector search: a sort by distance reads only the nearest candidates from the index, and
//!   retries once with more if filters leave too few.

use std::cmp::Ordering;

use super::rows::compare_rows;
use super::spill::{RowSorter, SpillOwner, write_row_key};
use crate::base::limits::{BYTES_PER_UNIT, NEAREST_ROWS_MAX, NEAREST_ROWS_MIN};
use crate::base::{OperatorWork, SqlResult};
use crate::plan::SortPlan;
use crate::run::eval::collation::count_collation_units;
use crate::run::{QueryFrame, RowList, RowSink, SqlSession, count_row_bytes};

/// The maximum number of items that are sorted without a check for an interrupt.
const UNINTERRUPTED_ITEMS_MAX: usize = 16_384;
/// The number of parts into which a longer list is split.
pub(in crate::run) const MERGED_PARTS: usize = 8;

/// The state of one run of a sort.
struct SortRun<'p> {
    sort: &'p SortPlan,
    /// Once there is a `sorter`, this has only a copy of one row, with which new rows are compared.
    rows: RowList,
    /// The memory that the meter counts for `rows`.
    bytes: usize,
    /// Set if the current batch has outgrown memory.
    sorter: Option<Box<RowSorter>>,
    /// How many more rows the limit allows.
    rows_max: usize,
    /// The position in `rows` of the last row within the limit. New rows must sort before it.
    cutoff: Option<usize>,
    /// How many leading sort keys the input is already ordered by.
    ordered_keys: usize,
    work: OperatorWork,
}

impl SortRun<'_> {
    fn count_rows(&self) -> usize {
        self.sorter.as_ref().map_or(self.rows.len(), |sorter| sorter.count())
    }
}

impl SortPlan {
    fn list_slots(&self) -> impl Iterator<Item = usize> + Clone {
        self.slots.clone().chain(self.carried.iter().copied())
    }
}

impl<'a> SqlSession<'a> {
    /// A stable sort that checks for interrupts. A long list is sorted in parts, which the standard
    /// sort then only has to merge.
    pub(in crate::run) fn sort_interruptibly<T>(
        &mut self,
        items: &mut [T],
        compare: &impl Fn(&T, &T) -> Ordering,
    ) -> SqlResult<()> {
        if items.len() > UNINTERRUPTED_ITEMS_MAX {
            let part_length = items.len().div_ceil(MERGED_PARTS);
            for part in items.chunks_mut(part_length) {
                self.sort_interruptibly(part, compare)?;
                self.host.check_interrupt()?;
            }
        }
        items.sort_by(compare);
        Ok(())
    }

    /// Sorts the collected rows, and drops those beyond the limit.
    fn trim_rows(&mut self, run: &mut SortRun<'_>) -> SqlResult<()> {
        let (rows, keys) = (&mut run.rows, &run.sort.keys);
        self.charge_sort(rows.len(), run.bytes)?;
        let collator = self.prepare_collator(keys, rows)?;
        self.sort_collated(&collator, rows, &|a, b| collator.compare(a, b))?;
        if rows.len() >= run.rows_max {
            let bytes: usize = rows.drain(run.rows_max..).map(|row| count_row_bytes(&row)).sum();
            self.meter.release(bytes);
            run.bytes -= bytes;
            run.cutoff = run.rows_max.checked_sub(1);
        }
        Ok(())
    }

    fn emit_sorted_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut SortRun<'_>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        for (slot, output) in &run.sort.deferred {
            frame.slots[*slot] = self.eval(frame, output)?;
        }
        run.work.rows_returned += 1;
        sink(self, frame)
    }

    /// Moves the buffered rows to a sorter.
    fn spill_rows(&mut self, run: &mut SortRun<'_>) -> SqlResult<()> {
        let mut sorter = RowSorter::open(self, SpillOwner::Sort)?;
        for row in &run.rows {
            sorter.push(self, row, &|key| write_row_key(&run.sort.keys, row, key))?;
        }
        run.rows = vec![run.rows.swap_remove(run.cutoff.unwrap_or(0))];
        run.cutoff = run.cutoff.and(Some(0));
        run.sorter = Some(Box::new(sorter));
        self.meter.release(std::mem::take(&mut run.bytes));
        Ok(())
    }

    /// Sends a batch that has spilled to `sink`.
    fn flush_sorter(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut SortRun<'_>,
        sorter: RowSorter,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        run.rows.clear();
        run.cutoff = None;
        let mut sorted = sorter.finish(self)?;
        let mut row = Vec::new();
        let outer_bytes = self.meter.computed_bytes;
        while run.rows_max > 0 && sorted.read_next(self, &[], &mut row)? {
            run.rows_max -= 1;
            frame.restore(run.sort.list_slots(), row.drain(..));
            if !self.emit_sorted_row(frame, run, sink)? {
                return Ok(false);
            }
            self.recount_computed_bytes(frame, outer_bytes, outer_bytes);
        }
        Ok(true)
    }

    /// Sorts the buffered batch, and sends it to `sink`.
    fn flush_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut SortRun<'_>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        if let Some(sorter) = run.sorter.take() {
            return self.flush_sorter(frame, run, *sorter, sink);
        }
        self.trim_rows(run)?;
        let (sort, rows) = (run.sort, std::mem::take(&mut run.rows));
        let bytes = std::mem::take(&mut run.bytes);
        run.rows_max -= rows.len();
        run.cutoff = None;
        let wants_more =
            self.emit_rows(frame, rows, sort.list_slots(), &mut |session, frame| {
                session.emit_sorted_row(frame, run, sink)
            })?;
        self.meter.release(bytes);
        Ok(wants_more)
    }

    /// Handles one input row: passes it on if the input is fully ordered, and otherwise buffers or
    /// drops it.
    fn add_sorted_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut SortRun<'_>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let sort = run.sort;
        if run.work.rows_read == 0 {
            let provided = sort.ordered_scan.and_then(|scan| frame.ordered_keys.get(&scan));
            run.ordered_keys = provided.copied().unwrap_or(0);
        }
        run.work.rows_read += 1;
        if run.ordered_keys == sort.keys.len() {
            return self.emit_sorted_row(frame, run, sink);
        }
        let (row, prefix) = (&frame.slots[sort.slots.clone()], &sort.keys[..run.ordered_keys]);
        if run.rows.first().is_some_and(|first| prefix.iter().any(|(at, _)| first[*at] != row[*at]))
        {
            // A new batch starts. Emitting the previous one overwrites the slots of the current
            // row.
            let current = frame.save(sort.list_slots());
            if !self.flush_rows(frame, run, sink)? {
                return Ok(false);
            }
            frame.restore(sort.list_slots(), current);
        } else if let Some(cutoff) = run.cutoff {
            let last = &run.rows[cutoff];
            let units = sort.keys.iter().map(|(at, direction)| {
                let collation = count_collation_units(&row[*at], &last[*at], direction.json_order);
                1 + collation + row[*at].measure().0 / BYTES_PER_UNIT
            });
            self.meter.spend(units.sum())?;
            if compare_rows(&sort.keys, row, last).is_ge() {
                return Ok(true);
            }
        }
        let row = frame.save(sort.list_slots());
        if let Some(sorter) = &mut run.sorter {
            sorter.push(self, &row, &|key| write_row_key(&sort.keys, &row, key))?;
            return Ok(true);
        }
        let bytes = count_row_bytes(&row);
        self.meter.retain(bytes)?;
        run.bytes += bytes;
        run.rows.push(row);
        // Trim only once the buffer has twice the rows needed, which amortizes the sorting.
        if run.rows.len() / 2 > run.rows_max.max(16) {
            self.trim_rows(run)?;
        }
        if self.meter.must_spill(run.rows.len(), run.bytes) {
            self.spill_rows(run)?;
        }
        Ok(true)
    }

    /// Sends the first `limit` rows of `sort` to `sink`.
    pub(in crate::run) fn run_sort(
        &mut self,
        frame: &mut QueryFrame<'_>,
        sort: &SortPlan,
        limit: Option<usize>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let (rows_max, work) =
            (limit.unwrap_or(usize::MAX), OperatorWork { runs: 1, ..OperatorWork::default() });
        let mut run = SortRun {
            sort,
            rows: Vec::new(),
            bytes: 0,
            sorter: None,
            rows_max,
            cutoff: None,
            ordered_keys: 0,
            work,
        };
        // For a vector search, how many nearest rows to request from the index.
        let mut candidates = (sort.is_by_distance && rows_max <= NEAREST_ROWS_MAX)
            .then(|| (2 * rows_max).clamp(NEAREST_ROWS_MIN, NEAREST_ROWS_MAX));
        let wants_more = loop {
            let truncated = self.truncated_searches;
            if let Some(scan) = sort.ordered_scan {
                // Request the order. The scan replaces 0 by the number of keys that it satisfies.
                frame.ordered_keys.insert(scan, 0);
            } else {
                frame.rows_wanted = candidates;
            }
            let add_row: RowSink<'_, 'a> =
                &mut |session, frame| session.add_sorted_row(frame, &mut run, sink);
            // If the input can arrive in order, the sort may stop before its end.
            let is_complete = if sort.ordered_scan.is_some() {
                self.run_plan(frame, &sort.input, add_row)?
            } else {
                self.drain_plan(frame, &sort.input, add_row)?
            };
            // Finish unless a vector search was cut short, left too few rows and can be widened.
            if run.count_rows() >= rows_max
                || truncated == self.truncated_searches
                || candidates.is_none_or(|count| count == NEAREST_ROWS_MAX)
            {
                break is_complete && self.flush_rows(frame, &mut run, sink)?;
            }
            // Conditions that the index cannot apply have removed too many candidates.
            run.rows.clear();
            run.sorter = None;
            self.meter.release(std::mem::take(&mut run.bytes));
            candidates = Some(NEAREST_ROWS_MAX);
        };
        if let Some(profile) = self.host.profile().filter(|_| run.ordered_keys < sort.keys.len()) {
            let method = match (run.ordered_keys, limit) {
                (0, None) => "sort",
                (0, Some(_)) => "top-k sort",
                _ => "incremental sort",
            };
            profile.record_operator(None, method, run.work);
        }
        Ok(wants_more)
    }
}
