//! The changes that the current statements make to the columns of a table.

use aerodb_proto::SqlColumn;

/// What one action of `ALTER TABLE` does to the set of columns.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ColumnEdit {
    /// The column as it was added. Later actions do not change what existing rows get.
    Add(SqlColumn),
    Rename {
        from: String,
        to: String,
    },
    Drop(String),
    /// An expression over the columns gets another source with the same meaning.
    Reword {
        from: String,
        to: String,
    },
}
