//! The order of the number columns of a SQL table, which store `-Infinity`, `Infinity` and `NaN` as
//! strings.
//!
//! Strings sort after numbers, so only `-Infinity` is out of place. Sorting corrects this for paths
//! that are marked as number columns. An index keeps the key of the string, and gives the entry the
//! role `Unsortable`. While it has such entries, it provides no order, its results are filtered
//! again, and a scan with an upper bound also reads that key.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use aerodb_proto::SqlColumn;

use crate::document::json::FieldPath;

/// Whether `path` is a column of type `numeric`, `real` or `double precision`, other than the ID.
pub(crate) fn is_number_column(columns: &[SqlColumn], path: &FieldPath) -> bool {
    let [only] = path.segments() else { return false };
    only.name() != "id"
        && columns.iter().any(|column| {
            let field = if column.field.is_empty() { &column.name } else { &column.field };
            field == only.name()
                && matches!(
                    column.sql_type.split('(').next(),
                    Some("numeric" | "real" | "double precision")
                )
                && !column.sql_type.ends_with("[]")
        })
}

/// Whether a [`FieldPath`] is a number column. All marks are equal, so that the planner matches an
/// index field with the paths of filters and groups, which are not marked.
#[derive(Clone, Copy)]
pub(crate) struct NumberMark {
    pub(crate) is_set: bool,
}

impl PartialEq for NumberMark {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for NumberMark {}

impl PartialOrd for NumberMark {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for NumberMark {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl Hash for NumberMark {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
