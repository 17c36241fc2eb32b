//! Arithmetic on dates, times and intervals, and conversions between time zones.
//!
//! Dates are days since 1970, and timestamps are microseconds since 1970. An instant is a
//! `timestamptz`, which is converted to the session's time zone for calendar operations.

use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::*;
use crate::value::datetime::calendar::{count_month_days, split_date};
use crate::value::datetime::time::{
    DAY, SECOND, add_infinities, add_interval, check_date, find_infinity, join_timestamp,
    map_finite, out_of_range,
};
use crate::value::datetime::zone_names::WrittenZone;
use crate::value::number::decimal::division_by_zero;
use crate::value::structured::build_zoned_time;
use crate::value::{SessionZone, SqlValue, TimeInterval};

fn shift_time(micros: i64, interval: TimeInterval) -> SqlResult<i64> {
    if interval.find_infinity() != 0 {
        bail!(sqlstate::DATETIME_FIELD_OVERFLOW, "cannot add an infinite interval to a time");
    }
    Ok((micros + interval.micros % DAY).rem_euclid(DAY))
}

/// Adds `interval` to a date, time, timestamp or interval.
pub(crate) fn shift(
    zone: &SessionZone,
    value: &SqlValue,
    interval: TimeInterval,
) -> SqlResult<SqlValue> {
    Ok(match value {
        Date(days) => Timestamp(add_interval(join_timestamp(*days, 0)?, interval)?),
        Timestamp(micros) => Timestamp(add_interval(*micros, interval)?),
        TimestampTz(micros) => TimestampTz(zone.add_interval(*micros, interval)?),
        Time(micros) => Time(shift_time(*micros, interval)?),
        Structured(time) => {
            build_zoned_time(shift_time(time.local_time(), interval)?, time.offset())
        }
        other => Interval(other.interval().add(interval, 1)?),
    })
}

fn add_days(date: &SqlValue, days: i64) -> SqlResult<SqlValue> {
    map_finite(date.int(), |it| check_date(it + days)).map(Date)
}

/// Combines a date with a `time` or `timetz`.
fn add_time(date: &SqlValue, time: &SqlValue) -> SqlResult<SqlValue> {
    match time {
        Structured(it) => {
            join_timestamp(date.int(), it.local_time() - it.offset()).map(TimestampTz)
        }
        _ => join_timestamp(date.int(), time.int()).map(Timestamp),
    }
}

/// The interval between two timestamps. `subtract` computes it if both are finite.
fn measure_between(
    end: i64,
    start: i64,
    subtract: fn(i64, i64) -> SqlResult<TimeInterval>,
) -> SqlResult<SqlValue> {
    match add_infinities(find_infinity(end), -find_infinity(start), "interval")? {
        0 => subtract(end, start).map(Interval),
        sign => Ok(Interval(TimeInterval::from_infinity(sign))),
    }
}

fn compute_difference(end: i64, start: i64) -> SqlResult<TimeInterval> {
    let micros = end.checked_sub(start).ok_or_else(out_of_range)?;
    TimeInterval::new(0, micros / DAY, (micros % DAY).into())
}

/// `age`: subtracts the (year, month, day) and time fields separately. Negative days borrow the
/// length of the earlier date's month, as in PostgreSQL.
fn compute_age(later: i64, earlier: i64) -> SqlResult<TimeInterval> {
    if later < earlier {
        return compute_age(earlier, later)?.negate();
    }
    let end = split_date(later.div_euclid(DAY));
    let start = split_date(earlier.div_euclid(DAY));
    let micros = later.rem_euclid(DAY) - earlier.rem_euclid(DAY);
    let mut months = (end.0 - start.0) * 12 + end.1 - start.1;
    let mut days = end.2 - start.2 - i64::from(micros < 0);
    while days < 0 {
        months -= 1;
        days += count_month_days(start.0, start.1);
    }
    TimeInterval::new(months, days, micros.rem_euclid(DAY).into())
}

/// `date_bin(stride, timestamp, origin)`.
fn bin_timestamp(c: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    if a[1].is_infinite() {
        return Ok(a[1].clone());
    }
    if a.iter().any(SqlValue::is_infinite) {
        return Err(out_of_range());
    }
    let stride = a[0].interval();
    if stride.months != 0 {
        bail!(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "timestamps cannot be binned into intervals containing months"
        );
    }
    let Ok(stride @ 1..) = i64::try_from(stride.total_micros()) else { return Err(out_of_range()) };
    let distance = a[1].int().checked_sub(a[2].int()).ok_or_else(out_of_range)?;
    shift(c.zone(), &a[1], TimeInterval::from_micros(-distance.rem_euclid(stride)))
}

fn justify(
    value: &SqlValue,
    adjust: fn(TimeInterval) -> SqlResult<TimeInterval>,
) -> SqlResult<SqlValue> {
    if value.is_infinite() { Ok(value.clone()) } else { adjust(value.interval()).map(Interval) }
}

/// The zone that a name or an interval stands for. It is the session's without an argument.
pub(in crate::builtins) fn read_zone(
    context: &CallContext<'_, '_>,
    argument: Option<&SqlValue>,
) -> SqlResult<WrittenZone> {
    match argument {
        None => Ok(WrittenZone::Rules(context.zone().clone())),
        Some(Interval(TimeInterval { months: 0, days: 0, micros })) if (micros / DAY).abs() < 7 => {
            Ok(WrittenZone::Fixed(micros / SECOND * SECOND))
        }
        Some(other @ Interval(_)) => bail!(
            sqlstate::INVALID_PARAMETER_VALUE,
            "interval time zone \"{other}\" must be below 168 hours, without months or days"
        ),
        Some(name) => find_named_zone(context, name.str(), WrittenZone::find),
    }
}

/// Looks `name` up with `find`, unless it is an abbreviation of the session's zone.
pub(in crate::builtins) fn find_named_zone(
    context: &CallContext<'_, '_>,
    name: &str,
    find: fn(&str) -> SqlResult<WrittenZone>,
) -> SqlResult<WrittenZone> {
    Ok(find(name)?.adapt_to_session(name, context.zone()))
}

/// `timezone([zone,] value)`, which implements `AT TIME ZONE` and `AT LOCAL`.
fn convert_zone(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let (zone, value) = a.split_at(a.len() - 1);
    let zone = read_zone(context, zone.first())?;
    match &value[0] {
        Structured(time) => {
            let offset = zone.find_offset(context.session.now_micros());
            Ok(build_zoned_time(
                (time.local_time() - time.offset() + offset).rem_euclid(DAY),
                offset,
            ))
        }
        TimestampTz(instant) => zone.to_local(*instant).map(Timestamp),
        local => zone.to_utc(local.int()).map(TimestampTz),
    }
}

fn register_shifts(r: &mut FunctionRegistry) {
    const SHIFTS: &str = "date, interval -> timestamp; timestamp, interval -> timestamp; \
         timestamptz, interval -> timestamptz; time, interval -> time; timetz, interval -> timetz; \
         interval, interval -> interval";
    r.add("+", SHIFTS, |c, a| shift(c.zone(), &a[0], a[1].interval()));
    r.add("-", SHIFTS, |c, a| match &a[0] {
        Interval(interval) => interval.add(a[1].interval(), -1).map(Interval),
        other => shift(c.zone(), other, a[1].interval().negate()?),
    });
    r.add(
        "+",
        "interval, date -> timestamp; interval, timestamp -> timestamp; \
         interval, timestamptz -> timestamptz; interval, time -> time; interval, timetz -> timetz",
        |c, a| shift(c.zone(), &a[1], a[0].interval()),
    );
    const IN_ZONE: &str =
        "timestamptz, interval -> timestamptz; timestamptz, interval, text -> timestamptz";
    r.add_recent("date_add", IN_ZONE, |c, a| {
        read_zone(c, a.get(2))?.add_interval(a[0].int(), a[1].interval()).map(TimestampTz)
    });
    r.add_recent("date_subtract", IN_ZONE, |c, a| {
        read_zone(c, a.get(2))?.add_interval(a[0].int(), a[1].interval().negate()?).map(TimestampTz)
    });
    r.add("+", "date, int4 -> date", |_, a| add_days(&a[0], a[1].int()));
    r.add("+", "int4, date -> date", |_, a| add_days(&a[1], a[0].int()));
    r.add("-", "date, int4 -> date", |_, a| add_days(&a[0], -a[1].int()));
    r.add("+", "date, time -> timestamp", |_, a| add_time(&a[0], &a[1]));
    r.add("+ timestamptz", "date, timetz -> timestamptz", |_, a| add_time(&a[0], &a[1]));
    r.add("+", "time, date -> timestamp; timetz, date -> timestamptz", |_, a| {
        add_time(&a[1], &a[0])
    });
    r.add("timestamptz", "date, time -> timestamptz", |c, a| {
        c.zone().to_utc(join_timestamp(a[0].int(), a[1].int())?).map(TimestampTz)
    });
}

fn register_differences(r: &mut FunctionRegistry) {
    const BETWEEN: &str = "timestamp, timestamp -> interval; timestamptz, timestamptz -> interval";
    r.add("-", "date, date -> int4", |_, a| {
        if a.iter().any(SqlValue::is_infinite) {
            bail!(sqlstate::DATETIME_FIELD_OVERFLOW, "cannot subtract infinite dates");
        }
        Ok(Int(a[0].int() - a[1].int()))
    });
    r.add("-", BETWEEN, |_, a| measure_between(a[0].int(), a[1].int(), compute_difference));
    r.add("-", "time, time -> interval", |_, a| {
        Ok(Interval(TimeInterval::from_micros(a[0].int() - a[1].int())))
    });
    r.add("age", BETWEEN, |c, a| {
        measure_between(c.zone().read_local(&a[0])?, c.zone().read_local(&a[1])?, compute_age)
    });
    r.add("age", "timestamp -> interval; timestamptz -> interval", |c, a| {
        let midnight = c.read_local_clock()?.div_euclid(DAY) * DAY;
        measure_between(midnight, c.zone().read_local(&a[0])?, compute_age)
    });
}

fn register_intervals(r: &mut FunctionRegistry) {
    const UNARY: &str = "interval -> interval";
    const WIDE_DAY: i128 = DAY as i128;
    r.add("-", UNARY, |_, a| a[0].interval().negate().map(Interval));
    r.add("*", "interval, float8 -> interval", |_, a| {
        a[0].interval().scale(|part| part * a[1].float()).map(Interval)
    });
    r.add("*", "float8, interval -> interval", |_, a| {
        a[1].interval().scale(|part| part * a[0].float()).map(Interval)
    });
    r.add("/", "interval, float8 -> interval", |_, a| {
        if a[1].float() == 0.0 {
            return Err(division_by_zero());
        }
        a[0].interval().scale(|part| part / a[1].float()).map(Interval)
    });
    r.add("justify_hours", UNARY, |_, a| {
        justify(&a[0], |it| {
            let micros = TimeInterval { months: 0, ..it }.total_micros();
            TimeInterval::new(it.months.into(), (micros / WIDE_DAY) as i64, micros % WIDE_DAY)
        })
    });
    r.add("justify_days", UNARY, |_, a| {
        justify(&a[0], |it| {
            let days = i64::from(it.months) * 30 + i64::from(it.days);
            TimeInterval::new(days / 30, days % 30, it.micros.into())
        })
    });
    r.add("justify_interval", UNARY, |_, a| {
        justify(&a[0], |it| {
            let days = (it.total_micros() / WIDE_DAY) as i64;
            TimeInterval::new(days / 30, days % 30, it.total_micros() % WIDE_DAY)
        })
    });
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    register_shifts(r);
    register_differences(r);
    register_intervals(r);
    r.add(
        "timezone",
        "text, timestamptz -> timestamp; text, timestamp -> timestamptz; text, timetz -> timetz; \
         interval, timestamptz -> timestamp; interval, timestamp -> timestamptz; \
         interval, timetz -> timetz; timestamptz -> timestamp; timestamp -> timestamptz; \
         timetz -> timetz",
        convert_zone,
    );
    r.add("date", "unprinted date -> date", |_, a| Ok(a[0].clone()));
    r.add("date", "timestamp -> date; timestamptz -> date", |c, a| {
        map_finite(c.zone().read_local(&a[0])?, |local| Ok(local.div_euclid(DAY))).map(Date)
    });
    r.add(
        "date_bin",
        "interval, timestamp, timestamp -> timestamp; \
         interval, timestamptz, timestamptz -> timestamptz",
        bin_timestamp,
    );
    // The buckets of TimescaleDB start on a Monday.
    r.add_extension(
        "time_bucket",
        "unprinted bucket_width: interval, ts: timestamp, \
         origin: timestamp = 2000-01-03 -> timestamp; \
         unprinted bucket_width: interval, ts: timestamptz, \
         origin: timestamptz = 2000-01-03 -> timestamptz",
        bin_timestamp,
    );
    r.add(
        "isfinite",
        "date -> bool; timestamp -> bool; timestamptz -> bool; interval -> bool",
        |_, a| Ok(Bool(!a[0].is_infinite())),
    );
}
