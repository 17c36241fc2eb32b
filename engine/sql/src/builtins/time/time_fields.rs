//! The fields of dates, times and intervals: extracting, truncating and rounding them, and building
//! values from them.
//!
//! Dates are days since 1970, and timestamps are microseconds since 1970. The `extract_from_`
//! functions that return an `Option` give `None` for a unit that their type lacks.

use super::datetime::{find_named_zone, read_zone};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::*;
use crate::value::datetime::calendar::{
    JULIAN_DAY_OF_1970, count_days, find_iso_week, find_weekday, number_period, split_date,
};
use crate::value::datetime::time::{
    DAY, HOUR, INFINITY, MINUTE, SECOND, add_micros, check_timestamp, join_date, join_timestamp,
    map_finite, out_of_range, round_fraction,
};
use crate::value::datetime::time_units::TimeUnit;
use crate::value::datetime::time_units::TimeUnit::*;
use crate::value::datetime::zone_names::WrittenZone;
use crate::value::{ExactDecimal, SessionZone, SqlValue, TimeInterval};

fn read_unit(name: &SqlValue) -> SqlResult<TimeUnit> {
    TimeUnit::find(name.str())
        .ok_or_else(|| error!(sqlstate::INVALID_PARAMETER_VALUE, "unit \"{name}\" not recognized"))
}

fn reject_unit(name: &SqlValue) -> SqlError {
    error!(sqlstate::FEATURE_NOT_SUPPORTED, "unit \"{name}\" is not supported for this type")
}

fn extract_from_date(unit: TimeUnit, days: i64) -> Option<i64> {
    let (year, month, day) = split_date(days);
    Some(match unit {
        Day => day,
        Week => find_iso_week(days).1,
        Month => month,
        Quarter => (month + 2) / 3,
        Decade => year.div_euclid(10),
        Year | Century | Millennium => number_period(year, unit.months()? / 12),
        Weekday => (find_weekday(days) + 1) % 7,
        IsoWeekday => find_weekday(days) + 1,
        DayOfYear => days - count_days(year, 1, 0),
        IsoYear => number_period(find_iso_week(days).0, 1),
        Julian => days + JULIAN_DAY_OF_1970,
        Epoch => days * (DAY / SECOND),
        _ => return None,
    })
}

fn extract_from_time(unit: TimeUnit, micros: i64) -> Option<ExactDecimal> {
    match unit {
        Microsecond => Some((micros % MINUTE).into()),
        Millisecond => ExactDecimal::new(micros % MINUTE, 3).ok(),
        Second => ExactDecimal::new(micros % MINUTE, 6).ok(),
        Minute => Some((micros % HOUR / MINUTE).into()),
        Hour => Some((micros / HOUR).into()),
        Epoch => ExactDecimal::new(micros, 6).ok(),
        _ => None,
    }
}

fn extract_from_offset(unit: TimeUnit, offset: i64) -> ExactDecimal {
    ExactDecimal::from(match unit {
        ZoneHour => offset / HOUR,
        ZoneMinute => offset % HOUR / MINUTE,
        _ => offset / SECOND,
    })
}

fn extract_from_interval(unit: TimeUnit, interval: TimeInterval) -> Option<ExactDecimal> {
    let months = i64::from(interval.months);
    Some(ExactDecimal::from(match unit {
        Day => i64::from(interval.days),
        Week => i64::from(interval.days / 7),
        Month => months % 12,
        Quarter => months % 12 / 3 + if months < 0 { -1 } else { 1 },
        Year | Decade | Century | Millennium => months / unit.months()?,
        Epoch => {
            // `total_micros` counts 360 days per year, and PostgreSQL 365.25, so add 5.25.
            let extra = i128::from(months / 12) * i128::from(DAY * 21 / 4);
            return ExactDecimal::new(interval.total_micros() + extra, 6).ok();
        }
        _ => return extract_from_time(unit, interval.micros),
    }))
}

fn extract_from_local(unit: TimeUnit, local: i64) -> Option<ExactDecimal> {
    let time = local.rem_euclid(DAY);
    // Units are ordered by length, so these are the fields of the time of day.
    if unit <= Hour {
        return extract_from_time(unit, time);
    }
    let whole = ExactDecimal::from(extract_from_date(unit, local.div_euclid(DAY))?);
    if unit == Julian {
        return whole.add(&ExactDecimal::from(time).divide(&DAY.into()).ok()?).ok();
    }
    Some(whole)
}

/// A field of an infinite value is infinite if it grows with time, and null if it repeats.
fn extract_from_infinity(unit: TimeUnit, value: &SqlValue) -> Option<SqlValue> {
    let exists = match value {
        Date(_) => extract_from_date(unit, 0).is_some(),
        Interval(_) => extract_from_interval(unit, TimeInterval::default()).is_some(),
        _ => true,
    };
    let grows = matches!(unit, Year | Decade | Century | Millennium | IsoYear | Julian | Epoch)
        || matches!((unit, value), (Hour | Day, Interval(_)));
    let limit = ExactDecimal::from_limit(value.find_infinity() as f64 * f64::INFINITY);
    exists.then_some(if grows { Numeric(limit) } else { Null })
}

/// `extract(name FROM value)`.
fn extract(zone: &SessionZone, name: &SqlValue, value: &SqlValue) -> SqlResult<SqlValue> {
    let unit = read_unit(name)?;
    if value.is_infinite() {
        return extract_from_infinity(unit, value).ok_or_else(|| reject_unit(name));
    }
    // The only `Structured` type that the signatures accept is `timetz`.
    let field = match (value, unit) {
        (Date(days), _) => extract_from_date(unit, *days).map(ExactDecimal::from),
        (Interval(interval), _) => extract_from_interval(unit, *interval),
        (Structured(time), Zone | ZoneHour | ZoneMinute) => {
            Some(extract_from_offset(unit, time.offset()))
        }
        (Structured(time), Epoch) => extract_from_time(unit, time.local_time() - time.offset()),
        (Structured(time), _) => extract_from_time(unit, time.local_time()),
        (Time(_), _) | (_, Epoch) => extract_from_time(unit, value.int()),
        (TimestampTz(at), Zone | ZoneHour | ZoneMinute) => {
            Some(extract_from_offset(unit, zone.find_offset(*at)))
        }
        _ => extract_from_local(unit, zone.read_local(value)?),
    };
    field.map(Numeric).ok_or_else(|| reject_unit(name))
}

/// `date_part`, which treats a date as a timestamp.
fn extract_float(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let field = match &a[1] {
        Date(days) => extract(context.zone(), &a[0], &Timestamp(join_timestamp(*days, 0)?))?,
        other => extract(context.zone(), &a[0], other)?,
    };
    Ok(if field.is_null() { Null } else { Float(field.decimal().to_float()) })
}

/// Implements `date_trunc` for a local timestamp and the unit called `name`.
fn truncate(name: &SqlValue, timestamp: i64) -> SqlResult<i64> {
    let unit = read_unit(name)?;
    if let Some(length) = unit.micros() {
        return map_finite(timestamp, |it| Ok(it - it.rem_euclid(length)));
    }
    let days = timestamp.div_euclid(DAY);
    let start = match (unit, unit.months()) {
        (Day, _) => days,
        (Week, _) => days - find_weekday(days),
        (_, Some(length)) => {
            // Decades start with the year 0, and longer periods with the year 1.
            let first_year = i64::from(unit != Decade);
            let (year, month, _) = split_date(days);
            let months_into_period = ((year - first_year) * 12 + month - 1).rem_euclid(length);
            count_days(year, month - months_into_period, 1)
        }
        _ => return Err(reject_unit(name)),
    };
    map_finite(timestamp, |_| join_timestamp(start, 0))
}

/// `date_trunc(unit, instant[, zone])`. Units below a day keep the offset, which matters in the
/// hour that repeats when daylight saving time ends.
fn truncate_instant(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let zone = read_zone(context, a.get(2))?;
    let local = zone.to_local(a[1].int())?;
    let truncated = truncate(&a[0], local)?;
    if read_unit(&a[0])? < Day {
        map_finite(a[1].int(), |it| check_timestamp(it - (local - truncated))).map(TimestampTz)
    } else {
        zone.to_utc(truncated).map(TimestampTz)
    }
}

fn truncate_interval(name: &SqlValue, value: &SqlValue) -> SqlResult<SqlValue> {
    value.interval().truncate(read_unit(name)?).map(Interval).ok_or_else(|| reject_unit(name))
}

/// Rounds the seconds of a time, timestamp or interval, if a number of `digits` is given.
pub(in crate::builtins) fn round_seconds(
    value: SqlValue,
    digits: Option<&SqlValue>,
) -> SqlResult<SqlValue> {
    let Some(digits) = digits else { return Ok(value) };
    let Ok(digits) = u32::try_from(digits.int()) else {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "the precision must not be negative")
    };
    round_fraction(value, digits)
}

/// Builds a date from the arguments `(year, month, day)`. A negative year is BC.
fn make_date(arguments: &[SqlValue]) -> SqlResult<i64> {
    match arguments[0].int() {
        0 => Err(out_of_range()),
        year => join_date(year + i64::from(year < 0), arguments[1].int(), arguments[2].int()),
    }
}

/// Builds a time of day from the arguments `(hour, minute, second)`.
fn make_time(arguments: &[SqlValue]) -> SqlResult<i64> {
    let (hour @ 0..=24, minute @ 0..60, second @ 0.0..=60.0) =
        (arguments[0].int(), arguments[1].int(), arguments[2].float())
    else {
        return Err(out_of_range());
    };
    let micros = hour * HOUR + minute * MINUTE + (second * 1e6).round_ties_even() as i64;
    if micros <= DAY { Ok(micros) } else { Err(out_of_range()) }
}

fn make_timestamp(arguments: &[SqlValue]) -> SqlResult<i64> {
    join_timestamp(make_date(arguments)?, make_time(&arguments[3..])?)
}

fn make_interval(arguments: &[SqlValue]) -> SqlResult<TimeInterval> {
    let seconds = arguments[6].float();
    if !seconds.is_finite() {
        return Err(out_of_range());
    }
    let seconds = TimeInterval::from_micros(SECOND).scale(|part| part * seconds)?;
    let [years, months, weeks, days, hours, minutes]: [i64; 6] =
        std::array::from_fn(|at| arguments[at].int());
    let micros = i128::from(hours * HOUR + minutes * MINUTE);
    TimeInterval::new(years * 12 + months, weeks * 7 + days, micros)?.add(seconds, 1)
}

fn convert_epoch(seconds: f64) -> SqlResult<i64> {
    /// PostgreSQL rounds relative to this time.
    const YEAR_2000: i64 = 946_684_800;
    if seconds.is_nan() {
        return Err(out_of_range());
    }
    if seconds.is_infinite() {
        return Ok(seconds.signum() as i64 * INFINITY);
    }
    let micros = ((seconds - YEAR_2000 as f64) * 1e6).round_ties_even() as i64;
    add_micros(YEAR_2000 * SECOND, micros)
}

fn register_constructors(r: &mut FunctionRegistry) {
    r.add("to_timestamp", "float8 -> timestamptz", |_, a| {
        convert_epoch(a[0].float()).map(TimestampTz)
    });
    r.add("make_date", "year: int4, month: int4, day: int4 -> date", |_, a| make_date(a).map(Date));
    r.add("make_time", "hour: int4, min: int4, sec: float8 -> time", |_, a| make_time(a).map(Time));
    r.add(
        "make_timestamp",
        "year: int4, month: int4, mday: int4, hour: int4, min: int4, sec: float8 -> timestamp",
        |_, a| make_timestamp(a).map(Timestamp),
    );
    r.add(
        "make_timestamptz",
        "year: int4, month: int4, mday: int4, hour: int4, min: int4, sec: float8 -> timestamptz",
        |c, a| c.zone().to_utc(make_timestamp(a)?).map(TimestampTz),
    );
    r.add(
        "make_timestamptz",
        "year: int4, month: int4, mday: int4, hour: int4, min: int4, sec: float8, \
         timezone: text -> timestamptz",
        |c, a| {
            let zone = find_named_zone(c, a[6].str(), WrittenZone::find_iso)?;
            zone.to_utc(make_timestamp(a)?).map(TimestampTz)
        },
    );
    r.add(
        "make_interval",
        "years: int4 = 0, months: int4 = 0, weeks: int4 = 0, days: int4 = 0, \
         hours: int4 = 0, mins: int4 = 0, secs: float8 = 0 -> interval",
        |_, a| make_interval(a).map(Interval),
    );
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    register_constructors(r);
    r.add(
        "extract",
        "text, date -> numeric; text, time -> numeric; text, timetz -> numeric; \
         text, timestamp -> numeric; text, timestamptz -> numeric; text, interval -> numeric",
        |c, a| extract(c.zone(), &a[0], &a[1]),
    );
    r.add(
        "date_part",
        "text, time -> float8; text, timetz -> float8; text, timestamp -> float8; \
         text, timestamptz -> float8; text, interval -> float8",
        extract_float,
    );
    r.add_typed("date_part", "text, date -> float8", extract_float);
    r.add("date_trunc", "text, timestamp -> timestamp", |_, a| {
        truncate(&a[0], a[1].int()).map(Timestamp)
    });
    r.add(
        "date_trunc",
        "text, timestamptz -> timestamptz; text, timestamptz, text as zone: text -> timestamptz",
        truncate_instant,
    );
    r.add_typed("date_trunc", "text, interval -> interval", |_, a| truncate_interval(&a[0], &a[1]));
    // This operator applies the qualifier of a cast, as in `interval minute`.
    r.add("[unit]", "interval, text -> interval", |_, a| truncate_interval(&a[1], &a[0]));
}
