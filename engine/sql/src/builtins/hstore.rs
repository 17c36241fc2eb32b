//! The functions and operators of the extension `hstore`.

use std::collections::BTreeSet;

use super::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::base::{SqlResult, sqlstate};
use crate::value::SqlValue::{Bool, Null, Text};
use crate::value::hstore::{HstorePair, build_hstore, build_pair};
use crate::value::{JsonValue, SqlType, SqlValue};

/// The cost in work units of sorting one pair, or of finding one key.
const PAIR_UNITS: usize = 16;
/// Formatting this many bytes of keys and values costs one work unit.
const FORMATTED_BYTES_PER_UNIT: usize = 4;

/// Builds an `hstore` from `pairs`, and charges for the work and the memory.
fn build(context: &mut CallContext<'_, '_>, pairs: Vec<HstorePair>) -> SqlResult<SqlValue> {
    let bytes: usize = pairs.iter().map(|(key, value)| key.len() + value.measure().0).sum();
    context.spend(pairs.len() * PAIR_UNITS + bytes / FORMATTED_BYTES_PER_UNIT)?;
    // Escaping can double the size.
    context.meter().reserve(bytes * 2)?;
    Ok(build_hstore(pairs))
}

fn to_text(value: &JsonValue) -> SqlValue {
    value.to_text().map_or(Null, Text)
}

fn find_value(map: &SqlValue, key: &SqlValue) -> SqlValue {
    let Text(key) = key else { return Null };
    map.hstore().get(key).map_or(Null, to_text)
}

fn has_pair(map: &SqlValue, (key, value): &HstorePair) -> bool {
    map.hstore().get(key).is_some_and(|found| found.to_text() == value.to_text())
}

/// The elements of a `text[]`. A null array has none.
fn list_strings<'v>(
    context: &mut CallContext<'_, '_>,
    array: &'v SqlValue,
) -> SqlResult<&'v [SqlValue]> {
    let SqlValue::Array(items) = array else { return Ok(&[]) };
    if matches!(items.first(), Some(SqlValue::Array(_))) {
        refuse!("a multidimensional array in a function of hstore", "Use one dimension.");
    }
    context.spend(items.len() * PAIR_UNITS)?;
    Ok(array.items())
}

/// The distinct elements of a `text[]`, without nulls.
fn collect_keys<'v>(
    context: &mut CallContext<'_, '_>,
    array: &'v SqlValue,
) -> SqlResult<BTreeSet<&'v str>> {
    Ok(list_strings(context, array)?.iter().filter(|it| !it.is_null()).map(SqlValue::str).collect())
}

/// Builds an `hstore` from the pairs of `map` that `keeps` accepts.
fn filter_pairs(
    context: &mut CallContext<'_, '_>,
    map: &SqlValue,
    keeps: impl Fn(&HstorePair) -> bool,
) -> SqlResult<SqlValue> {
    let pairs = map.hstore().members();
    context.spend(pairs.len() * PAIR_UNITS)?;
    build(context, pairs.iter().filter(|pair| keeps(pair)).cloned().collect())
}

/// Whether `outer` has every pair of `inner`, as in `outer @> inner`.
fn contains(
    context: &mut CallContext<'_, '_>,
    outer: &SqlValue,
    inner: &SqlValue,
) -> SqlResult<SqlValue> {
    let pairs = inner.hstore().members();
    context.spend(pairs.len() * PAIR_UNITS)?;
    Ok(Bool(pairs.iter().all(|pair| has_pair(outer, pair))))
}

fn list_keys(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    context.collect(a[0].hstore().members().iter().map(|(key, _)| Ok(Text(key.clone()))))
}

fn list_values(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    context.collect(a[0].hstore().members().iter().map(|(_, value)| Ok(to_text(value))))
}

fn convert_to_json(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let target = context.result;
    a[0].clone().cast(&SqlType::HSTORE, target, context.meter())
}

/// Registers an overload of `hstore()` that is not strict, because a value can be null.
fn add_constructor(r: &mut FunctionRegistry, signature: &'static str, body: ScalarBody) {
    r.register("hstore", signature, FunctionBody::Scalar(body), |it| {
        it.is_extension = true;
        it.is_strict = false;
    });
}

fn register_constructors(r: &mut FunctionRegistry) {
    add_constructor(r, "text, text -> hstore", |c, a| {
        if a[0].is_null() { Ok(Null) } else { build(c, vec![build_pair(&a[0], &a[1])?]) }
    });
    add_constructor(r, "text[], text[] -> hstore", |c, a| {
        if a[0].is_null() {
            return Ok(Null);
        }
        let keys = list_strings(c, &a[0])?;
        let values = list_strings(c, &a[1])?;
        if !a[1].is_null() && keys.len() != values.len() {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "arrays must have same bounds");
        }
        let pairs = keys
            .iter()
            .enumerate()
            .map(|(at, key)| build_pair(key, values.get(at).unwrap_or(&Null)));
        build(c, pairs.collect::<SqlResult<_>>()?)
    });
    r.add_extension("hstore", "text[] -> hstore", |c, a| {
        let (pairs, rest) = list_strings(c, &a[0])?.as_chunks::<2>();
        if !rest.is_empty() {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must have even number of elements");
        }
        build(c, pairs.iter().map(|[key, value]| build_pair(key, value)).collect::<SqlResult<_>>()?)
    });
    r.add_extension("hstore", "record -> hstore", |c, a| {
        let SqlValue::Row(row_type, _) = &a[0] else { return Ok(Null) };
        let mut pairs: Vec<HstorePair> = Vec::new();
        for ((name, _), value) in row_type.fields.iter().zip(a[0].items()) {
            let value = if value.is_null() {
                JsonValue::Null
            } else {
                JsonValue::String(c.format(value)?.into())
            };
            pairs.push((name.as_str().into(), value));
        }
        build(c, pairs)
    });
}

/// Registers all functions and operators. A name such as `"? exist"` lists aliases, separated by
/// spaces. In each body, `c` is the call's context and `a` holds its arguments.
pub(super) fn register(r: &mut FunctionRegistry) {
    register_constructors(r);
    r.add_extension("->", "hstore, text -> text", |_, a| Ok(find_value(&a[0], &a[1])));
    r.add_extension("->", "hstore, text[] -> text[]", |c, a| {
        let keys = list_strings(c, &a[1])?;
        c.collect(keys.iter().map(|key| Ok(find_value(&a[0], key))))
    });
    r.add_extension("? exist", "hstore, text -> bool", |_, a| {
        Ok(Bool(a[0].hstore().get(a[1].str()).is_some()))
    });
    r.add_extension("defined", "hstore, text -> bool", |_, a| {
        Ok(Bool(!find_value(&a[0], &a[1]).is_null()))
    });
    r.add_extension("?|", "hstore, text[] -> bool", |c, a| {
        Ok(Bool(collect_keys(c, &a[1])?.iter().any(|key| a[0].hstore().get(key).is_some())))
    });
    r.add_extension("?&", "hstore, text[] -> bool", |c, a| {
        Ok(Bool(collect_keys(c, &a[1])?.iter().all(|key| a[0].hstore().get(key).is_some())))
    });
    r.add_extension("@>", "hstore, hstore -> bool", |c, a| contains(c, &a[0], &a[1]));
    r.add_extension("<@", "hstore, hstore -> bool", |c, a| contains(c, &a[1], &a[0]));
    r.add_extension("||", "hstore, hstore -> hstore", |c, a| {
        // The right operand comes first, because the first pair with each key is kept.
        build(c, [a[1].hstore().members(), a[0].hstore().members()].concat())
    });
    r.add_extension("- delete", "hstore, text -> hstore", |c, a| {
        filter_pairs(c, &a[0], |(key, _)| **key != *a[1].str())
    });
    r.add_extension("- delete", "hstore, text[] -> hstore", |c, a| {
        let keys = collect_keys(c, &a[1])?;
        filter_pairs(c, &a[0], |(key, _)| !keys.contains(&**key))
    });
    r.add_extension("- delete", "hstore, hstore -> hstore", |c, a| {
        filter_pairs(c, &a[0], |pair| !has_pair(&a[1], pair))
    });
    r.add_extension("slice", "hstore, text[] -> hstore", |c, a| {
        let keys = collect_keys(c, &a[1])?;
        filter_pairs(c, &a[0], |(key, _)| keys.contains(&**key))
    });
    r.add_extension("akeys", "hstore -> text[]", list_keys);
    r.add_extension("skeys", "hstore -> setof text", list_keys);
    r.add_extension("avals", "hstore -> text[]", list_values);
    r.add_extension("svals", "hstore -> setof text", list_values);
    r.add_extension("each", "hs: hstore as hstore -> setof entry text", |c, a| {
        let SqlType::Row(entry) = c.result else { return Ok(Null) };
        let pairs = a[0].hstore().members().iter();
        c.collect(
            pairs.map(|(key, value)| {
                Ok(SqlValue::row(entry, vec![Text(key.clone()), to_text(value)]))
            }),
        )
    });
    r.add_extension("hstore_to_json*", "hstore -> jsonb", convert_to_json);
}
