//! The types that a JSON Schema names for the columns of a table.

use std::collections::BTreeMap;

use serde_json::Value;

use super::types::ColumnType;

/// How deep references and objects are followed.
const DEPTH_MAX: usize = 32;

/// The type of a column by the schema of its collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColumnSchema {
    /// The type of the values.
    pub kind: ColumnType,
    /// Numbers have no fraction.
    pub is_integer: bool,
    /// Texts are dates in ISO 8601.
    pub is_date: bool,
}

/// The types that `schema` names, by column: `b.c` for the field `c` of `b`. A field of any type,
/// or of one of several, has none.
#[must_use]
pub fn column_schemas(schema: &Value) -> BTreeMap<String, ColumnSchema> {
    let mut found = BTreeMap::new();
    add(schema, schema, "", DEPTH_MAX, &mut found);
    found
}

fn add(
    root: &Value,
    schema: &Value,
    prefix: &str,
    depth: usize,
    found: &mut BTreeMap<String, ColumnSchema>,
) {
    let Some(depth) = depth.checked_sub(1) else { return };
    let schema = resolved(root, schema, depth);
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let name = format!("{prefix}{name}");
        add(root, field, &format!("{name}."), depth, found);
        let mut kinds = Vec::new();
        if collect(root, field, depth, &mut kinds).is_some() {
            kinds.retain(|kind| *kind != "null");
            kinds.sort_unstable();
            kinds.dedup();
            found.extend(of(&kinds).map(|expected| {
                let is_date = expected.kind == ColumnType::Text && has_dates(root, field, depth);
                (name, ColumnSchema { is_date, ..expected })
            }));
        }
    }
}

fn of(kinds: &[&str]) -> Option<ColumnSchema> {
    let kind = match kinds {
        ["string"] => ColumnType::Text,
        ["integer" | "number"] | ["integer", "number"] => ColumnType::Number,
        ["boolean"] => ColumnType::Boolean,
        ["array" | "object"] | ["array", "object"] => ColumnType::Json,
        _ => return None,
    };
    Some(ColumnSchema { kind, is_integer: kinds == ["integer"], is_date: false })
}

/// Whether the schema of a text asks for a date.
fn has_dates(root: &Value, field: &Value, depth: usize) -> bool {
    let Some(depth) = depth.checked_sub(1) else { return false };
    let field = resolved(root, field, depth);
    let several = field["anyOf"].as_array().or(field["oneOf"].as_array());
    matches!(field["format"].as_str(), Some("date" | "date-time"))
        || several.is_some_and(|several| several.iter().any(|one| has_dates(root, one, depth)))
}

/// Adds the types that a field may have. Nothing if it may have any.
fn collect<'a>(
    root: &'a Value,
    field: &'a Value,
    depth: usize,
    kinds: &mut Vec<&'a str>,
) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    let field = resolved(root, field, depth);
    match &field["type"] {
        Value::String(kind) => kinds.push(kind),
        Value::Array(several) => kinds.extend(several.iter().filter_map(Value::as_str)),
        _ => {
            if let Some(values) = field["enum"].as_array() {
                values.iter().for_each(|value| kinds.push(kind_of(value)));
            } else if let Some(value) = field.get("const") {
                kinds.push(kind_of(value));
            } else {
                let any = field["anyOf"].as_array().or(field["oneOf"].as_array())?;
                any.iter().try_for_each(|one| collect(root, one, depth, kinds))?;
            }
        }
    }
    Some(())
}

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// The schema that a `$ref` within the same schema leads to.
fn resolved<'a>(root: &'a Value, mut schema: &'a Value, depth: usize) -> &'a Value {
    for _ in 0..depth {
        let pointer = schema["$ref"].as_str().and_then(|reference| reference.strip_prefix('#'));
        let Some(next) = pointer.and_then(|pointer| root.pointer(pointer)) else { break };
        schema = next;
    }
    schema
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_schema_names_the_types_of_columns() {
        let schema = json!({
            "$defs": { "price": { "type": ["number", "null"] } },
            "properties": {
                "zip": { "type": "string" },
                "age": { "anyOf": [{ "type": "integer" }, { "type": "null" }] },
                "price": { "$ref": "#/$defs/price" },
                "born": { "type": ["string", "null"], "format": "date" },
                "left": { "anyOf": [{ "type": "string", "format": "date" }, { "type": "null" }] },
                "size": { "enum": ["S", "M"] },
                "tags": { "type": "array" },
                "home": { "properties": { "is_flat": { "type": "boolean" } } },
                "any": {},
                "some": { "type": ["string", "number"] },
                "loop": { "$ref": "#/properties/loop" },
            },
        });
        let of = |kind| ColumnSchema { kind, is_integer: false, is_date: false };
        let date = ColumnSchema { is_date: true, ..of(ColumnType::Text) };
        let fields = [
            ("age", ColumnSchema { is_integer: true, ..of(ColumnType::Number) }),
            ("born", date),
            ("home.is_flat", of(ColumnType::Boolean)),
            ("left", date),
            ("price", of(ColumnType::Number)),
            ("size", of(ColumnType::Text)),
            ("tags", of(ColumnType::Json)),
            ("zip", of(ColumnType::Text)),
        ];
        assert_eq!(
            column_schemas(&schema),
            fields.map(|(name, expected)| (name.to_owned(), expected)).into()
        );
        assert_eq!(column_schemas(&json!(true)), BTreeMap::new());
    }
}
