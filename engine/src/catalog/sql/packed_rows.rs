//! Converts directly between SQL values and *packed rows*, the binary storage format in which each
//! field is a *cell* (see `storage/state/packed_row.rs`).
//!
//! This is a fast path. Its results equal those of `rows.rs`, which converts through JSON. Unusual
//! rows fall back to that module, which also reports their errors.

use aerodb_proto::NewDocument;
use aerodb_sql::{
    ConversionCharge, JsonValue, SqlResult, SqlType, SqlValue, StoredRow, ValueDecoder,
};
use smallvec::SmallVec;

use super::rows::is_header;
use super::tables::{ID_FIELD, MappedTable, TableKind};
use crate::base::json_string::{needs_escapes, write_string};
use crate::base::limits::Limits;
use crate::document::input::{check_field, check_key};
use crate::document::json::{self, Value, convert_cell};
use crate::document::sql_values::{StoredForm, is_short_decimal, read_value_within};
use crate::storage::state::body::{BodyView, RecordBody};
use crate::storage::state::packed_row::{PackedRow, RowPacker};
use crate::storage::state::row_cell::{CELL_DAYS, CELL_MICROS, RowCell, write_decimal};

/// Decoding a value of up to this size is not charged separately, because the fixed cost of a row
/// covers it.
const PREPAID_VALUE_BYTES_MAX: usize = 64;
/// The most decimal places that the fast path for decimals handles. With more, the JSON of a small
/// float has an exponent.
const PLAIN_SCALE_MAX: i64 = 4;

/// The ID and the fields of a stored row in either format.
struct StoredCells<'a> {
    id: &'a [u8],
    fields: SmallVec<[(&'a [u8], RowCell<'a>); 16]>,
}

impl<'a> StoredCells<'a> {
    /// Splits `body` without parsing its values. Returns `None` for JSON that needs the parser,
    /// such as a name or an ID with escapes.
    #[inline]
    fn split(body: BodyView<'a>) -> Option<Self> {
        match body {
            BodyView::Packed(packed) => {
                Some(Self { id: packed.id, fields: packed.row.fields().collect() })
            }
            BodyView::Json(json) => Self::split_json(json),
        }
    }

    fn split_json(document: &'a [u8]) -> Option<Self> {
        let mut id = None;
        let mut fields = SmallVec::new();
        for (name, json) in json::members_as_text(document)? {
            if name == ID_FIELD {
                id = json.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
            } else if !is_header(name) {
                fields.push((name.as_bytes(), RowCell::Json(json)));
            }
        }
        Some(Self { id: id.filter(|id| !needs_escapes(id))?, fields })
    }

    fn has_field(&self, field: &str) -> bool {
        self.fields.iter().any(|(name, _)| *name == field.as_bytes())
    }
}

impl MappedTable {
    /// Whether this is a stored table with declared columns. Only such tables use packed rows.
    fn has_typed_rows(&self) -> bool {
        self.kind == TableKind::Collection && !self.table.definition.is_schemaless
    }

    /// Returns the position of the column that is stored in the field `name`. The search starts at
    /// `expected`, because fields are usually in column order.
    pub(crate) fn find_stored_column(&self, name: &[u8], expected: usize) -> Option<usize> {
        let columns = &self.columns;
        let expected = expected.min(columns.len());
        let mut positions = (expected..columns.len()).chain(0..expected);
        positions.find(|at| columns[*at].field.as_bytes() == name)
    }

    /// Packs the fields that [`Self::write_fields`] would return, and rounds `values` as it does.
    /// Returns `None` if the row needs that function and [`Self::prepare_document`], for example
    /// because it is near a limit, or because `old` has fields that are not columns.
    ///
    /// # Errors
    /// When a value cannot be stored.
    pub(crate) fn pack_row(
        &self,
        id: &str,
        values: &mut [SqlValue],
        old: Option<&RecordBody>,
        limits: &Limits,
    ) -> SqlResult<Option<PackedRow>> {
        let string_bytes: usize = values.iter().map(count_string_bytes).sum();
        if !self.has_typed_rows()
            || string_bytes > limits.document_bytes_max
            || check_key(id).is_err()
        {
            return Ok(None);
        }
        let old = old.map(|old| StoredCells::split(old.view()));
        let old = match &old {
            Some(None) => return Ok(None),
            Some(Some(cells)) => Some(cells),
            None => None,
        };
        let columns = &self.columns;
        let mut packer = RowPacker::new(id.as_bytes(), columns.len(), string_bytes);

        // Write the fields of the old row first, in their existing order. All columns before
        // `first_missing` are known to be among them, so the second loop can start there.
        let mut first_missing = 0;
        for (slot, &(name, cell)) in old.iter().flat_map(|old| &old.fields).enumerate() {
            let Some(at) = self.find_stored_column(name, slot) else { return Ok(None) };
            if !self.pack_column(&mut packer, at, &mut values[at], Some(cell), limits)? {
                return Ok(None);
            }
            // The ID column is not stored as a field, so it does not count as missing.
            if at == first_missing
                || (at == first_missing + 1 && columns[first_missing].field == ID_FIELD)
            {
                first_missing = at + 1;
            }
        }
        for (at, (storage, value)) in columns.iter().zip(values).enumerate().skip(first_missing) {
            // An absent field stays absent while it is `NULL`.
            let is_skipped = storage.field == ID_FIELD
                || old.is_some_and(|old| value.is_null() || old.has_field(&storage.field));
            if !is_skipped && !self.pack_column(&mut packer, at, value, None, limits)? {
                return Ok(None);
            }
        }
        let fits = |row: &PackedRow| row.view().measure_json(u64::MAX) <= limits.document_bytes_max;
        Ok(packer.finish().filter(fits))
    }

    /// Adds the column at position `at`. Returns false if the row must take the general path
    /// instead, which validates it as a document.
    fn pack_column<'t>(
        &'t self,
        packer: &mut RowPacker<'t>,
        at: usize,
        value: &mut SqlValue,
        old: Option<RowCell<'_>>,
        limits: &Limits,
    ) -> SqlResult<bool> {
        if self.is_vacated(at, value) {
            return Ok(true);
        }
        let field = &self.columns[at].field;
        if check_field(field, &Value::Null).is_err() {
            return Ok(false);
        }
        if let Some(cell) = self.to_native_cell(at, value) {
            packer.push(field.as_bytes(), cell);
            return Ok(true);
        }

        // A short decimal is stored as a float, whose shortest form has the same digits.
        if let SqlValue::Numeric(number) = &*value
            && let SqlType::Numeric(Some((precision, scale))) =
                &self.table.definition.columns[at].column_type
            && self.columns[at].form == StoredForm::Plain
            && number.scale() == i64::from(*scale)
            && (1..=PLAIN_SCALE_MAX).contains(&number.scale())
            && is_short_decimal(number, *precision)
            && let Some(units) = number.small_units()
        {
            packer.push_json(field.as_bytes(), |out| {
                write_decimal(units, number.scale() as u32, out)
            });
            return Ok(true);
        }

        let depth_max = limits.json_depth_max.min(json::DEPTH_CEILING);
        // Write a `jsonb` object or array directly, without building a document value.
        if let SqlValue::Json(json @ (JsonValue::Object(_) | JsonValue::Array(_))) = &*value
            && self.table.definition.columns[at].column_type == SqlType::Jsonb
            && self.columns[at].form == StoredForm::Plain
            && packer.try_push_json(field.as_bytes(), |out| {
                let start = out.len();
                // If the old JSON differs, use the general path below. It may be an equal value in
                // another format, which must be kept.
                write_simple_json(json, depth_max.saturating_sub(1), out).is_some()
                    && old.is_none_or(|old| old == RowCell::Json(&out[start..]))
            })
        {
            return Ok(true);
        }

        let mut stored = Value::Null;
        let has_old = old.and_then(|old| convert_cell(old, &mut stored)).is_some();
        if !has_old || !self.can_keep(at, &stored, value) {
            stored = self.store_column(at, value)?;
        }
        if stored.has_verbatim() || stored.depth() >= depth_max {
            return Ok(false);
        }
        match &stored {
            Value::String(text) => packer.push(field.as_bytes(), RowCell::Text(text.as_bytes())),
            other => packer.push_json(field.as_bytes(), |out| other.write(out)),
        }
        Ok(true)
    }

    /// Returns the cell that stores `value` as [`Self::write_column`] would, or `None` if the value
    /// must be converted first.
    fn to_native_cell<'v>(&self, at: usize, value: &'v SqlValue) -> Option<RowCell<'v>> {
        Some(match value {
            SqlValue::Null => RowCell::Null,
            SqlValue::Text(text) => RowCell::Text(text.as_bytes()),
            SqlValue::Uuid(uuid) => RowCell::Uuid(*uuid),
            SqlValue::Enum(kind, label) => RowCell::Text(kind.labels.get(*label)?.as_bytes()),
            _ if self.columns[at].form != StoredForm::Plain => return None,
            SqlValue::Structured(structured) if value.check_storable().is_ok() => {
                RowCell::Text(structured.as_str().as_bytes())
            }
            SqlValue::Bool(value) => RowCell::Bool(*value),
            SqlValue::Int(number) => RowCell::Int(*number),
            SqlValue::Date(days) if CELL_DAYS.contains(days) => RowCell::Date(*days),
            SqlValue::Timestamp(time) if CELL_MICROS.contains(time) => RowCell::Timestamp(*time),
            SqlValue::TimestampTz(time) if CELL_MICROS.contains(time) => {
                RowCell::TimestampTz(*time)
            }
            _ => return None,
        })
    }

    /// Packs a validated document without changing its JSON. Returns `None` if it must stay JSON.
    pub(crate) fn pack_document(&self, document: &NewDocument) -> Option<PackedRow> {
        if !self.has_typed_rows() {
            return None;
        }
        let members = json::members_as_text(&document.fields)?;
        let mut packer = RowPacker::new(document.id.as_bytes(), members.len(), 0);
        let mut decoder = ValueDecoder::default();
        let mut rendered = Vec::new();
        for (slot, (name, json)) in members.into_iter().enumerate() {
            let mut value = SqlValue::Null;
            let mut cell = match json {
                [b'"', text @ .., b'"'] if !needs_escapes(text) => RowCell::Text(text),
                _ => RowCell::Json(json),
            };
            let columns = &self.table.definition.columns;
            if let Some(at) = self.find_stored_column(name.as_bytes(), slot)
                && decoder.decode_json(json, &columns[at].column_type, &mut value)
                && let Some(native) = self.to_native_cell(at, &value)
            {
                // Use the typed cell only if it reproduces the JSON exactly. The decoder also
                // accepts other formats, such as `+00:00`.
                rendered.clear();
                native.write_json(&mut rendered);
                if rendered == json {
                    cell = native;
                }
            }
            packer.push(name.as_bytes(), cell);
        }
        packer.finish()
    }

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

/// Appends the stored form of `json`. Returns `None` if it has more than `depth_max` levels, or a
/// number that storing may change.
fn write_simple_json(json: &JsonValue, depth_max: usize, out: &mut Vec<u8>) -> Option<()> {
    match json {
        JsonValue::Null => Value::Null.write(out),
        JsonValue::Bool(value) => Value::Bool(*value).write(out),
        JsonValue::String(text) => write_string(text, out),
        JsonValue::Number(number) if number.scale() != 0 => return None,
        JsonValue::Number(number) => Value::Int(number.small_units()?).write(out),
        JsonValue::Array(items) => {
            let depth_max = depth_max.checked_sub(1)?;
            out.push(b'[');
            for (at, item) in items.iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                write_simple_json(item, depth_max, out)?;
            }
            out.push(b']');
        }
        JsonValue::Object(members) => {
            let depth_max = depth_max.checked_sub(1)?;
            out.push(b'{');
            for (at, (name, member)) in members.iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                write_string(name, out);
                out.push(b':');
                write_simple_json(member, depth_max, out)?;
            }
            out.push(b'}');
        }
    }
    Some(())
}

/// A lower bound of the stored size of `value`.
fn count_string_bytes(value: &SqlValue) -> usize {
    match value {
        SqlValue::Text(text) => text.len(),
        other => other.count_nested_string_bytes(),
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
        } else if let RowCell::Text(bytes) | RowCell::Json(bytes) = cell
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
