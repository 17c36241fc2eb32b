//! The functions and operators of the extension `ltree`.

use super::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::base::{SqlResult, sqlstate};
use crate::value::SqlValue::{self, Bool, Int, Null};
use crate::value::ltree::{PATTERN_EXPANSION, build_path, parse_path, parse_pattern, split_labels};

/// Splitting or comparing this many bytes of labels costs one work unit.
const LABEL_BYTES_PER_UNIT: usize = 8;

/// The text of an `ltree` or `lquery`.
fn read_text(value: &SqlValue) -> &str {
    if let SqlValue::Structured(content) = value { content.as_str() } else { "" }
}

fn list_labels<'v>(
    context: &mut CallContext<'_, '_>,
    path: &'v SqlValue,
) -> SqlResult<Vec<&'v str>> {
    let text = read_text(path);
    context.spend(text.len() / LABEL_BYTES_PER_UNIT)?;
    Ok(split_labels(text).collect())
}

/// Whether `path` is `ancestor` or lies below it.
fn is_ancestor(ancestor: &SqlValue, path: &SqlValue) -> bool {
    let prefix = read_text(ancestor);
    let rest = read_text(path).strip_prefix(prefix);
    prefix.is_empty() || rest.is_some_and(|it| it.is_empty() || it.starts_with('.'))
}

fn concatenate(_: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let paths: Vec<&str> = a.iter().map(read_text).filter(|it| !it.is_empty()).collect();
    build_path(paths.join("."))
}

/// The path of the labels from `start` up to, but not including, `end`.
fn select_labels(labels: &[&str], start: i64, end: i64) -> SqlResult<SqlValue> {
    let count = labels.len() as i64;
    if !(0..count).contains(&start) || end < start {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "invalid positions");
    }
    build_path(labels[start as usize..end.min(count) as usize].join("."))
}

/// `subpath(path, offset, length)`. Negative numbers count from the end of the path.
fn select_subpath(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let labels = list_labels(context, &a[0])?;
    let count = labels.len() as i64;
    // PostgreSQL wraps a negative offset around twice.
    let wrap = |offset: i64| if offset < 0 { count + offset } else { offset };
    let start = wrap(wrap(a[1].int()));
    let end = match a.get(2).map(SqlValue::int) {
        None => count,
        Some(length) if length < 0 => count + length,
        Some(length) => start + length,
    };
    select_labels(&labels, start, end)
}

/// `index(path, wanted, offset)`: the first position of `wanted`, or -1.
fn find_subpath(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let labels = list_labels(context, &a[0])?;
    let wanted = list_labels(context, &a[1])?;
    if wanted.is_empty() {
        return Ok(Int(-1));
    }
    let offset = a.get(2).map_or(0, SqlValue::int);
    let start = if offset < 0 { (labels.len() as i64 + offset).max(0) } else { offset };
    let comparison_units = 1 + read_text(&a[1]).len() / LABEL_BYTES_PER_UNIT;
    for (at, candidate) in labels.windows(wanted.len()).enumerate().skip(start as usize) {
        context.spend(comparison_units)?;
        if candidate == wanted.as_slice() {
            return Ok(Int(at as i64));
        }
    }
    Ok(Int(-1))
}

/// `lca`: the longest path that is a proper ancestor of all `paths`.
fn find_common_ancestor(
    context: &mut CallContext<'_, '_>,
    paths: &[SqlValue],
) -> SqlResult<SqlValue> {
    if paths.iter().any(|it| matches!(it, SqlValue::Array(_))) {
        bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must be one-dimensional");
    }
    if paths.iter().any(SqlValue::is_null) {
        bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls");
    }
    let Some(first) = paths.first() else { return Ok(Null) };
    let mut common = list_labels(context, first)?;
    for path in paths {
        context.spend(1)?;
        let mut labels = list_labels(context, path)?;
        if labels.pop().is_none() {
            return Ok(Null);
        }
        let shared = common.iter().zip(&labels).take_while(|(a, b)| a == b).count();
        common.truncate(shared);
    }
    build_path(common.join("."))
}

fn match_pattern(
    context: &mut CallContext<'_, '_>,
    path: &SqlValue,
    pattern: &SqlValue,
) -> SqlResult<SqlValue> {
    let source = read_text(pattern);
    context.spend(source.len() / 2)?;
    context.meter().reserve(source.len() * PATTERN_EXPANSION)?;
    let labels = list_labels(context, path)?;
    let pass_units = 1 + read_text(path).len() / LABEL_BYTES_PER_UNIT;
    // The positions in the path at which the items so far can end.
    let mut positions = vec![false; labels.len() + 1];
    positions[0] = true;
    for item in parse_pattern(source)? {
        context.spend(pass_units * item.weight())?;
        positions = item.advance(&labels, &positions);
    }
    Ok(Bool(positions[labels.len()]))
}

/// Registers an operator that is skipped if no operand has a type, because other types have it too.
fn add_operator(r: &mut FunctionRegistry, symbol: &str, signature: &'static str, body: ScalarBody) {
    r.register(symbol, signature, FunctionBody::Scalar(body), |it| {
        it.is_extension = true;
        it.needs_typed_argument = true;
    });
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const TEST: &str = "ltree, ltree -> bool";
    add_operator(r, "@>", TEST, |_, a| Ok(Bool(is_ancestor(&a[0], &a[1]))));
    add_operator(r, "<@", TEST, |_, a| Ok(Bool(is_ancestor(&a[1], &a[0]))));
    add_operator(r, "||", "ltree, ltree -> ltree", concatenate);
    add_operator(r, "~", "ltree, lquery -> bool", |c, a| match_pattern(c, &a[0], &a[1]));
    add_operator(r, "~", "lquery, ltree -> bool", |c, a| match_pattern(c, &a[1], &a[0]));
    r.add_extension("nlevel", "ltree -> int4", |c, a| Ok(Int(list_labels(c, &a[0])?.len() as i64)));
    r.add_extension("subltree", "ltree, int4, int4 -> ltree", |c, a| {
        select_labels(&list_labels(c, &a[0])?, a[1].int(), a[2].int())
    });
    r.add_extension("subpath", "ltree, int4 -> ltree; ltree, int4, int4 -> ltree", select_subpath);
    r.add_extension("index", "ltree, ltree -> int4; ltree, ltree, int4 -> int4", find_subpath);
    r.add_extension("lca", "unprinted ltree, ltree, ltree... -> ltree", find_common_ancestor);
    r.add_without_body("lca", "ltree, ltree -> ltree; ltree, ltree, ltree -> ltree");
    r.add_extension("lca", "ltree[] -> ltree", |c, a| find_common_ancestor(c, a[0].items()));
    r.add_extension("text2ltree", "text -> ltree", |c, a| {
        c.spend(a[0].str().len() / LABEL_BYTES_PER_UNIT)?;
        parse_path(a[0].str())
    });
    r.add_extension("ltree2text", "ltree -> text", |_, a| Ok(SqlValue::text(read_text(&a[0]))));
}
