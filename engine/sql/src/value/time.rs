//! Dates, times and intervals: calendar arithmetic, input and output.
//!
//! A date is a number of days since 1970-01-01 in the Gregorian calendar. Times, timestamps and
//! constants such as [`DAY`] are in microseconds.

use std::fmt;

use super::date_input::read_date;
use crate::{SessionZone, SqlError, SqlResult, SqlType, SqlValue};

pub(crate) const SECOND: i64 = 1_000_000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;
pub(crate) const DAY: i64 = 24 * HOUR;
/// `infinity` as a date or timestamp. Its negation is `-infinity`.
pub(crate) const INFINITY: i64 = i64::MAX - 1;
/// The days from 0001-01-01 to 9999-12-31.
const SUPPORTED_DAYS: std::ops::RangeInclusive<i64> = -719_162..=2_932_896;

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

pub(crate) fn out_of_range() -> SqlError {
    error!("22008", "date/time value out of range")
}

pub(crate) fn check_date(days: i64) -> SqlResult<i64> {
    if SUPPORTED_DAYS.contains(&days) { Ok(days) } else { Err(out_of_range()) }
}

pub(crate) fn check_timestamp(micros: i64) -> SqlResult<i64> {
    check_date(micros.div_euclid(DAY)).map(|_| micros)
}

/// Rounds a timestamp to `digits` fractional digits. Ties round away from PostgreSQL's epoch,
/// 2000-01-01.
pub(crate) fn round_timestamp(value: SqlValue, digits: u32) -> SqlResult<SqlValue> {
    const YEAR_2000: i64 = 946_684_800 * SECOND;
    let unit = SECOND / 10_i64.pow(digits);
    let round = |micros: i64| {
        let offset = micros - YEAR_2000;
        check_timestamp(YEAR_2000 + (offset + offset.signum() * unit / 2) / unit * unit)
    };
    match value {
        _ if value.is_infinite() => Ok(value),
        SqlValue::Timestamp(micros) => round(micros).map(SqlValue::Timestamp),
        SqlValue::TimestampTz(micros) => round(micros).map(SqlValue::TimestampTz),
        _ => Ok(value),
    }
}

pub(crate) fn count_month_days(year: i64, month: i64) -> i64 {
    match month {
        2 => 28 + i64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Validates a calendar date, and converts it to days since 1970.
pub(crate) fn join_date(year: i64, month: i64, day: i64) -> SqlResult<i64> {
    if !(1..=9999).contains(&year)
        || !(1..=12).contains(&month)
        || !(1..=count_month_days(year, month)).contains(&day)
    {
        return Err(out_of_range());
    }
    let past_years = year - 1;
    let in_year: i64 = (1..month).map(|month| count_month_days(year, month)).sum();
    Ok(SUPPORTED_DAYS.start() + past_years * 365 + past_years / 4 - past_years / 100
        + past_years / 400
        + in_year
        + day
        - 1)
}

/// Converts days since 1970 to the year, month and day.
pub(crate) fn split_date(days: i64) -> (i64, i64, i64) {
    let (mut rest, mut year, mut month) = (days - SUPPORTED_DAYS.start(), 1, 1);
    // Subtract whole cycles of 400, 100, 4 and 1 years. Their counts are capped, because the last
    // century and the last year of a cycle are one day longer.
    for (length, years, cycles_max) in
        [(146_097, 400, 99), (36_524, 100, 3), (1_461, 4, 24), (365, 1, 3)]
    {
        let cycles = rest.div_euclid(length).min(cycles_max);
        (rest, year) = (rest - cycles * length, year + cycles * years);
    }
    while rest >= count_month_days(year, month) && month < 12 {
        (rest, month) = (rest - count_month_days(year, month), month + 1);
    }
    (year, month, rest + 1)
}

pub(crate) fn add_interval(timestamp: i64, interval: TimeInterval) -> SqlResult<i64> {
    let mut days = timestamp.div_euclid(DAY);
    if interval.months != 0 {
        let (year, month, day) = split_date(days);
        let months = year * 12 + month - 1 + i64::from(interval.months);
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12) + 1);
        days = join_date(year, month, day.min(count_month_days(year, month)))?;
    }
    let start = check_date(days + i64::from(interval.days))? * DAY + timestamp.rem_euclid(DAY);
    check_timestamp(start.saturating_add(interval.micros))
}

/// Parses `infinity` or `-infinity` if `target` is a date or timestamp type.
pub(crate) fn parse_infinity(text: &str, target: &SqlType) -> Option<SqlValue> {
    let (sign, word) = text.strip_prefix('-').map_or((1, text), |word| (-1, word));
    match target {
        _ if !word.eq_ignore_ascii_case("infinity") => None,
        SqlType::Date => Some(SqlValue::Date(sign * INFINITY)),
        SqlType::Timestamp => Some(SqlValue::Timestamp(sign * INFINITY)),
        SqlType::TimestampTz => Some(SqlValue::TimestampTz(sign * INFINITY)),
        _ => None,
    }
}

pub(crate) fn format_date(days: i64) -> String {
    let (year, month, day) = split_date(days);
    format!("{year:04}-{month:02}-{day:02}")
}

pub(crate) fn format_time(micros: i64) -> String {
    let (hours, rest) = ((micros / HOUR).abs(), (micros % HOUR).abs());
    let fraction = format!(".{:06}", rest % SECOND);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{hours:02}:{:02}:{:02}{fraction}", rest / MINUTE, rest % MINUTE / SECOND)
}

pub(crate) fn format_timestamp(micros: i64, separator: char, zone: &str) -> String {
    let (date, time) = (format_date(micros.div_euclid(DAY)), format_time(micros.rem_euclid(DAY)));
    format!("{date}{separator}{time}{zone}")
}

pub(super) fn parse_digits(text: &str) -> Option<i64> {
    (text.len() <= 9 && text.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| text.parse().ok())?
}

/// Parses `h:m[:s[.f]]` into the hours, and the rest in microseconds.
fn parse_clock(text: &str) -> SqlResult<(i64, i64)> {
    let read = || {
        let mut parts = text.splitn(3, ':');
        let (hours, minutes) = (parse_digits(parts.next()?)?, parse_digits(parts.next()?)?);
        let seconds = parts.next().unwrap_or("0");
        let is_plain = seconds.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        Some((hours, minutes, seconds.parse::<f64>().ok().filter(|_| is_plain)?))
    };
    let (hours, minutes, seconds) = read().ok_or_else(|| invalid_input(text))?;
    if minutes > 59 || seconds >= 61.0 {
        return Err(out_of_range());
    }
    Ok((hours, minutes * MINUTE + (seconds * 1e6).round_ties_even() as i64))
}

fn invalid_input(text: &str) -> SqlError {
    let mut error =
        error!("22007", "invalid input syntax for a date, time or interval: \"{text}\"");
    error.hint = Some("Use ISO 8601, such as 2026-03-01T10:00:00Z or P1DT2H.".to_owned());
    error
}

/// The parts of a date, time or timestamp.
#[derive(Default)]
pub(crate) struct DateTimeInput<'a> {
    pub(crate) days: Option<i64>,
    pub(crate) micros: Option<i64>,
    zone: &'a str,
}

impl<'a> DateTimeInput<'a> {
    pub(crate) fn parse(text: &'a str) -> SqlResult<Self> {
        let mut rest = text.trim_ascii();
        match rest.to_ascii_lowercase().as_str() {
            "epoch" => return Ok(Self { days: Some(0), micros: None, zone: "Z" }),
            "infinity" | "-infinity" | "now" | "today" | "tomorrow" | "yesterday" => {
                refuse!(format!("the date '{rest}'"), "Use now(), current_date or a fixed date.")
            }
            _ => {}
        }
        let mut input = Self::default();
        let end = rest.find([' ', 'T', 't']).unwrap_or(rest.len());
        if !rest[..end].contains(':') {
            let (days, after) = read_date(rest).ok_or_else(|| invalid_input(text))?;
            (input.days, rest) = (Some(days?), after.trim_ascii());
        }
        let end = rest.find(|c| !matches!(c, '0'..='9' | ':' | '.')).unwrap_or(rest.len());
        input.zone = rest[end..].trim_ascii();
        if end > 0 {
            let (mut hours, micros) = parse_clock(&rest[..end])?;
            let (word, zone) = input.zone.split_once(' ').unwrap_or((input.zone, ""));
            if let Some(half) = ["am", "pm"].iter().position(|it| word.eq_ignore_ascii_case(it)) {
                if hours > 12 {
                    return Err(out_of_range());
                }
                (hours, input.zone) = (hours % 12 + half as i64 * 12, zone.trim_ascii());
            }
            if hours * HOUR + micros > DAY {
                return Err(out_of_range());
            }
            input.micros = Some(hours * HOUR + micros);
        }
        // Validate the time zone.
        input.to_utc(0).map_err(|_| invalid_input(text))?;
        Ok(input)
    }

    /// Whether the input has neither a zone nor an offset.
    pub(crate) fn is_local(&self) -> bool {
        self.zone.is_empty()
    }

    pub(crate) fn require(part: Option<i64>, text: &str) -> SqlResult<i64> {
        part.ok_or_else(|| invalid_input(text))
    }

    /// The input's offset east of UTC. Fails for a zone such as `Europe/Paris`, whose offset
    /// depends on the date.
    pub(crate) fn find_fixed_offset(&self, text: &str) -> SqlResult<i64> {
        if self.zone.contains('/') {
            return Err(invalid_input(text));
        }
        self.to_utc(0).map(|utc| -utc)
    }

    /// Interprets `local` in the input's time zone.
    pub(crate) fn to_utc(&self, local: i64) -> SqlResult<i64> {
        if matches!(self.zone, "" | "Z" | "z") {
            return Ok(local);
        }
        let Some(digits) = self.zone.strip_prefix(['+', '-']) else {
            return shift_zone(local, self.zone, false);
        };
        let offset = match (parse_digits(digits), digits.len()) {
            (Some(hours), 1 | 2) => hours * HOUR,
            (Some(packed), 3 | 4) => packed / 100 * HOUR + packed % 100 * MINUTE,
            _ => parse_clock(digits).map(|(hours, rest)| hours * HOUR + rest)?,
        };
        if offset >= 16 * HOUR {
            return Err(out_of_range());
        }
        check_timestamp(if self.zone.starts_with('-') { local + offset } else { local - offset })
    }
}

/// Parses a zone such as `UTC+3` or `-05:30`. As in POSIX, positive offsets are west of UTC.
fn parse_posix_offset(zone: &str) -> Option<i64> {
    let signed = ["UTC", "utc", "GMT", "gmt", ""].iter().find_map(|it| zone.strip_prefix(it))?;
    let digits = signed.strip_prefix(['+', '-'])?;
    let (hours, minutes) = digits.split_once(':').unwrap_or((digits, "0"));
    let hours = parse_digits(hours).filter(|hours| *hours < 16)?;
    let offset = hours * HOUR + parse_digits(minutes).filter(|minutes| *minutes < 60)? * MINUTE;
    Some(if signed.starts_with('-') { -offset } else { offset })
}

/// Converts between UTC and the local time of an IANA time zone or a fixed offset.
pub(crate) fn shift_zone(micros: i64, zone: &str, is_to_local: bool) -> SqlResult<i64> {
    if let Some(west) = parse_posix_offset(zone) {
        return check_timestamp(if is_to_local { micros - west } else { micros + west });
    }
    let zone = SessionZone::find(zone)?;
    if is_to_local { zone.to_local(micros) } else { zone.to_utc(micros) }
}

/// The singular name of a unit of time.
pub(crate) fn normalize_unit(unit: &str) -> String {
    let unit = unit.to_ascii_lowercase();
    match unit.as_str() {
        "us" | "usec" | "usecs" => "microsecond",
        "ms" | "msec" | "msecs" => "millisecond",
        "s" | "sec" | "secs" => "second",
        "m" | "min" | "mins" => "minute",
        "h" | "hr" | "hrs" => "hour",
        "d" => "day",
        "w" => "week",
        "mon" | "mons" => "month",
        "y" | "yr" | "yrs" => "year",
        "centuries" => "century",
        other => other.strip_suffix('s').unwrap_or(other),
    }
    .to_owned()
}

/// The length of a unit that is at most an hour.
pub(crate) fn find_unit_micros(unit: &str) -> Option<i64> {
    Some(match unit {
        "microsecond" => 1,
        "millisecond" => 1_000,
        "second" => SECOND,
        "minute" => MINUTE,
        "hour" => HOUR,
        _ => return None,
    })
}

impl TimeInterval {
    pub(crate) fn new(months: i64, days: i64, micros: i128) -> SqlResult<Self> {
        match (months.try_into(), days.try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) => Ok(Self { months, days, micros }),
            _ => Err(error!("22008", "interval out of range")),
        }
    }

    pub(crate) fn from_micros(micros: i64) -> Self {
        Self { micros, ..Self::default() }
    }

    /// Returns the length by which intervals are compared, counting a month as 30 days.
    pub(crate) fn total_micros(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY)
            + i128::from(self.micros)
    }

    /// `self + other * times`.
    pub(crate) fn add(self, other: Self, times: i64) -> SqlResult<Self> {
        Self::new(
            i64::from(self.months) + i64::from(other.months) * times,
            i64::from(self.days) + i64::from(other.days) * times,
            i128::from(self.micros) + i128::from(other.micros) * i128::from(times),
        )
    }

    /// Scales each part. Fractions of months spill into days, and those of days into the time.
    pub(crate) fn scale(self, apply: impl Fn(f64) -> f64) -> SqlResult<Self> {
        let round = |number: f64| (number * 1e6).round_ties_even() / 1e6;
        let (months, days) = (apply(self.months.into()), apply(self.days.into()));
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

    fn from_unit(amount: f64, unit: &str) -> Option<SqlResult<Self>> {
        let from_days = |months: f64, days: f64| {
            let micros = (days.fract() * DAY as f64).round_ties_even();
            Self::new(months as i64, days as i64, micros as i128)
        };
        let from_years = |years: f64| from_days((years * 12.0).round_ties_even(), 0.0);
        Some(match unit {
            "day" => from_days(0.0, amount),
            "week" => from_days(0.0, amount * 7.0),
            "month" => from_days(amount, amount.fract() * 30.0),
            "year" => from_years(amount),
            "decade" => from_years(amount * 10.0),
            "century" => from_years(amount * 100.0),
            _ => Self::new(0, 0, (amount * find_unit_micros(unit)? as f64).round() as i128),
        })
    }

    /// Parses PostgreSQL's format (`1 day 02:00:00`) or ISO 8601 (`P1DT2H`).
    pub(crate) fn parse(text: &str) -> SqlResult<Self> {
        let is_iso = text.starts_with('P');
        let mut rest = text.trim_ascii().trim_start_matches(if is_iso { 'P' } else { '@' });
        let is_past = rest.strip_suffix(" ago").map(|before| rest = before).is_some();
        let (mut sum, mut is_time) = (Self::default(), !is_iso);
        loop {
            is_time |= is_iso && rest.strip_prefix('T').map(|after| rest = after).is_some();
            rest = rest.trim_ascii_start();
            // A space can separate a sign from its number.
            let is_negated = rest.starts_with("- ");
            if is_negated || rest.starts_with("+ ") {
                rest = rest[1..].trim_ascii_start();
            }
            let end = rest.find(|c| !matches!(c, '0'..='9' | '.' | ':' | '+' | '-'));
            let (number, after) = rest.split_at(end.unwrap_or(rest.len()));
            rest = after.trim_ascii_start();
            let part = if number.contains(':') {
                let (hours, micros) = parse_clock(number.trim_start_matches(['+', '-']))?;
                let sign = if number.starts_with('-') { -1 } else { 1 };
                Self::from_micros((hours * HOUR + micros) * sign)
            } else {
                let letters = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
                let (unit, after) = rest.split_at(if is_iso { letters.min(1) } else { letters });
                rest = after;
                let unit = match unit {
                    "" if rest.is_empty() => "second",
                    // In ISO 8601, `M` means months before the `T`, and minutes after it.
                    "M" if !is_time => "month",
                    other => other,
                };
                let amount = number.parse().map_err(|_| invalid_input(text))?;
                Self::from_unit(amount, &normalize_unit(unit))
                    .ok_or_else(|| invalid_input(text))??
            };
            sum = sum.add(part, if is_past == is_negated { 1 } else { -1 })?;
            if rest.is_empty() {
                return Ok(sum);
            }
        }
    }
}

impl fmt::Display for TimeInterval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut parts, mut follows_negative) = (Vec::new(), false);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calendar_agrees_with_jiff() {
        let epoch = jiff::civil::date(1970, 1, 1);
        for days in SUPPORTED_DAYS.step_by(367).chain([*SUPPORTED_DAYS.end()]).chain(10_950..11_400)
        {
            let date = epoch + jiff::Span::new().days(days);
            let (year, month, day) = (date.year().into(), date.month().into(), date.day().into());
            assert_eq!(split_date(days), (year, month, day));
            assert_eq!(join_date(year, month, day), Ok(days));
        }
    }

    #[test]
    fn intervals_read_back_what_they_write() {
        for text in
            ["00:00:00", "1 year 2 mons -3 days +04:05:06.7", "-1 mons", "-100:00:00.000001"]
        {
            assert_eq!(TimeInterval::parse(text).unwrap().to_string(), text);
        }
        for text in ["", "P", "1 fortnight", "1 2", "99999999999 days"] {
            assert!(TimeInterval::parse(text).is_err(), "{text}");
        }
    }
}
