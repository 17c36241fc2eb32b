//! Keeps the text that a request sends for a `json` column, which parsing the body loses.

use std::collections::BTreeMap;

use aerodb_engine::json::Value;
use aerodb_proto::SqlTableSchema;
use serde_json::value::RawValue;

type SentRow<'t> = BTreeMap<String, &'t RawValue>;

/// Gives the `json` columns in `body` their spelling in `text`, from which it was parsed. Returns
/// whether the table has such a column.
pub(super) fn restore_json_text(table: &SqlTableSchema, text: &[u8], body: &mut Value) -> bool {
    let columns = table.columns.iter().filter(|column| column.sql_type == "json");
    let names: Vec<&str> = columns.map(|column| column.name.as_str()).collect();
    if names.is_empty() {
        return false;
    }
    if let Value::Array(rows) = body {
        let sent: Vec<&RawValue> = serde_json::from_slice(text).unwrap_or_default();
        for (row, sent) in rows.iter_mut().zip(sent) {
            restore_row(&names, sent.get().as_bytes(), row);
        }
    } else {
        restore_row(&names, text, body);
    }
    true
}

fn restore_row(names: &[&str], text: &[u8], row: &mut Value) {
    let Value::Object(members) = row else { return };
    let sent: SentRow<'_> = serde_json::from_slice(text).unwrap_or_default();
    for (name, value) in members {
        // PostgreSQL's `json_to_record` decodes a string and quotes it again.
        if names.contains(&name.as_str())
            && value.as_str().is_none()
            && let Some(written) = sent.get(name.as_str())
        {
            value.keep_spelling(written.get());
        }
    }
}
