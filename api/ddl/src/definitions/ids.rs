//! Ids of documents, made of primary keys.

use std::fmt::Write;

use sha2::{Digest, Sha256};

use super::names::RowKey;
use crate::TableSchema;

/// Bytes of an id at most.
const ID_BYTES_MAX: usize = 128;
/// Bytes of a digest that an id has.
const DIGEST_BYTES: usize = 16;

/// The id of the document that a row becomes. `values` are those of the primary key in its order,
/// as PostgreSQL writes them. Without a primary key they are all values of the row, and the last
/// one tells it from equal rows.
///
/// An id of one column is its text, and an integer has 16 digits; AeroDB refuses the few that it
/// cannot take. Values of several columns are joined by `:`, so that different rows have different
/// ids.
pub fn document_id(table: &TableSchema, values: &[Option<&str>]) -> String {
    match (RowKey::of(table), values) {
        (RowKey::Integer, [Some(value)]) if value.bytes().all(|byte| byte.is_ascii_digit()) => {
            format!("{value:0>16}")
        }
        (RowKey::Integer | RowKey::Text, [value]) => value.unwrap_or_default().to_owned(),
        (RowKey::Several, _) => {
            let values_escaped = values.iter().map(|value| escaped(value.unwrap_or_default()));
            let joined = values_escaped.collect::<Vec<_>>().join(":");
            if joined.len() > ID_BYTES_MAX { digest(values) } else { joined }
        }
        _ => digest(values),
    }
}

/// A value without what separates values, and what ids cannot have.
fn escaped(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    for (at, one) in value.char_indices() {
        if matches!(one, ':' | '%') || one.is_control() || (at == 0 && one == '_') {
            let mut bytes = [0; 4];
            for byte in one.encode_utf8(&mut bytes).bytes() {
                // Writing into a text does not fail.
                let _ = write!(text, "%{byte:02X}");
            }
        } else {
            text.push(one);
        }
    }
    text
}

/// An id made of a digest of all values.
fn digest(values: &[Option<&str>]) -> String {
    let mut hash = Sha256::new();
    for value in values {
        // The length tells `ab, c` from `a, bc`, and null from an empty text.
        let length = value.map_or(u64::MAX, |value| value.len() as u64);
        hash.update(length.to_be_bytes());
        hash.update(value.unwrap_or_default());
    }
    hash.finalize()[..DIGEST_BYTES].iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TableColumn;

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
        assert_eq!(id(&table(&[("id", "bigint")], &["id"]), &["-1"]), "-1");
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
