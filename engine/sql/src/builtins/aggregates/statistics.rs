//! Aggregates for variance and standard deviation, and the bitwise ones and `any_value`. Each
//! receives all non-null values of its group at once.

use super::regression::check_deviation;
use crate::base::SqlResult;
use crate::builtins::{AggregateKind, CallContext, CollectedValues, FunctionRegistry};
use crate::value::SqlValue::*;
use crate::value::number::decimal::RoundingMode;
use crate::value::{ExactDecimal, SqlType, SqlValue};

/// The variance with the divisor `n - lost_degrees`: 1 for a sample, and 0 for a population.
fn compute_variance(
    context: &mut CallContext<'_, '_>,
    values: CollectedValues<'_>,
    lost_degrees: usize,
) -> SqlResult<SqlValue> {
    let count = values.count;
    if count <= lost_degrees {
        return Ok(Null);
    }
    let count_units = |value: &SqlValue| 8 + SqlValue::count_bytes(std::slice::from_ref(value)) / 4;
    if let Float(_) = values.get(0)? {
        // The Youngs-Cramer algorithm, which gives PostgreSQL's rounding errors.
        let mut sum = 0.0;
        let mut squares = 0.0;
        for before in 0..count {
            let value = values.get(before)?;
            context.spend(count_units(&value))?;
            sum += value.float();
            let deviation = value.float() * (before + 1) as f64 - sum;
            squares += deviation * deviation / (before * (before + 1)).max(1) as f64;
        }
        let squares = check_deviation(squares, values)?;
        return Ok(Float(squares / (count - lost_degrees) as f64));
    }
    let (mut sum, mut squares) = (ExactDecimal::from(0), ExactDecimal::from(0));
    for at in 0..count {
        let value = values.get(at)?;
        context.spend(count_units(&value))?;
        let value = value.cast(&SqlType::Unknown, &SqlType::NUMERIC, context.meter())?;
        let number = value.decimal();
        (sum, squares) = (sum.add(number)?, squares.add(&number.multiply(number)?)?);
    }
    // The variance is (n * sum(x²) - sum(x)²) / (n * (n - lost_degrees)).
    let spread = squares.multiply(&(count as i64).into())?.add(&sum.multiply(&sum)?.negate())?;
    if spread.sign() == 0 {
        return Ok(Numeric(0.into()));
    }
    spread.divide(&((count * (count - lost_degrees)) as i64).into()).map(Numeric)
}

fn fold_bits(values: CollectedValues<'_>, combine: fn(i64, i64) -> i64) -> SqlResult<SqlValue> {
    let mut bits = values.get(0)?.int();
    for at in 1..values.count {
        bits = combine(bits, values.get(at)?.int());
    }
    Ok(Int(bits))
}

fn take_root(variance: SqlValue) -> SqlResult<SqlValue> {
    Ok(match variance {
        Float(number) => Float(number.sqrt()),
        Numeric(number) => {
            Numeric(number.square_root()?.round(number.scale(), RoundingMode::HalfAwayFromZero)?)
        }
        null => null,
    })
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    use AggregateKind::Summarize;
    const NUMBERS: &str =
        "int2 -> numeric; int4 -> numeric; int8 -> numeric; numeric -> numeric; float8 -> float8";
    const INTEGERS: &str = "int2 -> int2; int4 -> int4; int8 -> int8";
    r.add_aggregate("variance var_samp", NUMBERS, Summarize(|c, a| compute_variance(c, a, 1)));
    r.add_aggregate("var_pop", NUMBERS, Summarize(|c, a| compute_variance(c, a, 0)));
    r.add_aggregate(
        "stddev stddev_samp",
        NUMBERS,
        Summarize(|c, a| take_root(compute_variance(c, a, 1)?)),
    );
    r.add_aggregate("stddev_pop", NUMBERS, Summarize(|c, a| take_root(compute_variance(c, a, 0)?)));
    r.add_aggregate("bit_and", INTEGERS, Summarize(|_, a| fold_bits(a, |all, it| all & it)));
    r.add_aggregate("bit_or", INTEGERS, Summarize(|_, a| fold_bits(a, |all, it| all | it)));
    r.add_aggregate("bit_xor", INTEGERS, Summarize(|_, a| fold_bits(a, |all, it| all ^ it)));
    r.add_aggregate("any_value", "T -> T", Summarize(|_, a| a.get(0)));
}
