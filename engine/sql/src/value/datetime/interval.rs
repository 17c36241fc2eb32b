//! Intervals: arithmetic and output.

use std::fmt;

use super::time::{DAY, add_infinities, format_time};
use super::time_units::TimeUnit;
use crate::base::{SqlError, SqlResult, sqlstate};

/// An `interval`. Months and days have no fixed length, so they are kept apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeInterval {
    /// Months.
    pub months: i32,
    /// Days.
    pub days: i32,
    /// Microseconds.
    pub micros: i64,
}

fn out_of_range() -> SqlError {
    error!(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range")
}

impl TimeInterval {
    const INFINITY: Self = Self { months: i32::MAX, days: i32::MAX, micros: i64::MAX };
    const NEGATIVE_INFINITY: Self = Self { months: i32::MIN, days: i32::MIN, micros: i64::MIN };

    /// A finite interval.
    pub(crate) fn new(months: i64, days: i64, micros: i128) -> SqlResult<Self> {
        let interval = match (months.try_into(), days.try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) => Self { months, days, micros },
            _ => return Err(out_of_range()),
        };
        if interval.find_infinity() == 0 { Ok(interval) } else { Err(out_of_range()) }
    }

    pub(crate) fn from_micros(micros: i64) -> Self {
        Self { micros, ..Self::default() }
    }

    pub(crate) fn from_infinity(sign: i64) -> Self {
        if sign < 0 { Self::NEGATIVE_INFINITY } else { Self::INFINITY }
    }

    /// 1 for `infinity`, -1 for `-infinity`, and otherwise 0.
    pub(crate) fn find_infinity(self) -> i64 {
        i64::from(self == Self::INFINITY) - i64::from(self == Self::NEGATIVE_INFINITY)
    }

    /// Returns the length by which intervals are compared, counting a month as 30 days.
    pub fn total_micros(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY)
            + i128::from(self.micros)
    }

    /// `self + other * times`.
    pub(crate) fn add(self, other: Self, times: i64) -> SqlResult<Self> {
        match add_infinities(self.find_infinity(), other.find_infinity() * times, "interval")? {
            0 => Self::new(
                i64::from(self.months) + i64::from(other.months) * times,
                i64::from(self.days) + i64::from(other.days) * times,
                i128::from(self.micros) + i128::from(other.micros) * i128::from(times),
            ),
            sign => Ok(Self::from_infinity(sign)),
        }
    }

    pub(crate) fn negate(self) -> SqlResult<Self> {
        Self::default().add(self, -1)
    }

    /// Scales each part. Fractions of months spill into days, and those of days into the time.
    /// `apply` multiplies or divides by a factor: `'1 month' * 1.5` is `1 mon 15 days`.
    pub(crate) fn scale(self, apply: impl Fn(f64) -> f64) -> SqlResult<Self> {
        let has_nonfinite_factor = apply(0.0).is_nan();
        if self.find_infinity() != 0 || has_nonfinite_factor {
            // Only the sign matters. Undefined cases, such as zero times infinity, give NaN.
            let limit = apply(self.total_micros() as f64 * f64::INFINITY);
            if limit.is_nan() {
                return Err(out_of_range());
            }
            return Ok(Self::from_infinity(limit as i64));
        }

        // As in PostgreSQL, round to six decimals, so that a float error cannot lose a whole day.
        let round = |number: f64| (number * 1e6).round_ties_even() / 1e6;
        let months = apply(self.months.into());
        let days = apply(self.days.into());
        let spilled_days = round(months.fract() * 30.0);
        let seconds = round((days.fract() + spilled_days.fract()) * 86_400.0);
        let whole_days = (seconds / 86_400.0).trunc();
        let micros = apply(self.micros as f64) + (seconds - whole_days * 86_400.0) * 1e6;
        if !micros.is_finite() {
            return Err(out_of_range());
        }
        let days = days.trunc() + spilled_days.trunc() + whole_days;
        Self::new(months as i64, days as i64, micros.round_ties_even() as i128)
    }

    /// Drops the parts below `unit`. Returns `None` if intervals do not have that unit.
    pub(crate) fn truncate(self, unit: TimeUnit) -> Option<Self> {
        let truncated = if let Some(length) = unit.micros() {
            Self { micros: self.micros - self.micros % length, ..self }
        } else if unit == TimeUnit::Day {
            Self { micros: 0, ..self }
        } else {
            Self { months: self.months - self.months % unit.months()? as i32, ..Self::default() }
        };
        Some(if self.find_infinity() == 0 { truncated } else { self })
    }
}

impl fmt::Display for TimeInterval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        // PostgreSQL writes a plus sign after a negative part: `-1 days +02:00:00`.
        let mut follows_negative = false;
        for (amount, unit) in
            [(self.months / 12, "year"), (self.months % 12, "mon"), (self.days, "day")]
        {
            if amount != 0 {
                let sign = if follows_negative && amount > 0 { "+" } else { "" };
                parts.push(format!("{sign}{amount} {unit}{}", if amount == 1 { "" } else { "s" }));
                follows_negative = amount < 0;
            }
        }
        if self.micros != 0 || parts.is_empty() {
            let plus = if follows_negative { "+" } else { "" };
            let sign = if self.micros < 0 { "-" } else { plus };
            parts.push(format!("{sign}{}", format_time(self.micros)));
        }
        f.write_str(&parts.join(" "))
    }
}
