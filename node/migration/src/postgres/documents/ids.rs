//! Derives the document IDs of migrated rows from their primary keys.

use aerodb_ddl::{RowKey, digest_key, format_integer_id, join_key};

/// Returns the document ID of a row. `values` are its primary key columns in PostgreSQL's text
/// format. Without a primary key they are all columns, and a last value that separates duplicates.
pub(super) fn document_id(key: RowKey, values: &[Option<&str>]) -> String {
    match (key, values) {
        (RowKey::Integer, [Some(value)]) => {
            value.parse().map_or_else(|_| (*value).to_owned(), format_integer_id)
        }
        // Null must not become the empty key, and no node accepts this ID.
        (RowKey::Integer | RowKey::Text, [value]) => value.unwrap_or("\0").to_owned(),
        (RowKey::Several, _) => join_key(values.iter().map(|it| it.unwrap_or_default())),
        _ => digest_key(values.iter().copied()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_tell_rows_apart() {
        let id = |key: RowKey, values: &[&str]| {
            document_id(key, &values.iter().copied().map(Some).collect::<Vec<_>>())
        };
        assert_eq!(id(RowKey::Integer, &["42"]), "0000000000000042");
        assert_eq!(id(RowKey::Integer, &["-1"]), "-:9223372036854775807");
        assert_eq!(id(RowKey::Text, &["a:b"]), "a:b");
        assert_eq!(id(RowKey::Several, &["x", "7"]), "x:7");
        assert_eq!(id(RowKey::Several, &["_x:", "7"]), "%5Fx%3A:7");
        assert_eq!(id(RowKey::Several, &[&"x".repeat(200), "7"]).len(), 32);
        assert_ne!(id(RowKey::Absent, &["x", "1"]), id(RowKey::Absent, &["x", "2"]));
        assert_ne!(document_id(RowKey::Absent, &[None, Some("1")]), id(RowKey::Absent, &["", "1"]));
    }
}
