//! Keeps the NUL character out of SQL tables, because PostgreSQL cannot store it.
//!
//! Earlier AeroDB releases accepted NUL, so stored rows can contain it. A transaction that updates
//! or deletes such a row is exempt from then on, because a trigger may copy the row's values.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{JsonValue, SqlError, SqlResult, SqlType, SqlValue, StoredRow};

use super::host::OverlayHost;
use crate::catalog::sql::{MappedTable, TableKind};

impl OverlayHost<'_, '_> {
    /// Refuses a write that introduces a NUL character.
    pub(super) fn check_nul_characters(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        new: Option<&[SqlValue]>,
    ) -> SqlResult<()> {
        let definition = &table.table.definition;
        let state = &mut self.writer.overlay.sql;
        // Built-in tables and collections without SQL columns are exempt. So are migrations and
        // restores, which set `skips_triggers`.
        if table.kind != TableKind::Collection || definition.is_schemaless || state.skips_triggers {
            return Ok(());
        }
        // The type `json` keeps its text, in which NUL is an escape sequence.
        let find_nul_column = |values: &[SqlValue]| {
            let mut columns = definition.columns.iter().zip(values);
            columns
                .position(|(column, value)| column.column_type != SqlType::Json && has_nul(value))
        };
        state.has_changed_row_with_nul |=
            old.is_some_and(|row| find_nul_column(&row.values).is_some());
        if state.has_changed_row_with_nul {
            return Ok(());
        }
        let Some(position) = new.and_then(find_nul_column) else { return Ok(()) };
        let column = &definition.columns[position].name;
        let message = format!("column \"{column}\" cannot store the character \\u0000");
        let mut error = SqlError::new(sqlstate::UNTRANSLATABLE_CHARACTER, message);
        error.hint = Some("Remove the character, or use the type bytea.".to_owned());
        Err(error)
    }
}

fn has_nul(value: &SqlValue) -> bool {
    match value {
        SqlValue::Text(text) | SqlValue::Citext(text) => text.contains('\0'),
        SqlValue::Structured(value) => value.as_str().contains('\0'),
        SqlValue::Json(json) => has_nul_in_json(json),
        SqlValue::Array(items) | SqlValue::Row(_, items) => items.iter().any(has_nul),
        _ => false,
    }
}

fn has_nul_in_json(json: &JsonValue) -> bool {
    match json {
        JsonValue::String(text) => text.contains('\0'),
        JsonValue::Array(items) => items.iter().any(has_nul_in_json),
        _ => json.members().iter().any(|(name, it)| name.contains('\0') || has_nul_in_json(it)),
    }
}
