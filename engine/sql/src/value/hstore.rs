//! The type `hstore`, which maps strings to strings or nulls.
//!
//! Its parsed form is a `jsonb` object, because both types order their keys in the same way.

use std::sync::Arc;

use crate::base::{SqlResult, sqlstate};
use crate::value::{JsonValue, SqlType, SqlValue, StructuredType};

/// The estimated bytes of memory that parsed pairs take per byte of input.
pub(crate) const PAIR_EXPANSION: usize = 24;

/// A key and its value, which is a string or null.
pub(crate) type HstorePair = (Arc<str>, JsonValue);

impl SqlType {
    pub(crate) const HSTORE: Self = Self::Structured(StructuredType::Hstore);
}

impl SqlValue {
    /// The pairs of an `hstore`, as an object.
    pub(crate) fn hstore(&self) -> &JsonValue {
        if let Self::Structured(it) = self {
            it.parts[0].json()
        } else {
            self.panic_on_wrong_type()
        }
    }
}

/// Builds a pair from two values of the type `text`.
pub(crate) fn build_pair(key: &SqlValue, value: &SqlValue) -> SqlResult<HstorePair> {
    let SqlValue::Text(key) = key else {
        bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key")
    };
    Ok((key.clone(), value.to_json()?))
}

/// Builds an `hstore`. The first pair with each key is kept.
pub(crate) fn build_hstore(mut pairs: Vec<HstorePair>) -> SqlValue {
    // `JsonValue::object` keeps the last pair with each key.
    pairs.reverse();
    let object = JsonValue::object(pairs);
    let mut text = String::new();
    for (key, value) in object.members() {
        if !text.is_empty() {
            text.push_str(", ");
        }
        write_quoted(key, &mut text);
        text.push_str("=>");
        match value {
            JsonValue::String(value) => write_quoted(value, &mut text),
            _ => text.push_str("NULL"),
        }
    }
    StructuredType::Hstore.build(text, vec![SqlValue::Json(object)])
}

fn write_quoted(string: &str, output: &mut String) {
    output.push('"');
    for character in string.chars() {
        if matches!(character, '"' | '\\') {
            output.push('\\');
        }
        output.push(character);
    }
    output.push('"');
}

/// Parses a literal such as `a=>1, "b c"=>NULL`.
pub(super) fn parse_hstore(text: &str) -> SqlResult<SqlValue> {
    read_pairs(text)
        .map(build_hstore)
        .ok_or_else(|| error!(sqlstate::SYNTAX_ERROR, "syntax error in hstore: \"{text}\""))
}

/// Parses the `key=>value` pairs of a literal. Returns `None` for a syntax error.
fn read_pairs(text: &str) -> Option<Vec<HstorePair>> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_ascii_start();
    while !rest.is_empty() {
        let (key, after_key) = read_string(rest, '=')?;
        let written = after_key.trim_ascii_start().strip_prefix("=>")?.trim_ascii_start();
        let (value, after_value) = read_string(written, ',')?;
        let is_null = !written.starts_with('"') && value.eq_ignore_ascii_case("null");
        pairs.push((key, if is_null { JsonValue::Null } else { JsonValue::String(value) }));
        rest = after_value.trim_ascii_start();
        if !rest.is_empty() {
            rest = rest.strip_prefix(',')?.trim_ascii_start();
        }
    }
    Some(pairs)
}

/// Reads the string at the start of `text`, and returns it with the remaining text. An unquoted
/// string ends at whitespace or `delimiter`.
fn read_string(text: &str, delimiter: char) -> Option<(Arc<str>, &str)> {
    let is_quoted = text.starts_with('"');
    let mut characters = text[usize::from(is_quoted)..].chars();
    let mut string = String::new();
    loop {
        let rest = characters.as_str();
        let next = characters.next();
        if !is_quoted && next.is_none_or(|it| it == delimiter || it.is_ascii_whitespace()) {
            return if string.is_empty() { None } else { Some((string.into(), rest)) };
        }
        match next? {
            '\\' => string.push(characters.next()?),
            '"' if is_quoted => return Some((string.into(), characters.as_str())),
            other => string.push(other),
        }
    }
}
