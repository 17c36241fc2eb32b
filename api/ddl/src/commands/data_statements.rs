//! What the planner learns about a data statement without running it.

use std::collections::BTreeSet;

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::{SqlResult, SqlStatement};

use crate::derivation::validate::run_probe;
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// The errors of an unknown table, column, function or schema, which do not depend on rows.
const UNKNOWN_NAME_CODES: [&str; 4] = ["42P01", "42703", "42883", "3F000"];
/// How deeply bodies are searched, such as a function inside a block.
const BODY_DEPTH_MAX: usize = 4;

/// The lowercase names, without schemas, of the tables that `sql` or its bodies may write to.
pub fn list_write_targets(sql: &str) -> BTreeSet<String> {
    let mut targets = BTreeSet::new();
    let mut unread = vec![(sql.to_owned(), 0)];
    while let Some((text, depth)) = unread.pop() {
        let tokens = tokenize(&text);
        for mut at in TokenCursor(&tokens).positions() {
            if !at.eat_any(&["insert into", "merge into", "update", "delete from", "truncate"])
                && !at.eat("refresh materialized view")
            {
                continue;
            }
            loop {
                while at.eat_any(&["table", "only", "concurrently"]) {}
                targets.extend(at.qualified_name().map(|it| it.name.to_lowercase()));
                if !at.eat(",") {
                    break;
                }
            }
        }
        if depth < BODY_DEPTH_MAX {
            unread.extend(TokenCursor(&tokens).literals().map(|it| (it.to_owned(), depth + 1)));
        }
    }
    targets
}

/// Fails if a statement does not parse, or names something that does not exist.
pub(crate) fn check_statement(compiled: &SqlSchema, text: &str) -> SqlResult<()> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    if cursor.is_at("truncate") {
        return Ok(());
    }
    SqlStatement::parse(text)?;
    if cursor.eat_any(&["insert into", "delete from"]).is_some()
        && let Ok((schema, name)) = cursor.read_key()
        && (schema == "storage" || (schema == "auth" && name == "mfa_factors"))
    {
        let what = format!("this write to {schema}.{name}");
        return Err(refuse(&what, &format!("Use the {schema} API.")));
    }
    match run_probe(compiled, text) {
        Err(error) if UNKNOWN_NAME_CODES.contains(&error.code.as_str()) => Err(error),
        _ => Ok(()),
    }
}
