//! *Packed rows*, the binary format in which each field is a cell (`storage/state/packed_row.rs`).
//!
//! Packing typed values gives the same JSON as converting them to a document with `rows.rs`.
//! Unusual rows fall back to that conversion, which also reports their errors.

use aerodb_proto::NewDocument;
use aerodb_sql::{JsonValue, SqlResult, SqlType, SqlValue, ValueDecoder};

use super::{ByteaForm, StoredCells};
use crate::base::json_string::{needs_escapes, write_string};
use crate::base::limits::Limits;
use crate::catalog::sql::tables::{ID_FIELD, MappedTable};
use crate::document::input::{check_field, check_key};
use crate::document::json::{self, Value, convert_cell};
use crate::document::sql_values::{StoredForm, is_short_decimal};
use crate::storage::state::body::RecordBody;
use crate::storage::state::packed_row::{PackedRow, RowPacker, RowView};
use crate::storage::state::row_cell::{
    BYTEA_JSON_PREFIX, CELL_DAYS, CELL_MICROS, RowCell, write_decimal,
};

/// The most decimal places that the fast path for decimals handles. With more, the JSON of a small
/// float has an exponent.
const PLAIN_SCALE_MAX: i64 = 4;

/// Finds the cells of columns in successive packed rows.
#[derive(Default)]
pub(super) struct SlotLocator {
    /// The names of the latest row, which the next one probably shares.
    name_block: Vec<u8>,
    /// The slot of each declared column in rows with these names.
    slots: Vec<Option<usize>>,
}

impl SlotLocator {
    /// Moves to the next row.
    #[inline]
    pub(super) fn begin_row(&mut self, table: &MappedTable, row: &RowView<'_>) {
        if !self.slots.is_empty() && self.name_block == row.name_block() {
            return;
        }
        row.name_block().clone_into(&mut self.name_block);
        self.slots.clear();
        self.slots.resize(table.columns.len(), None);
        for (slot, name) in row.names().enumerate() {
            if let Some(at) = table.find_stored_column(name, slot) {
                self.slots[at] = Some(slot);
            }
        }
    }

    /// Returns the cell of the column at position `at`, unless `row` lacks it.
    #[inline]
    pub(super) fn find_cell<'r>(&self, row: &RowView<'r>, at: usize) -> Option<RowCell<'r>> {
        self.slots[at].map(|slot| row.read_cell(slot))
    }
}

impl MappedTable {
    /// Packs the fields that [`Self::write_fields`] would return, and rounds `values` as it does.
    /// Returns `None` if the row needs that function and [`Self::prepare_document`], for example
    /// because it is near `bytes_max`, or because `old` has fields that are not columns.
    ///
    /// # Errors
    /// When a value cannot be stored.
    pub(crate) fn pack_row(
        &self,
        id: &str,
        values: &mut [SqlValue],
        old: Option<&RecordBody>,
        bytea_form: ByteaForm,
        bytes_max: usize,
        limits: &Limits,
    ) -> SqlResult<Option<PackedRow>> {
        let string_bytes: usize = values.iter().map(count_string_bytes).sum();
        if !self.has_typed_rows() || string_bytes > bytes_max || check_key(id).is_err() {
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
            if !self.pack_column(
                &mut packer,
                at,
                &mut values[at],
                Some(cell),
                bytea_form,
                limits,
            )? {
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
            if !is_skipped && !self.pack_column(&mut packer, at, value, None, bytea_form, limits)? {
                return Ok(None);
            }
        }
        let fits = |row: &PackedRow| {
            let json_bytes = row.view().measure_json(u64::MAX);
            json_bytes <= bytes_max || json_bytes - row.view().count_bytea_bytes() <= bytes_max
        };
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
        bytea_form: ByteaForm,
        limits: &Limits,
    ) -> SqlResult<bool> {
        if self.is_vacated(at, value) {
            return Ok(true);
        }
        let field = &self.columns[at].field;
        if check_field(field, &Value::Null).is_err() {
            return Ok(false);
        }
        if let Some(cell) = self.to_native_cell(at, value, bytea_form) {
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
    fn to_native_cell<'v>(
        &self,
        at: usize,
        value: &'v SqlValue,
        bytea_form: ByteaForm,
    ) -> Option<RowCell<'v>> {
        Some(match value {
            SqlValue::Null => RowCell::Null,
            SqlValue::Text(text) => RowCell::Text(text.as_bytes()),
            SqlValue::Uuid(uuid) => RowCell::Uuid(*uuid),
            SqlValue::Enum(kind, label) => RowCell::Text(kind.labels.get(*label)?.as_bytes()),
            _ if self.columns[at].form != StoredForm::Plain => return None,
            SqlValue::Structured(structured) if value.check_storable().is_ok() => {
                RowCell::Text(structured.as_str().as_bytes())
            }
            SqlValue::Bytes(bytes) if bytea_form == ByteaForm::Bytes => RowCell::Bytes(bytes),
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
    pub(crate) fn pack_document(
        &self,
        document: &NewDocument,
        bytea_form: ByteaForm,
    ) -> Option<PackedRow> {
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
                && decode_member(&mut decoder, json, &columns[at].column_type, &mut value)
                && let Some(native) = self.to_native_cell(at, &value, bytea_form)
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
}

/// Like [`ValueDecoder::decode_json`], but also decodes `bytea`.
fn decode_member(
    decoder: &mut ValueDecoder,
    json: &[u8],
    column_type: &SqlType,
    target: &mut SqlValue,
) -> bool {
    if *column_type == SqlType::Bytea
        && let Some([digits @ .., b'"']) = json.strip_prefix(BYTEA_JSON_PREFIX)
        && let Ok(bytes) = hex::decode(digits)
    {
        *target = SqlValue::Bytes(bytes.into());
        return true;
    }
    decoder.decode_json(json, column_type, target)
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
pub(crate) fn count_string_bytes(value: &SqlValue) -> usize {
    match value {
        SqlValue::Text(text) => text.len(),
        SqlValue::Bytes(bytes) => bytes.len(),
        other => other.count_nested_string_bytes(),
    }
}
