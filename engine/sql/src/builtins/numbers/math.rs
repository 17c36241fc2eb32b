//! Arithmetic, mathematical functions, vectors, and the aggregates and window functions on them.

use std::cmp::Ordering;

use crate::base::{SqlResult, sqlstate};
use crate::builtins::{AggregateKind, FunctionBody, FunctionRegistry, WindowKind};
use crate::value::SqlValue::*;
use crate::value::cast::{check_integer, narrow_float};
use crate::value::number::decimal::{RoundingMode, division_by_zero};
use crate::value::{ExactDecimal, SqlType, SqlValue};

const BINARY_INTEGER: &str = "int2, int2 -> int2; int4, int4 -> int4; int8, int8 -> int8";
const BINARY_NUMERIC: &str = "int2, int2 -> int2; int4, int4 -> int4; int8, int8 -> int8; \
         numeric, numeric -> numeric; float4, float4 -> float4; \
         float8, float8 -> float8; float4, float8 -> float8; \
         float8, float4 -> float8";
const UNARY_NUMERIC: &str = "int2 -> int2; int4 -> int4; int8 -> int8; numeric -> numeric; \
         float4 -> float4; float8 -> float8";
const UNARY_FRACTIONAL: &str = "numeric -> numeric; float8 -> float8";

fn check_bigint(number: Option<i64>) -> SqlResult<SqlValue> {
    check_integer(number, &SqlType::Int8)
}

/// Wraps a floating-point result. Fails if finite `inputs` overflowed to infinity, or underflowed
/// to zero although `can_be_zero` is false.
fn check_float(result: f64, inputs: &[&SqlValue], can_be_zero: bool) -> SqlResult<SqlValue> {
    let is_finite = inputs.iter().all(|input| input.float().is_finite());
    if is_finite && (result.is_infinite() || result == 0.0 && !can_be_zero) {
        bail!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow or underflow");
    }
    if inputs.iter().all(|input| matches!(input, Real(_))) {
        narrow_float(result)
    } else {
        Ok(Float(result))
    }
}

pub(crate) fn add_values(a: &SqlValue, b: &SqlValue) -> SqlResult<SqlValue> {
    match a {
        Int(a) => check_bigint(a.checked_add(b.int())),
        Numeric(a) => a.add(b.decimal()).map(Numeric),
        Interval(a) => a.add(b.interval(), 1).map(Interval),
        _ => check_float(a.float() + b.float(), &[a, b], true),
    }
}

fn negate(value: &SqlValue) -> SqlResult<SqlValue> {
    match value {
        Int(number) => check_bigint(number.checked_neg()),
        Numeric(number) => Ok(Numeric(number.negate())),
        Real(number) => Ok(Real(-number)),
        other => Ok(Float(-other.float())),
    }
}

fn check_divisor(operands: &[SqlValue]) -> SqlResult<()> {
    let is_nan = matches!(operands[0], Real(_) | Float(_)) && operands[0].float().is_nan();
    if matches!(operands[1], Int(0) | Real(0.0) | Float(0.0)) && !is_nan {
        Err(division_by_zero())
    } else {
        Ok(())
    }
}

fn round(
    arguments: &[SqlValue],
    mode: RoundingMode,
    round_float: fn(f64) -> f64,
) -> SqlResult<SqlValue> {
    match &arguments[0] {
        Numeric(number) => {
            let scale = arguments.get(1).map_or(0, SqlValue::int);
            number.round(scale, mode).map(Numeric)
        }
        other => Ok(Float(round_float(other.float()))),
    }
}

fn read_scale(number: &ExactDecimal) -> SqlValue {
    if number.is_finite() { Int(number.scale()) } else { Null }
}

/// The sum of `term` over the dimensions of two vectors.
fn sum_terms(a: &SqlValue, b: &SqlValue, term: fn(f32, f32) -> f32) -> SqlResult<f64> {
    let (a, b) = (a.vector(), b.vector());
    if a.len() != b.len() {
        bail!(sqlstate::DATA_EXCEPTION, "different vector dimensions {} and {}", a.len(), b.len());
    }
    Ok(a.iter().zip(b).map(|(a, b)| term(*a, *b)).sum::<f32>().into())
}

fn dot_product(a: &SqlValue, b: &SqlValue) -> SqlResult<f64> {
    sum_terms(a, b, |a, b| a * b)
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("+", BINARY_NUMERIC, |_, a| add_values(&a[0], &a[1]));
    r.add("int4pl", "int4, int4 -> int4", |_, a| add_values(&a[0], &a[1]));
    r.add("-", BINARY_NUMERIC, |_, a| match a {
        [Int(a), Int(b)] => check_bigint(a.checked_sub(*b)),
        _ => add_values(&a[0], &negate(&a[1])?),
    });
    r.add("*", BINARY_NUMERIC, |_, a| match a {
        [Int(a), Int(b)] => check_bigint(a.checked_mul(*b)),
        [Numeric(a), Numeric(b)] => a.multiply(b).map(Numeric),
        _ => check_float(
            a[0].float() * a[1].float(),
            &[&a[0], &a[1]],
            a[0].float() == 0.0 || a[1].float() == 0.0,
        ),
    });
    r.add("/", BINARY_NUMERIC, |_, a| match check_divisor(a).map(|()| a)? {
        [Int(a), Int(b)] => check_bigint(a.checked_div(*b)),
        [Numeric(a), Numeric(b)] => a.divide(b).map(Numeric),
        _ => check_float(a[0].float() / a[1].float(), &[&a[0], &a[1]], a[0].float() == 0.0),
    });
    r.add("% mod", BINARY_INTEGER, |_, a| {
        check_divisor(a).map(|()| Int(a[0].int().wrapping_rem(a[1].int())))
    });
    r.add("% mod", "numeric, numeric -> numeric", |_, a| {
        a[0].decimal().remainder(a[1].decimal()).map(Numeric)
    });
    r.add("div", "numeric, numeric -> numeric", |_, a| {
        a[0].decimal().divide_to(a[1].decimal(), 0, RoundingMode::TowardZero).map(Numeric)
    });
    r.add("-", UNARY_NUMERIC, |_, a| negate(&a[0]));
    r.add("+", UNARY_NUMERIC, |_, a| Ok(a[0].clone()));
    r.add("abs @", UNARY_NUMERIC, |_, a| {
        let is_negative = match &a[0] {
            Int(number) => *number < 0,
            Numeric(number) => number.sign() < 0,
            other => other.float().is_sign_negative(),
        };
        if is_negative { negate(&a[0]) } else { Ok(a[0].clone()) }
    });
    r.add("&", BINARY_INTEGER, |_, a| Ok(Int(a[0].int() & a[1].int())));
    r.add("|", BINARY_INTEGER, |_, a| Ok(Int(a[0].int() | a[1].int())));
    r.add("#", BINARY_INTEGER, |_, a| Ok(Int(a[0].int() ^ a[1].int())));
    r.add("~", "int2 -> int2; int4 -> int4; int8 -> int8", |_, a| Ok(Int(!a[0].int())));
    r.add("<<", "int2, int4 -> int2", |_, a| {
        Ok(Int(((a[0].int() as i32).wrapping_shl(a[1].int() as u32) as i16).into()))
    });
    r.add("<<", "int4, int4 -> int4", |_, a| {
        Ok(Int((a[0].int() as i32).wrapping_shl(a[1].int() as u32).into()))
    });
    r.add("<<", "int8, int4 -> int8", |_, a| Ok(Int(a[0].int().wrapping_shl(a[1].int() as u32))));
    r.add(">>", "int2, int4 -> int2; int4, int4 -> int4", |_, a| {
        Ok(Int((a[0].int() as i32).wrapping_shr(a[1].int() as u32).into()))
    });
    r.add(">>", "int8, int4 -> int8", |_, a| Ok(Int(a[0].int().wrapping_shr(a[1].int() as u32))));

    const SCALED: &str = "numeric -> numeric; float8 -> float8; numeric, int4 -> numeric";
    r.add("round", SCALED, |_, a| round(a, RoundingMode::HalfAwayFromZero, f64::round_ties_even));
    r.add("trunc", SCALED, |_, a| round(a, RoundingMode::TowardZero, f64::trunc));
    r.add("floor", UNARY_FRACTIONAL, |_, a| round(a, RoundingMode::Floor, f64::floor));
    r.add("ceil ceiling", UNARY_FRACTIONAL, |_, a| round(a, RoundingMode::Ceiling, f64::ceil));
    r.add("sign", "numeric -> numeric", |_, a| {
        Ok(if a[0].decimal().is_nan() {
            a[0].clone()
        } else {
            Numeric(a[0].decimal().sign().into())
        })
    });
    r.add("sign", "float8 -> float8", |_, a| {
        Ok(Float(f64::from(i8::from(a[0].float() > 0.0) - i8::from(a[0].float() < 0.0))))
    });
    r.add("scale", "numeric -> int4", |_, a| Ok(read_scale(a[0].decimal())));
    r.add("min_scale", "numeric -> int4", |_, a| Ok(read_scale(&a[0].decimal().trim_scale())));
    r.add("trim_scale", "numeric -> numeric", |_, a| Ok(Numeric(a[0].decimal().trim_scale())));

    const VECTORS: &str = "vector, vector -> float8";
    r.add("<-> l2_distance", VECTORS, |_, a| {
        Ok(Float(sum_terms(&a[0], &a[1], |a, b| (a - b) * (a - b))?.sqrt()))
    });
    r.add("inner_product", VECTORS, |_, a| dot_product(&a[0], &a[1]).map(Float));
    r.add("<#>", VECTORS, |_, a| Ok(Float(-dot_product(&a[0], &a[1])?)));
    r.add("<=> cosine_distance", VECTORS, |_, a| {
        let lengths = (dot_product(&a[0], &a[0])? * dot_product(&a[1], &a[1])?).sqrt();
        Ok(Float(1.0 - (dot_product(&a[0], &a[1])? / lengths).clamp(-1.0, 1.0)))
    });
    r.add("vector_dims", "vector -> int4", |_, a| Ok(Int(a[0].vector().len() as i64)));

    r.add_aggregate("count", "-> int8; any -> int8", AggregateKind::Count);
    r.add_aggregate(
        "sum",
        "int2 -> int8; int4 -> int8; int8 -> numeric; numeric -> numeric; \
         float4 -> float4; float8 -> float8; interval -> interval",
        AggregateKind::Sum,
    );
    r.add_aggregate(
        "avg",
        "int2 -> numeric; int4 -> numeric; int8 -> numeric; numeric -> numeric; \
         float8 -> float8; interval -> interval",
        AggregateKind::Average,
    );
    r.add_aggregate("min", "unprinted T -> T", AggregateKind::Extreme(Ordering::Less));
    r.add_aggregate("max", "unprinted T -> T", AggregateKind::Extreme(Ordering::Greater));
    r.add_without_body(
        "min max",
        "T[] -> T[]; anyenum -> anyenum; record -> record; bpchar -> bpchar; bytea -> bytea; \
         citext -> citext; text -> text; int2 -> int2; int4 -> int4; int8 -> int8; oid -> oid; \
         numeric -> numeric; float4 -> float4; float8 -> float8; inet -> inet; date -> date; \
         interval -> interval; time -> time; timetz -> timetz; timestamp -> timestamp; \
         timestamptz -> timestamptz",
    );
    r.add_aggregate("bool_and every", "bool -> bool", AggregateKind::Extreme(Ordering::Less));
    r.add_aggregate("bool_or", "bool -> bool", AggregateKind::Extreme(Ordering::Greater));

    const SHIFTED: &str =
        "T -> T; T, int4 -> T; anycompatible, int4, anycompatible -> anycompatible";
    for (name, signatures, kind) in [
        ("row_number", "-> int8", WindowKind::RowNumber),
        ("rank", "-> int8", WindowKind::Rank),
        ("dense_rank", "-> int8", WindowKind::DenseRank),
        ("percent_rank", "-> float8", WindowKind::PercentRank),
        ("cume_dist", "-> float8", WindowKind::CumulativeShare),
        ("lag", SHIFTED, WindowKind::Shift(-1)),
        ("lead", SHIFTED, WindowKind::Shift(1)),
        ("first_value", "T -> T", WindowKind::First),
        ("last_value", "T -> T", WindowKind::Last),
    ] {
        r.register(name, signatures, FunctionBody::Window(kind), |_| {});
    }
}
