//! Truncates the new values of columns, variables and results of the types `name` and `"char"`.

use crate::catalog::{SearchPath, SqlFunction, SqlTable};
use crate::plan::host::StoredRow;
use crate::run::SqlSession;
use crate::syntax::tree::TypeSyntax;
use crate::value::SqlValue;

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
        self.catalog.resolve_declared(declared, path).truncate(value);
    }

    /// Truncates the result of a function with one column. Rows are truncated by their cast.
    pub(in crate::run) fn truncate_result(&self, function: &SqlFunction, result: &mut SqlValue) {
        let declared = match function.outputs[..] {
            [only] => Some(&function.syntax.parameters[only].declared),
            _ => function.syntax.returns.as_ref(),
        };
        if let Some(declared) = declared {
            self.truncate_variable(declared, None, result);
        }
    }
}

/// Truncates the values of `row` that differ from `old`. Earlier versions stored longer values,
/// which an update of another column must not change.
pub(super) fn truncate_names(table: &SqlTable, row: &mut [SqlValue], old: Option<&StoredRow>) {
    for (at, (declared, value)) in table.row_type.declared.iter().zip(row).enumerate() {
        if let Some(string_type) = declared.truncating_type()
            && old.is_none_or(|old| old.values[at] != *value)
        {
            *value = string_type.truncate(value);
        }
    }
}
