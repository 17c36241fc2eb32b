//! Computes generated columns.
//!
//! As in PostgreSQL, an update assigns a generated column if it assigns one of its inputs, or if
//! the table has a BEFORE UPDATE row trigger. Other columns keep their stored values. Recomputing
//! them could give another result, because a function in the expression may have been replaced.

use crate::base::SqlResult;
use crate::catalog::{SqlTable, SqlTrigger, TableField};
use crate::plan::host::StoredRow;
use crate::run::{QueryContext, SqlSession};
use crate::syntax::keywords::{ColumnSource, RowOperation};
use crate::syntax::program::ProgramSyntax;
use crate::value::{SessionZone, SqlValue};

/// The position and the expression of each generated column.
fn list_generated(table: &SqlTable) -> impl Iterator<Item = (usize, &ProgramSyntax)> {
    let columns = table.definition.columns.iter().enumerate();
    let generated = columns.filter(|(_, it)| matches!(it.source, ColumnSource::Generated(_)));
    generated.filter_map(|(at, _)| Some((at, table.sources[at].as_ref()?)))
}

/// The row that a BEFORE UPDATE trigger has returned, without values for generated columns.
pub(super) fn clear_generated(table: &SqlTable, returned: &SqlValue) -> Vec<SqlValue> {
    let mut row = returned.items().to_vec();
    for (at, _) in list_generated(table) {
        row[at] = SqlValue::Null;
    }
    row
}

fn can_change_updated_row(trigger: &SqlTrigger) -> bool {
    let syntax = &trigger.syntax;
    syntax.is_before && syntax.firing.is_per_row && trigger.fires_on(RowOperation::Update)
}

impl SqlSession<'_> {
    /// Extends `assigned`, the fields of an update, by the generated columns to recompute.
    pub(super) fn add_generated_fields<'t>(
        &mut self,
        table: &'t SqlTable,
        assigned: &mut Vec<&'t TableField>,
    ) -> SqlResult<()> {
        for (at, program) in list_generated(table) {
            if (self.host.trigger_mode() != crate::catalog::TriggerMode::Off
                && self.catalog.triggers(table).iter().any(can_change_updated_row))
                || self.reads_any_field(table, program, assigned)?
            {
                assigned.push(&table.column_fields[at]);
            }
        }
        Ok(())
    }

    /// Whether the generation expression `program` reads one of `fields`.
    fn reads_any_field(
        &mut self,
        table: &SqlTable,
        program: &ProgramSyntax,
        fields: &[&TableField],
    ) -> SqlResult<bool> {
        let types = &table.field_types;
        let cache = self.catalog.load_program(program, None, types, None)?;
        let context = QueryContext {
            program,
            cache: &cache,
            path: None,
            values: &[],
            types,
            is_stable: true,
        };
        // The columns are the expression's variables, and its plan lists those that it reads.
        self.with_query(&context, 0, |_, query, _| {
            Ok(query.assumptions.iter().any(|(at, _)| fields.contains(&&TableField::Column(*at))))
        })
    }

    /// Fills the generated columns of `row`. An update passes the `old` row, whose values are kept
    /// for the columns that are not in `assigned`.
    pub(super) fn generate_columns(
        &mut self,
        table: &SqlTable,
        row: &mut [SqlValue],
        old: Option<&StoredRow>,
        assigned: &[&TableField],
    ) -> SqlResult<()> {
        let types = &table.field_types;
        for (at, program) in list_generated(table) {
            // Always recompute a null, because a migration may not have filled the column yet.
            let stored = old.map(|old| &old.values[at]).filter(|value| !value.is_null());
            row[at] = match stored {
                Some(stored) if !assigned.contains(&&TableField::Column(at)) => stored.clone(),
                // Compute in UTC, so that the stored value does not depend on the session.
                _ => self.with_zone(Some(SessionZone::default()), |session| {
                    let author = session.find_table_author(table);
                    session.evaluate_standalone(author, program, row, types, &types[at])
                })?,
            };
        }
        Ok(())
    }
}
