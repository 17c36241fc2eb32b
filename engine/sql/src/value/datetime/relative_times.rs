//! Replaces `now`, `today`, `tomorrow` and `yesterday` in a literal before it is parsed, because
//! parsers have no clock.

use super::time::{DAY, format_date, format_timestamp};
use super::zone::format_offset;
use crate::value::{SqlType, StructuredType};

pub(in crate::value) const RELATIVE_WORDS: [&str; 4] = ["now", "yesterday", "today", "tomorrow"];

pub(crate) fn has_relative_word(literal: &str) -> bool {
    let mut words = literal.split(|it: char| !it.is_alphanumeric());
    words.any(|word| RELATIVE_WORDS.iter().any(|it| it.eq_ignore_ascii_case(word)))
}

/// Replaces the words by what they mean at `now_micros`, in a zone that is `offset` east of UTC.
pub(crate) fn replace_relative_words(literal: &str, now_micros: i64, offset: i64) -> String {
    let local = now_micros + offset;
    let zone = if offset == 0 { "Z".to_owned() } else { format_offset(offset, false) };
    let mut resolved = String::new();
    let mut rest = literal;
    while let Some(start) = rest.find(char::is_alphabetic) {
        let (before, text) = rest.split_at(start);
        let end = text.find(|it: char| !it.is_alphanumeric()).unwrap_or(text.len());
        rest = &text[end..];
        resolved += before;
        resolved += &match text[..end].to_ascii_lowercase().as_str() {
            "now" => {
                // PostgreSQL ignores the parentheses, so clients often write `now()`.
                rest = rest.strip_prefix("()").unwrap_or(rest);
                format_timestamp(local, 'T', &zone)
            }
            "yesterday" => format_date(local.div_euclid(DAY) - 1),
            "today" => format_date(local.div_euclid(DAY)),
            "tomorrow" => format_date(local.div_euclid(DAY) + 1),
            _ => text[..end].to_owned(),
        };
    }
    resolved + rest
}

impl SqlType {
    /// Whether a literal of this type depends on the current time.
    pub(crate) fn is_relative_literal(&self, literal: &str) -> bool {
        use StructuredType::{DateRange, TimeTz, TimestampRange, TimestampTzRange};
        let is_temporal = matches!(
            self.element().unwrap_or(self).base(),
            Self::Date
                | Self::Time
                | Self::Timestamp
                | Self::TimestampTz
                | Self::Structured(DateRange | TimeTz | TimestampRange | TimestampTzRange)
        );
        is_temporal && has_relative_word(literal)
    }

    /// Replaces `now`, `today`, `tomorrow` and `yesterday` in a literal of this type by what they
    /// mean at `now_micros`. `None` if the literal does not depend on the time.
    pub fn resolve_relative_times(&self, literal: &str, now_micros: i64) -> Option<String> {
        self.is_relative_literal(literal).then(|| replace_relative_words(literal, now_micros, 0))
    }
}
