//! Computes the values and defaults of an inserted row in column order, as PostgreSQL does, so that
//! `currval` in a later column returns the row's own ID.

use super::FieldValues;
use crate::base::SqlResult;
use crate::catalog::{SqlTable, TableField};
use crate::plan::FieldAssignments;
use crate::run::{QueryFrame, SqlSession};
use crate::syntax::keywords::{ColumnSource, IndexKind};
use crate::value::SqlValue;

fn is_primary_key(table: &SqlTable, field: &TableField) -> bool {
    let mut indexes = table.definition.indexes.iter();
    indexes.any(|index| index.kind == IndexKind::Primary && index.fields.contains(field))
}

impl SqlSession<'_> {
    /// Returns a value for every column: the assigned one, or else its default. Generated columns
    /// stay null. Schemaless and temporary tables get only their assigned values.
    pub(super) fn eval_in_column_order<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        table: &'p SqlTable,
        assignments: &'p FieldAssignments,
    ) -> SqlResult<FieldValues<'p>> {
        if table.definition.is_schemaless || table.is_temporary {
            return self.eval_assignments(frame, assignments);
        }
        // The expression for each column, or `None` if the column is omitted or set to `DEFAULT`.
        let mut assigned = vec![None; table.width()];
        for (field, value) in assignments {
            if let TableField::Column(at) = field {
                assigned[*at] = value.as_ref();
            }
        }
        let mut row = vec![SqlValue::Null; table.width()];
        for (at, column) in table.definition.columns.iter().enumerate() {
            if matches!(column.source, ColumnSource::Generated(_)) {
                continue;
            }
            let default_expression = table.sources[at].as_ref();
            if let Some(value) = assigned[at] {
                row[at] = self.eval(frame, value)?;
            } else if let Some(default) = default_expression {
                // A default cannot read columns, so it gets no input values or types.
                let author = self.find_table_author(table);
                row[at] =
                    self.evaluate_standalone(author, default, &[], &[], &column.column_type)?;
            } else if is_primary_key(table, &table.column_fields[at]) {
                // A serial key has no default expression, because the storage layer generates it.
                // Request the ID now, although the row is incomplete, so that later columns see it
                // in `currval`. Only that layer knows whether it generates this key.
                self.prepare_insert(table, &mut row)?;
            }
        }
        // The row is queued before it is written, so count it against the memory limit.
        self.meter.retain(SqlValue::count_bytes(&row))?;
        let values = row.into_iter().map(Some);
        Ok(table.column_fields.iter().zip(values).collect())
    }
}
