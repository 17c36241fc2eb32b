//! The functions and operators that read the parts of `json` and `jsonb`, or convert them to rows.
//!
//! A `jsonb` value is a parsed tree (`Json`), and a `json` value keeps its source text
//! (`JsonText`). A name with `json*` registers both the `json` and the `jsonb` function.

use super::resolve_index;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Int, Json, JsonText, Null, Text};
use crate::value::{JsonValue, SqlType};

/// The keys of a `json` object that are compared in one work unit.
const KEYS_PER_UNIT: usize = 8;
/// The setting in which the HTTP APIs pass the rows of a request to the SQL that they generate.
const WRITTEN_ROWS_SETTING: &str = "request.written_rows";

/// The member that a string selects, or the element that an integer selects.
fn find_child(
    context: &mut CallContext<'_, '_>,
    json: &SqlValue,
    step: &SqlValue,
) -> SqlResult<SqlValue> {
    let found = match (json, step) {
        (Json(JsonValue::Array(items)), Int(index)) => {
            return Ok(
                resolve_index(items.len(), *index).map_or(Null, |at| Json(items[at].clone()))
            );
        }
        (Json(json), Text(key)) => return Ok(json.get(key).cloned().map_or(Null, Json)),
        (JsonText(text), Int(index)) if text.type_name() == "array" => {
            resolve_index(json.count_json_entries(), *index).and_then(|at| text.find_entry(at))
        }
        (JsonText(text), Text(key)) if text.type_name() == "object" => {
            context.meter().spend(json.count_json_entries() / KEYS_PER_UNIT)?;
            text.find_member(key)
        }
        _ => None,
    };
    let Some(text) = found else { return Ok(Null) };
    context.meter().convert(0, |charge| SqlValue::parse_within(text, &SqlType::Json, charge))
}

/// Returns an extracted value: as text for an operator such as `->>`, and otherwise as JSON.
fn return_part(context: &mut CallContext<'_, '_>, found: SqlValue) -> SqlResult<SqlValue> {
    if *context.result != SqlType::Text {
        return Ok(found);
    }
    // A `jsonb` string is shared. Any other value is printed, which takes memory.
    if !matches!(found, Json(JsonValue::String(_))) {
        context.meter().reserve(found.measure().0)?;
    }
    found.unquote_json()
}

/// `->` and `->>`.
fn extract_child(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let found = match a {
        // PostgreSQL stores a `jsonb` scalar as a one-element array.
        [Json(json), Int(0 | -1)] if json.is_scalar() => a[0].clone(),
        _ => find_child(context, &a[0], &a[1])?,
    };
    return_part(context, found)
}

/// `#>` and its variants, in which a step is a key or an index, depending on the value.
fn extract_path(
    context: &mut CallContext<'_, '_>,
    json: &SqlValue,
    path: &[SqlValue],
) -> SqlResult<SqlValue> {
    let mut found = match json {
        // An empty path selects the whole document, without the white space around it.
        JsonText(text) if path.is_empty() => {
            context.meter().reserve(json.measure().0)?;
            SqlValue::json_text(text.as_str().trim_ascii())?
        }
        other => other.clone(),
    };
    for step in path {
        let step = match (step, found.json_type_name()) {
            (Text(index), "array") => index.trim_ascii_start().parse().map_or(Null, Int),
            (Int(key), "object") => SqlValue::text(key.to_string()),
            _ => step.clone(),
        };
        found = find_child(context, &found, &step)?;
        if found.is_null() {
            break;
        }
    }
    return_part(context, found)
}

/// Implements `json_array_elements` and its variants.
fn list_elements(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    a[0].require_json_type("array")?;
    let is_text = *context.result == SqlType::Text;
    let entries = a[0].list_json_entries()?.into_iter();
    context.collect(entries.map(|(_, item)| if is_text { item.unquote_json() } else { Ok(item) }))
}

/// Implements `json_each` and its variants.
fn list_members(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    a[0].require_json_type("object")?;
    let SqlType::Row(entry) = context.result else { return Ok(Null) };
    let is_text = entry.fields[1].1 == SqlType::Text;
    context.collect(a[0].list_json_entries()?.into_iter().map(|(key, value)| {
        let value = if is_text { value.unquote_json()? } else { value };
        Ok(SqlValue::row(entry, vec![SqlValue::text(key), value]))
    }))
}

/// Converts JSON objects to rows of `target`. Missing fields are copied from the row `base`.
fn populate_rows(
    context: &mut CallContext<'_, '_>,
    target: &SqlType,
    base: &SqlValue,
    objects: &[SqlValue],
) -> SqlResult<Vec<SqlValue>> {
    let row_type = match (target, base) {
        (SqlType::Row(row_type), _) | (SqlType::Record, SqlValue::Row(row_type, _)) => row_type,
        _ => bail!(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "the function needs a row type or a column definition list"
        ),
    };
    let base = base.clone().cast(&base.natural_type(), target, context.meter())?;
    let zone = context.zone().clone();
    // A `timestamptz` string without an offset is in the session's zone. Parsing assumes UTC, so
    // such strings are resolved first.
    let reads_local_times = zone.changes_input_of(target);
    context.meter().convert(0, |charge| {
        let rows = objects.iter().map(|object| {
            if reads_local_times {
                let resolved = Json(zone.resolve_json(&object.to_json()?, target)?);
                resolved.populate_row(row_type, &base, charge)
            } else {
                object.populate_row(row_type, &base, charge)
            }
        });
        rows.collect()
    })
}

/// Checks the domains of all fields in `value`, which was populated from `json`. As in PostgreSQL,
/// only the fields that were copied from the row `base` are exempt.
pub(in crate::builtins) fn check_populated_fields(
    context: &mut CallContext<'_, '_>,
    value: &SqlValue,
    base: &SqlValue,
    json: &SqlValue,
) -> SqlResult<()> {
    if !context.session.has_domains() {
        return Ok(());
    }
    if matches!(value, SqlValue::Array(_)) {
        let mut items = value.items().iter();
        return items.try_for_each(|item| check_populated_fields(context, item, &Null, &Null));
    }
    let SqlValue::Row(row_type, _) = value else { return Ok(()) };
    for (at, (declared, field)) in row_type.declared.iter().zip(value.items()).enumerate() {
        if matches!(base, SqlValue::Row(..)) {
            let member =
                find_child(context, json, &SqlValue::text(row_type.fields[at].0.as_str()))?;
            if member.is_null() {
                continue;
            }
            check_populated_fields(context, field, base.items().get(at).unwrap_or(&Null), &member)?;
        } else {
            check_populated_fields(context, field, &Null, &Null)?;
        }
        if let Some(domain) = &declared.domain {
            context.session.check_value(domain, field)?;
        }
    }
    Ok(())
}

fn populate_record(
    context: &mut CallContext<'_, '_>,
    target: &SqlType,
    base: &SqlValue,
    json: &SqlValue,
) -> SqlResult<SqlValue> {
    if json.is_null() {
        return base.clone().cast(&base.natural_type(), target, context.meter());
    }
    let mut rows = populate_rows(context, target, base, std::slice::from_ref(json))?;
    let row = rows.pop().unwrap_or_default();
    check_populated_fields(context, &row, base, json)?;
    Ok(row)
}

fn populate_records(
    context: &mut CallContext<'_, '_>,
    base: &SqlValue,
    json: &SqlValue,
) -> SqlResult<SqlValue> {
    if json.is_null() {
        return Ok(Null);
    }
    json.require_json_type("array")?;
    let objects: Vec<_> = json.list_json_entries()?.into_iter().map(|(_, item)| item).collect();
    let rows = populate_rows(context, context.result, base, &objects)?;
    // The rows of an API request can omit columns, which its generated statement does not read.
    let are_partial = context.session.has_domains()
        && context.session.has_top_level_setting(WRITTEN_ROWS_SETTING);
    for (row, object) in rows.iter().zip(&objects) {
        if are_partial {
            context.session.check_fields(row)?;
        } else {
            check_populated_fields(context, row, base, object)?;
        }
    }
    Ok(SqlValue::array(rows))
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add_accessor(
        "->",
        "jsonb, text -> jsonb; jsonb, int4 -> jsonb; json, text -> json; json, int4 -> json",
        extract_child,
    );
    r.add_accessor(
        "->>",
        "jsonb, text -> text; jsonb, int4 -> text; json, text -> text; json, int4 -> text",
        extract_child,
    );
    for (name, signatures) in [
        ("json*_array_element", "from_json: jsonb, element_index: int4 -> jsonb"),
        ("json*_array_element_text", "from_json: jsonb, element_index: int4 -> text"),
        ("json*_object_field", "from_json: jsonb, field_name: text -> jsonb"),
        ("json*_object_field_text", "from_json: jsonb, field_name: text -> text"),
    ] {
        r.add_accessor(name, signatures, extract_child);
    }
    for (name, signatures) in [
        ("[]", "jsonb, text -> jsonb; jsonb, int4 -> jsonb"),
        (
            "json*_extract_path",
            "from_json: jsonb as jsonb, path_elems: text... as text... -> jsonb",
        ),
        (
            "json*_extract_path_text",
            "from_json: jsonb as jsonb, path_elems: text... as text... -> text",
        ),
    ] {
        r.add_accessor(name, signatures, |c, a| extract_path(c, &a[0], &a[1..]));
    }
    for (name, signatures) in [
        ("#>", "jsonb, text[] -> jsonb; json, text[] -> json"),
        ("#>>", "jsonb, text[] -> text; json, text[] -> text"),
    ] {
        r.add_accessor(name, signatures, |c, a| {
            a[1].require_one_dimension()?;
            extract_path(c, &a[0], a[1].items())
        });
    }
    r.add_accessor("json*_typeof", "jsonb -> text", |_, a| {
        Ok(SqlValue::text(a[0].json_type_name()))
    });
    r.add_accessor("json*_array_length", "jsonb -> int4", |_, a| {
        a[0].require_json_type("array")?;
        Ok(Int(a[0].count_json_entries() as i64))
    });
    r.add("json*_array_elements", "from_json: jsonb as jsonb -> setof value: jsonb", list_elements);
    r.add(
        "json*_array_elements_text",
        "from_json: jsonb as jsonb -> setof value: text",
        list_elements,
    );
    r.add("json*_object_keys", "jsonb -> setof text", |c, a| {
        a[0].require_json_type("object")?;
        c.collect(a[0].list_json_entries()?.into_iter().map(|(key, _)| Ok(SqlValue::text(key))))
    });
    r.add("json_each", "from_json: json as json -> setof entry json", list_members);
    r.add("jsonb_each", "from_json: jsonb as jsonb -> setof entry jsonb", list_members);
    r.add("json*_each_text", "from_json: jsonb as jsonb -> setof entry text", list_members);
    r.add("json*_to_record", "jsonb -> record", |c, a| populate_record(c, c.result, &Null, &a[0]));
    r.add("json*_to_recordset", "jsonb -> setof record", |c, a| populate_records(c, &Null, &a[0]));
    r.add_non_strict("json*_populate_record", "T, jsonb -> T", |c, a| {
        populate_record(c, c.result, &a[0], &a[1])
    });
    r.add_non_strict("json*_populate_recordset", "T, jsonb -> setof T", |c, a| {
        populate_records(c, &a[0], &a[1])
    });
}
