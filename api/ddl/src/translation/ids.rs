//! Ids of documents, made of primary keys.

use aerodb_engine::ids::{digest_key, format_integer_id, join_key};

use crate::model::names::RowKey;
use crate::model::source_schema::TableSchema;

/// The id of the document that a row becomes. `values` are those of the primary key in its order,
/// as PostgreSQL writes them. Without a primary key they are all values of the row, and the last
/// one tells it from equal rows.
pub fn document_id(table: &TableSchema, values: &[Option<&str>]) -> String {
    match (RowKey::of(table), values) {
        (RowKey::Integer, [Some(value)]) => {
            value.parse().map_or_else(|_| (*value).to_owned(), format_integer_id)
        }
        // Null must not become the empty key, and no node accepts this ID.
        (RowKey::Integer | RowKey::Text, [value]) => value.unwrap_or("\0").to_owned(),
        (RowKey::Several, _) => {
            join_key(&values.iter().map(|it| it.unwrap_or_default()).collect::<Vec<_>>())
        }
        _ => digest_key(values.iter().copied()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::source_schema::TableColumn;

    fn table(columns: &[(&str, &str)], key: &[&str]) -> TableSchema {
        let column = |(name, sql_type): &(&str, &str)| TableColumn {
            name: (*name).to_owned(),
            sql_type: (*sql_type).to_owned(),
            ..TableColumn::default()
        };
        TableSchema {
            columns: columns.iter().map(column).collect(),
            primary_key: key.iter().map(|name| (*name).to_owned()).collect(),
            ..TableSchema::default()
        }
    }

    #[test]
    fn ids_tell_rows_apart() {
        let id = |table: &TableSchema, values: &[&str]| {
            document_id(table, &values.iter().copied().map(Some).collect::<Vec<_>>())
        };
        assert_eq!(id(&table(&[("id", "bigint")], &["id"]), &["42"]), "0000000000000042");
        assert_eq!(id(&table(&[("id", "bigint")], &["id"]), &["-1"]), "-:9223372036854775807");
        assert_eq!(id(&table(&[("code", "text")], &["code"]), &["a:b"]), "a:b");
        let pair = table(&[("a", "text"), ("b", "integer")], &["a", "b"]);
        assert_eq!(id(&pair, &["x", "7"]), "x:7");
        assert_eq!(id(&pair, &["_x:", "7"]), "%5Fx%3A:7");
        assert_eq!(id(&pair, &[&"x".repeat(200), "7"]).len(), 32);
        let none = table(&[("a", "text")], &[]);
        assert_ne!(id(&none, &["x", "1"]), id(&none, &["x", "2"]));
        assert_ne!(document_id(&none, &[None, Some("1")]), id(&none, &["", "1"]));
    }
}
