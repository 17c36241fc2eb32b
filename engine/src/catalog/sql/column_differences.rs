//! Compares the columns that a table had in a snapshot with its later ones.

use aerodb_proto::{Collection, SqlColumn};

use crate::catalog::column_changes::follow_field;
use crate::catalog::field_access::name_field;
use crate::document::order::list_sql_columns;

/// A change to one column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDifference {
    /// The column's name in the snapshot, or that of an added column.
    pub column: String,
    /// What happened to it.
    pub kind: ColumnDifferenceKind,
}

/// How a column has changed. One that was dropped and added again has both differences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ColumnDifferenceKind {
    /// The snapshot lacks it.
    Added,
    /// Only the snapshot has it.
    Dropped,
    /// It has this name now.
    Renamed(String),
    /// It has this type now.
    Retyped(String),
}

/// Lists the column changes from `saved`, a table's record at `revision`, to `later`.
pub fn compare_columns(
    saved: &Collection,
    revision: u64,
    later: &Collection,
) -> Vec<ColumnDifference> {
    let mut differences = Vec::new();
    let mut record = |column: &SqlColumn, kind| {
        differences.push(ColumnDifference { column: column.name.clone(), kind });
    };
    let mut unmatched: Vec<&SqlColumn> = list_sql_columns(later).iter().collect();
    for column in list_sql_columns(saved) {
        // Columns are matched by their stored field. Within one table, follow its renames, which
        // gives `None` after a drop. A recreated table has another ID, so only names can match.
        let field = name_field(column).as_str();
        let field =
            if saved.id == later.id { follow_field(later, field, revision) } else { Some(field) };
        let Some(at) = unmatched.iter().position(|it| Some(name_field(it).as_str()) == field)
        else {
            record(column, ColumnDifferenceKind::Dropped);
            continue;
        };
        let current = unmatched.remove(at);
        if current.name != column.name {
            record(column, ColumnDifferenceKind::Renamed(current.name.clone()));
        }
        if current.sql_type != column.sql_type {
            record(column, ColumnDifferenceKind::Retyped(current.sql_type.clone()));
        }
    }
    for column in unmatched {
        record(column, ColumnDifferenceKind::Added);
    }
    differences
}
