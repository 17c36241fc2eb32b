//! Shortens `schema.table.column` to `table.column` in a condition. This is needed where a subquery
//! replaces the table, because the alias of a subquery has no schema.

use super::apply_edits;
use crate::syntax::facts::CodeFacts;
use crate::syntax::source_tokens::{SourceTokens, TokenSpan};

const QUERY_START: &str = "select (";
const QUERY_END: &str = "\n)";

/// Returns `condition` without the schema before each column of `tables`, which are pairs of a
/// schema and a name. A condition that does not parse stays as it is.
pub fn remove_column_schemas(condition: &str, tables: &[(&str, &str)]) -> String {
    let query = format!("{QUERY_START}{condition}{QUERY_END}");
    let Ok(tokens) = SourceTokens::read(&query) else { return condition.to_owned() };
    let mut edits = Vec::new();
    for (position, table) in &CodeFacts::of_script(&query).column_qualifiers {
        if tables.iter().any(|(schema, name)| table.can_mean(schema, name))
            && let Some(first) = tokens.find(*position)
        {
            // Remove the schema and its period. Token offsets refer to `query`, not to `condition`.
            let bytes = tokens.bytes(TokenSpan { first, last: first + 1 });
            let start = bytes.start - QUERY_START.len();
            edits.push((start..start + bytes.len(), String::new()));
        }
    }
    apply_edits(condition, edits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_columns_of_the_tables_lose_their_schema() {
        let shorten = |condition| remove_column_schemas(condition, &[("s", "t")]);
        assert_eq!(
            shorten("exists (select from s.t where S.t.a)"),
            "exists (select from s.t where t.a)"
        );
        assert_eq!(shorten("s.t.a[1] between 1 and s.u.a"), "t.a[1] between 1 and s.u.a");
        assert_eq!(shorten("(r).s.t.a = 's.t.a'"), "(r).s.t.a = 's.t.a'");
    }
}
