//! Converts the data of `COPY FROM` to typed rows, for connections and scripts.

use std::sync::Arc;

use super::{CopyBatch, CopyFormat, CopyReader, CopyRow};
use crate::base::{SqlError, SqlResult, limit_conversion};
use crate::value::wire::{ValueDecoder, WireFormat};
use crate::value::{RowType, SqlType, SqlValue};

/// Decodes the rows of `COPY FROM`.
pub struct CopyDecoder {
    /// Receives the raw data, and splits it into rows.
    pub reader: CopyReader,
    /// The row that was read last.
    row: CopyRow,
    decoder: ValueDecoder,
    format: WireFormat,
    row_type: Arc<RowType>,
    row_count: u64,
}

impl CopyDecoder {
    /// Creates a decoder for rows of `row_type`.
    pub fn new(format: CopyFormat, row_type: Arc<RowType>, decoder: ValueDecoder) -> Self {
        Self {
            format: format.value_format(),
            reader: CopyReader::new(format),
            row: CopyRow::default(),
            decoder,
            row_type,
            row_count: 0,
        }
    }

    /// The type of its rows.
    pub fn row_type(&self) -> &Arc<RowType> {
        &self.row_type
    }

    /// The number of rows read so far.
    pub fn row_count(&self) -> u64 {
        self.row_count
    }

    /// The size of the row that was read last.
    pub fn count_row_bytes(&self) -> usize {
        self.row.count_bytes()
    }

    /// Reads the next row. Returns false unless all of it has arrived.
    pub fn read_row(&mut self) -> SqlResult<bool> {
        let number = self.row_count + 1;
        let locate = |error| add_location(error, format!("In row {number} of the data."));
        let has_row = self.reader.read_row(&mut self.row).map_err(locate)?;
        self.row_count += u64::from(has_row);
        Ok(has_row)
    }

    fn visit_fields(
        &self,
        mut visit: impl FnMut(Option<&[u8]>, &SqlType) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let number = self.row_count;
        for ((name, value_type), field) in self.row_type.fields().iter().zip(self.row.fields()) {
            let locate = |error| add_location(error, format!("In row {number}, column {name}."));
            visit(field, value_type).map_err(locate)?;
        }
        Ok(())
    }

    /// Decodes the row that was read last.
    pub fn decode_row(&self) -> SqlResult<Vec<SqlValue>> {
        let mut charge = limit_conversion();
        let mut values = Vec::with_capacity(self.row_type.fields().len());
        self.visit_fields(|field, value_type| {
            values.push(self.decoder.decode(field, value_type, self.format, &mut charge)?);
            Ok(())
        })?;
        Ok(values)
    }

    /// Adds the row that was read last to `batch`.
    pub fn pack_row(&self, batch: &mut CopyBatch) -> SqlResult<()> {
        let mut charge = limit_conversion();
        self.visit_fields(|field, value_type| {
            batch.push_field(&self.decoder, field, value_type, self.format, &mut charge)
        })
    }
}

fn add_location(mut error: SqlError, location: String) -> SqlError {
    error.detail.get_or_insert(location);
    error
}
