//! The ordered-set aggregates `percentile_cont`, `percentile_disc` and `mode`, and the signatures
//! of `ntile` and `nth_value`.
//!
//! The aggregates receive the non-null values in sorted order. For a percentile, each is followed
//! by the requested fraction, so `pairs` is `[value, fraction, value, fraction, ...]`.

use crate::base::SqlResult;
use crate::base::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use crate::builtins::{
    AggregateKind, CallContext, CollectedValues, FunctionBody, FunctionRegistry, WindowKind,
    add_values,
};
use crate::value::SqlValue;

/// Applies `compute` to a fraction, or to each one of an array.
fn map_fractions(
    context: &mut CallContext<'_, '_>,
    pairs: CollectedValues<'_>,
    fractions: &SqlValue,
    compute: fn(CollectedValues<'_>, f64) -> SqlResult<SqlValue>,
) -> SqlResult<SqlValue> {
    context.spend(4)?;
    match fractions {
        SqlValue::Float(fraction) if (0.0..=1.0).contains(fraction) => compute(pairs, *fraction),
        SqlValue::Array(all) => {
            let results = all.iter().map(|it| map_fractions(context, pairs, it, compute));
            Ok(SqlValue::array(results.collect::<SqlResult<_>>()?))
        }
        SqlValue::Null => Ok(SqlValue::Null),
        _ => {
            bail!(NUMERIC_VALUE_OUT_OF_RANGE, "percentile value {fractions} is not between 0 and 1")
        }
    }
}

fn interpolate_percentile(pairs: CollectedValues<'_>, fraction: f64) -> SqlResult<SqlValue> {
    let position = fraction * (pairs.count / 2 - 1) as f64;
    let low = &pairs.get(2 * position.floor() as usize)?;
    let high = &pairs.get(2 * position.ceil() as usize)?;
    match low {
        _ if position.fract() == 0.0 => Ok(low.clone()),
        SqlValue::Interval(start) => {
            let distance = add_values(high, &SqlValue::Interval(start.scale(|part| -part)?))?;
            let offset = distance.interval().scale(|part| part * position.fract())?;
            add_values(low, &SqlValue::Interval(offset))
        }
        _ => Ok(SqlValue::Float(low.float() + position.fract() * (high.float() - low.float()))),
    }
}

fn pick_percentile(pairs: CollectedValues<'_>, fraction: f64) -> SqlResult<SqlValue> {
    let rank = (fraction * (pairs.count / 2) as f64).ceil() as usize;
    pairs.get(2 * rank.saturating_sub(1))
}

/// The first of the most frequent values.
fn find_mode(values: CollectedValues<'_>) -> SqlResult<SqlValue> {
    let mut mode = SqlValue::Null;
    let mut mode_count = 0;
    let mut current = SqlValue::Null;
    let mut current_count = 0_usize;
    for at in 0..values.count {
        let value = values.get(at)?;
        if value != current {
            current = value;
            current_count = 0;
        }
        current_count += 1;
        if current_count > mode_count {
            mode.clone_from(&current);
            mode_count = current_count;
        }
    }
    Ok(mode)
}

pub(in crate::builtins) fn register(registry: &mut FunctionRegistry) {
    use AggregateKind::Summarize;
    registry.add_aggregate(
        "percentile_cont",
        "unprinted float8, float8 -> float8; unprinted interval, float8 -> interval; \
         unprinted float8, float8[] -> float8[]; unprinted interval, float8[] -> interval[]",
        Summarize(|c, pairs| map_fractions(c, pairs, &pairs.get(1)?, interpolate_percentile)),
    );
    registry.add_aggregate(
        "percentile_disc",
        "unprinted T, float8 -> T; unprinted T, float8[] -> T[]",
        Summarize(|c, pairs| map_fractions(c, pairs, &pairs.get(1)?, pick_percentile)),
    );
    // PostgreSQL lists the fraction first.
    registry.add_without_body(
        "percentile_cont",
        "float8, float8 -> float8; float8, interval -> interval; \
         float8[], float8 -> float8[]; float8[], interval -> interval[]",
    );
    registry.add_without_body("percentile_disc", "float8, T -> T; float8[], T -> T[]");
    registry.add_aggregate("mode", "T -> T", Summarize(|_, values| find_mode(values)));
    registry.register("ntile", "int4 -> int4", FunctionBody::Window(WindowKind::Tile), |_| {});
    registry.register("nth_value", "T, int4 -> T", FunctionBody::Window(WindowKind::Nth), |_| {});
}
