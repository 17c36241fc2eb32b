//! Decodes the cells of a row, in either format, into SQL values.

use aerodb_sql::{ConversionCharge, SqlResult, SqlType, SqlValue, StoredRow, ValueDecoder};

use super::StoredCells;
use crate::catalog::sql::tables::MappedTable;
use crate::document::json::{Value, convert_cell};
use crate::document::sql_values::read_value_within;
use crate::storage::state::body::BodyView;
use crate::storage::state::row_cell::RowCell;

/// Decoding a value of up to this size is not charged separately, because the fixed cost of a row
/// covers it.
const PREPAID_VALUE_BYTES_MAX: usize = 64;

impl MappedTable {
    /// Like [`Self::read_row_within`], for a body of either format.
    pub(crate) fn read_body_within(
        &self,
        body: BodyView<'_>,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<StoredRow> {
        if self.has_typed_rows()
            && let Some(row) = self.decode_cells(body, charge)
        {
            return Ok(row);
        }
        self.read_row_within(&body.to_json(), charge)
    }

    /// Decodes all columns, one field at a time. An absent field becomes `NULL`. Returns `None` if
    /// the caller must parse the row as a document instead.
    fn decode_cells(&self, body: BodyView<'_>, charge: ConversionCharge<'_>) -> Option<StoredRow> {
        let body = StoredCells::split(body)?;
        let mut decoder = CellDecoder::new();
        let mut values = vec![SqlValue::Null; self.columns.len()];
        if let Some(at) = self.id_column() {
            decoder.decode(self, at, RowCell::Text(body.id), &mut values[at], charge)?;
        }
        for (slot, &(name, cell)) in body.fields.iter().enumerate() {
            if let Some(at) = self.find_stored_column(name, slot) {
                decoder.decode(self, at, cell, &mut values[at], charge)?;
            }
        }
        Some(StoredRow { key: std::str::from_utf8(body.id).ok()?.into(), values })
    }
}

/// Decodes cells into existing values, whose memory it reuses. To decode a field of a JSON row,
/// pass it as a `Json` cell.
pub(crate) struct CellDecoder {
    pub(crate) values: ValueDecoder,
    /// The stored value that is being converted. Strings reuse its memory.
    pub(crate) stored: Value,
}

impl CellDecoder {
    pub(crate) fn new() -> Self {
        Self { values: ValueDecoder::default(), stored: Value::Null }
    }

    /// Decodes the column at position `at`. Returns `None` if that fails.
    #[inline]
    pub(crate) fn decode(
        &mut self,
        table: &MappedTable,
        at: usize,
        cell: RowCell<'_>,
        target: &mut SqlValue,
        charge: ConversionCharge<'_>,
    ) -> Option<()> {
        if !self.decode_directly(cell, &table.table.definition.columns[at].column_type, target) {
            convert_cell(cell, &mut self.stored)?;
            *target = convert_value(table, at, &self.stored, charge)?;
        } else if let RowCell::Text(bytes) | RowCell::Json(bytes) | RowCell::Bytes(bytes) = cell
            && bytes.len() > PREPAID_VALUE_BYTES_MAX
        {
            charge(bytes.len()).ok()?;
        }
        Some(())
    }

    /// Decodes the usual cells of a type. Returns false if `cell` needs the general conversion.
    #[inline]
    pub(crate) fn decode_directly(
        &mut self,
        cell: RowCell<'_>,
        column: &SqlType,
        target: &mut SqlValue,
    ) -> bool {
        let value = match (cell, column) {
            (RowCell::Json(json), _) => return self.values.decode_json(json, column, target),
            (RowCell::Text(text), _) => return self.values.decode_string(text, column, target),
            (RowCell::Null, _) => return self.values.decode_json(b"null", column, target),
            (RowCell::Bool(value), SqlType::Bool) => SqlValue::Bool(value),
            (RowCell::Int(int), SqlType::Int2) if i16::try_from(int).is_ok() => SqlValue::Int(int),
            (RowCell::Int(int), SqlType::Int4) if i32::try_from(int).is_ok() => SqlValue::Int(int),
            (RowCell::Int(int), SqlType::Int8) => SqlValue::Int(int),
            (RowCell::Uuid(uuid), SqlType::Uuid) => SqlValue::Uuid(uuid),
            (RowCell::Date(days), SqlType::Date) => SqlValue::Date(days),
            (RowCell::Timestamp(micros), SqlType::Timestamp) => SqlValue::Timestamp(micros),
            (RowCell::TimestampTz(micros), SqlType::TimestampTz) => SqlValue::TimestampTz(micros),
            (RowCell::Bytes(bytes), SqlType::Bytea) => SqlValue::Bytes(bytes.into()),
            _ => return false,
        };
        *target = value;
        true
    }
}

/// The general conversion of the `stored` value of the column at position `at`.
pub(crate) fn convert_value(
    table: &MappedTable,
    at: usize,
    stored: &Value,
    charge: ConversionCharge<'_>,
) -> Option<SqlValue> {
    let column = &table.table.definition.columns[at];
    match (stored, &column.column_type) {
        // In a `NOT NULL` column, a stored null can only be the JSON value `null`.
        (Value::Null, SqlType::Json | SqlType::Jsonb) if column.is_not_null => {
            SqlValue::parse("null", &column.column_type).ok()
        }
        (_, column_type) => {
            read_value_within(stored, column_type, table.columns[at].form, charge).ok()
        }
    }
}
