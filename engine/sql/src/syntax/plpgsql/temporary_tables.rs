//! Temporary tables that a function fills once and then only reads. Each is a variable with an
//! array of rows, which lasts until the end of its block.

use super::super::program::{StatementKind, VariableSyntax, name_temporary_table};
use super::super::tokens::{TokenCursor, tokenize};
use super::ProgramParser;
use crate::SqlResult;

/// Reads `CREATE TEMP TABLE name ON COMMIT DROP AS`, and returns the name of the variable.
fn read_creation(cursor: &mut TokenCursor<'_>) -> Option<String> {
    cursor.eat_any(&["create temp table", "create temporary table"])?;
    let name = cursor.read_name().ok()?;
    cursor.eat("on commit drop as").then(|| name_temporary_table(&name))
}

impl ProgramParser<'_> {
    /// Reads a statement that creates or drops such a table, if one is next.
    pub(super) fn read_temporary_table(&mut self) -> SqlResult<Option<StatementKind>> {
        let mut ahead = self.cursor.clone();
        let (slot, value) = if let Some(name) = read_creation(&mut ahead) {
            let head = tokenize("array(select aerodb_row from (")?;
            let tokens = [&head, ahead.take_until(&[]), &tokenize(") aerodb_row)")?].concat();
            // If the query does not parse, treat this as any other `CREATE`: the function is
            // accepted, and the statement fails when it is reached.
            let Ok(rows) = self.add_expression(&tokens) else { return Ok(None) };
            match self.program.find_variable(self.scope, None, &name) {
                Some(slot) => (slot, rows),
                None => (self.declare(VariableSyntax { name, ..Default::default() })?, rows),
            }
        } else if ahead.eat_any(&["drop table if exists", "drop table"]).is_some()
            && let Ok(name) = ahead.read_name()
            && ahead.is_at(";")
            && let Some(slot) =
                self.program.find_variable(self.scope, None, &name_temporary_table(&name))
        {
            (slot, self.add_expression(&tokenize("null")?)?)
        } else {
            return Ok(None);
        };
        self.cursor = ahead;
        Ok(Some(StatementKind::Assign(slot.into(), value)))
    }
}
