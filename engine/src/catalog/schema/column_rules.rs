//! Determines whether a JSON Schema only restates the column types of a SQL table.
//!
//! The schema that DDL *derives* for a table does, so typed rows are not validated against it. They
//! are if an operator has added rules, or while a change of a column's type is pending.

use std::collections::BTreeSet;

use aerodb_sql::{SqlType, StructuredType};
use serde_json::Value;

use crate::base::hash_maps::HashMap;
use crate::catalog::sql::MappedTable;
use crate::catalog::sql::tables::ID_FIELD;
use crate::document::sql_values::StoredForm;

/// What a derived schema allows in a field, besides null.
enum ValueRule {
    Any,
    Boolean,
    Integer,
    Number,
    Text,
    /// A string with at most this many characters.
    ShortText(usize),
    Uuid,
    Date,
    DateTime,
    Label(BTreeSet<String>),
    Array(Box<ValueRule>),
}

impl ValueRule {
    /// Returns `None` unless `schema` has one of the derived forms.
    fn parse(schema: &Value) -> Option<Self> {
        let keywords = schema.as_object()?;
        if keywords.is_empty() {
            return Some(Self::Any);
        }
        let types = keywords.get("type")?.as_array()?;
        // A derived schema allows null, and has at most one keyword besides `type`.
        if keywords.len() > 2 || !types.contains(&Value::from("null")) {
            return None;
        }
        let mut others = keywords.iter().map(|(name, value)| (name.as_str(), value));
        Some(match (types.first()?.as_str()?, others.find(|(name, _)| *name != "type")) {
            ("boolean", None) => Self::Boolean,
            ("integer", None) => Self::Integer,
            ("number", None) => Self::Number,
            ("string", None) => Self::Text,
            ("string", Some(("maxLength", length))) => Self::ShortText(length.as_u64()? as usize),
            ("string", Some(("format", format))) => match format.as_str()? {
                "uuid" => Self::Uuid,
                "date" => Self::Date,
                "date-time" => Self::DateTime,
                _ => return None,
            },
            ("string", Some(("enum", Value::Array(labels)))) if labels.contains(&Value::Null) => {
                Self::Label(labels.iter().filter_map(Value::as_str).map(str::to_owned).collect())
            }
            ("array", Some(("items", items))) => Self::Array(Box::new(Self::parse(items)?)),
            _ => return None,
        })
    }

    /// Whether all values that fit a column of `column_type` are valid as plain JSON.
    fn is_implied_by(&self, column_type: &SqlType) -> bool {
        use SqlType::*;
        match (self, column_type) {
            (Self::Any, _)
            | (Self::Boolean, Bool)
            | (Self::Integer | Self::Number, Int2 | Int4 | Int8)
            | (Self::Number, Numeric(_) | Float4 | Float8)
            | (Self::Uuid, Uuid)
            | (Self::Date, Date)
            | (Self::DateTime, TimestampTz | RoundedTimestamp { has_zone: true, .. })
            | (Self::Text, Text | Varchar(_) | Citext | Bytea | Uuid | Enum(_))
            | (Self::Text, Time | Timestamp | RoundedTimestamp { .. } | Interval)
            | (Self::Text, RoundedTime { .. } | Vector(_) | Structured(_)) => true,
            (
                Self::ShortText(chars_max),
                Varchar(length) | Structured(StructuredType::Char(Some(length))),
            ) => *length as usize <= *chars_max,
            (Self::Label(labels), Enum(enum_type)) => {
                enum_type.labels.iter().all(|label| labels.contains(label))
            }
            (Self::Array(rule), Array(element)) => rule.is_implied_by(element),
            _ => false,
        }
    }
}

/// A derived schema, by field.
pub(super) struct ColumnRules(HashMap<String, ValueRule>);

impl ColumnRules {
    /// Returns `None` if the schema has any keyword that DDL does not derive.
    pub(super) fn parse(json: &[u8]) -> Option<Self> {
        let schema: Value = serde_json::from_slice(json).ok()?;
        // A derived schema has exactly the keywords `type` and `properties`.
        if schema.as_object()?.len() != 2 || schema["type"] != "object" {
            return None;
        }
        let properties = schema["properties"].as_object()?.iter();
        let rules = properties.map(|(name, it)| Some((name.clone(), ValueRule::parse(it)?)));
        rules.collect::<Option<_>>().map(Self)
    }

    /// Whether the column types of `table` imply every rule. Integer IDs are stored as strings, but
    /// those in the fields that `numbers` lists are validated as numbers.
    pub(super) fn are_implied_by(&self, table: &MappedTable, numbers: &[String]) -> bool {
        // A rule for a field that is no column could apply to a value kept from an older row.
        self.0.iter().all(|(field, rule)| {
            let Some(at) = table.find_stored_column(field.as_bytes(), 0) else { return false };
            let column_type = &table.table.definition.columns[at].column_type;
            let is_integer = ValueRule::Integer.is_implied_by(column_type);
            match (table.columns[at].form, rule) {
                _ if field == ID_FIELD => true,
                (StoredForm::Plain, _)
                | (
                    StoredForm::TextId,
                    ValueRule::Uuid | ValueRule::ShortText(_) | ValueRule::Label(_),
                ) => rule.is_implied_by(column_type),
                (StoredForm::TextId, ValueRule::Text) => !column_type.is_json(),
                (StoredForm::IntegerId, ValueRule::Integer) => {
                    is_integer && numbers.contains(field)
                }
                (StoredForm::IntegerId, ValueRule::Text) => is_integer && !numbers.contains(field),
                _ => false,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use aerodb_sql::SqlValue;
    use serde_json::json;

    use super::*;
    use crate::base::work::{WORK_UNITS_MAX, WorkMeter};
    use crate::catalog::schema::Schema;
    use crate::document::sql_values::write_value;

    #[test]
    fn the_validator_accepts_the_values_of_every_implying_type() {
        let values = [
            ("true", SqlType::Bool),
            ("7", SqlType::Int8),
            ("1.50", SqlType::Numeric(None)),
            ("1e300", SqlType::Float8),
            ("NaN", SqlType::Float8),
            ("NaN", SqlType::Float4),
            ("Infinity", SqlType::Float8),
            ("-Infinity", SqlType::Numeric(None)),
            ("{-Infinity,Infinity}", SqlType::Float4.to_array()),
            ("äö", SqlType::Text),
            ("abc", SqlType::Text),
            ("äö", SqlType::Varchar(2)),
            ("abc", SqlType::Varchar(3)),
            ("a", SqlType::Structured(StructuredType::Char(Some(2)))),
            ("a", SqlType::Structured(StructuredType::Char(Some(3)))),
            ("\\x00", SqlType::Bytea),
            ("ffffffff-ffff-ffff-ffff-ffffffffffff", SqlType::Uuid),
            ("0001-01-01", SqlType::Date),
            ("9999-12-31 23:59:59.5+00", SqlType::TimestampTz),
            ("infinity", SqlType::TimestampTz),
            ("1 day", SqlType::Interval),
            ("{1,NULL}", SqlType::Float8.to_array()),
            ("{1,NaN}", SqlType::Float8.to_array()),
            ("{{1},{NaN}}", SqlType::Float8.to_array()),
        ];
        for property in [
            json!({ "type": ["boolean", "null"] }),
            json!({ "type": ["integer", "null"] }),
            json!({ "type": ["number", "null"] }),
            json!({ "type": ["string", "null"] }),
            json!({ "type": ["string", "null"], "maxLength": 2 }),
            json!({ "type": ["string", "null"], "format": "uuid" }),
            json!({ "type": ["string", "null"], "format": "date" }),
            json!({ "type": ["string", "null"], "format": "date-time" }),
            json!({ "type": ["array", "null"], "items": { "type": ["number", "null", "array"] } }),
        ] {
            let json = json!({ "type": "object", "properties": { "a": property } }).to_string();
            let rules = ColumnRules::parse(json.as_bytes()).unwrap();
            let definition = aerodb_proto::Schema { json: json.into(), ..Default::default() };
            let schema = Schema { is_sql_table: true, ..Schema::new(definition) };
            let mut admitted_count = 0;
            for (text, column) in &values {
                let value = SqlValue::parse(text, column).unwrap();
                if rules.0["a"].is_implied_by(column) {
                    let stored = write_value(&value, column, StoredForm::Plain).unwrap();
                    let fields = format!("{{\"a\":{stored}}}");
                    let meter = WorkMeter::with_limit(WORK_UNITS_MAX);
                    assert!(schema.is_satisfied_by(fields.as_bytes(), &meter), "{fields}");
                    admitted_count += 1;
                }
            }
            assert!(admitted_count > 0, "{property}");
        }
    }

    #[test]
    fn other_schemas_need_the_validator() {
        for schema in [
            json!({ "type": "object", "properties": {}, "required": ["a"] }),
            json!({ "type": "object", "properties": { "a": { "type": ["string"] } } }),
            json!({ "type": "object", "properties": { "a": { "minimum": 1 } } }),
            json!({ "type": "object", "properties": { "a": false } }),
        ] {
            assert!(ColumnRules::parse(schema.to_string().as_bytes()).is_none(), "{schema}");
        }
    }
}
