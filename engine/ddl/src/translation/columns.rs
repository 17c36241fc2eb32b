//! Maps SQL columns to document fields: the kind of JSON value that stores each type, and its JSON
//! Schema. A `varchar(20)`, for example, is a string with `"maxLength": 20`.

use std::collections::BTreeMap;

use aerodb_sql::{FullName, RowType, SqlType, SqlValue};
use serde_json::{Value, json};

use crate::model::columns::{CollectionColumn, ColumnKind};
use crate::model::{ColumnType, DefinitionModel, ElementType, ModelColumn};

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

/// The field that stores a column.
#[derive(Clone, Debug)]
pub struct ColumnField {
    /// `id` for a primary key of one column.
    pub name: String,
    /// What its values are in JSON.
    pub kind: ColumnKind,
    /// The column's type as PostgreSQL prints it, or the base type of its domain.
    pub type_name: String,
    /// The labels, if that type or its element is an enum.
    pub(super) labels: Option<Vec<String>>,
    /// Whether the column has the collation `C`.
    pub(super) has_c_collation: bool,
}

impl ColumnField {
    pub(super) fn new(model: &DefinitionModel, name: String, column: &ModelColumn) -> Self {
        let base = model.resolve_type(&column.column_type);
        Self {
            name,
            kind: find_kind(model, base, &BTreeMap::new()),
            type_name: describe_type(base),
            labels: base.named().and_then(|key| model.enums().get(key)).cloned(),
            has_c_collation: model.has_c_collation(column),
        }
    }

    /// The name of its type, without a schema and modifiers.
    pub fn name_plain_type(&self) -> &str {
        let name = self.type_name.rsplit('.').next().unwrap_or_default();
        name.split('(').next().unwrap_or_default()
    }

    /// The JSON Schema of its values, including null.
    pub fn describe_values(&self) -> Value {
        describe_values(&self.type_name, &self.kind, self.labels.as_deref())
    }
}

pub(crate) fn describe_type(column_type: &ColumnType) -> String {
    let element = match &column_type.element {
        ElementType::BuiltIn(name) => {
            let plain = name.split('(').next().unwrap_or_default();
            let time_type = super::sql::TIME_TYPES.into_iter().find(|it| it.1 == plain);
            time_type.map_or_else(|| name.clone(), |it| it.0.to_owned())
        }
        ElementType::Named(FullName { schema, name }) => format!("{schema}.{name}"),
    };
    if column_type.is_array { element + "[]" } else { element }
}

/// The JSON kind of each composite type. Types are visited after those that they contain.
pub(crate) fn list_row_kinds(model: &DefinitionModel) -> BTreeMap<&FullName, ColumnKind> {
    let mut rows = BTreeMap::new();
    for (key, fields) in model.order_composite_types() {
        let fields = fields.iter().map(|(name, field_type)| CollectionColumn {
            name: name.clone(),
            kind: find_kind(model, field_type, &rows),
        });
        let kind = ColumnKind::Row(fields.collect());
        rows.insert(key, kind);
    }
    rows
}

/// The JSON kind that stores a type. A composite type that is not in `rows` is opaque JSON.
pub(crate) fn find_kind(
    model: &DefinitionModel,
    column_type: &ColumnType,
    rows: &BTreeMap<&FullName, ColumnKind>,
) -> ColumnKind {
    let base = model.resolve_type(column_type);
    let element = match &base.element {
        ElementType::Named(key) => match rows.get(key) {
            Some(row) => row.clone(),
            None if model.composite_types().contains_key(key) => return ColumnKind::Json,
            None => ColumnKind::Text,
        },
        ElementType::BuiltIn(name) => match name.split('(').next().unwrap_or_default() {
            "integer" | "bigint" | "smallint" => ColumnKind::Integer,
            "numeric" | "real" | "double precision" => ColumnKind::Number,
            "boolean" => ColumnKind::Boolean,
            "json" | "jsonb" => ColumnKind::Json,
            "timestamptz" | "timestamp with time zone" => ColumnKind::DateTime,
            "timestamp" | "timestamp without time zone" => ColumnKind::LocalDateTime,
            "date" => ColumnKind::Date,
            "bytea" => ColumnKind::Bytes,
            // Array literals of these types separate their elements with another character than a
            // comma.
            "box" if base.is_array => ColumnKind::DelimitedText(b';'),
            // The types of PostGIS, in whichever schema it is installed.
            name if base.is_array
                && matches!(name.rsplit('.').next(), Some("geometry" | "geography")) =>
            {
                ColumnKind::DelimitedText(b':')
            }
            _ => ColumnKind::Text,
        },
    };
    if base.is_array { ColumnKind::Array(Box::new(element)) } else { element }
}

/// The JSON Schema for the SQL type named `base`. `labels` are those of an enum.
fn describe_values(base: &str, kind: &ColumnKind, labels: Option<&[String]>) -> Value {
    let (name, length) = base.split_once('(').unwrap_or((base, ""));
    let length = length.trim_end_matches(')').parse::<u64>().ok();
    let nullable = |name: &str| json!([name, "null"]);
    match kind {
        ColumnKind::Json | ColumnKind::Row(_) => json!({}),
        ColumnKind::Integer => json!({ "type": nullable("integer") }),
        ColumnKind::Number => json!({ "type": nullable("number") }),
        ColumnKind::Boolean => json!({ "type": nullable("boolean") }),
        ColumnKind::DateTime => json!({ "type": nullable("string"), "format": "date-time" }),
        ColumnKind::Date => json!({ "type": nullable("string"), "format": "date" }),
        ColumnKind::LocalDateTime
        | ColumnKind::Bytes
        | ColumnKind::IntegerId
        | ColumnKind::DelimitedText(_) => {
            json!({ "type": nullable("string") })
        }
        ColumnKind::Array(element) => {
            let mut items = describe_values(base.trim_end_matches("[]"), element, labels);
            // Any array can have more dimensions. `enum` would refuse the inner arrays anyway.
            if items.get("enum").is_none()
                && let Some(Value::Array(types)) = items.get_mut("type")
            {
                types.push("array".into());
            }
            json!({ "type": nullable("array"), "items": items })
        }
        ColumnKind::Text => {
            let mut text = json!({ "type": nullable("string") });
            if let Some(labels) = labels {
                text["enum"] =
                    labels.iter().map(|label| json!(label)).chain([Value::Null]).collect();
            } else if name == "uuid" {
                text["format"] = json!("uuid");
            } else if let (Some(length), "character varying" | "character") = (length, name) {
                text["maxLength"] = json!(length);
            }
            text
        }
    }
}
