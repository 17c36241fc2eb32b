//! A fast path for JSON Schema validation, which checks the typed values of a SQL row instead of
//! its JSON.
//!
//! The schema that DDL *derives* for a table only restates the column types, so a typed row nearly
//! always satisfies it. The full validator runs only if the schema is stricter or this check is
//! inconclusive, and it also describes any violation.

use std::collections::BTreeSet;

use aerodb_sql::SqlValue;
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
    /// An array that can have further dimensions, whose elements are not checked.
    NestedArray(Box<ValueRule>),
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
            ("array", Some(("items", items))) => match Self::parse(items)? {
                rule @ (Self::Label(_) | Self::Array(_) | Self::NestedArray(_)) => {
                    Self::Array(Box::new(rule))
                }
                // The third type, after the element's own and null, allows further dimensions.
                rule if items["type"][2] == "array" => Self::NestedArray(Box::new(rule)),
                rule => Self::Array(Box::new(rule)),
            },
            _ => return None,
        })
    }

    /// Whether `value` is certain to be valid when it is stored as plain JSON. Infinite floats need
    /// no check, because they cannot be stored.
    fn admits(&self, value: &SqlValue) -> bool {
        match (self, value) {
            (Self::Any, _)
            | (_, SqlValue::Null)
            | (Self::Boolean, SqlValue::Bool(_))
            | (Self::Integer | Self::Number, SqlValue::Int(_))
            | (Self::Number, SqlValue::Numeric(_) | SqlValue::Float(_) | SqlValue::Real(_))
            | (Self::Uuid | Self::Text, SqlValue::Uuid(_))
            | (Self::Date, SqlValue::Date(_))
            | (Self::DateTime, SqlValue::TimestampTz(_))
            | (Self::Text, SqlValue::Text(_) | SqlValue::Citext(_) | SqlValue::Bytes(_))
            | (Self::Text, SqlValue::Time(_) | SqlValue::Timestamp(_) | SqlValue::Interval(_))
            | (Self::Text, SqlValue::Vector(_) | SqlValue::Structured(_)) => true,
            (Self::ShortText(chars_max), SqlValue::Text(text)) => {
                text.len() <= *chars_max || text.chars().count() <= *chars_max
            }
            (Self::ShortText(chars_max), SqlValue::Structured(value)) => {
                value.as_str().chars().count() <= *chars_max
            }
            (Self::Label(labels), SqlValue::Enum(enum_type, at)) => {
                labels.contains(&enum_type.labels[*at])
            }
            (Self::Array(rule), SqlValue::Array(items)) => items.iter().all(|it| rule.admits(it)),
            (Self::NestedArray(rule), SqlValue::Array(items)) => {
                items.iter().all(|it| matches!(it, SqlValue::Array(_)) || rule.admits(it))
            }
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

    /// Whether the document that stores `values` is certain to be valid. Integer IDs are stored as
    /// strings, but those in the fields that `numbers` lists are validated as numbers.
    pub(super) fn admits(
        &self,
        table: &MappedTable,
        values: &[SqlValue],
        numbers: &[String],
    ) -> bool {
        let columns = table.columns.iter().zip(values);
        let admitted = columns.filter(|(storage, value)| {
            let Some(rule) = self.0.get(&storage.field) else { return false };
            match (storage.form, rule, value) {
                _ if storage.field == ID_FIELD => true,
                (StoredForm::Plain, ..)
                | (_, _, SqlValue::Null)
                | (StoredForm::TextId, _, SqlValue::Text(_) | SqlValue::Uuid(_))
                | (StoredForm::TextId, ValueRule::ShortText(_) | ValueRule::Label(_), _) => {
                    rule.admits(value)
                }
                (StoredForm::TextId, ValueRule::Text, _) => !matches!(value, SqlValue::Json(_)),
                (StoredForm::IntegerId, ValueRule::Integer, SqlValue::Int(_)) => {
                    numbers.contains(&storage.field)
                }
                (StoredForm::IntegerId, ValueRule::Text, SqlValue::Int(_)) => {
                    !numbers.contains(&storage.field)
                }
                _ => false,
            }
        });
        // Every rule must have matched a column. A rule for any other field could apply to a value
        // that is kept from the old row, and which `values` does not include.
        admitted.count() == self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use aerodb_sql::SqlType;
    use serde_json::json;

    use super::*;
    use crate::base::work::{WORK_STEPS_MAX, WorkMeter};
    use crate::catalog::schema::Schema;
    use crate::document::sql_values::write_value;

    #[test]
    fn the_validator_accepts_every_admitted_value() {
        let values = [
            ("true", SqlType::Bool),
            ("7", SqlType::Int8),
            ("1.50", SqlType::Numeric(None)),
            ("1e300", SqlType::Float8),
            ("NaN", SqlType::Float8),
            ("NaN", SqlType::Float4),
            ("äö", SqlType::Text),
            ("abc", SqlType::Text),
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
                if rules.0["a"].admits(&value) {
                    let stored = write_value(&value, column, StoredForm::Plain).unwrap();
                    let fields = format!("{{\"a\":{stored}}}");
                    let meter = WorkMeter::with_limit(WORK_STEPS_MAX);
                    assert!(schema.is_satisfied_by(fields.as_bytes(), &meter), "{fields}");
                    admitted_count += 1;
                }
            }
            assert!(admitted_count > 0, "{property}");
        }
    }

    #[test]
    fn nan_and_nested_arrays_need_no_validator() {
        let items = json!({ "type": ["number", "null", "array"] });
        let rule = ValueRule::parse(&json!({ "type": ["array", "null"], "items": items })).unwrap();
        for literal in ["{NaN}", "{{1},{2}}"] {
            assert!(rule.admits(&SqlValue::parse(literal, &SqlType::Float8.to_array()).unwrap()));
        }
        assert!(
            write_value(&SqlValue::Float(f64::INFINITY), &SqlType::Float8, StoredForm::Plain)
                .is_err()
        );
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
