//! Runs `tsvector_update_trigger`.
//!
//! For example, `tsvector_update_trigger(search, 'pg_catalog.english', title, body)` stores the
//! words of `title` and `body` in the column `search`.

use crate::base::SqlResult;
use crate::base::sqlstate::NULL_VALUE_NOT_ALLOWED;
use crate::builtins::CallContext;
use crate::builtins::text_search::convert_columns;
use crate::catalog::{SqlTable, SqlTrigger, VectorTrigger};
use crate::run::SqlSession;
use crate::value::{SqlType, SqlValue};

impl SqlSession<'_> {
    /// Returns the row `new` with its `tsvector` computed.
    pub(in crate::run) fn update_text_vector(
        &mut self,
        trigger: &SqlTrigger,
        columns: &VectorTrigger,
        table: &SqlTable,
        new: &SqlValue,
    ) -> SqlResult<SqlValue> {
        let mut row = new.items().to_vec();
        // The second argument names the text search configuration, or a column that contains it.
        let argument = &trigger.syntax.arguments[1];
        let configuration = match columns.configuration.map(|at| &row[at]) {
            Some(SqlValue::Null) => {
                bail!(
                    NULL_VALUE_NOT_ALLOWED,
                    "configuration column \"{argument}\" must not be null"
                )
            }
            Some(name) => name.to_string(),
            None => argument.clone(),
        };
        let values = columns.sources.iter().map(|at| &row[*at]).filter(|it| !it.is_null());
        self.meter.reserve(values.clone().map(|it| it.measure().0).sum())?;
        let strings: Vec<String> = values.map(ToString::to_string).collect();
        let strings: Vec<&str> = strings.iter().map(String::as_str).collect();
        let result = &table.field_types[columns.target];
        let mut context = CallContext { session: self, result, has_ascii_rules: false };
        let vector = convert_columns(&mut context, &configuration, &strings)?;
        row[columns.target] =
            if *result == SqlType::Text { SqlValue::text(vector.to_string()) } else { vector };
        Ok(SqlValue::row(&table.row_type, row))
    }
}
