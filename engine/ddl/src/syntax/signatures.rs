//! Reads the signature of a function from its `CREATE` statement.

use aerodb_sql::SqlResult;

use super::cursor::StatementCursor;
use super::tokens::tokenize;

/// The schema of temporary functions. It exists only while a migration file runs.
pub(crate) const TEMPORARY_SCHEMA: &str = "pg_temp";
/// The starts of the statements that create a function.
pub(crate) const CREATE_VERBS: [&str; 6] = [
    "create or replace aggregate",
    "create aggregate",
    "create or replace function",
    "create function",
    "create or replace procedure",
    "create procedure",
];

/// Consumes a function's name and optional parameter list, and returns their source text.
pub(crate) fn read_signature<'t>(cursor: &mut StatementCursor<'t>) -> SqlResult<&'t str> {
    let start = *cursor;
    cursor.read_key()?;
    if cursor.is_at("(") {
        cursor.take_group()?;
    }
    Ok(slice_between(start, cursor))
}

/// The source of the tokens that were read since `start`.
pub(crate) fn slice_between<'t>(
    start: StatementCursor<'t>,
    cursor: &StatementCursor<'t>,
) -> &'t str {
    let read = &start.tokens.0[..start.tokens.0.len() - cursor.tokens.0.len()];
    read.last().map_or("", |last| &start.text[start.offset()..last.end])
}

/// The name and the parameters in a `CREATE FUNCTION` statement.
pub(crate) fn find_signature(source: &str) -> String {
    let tokens = tokenize(source);
    let mut cursor = StatementCursor::new(source, &tokens);
    cursor.eat_any(&CREATE_VERBS);
    read_signature(&mut cursor).unwrap_or_default().to_owned()
}
