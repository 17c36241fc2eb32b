//! Computes and sorts the entries of a new index, for online builds and for transactions.

use aerodb_sql::{ExternalSorter, PrefixEncoder, SortSpace, SortedRecords, SqlError, SqlResult};

use crate::document::body::BodyReader;
use crate::document::index::{CompiledIndex, EntryRole, IndexingError};
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
use crate::storage::state::entry_run::{finish_record, split_entry};

/// The memory of one build's sort.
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

/// Collects the [records](crate::storage::state::entry_run) of one index.
pub(crate) struct EntrySorter {
    sorter: ExternalSorter,
    entry_count: u64,
    scratch: Vec<u8>,
}

impl EntrySorter {
    pub(crate) fn new(space: Option<SortSpace>) -> Self {
        Self { sorter: ExternalSorter::new(space), entry_count: 0, scratch: Vec::new() }
    }

    /// Adds the entries of a row, using a `reader` for the members of `index`. The inner error says
    /// why the index does not accept the row. Any entries that it has are added nevertheless.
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
            let (role, values) = split_entry(entry)?;
            values.clone_into(&mut self.scratch);
            self.push_entry(id, role)?;
        }
        Ok(index.check_comparable(members).and(entries.map(drop)))
    }

    /// Adds the entry whose values are in `scratch`.
    fn push_entry(&mut self, id: &[u8], role: EntryRole) -> Result<(), SortError> {
        finish_record(id, role, &mut self.scratch)?;
        self.sorter.push(&self.scratch)?;
        self.entry_count += 1;
        Ok(())
    }

    pub(crate) fn finish(self, is_cancelled: &dyn Fn() -> bool) -> SqlResult<SortedEntries> {
        let records = self.sorter.finish(is_cancelled)?;
        Ok(SortedEntries { records, entry_count: self.entry_count, taken_count: 0 })
    }
}

/// The entries of an index in key order.
pub(crate) struct SortedEntries {
    records: SortedRecords,
    entry_count: u64,
    taken_count: u64,
}

impl SortedEntries {
    pub(crate) fn is_exhausted(&self) -> bool {
        self.records.peek().is_none()
    }

    /// The share of the entries that have been taken, from 0 to 1.
    pub(crate) fn measure_progress(&self) -> f64 {
        self.taken_count as f64 / self.entry_count.max(1) as f64
    }

    /// Takes the next run, of up to `entries_max` entries.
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
