//! Conversion between the value of one column and the JSON that stores it. The stored forms are
//! those that `aerodb move` writes.
//!
//! `read_*` functions convert stored JSON (`Value`) to the interpreter's `SqlValue` or `JsonValue`,
//! and `write_*` functions convert back. A stored number is a 64-bit integer, a float or an
//! arbitrary-precision decimal. `SqlType::Dynamic` is the type of a field without a declared type.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ConversionCharge, ExactDecimal, JsonText, JsonValue, SqlError, SqlResult, SqlType, SqlValue,
};

use crate::document::ids::{format_integer_id, parse_integer_id};
use crate::document::json::{self, ArrayDimension, Value, VerbatimJson};

/// The estimated memory of any converted JSON value, and the additional memory of an integer.
/// Conversions report such estimates to a `charge` callback, which fails if a budget is exceeded.
const JSON_VALUE_BYTES: usize = 16;
const JSON_INTEGER_BYTES: usize = 32;

/// JSON has only finite numbers, so the others are stored as strings. Strings sort after numbers,
/// which is the order of SQL for `Infinity` and `NaN`. `order/numbers.rs` handles `-Infinity`.
pub(crate) const STORED_NAN: &str = "NaN";
pub(crate) const STORED_INFINITY: &str = "Infinity";
pub(crate) const STORED_NEGATIVE_INFINITY: &str = "-Infinity";

/// How a column's values are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredForm {
    /// As an ordinary JSON value.
    Plain,
    /// As a document ID, which is the value formatted as a string.
    TextId,
    /// As a document ID that encodes an integer in a string.
    IntegerId,
    /// Not stored: a view computes the values.
    Computed,
}

/// How precisely a SQL decimal is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NumberPrecision {
    /// Rounded to a float, unless it is a 64-bit integer.
    Rounded,
    /// The exact value, but trailing zeros can be lost: `1.50` becomes `1.5`.
    Exact,
    /// The exact value. `jsonb`, and `numeric` without a declared scale, also keep trailing zeros.
    Scaled,
}

/// What a column preserves of its values.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ColumnFidelity {
    /// Whether numbers that exceed 64 bits are stored exactly instead of rounded.
    pub(crate) is_exact: bool,
    /// Whether JSON `null`, the text of `json` and array shapes are stored as [`VerbatimJson`].
    pub(crate) is_verbatim: bool,
}

/// Whether a value of this type can differ from the ordinary JSON that it is parsed as.
pub(crate) fn has_verbatim_form(column_type: &SqlType) -> bool {
    matches!(column_type, SqlType::Json | SqlType::Array(_) | SqlType::Row(_))
}

/// A stored value as the interpreter's JSON.
pub(crate) fn to_sql_json(value: &Value) -> JsonValue {
    match value {
        Value::Null => JsonValue::Null,
        Value::Verbatim(verbatim) => {
            let plain = json::parse(verbatim.as_str().as_bytes(), &json::EXACT);
            plain.as_ref().map_or(JsonValue::Null, to_sql_json)
        }
        Value::Bool(value) => JsonValue::Bool(*value),
        // Every stored number is within the range of `numeric`.
        Value::Int(_) | Value::UInt(_) | Value::Float(_) | Value::Decimal(_) => {
            value.to_decimal().map_or(JsonValue::Null, JsonValue::Number)
        }
        Value::String(text) => JsonValue::String(text.as_str().into()),
        Value::Array(items) => JsonValue::array(items.iter().map(to_sql_json).collect()),
        Value::Object(members) => {
            let members = members.iter().map(|(name, it)| (name.as_str().into(), to_sql_json(it)));
            JsonValue::object(members.collect())
        }
    }
}

/// Like [`to_sql_json`], but first charges the estimated size of the result.
pub(crate) fn to_sql_json_within(
    value: &Value,
    charge: ConversionCharge<'_>,
) -> SqlResult<JsonValue> {
    charge(estimate_bytes(value)).map(|()| to_sql_json(value))
}

fn estimate_bytes(value: &Value) -> usize {
    JSON_VALUE_BYTES
        + match value {
            Value::Null | Value::Bool(_) => 0,
            Value::Int(_) | Value::UInt(_) => JSON_INTEGER_BYTES,
            Value::Float(float) => ExactDecimal::estimate_weight(*float),
            Value::Decimal(decimal) => ExactDecimal::weigh_digits(decimal.digits().len()),
            Value::String(text) => text.len(),
            Value::Verbatim(verbatim) => verbatim.as_str().len() * JSON_VALUE_BYTES,
            Value::Array(items) => items.iter().map(estimate_bytes).sum(),
            Value::Object(members) => {
                members.iter().map(|(name, value)| name.len() + estimate_bytes(value)).sum()
            }
        }
}

/// The interpreter's JSON as a schemaless document stores it. Numbers are rounded to 64 bits.
pub(crate) fn from_sql_json(json: &JsonValue) -> SqlResult<Value> {
    write_json(json, NumberPrecision::Rounded)
}

fn write_json(json: &JsonValue, precision: NumberPrecision) -> SqlResult<Value> {
    let write = |json: &JsonValue| write_json(json, precision);
    Ok(match json {
        JsonValue::Null => Value::Null,
        JsonValue::Bool(value) => Value::Bool(*value),
        JsonValue::String(text) => Value::from(&**text),
        JsonValue::Number(number) if precision == NumberPrecision::Scaled && number.scale() > 0 => {
            write_digits(number)?
        }
        JsonValue::Number(number) => match write_number(number)? {
            Value::Decimal(decimal) if precision == NumberPrecision::Rounded => {
                Value::Float(decimal.to_float())
            }
            stored => stored,
        },
        JsonValue::Array(items) => Value::Array(items.iter().map(write).collect::<SqlResult<_>>()?),
        JsonValue::Object(_) => {
            let members = json.members().iter();
            let members = members.map(|(name, json)| Ok((name.to_string(), write(json)?)));
            Value::Object(members.collect::<SqlResult<_>>()?)
        }
    })
}

/// Converts `json` with its keys in their order, but without its spacing and duplicate keys.
fn write_json_text(text: &JsonText, precision: NumberPrecision) -> SqlResult<Value> {
    let mut value = json::parse(text.to_compact()?.as_bytes(), &json::EXACT).map_err(|error| {
        let message = format!("the JSON cannot be stored in a document: {}", error.message);
        SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message).restricted()
    })?;
    if precision == NumberPrecision::Rounded {
        round_numbers(&mut value);
    }
    Ok(value)
}

fn round_numbers(value: &mut Value) {
    match value {
        Value::Decimal(decimal) => *value = Value::Float(decimal.to_float()),
        Value::Array(items) => items.iter_mut().for_each(round_numbers),
        Value::Object(members) => members.iter_mut().for_each(|(_, it)| round_numbers(it)),
        _ => {}
    }
}

/// Replaces the parts of `stored` that would not be read back as those of `value`.
fn preserve_json(value: &SqlValue, value_type: &SqlType, stored: &mut Value) -> SqlResult<()> {
    match (value, stored) {
        (SqlValue::Json(JsonValue::Null), stored) => {
            *stored = Value::Verbatim(VerbatimJson::null())
        }
        (SqlValue::JsonText(text), stored)
            if stored.is_null() || stored.to_bytes() != text.as_str().as_bytes() =>
        {
            *stored = Value::Verbatim(VerbatimJson::encode(text)?);
        }
        (SqlValue::Array(values), stored) => {
            let Value::Array(items) = &mut *stored else { return Ok(()) };
            let element =
                if let SqlType::Array(element) = value_type { &**element } else { value_type };
            for (value, item) in values.iter().zip(items.iter_mut()) {
                preserve_json(value, element, item)?;
            }
            let starts_at_zero = value.has_explicit_bounds();
            // Only a subarray arrives with the type of the elements.
            if starts_at_zero || value_type.is_json() {
                let dimension = ArrayDimension { starts_at_zero, items: std::mem::take(items) };
                *stored = Value::Verbatim(VerbatimJson::encode_dimension(dimension));
            }
        }
        (SqlValue::Row(row_type, values), Value::Object(members)) => {
            let fields = values.iter().zip(row_type.fields());
            for ((value, (_, field_type)), (_, member)) in fields.zip(members) {
                preserve_json(value, field_type, member)?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Converts a decimal with all its digits, including trailing zeros.
fn write_digits(number: &ExactDecimal) -> SqlResult<Value> {
    Value::from_decimal(number).ok_or_else(|| {
        SqlError::new(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            "a number is too large to be stored in a document",
        )
        .restricted()
    })
}

/// Whether `number` has at most `digits_max` digits, and few enough to round-trip through a float.
pub(crate) fn is_short_decimal(number: &ExactDecimal, digits_max: u32) -> bool {
    let limit = 10_u64.pow(digits_max.min(f64::DIGITS));
    number.scale() <= i64::from(f64::DIGITS)
        && number.small_units().is_some_and(|units| units.unsigned_abs() < limit)
}

/// Converts a decimal without changing its value. Prefers an integer or a float, even if that drops
/// trailing zeros.
fn write_number(number: &ExactDecimal) -> SqlResult<Value> {
    match number.small_units() {
        Some(units) if number.scale() == 0 => Ok(Value::Int(units)),
        _ if is_short_decimal(number, f64::DIGITS) => Ok(Value::Float(number.to_float())),
        _ => write_formatted_number(number),
    }
}

/// The general path of [`write_number`], which formats the decimal and parses it as JSON.
fn write_formatted_number(number: &ExactDecimal) -> SqlResult<Value> {
    /// Below this magnitude, a whole number such as `2.00` becomes a float instead of an integer.
    const WHOLE_FLOAT_MAX: f64 = 1e15;
    Ok(match write_digits(number)? {
        Value::Decimal(decimal) => match decimal.to_primitive() {
            Some(_) if decimal.to_float().abs() < WHOLE_FLOAT_MAX => {
                Value::Float(decimal.to_float())
            }
            equal => equal.unwrap_or(Value::Decimal(decimal)),
        },
        stored => stored,
    })
}

/// `value` with its integer IDs as numbers. A schemaless reference can hold an array of them.
fn parse_integer_ids(value: &Value) -> Value {
    match value {
        Value::String(text) => parse_integer_id(text).map_or_else(|| value.clone(), Value::Int),
        Value::Array(items) => Value::Array(items.iter().map(parse_integer_ids).collect()),
        other => other.clone(),
    }
}

fn format_integer_ids(value: Value) -> Value {
    match value {
        Value::Int(number) => Value::String(format_integer_id(number)),
        Value::Array(items) => Value::Array(items.into_iter().map(format_integer_ids).collect()),
        other => other,
    }
}

/// Whether `float` is `-0`, whose sign a conversion through decimals would lose.
fn is_negative_zero(float: f64) -> bool {
    float == 0.0 && float.is_sign_negative()
}

/// Whether `item` of a stored array is a further dimension instead of an `element`.
fn is_subarray(item: &Value, element: &SqlType) -> bool {
    match item {
        Value::Verbatim(verbatim) => verbatim.is_dimension(),
        // An element of these types can itself be a JSON array.
        Value::Array(_) => !matches!(
            element,
            SqlType::Json | SqlType::Jsonb | SqlType::Dynamic | SqlType::Vector(_)
        ),
        _ => false,
    }
}

/// Whether `value` is a list of strings that starts at 0, like the `TG_ARGV` that audit triggers
/// store. Other bounds are refused, because document filters do not see them.
fn is_argument_list(value: &SqlValue) -> bool {
    let SqlValue::Array(items) = value else { return false };
    let is_string =
        |item: &SqlValue| matches!(item, SqlValue::Text(_) | SqlValue::Citext(_) | SqlValue::Null);
    value.lower_bound() == 0 && items.iter().all(is_string)
}

/// Reads a stored value.
pub(crate) fn read_value(
    stored: &Value,
    column_type: &SqlType,
    form: StoredForm,
) -> SqlResult<SqlValue> {
    read_value_within(stored, column_type, form, &mut |_| Ok(()))
}

/// Like [`read_value`], within the budget of `charge`.
pub(crate) fn read_value_within(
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
        (Value::Verbatim(text), SqlType::Json) => {
            SqlValue::parse_within(&text.decode(), column_type, charge)
        }
        (_, SqlType::Json) => SqlValue::parse_within(&stored.to_string(), column_type, charge),
        // A conversion through `jsonb` would lose the order of keys and the sign of zero.
        (Value::Object(_), SqlType::Row(row))
            if column_type.holds(&SqlType::Json)
                || column_type.holds(&SqlType::Float4)
                || column_type.holds(&SqlType::Float8)
                || stored.has_verbatim() =>
        {
            charge(row.fields().len() * size_of::<SqlValue>())?;
            let values = row.fields().iter().map(|(name, field_type)| {
                read_plain_value(stored.get(name).unwrap_or(&Value::Null), field_type, charge)
            });
            Ok(SqlValue::row(row, values.collect::<SqlResult<_>>()?))
        }
        (_, SqlType::Jsonb | SqlType::Dynamic) => {
            to_sql_json_within(stored, charge).map(SqlValue::Json)
        }
        (Value::String(text), SqlType::Int2 | SqlType::Int4 | SqlType::Int8) => {
            match parse_integer_id(text) {
                Some(number) => read_value_within(&Value::Int(number), column_type, form, charge),
                None => SqlValue::parse_within(text, column_type, charge),
            }
        }
        (Value::Int(int), SqlType::Int2) if i16::try_from(*int).is_ok() => Ok(SqlValue::Int(*int)),
        (Value::String(text), _) => SqlValue::parse_stored(text, column_type, charge),
        (Value::Int(int), SqlType::Int8) => Ok(SqlValue::Int(*int)),
        (Value::Int(int), SqlType::Int4) if i32::try_from(*int).is_ok() => Ok(SqlValue::Int(*int)),
        (Value::Bool(value), SqlType::Bool) => Ok(SqlValue::Bool(*value)),
        (Value::Float(float), SqlType::Float8) => Ok(SqlValue::Float(*float)),
        (Value::Float(float), SqlType::Float4) if is_negative_zero(*float) => {
            Ok(SqlValue::Real(-0.0))
        }
        (Value::Array(items), SqlType::Array(element)) => {
            charge(items.len() * size_of::<SqlValue>())?;
            let values = items.iter().map(|item| {
                let item_type = if is_subarray(item, element) { column_type } else { &**element };
                read_value_within(item, item_type, form, charge)
            });
            let values = values.collect::<SqlResult<Vec<_>>>()?;
            if items.iter().any(|item| is_subarray(item, element)) {
                SqlValue::build_rectangular(values)
            } else {
                Ok(SqlValue::array(values))
            }
        }
        (Value::Verbatim(verbatim), SqlType::Array(_))
            if let Some(ArrayDimension { starts_at_zero, items }) = verbatim.decode_dimension() =>
        {
            Ok(match read_value_within(&Value::Array(items), column_type, form, charge)? {
                SqlValue::Array(values) if starts_at_zero => {
                    SqlValue::array_from(0, values.to_vec())
                }
                array => array,
            })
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

/// Converts `value` to JSON for comparison with stored values. Unlike [`store_value`], it never
/// rounds.
pub(crate) fn write_value(
    value: &SqlValue,
    column_type: &SqlType,
    form: StoredForm,
) -> SqlResult<Value> {
    write_form(value, column_type, form, NumberPrecision::Exact)
}

/// The JSON that stores `value` in a column.
pub(crate) fn store_value(
    value: &SqlValue,
    column_type: &SqlType,
    form: StoredForm,
    fidelity: ColumnFidelity,
) -> SqlResult<Value> {
    let precision =
        if fidelity.is_exact { NumberPrecision::Scaled } else { NumberPrecision::Rounded };
    let mut stored = write_form(value, column_type, form, precision)?;
    if fidelity.is_verbatim {
        preserve_json(value, column_type, &mut stored)?;
    }
    Ok(stored)
}

fn write_form(
    value: &SqlValue,
    column_type: &SqlType,
    form: StoredForm,
    precision: NumberPrecision,
) -> SqlResult<Value> {
    let plain = || write_plain(value, column_type, precision);
    match (form, value) {
        (StoredForm::IntegerId, _) => plain().map(format_integer_ids),
        (StoredForm::TextId, SqlValue::Null | SqlValue::Json(_)) => plain(),
        (StoredForm::TextId, _) => {
            value.check_storable().map(|()| Value::String(value.to_string()))
        }
        (StoredForm::Plain | StoredForm::Computed, _) => plain(),
    }
}

fn write_plain(
    value: &SqlValue,
    column_type: &SqlType,
    precision: NumberPrecision,
) -> SqlResult<Value> {
    if value.is_non_finite() {
        return Ok(Value::String(value.to_string()));
    }
    value.check_storable()?;
    Ok(match (value, column_type) {
        (SqlValue::Null, _) => Value::Null,
        (SqlValue::Int(int), _) => Value::Int(*int),
        (SqlValue::Float(float), _) if is_negative_zero(*float) => Value::Float(-0.0),
        (SqlValue::Real(real), _) if is_negative_zero(f64::from(*real)) => Value::Float(-0.0),
        // Store fractional and very large floats directly. They cannot become integers, and a
        // conversion through decimals could produce hundreds of digits.
        (SqlValue::Float(float), _) if float.fract() != 0.0 || float.abs() >= 1e20 => {
            Value::Float(*float)
        }
        (SqlValue::Numeric(number), SqlType::Numeric(None))
            if precision == NumberPrecision::Scaled =>
        {
            write_digits(number)?
        }
        (SqlValue::Numeric(number), _) => match (write_number(number)?, precision) {
            (Value::Decimal(_), NumberPrecision::Rounded) => {
                from_sql_json(&value.to_stored(column_type)?)?
            }
            // Keep all digits. A float of this size is written with an exponent, which a client
            // would take for an approximation.
            (Value::Float(float), NumberPrecision::Scaled) if float.abs() >= 1e16 => {
                write_digits(number)?
            }
            (stored, _) => stored,
        },
        (SqlValue::Json(json), _) => write_json(json, precision)?,
        (SqlValue::JsonText(text), _) => write_json_text(text, precision)?,
        (SqlValue::Text(text), _) => Value::from(&**text),
        (SqlValue::Row(row_type, values), _) => {
            let members =
                row_type.fields().iter().zip(values.iter()).map(|((name, field_type), value)| {
                    // Inside a composite value, a timestamp keeps the `+00:00` of `to_json` instead
                    // of `Z`, because Realtime returns the object as it is stored.
                    let stored = if let SqlValue::TimestampTz(_) = value {
                        from_sql_json(&value.to_stored(field_type)?)?
                    } else {
                        write_plain(value, field_type, precision)?
                    };
                    Ok((name.clone(), stored))
                });
            Value::Object(members.collect::<SqlResult<_>>()?)
        }
        (
            SqlValue::Vector(_)
            | SqlValue::Uuid(_)
            | SqlValue::Date(_)
            | SqlValue::Structured(_)
            | SqlValue::Enum(..),
            _,
        ) => Value::String(value.to_string()),
        (SqlValue::TimestampTz(_), _) => match value.to_json()? {
            JsonValue::String(text) => Value::String(text.replace("+00:00", "Z")),
            other => from_sql_json(&other)?,
        },
        (SqlValue::Array(_), _) if value.has_explicit_bounds() && !is_argument_list(value) => {
            let message = "storing an array whose first subscript is not 1 is not supported";
            let mut error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
            error.hint = Some("Assign element 1 first, or renumber the array with [:].".to_owned());
            return Err(error.with_kind(aerodb_sql::ErrorKind::Unsupported));
        }
        (SqlValue::Array(items), _) => {
            // The inner arrays of a multidimensional one arrive with the element's type.
            let element =
                if let SqlType::Array(element) = column_type { &**element } else { column_type };
            let items = items.iter().map(|item| write_plain(item, element, precision));
            Value::Array(items.collect::<SqlResult<_>>()?)
        }
        _ => from_sql_json(&value.to_stored(column_type)?)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_feature_levels_store_plain_json() {
        for (column, text, plain) in [
            (SqlType::Jsonb, "null", "null"),
            (SqlType::Json, "[1, 2]", "[1,2]"),
            (SqlType::Jsonb.to_array(), r#"{"null",NULL}"#, "[null,null]"),
            (SqlType::Jsonb.to_array(), r#"{{"[1]"},{"null"}}"#, "[[[1]],[null]]"),
            (SqlType::Text.to_array(), "[0:1]={a,b}", r#"["a","b"]"#),
        ] {
            let value = SqlValue::parse(text, &column).unwrap();
            let [old, new] = [false, true].map(|is_verbatim| {
                let fidelity = ColumnFidelity { is_exact: true, is_verbatim };
                store_value(&value, &column, StoredForm::Plain, fidelity).unwrap()
            });
            assert_eq!(old.to_string(), plain);
            assert_eq!(json::parse_restored(&new.to_bytes(), &json::EXACT).unwrap(), new);
            assert_eq!(read_value(&new, &column, StoredForm::Plain).unwrap(), value);
        }
    }

    #[test]
    fn non_finite_numbers_are_stored_as_strings() {
        for column in [SqlType::Float4, SqlType::Float8, SqlType::Numeric(None)] {
            for text in [STORED_NAN, STORED_INFINITY, STORED_NEGATIVE_INFINITY] {
                let value = SqlValue::parse(text, &column).unwrap();
                let stored = write_value(&value, &column, StoredForm::Plain).unwrap();
                assert_eq!(stored, Value::from(text));
                assert_eq!(read_value(&stored, &column, StoredForm::Plain).unwrap(), value);
            }
        }
    }

    #[test]
    fn short_decimals_are_stored_as_on_the_general_path() {
        for units in
            ["0", "1", "-70", "1500", "123456789012345", "-999999999999999", "9007199254740993"]
        {
            for scale in 0..20 {
                let number = ExactDecimal::parse(&format!("{units}e-{scale}")).unwrap();
                let stored = write_number(&number).unwrap();
                let expected = write_formatted_number(&number).unwrap();
                assert_eq!(stored.to_string(), expected.to_string());
                assert_eq!(stored.to_decimal(), Some(number));
            }
        }
    }

    #[test]
    fn only_exact_columns_store_decimals() {
        let (free, wide) = (SqlType::Numeric(None), SqlType::Numeric(Some((38, 2))));
        for (column, text, exact, rounded) in [
            (&wide, "10", "10.0", "10.0"),
            (&wide, "12345678901234567", "12345678901234567", "12345678901234567"),
            (&wide, "12345678901234567.25", "12345678901234567.25", "22003"),
            (&wide, "99999999999999.99", "99999999999999.99e0", "22003"),
            (&free, "1.50", "1.50", "1.5"),
            (&free, "12345678901234.56", "12345678901234.56", "12345678901234.56"),
            (&free, "0.33333333333333333333", "0.33333333333333333333", "0.333333333333333"),
        ] {
            let value = SqlValue::parse(text, column).unwrap();
            let stored = [true, false].map(|is_exact| {
                let fidelity = ColumnFidelity { is_exact, ..ColumnFidelity::default() };
                let stored = store_value(&value, column, StoredForm::Plain, fidelity);
                stored.map_or_else(|error| error.code.to_string(), |it| it.to_string())
            });
            assert_eq!(stored, [exact, rounded]);
        }
    }
}
