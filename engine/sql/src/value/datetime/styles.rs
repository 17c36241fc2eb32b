//! The *styles* of a connection: the parameters, such as `DateStyle` and `bytea_output`, that
//! change how values are printed and parsed.

use std::fmt::Write;

use super::date_style::{DateOrder, DateStyle, is_ambiguous_date};
use super::interval_style::{IntervalStyle, read_standard_negation};
use crate::value::{SqlType, SqlValue, StructuredType};

/// The current styles. The defaults give the form in which values are stored, and in which they are
/// printed outside connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ValueStyles {
    pub(crate) date: DateStyle,
    pub(crate) interval: IntervalStyle,
    /// Whether `bytea_output` is `escape`.
    escapes_bytes: bool,
    /// `extra_float_digits`, or `None` if it is positive, which selects the shortest exact form.
    extra_float_digits: Option<i8>,
}

impl ValueStyles {
    /// The lowercase names of the parameters.
    pub(crate) const PARAMETERS: [&str; 4] =
        ["bytea_output", "datestyle", "extra_float_digits", "intervalstyle"];

    /// Reads the names and validated values of parameters, and ignores the unrelated ones.
    pub(crate) fn from_settings<'s>(settings: impl Iterator<Item = (&'s str, &'s str)>) -> Self {
        let mut styles = Self::default();
        for (name, value) in settings {
            match name {
                "bytea_output" => styles.escapes_bytes = value == "escape",
                // Skip parsing the default, which many drivers set, because this runs for every
                // statement.
                "datestyle" if value != "ISO, MDY" => {
                    styles.date = styles.date.apply(value).unwrap_or_default();
                }
                "extra_float_digits" => {
                    styles.extra_float_digits = value.parse::<i8>().ok().filter(|it| *it <= 0);
                }
                "intervalstyle" => styles.interval = IntervalStyle::from_name(value),
                _ => {}
            }
        }
        styles
    }

    /// Whether these styles parse some literals differently from the defaults.
    pub(crate) fn changes_input(self) -> bool {
        self.date.order != DateOrder::Mdy || self.interval == IntervalStyle::SqlStandard
    }

    /// Formats a finite scalar in these styles, or returns it unchanged if they do not affect it.
    /// If `is_json` is set, dates keep JSON's own format and floats remain numbers.
    pub(crate) fn apply(self, value: &SqlValue, is_json: bool) -> SqlValue {
        match (value, self.extra_float_digits) {
            (SqlValue::Date(days), _) if !is_json => SqlValue::text(self.date.format_date(*days)),
            (SqlValue::Timestamp(micros), _) if !is_json => {
                SqlValue::text(self.date.format_timestamp(*micros, ""))
            }
            (SqlValue::Interval(interval), _) => SqlValue::text(self.interval.format(*interval)),
            (SqlValue::Bytes(bytes), _) if self.escapes_bytes => {
                SqlValue::text(escape_bytes(bytes))
            }
            // `extra` is added to the standard precision: 6 digits for `real`, and 15 for `float8`.
            (SqlValue::Real(number), Some(extra)) => {
                round_float(f64::from(*number), 6 + extra, is_json)
            }
            (SqlValue::Float(number), Some(extra)) => round_float(*number, 15 + extra, is_json),
            _ => value.clone(),
        }
    }
}

/// Formats `bytea` in the `escape` format, which writes unprintable bytes in octal.
fn escape_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for &byte in bytes {
        if byte == b'\\' {
            text.push_str("\\\\");
        } else if (b' '..=b'~').contains(&byte) {
            text.push(char::from(byte));
        } else {
            let _ = write!(text, "\\{byte:03o}");
        }
    }
    text
}

/// Rounds to a number of significant digits, like C's `%g`.
fn round_float(number: f64, digits: i8, is_json: bool) -> SqlValue {
    let digits = i32::from(digits.max(1));
    let scientific = format!("{number:.*e}", digits as usize - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return SqlValue::Float(number);
    };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    // `%g` uses scientific notation only for exponents outside this range.
    if is_json || (-4..digits).contains(&exponent) {
        return SqlValue::Float(scientific.parse().unwrap_or(number));
    }
    let mantissa = mantissa.trim_end_matches('0').trim_end_matches('.');
    SqlValue::text(format!("{mantissa}e{exponent:+03}"))
}

impl SqlType {
    /// Whether the styles can change the value of a literal of this type.
    pub(crate) fn has_styled_input(&self) -> bool {
        use StructuredType::{DateRange, TimestampRange, TimestampTzRange};
        match self {
            Self::Date
            | Self::Timestamp
            | Self::TimestampTz
            | Self::RoundedTimestamp { .. }
            | Self::Interval
            | Self::Structured(DateRange | TimestampRange | TimestampTzRange) => true,
            Self::RoundedTime { .. } => self.base().has_styled_input(),
            Self::Array(element) => element.has_styled_input(),
            Self::Row(row) => row.fields.iter().any(|field| field.1.has_styled_input()),
            _ => false,
        }
    }
}

/// Whether the styles can change the value of this literal of type `target`.
pub(crate) fn is_styled_literal(text: &str, target: &SqlType) -> bool {
    match target {
        _ if !target.has_styled_input() => false,
        SqlType::Interval | SqlType::RoundedTime { .. } => read_standard_negation(text).is_some(),
        SqlType::Array(_) | SqlType::Row(_) | SqlType::Structured(_) => {
            // A quoted element can contain commas.
            let quoted = text.split(['"', '\\']);
            let mut parts = text.split(['{', '[', '(', ',', ')', ']', '}']).chain(quoted);
            parts.any(|part| is_ambiguous_date(part) || read_standard_negation(part).is_some())
        }
        _ => is_ambiguous_date(text),
    }
}
