//! Computes the values and defaults of an inserted row in column order, as PostgreSQL does, so that
//! `currval` in a later column returns the row's own ID.

use super::FieldValues;
use crate::plan::FieldAssignments;
use crate::run::QueryFrame;
use crate::{ColumnSource, IndexKind, SqlResult, SqlSession, SqlTable, SqlValue, TableField};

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
        let mut given = vec![None; table.width()];
        for (field, value) in assignments {
            if let TableField::Column(at) = field {
                given[*at] = value.as_ref();
            }
        }
        let mut row = vec![SqlValue::Null; table.width()];
        for (at, column) in table.definition.columns.iter().enumerate() {
            if matches!(column.source, ColumnSource::Generated(_)) {
                continue;
            }
            if let Some(value) = given[at] {
                row[at] = self.eval(frame, value)?;
            } else if let Some(default) = &table.sources[at] {
                row[at] = self.evaluate_standalone(default, &[], &[], &column.column_type)?;
            } else if is_primary_key(table, &table.column_fields[at]) {
                // The host assigns a serial key.
                self.prepare_insert(table, &mut row)?;
            }
        }
        let values = self.retain_row(row)?.into_iter().map(Some);
        Ok(table.column_fields.iter().zip(values).collect())
    }
}
