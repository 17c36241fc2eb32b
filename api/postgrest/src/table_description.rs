//! `GET /rest/v1/`: the collections as tables in OpenAPI 2.0. Tools that work with Supabase read
//! there which tables and columns an app has.

use aerodb_engine::Catalog;
use aerodb_proto as proto;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde_json::{Map, Value, json};

use super::relations::tables;
use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::response;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Describes the collections, including their references and the columns that their schemas
/// declare.
#[utoipa::path(
    get, path = "/rest/v1/", tag = "rest", operation_id = "describeTables",
    responses((status = 200, description = "OpenAPI 2.0", body = Object), ProblemResponses)
)]
pub(super) async fn describe(State(state): State<ApiState>) -> Response {
    let catalog = state.catalog();
    let (mut paths, mut definitions) = (Map::new(), Map::new());
    for table in tables(&catalog) {
        paths.insert(format!("/{}", table.name), operations(&table.name));
        definitions.insert(table.name.clone(), definition(table, &catalog));
    }
    let described = json!({
        "swagger": "2.0",
        "info": { "title": "AeroDB", "version": state.options().version },
        "basePath": "/",
        "consumes": ["application/json"],
        "produces": ["application/json", "application/vnd.pgrst.object+json", "text/csv"],
        "paths": paths,
        "definitions": definitions,
    });
    response::json(StatusCode::OK, described.to_string().into_bytes())
}

fn operations(table: &str) -> Value {
    let row = json!({ "$ref": format!("#/definitions/{table}") });
    let body = json!([{ "name": table, "in": "body", "required": false, "schema": row }]);
    let done = |status: &str| json!({ status: { "description": "Done" } });
    let rows = json!({ "200": {
        "description": "The rows", "schema": { "type": "array", "items": row },
    } });
    json!({
        "get": { "tags": [table], "responses": rows },
        "post": { "tags": [table], "parameters": body, "responses": done("201") },
        "patch": { "tags": [table], "parameters": body, "responses": done("204") },
        "delete": { "tags": [table], "responses": done("204") },
    })
}

fn definition(table: &proto::Collection, catalog: &Catalog) -> Value {
    let schema = table.schema.as_ref().filter(|schema| !schema.failed);
    let schema: Value =
        schema.and_then(|schema| serde_json::from_slice(&schema.json).ok()).unwrap_or_default();
    let types = TableSchema::of(table);
    let id = types.id_name();
    let mut columns = Map::new();
    columns.insert(id.to_owned(), column(&json!({ "type": "string" }), types.has_integer_id("id")));
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        if name != id {
            columns.insert(name.clone(), column(property, types.has_integer_id(name)));
        }
    }
    let mut notes = vec![(id.to_owned(), "This is a Primary Key.<pk/>".to_owned())];
    for index in &table.indexes {
        let (Some(field), Some(reference)) = (index.fields.first(), &index.reference) else {
            continue;
        };
        // What lies within a column is none by itself.
        if field.path.contains('.') {
            continue;
        }
        let name = if field.path == "id" { id } else { &field.path };
        let target = &reference.collection;
        let key = catalog.get(target).map(|found| found.id_name.as_str());
        let key = key.filter(|name| !name.is_empty()).unwrap_or("id");
        let note = format!(
            "This is a Foreign Key to `{target}.{key}`.<fk table='{target}' column='{key}'/>"
        );
        notes.push((name.to_owned(), note));
    }
    for (name, note) in notes {
        // A reference that no schema names is a column all the same.
        let is_integer = types.has_integer_id(&name);
        let known = columns.entry(name).or_insert_with(|| column(&Value::Null, is_integer));
        let before = known["description"].as_str().unwrap_or("Note:").to_owned();
        known["description"] = format!("{before}\n{note}").into();
    }
    let mut required = vec![Value::from(id)];
    let others = schema["required"].as_array().into_iter().flatten();
    required.extend(others.filter(|name| *name != id).cloned());
    json!({ "type": "object", "required": required, "properties": columns })
}

/// A column in the words of PostgreSQL. Without one type it is JSON.
fn column(property: &Value, is_integer_id: bool) -> Value {
    let named: Vec<&str> = match &property["type"] {
        Value::String(name) => vec![name.as_str()],
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    };
    let named: Vec<&str> = named.into_iter().filter(|name| *name != "null").collect();
    match &named[..] {
        _ if is_integer_id => json!({ "type": "integer", "format": "bigint" }),
        ["string"] if property["format"] == "date-time" => {
            json!({ "type": "string", "format": "timestamp with time zone" })
        }
        ["string"] => json!({ "type": "string", "format": "text" }),
        ["integer"] => json!({ "type": "integer", "format": "bigint" }),
        ["number"] => json!({ "type": "number", "format": "double precision" }),
        ["boolean"] => json!({ "type": "boolean", "format": "boolean" }),
        ["array"] => json!({ "type": "array", "format": "jsonb", "items": {} }),
        _ => json!({ "format": "jsonb" }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_have_the_types_of_postgresql() {
        for (property, expected) in [
            (json!({ "type": ["integer", "null"] }), "bigint"),
            (json!({ "type": "string" }), "text"),
            (json!({ "type": "string", "format": "date-time" }), "timestamp with time zone"),
            (json!({ "type": ["string", "number"] }), "jsonb"),
            (json!({}), "jsonb"),
        ] {
            assert_eq!(column(&property, false)["format"], expected, "{property}");
        }
        assert_eq!(column(&json!({ "type": "string" }), true)["type"], "integer");
    }
}
