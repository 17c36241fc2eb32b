//! `GET /rest/v1/`: the collections as tables in OpenAPI 2.0. Tools that work with Supabase read
//! there which tables and columns an app has.

use aerodb_engine::Catalog;
use aerodb_engine::sql::list_key_columns;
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
    let mut primary_key = vec![id.to_owned()];
    let mut required = vec![Value::from(id)];
    let others = schema["required"].as_array().into_iter().flatten();
    required.extend(others.filter(|name| *name != id).cloned());
    if let Some(sql) = table.sql_table.as_ref().filter(|sql| sql.defines_table()) {
        let describe = |it: &proto::SqlColumn| (it.name.clone(), describe_sql_type(&it.sql_type));
        columns = sql.columns.iter().map(describe).collect();
        primary_key = list_key_columns(sql);
        let is_required = |it: &&proto::SqlColumn| it.not_null || primary_key.contains(&it.name);
        required =
            sql.columns.iter().filter(is_required).map(|it| it.name.as_str().into()).collect();
    }
    let key_note = |name| (name, "This is a Primary Key.<pk/>".to_owned());
    let mut notes: Vec<(String, String)> = primary_key.into_iter().map(key_note).collect();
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
    json!({ "type": "object", "required": required, "properties": columns })
}

/// A column with a declared SQL type, which is its `format` without modifiers.
fn describe_sql_type(declared: &str) -> Value {
    if let Some(element) = declared.strip_suffix("[]") {
        let items = describe_sql_type(element);
        let format = format!("{}[]", items["format"].as_str().unwrap_or(element));
        return json!({ "type": "array", "format": format, "items": items });
    }
    let (name, modified) = declared.split_once('(').unwrap_or((declared, ""));
    let name = format!("{name}{}", modified.split_once(')').map_or("", |(_, rest)| rest));
    let (json_type, format) = match name.to_ascii_lowercase().as_str() {
        "json" | "jsonb" => return json!({ "format": name }),
        "vector" => return json!({ "type": "array", "format": "vector", "items": {} }),
        "bool" | "boolean" => ("boolean", "boolean"),
        "int2" | "smallint" => ("integer", "smallint"),
        "int" | "int4" | "integer" => ("integer", "integer"),
        "int8" | "bigint" => ("integer", "bigint"),
        "decimal" | "numeric" => ("number", "numeric"),
        "float4" | "real" => ("number", "real"),
        "float" | "float8" | "double precision" => ("number", "double precision"),
        "varchar" => ("string", "character varying"),
        "time" => ("string", "time without time zone"),
        "timestamp" => ("string", "timestamp without time zone"),
        "timestamptz" => ("string", "timestamp with time zone"),
        _ => ("string", name.as_str()),
    };
    json!({ "type": json_type, "format": format })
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
    fn sql_columns_keep_their_declared_types() {
        for (declared, json_type, format) in [
            ("numeric(10,2)", "number", "numeric"),
            ("int4", "integer", "integer"),
            ("uuid", "string", "uuid"),
            ("varchar(5)[]", "array", "character varying[]"),
            ("timestamp(3) with time zone", "string", "timestamp with time zone"),
            ("public.mood", "string", "public.mood"),
        ] {
            let described = describe_sql_type(declared);
            assert_eq!(
                (&described["type"], &described["format"]),
                (&json!(json_type), &json!(format))
            );
        }
    }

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
