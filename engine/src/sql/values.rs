//! Conversion between the value of one column and the JSON that stores it. The stored forms are
//! those that `aerodb move` writes.

use aerodb_sql::{
    ConversionCharge, ExactDecimal, JsonValue, SqlError, SqlResult, SqlType, SqlValue,
};

use crate::json::Value;

/// The digits of an integer ID.
const ID_DIGITS: usize = 16;
/// The largest integer that fits in them.
pub(super) const INTEGER_ID_MAX: i64 = 9_999_999_999_999_999;
/// The size for accounting of any converted JSON value, and the additional size of an integer.
const JSON_VALUE_BYTES: usize = 16;
const JSON_INTEGER_BYTES: usize = 32;

/// How a column's values are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoredForm {
    /// As the JSON of its type.
    Plain,
    /// As a document ID: the value's text.
    TextId,
    /// As an integer ID: a string of 16 digits.
    IntegerId,
    /// Not at all: a view computes them.
    Computed,
}

/// A stored value as the interpreter's JSON.
pub(super) fn to_sql_json(value: &Value) -> JsonValue {
    // A 64-bit number has far fewer digits than a decimal can have.
    let number =
        |text: String| ExactDecimal::parse(&text).map_or(JsonValue::Null, JsonValue::Number);
    match value {
        Value::Null => JsonValue::Null,
        Value::Bool(value) => JsonValue::Bool(*value),
        Value::Int(int) => JsonValue::Number((*int).into()),
        Value::UInt(int) => number(int.to_string()),
        Value::Float(float) => number(format!("{float:?}")),
        Value::String(text) => JsonValue::String(text.as_str().into()),
        Value::Array(items) => JsonValue::array(items.iter().map(to_sql_json).collect()),
        Value::Object(members) => JsonValue::object(
            members
                .iter()
                .map(|(name, value)| (name.as_str().into(), to_sql_json(value)))
                .collect(),
        ),
    }
}

/// [`to_sql_json`], which is charged for first.
pub(super) fn to_sql_json_within(
    value: &Value,
    charge: ConversionCharge<'_>,
) -> SqlResult<JsonValue> {
    fn estimate_bytes(value: &Value) -> usize {
        JSON_VALUE_BYTES
            + match value {
                Value::Null | Value::Bool(_) => 0,
                Value::Int(_) | Value::UInt(_) => JSON_INTEGER_BYTES,
                Value::Float(float) => ExactDecimal::estimate_weight(*float),
                Value::String(text) => text.len(),
                Value::Array(items) => items.iter().map(estimate_bytes).sum(),
                Value::Object(members) => {
                    members.iter().map(|(name, value)| name.len() + estimate_bytes(value)).sum()
                }
            }
    }
    charge(estimate_bytes(value)).map(|()| to_sql_json(value))
}

/// The interpreter's JSON as a document stores it. Fractions are rounded to 64-bit floats.
pub(super) fn from_sql_json(json: &JsonValue) -> SqlResult<Value> {
    Ok(match json {
        JsonValue::Null => Value::Null,
        JsonValue::Bool(value) => Value::Bool(*value),
        JsonValue::String(text) => Value::from(&**text),
        JsonValue::Number(number) => store_number(number)?,
        JsonValue::Array(items) => {
            Value::Array(items.iter().map(from_sql_json).collect::<SqlResult<_>>()?)
        }
        JsonValue::Object(members) => {
            let members =
                members.iter().map(|(name, json)| Ok((name.to_string(), from_sql_json(json)?)));
            Value::Object(members.collect::<SqlResult<_>>()?)
        }
    })
}

fn store_number(number: &ExactDecimal) -> SqlResult<Value> {
    let text = number.to_string();
    // A float would round a large whole number, which a column with a scale prints with zeros.
    let text = match text.split_once('.') {
        Some((whole, zeros)) if whole.len() > 15 && zeros.bytes().all(|it| it == b'0') => whole,
        _ => text.as_str(),
    };
    if let Ok(int) = text.parse() {
        return Ok(Value::Int(int));
    }
    if let Ok(int) = text.parse() {
        return Ok(Value::UInt(int));
    }
    let float = text.parse().ok().filter(|float: &f64| float.is_finite());
    float
        .map(Value::Float)
        .ok_or_else(|| SqlError::new("22003", "a number is too large to be stored in a document"))
}

pub(super) fn format_integer_id(number: i64) -> String {
    format!("{number:0ID_DIGITS$}")
}

/// `value` with its integer IDs as numbers. A schemaless reference can hold an array of them.
fn parse_integer_ids(value: &Value) -> Value {
    match value {
        Value::String(text) if text.len() == ID_DIGITS => {
            text.parse().map_or_else(|_| value.clone(), Value::Int)
        }
        Value::Array(items) => Value::Array(items.iter().map(parse_integer_ids).collect()),
        other => other.clone(),
    }
}

fn format_integer_ids(value: Value) -> SqlResult<Value> {
    Ok(match value {
        Value::Int(number @ 0..=INTEGER_ID_MAX) => Value::String(format_integer_id(number)),
        Value::Int(number) => {
            let message = format!(
                "{number} is out of range for an integer ID, which has 1 to 16 digits and no sign"
            );
            return Err(SqlError::new("22003", message));
        }
        Value::Array(items) => {
            Value::Array(items.into_iter().map(format_integer_ids).collect::<SqlResult<_>>()?)
        }
        other => other,
    })
}

/// Reads a stored value.
pub(super) fn read_value(
    stored: &Value,
    column_type: &SqlType,
    form: StoredForm,
) -> SqlResult<SqlValue> {
    read_value_within(stored, column_type, form, &mut |_| Ok(()))
}

/// Like [`read_value`], within the budget of `charge`.
pub(super) fn read_value_within(
    stored: &Value,
    column_type: &SqlType,
    form: StoredForm,
    charge: ConversionCharge<'_>,
) -> SqlResult<SqlValue> {
    match (stored, column_type) {
        (Value::Null, _) => Ok(SqlValue::Null),
        (_, SqlType::Dynamic) if form == StoredForm::IntegerId => {
            to_sql_json_within(&parse_integer_ids(stored), charge).map(SqlValue::Json)
        }
        (_, SqlType::Json | SqlType::Jsonb | SqlType::Dynamic) => {
            to_sql_json_within(stored, charge).map(SqlValue::Json)
        }
        (Value::String(text), _) => SqlValue::parse_within(text, column_type, charge),
        (Value::Int(int), SqlType::Int8) => Ok(SqlValue::Int(*int)),
        (Value::Int(int), SqlType::Int4) if i32::try_from(*int).is_ok() => Ok(SqlValue::Int(*int)),
        (Value::Bool(value), SqlType::Bool) => Ok(SqlValue::Bool(*value)),
        (Value::Float(float), SqlType::Float8) if *float != 0.0 => Ok(SqlValue::Float(*float)),
        (Value::Array(items), SqlType::Array(element))
            if !items.iter().any(|item| matches!(item, Value::Array(_))) =>
        {
            charge(items.len() * size_of::<SqlValue>())?;
            let items = items.iter().map(|item| read_value_within(item, element, form, charge));
            items.collect::<SqlResult<_>>().map(SqlValue::array)
        }
        _ => SqlValue::from_json_within(&to_sql_json_within(stored, charge)?, column_type, charge),
    }
}

/// Reads a stored value of a declared type, for which the stored form makes no difference.
pub(crate) fn read_plain_value(
    stored: &Value,
    column_type: &SqlType,
    charge: ConversionCharge<'_>,
) -> SqlResult<SqlValue> {
    read_value_within(stored, column_type, StoredForm::Plain, charge)
}

/// The JSON that stores `value`.
pub(super) fn write_value(
    value: &SqlValue,
    column_type: &SqlType,
    form: StoredForm,
) -> SqlResult<Value> {
    match (form, value) {
        (StoredForm::IntegerId, _) => format_integer_ids(write_plain(value, column_type)?),
        (StoredForm::TextId, SqlValue::Null | SqlValue::Json(_)) => write_plain(value, column_type),
        (StoredForm::TextId, _) => Ok(Value::String(value.to_string())),
        (StoredForm::Plain | StoredForm::Computed, _) => write_plain(value, column_type),
    }
}

fn write_plain(value: &SqlValue, column_type: &SqlType) -> SqlResult<Value> {
    Ok(match (value, column_type) {
        (SqlValue::Null, _) => Value::Null,
        (SqlValue::Int(int), _) => Value::Int(*int),
        // These are not stored as integers, and as decimals they can have hundreds of digits.
        (SqlValue::Float(float), _)
            if float.is_finite() && (float.fract() != 0.0 || float.abs() >= 1e20) =>
        {
            Value::Float(*float)
        }
        (SqlValue::Text(text), _) => Value::from(&**text),
        (SqlValue::Vector(_), _) => Value::String(value.to_string()),
        (SqlValue::TimestampTz(_), _) => match value.to_json()? {
            JsonValue::String(text) => Value::String(text.replace("+00:00", "Z")),
            other => from_sql_json(&other)?,
        },
        (SqlValue::Array(items), _) => {
            // The inner arrays of a multidimensional one arrive with the element's type.
            let element =
                if let SqlType::Array(element) = column_type { &**element } else { column_type };
            let items = items.iter().map(|item| write_plain(item, element));
            Value::Array(items.collect::<SqlResult<_>>()?)
        }
        _ => from_sql_json(&value.to_stored(column_type)?)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_numeric_is_stored_exactly_or_refused() {
        let column = SqlType::Numeric(Some((38, 2)));
        let store = |text: &str| {
            write_value(&SqlValue::parse(text, &column).unwrap(), &column, StoredForm::Plain)
        };
        assert!(matches!(store("12345678901234567"), Ok(Value::Int(12_345_678_901_234_567))));
        for text in ["12345678901234567.25", "1234567890123456789012"] {
            assert_eq!(store(text).unwrap_err().code, "22003", "{text}");
        }
    }
}
