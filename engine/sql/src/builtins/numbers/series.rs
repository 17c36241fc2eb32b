//! Implements `generate_series` for integers, decimals and timestamps.

use crate::base::{SqlResult, sqlstate};
use crate::builtins::time::datetime::read_zone;
use crate::builtins::{CallContext, FunctionRegistry, add_values};
use crate::value::SqlValue::*;
use crate::value::datetime::time::add_interval;
use crate::value::{SqlValue, TimeInterval};

/// The remaining values of a series.
pub(crate) type SeriesValues = Box<dyn Iterator<Item = SqlValue>>;

/// `generate_series(start, end, step[, zone])`.
fn generate_series(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let values = iterate_series(context, arguments)?;
    context.collect(values.map(Ok))
}

/// Like `generate_series`, but computes each value on demand.
pub(crate) fn open_series(
    context: &CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SeriesValues> {
    if arguments.iter().any(SqlValue::is_null) {
        return Ok(Box::new(std::iter::empty()));
    }
    Ok(Box::new(iterate_series(context, arguments)?))
}

fn iterate_series(
    context: &CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<impl Iterator<Item = SqlValue> + use<>> {
    let start = &arguments[0];
    let end = arguments[1].clone();
    let step = arguments[2].clone();
    let zero = match step {
        Int(_) => Int(0),
        Numeric(_) => Numeric(0.into()),
        _ => Interval(TimeInterval::default()),
    };
    let direction = step.cmp(&zero);
    if direction.is_eq() {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "step size cannot equal zero");
    }
    if step.is_infinite() || arguments.iter().any(|it| matches!(it, Numeric(it) if !it.is_finite()))
    {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "the bounds and the step must be finite");
    }
    let zone = read_zone(context, arguments.get(3))?;
    let advance = move |current: &SqlValue| match current {
        Timestamp(at) => add_interval(*at, step.interval()).map(Timestamp).ok(),
        TimestampTz(at) => zone.add_interval(*at, step.interval()).map(TimestampTz).ok(),
        _ => add_values(current, &step).ok(),
    };
    let values = std::iter::successors(Some(start.clone()), advance);
    // Stop after passing the end in the direction of the step.
    Ok(values.take_while(move |it| it.cmp(&end) != direction))
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add(
        "generate_series",
        "int4, int4, int4 as step: int4 = 1 -> setof int4; \
         int8, int8, int8 as step: int8 = 1 -> setof int8; \
         numeric, numeric, numeric as step: numeric = 1 -> setof numeric; \
         timestamp, timestamp, interval -> setof timestamp; \
         timestamptz, timestamptz, interval -> setof timestamptz; \
         timestamptz, timestamptz, interval, text -> setof timestamptz",
        generate_series,
    );
}
