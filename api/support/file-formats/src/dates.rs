//! Dates as people write them, which become ISO 8601: only such texts are in the order of time.

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

/// How far ahead a year of two digits may be.
const YEARS_AHEAD_MAX: i16 = 20;

/// Which number of a date such as 3/4/2024 comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DateOrder {
    /// 31.12.2024, 31/12/2024
    DayFirst,
    /// 12/31/2024
    MonthFirst,
}

impl DateOrder {
    /// All of them.
    pub(super) const ALL: [Self; 2] = [Self::DayFirst, Self::MonthFirst];
}

/// The date that a text stands for, and its time of day if it has one.
pub(super) fn read(text: &str, order: DateOrder) -> Option<String> {
    let text = text.trim();
    let (date, time) = match text.split_once(' ') {
        Some((date, time)) => (date, Some(time)),
        None => (text, None),
    };
    let separator = date.trim_start_matches(|c: char| c.is_ascii_digit()).chars().next()?;
    if !matches!(separator, '.' | '/' | '-') {
        return None;
    }
    let mut parts = date.split(separator);
    let (first, second) = (number(parts.next()?)?, number(parts.next()?)?);
    let year = parts.next()?;
    if !matches!(year.len(), 2 | 4) || !year.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    // 1.2.10 is a version.
    if year.len() == 2 && separator == '.' && date.len() != "31.12.84".len() {
        return None;
    }
    let year = match (year.len(), year.parse().ok()?) {
        (2, digits) => full_year(digits, this_year()),
        (_, year) => year,
    };
    if parts.next().is_some() {
        return None;
    }
    let (day, month) = match order {
        DateOrder::DayFirst => (first, second),
        DateOrder::MonthFirst => (second, first),
    };
    let date = Date::new(year, month, day).ok()?;
    match time {
        None => Some(date.to_string()),
        Some(time) => Some(format!("{date}T{}", time_of_day(time.trim())?)),
    }
}

#[allow(clippy::disallowed_methods, reason = "one node reads a file, before its rows are written")]
fn this_year() -> i16 {
    Timestamp::now().to_zoned_datetime(TimeZone::UTC).year()
}

/// The last year that ends in these two digits and is not too far ahead.
fn full_year(digits: i16, this_year: i16) -> i16 {
    let last = this_year + YEARS_AHEAD_MAX;
    last - (last - digits).rem_euclid(100)
}

/// Whether the year of a date has two digits.
pub(super) fn has_short_year(text: &str) -> bool {
    let date = text.split_whitespace().next().unwrap_or_default();
    date.rsplit(['.', '/', '-']).next().is_some_and(|year| year.len() == 2)
}

/// Whether a text begins with a date in ISO 8601.
pub(super) fn is_iso(text: &str) -> bool {
    text.get(..10).is_some_and(|date| date.parse::<Date>().is_ok())
}

/// A time such as 14:05, 14:05:30 or 2:05 PM.
fn time_of_day(text: &str) -> Option<Time> {
    let upper = text.to_ascii_uppercase();
    let (clock, afternoon) = match (upper.strip_suffix("AM"), upper.strip_suffix("PM")) {
        (Some(clock), _) => (clock.trim_end(), Some(0)),
        (_, Some(clock)) => (clock.trim_end(), Some(12)),
        _ => (&*upper, None),
    };
    let mut parts = clock.split(':');
    let (hour, minute) = (number(parts.next()?)?, number(parts.next()?)?);
    let second = parts.next().map_or(Some(0), number)?;
    if parts.next().is_some() {
        return None;
    }
    let hour = match afternoon {
        None => hour,
        Some(hours) if (1..=12).contains(&hour) => hour % 12 + hours,
        Some(_) => return None,
    };
    Time::new(hour, minute, second, 0).ok()
}

/// A number of one or two digits.
fn number(text: &str) -> Option<i8> {
    let fits = matches!(text.len(), 1 | 2) && text.bytes().all(|byte| byte.is_ascii_digit());
    if fits { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_become_iso_8601() {
        let (day, month) = (DateOrder::DayFirst, DateOrder::MonthFirst);
        for (text, order, expected) in [
            ("31.12.2024", day, Some("2024-12-31")),
            ("31.12.2024", month, None),
            ("3/4/2024", day, Some("2024-04-03")),
            ("3/4/2024", month, Some("2024-03-04")),
            ("03-04-2024 7:05", day, Some("2024-04-03T07:05:00")),
            ("12/31/2024 12:05:09 am", month, Some("2024-12-31T00:05:09")),
            ("12/31/2024 2:05 PM", month, Some("2024-12-31T14:05:00")),
            ("30.2.2024", day, None),
            ("31.12.84", day, Some("1984-12-31")),
            ("3/4/01 7:05", month, Some("2001-03-04T07:05:00")),
            ("1.2.10", day, None),
            ("31.12.984", day, None),
            ("2024-12-31", day, None),
            ("1.2.2024.3", day, None),
            ("1.2.2024 25:00", day, None),
            ("1.234,5", day, None),
            ("Oslo", day, None),
            ("", day, None),
        ] {
            assert_eq!(read(text, order).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn years_of_two_digits_are_at_most_twenty_ahead() {
        for (digits, this_year, expected) in
            [(84, 2026, 1984), (46, 2026, 2046), (47, 2026, 1947), (0, 2026, 2000), (5, 2090, 2105)]
        {
            assert_eq!(full_year(digits, this_year), expected, "{digits} in {this_year}");
        }
    }
}
