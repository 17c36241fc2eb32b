//! `to_char` for timestamps and intervals.
//!
//! [`TimeFields`] splits the value into calendar fields. Each pattern of the template, such as
//! `YYYY` or `Mon`, then formats one of them.

use super::date_patterns::DatePattern::{self, *};
use super::date_patterns::{TemplateField, TemplateItem, list_indicators, parse_template};
use super::words::{find_ordinal_suffix, format_roman};
use crate::base::{SqlResult, sqlstate};
use crate::value::datetime::calendar::{
    JULIAN_DAY_OF_1970, MONTHS, WEEKDAYS, count_days, find_iso_week, find_weekday, number_period,
    split_date,
};
use crate::value::datetime::time::{DAY, HOUR, MINUTE, SECOND};
use crate::value::{SessionZone, SqlValue};

/// The padded width of a month or weekday: the length of `September` and `Wednesday`.
const NAME_WIDTH: usize = 9;
/// The padded width of a Roman month: the length of `VIII`.
const ROMAN_MONTH_WIDTH: usize = 4;

/// The fields of a local timestamp or of an interval.
struct TimeFields<'z> {
    is_interval: bool,
    year: i64,
    month: i64,
    day: i64,
    /// Days since 1970.
    days: i64,
    /// The time of day, or the time part of an interval, which can be negative or exceed a day.
    micros: i64,
    zone: &'z SessionZone,
    /// The value, if it is a `timestamptz`.
    instant: Option<i64>,
}

impl<'z> TimeFields<'z> {
    fn new(value: &SqlValue, zone: &'z SessionZone) -> SqlResult<Self> {
        let instant = if let SqlValue::TimestampTz(at) = value { Some(*at) } else { None };
        if let SqlValue::Interval(interval) = value {
            let year = i64::from(interval.months / 12);
            let month = i64::from(interval.months % 12);
            let day = i64::from(interval.days);
            let days = count_days(year, month, day);
            let micros = interval.micros;
            return Ok(Self { is_interval: true, year, month, day, days, micros, zone, instant });
        }
        let local = zone.read_local(value)?;
        let days = local.div_euclid(DAY);
        let (year, month, day) = split_date(days);
        let micros = local.rem_euclid(DAY);
        Ok(Self { is_interval: false, year, month, day, days, micros, zone, instant })
    }

    fn find_offset(&self) -> i64 {
        self.instant.map_or(0, |at| self.zone.find_offset(at))
    }

    /// Returns the year as it is displayed. With fewer than four `digits`, only the last are kept.
    fn shorten_year(&self, year: i64, digits: u32) -> i64 {
        let year = if self.is_interval { year } else { number_period(year, 1).abs() };
        if digits < 4 { year % 10_i64.pow(digits) } else { year }
    }

    /// Returns the value of a numeric pattern.
    fn compute_number(&self, pattern: DatePattern) -> i64 {
        match pattern {
            Year(digits) => self.shorten_year(self.year, digits),
            IsoYear(digits) => self.shorten_year(find_iso_week(self.days).0, digits),
            Century if self.is_interval => self.year / 100,
            Century => number_period(self.year, 100),
            Quarter => (self.month - 1) / 3 + 1,
            Month => self.month,
            WeekOfYear => (self.compute_number(DayOfYear) - 1) / 7 + 1,
            WeekOfMonth => (self.day - 1) / 7 + 1,
            IsoWeek => find_iso_week(self.days).1,
            DayOfYear if self.is_interval => (self.year * 12 + self.month) * 30 + self.day,
            DayOfYear => self.days - count_days(self.year, 1, 0),
            // `find_weekday` is 0 on Monday. `ID` counts from Monday as 1, and `D` from Sunday.
            IsoDayOfYear => find_iso_week(self.days).1 * 7 + find_weekday(self.days) - 6,
            DayOfMonth => self.day,
            Weekday => (find_weekday(self.days) + 1) % 7 + 1,
            IsoWeekday => find_weekday(self.days) + 1,
            JulianDay => self.days + JULIAN_DAY_OF_1970,
            Hour12 if self.micros / HOUR % 12 == 0 => 12,
            Hour12 => self.micros / HOUR % 12,
            Hour24 => self.micros / HOUR,
            Minute => self.micros % HOUR / MINUTE,
            Second => self.micros % MINUTE / SECOND,
            SecondOfDay => self.micros / SECOND,
            ZoneMinute => self.find_offset().abs() % HOUR / MINUTE,
            // `MS`, `US` and `FF1` to `FF6` are the leading digits of the microseconds.
            fraction => self.micros % SECOND / 10_i64.pow(6 - fraction.width() as u32),
        }
    }

    fn format_number(&self, field: TemplateField) -> String {
        let pattern = field.pattern;
        let number = self.compute_number(pattern);
        // For some patterns, a minus sign does not count toward the width.
        let is_widened = match pattern {
            Year(_) | IsoYear(_) => self.is_interval && self.year < 0,
            Hour12 => self.micros <= -HOUR,
            Century | Month | Hour24 | Minute | Second => number < 0,
            _ => false,
        };
        let is_fixed = matches!(pattern, Millisecond | Microsecond | Fraction(_) | ZoneMinute);
        let width = pattern.width() + usize::from(is_widened);
        if field.is_padded || is_fixed { format!("{number:0width$}") } else { number.to_string() }
    }

    fn format_offset(&self, field: TemplateField) -> String {
        let offset = self.find_offset();
        let sign = if offset < 0 { '-' } else { '+' };
        let width = if field.is_padded || field.pattern == ZoneHour { 2 } else { 0 };
        let hours = format!("{sign}{:0width$}", offset.abs() / HOUR);
        if field.pattern == ZoneHour || offset % HOUR == 0 {
            return hours;
        }
        format!("{hours}:{:02}", self.compute_number(ZoneMinute))
    }

    fn format_field(&self, field: TemplateField) -> SqlResult<String> {
        let pad = |word: &str, width: usize| {
            format!("{:1$}", field.case.apply(word), if field.is_padded { width } else { 0 })
        };
        let write_name = |name: &str, is_short: bool| {
            if is_short { pad(&name[..3], 0) } else { pad(name, NAME_WIDTH) }
        };
        // The pair `[AD, BC]` or `[AM, PM]`, for the patterns that print one of those.
        let indicators = list_indicators(field.pattern);
        Ok(match field.pattern {
            Era { .. }
            | MonthName { .. }
            | WeekdayName { .. }
            | Weekday
            | IsoWeekday
            | ZoneName
            | ZoneOffset
            | ZoneHour
            | ZoneMinute
                if self.is_interval =>
            {
                bail!(
                    sqlstate::INVALID_DATETIME_FORMAT,
                    "the pattern \"{}\" does not apply to an interval",
                    field.keyword
                )
            }
            Era { .. } => pad(indicators[usize::from(self.year <= 0)], 0),
            Meridiem { .. } => pad(indicators[usize::from(self.micros % DAY >= 12 * HOUR)], 0),
            MonthName { is_short } => write_name(MONTHS[self.month as usize - 1], is_short),
            WeekdayName { is_short } => {
                write_name(WEEKDAYS[find_weekday(self.days) as usize], is_short)
            }
            // A negative interval counts back from December: -1 month is `XII`.
            RomanMonth => match self.year * 12 + self.month {
                0 if self.is_interval => String::new(),
                months @ ..0 if self.is_interval => {
                    pad(&format_roman(months.rem_euclid(12) + 1), ROMAN_MONTH_WIDTH)
                }
                months => pad(&format_roman((months - 1).rem_euclid(12) + 1), ROMAN_MONTH_WIDTH),
            },
            YearWithComma => {
                let year = self.compute_number(Year(4));
                format!("{},{:03}", year / 1_000, year % 1_000)
            }
            ZoneName => {
                pad(&self.instant.map(|at| self.zone.find_abbreviation(at)).unwrap_or_default(), 0)
            }
            ZoneOffset | ZoneHour => self.format_offset(field),
            // Only an interval can have the month 0.
            Quarter if self.month == 0 => String::new(),
            FixedFormat => String::new(),
            _ => self.format_number(field),
        })
    }
}

/// Formats a finite timestamp or interval.
pub(crate) fn format_time_value(
    value: &SqlValue,
    template: &str,
    zone: &SessionZone,
) -> SqlResult<String> {
    let fields = TimeFields::new(value, zone)?;
    let mut output = String::new();
    for item in parse_template(template) {
        match item {
            TemplateItem::Separator(it) | TemplateItem::Literal(it) => output.push(it),
            TemplateItem::Field(field) => {
                let written = fields.format_field(field)?;
                output += &written;
                if let Some(case) = field.ordinal
                    && field.pattern.is_number()
                    && field.pattern != ZoneMinute
                    && !written.is_empty()
                {
                    output += &case.apply(find_ordinal_suffix(&written));
                }
            }
        }
    }
    Ok(output)
}
