//! Resolves `FROM CURRENT` in a routine, whose stored source must not depend on a session.

use aerodb_sql::catalog::names::{SourceEdit, apply_edits, quote_string};

use super::cursor::StatementCursor;
use super::tokens::tokenize;

/// Replaces a routine's `SET search_path FROM CURRENT` by the schemas of `path`.
pub(crate) fn capture_current_path(text: &str, path: &[String]) -> String {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    let is_routine = cursor.eat_any(&["create or replace", "create", "alter"]).is_some()
        && cursor.eat_any(&["function", "procedure", "routine"]).is_some();
    if !is_routine {
        return text.to_owned();
    }
    let schemas: Vec<_> = path.iter().map(|schema| quote_string(schema)).collect();
    let value = if schemas.is_empty() { quote_string("") } else { schemas.join(", ") };
    let mut edits: Vec<SourceEdit> = Vec::new();
    for window in tokens.windows(4) {
        if let [set, name, from, current] = window
            && set.is("set")
            && name.text.eq_ignore_ascii_case("search_path")
            && from.is("from")
            && current.is("current")
        {
            edits.push((from.offset..current.end, format!("to {value}")));
        }
    }
    apply_edits(text, edits)
}
