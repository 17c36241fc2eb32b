//! The fields that a table's columns become, and what their values are.

use aerodb_sql::{RowType, SqlType, SqlValue};
use serde_json::{Value, json};

use super::references::{ReferencePlan, references};
use crate::model::columns::{CollectionColumn, ColumnKind};
use crate::model::names::{base_type, fields};
use crate::model::source_schema::{DatabaseSchema, IntegerForm, TableColumn, TableSchema};

/// Stands for any composite type, or an array of one. Only the interpreter can compare its values.
pub(crate) const COMPOSITE_TYPE: &str = "record";

impl ColumnKind {
    /// The `count` fields of a row literal such as `(1,"a b",)`, or `None` if it is malformed.
    pub fn split_row(literal: &str, count: usize) -> Option<Vec<Option<String>>> {
        let row_type = RowType::new(vec![(String::new(), SqlType::Text); count]).ok()?;
        let Ok(SqlValue::Row(_, fields)) = SqlValue::parse(literal, &SqlType::Row(row_type)) else {
            return None;
        };
        Some(fields.iter().map(|it| (!it.is_null()).then(|| it.to_string())).collect())
    }
}

/// The columns in the table's order, as many as the table has.
pub fn collection_columns(table: &TableSchema, schema: &DatabaseSchema) -> Vec<CollectionColumn> {
    columns_with(table, schema, &references(schema).0)
}

/// The columns of a table, where all references are known.
pub(super) fn columns_with(
    table: &TableSchema,
    schema: &DatabaseSchema,
    references: &[ReferencePlan<'_>],
) -> Vec<CollectionColumn> {
    let is_own = |it: &TableSchema| it.schema == table.schema && it.name == table.name;
    let own: Vec<_> = references.iter().filter(|reference| is_own(reference.table)).collect();
    let fields = fields(table).into_iter();
    let column = |(column, name): (&TableColumn, String)| {
        let reference = own.iter().find(|reference| reference.column == column.name);
        let kind = match (reference, kind_of(&column.sql_type, schema)) {
            _ if name == "id" => id_kind(kind_of(&column.sql_type, schema)),
            _ if column.stored_form == Some(IntegerForm::Id) => ColumnKind::IntegerId,
            (Some(reference), _) if reference.integer_ids => ColumnKind::IntegerId,
            (Some(_), _) => ColumnKind::Text,
            (None, kind) => kind,
        };
        CollectionColumn { name, kind }
    };
    fields.map(column).collect()
}

/// Ids are texts.
fn id_kind(kind: ColumnKind) -> ColumnKind {
    if kind == ColumnKind::Integer { ColumnKind::IntegerId } else { ColumnKind::Text }
}

/// What the values of a type are.
pub(crate) fn kind_of(sql_type: &str, schema: &DatabaseSchema) -> ColumnKind {
    let base = base_type(sql_type, schema);
    if let Some(element) = base.strip_suffix("[]") {
        // PostgreSQL does not tell `integer[]` from `integer[][]`.
        let element = element.trim_end_matches("[]");
        let name = base_type(element, schema).split('(').next().unwrap_or_default();
        let element = match name.rsplit('.').next().unwrap_or_default() {
            "box" if matches!(name, "box" | "pg_catalog.box") => ColumnKind::DelimitedText(b';'),
            // The types of PostGIS, in whichever schema it is installed.
            "geometry" | "geography" if labels(element, schema).is_none() => {
                ColumnKind::DelimitedText(b':')
            }
            _ => kind_of(element, schema),
        };
        return ColumnKind::Array(Box::new(element));
    }
    match base.split('(').next().unwrap_or_default() {
        "integer" | "bigint" | "smallint" => ColumnKind::Integer,

        "numeric" | "real" | "double precision" => ColumnKind::Number,
        "boolean" => ColumnKind::Boolean,
        "json" | "jsonb" | COMPOSITE_TYPE => ColumnKind::Json,
        "timestamp with time zone" => ColumnKind::DateTime,
        "timestamp without time zone" => ColumnKind::LocalDateTime,
        "date" => ColumnKind::Date,
        "bytea" => ColumnKind::Bytes,
        _ => schema.composite_types.get(base).cloned().unwrap_or(ColumnKind::Text),
    }
}

/// The labels of an enum.
pub(super) fn labels<'s>(sql_type: &str, schema: &'s DatabaseSchema) -> Option<&'s [String]> {
    let base = base_type(sql_type, schema);
    schema.enums.iter().find(|(name, _)| name == base).map(|(_, labels)| &labels[..])
}

/// The JSON Schema of the values of a type.
pub(super) fn json_schema(
    sql_type: &str,
    kind: &ColumnKind,
    nullable: bool,
    schema: &DatabaseSchema,
) -> Value {
    let base = base_type(sql_type, schema);
    let (name, length) = base.split_once('(').unwrap_or((base, ""));
    let length = length.trim_end_matches(')').parse::<u64>().ok();
    let of = |name: &str| if nullable { json!([name, "null"]) } else { json!(name) };
    match kind {
        ColumnKind::Json | ColumnKind::Row(_) => json!({}),
        ColumnKind::Integer => json!({ "type": of("integer") }),
        ColumnKind::Number => json!({ "type": of("number") }),
        ColumnKind::Boolean => json!({ "type": of("boolean") }),
        ColumnKind::DateTime => json!({ "type": of("string"), "format": "date-time" }),
        ColumnKind::Date => json!({ "type": of("string"), "format": "date" }),
        ColumnKind::LocalDateTime
        | ColumnKind::Bytes
        | ColumnKind::IntegerId
        | ColumnKind::DelimitedText(_) => {
            json!({ "type": of("string") })
        }
        ColumnKind::Array(element) => {
            let mut items = json_schema(base.trim_end_matches("[]"), element, true, schema);
            // Any array can have more dimensions. `enum` would refuse the inner arrays anyway.
            if items.get("enum").is_none()
                && let Some(Value::Array(types)) = items.get_mut("type")
            {
                types.push("array".into());
            }
            json!({ "type": of("array"), "items": items })
        }
        ColumnKind::Text => {
            let mut text = json!({ "type": of("string") });
            if let Some(labels) = labels(sql_type, schema) {
                let null = nullable.then_some(Value::Null);
                text["enum"] = labels.iter().map(|label| json!(label)).chain(null).collect();
            } else if name == "uuid" {
                text["format"] = json!("uuid");
            } else if let (Some(length), "character varying" | "character") = (length, name) {
                text["maxLength"] = json!(length);
            }
            text
        }
    }
}
