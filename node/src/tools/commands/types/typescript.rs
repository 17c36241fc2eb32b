//! Collections and their JSON Schemas as TypeScript, in the form that `createClient<Database>`
//! expects.

use serde_json::{Map, Value};

use super::sql_definitions::SqlDefinitions;

/// Schemas within schemas are written out this deep; below that a value is `Json`.
const DEPTH_MAX: usize = 16;
const HEAD: &str = "export type Json = string | number | boolean | null | { [key: string]: Json | undefined } | Json[]\n\n\
                    export type Database = {\n  public: {\n    Tables: {\n";

/// The whole module.
pub(super) fn database(collections: &[Value], sql: &SqlDefinitions) -> String {
    let has_integer_ids = |name: &Value| {
        collections
            .iter()
            .any(|collection| collection["name"] == *name && collection["ids"] == "integer")
    };
    let mut text = HEAD.to_owned();
    for collection in collections {
        let name = collection["name"].as_str().unwrap_or_default();
        if name.starts_with('_') {
            continue;
        }
        text.push_str(&format!("      {}: {{\n", key(name)));
        // Columns that hold integer ids.
        let references = collection["references"].as_array().into_iter().flatten();
        let references = references.filter(|reference| has_integer_ids(&reference["collection"]));
        let mut numbers: Vec<&str> =
            references.filter_map(|reference| reference["field"].as_str()).collect();
        numbers.extend(has_integer_ids(&collection["name"]).then_some("id"));
        for form in [RowTypeKind::Row, RowTypeKind::Insert, RowTypeKind::Update] {
            let columns = sql.render_columns(name, form).unwrap_or_else(|| {
                columns(&collection["schema"], id_name(collection), &numbers, form)
            });
            text.push_str(&format!("        {}: {columns}\n", form.name()));
        }
        text.push_str(&format!(
            "        Relationships: [{}{}]\n      }}\n",
            relationships(collection, collections),
            sql.render_view_targets(collection, collections)
        ));
    }
    let views = sql.render_views(collections);
    let (functions, enums) = (sql.render_functions(), sql.render_enums());
    format!(
        "{text}    }}\n    Views: {views}\n    Functions: {functions}\n    \
         Enums: {enums}\n    CompositeTypes: {{ [_ in never]: never }}\n  }}\n}}\n"
    )
}

/// Purpose of a row type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowTypeKind {
    /// Result of a query.
    Row,
    /// Argument of an insert: the id is optional.
    Insert,
    /// Argument of an update: every column is optional.
    Update,
}

impl RowTypeKind {
    fn name(self) -> &'static str {
        match self {
            Self::Row => "Row",
            Self::Insert => "Insert",
            Self::Update => "Update",
        }
    }
}

/// What rows call the id.
fn id_name(collection: &Value) -> &str {
    collection["id_name"].as_str().unwrap_or("id")
}

fn columns(schema: &Value, id_name: &str, numbers: &[&str], form: RowTypeKind) -> String {
    let id = if numbers.contains(&"id") { "number" } else { "string" };
    let id = format!("{id_name}{}: {id}", if form == RowTypeKind::Row { "" } else { "?" });
    let Some(properties) = schema["properties"].as_object() else {
        // Without a schema a document may have any field.
        return format!("{{ {id}; [column: string]: any }}");
    };
    let required = schema["required"].as_array();
    let is_required =
        |name: &str| required.is_some_and(|names| names.iter().any(|one| one == name));
    let mut members = vec![id];
    for (name, property) in properties.iter().filter(|(name, _)| *name != id_name) {
        let (mut shape, required) = (typed(property, schema, 0), is_required(name));
        if numbers.contains(&name.as_str()) {
            shape = shape.replace("string", "number");
        }
        // A missing field is read as null.
        if !required && !shape.split(" | ").any(|part| part == "null") {
            shape.push_str(" | null");
        }
        let optional = match form {
            RowTypeKind::Row => "",
            RowTypeKind::Insert if required => "",
            RowTypeKind::Insert | RowTypeKind::Update => "?",
        };
        members.push(format!("{}{optional}: {shape}", key(name)));
    }
    format!("{{ {} }}", members.join("; "))
}

/// The type of the values that `schema` allows. `root` holds what `$ref` names.
fn typed(schema: &Value, root: &Value, depth: usize) -> String {
    let within = |schema: &Value| typed(schema, root, depth + 1);
    if depth == DEPTH_MAX {
        return "Json".to_owned();
    }
    if let Some(place) = schema["$ref"].as_str().and_then(|name| name.strip_prefix('#')) {
        return root.pointer(place).map_or_else(|| "Json".to_owned(), within);
    }
    if let Some(values) = schema["enum"].as_array() {
        return union(values.iter().map(literal));
    }
    if !schema["const"].is_null() {
        return literal(&schema["const"]);
    }
    if let Some(some) = schema["anyOf"].as_array().or_else(|| schema["oneOf"].as_array()) {
        return union(some.iter().map(within));
    }
    let named = |name: &str| match name {
        "string" => "string".to_owned(),
        "integer" | "number" => "number".to_owned(),
        "boolean" => "boolean".to_owned(),
        "null" => "null".to_owned(),
        "array" if schema["items"].is_object() => {
            let item = within(&schema["items"]);
            if item.contains(" | ") { format!("({item})[]") } else { format!("{item}[]") }
        }
        "array" => "Json[]".to_owned(),
        "object" => schema["properties"].as_object().map_or_else(
            || "{ [key: string]: Json | undefined }".to_owned(),
            |properties| object(properties, schema, &within),
        ),
        _ => "Json".to_owned(),
    };
    match &schema["type"] {
        Value::String(name) => named(name),
        Value::Array(names) => union(names.iter().filter_map(Value::as_str).map(named)),
        _ if schema["properties"].is_object() => named("object"),
        _ => "Json".to_owned(),
    }
}

fn object(
    properties: &Map<String, Value>,
    schema: &Value,
    within: &impl Fn(&Value) -> String,
) -> String {
    let required = schema["required"].as_array();
    let members = properties.iter().map(|(name, property)| {
        let optional = if required.is_some_and(|names| names.iter().any(|one| one == name)) {
            ""
        } else {
            "?"
        };
        format!("{}{optional}: {}", key(name), within(property))
    });
    format!("{{ {} }}", members.collect::<Vec<_>>().join("; "))
}

/// The types, each once.
fn union(types: impl Iterator<Item = String>) -> String {
    let mut parts: Vec<String> = Vec::new();
    for part in types.flat_map(|one| one.split(" | ").map(str::to_owned).collect::<Vec<_>>()) {
        if !parts.contains(&part) {
            parts.push(part);
        }
    }
    if parts.is_empty() { "never".to_owned() } else { parts.join(" | ") }
}

fn literal(value: &Value) -> String {
    match value {
        Value::Array(_) | Value::Object(_) => "Json".to_owned(),
        scalar => scalar.to_string(),
    }
}

/// A name, in quotes where TypeScript needs them.
pub(super) fn key(name: &str) -> String {
    let is_plain = !name.starts_with(|first: char| first.is_ascii_digit())
        && name.chars().all(|character| character.is_ascii_alphanumeric() || character == '_');
    if is_plain && !name.is_empty() { name.to_owned() } else { Value::from(name).to_string() }
}

fn relationships(collection: &Value, collections: &[Value]) -> String {
    let name = collection["name"].as_str().unwrap_or_default();
    let references = collection["references"].as_array().into_iter().flatten().map(|reference| {
        let text = |member: &str| reference[member].as_str().unwrap_or_default();
        let column = match text("field") {
            "id" => id_name(collection),
            other => other,
        };
        let target = collections.iter().find(|other| other["name"] == reference["collection"]);
        format!(
            "{{ foreignKeyName: {}; columns: [{}]; isOneToOne: {}; referencedRelation: {}; referencedColumns: [{}] }}",
            Value::from(format!("{name}_{column}_fkey")),
            Value::from(column),
            text("field") == "id",
            Value::from(text("collection")),
            Value::from(target.map_or("id", id_name)),
        )
    });
    references.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_schema_becomes_a_type() {
        let schema = json!({"required": ["task", "tags"], "$defs": {"city": {"type": "string"}}, "properties": {
            "id": {"type": "string"},
            "task": {"type": "string"},
            "due": {"type": ["integer", "null"]},
            "state": {"enum": ["open", "done"]},
            "tags": {"type": "array", "items": {"type": ["string", "null"]}},
            "at": {"type": "object", "required": ["city"], "properties": {"city": {"$ref": "#/$defs/city"}, "x-y": {}}},
        }});
        let at = "{ city: string; \"x-y\"?: Json }";
        assert_eq!(
            columns(&schema, "id", &[], RowTypeKind::Row),
            format!(
                "{{ id: string; at: {at} | null; due: number | null; state: \"open\" | \"done\" | null; \
                 tags: (string | null)[]; task: string }}"
            )
        );
        assert_eq!(
            columns(&schema, "id", &[], RowTypeKind::Insert),
            format!(
                "{{ id?: string; at?: {at} | null; due?: number | null; state?: \"open\" | \"done\" | null; \
                 tags: (string | null)[]; task: string }}"
            )
        );
        assert_eq!(
            columns(&Value::Null, "id", &[], RowTypeKind::Update),
            "{ id?: string; [column: string]: any }"
        );
    }

    #[test]
    fn recursive_schema_reference_becomes_json() {
        let schema = json!({"properties": {"next": {"$ref": "#/properties/next"}}});
        assert!(columns(&schema, "id", &[], RowTypeKind::Row).contains("next: Json"));
    }

    #[test]
    fn references_are_relationships() {
        let collections = [
            json!({"name": "_users"}),
            json!({"name": "users", "ids": "integer"}),
            json!({"name": "profiles", "id_name": "user_id",
                "references": [{"field": "id", "collection": "users"}]}),
            json!({"name": "to-dos", "references": [{"field": "author_id", "collection": "users"}],
                "schema": {"properties": {"author_id": {"type": "string"}}}}),
        ];
        let text = database(&collections, &SqlDefinitions(Value::Null));
        assert!(text.contains("Row: { id: string; author_id: number | null }"), "{text}");
        assert!(text.contains("Insert: { user_id?: number; [column: string]: any }"), "{text}");
        let profile = r#"columns: ["user_id"]; isOneToOne: true; referencedRelation: "users""#;
        assert!(text.contains(profile), "{text}");
        assert!(!text.contains("_users") && text.contains("\"to-dos\": {"), "{text}");
        assert!(
            text.contains("columns: [\"author_id\"]")
                && text.contains("referencedRelation: \"users\""),
            "{text}"
        );
    }
}
