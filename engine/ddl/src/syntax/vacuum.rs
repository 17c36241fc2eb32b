//! Parses `VACUUM FULL`. Other forms of `VACUUM` have no effect.

use aerodb_sql::{FullName, SqlResult};

use super::cursor::StatementCursor;
use super::tokens::tokenize;

/// The options that can be written without parentheses.
const KEYWORD_OPTIONS: [&str; 5] = ["full", "freeze", "verbose", "analyze", "analyse"];

/// A `VACUUM FULL` statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullVacuum {
    /// The schema and name of each table. Empty for the whole database.
    pub tables: Vec<FullName>,
}

/// Parses `statement` if it is `VACUUM FULL` or `VACUUM (FULL)`.
pub fn read_full_vacuum(statement: &str) -> SqlResult<Option<FullVacuum>> {
    let tokens = tokenize(statement);
    let mut cursor = StatementCursor::new(statement, &tokens);
    if !cursor.eat("vacuum") {
        return Ok(None);
    }
    let mut is_full = cursor.is_at("(") && cursor.read_group(read_option)?.contains(&true);
    while let Some(option) = cursor.eat_any(&KEYWORD_OPTIONS) {
        is_full |= option == "full";
    }
    if !is_full {
        return Ok(None);
    }
    let tables = if cursor.is_done() { Vec::new() } else { cursor.read_list(read_table)? };
    cursor.expect_end()?;
    Ok(Some(FullVacuum { tables }))
}

/// Reads an option in parentheses, and returns whether it enables `FULL`.
fn read_option(cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
    if !cursor.eat("full") {
        cursor.take_until(&[",", ")"]);
        return Ok(false);
    }
    let value = cursor.eat_any(&["true", "on", "1", "false", "off", "0"]);
    Ok(!matches!(value, Some("false" | "off" | "0")))
}

fn read_table(cursor: &mut StatementCursor<'_>) -> SqlResult<FullName> {
    let table = cursor.read_key()?;
    // A list of columns concerns only `ANALYZE`.
    if cursor.is_at("(") {
        cursor.take_group()?;
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_syntaxes_select_a_full_vacuum() {
        for (statement, tables) in [
            ("vacuum analyze a", None),
            ("vacuum (full off, parallel 2) a", None),
            ("VACUUM FULL", Some(0)),
            ("vacuum full verbose analyze a (x), auth.users", Some(2)),
            ("vacuum (analyze, full) a", Some(1)),
        ] {
            let vacuum = read_full_vacuum(statement).unwrap();
            assert_eq!(vacuum.map(|it| it.tables.len()), tables, "{statement}");
        }
        assert!(read_full_vacuum("vacuum full a b").is_err());
    }
}
