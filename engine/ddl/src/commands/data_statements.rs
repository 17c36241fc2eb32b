//! Checks a migration's data statements during planning, so that a typo fails before any step runs.

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlResult, SqlState, SqlStatement};

use crate::derivation::validate::run_probe;
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::restarts::SequenceRestart;
use crate::syntax::tokens::tokenize;

/// The errors of an unknown table, column, function or schema, which do not depend on rows.
const UNKNOWN_NAME_CODES: [SqlState; 4] = [
    sqlstate::UNDEFINED_TABLE,
    sqlstate::UNDEFINED_COLUMN,
    sqlstate::UNDEFINED_FUNCTION,
    sqlstate::INVALID_SCHEMA_NAME,
];

/// Fails if a statement does not parse, or names something that does not exist.
pub(crate) fn check_statement(compiled: &SqlSchema, text: &str) -> SqlResult<()> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    // The planner handles these itself.
    if cursor.is_at("truncate") || SequenceRestart::read(cursor).is_some() {
        return Ok(());
    }
    SqlStatement::parse(text)?;
    if cursor.eat_any(&["insert into", "copy", "delete from"]).is_some()
        && let Ok(FullName { schema, name }) = cursor.read_key()
        && (schema == "storage" || (schema == "auth" && name == "mfa_factors"))
    {
        let what = format!("this write to {schema}.{name}");
        return Err(refuse(&what, &format!("Use the {schema} API.")));
    }
    // The probe runs on empty tables and cannot write, so its other errors mean nothing.
    match run_probe(compiled, text) {
        Err(error) if UNKNOWN_NAME_CODES.contains(&error.code) => Err(error),
        _ => Ok(()),
    }
}
