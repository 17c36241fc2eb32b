//! Truncates the names of objects, and removes the database from qualified names.

use aerodb_sql::catalog::names::apply_edits;
use aerodb_sql::syntax::DATABASE_NAME;

use super::tokens::{SqlToken, tokenize};

/// PostgreSQL truncates longer names.
pub(crate) const NAME_BYTES_MAX: usize = 63;

/// Shortens a name so that `reserved_bytes` fit after it.
pub(crate) fn truncate_name(name: &str, reserved_bytes: usize) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX - reserved_bytes)]
}

/// Whether `tokens` start with `database.schema.`, and name this database.
pub(super) fn starts_with_database(tokens: &[SqlToken]) -> bool {
    matches!(tokens, [database, first, _, second, ..]
        if first.is(".") && second.is(".") && database.name() == Some(DATABASE_NAME))
}

/// Rewrites each `database.schema.name` in `text` as `schema.name`.
pub(crate) fn remove_database(text: &str) -> String {
    let tokens = tokenize(text);
    let starts = (1..tokens.len())
        .filter(|&at| starts_with_database(&tokens[at..]) && !tokens[at - 1].is("."));
    let edits = starts.map(|at| {
        // Without a space, `view"postgres".a.b` would become `viewa.b`.
        let is_adjacent = tokens[at - 1].end == tokens[at].offset;
        let separator = if is_adjacent { " " } else { "" };
        (tokens[at].offset..tokens[at + 1].end, separator.to_owned())
    });
    apply_edits(text, edits.collect())
}

#[cfg(test)]
mod tests {
    use super::remove_database;

    #[test]
    fn only_a_leading_database_is_removed() {
        assert_eq!(
            remove_database(r#"drop view"postgres".a.b, Postgres.a.c"#),
            "drop view a.b, a.c"
        );
        let unchanged = "select postgres.a, a.postgres.b.c, other.a.b, 'postgres.a.b'";
        assert_eq!(remove_database(unchanged), unchanged);
    }
}
