//! The functions and aggregates that build JSON. Those that return `json` write the same text as
//! PostgreSQL, where the spacing differs from one function to the next.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Array, Json, Null, Row};
use crate::value::json::append_quoted;
use crate::value::{JsonValue, SqlType, UNDECLARED_FIELDS};

/// How a constructor treats its inputs.
#[derive(Clone, Copy)]
pub(in crate::builtins) struct BuildOptions {
    /// Whether it has the spacing of an aggregate.
    pub(in crate::builtins) is_aggregate: bool,
    pub(in crate::builtins) skips_nulls: bool,
    pub(in crate::builtins) has_unique_keys: bool,
}

const FUNCTION: BuildOptions =
    BuildOptions { is_aggregate: false, skips_nulls: false, has_unique_keys: false };
const AGGREGATE: BuildOptions = BuildOptions { is_aggregate: true, ..FUNCTION };
const STRICT_AGGREGATE: BuildOptions = BuildOptions { skips_nulls: true, ..AGGREGATE };

/// Appends `value` as `to_json` writes it. `separator` is for its outermost array or row.
fn append_value(value: &SqlValue, separator: &str, output: &mut String) -> SqlResult<()> {
    match value {
        Array(items) => {
            output.push('[');
            for (at, item) in items.iter().enumerate() {
                output.push_str(if at == 0 { "" } else { separator });
                append_value(item, ",", output)?;
            }
            output.push(']');
        }
        Row(row_type, values) => {
            // A schemaless row keeps its extra fields in one hidden JSON column. They become
            // ordinary members, unless a declared column has the same name.
            let mut members = Vec::with_capacity(values.len());
            for ((name, _), value) in row_type.fields.iter().zip(values.iter()) {
                if name != UNDECLARED_FIELDS {
                    members.push((name.as_str(), value.clone()));
                } else if let Json(JsonValue::Object(_)) = value {
                    let undeclared = value.list_json_entries()?.into_iter();
                    members.extend(undeclared.filter(|(key, _)| row_type.find(key).is_none()));
                }
            }
            output.push('{');
            for (at, (name, value)) in members.iter().enumerate() {
                output.push_str(if at == 0 { "" } else { separator });
                append_quoted(name, output);
                output.push(':');
                append_value(value, ",", output)?;
            }
            output.push('}');
        }
        SqlValue::JsonText(text) => output.push_str(text.as_str()),
        SqlValue::Text(text) => append_quoted(text, output),
        SqlValue::Int(number) => output.push_str(&number.to_string()),
        SqlValue::Real(_) | SqlValue::Float(_) if value.float().is_finite() => {
            output.push_str(&value.to_string());
        }
        other => output.push_str(&other.to_json()?.to_string()),
    }
    Ok(())
}

/// Appends a `json` value without its null members, and without white space.
///
/// `strips_elements` also removes the nulls in arrays. The size of `json` is charged as memory,
/// which the caller must release afterwards.
fn append_stripped(
    context: &mut CallContext<'_, '_>,
    json: &SqlValue,
    strips_elements: bool,
    output: &mut String,
) -> SqlResult<()> {
    let (json_bytes, _) = json.measure();
    context.meter().retain(json_bytes)?;
    let [open, close] = match json.json_type_name() {
        "object" => ['{', '}'],
        "array" => ['[', ']'],
        "string" => return append_value(&json.unquote_json()?, "", output),
        _ => {
            output.push_str(json.to_string().trim_ascii());
            return Ok(());
        }
    };
    let mut entries = json.list_json_entries()?;
    if open == '{' || strips_elements {
        entries.retain(|(_, value)| value.json_type_name() != "null");
    }
    output.push(open);
    for (at, (key, value)) in entries.iter().enumerate() {
        output.push_str(if at == 0 { "" } else { "," });
        if open == '{' {
            append_quoted(key, output);
            output.push(':');
        }
        append_stripped(context, value, strips_elements, output)?;
        context.meter().release(value.measure().0);
    }
    output.push(close);
    Ok(())
}

impl CallContext<'_, '_> {
    /// Like [`append_value`], but checks the memory limit and uses the session's time zone.
    fn append_json(
        &mut self,
        value: &SqlValue,
        separator: &str,
        output: &mut String,
    ) -> SqlResult<()> {
        self.meter().check_memory(output.len() + value.measure().0)?;
        append_value(&value.localize(true, self.meter())?, separator, output)
    }

    /// Converts JSON text to the result type: `json`, or the type of a `RETURNING` clause.
    pub(in crate::builtins) fn return_json_text(&mut self, text: &str) -> SqlResult<SqlValue> {
        match self.result {
            SqlType::Bytea => Ok(SqlValue::Bytes(text.as_bytes().into())),
            result => {
                self.meter().convert(0, |charge| SqlValue::parse_within(text, result, charge))
            }
        }
    }

    fn read_object_key(&mut self, key: &SqlValue) -> SqlResult<Arc<str>> {
        match key {
            SqlValue::Text(text) => Ok(text.clone()),
            // PostgreSQL reports a null key differently for `jsonb` and `json`.
            Null if *self.result == SqlType::Jsonb => {
                bail!(sqlstate::INVALID_PARAMETER_VALUE, "key must not be null")
            }
            Null => {
                bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key")
            }
            SqlValue::Real(_) | SqlValue::Float(_) => Ok(key.to_string().into()),
            // A schemaless field is JSON too, so a JSON scalar is accepted.
            _ => match self.convert_to_json(key)? {
                json if json.is_scalar()
                    && let Some(text) = json.to_text() =>
                {
                    Ok(text)
                }
                _ => bail!(
                    sqlstate::INVALID_PARAMETER_VALUE,
                    "key value must be scalar, not array, composite, or json"
                ),
            },
        }
    }
}

/// `to_json(value)`, and `row_to_json` and `array_to_json` with their argument `pretty`.
fn convert_value(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let separator = if a.get(1).is_some_and(SqlValue::is_true) { ",\n " } else { "," };
    let mut text = String::new();
    context.append_json(&a[0], separator, &mut text)?;
    context.return_json_text(&text)
}

pub(in crate::builtins) fn build_array(
    context: &mut CallContext<'_, '_>,
    values: &[SqlValue],
    options: BuildOptions,
) -> SqlResult<SqlValue> {
    let values = values.iter().filter(|value| !(options.skips_nulls && value.is_null()));
    if *context.result == SqlType::Jsonb {
        let items = values.map(|value| context.convert_to_json(value));
        return Ok(Json(JsonValue::array(items.collect::<SqlResult<_>>()?)));
    }
    let mut text = String::from("[");
    for (at, value) in values.enumerate() {
        text += match value {
            _ if at == 0 => "",
            Array(_) | Row(..) if options.is_aggregate => ", \n ",
            _ => ", ",
        };
        context.append_json(value, ",", &mut text)?;
    }
    context.return_json_text(&(text + "]"))
}

/// Builds an object from alternating keys and values.
pub(in crate::builtins) fn build_object(
    context: &mut CallContext<'_, '_>,
    pairs: &[SqlValue],
    options: BuildOptions,
) -> SqlResult<SqlValue> {
    let mut members = Vec::with_capacity(pairs.len() / 2);
    let mut seen = BTreeSet::new();
    for pair in pairs.chunks(2) {
        let [key, value] = pair else {
            bail!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "argument list must have even number of elements"
            )
        };
        let key = context.read_object_key(key)?;
        if options.has_unique_keys && !seen.insert(key.clone()) {
            bail!(
                sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE,
                "duplicate JSON object key value: \"{key}\""
            );
        }
        if !(options.skips_nulls && value.is_null()) {
            members.push((key, value));
        }
    }
    if *context.result == SqlType::Jsonb {
        let members = members.into_iter().map(|(key, it)| Ok((key, context.convert_to_json(it)?)));
        return Ok(Json(JsonValue::object(members.collect::<SqlResult<_>>()?)));
    }
    let [open, close] = if options.is_aggregate { ["{ ", " }"] } else { ["{", "}"] };
    let mut text = String::from(open);
    for (at, (key, value)) in members.iter().enumerate() {
        text += if at == 0 { "" } else { ", " };
        append_quoted(key, &mut text);
        text += " : ";
        context.append_json(value, ",", &mut text)?;
    }
    context.return_json_text(&(text + close))
}

/// `json_object`, from an array of alternating keys and values, an array of pairs, or two arrays.
fn build_object_from_arrays(
    context: &mut CallContext<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    context.meter().spend(a[0].items().len() * 8)?;
    let pairs = match (&a[0].list_dimensions()[..], a.get(1)) {
        ([length], None) if length % 2 == 0 => a[0].items().to_vec(),
        ([_, 2], None) => a[0].clone().flatten().items().to_vec(),
        ([length], Some(values)) if values.list_dimensions() == [*length] => {
            let pairs = a[0].items().iter().zip(values.items());
            pairs.flat_map(|(key, value)| [key.clone(), value.clone()]).collect()
        }
        _ => bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "the array must have one value for each key"),
    };
    if pairs.iter().step_by(2).any(SqlValue::is_null) {
        bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key");
    }
    build_object(context, &pairs, FUNCTION)
}

/// Registers the functions. A name with `json*` stands for both its `json` and `jsonb` variants.
pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("to_jsonb", "T as any -> jsonb", |c, a| c.convert_to_json(&a[0]).map(Json));
    r.add("to_json", "T as any -> json", convert_value);
    r.add_recent("json_scalar", "unprinted any -> json", convert_value);
    r.add("row_to_json", "record, bool as pretty: bool = false -> json", convert_value);
    r.add("array_to_json", "T[], bool as pretty: bool = false -> json", convert_value);
    r.add("json*_object", "text[] -> jsonb; text[], text[] -> jsonb", build_object_from_arrays);
    r.add_non_strict("json*_build_array", "any... -> jsonb", |c, a| build_array(c, a, FUNCTION));
    r.add_non_strict("json*_build_object", "any... -> jsonb", |c, a| build_object(c, a, FUNCTION));
    r.add_collector("json*_agg", "T as any -> jsonb", |c, a| build_array(c, a, AGGREGATE));
    r.add_collector("json*_agg_strict", "T as any -> jsonb", |c, a| {
        build_array(c, a, STRICT_AGGREGATE)
    });
    let pair = "key: any as any, value: any as any -> jsonb";
    r.add_collector("json*_object_agg", pair, |c, a| build_object(c, a, AGGREGATE));
    r.add_collector("json*_object_agg_strict", pair, |c, a| build_object(c, a, STRICT_AGGREGATE));
    r.add_collector("json*_object_agg_unique", pair, |c, a| {
        build_object(c, a, BuildOptions { has_unique_keys: true, ..AGGREGATE })
    });
    r.add_collector("json*_object_agg_unique_strict", pair, |c, a| {
        build_object(c, a, BuildOptions { has_unique_keys: true, ..STRICT_AGGREGATE })
    });
    r.add("json_strip_nulls", "target: json, strip_in_arrays: bool = false -> json", |c, a| {
        let mut text = String::new();
        append_stripped(c, &a[0], a[1].is_true(), &mut text)?;
        c.meter().release(a[0].measure().0);
        c.return_json_text(&text)
    });
}
