//! Built-in functions and operators of `json` and `jsonb`: access, containment, editing,
//! construction and conversion to rows. [`register`] maps their SQL names to the helpers above it.

use super::{CallContext, FunctionRegistry};
use crate::SqlValue::{self, Bool, Int, Json, Null, Text};
use crate::limits::BYTES_PER_STEP;
use crate::{ConversionCharge, JsonValue, SqlResult, SqlType};

/// The position of an element, counted from the end if `index` is negative.
fn resolve_index(items: &[JsonValue], index: i64) -> Option<usize> {
    usize::try_from(if index < 0 { index + items.len() as i64 } else { index })
        .ok()
        .filter(|at| *at < items.len())
}

/// The member or element that one path step selects. With `parses_indexes`, a string such as `'0'`
/// can index an array, as in `#>`.
fn find_child<'j>(
    json: &'j JsonValue,
    step: &SqlValue,
    parses_indexes: bool,
) -> Option<&'j JsonValue> {
    match (json, step) {
        (JsonValue::Array(items), Int(index)) => Some(&items[resolve_index(items, *index)?]),
        (JsonValue::Array(items), Text(index)) if parses_indexes => {
            Some(&items[resolve_index(items, index.parse::<i32>().ok()?.into())?])
        }
        (_, Text(key)) => json.get(key),
        // PostgreSQL stores a `jsonb` scalar as a one-element array, so `-> 0` returns the scalar.
        (_, Int(0 | -1)) if json.is_scalar() && !parses_indexes => Some(json),
        _ => None,
    }
}

fn follow_path<'j>(json: &'j SqlValue, path: &[SqlValue]) -> Option<&'j JsonValue> {
    path.iter().try_fold(json.json(), |json, step| find_child(json, step, true))
}

fn as_json(found: Option<&JsonValue>) -> SqlResult<SqlValue> {
    Ok(found.cloned().map_or(Null, Json))
}

fn as_text(found: Option<&JsonValue>) -> SqlResult<SqlValue> {
    Ok(found.and_then(JsonValue::to_text).map_or(Null, Text))
}

/// Like [`as_text`], but counts the formatting against the call's limits. Operators such as `->>`
/// need this, because the size of their arguments is not counted automatically.
fn extract_text(
    context: &mut CallContext<'_, '_>,
    found: Option<&JsonValue>,
) -> SqlResult<SqlValue> {
    let formatted = found.filter(|json| !matches!(json, JsonValue::String(_)));
    context.meter().reserve(formatted.map_or(0, |json| json.measure().0))?;
    as_text(found)
}

fn list_elements(json: &JsonValue) -> &[JsonValue] {
    if let JsonValue::Array(items) = json { items } else { std::slice::from_ref(json) }
}

fn require_array(json: &SqlValue) -> SqlResult<&[JsonValue]> {
    if let JsonValue::Array(items) = json.json() {
        Ok(items)
    } else {
        Err(error!("22023", "expected a JSON array, not {}", json.json().kind().1))
    }
}

fn require_object(json: &JsonValue) -> SqlResult<&JsonValue> {
    if matches!(json, JsonValue::Object(_)) {
        Ok(json)
    } else {
        Err(error!("22023", "expected a JSON object, not {}", json.kind().1))
    }
}

fn is_string(json: &JsonValue, wanted: &SqlValue) -> bool {
    matches!((json, wanted), (JsonValue::String(a), Text(b)) if a == b)
}

fn has_key(json: &JsonValue, key: &SqlValue) -> bool {
    find_child(json, key, false).is_some()
        || list_elements(json).iter().any(|item| is_string(item, key))
}

/// Charges for comparing each part of the first argument with each element of the second.
fn charge_pairs(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<()> {
    context
        .meter()
        .spend(arguments[0].measure().0 / (2 * BYTES_PER_STEP) * arguments[1].items().len())
}

/// The recursive part of `outer @> inner`.
fn contains(
    context: &mut CallContext<'_, '_>,
    outer: &JsonValue,
    inner: &JsonValue,
) -> SqlResult<bool> {
    context
        .meter()
        .spend(1 + if inner.is_scalar() { inner.measure().0 / BYTES_PER_STEP } else { 0 })?;
    match (outer, inner) {
        (JsonValue::Object(_), JsonValue::Object(wanted)) => {
            for (key, value) in wanted.iter() {
                if !outer.get(key).map_or(Ok(false), |found| contains(context, found, value))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (JsonValue::Array(present), JsonValue::Array(wanted)) => {
            for item in wanted.iter() {
                let mut results =
                    present.iter().map(|candidate| contains(context, candidate, item));
                if results.find(|result| !matches!(result, Ok(false))).transpose()?.is_none() {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        _ => Ok(outer == inner),
    }
}

/// `outer @> inner`. Only at the top level, an array also contains each of its scalar elements.
fn test_containment(
    context: &mut CallContext<'_, '_>,
    outer: &JsonValue,
    inner: &JsonValue,
) -> SqlResult<SqlValue> {
    Ok(Bool(if inner.is_scalar() {
        list_elements(outer).contains(inner)
    } else {
        contains(context, outer, inner)?
    }))
}

/// The change that `jsonb_set`, `jsonb_insert` or `#-` makes at the end of a path.
#[derive(Clone, Copy)]
enum PathEdit<'j> {
    Set { value: &'j JsonValue, creates: bool },
    Insert { value: &'j JsonValue, is_after: bool },
    Delete,
}

fn edit_path(json: &JsonValue, path: &[SqlValue], edit: PathEdit<'_>) -> SqlResult<JsonValue> {
    let Some((step, rest)) = path.split_first() else { return Ok(json.clone()) };
    let Text(key) = step else { bail!("22004", "a path element is null") };
    Ok(match json {
        JsonValue::Object(members) => match (json.get(key), edit) {
            (Some(child), _) if !rest.is_empty() => {
                json.with_member(key, edit_path(child, rest, edit)?)
            }
            _ if !rest.is_empty() => json.clone(),
            (_, PathEdit::Delete) => {
                JsonValue::object(members.iter().filter(|it| it.0 != *key).cloned().collect())
            }
            (Some(_), PathEdit::Insert { .. }) => bail!("22023", "cannot replace existing key"),
            (None, PathEdit::Set { creates: false, .. }) => json.clone(),
            (_, PathEdit::Set { value, .. } | PathEdit::Insert { value, .. }) => {
                json.with_member(key, value.clone())
            }
        },
        JsonValue::Array(items) => {
            let index = key
                .parse::<i32>()
                .map_err(|_| error!("22P02", "the path element \"{key}\" is not an integer"))?;
            let mut items = items.to_vec();
            match (resolve_index(&items, index.into()), edit) {
                (Some(at), _) if !rest.is_empty() => items[at] = edit_path(&items[at], rest, edit)?,
                (Some(at), PathEdit::Delete) => drop(items.remove(at)),
                (Some(at), PathEdit::Set { value, .. }) => items[at] = value.clone(),
                (Some(at), PathEdit::Insert { value, is_after }) => {
                    items.insert(at + usize::from(is_after), value.clone())
                }
                (None, PathEdit::Set { value, creates: true } | PathEdit::Insert { value, .. })
                    if rest.is_empty() =>
                {
                    items.insert(if index < 0 { 0 } else { items.len() }, value.clone());
                }
                (None, _) => {}
            }
            JsonValue::array(items)
        }
        scalar => scalar.clone(),
    })
}

fn edit(json: &SqlValue, path: &[SqlValue], edit: PathEdit<'_>) -> SqlResult<SqlValue> {
    if json.json().is_scalar() {
        bail!("22023", "cannot change a path in a scalar");
    }
    // As in PostgreSQL, the path is not validated if there is nothing to delete or replace.
    let is_empty = list_elements(json.json()).is_empty()
        || matches!(json.json(), JsonValue::Object(members) if members.is_empty());
    if is_empty && matches!(edit, PathEdit::Delete | PathEdit::Set { creates: false, .. }) {
        return Ok(json.clone());
    }
    edit_path(json.json(), path, edit).map(Json)
}

fn delete_keys(json: &JsonValue, keys: &[SqlValue]) -> SqlResult<SqlValue> {
    Ok(Json(match json {
        JsonValue::Object(members) => JsonValue::object(
            members.iter().filter(|it| !keys.contains(&Text(it.0.clone()))).cloned().collect(),
        ),
        JsonValue::Array(items) => JsonValue::array(
            items.iter().filter(|it| !keys.iter().any(|key| is_string(it, key))).cloned().collect(),
        ),
        _ => bail!("22023", "cannot delete from scalar"),
    }))
}

fn strip_nulls(json: &JsonValue) -> JsonValue {
    match json {
        JsonValue::Array(items) => JsonValue::array(items.iter().map(strip_nulls).collect()),
        JsonValue::Object(members) => JsonValue::object(
            members
                .iter()
                .filter(|it| it.1 != JsonValue::Null)
                .map(|(key, value)| (key.clone(), strip_nulls(value)))
                .collect(),
        ),
        scalar => scalar.clone(),
    }
}

fn build_array(context: &mut CallContext<'_, '_>, values: &[SqlValue]) -> SqlResult<SqlValue> {
    let items = values.iter().map(|value| context.convert_to_json(value));
    Ok(Json(JsonValue::array(items.collect::<SqlResult<_>>()?)))
}

fn build_object(context: &mut CallContext<'_, '_>, pairs: &[SqlValue]) -> SqlResult<SqlValue> {
    let build = |pair: &[SqlValue]| match (context.convert_to_json(&pair[0])?, pair.get(1)) {
        (_, None) => bail!("22023", "argument list must have even number of elements"),
        (key, Some(value)) => match key.to_text().filter(|_| key.is_scalar()) {
            Some(key) => Ok((key, context.convert_to_json(value)?)),
            None => bail!("22023", "a key must be a scalar and not null"),
        },
    };
    let members = pairs.chunks(2).map(build).collect::<SqlResult<_>>()?;
    let keeps_order = *context.result == SqlType::Json;
    Ok(Json(if keeps_order {
        JsonValue::ordered_object(members)
    } else {
        JsonValue::object(members)
    }))
}

fn list_entries(
    context: &mut CallContext<'_, '_>,
    json: &SqlValue,
    convert: fn(Option<&JsonValue>) -> SqlResult<SqlValue>,
) -> SqlResult<SqlValue> {
    let SqlType::Row(entry) = context.result else { return Ok(Null) };
    context.collect(require_object(json.json())?.list_members(true).map(|(key, value)| {
        Ok(SqlValue::row(entry, vec![Text(key.clone()), convert(Some(value))?]))
    }))
}

/// Converts a JSON object to a row of type `result`. Missing fields are copied from the row `base`.
fn read_record(
    result: &SqlType,
    base: &SqlValue,
    json: &JsonValue,
    charge: ConversionCharge<'_>,
) -> SqlResult<SqlValue> {
    let SqlType::Row(row_type) = result else {
        bail!("0A000", "the function needs a row type or a column definition list")
    };
    require_object(json)?;
    let mut values = row_type.read_document(json, charge)?;
    for ((value, (name, _)), fallback) in values.iter_mut().zip(&row_type.fields).zip(base.items())
    {
        if json.get(name).is_none() && name != crate::UNDECLARED_FIELDS {
            value.clone_from(fallback);
        }
    }
    Ok(SqlValue::row(row_type, values))
}

fn populate_record(
    context: &mut CallContext<'_, '_>,
    base: &SqlValue,
    json: &SqlValue,
) -> SqlResult<SqlValue> {
    let result = context.result;
    context.meter().convert(0, |charge| read_record(result, base, json.json(), charge))
}

fn read_records(
    context: &mut CallContext<'_, '_>,
    base: &SqlValue,
    json: &SqlValue,
) -> SqlResult<SqlValue> {
    let result = context.result;
    if json.is_null() {
        Ok(Null)
    } else {
        context.meter().convert(0, |charge| {
            let rows =
                require_array(json)?.iter().map(|item| read_record(result, base, item, charge));
            rows.collect::<SqlResult<_>>().map(SqlValue::array)
        })
    }
}

/// Appends `json` with one member or element on each line.
fn write_indented(json: &JsonValue, depth: usize, output: &mut String) {
    let (brackets, entries): (_, Vec<_>) = match json {
        JsonValue::Array(items) => (['[', ']'], items.iter().map(|it| (None, it)).collect()),
        JsonValue::Object(all) => (['{', '}'], all.iter().map(|it| (Some(&it.0), &it.1)).collect()),
        scalar => return output.push_str(&scalar.to_string()),
    };
    output.push(brackets[0]);
    for (at, (key, value)) in entries.into_iter().enumerate() {
        *output += if at == 0 { "\n" } else { ",\n" };
        *output += &"    ".repeat(depth + 1);
        output.extend(key.map(|key| format!("{}: ", JsonValue::String(key.clone()))));
        write_indented(value, depth + 1, output);
    }
    output.extend(["\n", &"    ".repeat(depth)]);
    output.push(brackets[1]);
}

/// `json_object`: builds an object from one array of alternating keys and values, or from two
/// arrays.
fn build_object_from_arrays(
    context: &mut CallContext<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    context.meter().spend(a[0].items().len() * 8)?;
    let (first, step) = (a[0].items(), if a.len() == 1 { 2 } else { 1 });
    let keys = first.iter().step_by(step);
    let values = a.get(1).map_or(first, SqlValue::items).iter().skip(step - 1).step_by(step);
    if keys.len() != values.len() {
        bail!("2202E", "the numbers of keys and values differ");
    }
    let members = keys.zip(values).map(|(key, value)| match key {
        Text(key) => Ok((key.clone(), value.to_json()?)),
        _ => Err(error!("22004", "null value not allowed for object key")),
    });
    Ok(Json(JsonValue::object(members.collect::<SqlResult<_>>()?)))
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
///
/// A name with `json*` is registered for both `json` and `jsonb`.
pub(super) fn register(r: &mut FunctionRegistry) {
    r.add("json*_object", "text[] -> jsonb; text[], text[] -> jsonb", |c, a| {
        a.iter()
            .try_for_each(SqlValue::require_one_dimension)
            .and_then(|()| build_object_from_arrays(c, a))
    });
    r.add("jsonb_pretty", "jsonb -> text", |c, a| {
        let (bytes, depth) = a[0].measure();
        c.meter().reserve(bytes.saturating_mul(8 + depth))?;
        let mut output = String::new();
        write_indented(a[0].json(), 0, &mut output);
        Ok(SqlValue::text(output))
    });
    r.add_accessor(
        "->",
        "jsonb, text -> jsonb; jsonb, int4 -> jsonb; json, text -> json",
        |_, a| as_json(find_child(a[0].json(), &a[1], false)),
    );
    r.add_accessor(
        "->>",
        "jsonb, text -> text; jsonb, int4 -> text; json, text -> text",
        |c, a| extract_text(c, find_child(a[0].json(), &a[1], false)),
    );
    r.add_accessor("->", "json, int4 -> json", |_, a| as_json(follow_path(&a[0], &a[1..])));
    r.add_accessor("->>", "json, int4 -> text", |c, a| {
        extract_text(c, follow_path(&a[0], &a[1..]))
    });
    r.add_accessor("[]", "jsonb, text -> jsonb; jsonb, int4 -> jsonb", |_, a| {
        as_json(follow_path(&a[0], &a[1..]))
    });
    r.add_accessor("#>", "jsonb, text[] -> jsonb; json, text[] -> json", |_, a| {
        as_json(follow_path(&a[0], a[1].items()))
    });
    r.add_accessor("#>>", "jsonb, text[] -> text; json, text[] -> text", |c, a| {
        extract_text(c, follow_path(&a[0], a[1].items()))
    });
    r.add_accessor("json*_extract_path", "jsonb, text... -> jsonb", |_, a| {
        as_json(follow_path(&a[0], &a[1..]))
    });
    r.add_accessor("json*_extract_path_text", "jsonb, text... -> text", |c, a| {
        extract_text(c, follow_path(&a[0], &a[1..]))
    });
    r.add_accessor("json*_typeof", "jsonb -> text", |_, a| {
        Ok(SqlValue::text(a[0].json().kind().1))
    });
    r.add_accessor("json*_array_length", "jsonb -> int4", |_, a| {
        Ok(Int(require_array(&a[0])?.len() as i64))
    });
    r.add("@> jsonb_contains", "jsonb, jsonb -> bool", |c, a| {
        test_containment(c, a[0].json(), a[1].json())
    });
    r.add("<@ jsonb_contained", "jsonb, jsonb -> bool", |c, a| {
        test_containment(c, a[1].json(), a[0].json())
    });
    r.add("? jsonb_exists", "jsonb, text -> bool", |_, a| Ok(Bool(has_key(a[0].json(), &a[1]))));
    r.add("?| jsonb_exists_any", "jsonb, text[] -> bool", |c, a| {
        charge_pairs(c, a).map(|()| Bool(a[1].items().iter().any(|key| has_key(a[0].json(), key))))
    });
    r.add("?& jsonb_exists_all", "jsonb, text[] -> bool", |c, a| {
        charge_pairs(c, a).map(|()| {
            Bool(a[1].items().iter().all(|key| key.is_null() || has_key(a[0].json(), key)))
        })
    });
    r.add("||", "jsonb, jsonb -> jsonb", |_, a| {
        Ok(Json(match (a[0].json(), a[1].json()) {
            (JsonValue::Object(a), JsonValue::Object(b)) => {
                JsonValue::object([&a[..], &b[..]].concat())
            }
            (a, b) => JsonValue::array([list_elements(a), list_elements(b)].concat()),
        }))
    });
    r.add("-", "jsonb, text -> jsonb", |_, a| delete_keys(a[0].json(), &a[1..]));
    r.add("-", "jsonb, text[] -> jsonb", |c, a| {
        charge_pairs(c, a).and_then(|()| delete_keys(a[0].json(), a[1].items()))
    });
    r.add("-", "jsonb, int4 -> jsonb", |_, a| {
        require_array(&a[0])
            .and_then(|_| edit(&a[0], &[SqlValue::text(a[1].to_string())], PathEdit::Delete))
    });
    r.add("#-", "jsonb, text[] -> jsonb", |_, a| edit(&a[0], a[1].items(), PathEdit::Delete));
    r.add("jsonb_set", "jsonb, text[], jsonb, create_if_missing: bool = true -> jsonb", |_, a| {
        edit(&a[0], a[1].items(), PathEdit::Set { value: a[2].json(), creates: a[3].is_true() })
    });
    r.add("jsonb_insert", "jsonb, text[], jsonb, insert_after: bool = false -> jsonb", |_, a| {
        edit(&a[0], a[1].items(), PathEdit::Insert { value: a[2].json(), is_after: a[3].is_true() })
    });
    r.add("json*_strip_nulls", "jsonb -> jsonb", |_, a| Ok(Json(strip_nulls(a[0].json()))));
    r.add("to_json*", "any -> jsonb", |c, a| c.convert_to_json(&a[0]).map(Json));
    r.add("row_to_json", "record -> json", |c, a| c.convert_to_json(&a[0]).map(Json));
    r.add("array_to_json", "T[] -> json", |c, a| c.convert_to_json(&a[0]).map(Json));
    r.add_non_strict("json*_build_array", "any... -> jsonb", build_array);
    r.add_non_strict("json*_build_object", "any... -> jsonb", build_object);
    r.add_collector("json*_agg", "any -> jsonb", build_array);
    r.add_collector("json*_object_agg", "any, any -> jsonb", build_object);
    r.add("json*_array_elements", "jsonb -> setof jsonb", |c, a| {
        c.collect(require_array(&a[0])?.iter().map(Some).map(as_json))
    });
    r.add("json*_array_elements_text", "jsonb -> setof text", |c, a| {
        c.collect(require_array(&a[0])?.iter().map(Some).map(as_text))
    });
    r.add("json*_object_keys", "jsonb -> setof text", |c, a| {
        c.collect(require_object(a[0].json())?.list_members(true).map(|it| Ok(Text(it.0.clone()))))
    });
    r.add("json*_each", "jsonb -> setof entry jsonb", |c, a| list_entries(c, &a[0], as_json));
    r.add("json*_each_text", "jsonb -> setof entry text", |c, a| list_entries(c, &a[0], as_text));
    r.add("json*_to_record", "jsonb -> record", |c, a| populate_record(c, &Null, &a[0]));
    r.add("json*_to_recordset", "jsonb -> setof record", |c, a| read_records(c, &Null, &a[0]));
    r.add_non_strict("json*_populate_record", "T, jsonb -> T", |c, a| {
        if a[1].is_null() { Ok(a[0].clone()) } else { populate_record(c, &a[0], &a[1]) }
    });
    r.add_non_strict("json*_populate_recordset", "T, jsonb -> setof T", |c, a| {
        read_records(c, &a[0], &a[1])
    });
}
