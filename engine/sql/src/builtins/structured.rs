//! Functions and operators on ranges, points and bit strings.

use super::{AggregateKind, CallContext, FunctionRegistry};
use crate::base::{SqlResult, sqlstate};
use crate::value::SqlValue::*;
use crate::value::range::{RangeBound, ValueRange};
use crate::value::structured::{build_bits, build_point};
use crate::value::{SqlType, SqlValue, StructuredType};

fn return_range(context: &mut CallContext<'_, '_>, range: ValueRange) -> SqlResult<SqlValue> {
    context.meter().spend(32)?;
    let SqlType::Structured(kind) = context.result else {
        bail!(sqlstate::INTERNAL_ERROR, "expected a range type")
    };
    range.into_value(*kind)
}

fn construct_range(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let Text(brackets) = &a[2] else {
        bail!(sqlstate::DATA_EXCEPTION, "range constructor flags argument must not be null")
    };
    return_range(context, ValueRange::new(a[0].clone(), a[1].clone(), brackets)?)
}

fn intersect(a: &[SqlValue]) -> ValueRange {
    ValueRange::from_value(&a[0]).intersect(ValueRange::from_value(&a[1]))
}

fn test_containment(outer: &SqlValue, inner: &SqlValue) -> SqlResult<SqlValue> {
    Ok(Bool(ValueRange::from_value(outer).contains(&ValueRange::from_value(inner))))
}

fn test_bounds(a: &[SqlValue], test: fn(RangeBound, RangeBound) -> bool) -> SqlResult<SqlValue> {
    Ok(Bool(ValueRange::from_value(&a[0]).0.is_some_and(|(lower, upper)| test(lower, upper))))
}

/// Applies `test` to the `[lower, upper]` bounds of two ranges. It is false if either is empty.
fn test_position(
    a: &[SqlValue],
    test: fn([RangeBound; 2], [RangeBound; 2]) -> bool,
) -> SqlResult<SqlValue> {
    let ranges = ValueRange::from_value(&a[0]).0.zip(ValueRange::from_value(&a[1]).0);
    Ok(Bool(ranges.is_some_and(|(left, right)| test(left.into(), right.into()))))
}

fn combine_ranges(
    context: &mut CallContext<'_, '_>,
    a: &[SqlValue],
    combine: fn(ValueRange, ValueRange) -> SqlResult<ValueRange>,
) -> SqlResult<SqlValue> {
    return_range(context, combine(ValueRange::from_value(&a[0]), ValueRange::from_value(&a[1]))?)
}

fn intersect_all(context: &mut CallContext<'_, '_>, ranges: &[SqlValue]) -> SqlResult<SqlValue> {
    context.meter().spend(SqlValue::count_bytes(ranges) / 8)?;
    let common = ranges.iter().map(ValueRange::from_value).reduce(ValueRange::intersect);
    common.map_or(Ok(Null), |range| return_range(context, range))
}

fn register_ranges(r: &mut FunctionRegistry) {
    for (name, signature) in [
        ("int4range", "int4, int4, text as bounds: text = '[)' -> int4range"),
        ("int8range", "int8, int8, text as bounds: text = '[)' -> int8range"),
        ("numrange", "numeric, numeric, text as bounds: text = '[)' -> numrange"),
        ("daterange", "date, date, text as bounds: text = '[)' -> daterange"),
        ("tsrange", "timestamp, timestamp, text as bounds: text = '[)' -> tsrange"),
        ("tstzrange", "timestamptz, timestamptz, text as bounds: text = '[)' -> tstzrange"),
    ] {
        r.add_non_strict(name, signature, construct_range);
    }
    const PAIRS: &str = "anyrange, anyrange -> bool";
    const TESTS: &str = "anyrange -> bool";
    const BOUNDS: &str = "anyrange -> T";
    r.add_typed("&&", PAIRS, |_, a| Ok(Bool(intersect(a).0.is_some())));
    r.add_typed("<<", PAIRS, |_, a| test_position(a, |left, right| left[1] < right[0]));
    r.add_typed(">>", PAIRS, |_, a| test_position(a, |left, right| left[0] > right[1]));
    r.add_typed("&<", PAIRS, |_, a| test_position(a, |left, right| left[1] <= right[1]));
    r.add_typed("&>", PAIRS, |_, a| test_position(a, |left, right| left[0] >= right[0]));
    r.add_typed("-|-", PAIRS, |_, a| {
        test_position(a, |a, b| a[1].is_adjacent_to(&b[0]) || b[1].is_adjacent_to(&a[0]))
    });
    const COMBINED: &str = "anyrange, anyrange -> anyrange";
    r.add_typed("*", COMBINED, |c, a| return_range(c, intersect(a)));
    r.add_typed("+", COMBINED, |c, a| combine_ranges(c, a, ValueRange::unite));
    r.add_typed("-", COMBINED, |c, a| combine_ranges(c, a, ValueRange::subtract));
    r.add("range_merge", COMBINED, |c, a| combine_ranges(c, a, |a, b| Ok(a.merge(b))));
    r.add_aggregate(
        "range_intersect_agg",
        "anyrange -> anyrange",
        AggregateKind::Collect(intersect_all),
    );
    for signatures in [PAIRS, "anyrange, T -> bool"] {
        r.add_typed("@>", signatures, |_, a| test_containment(&a[0], &a[1]));
    }
    for signatures in [PAIRS, "T, anyrange -> bool"] {
        r.add_typed("<@", signatures, |_, a| test_containment(&a[1], &a[0]));
    }
    r.add_typed("lower", BOUNDS, |_, a| {
        Ok(ValueRange::from_value(&a[0]).0.map_or(Null, |(lower, _)| lower.value))
    });
    r.add_typed("upper", BOUNDS, |_, a| {
        Ok(ValueRange::from_value(&a[0]).0.map_or(Null, |(_, upper)| upper.value))
    });
    r.add("isempty", TESTS, |_, a| Ok(Bool(ValueRange::from_value(&a[0]).0.is_none())));
    r.add("lower_inc", TESTS, |_, a| test_bounds(a, |lower, _| lower.side == 0));
    r.add("upper_inc", TESTS, |_, a| test_bounds(a, |_, upper| upper.side == 0));
    r.add("lower_inf", TESTS, |_, a| test_bounds(a, |lower, _| lower.infinity != 0));
    r.add("upper_inf", TESTS, |_, a| test_bounds(a, |_, upper| upper.infinity != 0));
}

fn list_parts(value: &SqlValue) -> &[SqlValue] {
    if let Structured(value) = value { &value.parts } else { &[] }
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    register_ranges(r);
    r.add("bpcharout", "unprinted bpchar -> text", |_, a| Ok(SqlValue::text(a[0].to_string())));
    r.add_typed("||", "varbit, varbit -> varbit", |_, a| {
        Ok(build_bits(format!("{}{}", a[0], a[1]), StructuredType::VaryingBits))
    });
    r.add("point", "float8, float8 -> point", |c, a| {
        c.meter().spend(16).map(|()| build_point(a[0].float(), a[1].float()))
    });
    r.add_typed("[]", "point, int4 -> float8", |_, a| {
        let part = usize::try_from(a[1].int()).ok().and_then(|at| list_parts(&a[0]).get(at));
        Ok(part.cloned().unwrap_or_default())
    });
    r.add_typed("<->", "point, point -> float8", |_, a| {
        let (a, b) = (list_parts(&a[0]), list_parts(&a[1]));
        Ok(Float((a[0].float() - b[0].float()).hypot(a[1].float() - b[1].float())))
    });
}
