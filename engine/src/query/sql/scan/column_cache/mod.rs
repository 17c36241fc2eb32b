//! An in-memory columnar copy of a large table, which speeds up scans. It is stored as one
//! immutable *segment* of the derived cache (`query/derived_cache`).
//!
//! A full scan copies the rows that it reads (`fill`) into row groups (`chunk`). Later scans test
//! one column of a group at a time (`selection`), and decode the rows that pass (`reader`). The
//! cache also lists the IDs that have been written since the copy was made, and scans read those
//! rows from their snapshot instead. The lookups of joins and subqueries find their rows through
//! `key_index`.

mod chunk;
mod fill;
mod key_index;
mod reader;
mod selection;

use aerodb_proto::ColumnChange;

use self::chunk::RowGroup;
pub(super) use self::fill::CacheFill;
use self::key_index::KeyIndex;
pub(super) use self::reader::{CachedRow, CachedScan};
use super::planning::ScannedTable;

/// The number of rows in each group except the last.
const GROUP_ROWS: usize = 4_096;

/// The rows of a table at one revision, in the order of their IDs.
struct CachedTable {
    layout: CellLayout,
    /// Whether each column is present.
    has_column: Vec<bool>,
    groups: Vec<RowGroup>,
    key_indexes: Vec<KeyIndex>,
}

/// The definitions that determine which cells a stored row has. The cached copy is usable only
/// while they are unchanged. Column types are not included, because cells do not depend on them.
struct CellLayout {
    fields: Vec<String>,
    changes: Vec<ColumnChange>,
}

impl CellLayout {
    fn new(scanned: ScannedTable<'_>) -> Self {
        Self {
            fields: scanned.table.columns.iter().map(|column| column.field.clone()).collect(),
            changes: scanned.source.catalog().column_changes(scanned.collection.id).to_vec(),
        }
    }

    fn applies_to(&self, scanned: ScannedTable<'_>) -> bool {
        self.fields.iter().eq(scanned.table.columns.iter().map(|column| &column.field))
            && self.changes == scanned.source.catalog().column_changes(scanned.collection.id)
    }
}
