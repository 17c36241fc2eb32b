//! Decodes the columns that a scan needs, from a stored document or from an index entry.
//!
//! Decoding counts against the interpreter's work budget. A `charge` is a callback that receives
//! the bytes that a conversion builds, and fails if they exceed the budget.

use aerodb_sql::{
    ConversionCharge, KeyFilter, SqlMeter, SqlResult, SqlType, SqlValue, StoredRow, TableField,
};

use super::column_cache::CachedRow;
use super::column_tests::{CONDITIONS_MAX, ColumnCondition, ColumnTest};
use crate::base::time::RFC3339_BYTES;
use crate::catalog::sql::row_formats::{CellDecoder, ColumnLocator, convert_value};
use crate::catalog::sql::tables::{ID_FIELD, MappedTable, TableKind};
use crate::document::index::{CompiledIndex, IndexedField};
use crate::document::json::Value;
use crate::storage::state::body::BodyView;
use crate::storage::state::row_cell::RowCell;

/// The bytes of a document that are converted to a row in one SQL work unit.
pub(super) const DECODED_BYTES_PER_UNIT: usize = 8;
/// The number of unused rows that a scan keeps, which is a little more than a page has.
const SPARE_ROWS_MAX: usize = 320;
/// A larger unused row is kept for one page only.
const SPARE_ROW_BYTES_MAX: usize = 2 << 10;

/// Converts a whole document to a row, and charges the work to `meter`.
pub(crate) fn decode_row(
    table: &MappedTable,
    body: BodyView<'_>,
    meter: &mut SqlMeter,
) -> SqlResult<StoredRow> {
    let units_min = table.columns.len() + body.len() / DECODED_BYTES_PER_UNIT;
    meter.convert(units_min, |charge| table.read_body_within(body, charge))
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

/// Decodes some declared columns into reused rows.
pub(super) struct ColumnDecoder {
    /// The column that holds the ID, if it is needed.
    id_column: Option<usize>,
    /// The other needed columns.
    pub(super) columns: Vec<usize>,
    locator: ColumnLocator,
    cells: CellDecoder,
    /// Rows that the interpreter has used.
    spare_rows: Vec<StoredRow>,
    /// The conditions that [`Self::test_document`] checks.
    pub(super) tests: Vec<ColumnCondition>,
    /// The latest value of each tested column.
    tested_values: Vec<SqlValue>,
    /// The latest value that a key filter has tested.
    key_value: SqlValue,
}

impl ColumnDecoder {
    /// `needed` has a flag for each column, and then one for the undeclared fields. Returns `None`
    /// if rows need the whole document, for computed columns or undeclared fields.
    pub(super) fn new(table: &MappedTable, needed: Option<&[bool]>) -> Option<Self> {
        let is_needed = |at: &usize| needed.is_none_or(|all| all.get(*at) != Some(&false));
        let declared = table.columns.len();
        if table.kind != TableKind::Collection
            || (table.table.definition.is_schemaless && is_needed(&declared))
        {
            return None;
        }
        let id_column = table.id_column().filter(is_needed);
        let columns = (0..declared).filter(|at| is_needed(at) && Some(*at) != id_column).collect();
        Some(Self::with_columns(id_column, columns))
    }

    /// A decoder that can only test documents, for another thread.
    pub(super) fn copy_tests(&self) -> Self {
        Self { tests: self.tests.clone(), ..Self::with_columns(self.id_column, Vec::new()) }
    }

    fn with_columns(id_column: Option<usize>, columns: Vec<usize>) -> Self {
        Self {
            id_column,
            columns,
            locator: ColumnLocator::default(),
            cells: CellDecoder::new(),
            spare_rows: Vec::new(),
            tests: Vec::new(),
            tested_values: Vec::new(),
            key_value: SqlValue::Null,
        }
    }

    /// Takes the rows of the previous page, to decode the next ones into.
    pub(super) fn reuse_rows(&mut self, mut rows: Vec<StoredRow>) {
        // Rows that a short page left over are kept too, unless they hold much memory.
        self.spare_rows.retain(|row| SqlValue::count_bytes(&row.values) <= SPARE_ROW_BYTES_MAX);
        self.spare_rows.append(&mut rows);
        self.spare_rows.truncate(SPARE_ROWS_MAX);
    }

    /// Must be called before each document is tested or decoded.
    pub(super) fn begin_document(&mut self, table: &MappedTable, body: &BodyView<'_>) {
        self.locator.begin_document(table, body);
    }

    /// Whether the document passes the tests. Returns `None` if there are none, or if a stored
    /// value has an unusual form. The document filter then decides.
    pub(super) fn test_document(
        &mut self,
        table: &MappedTable,
        id: &str,
        body: BodyView<'_>,
    ) -> Option<bool> {
        if self.tests.is_empty() {
            return None;
        }
        let mut is_decoded = [false; CONDITIONS_MAX];
        ColumnCondition::test_all(&self.tests, &mut |test: &ColumnTest, position: usize| {
            if self.tested_values.len() <= position {
                self.tested_values.resize(position + 1, SqlValue::Null);
            }
            let target = &mut self.tested_values[position];
            if !is_decoded[position] {
                let column_type = &table.table.definition.columns[test.column].column_type;
                is_decoded[position] = if test.is_id {
                    self.cells.values.decode_string(id.as_bytes(), column_type, target)
                } else {
                    let cell = self.locator.find_cell(table, &body, test.column)?;
                    self.cells.decode_directly(cell.unwrap_or(RowCell::Null), column_type, target)
                };
            }
            if is_decoded[position] { test.accepts(target) } else { None }
        })
    }

    /// Whether `filter` excludes the document. A value with an unusual form is left to the join.
    pub(super) fn test_exclusion(
        &mut self,
        table: &MappedTable,
        id: &str,
        body: BodyView<'_>,
        filter: &KeyFilter,
    ) -> bool {
        let column_type = &table.table.definition.columns[filter.column].column_type;
        let target = &mut self.key_value;
        let is_decoded = if self.id_column == Some(filter.column) {
            self.cells.values.decode_string(id.as_bytes(), column_type, target)
        } else {
            let cell = self.locator.find_cell(table, &body, filter.column).flatten();
            cell.is_some_and(|cell| self.cells.decode_directly(cell, column_type, target))
        };
        is_decoded && filter.excludes(target)
    }

    pub(super) fn list_fields<'t>(&self, table: &'t MappedTable) -> Vec<&'t str> {
        let fields = self.columns.iter().map(|at| table.columns[*at].field.as_str());
        fields.chain(self.id_column.map(|_| ID_FIELD)).collect()
    }

    pub(super) fn decode_document(
        &mut self,
        table: &MappedTable,
        id: &str,
        body: BodyView<'_>,
        meter: &mut SqlMeter,
    ) -> SqlResult<StoredRow> {
        let bytes = body.measure_inline() * self.columns.len() / table.columns.len().max(1);
        let units_min = 1 + self.columns.len() + bytes / DECODED_BYTES_PER_UNIT;
        let row = meter.convert(units_min, |charge| {
            SqlResult::Ok(self.read_members(table, id, body, charge))
        })?;
        // If the fast path gave up, decode the whole document. That handles escaped names and IDs,
        // and reports errors.
        row.map_or_else(|| decode_row(table, body, meter), Ok)
    }

    /// The row with the cached `cells`, or `None` if the document is needed.
    pub(super) fn decode_cached(
        &mut self,
        table: &MappedTable,
        id: &str,
        mut cells: CachedRow<'_>,
    ) -> Option<StoredRow> {
        let mut charge = aerodb_sql::limit_conversion();
        let mut row = self.begin_row(table, id, &mut charge)?;
        for &at in &self.columns {
            cells.decode_column(table, at, &mut self.cells, &mut row.values[at], &mut charge)?;
        }
        Some(row)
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
            let mut stored = fields.get(&table.columns[at].field)?;
            // An index key stores `.123456Z` as `.123Z456`. Move the `Z` back to the end.
            if table.table.definition.columns[at].column_type.base() == SqlType::TimestampTz
                && let Some((start, finer)) = stored.as_str().and_then(|it| it.split_once('Z'))
                && start.len() + 1 == RFC3339_BYTES
                && !finer.is_empty()
            {
                self.cells.stored = Value::String([start, finer, "Z"].concat());
                stored = &self.cells.stored;
            }
            let column_type = &table.table.definition.columns[at].column_type;
            let target = &mut row.values[at];
            if !stored.as_str().is_some_and(|it| {
                self.cells.values.decode_string(it.as_bytes(), column_type, target)
            }) {
                *target = convert_value(table, at, stored, &mut charge)?;
            }
        }
        Some(row)
    }

    /// Takes a spare row or creates one, and fills in its key and its ID column.
    fn begin_row(
        &mut self,
        table: &MappedTable,
        id: &str,
        charge: ConversionCharge<'_>,
    ) -> Option<StoredRow> {
        let mut row = if let Some(mut row) = self.spare_rows.pop() {
            self.cells.values.set_string(&mut row.key, id);
            row
        } else {
            let width = table.columns.len() + usize::from(table.table.definition.is_schemaless);
            let mut values = Vec::with_capacity(width);
            values.resize_with(width, || SqlValue::Null);
            StoredRow { key: id.into(), values }
        };
        if let Some(at) = self.id_column {
            let column_type = &table.table.definition.columns[at].column_type;
            if !self.cells.values.decode_string(id.as_bytes(), column_type, &mut row.values[at]) {
                self.cells.stored.set_string(id);
                row.values[at] = convert_value(table, at, &self.cells.stored, charge)?;
            }
        }
        Some(row)
    }

    /// The fast path of [`Self::decode_document`], which parses only the needed members.
    fn read_members(
        &mut self,
        table: &MappedTable,
        id: &str,
        body: BodyView<'_>,
        charge: ConversionCharge<'_>,
    ) -> Option<StoredRow> {
        let mut row = self.begin_row(table, id, charge)?;
        for &at in &self.columns {
            let target = &mut row.values[at];
            match self.locator.find_cell(table, &body, at)? {
                Some(cell) => self.cells.decode(table, at, cell, target, charge)?,
                None => self.cells.values.replace_value(target, SqlValue::Null),
            }
        }
        Some(row)
    }
}
