//! The functions through which a statement reads an untyped parameter beside a schemaless field.
//!
//! Such a parameter arrives as a JSON string. If that string is itself valid JSON, such as `1000`,
//! it has a second *reading*, and nothing tells which one the client means. The names of these
//! functions cannot be written in SQL.

use super::{CallContext, FunctionRegistry};
use crate::base::{ErrorKind, SqlResult, sqlstate};
use crate::value::{JsonValue, SqlValue};

/// Returns the parameter, and fails if it has two readings. The second argument is its number.
pub(crate) const ONLY_READING: &str = "$only_reading";
/// Returns an array of all readings of a parameter, or of the elements of an array.
pub(crate) const ALL_READINGS: &str = "$all_readings";
/// Returns the reading that is compared with the second argument.
pub(crate) const READING_FOR: &str = "$reading_for";

/// The JSON that the string `value` spells, if any.
fn parse_json(context: &mut CallContext<'_, '_>, value: &SqlValue) -> SqlResult<Option<JsonValue>> {
    let SqlValue::Json(JsonValue::String(text)) = value else { return Ok(None) };
    context.meter().convert(0, |charge| match JsonValue::parse_within(text, charge) {
        Ok(json) => Ok(Some(json)),
        Err(error) if error.kind == ErrorKind::Ordinary => Ok(None),
        Err(error) => Err(error),
    })
}

/// The reading of `value` for a field that holds no string. Nothing is equal to null.
fn read_other(context: &mut CallContext<'_, '_>, value: &SqlValue) -> SqlResult<Option<SqlValue>> {
    let json = parse_json(context, value)?;
    Ok(json.filter(|it| !matches!(it, JsonValue::Null | JsonValue::String(_))).map(SqlValue::Json))
}

fn list_strings(parameter: &SqlValue) -> Vec<SqlValue> {
    match parameter {
        SqlValue::Array(items) => items.iter().flat_map(list_strings).collect(),
        single => vec![single.clone()],
    }
}

fn require_only_reading(c: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let number = &a[1];
    let suffix = if matches!(a[0], SqlValue::Array(_)) { "[]" } else { "" };
    for value in list_strings(&a[0]) {
        if parse_json(c, &value)?.is_some() {
            bail!(
                sqlstate::DATATYPE_MISMATCH,
                "parameter ${number} can be a string or another JSON value, and a schemaless field \
                 has no type: write ${number}::text{suffix} or ${number}::jsonb{suffix}"
            );
        }
    }
    Ok(a[0].clone())
}

fn list_readings(c: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let mut readings = Vec::new();
    for value in list_strings(&a[0]) {
        readings.extend(read_other(c, &value)?);
        readings.push(value);
    }
    Ok(SqlValue::array(readings))
}

fn choose_reading(c: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    if matches!(a[1], SqlValue::Json(JsonValue::String(_))) {
        return Ok(a[0].clone());
    }
    Ok(read_other(c, &a[0])?.unwrap_or_else(|| a[0].clone()))
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.add(ONLY_READING, "T, int4 -> T", require_only_reading);
    r.add(ALL_READINGS, "jsonb -> jsonb[]", list_readings);
    r.add_non_strict(READING_FOR, "jsonb, jsonb -> jsonb", choose_reading);
}
