//! Prepares the batches of an index build in key order. It scans the table, sorts the entries, and
//! divides them into *runs* (`storage/state/entry_run.rs`). Each batch is one `BuildIndex` command.
//! The batches during the scan only report progress, and each later one adds a run. A *record* is
//! an encoded index entry, and also serves as a position in the sorted order.
//!
//! The build adds only the rows that were last written before the index was created, because later
//! writes add their own entries. That set of rows can only shrink. Each part of the scan can
//! therefore use a newer snapshot, and a new leader can sort again and resume after the last
//! applied entry.
//!
//! Without space for temporary files, the build scans the table repeatedly. Each such *pass* adds
//! the next entries that fit in memory.

use std::collections::VecDeque;

use aerodb_proto::{BuildIndex, IndexableDocument, SortedRange};
use aerodb_sql::{PrefixEncoder, SortSpace, SqlError};

use super::changed_rows::ChangedRows;
use crate::document::body::BodyReader;
use crate::document::index::CompiledIndex;
use crate::document::query_error::QueryError;
use crate::planted;
use crate::query::entry_sorter::{
    EntrySorter, SORT_MEMORY_BYTES, SortError, SortedEntries, check_row_level,
};
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::entry_run::RunEntries;
use crate::storage::state::keys;

/// The maximum number of rows that a batch scans, as a multiple of the caller's `batch_size`.
const SCANNED_ROWS_FACTOR: usize = 32;
/// The maximum number of entries that a batch adds, as a multiple of `batch_size`.
const ENTRIES_FACTOR: usize = 4;
/// A batch stops scanning once it has read this many bytes of rows.
const SCANNED_BYTES_MAX: usize = 32 << 20;
/// How many runs a prepared batch may be ahead of the applied progress. A larger gap means that an
/// earlier batch had no effect, so the build must resume from the applied progress.
const RUNS_AHEAD_MAX: usize = 8;

fn report_file_error(error: SqlError) -> Error {
    Error::Files { what: "sorting index entries", detail: error.to_string() }
}

/// The scan of the table.
struct TableScan {
    sorter: EntrySorter,
    /// The lower bound of the IDs that remain.
    next_id: Vec<u8>,
    row_count: u64,
}

/// Why the scan has stopped for this batch.
enum ScanStop {
    BatchFull,
    /// The index does not accept this row. The scan stays at it until the row changes, or until the
    /// batch that reports it makes the build fail.
    Unindexable(IndexableDocument),
    TableEnd,
}

impl TableScan {
    /// Adds the entries of up to `rows_max` further rows to the sorter.
    fn resume(
        &mut self,
        view: &StateView,
        table: u32,
        index: &CompiledIndex,
        rows_max: usize,
    ) -> Result<ScanStop, QueryError> {
        let ids = (self.next_id.clone(), keys::ids_end());
        let mut rows = view.documents_at(table, view.revision(), &ids, false);
        let mut reader = BodyReader::new(index.members.clone());
        let mut count = 0;
        let mut bytes = 0;
        while let Some(row) = rows.next_view()? {
            row.id.clone_into(&mut self.next_id);
            if count >= rows_max || bytes >= SCANNED_BYTES_MAX {
                return Ok(ScanStop::BatchFull);
            }
            let is_lost = planted!("build-loses-a-document") && self.row_count == 1;
            if row.revision < index.definition.created_revision && !is_lost {
                let allowed = check_row_level(index, &mut reader, row.body, view.feature_level())?;
                let added = match allowed {
                    Ok(()) => self.sorter.add_row(index, &mut reader, row.id, row.body),
                    Err(unfit) => Ok(Err(unfit)),
                };
                match added {
                    Ok(Ok(())) => {}
                    Ok(Err(unfit)) => {
                        return Ok(ScanStop::Unindexable(IndexableDocument {
                            id: String::from_utf8_lossy(row.id).into_owned(),
                            entries: Vec::new(),
                            unfit: unfit.to_string(),
                        }));
                    }
                    Err(SortError::Storage(error)) => return Err(error.into()),
                    Err(SortError::TemporaryFile(error)) => {
                        return Err(report_file_error(error).into());
                    }
                }
            }
            count += 1;
            bytes += row.body.len();
            self.row_count += 1;
        }
        Ok(ScanStop::TableEnd)
    }
}

/// The sorted entries, from which runs are taken.
struct RunQueue {
    entries: SortedEntries,
    /// The runs that have been taken from `entries` but are not applied yet. They are kept so that
    /// a refused batch can be prepared again.
    unapplied: VecDeque<PrefixEncoder>,
    row_count: u64,
}

impl RunQueue {
    /// Drops the runs that end at or before `applied`, and takes new ones from `entries` until one
    /// has a record above `after`.
    fn advance(&mut self, applied: &[u8], after: &[u8], entries_max: usize) -> Result<(), Error> {
        loop {
            self.unapplied.retain(|run| run.last_record() > applied);
            if self.find_run(after).is_some() || self.entries.is_exhausted() {
                return Ok(());
            }
            let run = self.entries.take_run(entries_max).map_err(report_file_error)?;
            self.unapplied.push_back(run);
        }
    }

    /// The first unapplied run that has a record above `after`.
    fn find_run(&self, after: &[u8]) -> Option<&PrefixEncoder> {
        self.unapplied.iter().find(|run| run.last_record() > after)
    }
}

enum BuildPhase {
    Scanning(Box<TableScan>),
    Adding(Box<RunQueue>),
}

impl BuildPhase {
    fn start_scan(sorter: EntrySorter) -> Self {
        Self::Scanning(Box::new(TableScan { sorter, next_id: Vec::new(), row_count: 0 }))
    }
}

/// The leader's local state of one build. It must be dropped after an error.
pub(super) struct SortedBuild {
    changed: ChangedRows,
    phase: BuildPhase,
    memory_bytes: usize,
}

impl SortedBuild {
    pub(super) fn new(view: &StateView, table: u32, space: Option<SortSpace>) -> Self {
        let memory_bytes = space.as_ref().map_or(SORT_MEMORY_BYTES, |space| space.memory_bytes);
        let phase = BuildPhase::start_scan(EntrySorter::new(space));
        Self { changed: ChangedRows::new(view, table), phase, memory_bytes }
    }

    /// Fills in `batch`, in which the caller has set only the index and the start position. Returns
    /// `None` if that position is behind the applied progress or too far ahead of it. If a
    /// temporary file fails, the build falls back to passes.
    pub(super) fn prepare_batch(
        &mut self,
        view: &StateView,
        index: &CompiledIndex,
        batch: BuildIndex,
        batch_size: usize,
    ) -> Result<Option<BuildIndex>, QueryError> {
        match self.fill_batch(view, index, batch.clone(), batch_size) {
            Err(QueryError::Storage(error @ Error::Files { .. })) => {
                tracing::warn!(%error, "an index build cannot use temporary files and will be slower");
                let applied = view.walk_progress(batch.collection_id, batch.index_id)?.after_entry;
                self.start_pass(&applied);
                self.fill_batch(view, index, batch, batch_size)
            }
            result => result,
        }
    }

    /// Starts a new scan that keeps only the first entries after `applied` that fit in memory. It
    /// starts at the applied progress, because any batch beyond that can still be refused.
    fn start_pass(&mut self, applied: &[u8]) {
        self.phase = BuildPhase::start_scan(EntrySorter::with_window(applied, self.memory_bytes));
    }

    /// Does the work of `prepare_batch`, without the fallback to passes. It continues the scan and,
    /// once that has ended, puts the next run into the batch.
    fn fill_batch(
        &mut self,
        view: &StateView,
        index: &CompiledIndex,
        mut batch: BuildIndex,
        batch_size: usize,
    ) -> Result<Option<BuildIndex>, QueryError> {
        self.changed.catch_up(view)?;
        batch.read_revision = view.revision();
        let mut range = batch.sorted.take().unwrap_or_default();
        range.up_to = range.after.clone();
        if let BuildPhase::Scanning(scan) = &mut self.phase {
            let rows_max = batch_size.saturating_mul(SCANNED_ROWS_FACTOR);
            let stop = scan.resume(view, batch.collection_id, index, rows_max)?;
            let row_count = scan.row_count;
            // Progress is reported in rows. Scanning a row counts as one half, and adding its
            // entries as the other.
            range.documents = row_count / 2;
            match stop {
                ScanStop::BatchFull => {}
                ScanStop::Unindexable(row) => batch.documents.push(row),
                ScanStop::TableEnd => {
                    let sorter = std::mem::replace(&mut scan.sorter, EntrySorter::new(None));
                    let entries = sorter.finish(&|| false).map_err(report_file_error)?;
                    let queue = RunQueue { entries, unapplied: VecDeque::new(), row_count };
                    self.phase = BuildPhase::Adding(Box::new(queue));
                }
            }
        }
        if let BuildPhase::Adding(queue) = &mut self.phase {
            // An index that enforces a foreign key gets smaller runs, because decide may have to
            // read two rows to check each of its entries.
            let factor = if index.reference().is_some() { 1 } else { ENTRIES_FACTOR };
            let applied = view.walk_progress(batch.collection_id, batch.index_id)?.after_entry;
            queue.advance(&applied, &range.after, batch_size.saturating_mul(factor))?;
            let runs_ahead =
                queue.unapplied.partition_point(|run| *run.last_record() <= *range.after);
            if applied > range.after || runs_ahead > RUNS_AHEAD_MAX {
                return Ok(None);
            }
            if let Some(run) = queue.find_run(&range.after) {
                // Use the encoded run as it is, unless some of its entries may have to be left out.
                if self.changed.is_empty() && starts_after(run, &range.after)? {
                    range.entry_count = run.record_count() as u32;
                    range.run = run.block().to_vec().into();
                } else {
                    fill_range(&mut range, run, |id| {
                        self.changed.contains(view, id, index.definition.created_revision)
                    })?;
                }
                range.up_to = run.last_record().to_vec().into();
            } else if queue.entries.has_more() {
                // This pass is used up. The next one can start once all its batches are applied.
                if applied < range.after {
                    return Ok(None);
                }
                self.start_pass(&applied);
                return Ok(Some(BuildIndex { sorted: Some(range), ..batch }));
            }
            // The finished scan is the first half of the progress, and the added entries are the
            // second.
            let share = 0.5 + queue.entries.measure_progress() / 2.0;
            range.documents = (queue.row_count as f64 * share) as u64;
            batch.last = !queue.entries.has_more() && queue.find_run(&range.up_to).is_none();
        }
        Ok(Some(BuildIndex { sorted: Some(range), ..batch }))
    }
}

/// Whether the first record of `run` is above `record`.
fn starts_after(run: &PrefixEncoder, record: &[u8]) -> Result<bool, Error> {
    let mut entries = RunEntries::new(run.block());
    Ok(entries.read_next()?.is_some_and(|first| first.record > record))
}

/// Stores the entries of `run` that follow `range.after` in `range`. It leaves out those of rows
/// that have changed since the scan, because those writes have updated the index themselves.
fn fill_range(
    range: &mut SortedRange,
    run: &PrefixEncoder,
    is_changed: impl Fn(&str) -> Result<bool, Error>,
) -> Result<(), Error> {
    let mut kept = PrefixEncoder::default();
    let mut entries = RunEntries::new(run.block());
    while let Some(entry) = entries.read_next()? {
        if *entry.record > *range.after && !is_changed(entry.id)? {
            kept.push(entry.record);
            range.entry_count += 1;
        }
    }
    range.run = kept.finish().into();
    Ok(())
}
