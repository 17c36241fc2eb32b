//! The column option `aerodb.stored_as`, which makes the stored form of an integer column
//! independent of its foreign keys.
//!
//! By default, a column that references an integer ID stores document IDs, and any other stores
//! numbers. A migration sets the option before it adds or drops such a key on a table with rows.
//! The option is part of the table's `source`, so project files, reverts and restores keep it.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::model::table_parts::IntegerForm;
use crate::syntax::cursor::StatementCursor;

impl DefinitionReader {
    /// Applies the next action of `ALTER COLUMN` if it sets or resets the option, and returns
    /// whether it did.
    pub(super) fn apply_stored_form(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        column: &str,
    ) -> SqlResult<bool> {
        let form = if cursor.eat("set ( aerodb . stored_as") {
            cursor.expect("=")?;
            Some(read_form(cursor)?)
        } else if cursor.eat("reset ( aerodb . stored_as") {
            None
        } else {
            return Ok(false);
        };
        cursor.expect(")")?;
        self.edit_table(key, USE_COLLECTION_API)?.require_column(column)?.stored_form = form;
        self.is_stale = true;
        Ok(true)
    }
}

fn read_form(cursor: &mut StatementCursor<'_>) -> SqlResult<IntegerForm> {
    match cursor.read_string()?.as_str() {
        "number" => Ok(IntegerForm::Number),
        "id" => Ok(IntegerForm::Id),
        other => {
            let message = format!("invalid aerodb.stored_as '{other}': expected 'number' or 'id'");
            Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message))
        }
    }
}
