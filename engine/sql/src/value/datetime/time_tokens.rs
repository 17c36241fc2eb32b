//! Splits the input of dates, times and intervals into tokens, as the appendix "Date/Time Input
//! Interpretation" of PostgreSQL's manual describes.

use super::time::{HOUR, MINUTE, SECOND};
use crate::base::{SqlError, sqlstate};

/// The maximum length of a date, time or interval, without surrounding white space.
pub(in crate::value) const TIME_INPUT_BYTES_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeInputError {
    Syntax,
    FieldRange,
    OffsetRange,
    UnknownZone,
    /// A word such as `today`, where the current time is not available.
    Relative,
}

pub(in crate::value) type TimeInputResult<T> = Result<T, TimeInputError>;

impl TimeInputError {
    pub(crate) fn describe(self, text: &str) -> SqlError {
        match self {
            Self::Syntax => {
                let mut error = error!(
                    sqlstate::INVALID_DATETIME_FORMAT,
                    "invalid input syntax for a date, time or interval: \"{text}\""
                );
                error.hint =
                    Some("Use ISO 8601, such as 2026-03-01T10:00:00Z or P1DT2H.".to_owned());
                error
            }
            Self::FieldRange => error!(
                sqlstate::DATETIME_FIELD_OVERFLOW,
                "date/time field value out of range: \"{text}\""
            ),
            Self::OffsetRange => error!(
                sqlstate::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                "time zone displacement out of range: \"{text}\""
            ),
            Self::UnknownZone => {
                error!(sqlstate::INVALID_PARAMETER_VALUE, "time zone not recognized: \"{text}\"")
            }
            Self::Relative => SqlError::unsupported(
                format!("the date '{text}' in a definition or policy"),
                "Use now(), current_date or a fixed date.",
            ),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::value) enum TimeTokenKind {
    /// Digits with an optional fraction.
    Number,
    /// Numbers with colons.
    Clock,
    /// Parts joined by punctuation: a date or the name of a zone.
    Compound,
    Word,
}

#[derive(Clone, Copy)]
pub(in crate::value) struct TimeToken<'t> {
    pub(in crate::value) kind: TimeTokenKind,
    /// 1 or -1, if a sign precedes the text.
    pub(in crate::value) sign: Option<i64>,
    pub(in crate::value) text: &'t str,
}

fn skip_while(text: &[u8], start: usize, test: impl Fn(&u8) -> bool) -> usize {
    start + text[start..].iter().take_while(|byte| test(byte)).count()
}

/// The kind and length of a token that starts with a digit or point, such as `1.5`, `10:30` or
/// `15-mar-2026`.
fn measure_numeric(text: &[u8]) -> (TimeTokenKind, usize) {
    let end = skip_while(text, 0, u8::is_ascii_digit);
    match text[end..] {
        [b':', ..] => {
            (TimeTokenKind::Clock, skip_while(text, end, |it| matches!(it, b'0'..=b':' | b'.')))
        }
        [joint @ (b'-' | b'/' | b'.'), b'a'..=b'z', ..] => {
            let end = skip_while(text, end, |it| it.is_ascii_alphanumeric() || *it == joint);
            (TimeTokenKind::Compound, end)
        }
        [joint @ (b'-' | b'/' | b'.'), ..] => {
            let last = skip_while(text, end, |it| it.is_ascii_digit() || *it == joint);
            let is_number = joint == b'.' && !text[end + 1..last].contains(&b'.');
            (if is_number { TimeTokenKind::Number } else { TimeTokenKind::Compound }, last)
        }
        _ => (TimeTokenKind::Number, end),
    }
}

/// The kind and length of a token that starts with a letter, such as `pm` or `europe/paris`.
fn measure_word(text: &str, is_keyword: fn(&str) -> bool) -> (TimeTokenKind, usize) {
    let bytes = text.as_bytes();
    let end = skip_while(bytes, 0, u8::is_ascii_alphabetic);
    let continues = match bytes.get(end) {
        Some(b'-' | b'/' | b'.') => true,
        Some(b'+' | b'0'..=b'9') => !is_keyword(&text[..end]),
        _ => false,
    };
    if !continues {
        return (TimeTokenKind::Word, end);
    }
    let end = skip_while(bytes, end, |it| it.is_ascii_alphanumeric() || b"+-/_.:".contains(it));
    (TimeTokenKind::Compound, end)
}

/// Splits lowercase input. A number can directly follow a word for which `is_keyword` is true.
pub(in crate::value) fn split_tokens(
    mut rest: &str,
    is_keyword: fn(&str) -> bool,
) -> TimeInputResult<Vec<TimeToken<'_>>> {
    if rest.len() > TIME_INPUT_BYTES_MAX {
        return Err(TimeInputError::Syntax);
    }
    let mut tokens = Vec::new();
    let mut sign = None;
    while let Some(first) = rest.bytes().next() {
        let (kind, length) = match first {
            b'0'..=b'9' | b'.' => measure_numeric(rest.as_bytes()),
            b'a'..=b'z' => measure_word(rest, is_keyword),
            _ if first.is_ascii_whitespace() || first.is_ascii_punctuation() && sign.is_none() => {
                if matches!(first, b'+' | b'-') {
                    sign = Some(if first == b'-' { -1 } else { 1 });
                }
                rest = &rest[1..];
                continue;
            }
            _ => return Err(TimeInputError::Syntax),
        };
        tokens.push(TimeToken { kind, sign: sign.take(), text: &rest[..length] });
        rest = &rest[length..];
    }
    if sign.is_some() { Err(TimeInputError::Syntax) } else { Ok(tokens) }
}

/// Parses unsigned digits, which must fit the type `T`.
pub(in crate::value) fn parse_digits<T: std::str::FromStr>(text: &str) -> TimeInputResult<T> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(TimeInputError::Syntax);
    }
    text.parse().map_err(|_| TimeInputError::FieldRange)
}

/// Parses a field of a date or time.
pub(in crate::value) fn parse_field(text: &str) -> TimeInputResult<i64> {
    parse_digits::<i32>(text).map(i64::from)
}

/// Splits a number into the text before its point, and the value of its fraction.
pub(in crate::value) fn split_fraction(text: &str) -> TimeInputResult<(&str, f64)> {
    match text.split_at(text.find('.').unwrap_or(text.len())) {
        (whole, "" | ".") => Ok((whole, 0.0)),
        (whole, fraction) => Ok((whole, fraction.parse().map_err(|_| TimeInputError::Syntax)?)),
    }
}

/// Converts `[hours, minutes, seconds]` and a fraction to microseconds. Empty parts are zero.
pub(in crate::value) fn join_clock(parts: [&str; 3], fraction: f64) -> TimeInputResult<i128> {
    let [hours, minutes, seconds] =
        parts.map(|part| if part.is_empty() { Ok(0) } else { parse_digits::<i64>(part) });
    if minutes? > 59 || seconds? > 60 {
        return Err(TimeInputError::FieldRange);
    }
    let rest = minutes? * MINUTE + seconds? * SECOND + (fraction * 1e6).round_ties_even() as i64;
    Ok(i128::from(hours?) * i128::from(HOUR) + i128::from(rest))
}

/// Parses `h:m`, `h:m:s[.f]` or `m:s.f` into microseconds.
pub(in crate::value) fn parse_clock(text: &str) -> TimeInputResult<i128> {
    let (whole, fraction) = split_fraction(text)?;
    let (first, rest) = whole.split_once(':').ok_or(TimeInputError::Syntax)?;
    let parts = match rest.split_once(':') {
        Some((minutes, seconds)) => [first, minutes, seconds],
        None if whole.len() < text.len() => ["", first, rest],
        None => [first, rest, ""],
    };
    join_clock(parts, fraction)
}
