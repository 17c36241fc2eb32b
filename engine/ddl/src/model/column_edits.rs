//! A log of the column changes that are being planned. Comparing the old and the new table would
//! not be enough, because it cannot tell a rename from a drop and an addition.

use aerodb_proto::SqlColumn;

/// What one action of `ALTER TABLE` does to the set of columns.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ColumnEdit {
    /// The column as it was added. Existing rows get this default, even if a later action changes
    /// it.
    Add(SqlColumn),
    Rename {
        from: String,
        to: String,
    },
    Drop(String),
    /// A check or generated column is rewritten with the same meaning, for example because a
    /// function was renamed. Existing rows need no new validation.
    Reword {
        from: String,
        to: String,
    },
}
