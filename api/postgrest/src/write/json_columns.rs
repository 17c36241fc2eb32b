//! Keeps the text that a request sends for `json` values, which parsing the body loses, and reads
//! nested arrays for `json[]` and `jsonb[]` as dimensions.

use std::collections::BTreeMap;

use aerodb_engine::json::Value;
use aerodb_engine::sql::interpreter::{SqlTable, SqlType, SqlValue, limit_conversion};
use serde_json::value::RawValue;

/// Gives the `json` values in `body` their spelling in `text`, from which it was parsed. Returns
/// whether a column of the table can have such values.
pub(super) fn restore_json_text(table: &SqlTable, text: &[u8], body: &mut Value) -> bool {
    let columns = table
        .definition
        .columns
        .iter()
        .filter(|it| it.column_type.holds(&SqlType::Json) || it.column_type.holds_json_array());
    let fields: Vec<_> = columns.map(|it| (it.name.clone(), it.column_type.clone())).collect();
    if fields.is_empty() {
        return false;
    }
    if let Value::Array(rows) = body {
        let sent: Vec<&RawValue> = serde_json::from_slice(text).unwrap_or_default();
        for (row, sent) in rows.iter_mut().zip(sent) {
            restore_row(&fields, sent.get().as_bytes(), row);
        }
    } else {
        restore_row(&fields, text, body);
    }
    fields.iter().any(|(_, field_type)| field_type.holds(&SqlType::Json))
}

fn restore_row(fields: &[(String, SqlType)], text: &[u8], row: &mut Value) {
    let Value::Object(members) = row else { return };
    let sent: BTreeMap<String, &RawValue> = serde_json::from_slice(text).unwrap_or_default();
    for (name, value) in members {
        if let Some((_, field_type)) = fields.iter().find(|field| field.0 == *name)
            && let Some(written) = sent.get(name.as_str())
        {
            restore_value(field_type, written.get(), value);
        }
    }
}

/// The array literal for nested JSON arrays. Returns `None` if they are uneven.
fn format_dimensions(text: &str) -> Option<String> {
    let json = SqlValue::parse(text, &SqlType::Json).ok()?;
    let array = json.populate(&SqlType::Json.to_array(), &SqlValue::Null, &mut limit_conversion());
    Some(array.ok()?.to_string())
}

fn restore_value(value_type: &SqlType, text: &str, value: &mut Value) {
    if matches!(value_type, SqlType::Array(element) if element.is_json())
        && matches!(&*value, Value::Array(items) if matches!(items.first(), Some(Value::Array(_))))
        && let Some(literal) = format_dimensions(text)
    {
        *value = Value::String(literal);
        return;
    }
    match value_type {
        // PostgreSQL's `json_to_record` decodes a string and quotes it again.
        SqlType::Json if value.as_str().is_none() => value.keep_spelling(text),
        SqlType::Row(row) => restore_row(row.fields(), text.as_bytes(), value),
        SqlType::Array(element) if element.holds(&SqlType::Json) || element.holds_json_array() => {
            let Value::Array(items) = value else { return };
            let sent: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
            for (item, sent) in items.iter_mut().zip(sent) {
                let is_dimension = matches!(item, Value::Array(_)) && **element != SqlType::Json;
                let item_type = if is_dimension { value_type } else { element.as_ref() };
                restore_value(item_type, sent.get(), item);
            }
        }
        _ => {}
    }
}
