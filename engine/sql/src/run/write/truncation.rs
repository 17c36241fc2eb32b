//! Truncates the values that are written to columns and variables of the types `name` and `"char"`.

use crate::catalog::SearchPath;
use crate::syntax::tree::TypeSyntax;
use crate::{SqlSession, SqlTable, SqlValue, StoredRow, StringType};

/// Truncates a string, or each string of an array.
fn truncate_value(value: &SqlValue, bytes_max: usize) -> SqlValue {
    match value {
        SqlValue::Text(text) if text.len() > bytes_max => {
            SqlValue::text(&text[..text.floor_char_boundary(bytes_max)])
        }
        SqlValue::Array(items) => {
            value.with_items(items.iter().map(|item| truncate_value(item, bytes_max)).collect())
        }
        _ => value.clone(),
    }
}

impl SqlSession<'_> {
    /// Truncates the new value of a variable or parameter, if its declared type requires that.
    pub(in crate::run) fn truncate_variable(
        &self,
        declared: &TypeSyntax,
        path: SearchPath<'_>,
        value: &mut SqlValue,
    ) {
        if !matches!(value, SqlValue::Text(_) | SqlValue::Array(_)) {
            return;
        }
        let string_type = self.catalog.resolve_declared(declared, path).string_type;
        if let Some(bytes_max) = string_type.and_then(StringType::bytes_max) {
            *value = truncate_value(value, bytes_max);
        }
    }
}

/// Truncates the values of `row` that differ from `old`. Earlier versions stored longer values,
/// which an update of another column must not change.
pub(super) fn truncate_names(table: &SqlTable, row: &mut [SqlValue], old: Option<&StoredRow>) {
    for (at, (declared, value)) in table.row_type.declared.iter().zip(row).enumerate() {
        if let Some(bytes_max) = declared.string_type.and_then(StringType::bytes_max)
            && old.is_none_or(|old| old.values[at] != *value)
        {
            *value = truncate_value(value, bytes_max);
        }
    }
}
