//! Sorts rows with the [`ExternalSorter`]. Each row becomes one record with four parts: its sort
//! key, a sequence number that makes the sort stable, its packed values, and the length of the key.

use std::cell::{Cell, OnceCell};

use super::SpillOwner;
use crate::base::{ExternalSorter, MemoryLease, SortSpace, SortedRecords, SqlResult};
use crate::run::SqlSession;
use crate::syntax::tree::SortDirection;
use crate::value::SqlValue;
use crate::value::collation::sort_key::{KeyOrder, invert_key};
use crate::value::wire::LocalPacker;

const NUMBER_BYTES: usize = size_of::<usize>();
/// The number of records that are merged between two checks for a timeout or cancellation.
const UNINTERRUPTED_RECORDS_MAX: usize = 4_096;

/// Appends a key that orders rows as `ORDER BY` does with these `directions`.
pub(in crate::run) fn write_row_key(
    directions: &[(usize, SortDirection)],
    row: &[SqlValue],
    key: &mut Vec<u8>,
) {
    for (at, direction) in directions {
        let start = key.len();
        let value = &row[*at];
        value.write_sort_key(KeyOrder::Collated(direction.text_order, direction.json_order), key);
        // A null's key sorts last, so `NULLS FIRST` inverts it, regardless of `DESC`.
        let is_reversed =
            if value.is_null() { direction.nulls_first } else { direction.is_descending };
        if is_reversed {
            invert_key(&mut key[start..]);
        }
    }
}

/// Returns the key and the packed values of a record.
pub(super) fn split_record(record: &[u8]) -> (&[u8], &[u8]) {
    let (content, length) = record.split_last_chunk().expect("a record ends with a length");
    let (key, rest) = content.split_at(usize::from_be_bytes(*length));
    (key, &rest[NUMBER_BYTES..])
}

/// Collects the rows to sort.
pub(in crate::run) struct RowSorter {
    owner: SpillOwner,
    pub(super) space: SortSpace,
    records: ExternalSorter,
    packer: LocalPacker,
    count: usize,
    /// Reused for each record.
    record: Vec<u8>,
    lease: MemoryLease,
}

impl RowSorter {
    pub(in crate::run) fn open(session: &mut SqlSession<'_>, owner: SpillOwner) -> SqlResult<Self> {
        let space = session.open_spill_space(owner)?;
        let lease = MemoryLease::default();
        lease.cover(space.memory_bytes)?;
        Ok(Self {
            owner,
            records: ExternalSorter::new(Some(space.clone())),
            space,
            packer: LocalPacker::default(),
            count: 0,
            record: Vec::new(),
            lease,
        })
    }

    pub(in crate::run) fn count(&self) -> usize {
        self.count
    }

    /// Adds `row`. `write_key` writes the row's sort key to an empty buffer. No key may be a proper
    /// prefix of another, or the bytes that follow it in the record would affect the order.
    pub(in crate::run) fn push(
        &mut self,
        session: &mut SqlSession<'_>,
        row: &[SqlValue],
        write_key: &dyn Fn(&mut Vec<u8>),
    ) -> SqlResult<()> {
        self.record.clear();
        write_key(&mut self.record);
        let key_bytes = self.record.len();
        self.record.extend_from_slice(&self.count.to_be_bytes());
        self.packer.pack_row(row, &mut self.record);
        self.record.extend_from_slice(&key_bytes.to_be_bytes());
        self.count += 1;
        self.records.push(&self.record)?;
        session.count_spilled_row(self.owner)
    }

    /// Sorts the rows, and checks for a timeout or cancellation while it merges them.
    pub(in crate::run) fn finish(self, session: &SqlSession<'_>) -> SqlResult<SortedRows> {
        let merged_count = Cell::new(0_usize);
        // The sorter's callback can only return a boolean, so the host's error is saved here, and
        // replaces the sorter's generic cancellation error.
        let interrupt = OnceCell::new();
        let records = self.records.finish(&|| {
            merged_count.set(merged_count.get() + 1);
            merged_count.get().is_multiple_of(UNINTERRUPTED_RECORDS_MAX)
                && session.host.check_interrupt().map_err(|error| interrupt.set(error)).is_err()
        });
        let records = records.map_err(|error| interrupt.into_inner().unwrap_or(error))?;
        Ok(SortedRows { records, packer: self.packer, _lease: self.lease })
    }
}

/// The rows of a [`RowSorter`] that have not been read.
pub(in crate::run) struct SortedRows {
    pub(super) records: SortedRecords,
    pub(super) packer: LocalPacker,
    _lease: MemoryLease,
}

impl SortedRows {
    pub(in crate::run) fn peek_key(&self) -> Option<&[u8]> {
        self.records.peek().map(|record| split_record(record).0)
    }

    /// Moves the next row into `row` if its key starts with `prefix`, and returns whether it does.
    pub(in crate::run) fn read_next(
        &mut self,
        session: &mut SqlSession<'_>,
        prefix: &[u8],
        row: &mut Vec<SqlValue>,
    ) -> SqlResult<bool> {
        match self.records.peek().map(split_record) {
            Some((key, values)) if key.starts_with(prefix) => {
                self.packer.unpack_row(values, row)?
            }
            _ => return Ok(false),
        }
        self.records.advance()?;
        session.charge_stored_row()?;
        Ok(true)
    }
}
