//! The functions and operators that only `jsonb` has: containment, existence and editing.

pub(super) mod build;
pub(super) mod path;
pub(super) mod read;
pub(super) mod sql_json;

use super::{CallContext, FunctionRegistry};
use crate::base::limits::BYTES_PER_UNIT;
use crate::base::{SqlResult, sqlstate};
use crate::value::JsonValue;
use crate::value::SqlValue::{self, Bool, Json, Null, Text};

/// The position among `length` elements, counted from the end if `index` is negative.
pub(super) fn resolve_index(length: usize, index: i64) -> Option<usize> {
    usize::try_from(if index < 0 { index + length as i64 } else { index })
        .ok()
        .filter(|at| *at < length)
}

fn list_elements(json: &JsonValue) -> &[JsonValue] {
    if let JsonValue::Array(items) = json { items } else { std::slice::from_ref(json) }
}

fn is_string(json: &JsonValue, wanted: &SqlValue) -> bool {
    matches!((json, wanted), (JsonValue::String(a), Text(b)) if a == b)
}

fn has_key(json: &JsonValue, key: &SqlValue) -> bool {
    matches!(key, Text(key) if json.get(key).is_some())
        || list_elements(json).iter().any(|item| is_string(item, key))
}

/// Charges for comparing each part of the first argument with each element of the second.
fn charge_pairs(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<()> {
    context
        .meter()
        .spend(arguments[0].measure().0 / (2 * BYTES_PER_UNIT) * arguments[1].items().len())
}

/// The recursive part of `outer @> inner`.
fn contains(
    context: &mut CallContext<'_, '_>,
    outer: &JsonValue,
    inner: &JsonValue,
) -> SqlResult<bool> {
    context
        .meter()
        .spend(1 + if inner.is_scalar() { inner.measure().0 / BYTES_PER_UNIT } else { 0 })?;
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
    let Text(key) = step else { bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "a path element is null") };
    Ok(match json {
        JsonValue::Object(members) => match (json.get(key), edit) {
            (Some(child), _) if !rest.is_empty() => {
                json.with_member(key, edit_path(child, rest, edit)?)
            }
            _ if !rest.is_empty() => json.clone(),
            (_, PathEdit::Delete) => {
                JsonValue::object(members.iter().filter(|it| it.0 != *key).cloned().collect())
            }
            (Some(_), PathEdit::Insert { .. }) => {
                bail!(sqlstate::INVALID_PARAMETER_VALUE, "cannot replace existing key")
            }
            (None, PathEdit::Set { creates: false, .. }) => json.clone(),
            (_, PathEdit::Set { value, .. } | PathEdit::Insert { value, .. }) => {
                json.with_member(key, value.clone())
            }
        },
        JsonValue::Array(items) => {
            let index = key.parse::<i32>().map_err(|_| {
                error!(
                    sqlstate::INVALID_TEXT_REPRESENTATION,
                    "the path element \"{key}\" is not an integer"
                )
            })?;
            let mut items = items.to_vec();
            match (resolve_index(items.len(), index.into()), edit) {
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
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "cannot change a path in a scalar");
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
        _ => bail!(sqlstate::INVALID_PARAMETER_VALUE, "cannot delete from scalar"),
    }))
}

fn strip_nulls(json: &JsonValue, strips_elements: bool) -> JsonValue {
    let strip = |json: &JsonValue| strip_nulls(json, strips_elements);
    match json {
        JsonValue::Array(items) => {
            let kept = items.iter().filter(|item| !strips_elements || **item != JsonValue::Null);
            JsonValue::array(kept.map(strip).collect())
        }
        JsonValue::Object(members) => {
            let kept = members.iter().filter(|(_, value)| *value != JsonValue::Null);
            JsonValue::object(kept.map(|(key, value)| (key.clone(), strip(value))).collect())
        }
        scalar => scalar.clone(),
    }
}

/// `jsonb_set_lax`, whose last argument says what a `NULL` replacement means.
fn set_lax(_: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    if a[0].is_null() || a[1].is_null() || a[3].is_null() {
        return Ok(Null);
    }
    let set = |value: &JsonValue| {
        edit(&a[0], a[1].items(), PathEdit::Set { value, creates: a[3].is_true() })
    };
    match (&a[2], a[4].to_string().as_str()) {
        (Json(value), _) if !a[4].is_null() => set(value),
        (_, "use_json_null") => set(&JsonValue::Null),
        (_, "delete_key") => edit(&a[0], a[1].items(), PathEdit::Delete),
        (_, "return_target") => Ok(a[0].clone()),
        (_, "raise_exception") => {
            bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "JSON value must not be null")
        }
        _ => bail!(
            sqlstate::INVALID_PARAMETER_VALUE,
            "null_value_treatment must be delete_key, return_target, use_json_null or \
             raise_exception"
        ),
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

pub(super) fn register(r: &mut FunctionRegistry) {
    r.add("jsonb_pretty", "jsonb -> text", |c, a| {
        let (bytes, depth) = a[0].measure();
        c.meter().reserve(bytes.saturating_mul(8 + depth))?;
        let mut output = String::new();
        write_indented(a[0].json(), 0, &mut output);
        Ok(SqlValue::text(output))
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
    r.add("|| jsonb_concat", "jsonb, jsonb -> jsonb", |_, a| {
        Ok(Json(match (a[0].json(), a[1].json()) {
            (JsonValue::Object(a), JsonValue::Object(b)) => {
                JsonValue::object([&a[..], &b[..]].concat())
            }
            (a, b) => JsonValue::array([list_elements(a), list_elements(b)].concat()),
        }))
    });
    r.add("- jsonb_delete", "jsonb, text -> jsonb", |_, a| delete_keys(a[0].json(), &a[1..]));
    for (name, signature) in [
        ("-", "jsonb, text[] -> jsonb"),
        ("jsonb_delete", "from_json: jsonb as jsonb, path_elems: text... as text[] -> jsonb"),
    ] {
        r.add(name, signature, |c, a| {
            charge_pairs(c, a).and_then(|()| delete_keys(a[0].json(), a[1].items()))
        });
    }
    r.add("- jsonb_delete", "jsonb, int4 -> jsonb", |_, a| {
        a[0].require_json_type("array")
            .and_then(|()| edit(&a[0], &[SqlValue::text(a[1].to_string())], PathEdit::Delete))
    });
    r.add("#- jsonb_delete_path", "jsonb, text[] -> jsonb", |_, a| {
        edit(&a[0], a[1].items(), PathEdit::Delete)
    });
    r.add(
        "jsonb_set",
        "jsonb_in: jsonb as jsonb, path: text[] as text[], replacement: jsonb as jsonb, \
         create_if_missing: bool = true -> jsonb",
        |_, a| {
            edit(&a[0], a[1].items(), PathEdit::Set { value: a[2].json(), creates: a[3].is_true() })
        },
    );
    r.add(
        "jsonb_insert",
        "jsonb_in: jsonb as jsonb, path: text[] as text[], replacement: jsonb as jsonb, \
         insert_after: bool = false -> jsonb",
        |_, a| {
            edit(
                &a[0],
                a[1].items(),
                PathEdit::Insert { value: a[2].json(), is_after: a[3].is_true() },
            )
        },
    );
    r.add_non_strict(
        "jsonb_set_lax",
        "jsonb_in: jsonb, path: text[], replacement: jsonb, create_if_missing: bool = true, \
         null_value_treatment: text = use_json_null -> jsonb",
        set_lax,
    );
    r.add("jsonb_strip_nulls", "target: jsonb, strip_in_arrays: bool = false -> jsonb", |_, a| {
        Ok(Json(strip_nulls(a[0].json(), a[1].is_true())))
    });
}
