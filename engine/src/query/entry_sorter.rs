//! Computes and sorts the entries of a new index, for online builds and for transactions, and
//! those of a load.
//!
//! A *record* is the sortable encoding of one entry, and a *run* is a compressed batch of sorted
//! records (`storage/state/entry_run.rs`).

use std::collections::BinaryHeap;

use aerodb_sql::{ExternalSorter, PrefixEncoder, SortSpace, SortedRecords, SqlError, SqlResult};

use crate::document::body::BodyReader;
use crate::document::index::{CompiledIndex, EntryRole, IndexingError};
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
use crate::storage::state::entry_run::{finish_record, split_entry};

/// The memory budget for the sort of one index build.
pub(crate) const SORT_MEMORY_BYTES: usize = 32 << 20;
/// A run ends once its records have this size before compression.
const RUN_BYTES: usize = 256 << 10;

/// Why a sort cannot continue.
pub(crate) enum SortError {
    TemporaryFile(SqlError),
    Storage(Error),
}

impl From<SqlError> for SortError {
    fn from(error: SqlError) -> Self {
        Self::TemporaryFile(error)
    }
}

impl From<Error> for SortError {
    fn from(error: Error) -> Self {
        Self::Storage(error)
    }
}

/// Keeps the smallest records above `after` that fit in `bytes_max`. A build that cannot use
/// temporary files sorts one such window for each scan of the table.
struct RecordWindow {
    after: Vec<u8>,
    /// The number of records up to `after`.
    skipped_count: u64,
    /// The smallest record that did not fit. It and all larger ones are left for a later window.
    end: Option<Vec<u8>>,
    records: BinaryHeap<Vec<u8>>,
    bytes: usize,
    bytes_max: usize,
}

impl RecordWindow {
    /// Adds `record` if it is inside the window. If the window is then too large, it evicts the
    /// largest records, but always keeps one so that the build makes progress.
    fn push(&mut self, record: &[u8]) {
        if record <= self.after.as_slice() {
            self.skipped_count += 1;
            return;
        }
        if self.end.as_deref().is_some_and(|end| record >= end) {
            return;
        }
        self.records.push(record.to_vec());
        self.bytes += record.len() + size_of::<Vec<u8>>();
        while self.bytes > self.bytes_max
            && self.records.len() > 1
            && let Some(largest) = self.records.pop()
        {
            self.bytes -= largest.len() + size_of::<Vec<u8>>();
            self.end = Some(largest);
        }
    }
}

/// Like [`CompiledIndex::check_level`], for a stored row. `reader` must read the fields that
/// `index` uses.
pub(crate) fn check_row_level(
    index: &CompiledIndex,
    reader: &mut BodyReader,
    body: BodyView<'_>,
    feature_level: u32,
) -> Result<Result<(), IndexingError>, Error> {
    if feature_level >= aerodb_proto::FEATURE_LEVEL_12 {
        return Ok(Ok(()));
    }
    let members = reader.read_view(body).map_err(|e| Error::malformed("a document", e))?;
    Ok(index.check_level(members, feature_level))
}

/// Collects the [records](crate::storage::state::entry_run) of one index.
pub(crate) struct EntrySorter {
    sorter: ExternalSorter,
    /// If present, only its records are sorted.
    window: Option<RecordWindow>,
    entry_count: u64,
    scratch: Vec<u8>,
}

impl EntrySorter {
    pub(crate) fn new(space: Option<SortSpace>) -> Self {
        Self {
            sorter: ExternalSorter::new(space),
            window: None,
            entry_count: 0,
            scratch: Vec::new(),
        }
    }

    /// Creates a sorter that needs no files, because it keeps only the first `bytes_max` of the
    /// records above `after`.
    pub(crate) fn with_window(after: &[u8], bytes_max: usize) -> Self {
        let window = RecordWindow {
            after: after.to_vec(),
            skipped_count: 0,
            end: None,
            records: BinaryHeap::new(),
            bytes: 0,
            bytes_max,
        };
        Self { window: Some(window), ..Self::new(None) }
    }

    /// Adds the entries of a row. `reader` must read the fields that `index` uses. The inner error
    /// says why the index does not accept the row. Any entries that could be computed for such a
    /// row are still added.
    pub(crate) fn add_row(
        &mut self,
        index: &CompiledIndex,
        reader: &mut BodyReader,
        id: &[u8],
        body: BodyView<'_>,
    ) -> Result<Result<(), IndexingError>, SortError> {
        self.scratch.clear();
        if let BodyView::Packed(packed) = body
            && let Some(role) = index.encode_packed_entry(&packed, &mut self.scratch)
        {
            return self.push_entry(id, role).map(Ok);
        }
        let members = reader.read_view(body).map_err(|e| Error::malformed("a document", e))?;
        let entries = index.new_entries(members, &mut self.scratch);
        for entry in entries.as_deref().unwrap_or_default() {
            self.add_entry(id, entry)?;
        }
        Ok(index.check_comparable(members).and(entries.map(drop)))
    }

    /// Adds an `entry` of the row `id`, in its log format.
    pub(crate) fn add_entry(&mut self, id: &[u8], entry: &[u8]) -> Result<(), SortError> {
        let (role, values) = split_entry(entry)?;
        values.clone_into(&mut self.scratch);
        self.push_entry(id, role)
    }

    /// Adds the entry whose values are in `scratch`.
    fn push_entry(&mut self, id: &[u8], role: EntryRole) -> Result<(), SortError> {
        finish_record(id, role, &mut self.scratch)?;
        match &mut self.window {
            Some(window) => window.push(&self.scratch),
            None => self.sorter.push(&self.scratch)?,
        }
        self.entry_count += 1;
        Ok(())
    }

    /// Sorts the collected entries. Those before the window count as already taken.
    pub(crate) fn finish(mut self, is_cancelled: &dyn Fn() -> bool) -> SqlResult<SortedEntries> {
        let mut taken_count = 0;
        if let Some(window) = self.window {
            taken_count = window.skipped_count;
            for record in window.records {
                self.sorter.push(&record)?;
            }
        }
        let records = self.sorter.finish(is_cancelled)?;
        Ok(SortedEntries { records, entry_count: self.entry_count, taken_count })
    }
}

/// The entries of an index in key order.
pub(crate) struct SortedEntries {
    records: SortedRecords,
    entry_count: u64,
    taken_count: u64,
}

impl SortedEntries {
    /// Whether `take_run` has nothing left to return. Entries beyond the window may still remain.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.records.peek().is_none()
    }

    /// Whether entries remain, including those beyond the sorter's window.
    pub(crate) fn has_more(&self) -> bool {
        self.taken_count < self.entry_count
    }

    /// The share of the entries that have been taken, from 0 to 1.
    pub(crate) fn measure_progress(&self) -> f64 {
        self.taken_count as f64 / self.entry_count.max(1) as f64
    }

    /// Removes and returns the next run, which has up to `entries_max` entries.
    pub(crate) fn take_run(&mut self, entries_max: usize) -> SqlResult<PrefixEncoder> {
        let mut run = PrefixEncoder::default();
        let mut count = 0;
        let mut bytes = 0;
        while let Some(record) = self.records.peek() {
            run.push(record);
            count += 1;
            bytes += record.len();
            self.records.advance()?;
            self.taken_count += 1;
            if count >= entries_max || bytes >= RUN_BYTES {
                break;
            }
        }
        Ok(run)
    }
}
