//! Decodes the columns that a scan needs, from a stored document or from an index entry.
//!
//! Decoding counts against the interpreter's budget of *SQL steps*. A `charge` is a callback that
//! receives the bytes that a conversion builds, and fails if they exceed the budget.

use aerodb_sql::{ConversionCharge, SqlMeter, SqlResult, SqlType, SqlValue, StoredRow, TableField};

use crate::base::time::RFC3339_BYTES;
use crate::catalog::sql::tables::{ID_FIELD, MappedTable, TableKind};
use crate::document::body::BodyHeader;
use crate::document::index::{CompiledIndex, IndexedField};
use crate::document::json::{self, Value};
use crate::document::sql_values::read_value_within;

/// The bytes of a document that are converted to a row in one SQL step.
pub(super) const DECODED_BYTES_PER_STEP: usize = 8;

/// Converts a whole document to a row, and counts the work against the step budget in `meter`.
pub(crate) fn decode_row(
    table: &MappedTable,
    body: &[u8],
    meter: &mut SqlMeter,
) -> SqlResult<StoredRow> {
    let steps_min = table.layout.columns.len() + body.len() / DECODED_BYTES_PER_STEP;
    meter.convert(steps_min, |charge| table.read_row_within(body, charge))
}

/// Whether the column types of `index` let every SQL value be recovered from an entry's key. A key
/// can lose JSON details, such as how a timestamp was written, and is then marked as inexact. With
/// these types, an index-only scan can ignore that mark.
pub(super) fn has_exact_types(table: &MappedTable, index: &CompiledIndex) -> bool {
    use SqlType::*;
    let is_exact = |field: &IndexedField| {
        let name = field.path.segments()[0].name();
        let Some(TableField::Column(at)) = table.find_column(name) else { return false };
        match table.table.definition.columns[at].column_type.base() {
            TimestampTz => true,
            Bool | Int2 | Int4 | Int8 | Uuid | Text | Enum(_) | Date | Time | Timestamp => {
                !field.path.is_date_time()
            }
            _ => false,
        }
    };
    !table.table.definition.is_schemaless && index.fields.iter().all(is_exact)
}

/// Decodes some declared columns, and leaves the others `NULL`.
pub(super) struct ColumnDecoder {
    /// The column that holds the ID, if it is needed.
    id_column: Option<usize>,
    /// The other needed columns.
    columns: Vec<usize>,
    /// The stored value that is being converted. Strings reuse its memory.
    stored: Value,
}

impl ColumnDecoder {
    /// `needed` has a flag for each column, and then one for the undeclared fields. Returns `None`
    /// if rows need the whole document, for computed columns or undeclared fields.
    pub(super) fn new(table: &MappedTable, needed: Option<&[bool]>) -> Option<Self> {
        let is_needed = |at: &usize| needed.is_none_or(|all| all.get(*at) != Some(&false));
        let declared = table.layout.columns.len();
        if table.kind != TableKind::Collection
            || (table.table.definition.is_schemaless && is_needed(&declared))
        {
            return None;
        }
        let id_column = table.id_column().filter(is_needed);
        let columns = (0..declared).filter(|at| is_needed(at) && Some(*at) != id_column).collect();
        Some(Self { id_column, columns, stored: Value::Null })
    }

    pub(super) fn list_fields<'t>(&self, table: &'t MappedTable) -> Vec<&'t str> {
        let fields = self.columns.iter().map(|at| table.layout.columns[*at].field.as_str());
        fields.chain(self.id_column.map(|_| ID_FIELD)).collect()
    }

    pub(super) fn decode_document(
        &mut self,
        table: &MappedTable,
        id: &str,
        body: &[u8],
        meter: &mut SqlMeter,
    ) -> SqlResult<StoredRow> {
        let bytes = body.len() * self.columns.len() / table.layout.columns.len().max(1);
        let steps_min = 1 + self.columns.len() + bytes / DECODED_BYTES_PER_STEP;
        let row = meter.convert(steps_min, |charge| {
            SqlResult::Ok(self.read_members(table, id, body, charge))
        })?;
        // If the fast path gave up, decode the whole document. That handles escaped names and IDs,
        // and reports errors.
        row.map_or_else(|| decode_row(table, body, meter), Ok)
    }

    /// The row with the `fields` of an index entry, or `None` if the document is needed.
    pub(super) fn decode_entry(
        &mut self,
        table: &MappedTable,
        id: &str,
        fields: &Value,
    ) -> Option<StoredRow> {
        let mut charge = aerodb_sql::limit_conversion();
        let mut row = self.begin_row(table, id, &mut charge)?;
        for &at in &self.columns {
            let mut stored = fields.get(&table.layout.columns[at].field)?;
            // An index key stores `.123456Z` as `.123Z456`. Move the `Z` back to the end.
            if table.table.definition.columns[at].column_type.base() == SqlType::TimestampTz
                && let Some((start, finer)) = stored.as_str().and_then(|it| it.split_once('Z'))
                && start.len() + 1 == RFC3339_BYTES
                && !finer.is_empty()
            {
                self.stored = Value::String([start, finer, "Z"].concat());
                stored = &self.stored;
            }
            row.values[at] = convert_value(table, at, stored, &mut charge)?;
        }
        Some(row)
    }

    /// Creates a row of nulls, and fills in the ID column if it is needed.
    fn begin_row(
        &mut self,
        table: &MappedTable,
        id: &str,
        charge: ConversionCharge<'_>,
    ) -> Option<StoredRow> {
        let width = table.layout.columns.len() + usize::from(table.table.definition.is_schemaless);
        let mut values = Vec::with_capacity(width);
        values.resize_with(width, || SqlValue::Null);
        if let Some(at) = self.id_column {
            self.stored.set_string(id);
            values[at] = convert_value(table, at, &self.stored, charge)?;
        }
        Some(StoredRow { key: id.into(), values })
    }

    /// The fast path of [`Self::decode_document`], which parses only the needed members.
    fn read_members(
        &mut self,
        table: &MappedTable,
        id: &str,
        body: &[u8],
        charge: ConversionCharge<'_>,
    ) -> Option<StoredRow> {
        let mut row = self.begin_row(table, id, charge)?;
        let Self { columns, stored, .. } = self;
        if columns.is_empty() {
            return Some(row);
        }
        let (mut found, mut is_valid) = (0, true);
        json::each_member(body, BodyHeader::of(body)?.end, |member| {
            let is_named = |at: &usize| table.layout.columns[*at].field.as_bytes() == member.name;
            let Some(offset) = columns[found..].iter().position(is_named) else { return true };
            // Move the column to the prefix of those already found. This also speeds up the next
            // document, which probably has its members in the same order.
            columns.swap(found, found + offset);
            let at = columns[found];
            found += 1;
            match member.parse_into(stored).and_then(|()| convert_value(table, at, stored, charge))
            {
                Some(value) => row.values[at] = value,
                None => is_valid = false,
            }
            is_valid && found < columns.len()
        })?;
        is_valid.then_some(row)
    }
}

fn convert_value(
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
            read_value_within(stored, column_type, table.layout.columns[at].form, charge).ok()
        }
    }
}
