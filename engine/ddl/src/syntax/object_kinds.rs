//! Distinguishes a misspelled kind of object, as in `CREATE TABEL`, from a valid kind that AeroDB
//! may not support. The former is a syntax error.

use aerodb_sql::SqlResult;

use super::cursor::StatementCursor;

/// The words that can precede the kind in `CREATE`.
const MODIFIERS: [&str; 9] = [
    "or replace",
    "global",
    "local",
    "materialized",
    "recursive",
    "temp",
    "temporary",
    "unique",
    "unlogged",
];
/// The first word of each kind of object in PostgreSQL.
const KINDS: &str = "access aggregate assertion cast collation constraint conversion database \
    default domain event extension foreign function group index language large operator owned \
    policy procedural procedure publication role routine rule schema sequence server statistics \
    subscription system table tablespace text transform trigger trusted type user view";

/// Fails with a syntax error if `CREATE`, `ALTER` or `DROP` precedes an unknown word.
pub(crate) fn check_object_kind(mut cursor: StatementCursor<'_>) -> SqlResult<()> {
    if cursor.eat_any(&["create", "alter", "drop"]).is_none() {
        return Ok(());
    }
    while cursor.eat_any(&MODIFIERS).is_some() {}
    if KINDS.split(' ').any(|kind| cursor.is_at(kind)) {
        return Ok(());
    }
    Err(cursor.reject("a kind of object, such as TABLE"))
}
