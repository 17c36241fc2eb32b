//! Splits the text of a `json` or `jsonb` value into tokens. Working on the text keeps the order
//! and the duplicate keys of `json`.

use std::sync::Arc;

use crate::base::SqlResult;
use crate::value::JsonValue;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonTokenKind {
    Key,
    String,
    Numeric,
    Boolean,
    /// Punctuation or `null`.
    Other,
}

pub(super) struct JsonToken<'t> {
    pub(super) kind: JsonTokenKind,
    pub(super) source: &'t str,
}

impl JsonToken<'_> {
    /// The token without quotes and escapes.
    pub(super) fn decode(&self) -> SqlResult<Arc<str>> {
        if !self.source.starts_with('"') {
            return Ok(self.source.into());
        }
        Ok(JsonValue::parse(self.source)?.to_text().unwrap_or_default())
    }
}

/// The length of the quoted string at the start of `text`.
fn measure_string(text: &str) -> usize {
    // Starting in the escaped state skips the opening quote.
    let mut is_escaped = true;
    let end = text.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.map_or(text.len(), |at| at + 1)
}

/// The tokens of valid JSON, without white space.
pub(super) fn split_json(json: &str) -> impl Iterator<Item = JsonToken<'_>> {
    let mut rest = json.trim_ascii_start();
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let is_delimiter = |it: char| it.is_ascii_whitespace() || "[]{},:".contains(it);
        let length = match first {
            '"' => measure_string(rest),
            _ => rest.find(is_delimiter).unwrap_or(rest.len()).max(1),
        };
        let source = &rest[..length];
        rest = rest[length..].trim_ascii_start();
        let kind = match first {
            '"' if rest.starts_with(':') => JsonTokenKind::Key,
            '"' => JsonTokenKind::String,
            '-' | '0'..='9' => JsonTokenKind::Numeric,
            't' | 'f' => JsonTokenKind::Boolean,
            _ => JsonTokenKind::Other,
        };
        Some(JsonToken { kind, source })
    })
}
