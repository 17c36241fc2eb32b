//! Common divisors and multiples, factorials, and histogram buckets.

use num_bigint::BigInt;
use num_traits::{Signed, ToPrimitive, Zero};

use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Int, Numeric};
use crate::value::cast::check_integer;
use crate::value::number::decimal::overflow;
use crate::value::{ExactDecimal, SqlType};

/// The largest argument of `factorial` in PostgreSQL.
const POSTGRES_FACTORIAL_MAX: i64 = 32_177;

fn find_common_divisor<T: Signed + Clone>(mut a: T, mut b: T) -> T {
    while !b.is_zero() {
        let remainder = a % b.clone();
        a = b;
        b = remainder;
    }
    a.abs()
}

fn find_common_multiple<T: Signed + Clone>(a: T, b: T) -> T {
    if a.is_zero() {
        return a;
    }
    (a.clone() / find_common_divisor(a, b.clone()) * b).abs()
}

fn combine_integers(a: &[SqlValue], combine: fn(i128, i128) -> i128) -> SqlResult<SqlValue> {
    check_integer(combine(a[0].int().into(), a[1].int().into()).to_i64(), &SqlType::Int8)
}

/// Applies an integer function to two decimals, by scaling both to whole numbers.
fn combine_decimals(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    combine: fn(BigInt, BigInt) -> BigInt,
) -> SqlResult<SqlValue> {
    let [a, b] = [0, 1].map(|at| arguments[at].decimal());
    if !a.is_finite() || !b.is_finite() {
        return SqlValue::parse("NaN", &SqlType::NUMERIC);
    }
    context.meter().spend(a.weight() + b.weight())?;
    let scale = a.scale().max(b.scale());
    ExactDecimal::new(combine(a.widen(scale), b.widen(scale)), scale).map(Numeric)
}

fn compute_factorial(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    if a[0].int() < 0 {
        bail!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "factorial of a negative number is undefined");
    }
    if a[0].int() > POSTGRES_FACTORIAL_MAX {
        return Err(overflow());
    }
    let mut product = ExactDecimal::from(1);
    for factor in 2..=a[0].int() {
        context.meter().spend(4)?;
        product = product.multiply(&factor.into())?;
    }
    Ok(Numeric(product))
}

/// Returns the zero-based bucket for the arguments of [`find_bucket`], whose operand must lie
/// between the bounds.
fn locate_bucket(arguments: &[SqlValue], count: i64) -> i64 {
    if let [Numeric(operand), Numeric(first), Numeric(last), _] = arguments {
        let scale = operand.scale().max(first.scale()).max(last.scale());
        let start = first.widen(scale);
        let width = last.widen(scale) - &start;
        debug_assert!(!width.is_zero());
        return ((operand.widen(scale) - start) * count / width).to_i64().unwrap_or(0);
    }
    // Halve the numbers if their difference would overflow.
    let factor = if (arguments[2].float() - arguments[1].float()).is_finite() { 1.0 } else { 0.5 };
    let [operand, first, last] = [0, 1, 2].map(|at| arguments[at].float() * factor);
    ((count as f64 * ((operand - first) / (last - first))) as i64).min(count - 1)
}

/// `width_bucket(operand, first bound, last bound, count)`.
fn find_bucket(arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let operand = &arguments[0];
    let first_bound = &arguments[1];
    let last_bound = &arguments[2];
    let is_finite = |value: &SqlValue| match value {
        Numeric(number) => number.is_finite(),
        other => other.float().is_finite(),
    };
    let is_nan =
        if let Numeric(number) = operand { number.is_nan() } else { operand.float().is_nan() };
    let count = arguments[3].int();
    // The bounds can be in descending order.
    let direction = first_bound.cmp(last_bound);
    if count <= 0 || is_nan || direction.is_eq() || !arguments[1..3].iter().all(is_finite) {
        bail!(
            sqlstate::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION,
            "width_bucket needs a number, two different finite bounds and a positive count"
        );
    }

    // Bucket 0 lies before the first bound, and bucket `count + 1` starts at the last. The operand
    // is "before" a bound if it compares with it as the first bound does with the last.
    Ok(Int(if operand.cmp(first_bound) == direction {
        0
    } else if operand.cmp(last_bound) == direction {
        locate_bucket(arguments, count) + 1
    } else {
        count + 1
    }))
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    const INTEGERS: &str = "int4, int4 -> int4; int8, int8 -> int8";
    const DECIMALS: &str = "numeric, numeric -> numeric";
    r.add("gcd", INTEGERS, |_, a| combine_integers(a, find_common_divisor));
    r.add("lcm", INTEGERS, |_, a| combine_integers(a, find_common_multiple));
    r.add("gcd", DECIMALS, |c, a| combine_decimals(c, a, find_common_divisor));
    r.add("factorial", "int8 -> numeric", compute_factorial);
    r.add("lcm", DECIMALS, |c, a| combine_decimals(c, a, find_common_multiple));
    r.add(
        "width_bucket",
        "numeric, numeric, numeric, int4 -> int4; float8, float8, float8, int4 -> int4",
        |_, a| find_bucket(a),
    );
    r.add("width_bucket", "anycompatible, anycompatiblearray -> int4", |c, a| {
        if a[1].is_multidimensional() {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "thresholds must be one-dimensional array");
        }
        let thresholds = a[1].items();
        if thresholds.iter().any(SqlValue::is_null) {
            bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "thresholds array must not contain NULLs");
        }
        c.meter().spend(SqlValue::count_bytes(&a[..1]))?;
        Ok(Int(thresholds.partition_point(|it| it.collate(&a[0]).is_le()) as i64))
    });
}
