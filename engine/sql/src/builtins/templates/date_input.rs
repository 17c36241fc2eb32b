//! `to_date` and `to_timestamp`: reads fields by a template, and combines them.
//!
//! For `to_date('05 Dec 2026', 'DD Mon YYYY')`, [`TemplateReader`] walks the template and the input
//! together, and collects the day 5, the month 12 and the year 2026 in [`TemplateValues`]. Those
//! are then validated and combined. As in PostgreSQL, a field of zero counts as absent.

use std::collections::BTreeMap;

use super::date_patterns::DatePattern::{self, *};
use super::date_patterns::{
    TemplateField, TemplateItem, is_separator, list_indicators, parse_template,
};
use super::words::{eat_character, eat_word, format_roman};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::datetime::calendar::{
    JULIAN_DAY_OF_1970, MONTHS, WEEKDAYS, count_days, find_weekday, split_date,
};
use crate::value::datetime::time::{
    HOUR, MINUTE, SECOND, join_date, join_timestamp, out_of_range, round_timestamp,
};
use crate::value::datetime::zone_names::{ABBREVIATION_BYTES_MAX, WrittenZone, build_offset};
use crate::value::{SessionZone, SqlValue};

const YEAR: DatePattern = Year(4);
const ERA: DatePattern = Era { has_periods: false };
const MERIDIEM: DatePattern = Meridiem { has_periods: false };

/// The fields of an input.
#[derive(Default)]
pub(super) struct TemplateValues {
    /// The values that are not zero. Patterns for the same field share one key. `ERA` is 1 for BC,
    /// `MERIDIEM` is 1 for PM, and `Weekday` counts from Sunday as 1.
    numbers: BTreeMap<DatePattern, i64>,
    /// Whether the date is an ISO 8601 week date, once a pattern has decided that.
    is_week_date: Option<bool>,
    /// Whether the year pattern has at most two digits, so that `CC` can supply the century.
    has_short_year: bool,
    /// Whether the hour is on the 12-hour clock.
    is_12_hour_clock: bool,
    /// The precision that `FF1` to `FF6` ask for.
    fraction_digits: Option<u32>,
    offset_sign: Option<i64>,
    zone: Option<WrittenZone>,
    abbreviation: String,
}

fn reject(reason: &str) -> SqlError {
    error!(sqlstate::INVALID_DATETIME_FORMAT, "the input does not fit the template: {reason}")
}

impl TemplateValues {
    fn find(&self, key: DatePattern) -> Option<i64> {
        self.numbers.get(&key).copied()
    }

    /// Records the value of a field. Fails if it contradicts an earlier field.
    fn set(&mut self, pattern: DatePattern, number: i64) -> SqlResult<()> {
        // `is_week_date` is `None` for a field that is valid in both kinds of date.
        let (key, is_week_date) = match pattern {
            Year(_) | YearWithComma => (YEAR, Some(false)),
            IsoYear(_) => (YEAR, Some(true)),
            Month | MonthName { .. } | RomanMonth => (Month, Some(false)),
            WeekOfYear | WeekOfMonth | DayOfYear | DayOfMonth | Weekday => (pattern, Some(false)),
            IsoWeek | IsoDayOfYear => (pattern, Some(true)),
            IsoWeekday => (Weekday, Some(true)),
            WeekdayName { .. } => (Weekday, None),
            Era { .. } => (ERA, None),
            Meridiem { .. } => (MERIDIEM, None),
            Hour12 => (Hour24, None),
            Fraction(_) => (Microsecond, None),
            _ => (pattern, None),
        };
        if is_week_date.is_some_and(|it| *self.is_week_date.get_or_insert(it) != it) {
            return Err(reject("it mixes Gregorian and ISO week date conventions"));
        }
        if self.find(key).is_some_and(|earlier| earlier != number) {
            return Err(reject("a field has conflicting values"));
        }
        self.is_12_hour_clock |= matches!(pattern, Hour12 | Meridiem { .. });
        self.has_short_year |= matches!(pattern, Year(..=2) | IsoYear(..=2));
        if number != 0 {
            self.numbers.insert(key, number);
        }
        Ok(())
    }

    /// The astronomical year, in which 0 is 1 BC.
    fn find_year(&self) -> i64 {
        // Places the last two digits of `year` in `century`. Century 21 is 2001 to 2100.
        let count_from = |century: i64, year: i64| {
            century.signum() * ((century.abs() - 1) * 100 + (year - 1).rem_euclid(100) + 1)
        };
        let sign = if self.find(ERA).is_some() { -1 } else { 1 };
        let year = match (self.find(YEAR), self.find(Century).map(|it| it * sign)) {
            (Some(year), Some(century)) if self.has_short_year => count_from(century, year),
            (Some(year), _) => year * sign,
            (None, Some(century)) => count_from(century, if century < 0 { 100 } else { 1 }),
            (None, None) => 0,
        };
        // Up to here, 1 BC is -1.
        year + i64::from(year < 0)
    }

    /// Returns the date as days since 1970. An ISO week, a day of the year or a Julian day gives a
    /// first date, which is otherwise January 1. A stated month or day then replaces that date's.
    fn find_days(&self) -> SqlResult<i64> {
        let julian = self.find(JulianDay).map(|day| day - JULIAN_DAY_OF_1970);
        let year = julian.map_or_else(|| self.find_year(), |days| split_date(days).0);
        // ISO week 1 is the week that contains January 4.
        let january_4 = count_days(year, 1, 4);
        let first_monday = january_4 - find_weekday(january_4);
        // Converts a week number to its first day, counted from 1: week 2 starts on day 8.
        let find_week_start = |key| self.find(key).map(|week| week * 7 - 6);
        let day_of_year = find_week_start(WeekOfYear).or(self.find(DayOfYear));
        let has_year = year != 0 || self.find(ERA).is_some();
        if !has_year && day_of_year.or(self.find(IsoDayOfYear)).is_some() {
            return Err(reject("a day of the year needs a year"));
        }
        let start = if let Some(monday) = find_week_start(IsoWeek) {
            // Convert the weekday to days since Monday.
            let weekday = self.find(Weekday).map_or(0, |it| if it > 1 { it - 2 } else { 6 });
            first_monday + monday - 1 + weekday
        } else if let Some(day) = self.find(IsoDayOfYear) {
            first_monday + day - 1
        } else if let Some(days) = julian {
            days
        } else {
            let days = count_days(year, 1, day_of_year.unwrap_or(1));
            if split_date(days).0 != year {
                return Err(out_of_range());
            }
            days
        };
        let (year, month, day) = split_date(start);
        let day = find_week_start(WeekOfMonth).or(self.find(DayOfMonth)).unwrap_or(day);
        join_date(year, self.find(Month).unwrap_or(month), day)
    }

    /// Returns the time of day in microseconds.
    fn find_time(&self) -> SqlResult<i64> {
        let seconds = self.find(SecondOfDay).unwrap_or(0);
        let mut hour = self.find(Hour24).unwrap_or(seconds / 3_600);
        let minute = self.find(Minute).unwrap_or(seconds / 60 % 60);
        let second = self.find(Second).unwrap_or(seconds % 60);
        let micros =
            self.find(Millisecond).unwrap_or(0) * 1_000 + self.find(Microsecond).unwrap_or(0);
        if self.is_12_hour_clock {
            if !(1..=12).contains(&hour) {
                return Err(reject("the hour is invalid for the 12-hour clock"));
            }
            hour = hour % 12 + self.find(MERIDIEM).unwrap_or(0) * 12;
        }
        let bounds = [(hour, 24), (minute, 60), (second, 60), (micros, SECOND)];
        if !bounds.iter().all(|(value, end)| (0..*end).contains(value)) {
            return Err(out_of_range());
        }
        Ok(hour * HOUR + minute * MINUTE + second * SECOND + micros)
    }

    pub(super) fn to_date(&self) -> SqlResult<i64> {
        // The time is discarded, but an invalid one is still an error.
        self.find_time()?;
        self.find_days()
    }

    /// Returns the timestamp in UTC. The `session` zone applies if the input has no zone or offset.
    pub(super) fn to_instant(&self, session: &SessionZone) -> SqlResult<i64> {
        let time = self.find_time()?;
        let local = join_timestamp(self.find_days()?, time)?;
        let instant = match (self.offset_sign, &self.zone) {
            (Some(sign), _) => {
                let [hours, minutes] = [ZoneHour, ZoneMinute].map(|it| self.find(it).unwrap_or(0));
                WrittenZone::Fixed(sign * build_offset([hours, minutes, 0])?).to_utc(local)?
            }
            (None, Some(zone)) => {
                zone.clone().adapt_to_session(&self.abbreviation, session).to_utc(local)?
            }
            (None, None) => session.to_utc(local)?,
        };
        let digits = self.fraction_digits.unwrap_or(6);
        Ok(round_timestamp(SqlValue::TimestampTz(instant), digits)?.int())
    }
}

struct TemplateReader<'t> {
    input: &'t str,
    rest: &'t str,
    /// Whether the template has had `FX`, after which extra spaces in the input are not skipped.
    is_fixed: bool,
    /// The spaces that were skipped after the last field, minus the separators of the template that
    /// the input lacks. While it is positive, literal text of the template consumes no input.
    spare_spaces: isize,
    values: TemplateValues,
}

impl TemplateReader<'_> {
    fn reject_value(&self, field: TemplateField) -> SqlError {
        error!(
            sqlstate::INVALID_DATETIME_FORMAT,
            "invalid value \"{:.20}\" for \"{}\"", self.rest, field.keyword
        )
    }

    fn skip_spaces(&mut self) {
        if !self.is_fixed {
            let trimmed = self.rest.trim_ascii_start();
            self.spare_spaces += (self.rest.len() - trimmed.len()) as isize;
            self.rest = trimmed;
        }
    }

    fn skip_character(&mut self) {
        eat_character(&mut self.rest, |_| true);
    }

    /// Reads an integer, of exactly `width` characters if that is set.
    fn read_integer(&mut self, field: TemplateField, width: Option<usize>) -> SqlResult<i64> {
        self.rest = self.rest.trim_ascii_start();
        let sign = usize::from(self.rest.starts_with(['+', '-']));
        let digits = self.rest.bytes().take(width.unwrap_or(usize::MAX)).skip(sign);
        let length = sign + digits.take_while(u8::is_ascii_digit).count();
        if length == sign || width.is_some_and(|width| length < width) {
            return Err(self.reject_value(field));
        }
        let (number, rest) = self.rest.split_at(length);
        self.rest = rest;
        number.parse::<i32>().map(i64::from).map_err(|_| out_of_range())
    }

    fn read_number(&mut self, field: TemplateField, width: Option<usize>) -> SqlResult<i64> {
        let before = self.rest.len();
        let number = self.read_integer(field, width)?;
        let length = (before - self.rest.len()) as u32;
        Ok(match field.pattern {
            // A short year is the nearest to 2020.
            Year(..4) | IsoYear(..4) if length < 4 => match number {
                70..100 => number + 1_900,
                520.. => number + 1_000,
                _ => number + 2_000,
            },
            // The digits are a decimal fraction: `.3` is 300 milliseconds.
            Millisecond => number * 10_i64.pow(3_u32.saturating_sub(length)),
            Microsecond | Fraction(_) => number * 10_i64.pow(6_u32.saturating_sub(length)),
            // Weekdays are kept with Sunday as 1.
            IsoWeekday if number >= 7 => 1,
            IsoWeekday => number + 1,
            _ => number,
        })
    }

    /// Reads one of `names`, and returns its position.
    fn read_name(&mut self, field: TemplateField, names: &[&str]) -> SqlResult<i64> {
        let is_short =
            matches!(field.pattern, MonthName { is_short: true } | WeekdayName { is_short: true });
        let mut names = names.iter().map(|name| if is_short { &name[..3] } else { *name });
        let position = names.position(|name| eat_word(&mut self.rest, name));
        position.map(|it| it as i64).ok_or_else(|| self.reject_value(field))
    }

    fn read_zone(&mut self, field: TemplateField, width: Option<usize>) -> SqlResult<()> {
        if field.pattern == ZoneName {
            for length in (1..=ABBREVIATION_BYTES_MAX).rev() {
                if let Some(zone) = self.rest.get(..length).and_then(WrittenZone::find_abbreviation)
                {
                    self.values.abbreviation = self.rest[..length].to_string();
                    self.rest = &self.rest[length..];
                    self.values.zone = Some(zone);
                    return Ok(());
                }
            }
        }
        // A separator of the template may have consumed the minus sign.
        let consumed = &self.input[..self.input.len() - self.rest.len()];
        let is_negative = match eat_character(&mut self.rest, |it| matches!(it, '+' | '-' | ' ')) {
            Some(sign) => sign == '-',
            None => self.spare_spaces > 0 && consumed.ends_with('-'),
        };
        self.values.offset_sign = Some(if is_negative { -1 } else { 1 });
        let hours = self.read_integer(field, width)?;
        if field.pattern != ZoneHour && eat_word(&mut self.rest, ":") {
            let minutes = self.read_integer(field, width)?;
            self.values.set(ZoneMinute, minutes)?;
        }
        self.values.set(ZoneHour, hours)
    }

    fn read_field(&mut self, field: TemplateField, width: Option<usize>) -> SqlResult<()> {
        let number = match field.pattern {
            ZoneName | ZoneOffset | ZoneHour => return self.read_zone(field, width),
            Era { .. } | Meridiem { .. } => {
                self.read_name(field, &list_indicators(field.pattern))?
            }
            MonthName { .. } => self.read_name(field, &MONTHS)? + 1,
            // `WEEKDAYS` starts with Monday, but weekdays are kept with Sunday as 1.
            WeekdayName { .. } => (self.read_name(field, &WEEKDAYS)? + 1) % 7 + 1,
            RomanMonth => {
                let month = (1..=12).rev().find(|it| eat_word(&mut self.rest, &format_roman(*it)));
                month.ok_or_else(|| self.reject_value(field))?
            }
            YearWithComma => {
                let thousands = self.read_integer(field, None)?;
                if !eat_word(&mut self.rest, ",") {
                    return Err(self.reject_value(field));
                }
                thousands * 1_000 + self.read_integer(field, Some(3))?
            }
            _ => self.read_number(field, width)?,
        };
        match field.pattern {
            Fraction(digits) => self.values.fraction_digits = Some(digits),
            ZoneMinute => _ = self.values.offset_sign.get_or_insert(1),
            _ => {}
        }
        // Skip the two letters of a suffix such as `th`, without checking them.
        if field.ordinal.is_some() && field.pattern.is_number() && field.pattern != ZoneMinute {
            self.skip_character();
            self.skip_character();
        }
        self.values.set(field.pattern, number)
    }
}

/// The exact width of a number. It has one only if another number follows without a separator.
fn find_packed_width(field: TemplateField, next: Option<&TemplateItem>) -> Option<usize> {
    let precedes_number = match next? {
        TemplateItem::Field(next) => next.pattern.is_number(),
        TemplateItem::Separator(it) | TemplateItem::Literal(it) => it.is_ascii_digit(),
    };
    let width =
        if field.pattern == SecondOfDay { field.keyword.len() } else { field.pattern.width() };
    (precedes_number && field.is_padded && field.ordinal.is_none()).then_some(width)
}

pub(super) fn read_by_template(input: &str, template: &str) -> SqlResult<TemplateValues> {
    let values = TemplateValues::default();
    let mut reader =
        TemplateReader { input, rest: input, is_fixed: false, spare_spaces: 0, values };
    let items = parse_template(template);
    for (at, item) in items.iter().enumerate() {
        if reader.rest.is_empty() {
            break;
        }
        if at == 0 && !matches!(item, TemplateItem::Field(_)) {
            reader.skip_spaces();
        }
        match *item {
            TemplateItem::Field(field) if field.pattern == FixedFormat => reader.is_fixed = true,
            TemplateItem::Field(field) => {
                reader.skip_spaces();
                reader.read_field(field, find_packed_width(field, items.get(at + 1)))?;
                reader.spare_spaces = 0;
                reader.skip_spaces();
            }
            _ if reader.is_fixed => reader.skip_character(),
            TemplateItem::Separator(_) if !reader.rest.starts_with(is_separator) => {
                reader.spare_spaces -= 1;
            }
            TemplateItem::Literal(_) if reader.spare_spaces > 0 => reader.spare_spaces -= 1,
            TemplateItem::Separator(_) | TemplateItem::Literal(_) => reader.skip_character(),
        }
    }
    Ok(reader.values)
}
