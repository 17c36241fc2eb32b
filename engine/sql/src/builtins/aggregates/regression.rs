//! Aggregates over pairs of numbers: covariance, correlation and linear regression.

use crate::base::SqlResult;
use crate::base::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use crate::builtins::{AggregateKind, CollectedValues, FunctionRegistry, SummaryBody};
use crate::value::SqlValue;

/// The sums of `x` and `y`, and of the products of their deviations from their means.
#[derive(Default)]
struct DeviationSums {
    count: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

impl DeviationSums {
    /// One step of the Youngs-Cramer algorithm, which is numerically stable.
    fn add(&mut self, x: f64, y: f64) {
        self.count += 1.0;
        self.x += x;
        self.y += y;
        let dx = x * self.count - self.x;
        let dy = y * self.count - self.y;
        let scale = (self.count * (self.count - 1.0)).max(1.0).recip();
        self.xx += dx * dx * scale;
        self.yy += dy * dy * scale;
        self.xy += dx * dy * scale;
    }
}

/// Fails if a sum is not finite although all `inputs` are. Otherwise such a sum is `NaN`.
pub(in crate::builtins) fn check_deviation(
    sum: f64,
    inputs: CollectedValues<'_>,
) -> SqlResult<f64> {
    if sum.is_finite() {
        return Ok(sum);
    }
    for at in 0..inputs.count {
        let input = inputs.get(at)?;
        if !input.is_null() && !input.float().is_finite() {
            return Ok(f64::NAN);
        }
    }
    bail!(NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow")
}

/// Applies `formula` to the arguments `[y, x, y, x, ...]`. The executor has already dropped the
/// rows with a null `y`, and those with a null `x` are skipped here.
fn evaluate(
    pairs: CollectedValues<'_>,
    formula: fn(&DeviationSums) -> Option<f64>,
) -> SqlResult<SqlValue> {
    let mut sums = DeviationSums::default();
    for at in (0..pairs.count).step_by(2) {
        let x = pairs.get(at + 1)?;
        if !x.is_null() {
            sums.add(x.float(), pairs.get(at)?.float());
        }
    }
    if sums.count == 0.0 {
        return Ok(SqlValue::Null);
    }
    for sum in [&mut sums.xx, &mut sums.yy, &mut sums.xy] {
        *sum = check_deviation(*sum, pairs)?;
    }
    Ok(formula(&sums).map_or(SqlValue::Null, SqlValue::Float))
}

fn divide(dividend: f64, divisor: f64) -> Option<f64> {
    (divisor != 0.0).then(|| dividend / divisor)
}

fn compute_correlation(sums: &DeviationSums) -> Option<f64> {
    (sums.xx != 0.0 && sums.yy != 0.0).then(|| sums.xy / (sums.xx * sums.yy).sqrt())
}

fn compute_determination(sums: &DeviationSums) -> Option<f64> {
    (sums.xx != 0.0)
        .then(|| if sums.yy == 0.0 { 1.0 } else { sums.xy * sums.xy / (sums.xx * sums.yy) })
}

pub(in crate::builtins) fn register(registry: &mut FunctionRegistry) {
    registry.add_aggregate("regr_count", "float8, float8 -> int8", AggregateKind::Count);
    let mut add = |name: &str, body: SummaryBody| {
        registry.add_aggregate(name, "float8, float8 -> float8", AggregateKind::Summarize(body));
    };
    add("corr", |_, a| evaluate(a, compute_correlation));
    add("covar_pop", |_, a| evaluate(a, |it| divide(it.xy, it.count)));
    add("covar_samp", |_, a| evaluate(a, |it| divide(it.xy, it.count - 1.0)));
    add("regr_avgx", |_, a| evaluate(a, |it| divide(it.x, it.count)));
    add("regr_avgy", |_, a| evaluate(a, |it| divide(it.y, it.count)));
    add("regr_intercept", |_, a| {
        evaluate(a, |it| divide(it.y - divide(it.x * it.xy, it.xx)?, it.count))
    });
    add("regr_r2", |_, a| evaluate(a, compute_determination));
    add("regr_slope", |_, a| evaluate(a, |it| divide(it.xy, it.xx)));
    add("regr_sxx", |_, a| evaluate(a, |it| Some(it.xx)));
    add("regr_sxy", |_, a| evaluate(a, |it| Some(it.xy)));
    add("regr_syy", |_, a| evaluate(a, |it| Some(it.yy)));
}
