//! The ways to write a date: with numbers, with the name of a month, or relative to the present.

use super::time::{self, DAY, join_date, parse_digits};
use crate::{SqlResult, SqlType, StructuredType};

const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

/// The position, from 1, of a name or its three-letter abbreviation.
fn find_name(names: &str, word: &str) -> Option<i64> {
    let is_match = |name: &str| [name, &name[..3]].iter().any(|it| it.eq_ignore_ascii_case(word));
    names.split(' ').zip(1..).find(|(name, _)| is_match(name)).map(|(_, position)| position)
}

/// Reads the date at the start of `text`. Returns its days since 1970 and the remaining text, or
/// `None` if the syntax is unknown.
pub(super) fn read_date(text: &str) -> Option<(SqlResult<i64>, &str)> {
    read_numeric_date(text).or_else(|| read_spelled_date(text))
}

/// Reads `2026-03-01`, `20260301` or, as PostgreSQL's default `DateStyle` does, `03/01/2026`.
fn read_numeric_date(text: &str) -> Option<(SqlResult<i64>, &str)> {
    let (date, rest) = text.split_once([' ', 'T', 't']).unwrap_or((text, ""));
    let mut parts = date.split(['-', '/']);
    let (year, month, day) = match [parts.next(), parts.next(), parts.next(), parts.next()] {
        [Some(year), Some(month), Some(day), None] if year.len() >= 3 => (year, month, day),
        [Some(month), Some(day), Some(year), None] if year.len() == 4 => (year, month, day),
        _ if date.len() >= 8 && date.bytes().all(|byte| byte.is_ascii_digit()) => {
            let (year, rest) = date.split_at(date.len() - 4);
            (year, &rest[..2], &rest[2..])
        }
        _ => return None,
    };
    Some((join_date(parse_digits(year)?, parse_digits(month)?, parse_digits(day)?), rest))
}

/// Reads `March 1, 2026` or `1 Mar 2026`, after an optional weekday.
fn read_spelled_date(text: &str) -> Option<(SqlResult<i64>, &str)> {
    fn split_word(text: &str) -> (&str, &str) {
        let (word, rest) = text.split_once([' ', ',']).unwrap_or((text, ""));
        (word, rest.trim_start_matches([' ', ',']))
    }
    let (word, rest) = split_word(text);
    let (first, rest) = split_word(if find_name(WEEKDAYS, word).is_some() { rest } else { text });
    let (second, rest) = split_word(rest);
    let (year, rest) = split_word(rest);
    let read = |month, day| find_name(MONTHS, month).zip(parse_digits(day));
    let (month, day) = read(first, second).or_else(|| read(second, first))?;
    Some((join_date(parse_digits(year).filter(|_| year.len() == 4)?, month, day), rest))
}

impl SqlType {
    /// Replaces `now`, `today`, `tomorrow` and `yesterday` in a literal of this type by what they
    /// mean at `now_micros`. `None` if the literal does not depend on the time.
    pub fn resolve_relative_times(&self, literal: &str, now_micros: i64) -> Option<String> {
        use StructuredType::{DateRange, TimeTz, TimestampRange, TimestampTzRange};
        match self.element().unwrap_or(self).base() {
            Self::Date | Self::Time | Self::Timestamp | Self::TimestampTz => {}
            Self::Structured(DateRange | TimeTz | TimestampRange | TimestampTzRange) => {}
            _ => return None,
        }
        let format_day = |offset: i64| time::format_date(now_micros.div_euclid(DAY) + offset);
        let (mut resolved, mut rest) = (String::new(), literal);
        while let Some(start) = rest.find(char::is_alphabetic) {
            let (before, text) = rest.split_at(start);
            let end = text.find(|it: char| !it.is_alphanumeric()).unwrap_or(text.len());
            rest = &text[end..];
            resolved += before;
            resolved += &match text[..end].to_ascii_lowercase().as_str() {
                "now" => {
                    // PostgreSQL ignores the parentheses, so clients often write `now()`.
                    rest = rest.strip_prefix("()").unwrap_or(rest);
                    time::format_timestamp(now_micros, 'T', "Z")
                }
                "yesterday" => format_day(-1),
                "today" => format_day(0),
                "tomorrow" => format_day(1),
                _ => text[..end].to_owned(),
            };
        }
        Some(resolved + rest).filter(|resolved| resolved != literal)
    }
}
