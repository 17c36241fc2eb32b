//! The stored form of what plain JSON loses in the columns of SQL tables: JSON `null`, the exact
//! text of `json`, and the shape of some arrays.
//!
//! Documents are returned as they are stored, so the form must be the same value to every JSON
//! parser. It therefore differs from ordinary JSON only in white space, which canonical documents
//! never contain:
//!
//! - The value starts with a space and a tab. Without them, `null` is SQL `NULL`.
//! - A byte that readers must not see is written as a tab and its eight bits, with a space for 0
//!   and a tab for 1. Such bytes are line breaks, which would split a line of an export or an event
//!   stream, tabs, and the members that a duplicate key overrides.
//! - A hidden digit before an array makes it a dimension of a SQL array, and is its first
//!   subscript. It marks an array that starts at 0, and the subarrays of an array of JSON, which
//!   would otherwise be taken for elements.
//!
//! Being part of its member, the form is renamed, hidden and erased with the column. Writing it
//! needs feature level 10.

use aerodb_sql::{JsonText, SqlResult};

use super::{JsonType, Value};

const MARKER: &str = " \t";
/// The marker and the hidden digit `0`.
const DIMENSION_FROM_0: &str = " \t\t  \t\t    ";
/// The marker and the hidden digit `1`.
const DIMENSION_FROM_1: &str = " \t\t  \t\t   \t";

/// A value in the form that this module describes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerbatimJson(Box<str>);

/// One dimension of a SQL array.
pub(crate) struct ArrayDimension {
    /// Whether its first subscript is 0 instead of 1.
    pub(crate) starts_at_zero: bool,
    /// Its elements or subarrays, in their stored form.
    pub(crate) items: Vec<Value>,
}

impl VerbatimJson {
    pub(crate) fn null() -> Self {
        Self(format!("{MARKER}null").into())
    }

    /// Encodes the exact text of `json`, hiding control characters and overridden members.
    pub(crate) fn encode(json: &JsonText) -> SqlResult<Self> {
        let mut stored = String::from(MARKER);
        let mut overridden = json.list_overridden()?.into_iter().peekable();
        for (at, character) in json.as_str().char_indices() {
            overridden.next_if(|range| range.end <= at);
            if character >= ' ' && overridden.peek().is_none_or(|range| at < range.start) {
                stored.push(character);
                continue;
            }
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                stored.push('\t');
                stored.extend(
                    (0..8).rev().map(|bit| if (byte >> bit) & 1 == 1 { '\t' } else { ' ' }),
                );
            }
        }
        Ok(Self(stored.into()))
    }

    /// The text that was encoded.
    pub(crate) fn decode(&self) -> String {
        let mut text = Vec::with_capacity(self.0.len());
        let mut bytes = self.0.bytes().skip(MARKER.len());
        while let Some(byte) = bytes.next() {
            text.push(if byte == b'\t' {
                bytes.by_ref().take(8).fold(0, |all, bit| (all << 1) | u8::from(bit == b'\t'))
            } else {
                byte
            });
        }
        String::from_utf8_lossy(&text).into_owned()
    }

    pub(crate) fn encode_dimension(dimension: ArrayDimension) -> Self {
        let prefix = if dimension.starts_at_zero { DIMENSION_FROM_0 } else { DIMENSION_FROM_1 };
        Self(format!("{prefix}{}", Value::Array(dimension.items)).into())
    }

    /// Whether it is a dimension of a SQL array instead of a JSON value.
    pub(crate) fn is_dimension(&self) -> bool {
        self.0.starts_with(DIMENSION_FROM_0) || self.0.starts_with(DIMENSION_FROM_1)
    }

    /// The dimension that was encoded, if it is one.
    pub(crate) fn decode_dimension(&self) -> Option<ArrayDimension> {
        if !self.is_dimension() {
            return None;
        }
        let Ok(Value::Array(items)) = super::parse_row(self.0.trim_ascii_start().as_bytes()) else {
            return None;
        };
        Some(ArrayDimension { starts_at_zero: self.0.starts_with(DIMENSION_FROM_0), items })
    }

    /// Whether encoding could have produced it, so that its text and its value agree.
    pub(super) fn is_well_formed(&self) -> bool {
        if let Some(dimension) = self.decode_dimension() {
            let is_malformed = |item: &Value| item.has_verbatim_where(|it| !it.is_well_formed());
            return !dimension.items.iter().any(is_malformed)
                && Self::encode_dimension(dimension) == *self;
        }
        JsonText::parse(&self.decode())
            .and_then(|json| Self::encode(&json))
            .is_ok_and(|encoded| encoded == *self)
    }

    /// Returns the offset of the marker, if the white space at the end of `before` starts with one.
    /// `before` is the part of a document that precedes a value's first token.
    #[inline]
    pub(super) fn find_start(before: &[u8]) -> Option<usize> {
        if !matches!(before.last(), Some(b' ' | b'\t')) {
            return None;
        }
        let start = before.trim_ascii_end().len();
        before[start..].starts_with(MARKER.as_bytes()).then_some(start)
    }

    /// Returns the offset after the white space that follows a value's last token, which ends at
    /// `at`.
    pub(super) fn find_end(bytes: &[u8], at: usize) -> usize {
        bytes.len() - bytes[at..].trim_ascii_start().len()
    }

    pub(super) fn from_stored(stored: &[u8]) -> Self {
        Self(String::from_utf8_lossy(stored).into())
    }

    /// The stored form, which is valid JSON.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn kind(&self) -> JsonType {
        match self.0.as_bytes().trim_ascii_start() {
            [b'{', ..] => JsonType::Object,
            [b'[', ..] => JsonType::Array,
            [b'"', ..] => JsonType::String,
            [b't' | b'f', ..] => JsonType::Boolean,
            [b'n', ..] => JsonType::Null,
            _ => JsonType::Number,
        }
    }
}

impl Value {
    /// Makes the value verbatim if it would not be written as `text`, from which it was parsed.
    pub fn keep_spelling(&mut self, text: &str) {
        if self.to_bytes() != text.as_bytes()
            && let Ok(verbatim) = JsonText::parse(text).and_then(|json| VerbatimJson::encode(&json))
        {
            *self = Self::Verbatim(verbatim);
        }
    }

    /// Converts the fields of a row to the document that filters and indexes see.
    pub(crate) fn expand_verbatim(&mut self) {
        if self.has_verbatim()
            && let Ok(plain) = super::parse_with_verbatim(&self.to_bytes())
        {
            *self = plain;
        }
    }

    /// Whether it is or contains a [`Value::Verbatim`].
    pub(crate) fn has_verbatim(&self) -> bool {
        self.has_verbatim_where(|_| true)
    }

    pub(super) fn has_verbatim_where(&self, test: fn(&VerbatimJson) -> bool) -> bool {
        match self {
            Self::Verbatim(json) => test(json),
            Self::Array(items) => items.iter().any(|item| item.has_verbatim_where(test)),
            Self::Object(members) => {
                members.iter().any(|(_, value)| value.has_verbatim_where(test))
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{EXACT, STORED, members_as_text, parse, parse_row};
    use super::*;
    use crate::base::limits::Limits;

    #[test]
    fn only_rows_see_the_text_of_a_verbatim_value() {
        for text in ["null", " null\n", "1e2 ", "{\"é\": {\"b\":1,\"b\":2},\r\n\t\"é\" : [1, 2]} "]
        {
            let json = JsonText::parse(text).unwrap();
            let verbatim = VerbatimJson::encode(&json).unwrap();
            assert_eq!(verbatim.decode(), text);
            let build = |value: Value| {
                let nested = Value::Array(vec![value.clone(), value.clone()]);
                Value::Object(vec![("a".to_owned(), value), ("b".to_owned(), nested)])
            };
            let row = build(Value::Verbatim(verbatim.clone()));
            let plain = build(parse(json.to_compact().unwrap().as_bytes(), &EXACT).unwrap());
            let body = row.to_bytes();
            assert!(!body.contains(&b'\n'));
            assert_eq!(parse_row(&body).unwrap(), row);
            assert_eq!(members_as_text(&body).unwrap()[0], ("a", verbatim.as_str().as_bytes()));
            assert!(parse(&body, &STORED).unwrap().equals(&plain));
            let document =
                aerodb_proto::NewDocument { id: "1".to_owned(), fields: body.clone().into() };
            let saved = crate::document::body::render(&document, 0, 0, 1);
            let restored = crate::document::input::put(
                "1",
                &saved,
                &Limits { keeps_verbatim: true, ..Limits::default() },
            );
            assert_eq!(restored.unwrap(), document);
            // A client cannot send the form.
            assert_eq!(parse(&body, &EXACT).unwrap(), plain);
        }
    }
}
