//! A fast path that writes rows as JSON objects directly from their packed form, without building
//! the document's JSON first. The output is identical to that of [`DocumentRow::write`].
//!
//! A *packed row* is the binary format of a SQL table's row. Each value (*cell*) is at a numbered
//! position (*slot*). The `select` list is resolved to slots once, and reused for all consecutive
//! rows that have the same fields.

use aerodb_engine::{PackedView, RowCell};

use super::json_text::TextBuilder;
use super::rows::{DocumentRow, write_name};
use aerodb_api_core::postgrest_query::{SelectItem, TableSchema};

/// The capacity that is reserved for the prefix of a column.
const PREFIX_RESERVE_BYTES: usize = 24;

/// A `select` list that has been resolved to slots. It is valid for rows with one list of fields.
pub(super) struct CellWriter<'a> {
    types: &'a TableSchema,
    /// The encoded field names of those rows.
    name_block: Vec<u8>,
    /// The bytes before each value: a comma, unless it is the first, and the column's name.
    prefixes: Vec<u8>,
    columns: Vec<OutputColumn<'a>>,
    /// A scratch buffer for the stored JSON of a value that needs conversion.
    unconverted: Vec<u8>,
}

struct OutputColumn<'a> {
    /// The end of its part of `prefixes`.
    prefix_end: usize,
    source: ColumnSource<'a>,
}

enum ColumnSource<'a> {
    /// A cell that is written as it is stored.
    Stored(CellPosition),
    /// The cell of the named field, whose stored form must be converted for the response. It holds
    /// a timestamp or an integer ID.
    Converted(CellPosition, String),
    /// The embedded rows with this name.
    Embedded(&'a str),
}

#[derive(Clone, Copy)]
enum CellPosition {
    /// The row's ID, which is stored outside the slots.
    Id,
    Slot(usize),
    /// The row has no such field, so the value is null.
    Absent,
}

impl CellPosition {
    fn read<'r>(self, packed: &PackedView<'r>) -> RowCell<'r> {
        match self {
            Self::Id => RowCell::Text(packed.id),
            Self::Slot(slot) => packed.row.read_cell(slot),
            Self::Absent => RowCell::Null,
        }
    }
}

impl<'a> CellWriter<'a> {
    /// Resolves `items` for the fields of `packed`. Returns `None` if an item needs the document's
    /// JSON, as JSON paths, casts, system fields and spread embeddings do.
    pub(super) fn resolve(
        items: &'a [SelectItem],
        types: &'a TableSchema,
        packed: &PackedView<'_>,
    ) -> Option<Self> {
        if items.iter().any(|item| needs_json(item, types)) {
            return None;
        }
        let mut fields = Vec::with_capacity(1 + packed.row.field_count());
        fields.push(("id", CellPosition::Id));
        for (slot, name) in packed.row.names().enumerate() {
            fields.push((std::str::from_utf8(name).ok()?, CellPosition::Slot(slot)));
        }

        let selected = select_columns(items, types, &fields);
        let mut prefixes = Vec::with_capacity(selected.len() * PREFIX_RESERVE_BYTES);
        let mut columns = Vec::with_capacity(selected.len());
        for (name, source) in selected {
            if !columns.is_empty() {
                prefixes.push(b',');
            }
            write_name(name, &mut prefixes);
            columns.push(OutputColumn { prefix_end: prefixes.len(), source });
        }
        let name_block = packed.row.name_block().to_vec();
        Some(Self { types, name_block, prefixes, columns, unconverted: Vec::new() })
    }

    /// Whether `packed` has the fields for which the selection was resolved.
    pub(super) fn fits(&self, packed: &PackedView<'_>) -> bool {
        self.name_block == packed.row.name_block()
    }

    /// Writes `row`, whose body is `packed`, as an object.
    pub(super) fn write(
        &mut self,
        row: &DocumentRow,
        packed: &PackedView<'_>,
        out: &mut TextBuilder,
    ) {
        out.push(b'{');
        let mut prefix_start = 0;
        for column in &self.columns {
            out.extend_from_slice(&self.prefixes[prefix_start..column.prefix_end]);
            prefix_start = column.prefix_end;
            match &column.source {
                ColumnSource::Stored(position) => position.read(packed).write_json(&mut out.buffer),
                ColumnSource::Converted(position, field) => {
                    self.unconverted.clear();
                    position.read(packed).write_json(&mut self.unconverted);
                    self.types.append_member(field.as_bytes(), &self.unconverted, &mut out.buffer);
                }
                ColumnSource::Embedded(name) => out.append(&row.embedded_as(name)),
            }
        }
        out.push(b'}');
    }
}

/// Whether `item` can be written only from the document's JSON. A name that starts with `_` is
/// treated as a system field.
fn needs_json(item: &SelectItem, types: &TableSchema) -> bool {
    match item {
        SelectItem::Column(column) => {
            !column.is_member() || types.stored_path(&column.path).starts_with('_')
        }
        SelectItem::Embedded(wanted) => wanted.is_shown() && wanted.spread,
        SelectItem::Everything | SelectItem::Aggregate(_) => false,
    }
}

/// The name and the source of each column that `items` select from `fields`.
fn select_columns<'a: 'n, 'n>(
    items: &'a [SelectItem],
    types: &'a TableSchema,
    fields: &[(&'n str, CellPosition)],
) -> Vec<(&'n str, ColumnSource<'a>)> {
    let to_source = |field: &str, position: CellPosition| -> ColumnSource<'a> {
        if types.converts_member(field) {
            ColumnSource::Converted(position, field.to_owned())
        } else {
            ColumnSource::Stored(position)
        }
    };
    let mut columns: Vec<(&'n str, ColumnSource<'a>)> = Vec::with_capacity(fields.len());
    for item in items {
        // A column replaces one that an earlier item has selected under the same name.
        let earlier = columns.len();
        let mut put = |name: &'n str, source: ColumnSource<'a>| {
            let replaced = columns[..earlier].iter().position(|(other, _)| *other == name);
            match replaced {
                Some(at) => columns[at] = (name, source),
                None => columns.push((name, source)),
            }
        };
        match item {
            SelectItem::Everything => {
                for &(field, position) in fields {
                    if let Some(name) = types.row_name(field) {
                        put(name, to_source(field, position));
                    }
                }
                // Add the table's columns that this row does not store, as nulls.
                for name in types.columns() {
                    if columns.iter().all(|(other, _)| *other != name) && types.check(name).is_ok()
                    {
                        columns.push((name, ColumnSource::Stored(CellPosition::Absent)));
                    }
                }
            }
            SelectItem::Column(column) => {
                let field = types.stored_path(&column.path);
                let found = fields.iter().find(|(name, _)| *name == field);
                let position = found.map_or(CellPosition::Absent, |(_, position)| *position);
                put(column.name.as_str(), to_source(field, position));
            }
            SelectItem::Embedded(wanted) if wanted.is_shown() => {
                put(wanted.name.as_str(), ColumnSource::Embedded(&wanted.name));
            }
            SelectItem::Embedded(_) | SelectItem::Aggregate(_) => {}
        }
    }
    columns
}
