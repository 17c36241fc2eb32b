//! A list of rows that moves to a temporary file when it outgrows memory.

use std::borrow::Cow;

use super::SpillOwner;
use super::record_file::RecordFile;
use crate::base::SqlResult;
use crate::run::operators::row_table::PackedRows;
use crate::run::{SqlSession, count_row_bytes};
use crate::value::wire::LocalPacker;
use crate::value::{SqlMeter, SqlValue};

struct RowFile {
    records: RecordFile,
    packer: LocalPacker,
    /// Reused for each record.
    record: Vec<u8>,
}

impl RowFile {
    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()> {
        self.record.clear();
        self.packer.pack_row(row, &mut self.record);
        self.records.push(&self.record)
    }
}

enum StoreContent {
    /// `bytes` is the memory that has been charged to the meter for the rows.
    Memory {
        rows: PackedRows,
        bytes: usize,
    },
    File(Box<RowFile>),
}

/// Rows of equal width, numbered in the order in which they were added.
pub(in crate::run) struct RowStore(StoreContent);

impl Default for RowStore {
    fn default() -> Self {
        Self(StoreContent::Memory { rows: PackedRows::default(), bytes: 0 })
    }
}

impl RowStore {
    /// A store with one `value`, whose memory is already counted.
    pub(in crate::run) fn with_value(value: SqlValue) -> Self {
        let mut rows: PackedRows = PackedRows::default();
        rows.push(std::iter::once(value));
        Self(StoreContent::Memory { rows, bytes: 0 })
    }

    /// The rows, unless they are in a file.
    pub(in crate::run) fn in_memory(&self) -> Option<&PackedRows> {
        match &self.0 {
            StoreContent::Memory { rows, .. } => Some(rows),
            StoreContent::File(_) => None,
        }
    }

    pub(in crate::run) fn count(&self) -> usize {
        match &self.0 {
            StoreContent::Memory { rows, .. } => rows.count(),
            StoreContent::File(file) => file.records.count(),
        }
    }

    /// Appends `row`, and moves all rows to a file if they have outgrown memory.
    pub(in crate::run) fn push(
        &mut self,
        session: &mut SqlSession<'_>,
        owner: SpillOwner,
        row: impl ExactSizeIterator<Item = SqlValue>,
    ) -> SqlResult<()> {
        match &mut self.0 {
            StoreContent::File(file) => {
                file.push(&row.collect::<Vec<_>>())?;
                session.count_spilled_row(owner)
            }
            StoreContent::Memory { rows, bytes } => {
                let number = rows.push(row);
                let row_bytes = count_row_bytes(rows.get(number));
                session.meter.retain(row_bytes)?;
                *bytes += row_bytes;
                if session.meter.must_spill(rows.count(), *bytes) {
                    self.move_to_file(session, owner)?;
                }
                Ok(())
            }
        }
    }

    fn move_to_file(&mut self, session: &mut SqlSession<'_>, owner: SpillOwner) -> SqlResult<()> {
        let records = RecordFile::new(session.open_spill_space(owner)?);
        let mut file = RowFile { records, packer: LocalPacker::default(), record: Vec::new() };
        for number in 0..self.count() {
            file.push(&self.get(number)?)?;
            session.count_spilled_row(owner)?;
        }
        self.release(&mut session.meter);
        self.0 = StoreContent::File(Box::new(file));
        Ok(())
    }

    #[inline]
    pub(in crate::run) fn get(&self, number: usize) -> SqlResult<Cow<'_, [SqlValue]>> {
        match &self.0 {
            StoreContent::Memory { rows, .. } => Ok(Cow::Borrowed(rows.get(number))),
            StoreContent::File(file) => {
                let mut row = Vec::new();
                file.records.read(number, |record| file.packer.unpack_row(record, &mut row))?;
                Ok(Cow::Owned(row))
            }
        }
    }

    /// Stops counting the memory of a store that is about to be dropped.
    pub(in crate::run) fn release(&self, meter: &mut SqlMeter) {
        if let StoreContent::Memory { bytes, .. } = &self.0 {
            meter.release_spillable(*bytes);
        }
    }
}
