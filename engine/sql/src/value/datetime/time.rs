//! Dates, times and timestamps: their ranges, arithmetic and output.
//!
//! A date is a number of days since 1970-01-01. Times, timestamps and constants such as [`DAY`] are
//! in microseconds.

use std::ops::Range;

use super::calendar::{JULIAN_DAY_OF_1970, count_days, count_month_days, split_date};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::structured::build_zoned_time;
use crate::value::{SqlValue, TimeInterval};

pub(crate) const SECOND: i64 = 1_000_000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;
pub(crate) const DAY: i64 = 24 * HOUR;
/// `infinity` as a date or timestamp. Its negation is `-infinity`.
pub(crate) const INFINITY: i64 = i64::MAX - 1;
const DATE_DAYS: Range<i64> = -JULIAN_DAY_OF_1970..count_days(5_874_898, 1, 1);
/// This ends 30 years before PostgreSQL's range, whose microseconds count from 2000.
const TIMESTAMP_DAYS: Range<i64> = -JULIAN_DAY_OF_1970..count_days(294_247, 1, 1);
/// The first day after PostgreSQL's range of timestamps.
const POSTGRES_TIMESTAMP_END: i64 = count_days(294_277, 1, 1);
/// The days whose ISO 8601 strings sort chronologically, as indexes and filters require.
const STORED_DAYS: Range<i64> = count_days(1, 1, 1)..count_days(10_000, 1, 1);

pub(crate) fn out_of_range() -> SqlError {
    error!(sqlstate::DATETIME_FIELD_OVERFLOW, "date/time value out of range")
}

/// 1 for the date or timestamp `infinity`, -1 for `-infinity`, and otherwise 0.
pub(crate) fn find_infinity(value: i64) -> i64 {
    value / INFINITY
}

/// The sign of an infinite sum, or 0, from those of its terms. `kind` names its type.
pub(crate) fn add_infinities(a: i64, b: i64, kind: &str) -> SqlResult<i64> {
    if a * b < 0 {
        bail!(sqlstate::DATETIME_FIELD_OVERFLOW, "{kind} out of range");
    }
    Ok((a + b).signum())
}

/// Converts a date or timestamp, unless it is infinite.
pub(crate) fn map_finite(
    value: i64,
    convert: impl FnOnce(i64) -> SqlResult<i64>,
) -> SqlResult<i64> {
    if find_infinity(value) == 0 { convert(value) } else { Ok(value) }
}

pub(crate) fn check_date(days: i64) -> SqlResult<i64> {
    if DATE_DAYS.contains(&days) { Ok(days) } else { Err(out_of_range()) }
}

pub(crate) fn check_timestamp(micros: i64) -> SqlResult<i64> {
    let days = micros.div_euclid(DAY);
    if TIMESTAMP_DAYS.contains(&days) { Ok(micros) } else { Err(reject_timestamp(days)) }
}

/// The error for a timestamp on a day that is out of range.
fn reject_timestamp(days: i64) -> SqlError {
    out_of_range().restricted_if((TIMESTAMP_DAYS.end..POSTGRES_TIMESTAMP_END).contains(&days))
}

/// Adds `micros` to a finite timestamp.
pub(crate) fn add_micros(timestamp: i64, micros: i64) -> SqlResult<i64> {
    let sum = timestamp.checked_add(micros);
    check_timestamp(sum.ok_or_else(|| reject_timestamp(timestamp / DAY + micros / DAY))?)
}

/// Validates a calendar date, and converts it to days since 1970.
pub(crate) fn join_date(year: i64, month: i64, day: i64) -> SqlResult<i64> {
    if !(1..=12).contains(&month) || !(1..=count_month_days(year, month)).contains(&day) {
        return Err(out_of_range());
    }
    check_date(count_days(year, month, day))
}

/// The timestamp `micros` after the start of a date.
pub(crate) fn join_timestamp(days: i64, micros: i64) -> SqlResult<i64> {
    map_finite(days, |days| {
        let start = days.checked_mul(DAY).ok_or_else(|| reject_timestamp(days))?;
        add_micros(start, micros)
    })
}

/// Rounds to `digits` fractional digits of a second. Ties round away from zero.
pub(crate) fn round_micros(micros: i64, digits: u32) -> SqlResult<i64> {
    let unit = SECOND / 10_i64.pow(digits.min(6));
    let shifted = micros.checked_add(micros.signum() * unit / 2).ok_or_else(out_of_range)?;
    Ok(shifted / unit * unit)
}

/// Rounds a timestamp to `digits` fractional digits. Ties round away from PostgreSQL's epoch,
/// 2000-01-01.
pub(crate) fn round_timestamp(value: SqlValue, digits: u32) -> SqlResult<SqlValue> {
    const YEAR_2000: i64 = count_days(2000, 1, 1) * DAY;
    let round =
        |micros: i64| check_timestamp(YEAR_2000 + round_micros(micros - YEAR_2000, digits)?);
    match value {
        SqlValue::Timestamp(micros) => map_finite(micros, round).map(SqlValue::Timestamp),
        SqlValue::TimestampTz(micros) => map_finite(micros, round).map(SqlValue::TimestampTz),
        _ => Ok(value),
    }
}

/// Rounds a time, timestamp or interval to `digits` fractional digits.
pub(crate) fn round_fraction(value: SqlValue, digits: u32) -> SqlResult<SqlValue> {
    Ok(match value {
        SqlValue::Time(micros) => SqlValue::Time(round_micros(micros, digits)?),
        SqlValue::Structured(time) => {
            build_zoned_time(round_micros(time.local_time(), digits)?, time.offset())
        }
        SqlValue::Interval(it) if it.find_infinity() == 0 => {
            SqlValue::Interval(TimeInterval { micros: round_micros(it.micros, digits)?, ..it })
        }
        other => round_timestamp(other, digits)?,
    })
}

pub(crate) fn add_interval(timestamp: i64, interval: TimeInterval) -> SqlResult<i64> {
    let infinity = add_infinities(find_infinity(timestamp), interval.find_infinity(), "timestamp")?;
    if infinity != 0 {
        return Ok(infinity * INFINITY);
    }
    let mut days = timestamp.div_euclid(DAY);
    if interval.months != 0 {
        let (year, month, day) = split_date(days);
        let month = month + i64::from(interval.months);
        days = count_days(year, month, day).min(count_days(year, month + 1, 0));
    }
    let start = join_timestamp(days + i64::from(interval.days), timestamp.rem_euclid(DAY))?;
    add_micros(start, interval.micros)
}

/// Writes a date, and `time` between it and its era.
fn format_day(days: i64, time: std::fmt::Arguments<'_>) -> String {
    match split_date(days) {
        (year @ 1.., month, day) => format!("{year:04}-{month:02}-{day:02}{time}"),
        (year, month, day) => format!("{:04}-{month:02}-{day:02}{time} BC", 1 - year),
    }
}

pub(crate) fn format_date(days: i64) -> String {
    format_day(days, format_args!(""))
}

pub(crate) fn format_time(micros: i64) -> String {
    let hours = (micros / HOUR).abs();
    let rest = (micros % HOUR).abs();
    let fraction = format!(".{:06}", rest % SECOND);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{hours:02}:{:02}:{:02}{fraction}", rest / MINUTE, rest % MINUTE / SECOND)
}

pub(crate) fn format_timestamp(micros: i64, separator: char, zone: &str) -> String {
    if find_infinity(micros) != 0 {
        return SqlValue::Timestamp(micros).to_string();
    }
    let time = format_time(micros.rem_euclid(DAY));
    format_day(micros.div_euclid(DAY), format_args!("{separator}{time}{zone}"))
}

impl SqlValue {
    /// 1 for the date, timestamp or interval `infinity`, -1 for `-infinity`, and otherwise 0.
    pub(crate) fn find_infinity(&self) -> i64 {
        match self {
            Self::Date(at) | Self::Timestamp(at) | Self::TimestampTz(at) => find_infinity(*at),
            Self::Interval(interval) => interval.find_infinity(),
            _ => 0,
        }
    }

    /// Whether the value is an infinite date, timestamp or interval.
    pub(crate) fn is_infinite(&self) -> bool {
        self.find_infinity() != 0
    }

    /// Whether the value is or contains an infinity that released versions cannot read. They
    /// know infinite dates and timestamps only as the bounds of ranges.
    pub fn has_infinity(&self) -> bool {
        match self {
            Self::Array(items) | Self::Row(_, items) => items.iter().any(Self::has_infinity),
            Self::Structured(range) => range
                .parts
                .iter()
                .any(|it| matches!(it, Self::Numeric(bound) if !bound.is_finite())),
            other => other.is_infinite(),
        }
    }

    /// Fails for a scalar or range that SQL can compute, but a document cannot hold.
    pub fn check_storable(&self) -> SqlResult<()> {
        let days = match self {
            Self::Structured(range) => {
                return range.parts.iter().try_for_each(Self::check_storable);
            }
            Self::Date(days) => *days,
            Self::Timestamp(micros) | Self::TimestampTz(micros) => micros.div_euclid(DAY),
            _ => return Ok(()),
        };
        if !STORED_DAYS.contains(&days) && !self.is_infinite() {
            return Err(error!(
                sqlstate::DATETIME_FIELD_OVERFLOW,
                "{self} cannot be stored: use a year from 1 to 9999, or infinity"
            )
            .restricted());
        }
        Ok(())
    }
}
