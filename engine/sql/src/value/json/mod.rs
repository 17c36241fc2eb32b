//! The type `jsonb`: JSON with exact numbers and sorted keys.

pub(super) mod access;
pub(crate) mod path;
pub(crate) mod text;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::{self, Write};
use std::sync::Arc;

use super::{ITEM_BYTES, SharedList};
use crate::base::limits::{check_value_depth, with_stack};
use crate::base::{ConversionCharge, ErrorKind, SqlError, SqlResult, limit_conversion, sqlstate};
use crate::value::{ExactDecimal, JsonText};

/// A JSON value. `Display` writes it as PostgreSQL writes `jsonb`.
#[derive(Clone, Debug)]
pub enum JsonValue {
    /// `null`.
    Null,
    /// A string.
    String(Arc<str>),
    /// A number.
    Number(ExactDecimal),
    /// `true` or `false`.
    Bool(bool),
    /// An array.
    Array(SharedList<JsonValue>),
    /// An object, with shorter keys first.
    Object(SharedList<(Arc<str>, JsonValue)>),
}

/// The key order of `jsonb`: by length, and then by bytes.
fn compare_keys(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

impl JsonValue {
    /// An array.
    pub fn array(items: Vec<Self>) -> Self {
        Self::Array(SharedList::measured(items, Self::measure))
    }

    /// An object. Of members with equal keys, the last one is kept.
    pub fn object(mut members: Vec<(Arc<str>, Self)>) -> Self {
        // After reversing, the stable sort puts the last duplicate first, where `dedup_by` keeps
        // it.
        members.reverse();
        members.sort_by(|a, b| compare_keys(&a.0, &b.0));
        members.dedup_by(|a, b| a.0 == b.0);
        Self::Object(SharedList::measured(members, |(key, value)| {
            let (bytes, depth) = value.measure();
            (bytes + key.len() + 16, depth)
        }))
    }

    /// Parses JSON text.
    pub fn parse(text: &str) -> SqlResult<Self> {
        Self::parse_within(text, &mut limit_conversion())
    }

    /// Parses the printed form of an existing value, which can contain NUL, unlike input.
    pub(crate) fn parse_printed(text: &str) -> SqlResult<Self> {
        let mut charge = limit_conversion();
        JsonReader::new(text, &mut charge).allowing_nul().read_all()
    }

    /// Parses JSON, and charges for its values.
    pub fn parse_within(text: &str, charge: ConversionCharge<'_>) -> SqlResult<Self> {
        let parsed = JsonReader::new(text, &mut *charge).read_all();
        // PostgreSQL reads past a large number, and reports a later syntax error, as in `1e5000x`.
        if parsed.as_ref().is_err_and(|error| error.kind == ErrorKind::Restricted) {
            JsonText::parse_within(text, charge)?;
        }
        parsed
    }

    /// Whether [`Self::parse`] accepts `text`, given enough memory. No value is built.
    pub(crate) fn is_valid(text: &str) -> bool {
        let mut charge = |_| Ok(());
        let mut reader = JsonReader::new(text, &mut charge);
        with_stack(|| reader.validate_value(0).is_ok() && reader.expect_end().is_ok())
    }

    /// The member names of a JSON object. Its values are neither built nor validated.
    pub fn list_member_names(text: &str) -> SqlResult<Vec<Arc<str>>> {
        let mut charge = |_| Ok(());
        let mut reader = JsonReader::new(text, &mut charge);
        reader.skips_members = true;
        if !reader.skip_space().starts_with('{') {
            bail!(sqlstate::INVALID_PARAMETER_VALUE, "expected a JSON object");
        }
        Ok(reader.read_all()?.members().iter().map(|(name, _)| name.clone()).collect())
    }

    /// The member `key` of an object.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.find_member(key).map(|at| &self.members()[at].1)
    }

    fn find_member(&self, key: &str) -> Option<usize> {
        self.members().binary_search_by(|member| compare_keys(&member.0, key)).ok()
    }

    /// The members of an object. Other values have none.
    pub fn members(&self) -> &[(Arc<str>, Self)] {
        if let Self::Object(members) = self { members } else { &[] }
    }

    pub(crate) fn with_member(&self, key: &str, value: Self) -> Self {
        Self::object(self.members().iter().cloned().chain([(key.into(), value)]).collect())
    }

    /// The approximate size in bytes, and the nesting depth.
    pub(crate) fn measure(&self) -> (usize, usize) {
        match self {
            Self::Null | Self::Bool(_) => (0, 0),
            Self::String(text) => (text.len(), 0),
            Self::Number(number) => (number.weight(), 0),
            Self::Array(items) => items.measure(),
            Self::Object(members) => members.measure(),
        }
    }

    pub(crate) fn is_scalar(&self) -> bool {
        !matches!(self, Self::Array(_) | Self::Object(_))
    }

    /// The rank in the sort order, and the name of the type.
    pub(crate) fn kind(&self) -> (u8, &'static str) {
        match self {
            Self::Null => (0, "null"),
            Self::String(_) => (1, "string"),
            Self::Number(_) => (2, "number"),
            Self::Bool(_) => (3, "boolean"),
            Self::Array(_) => (4, "array"),
            Self::Object(_) => (5, "object"),
        }
    }

    /// The result of `->>`.
    pub(crate) fn to_text(&self) -> Option<Arc<str>> {
        match self {
            Self::Null => None,
            Self::String(text) => Some(text.clone()),
            other => Some(other.to_string().into()),
        }
    }

    /// Compares top-level values. Unlike [`Ord`], it sorts an empty array first, as PostgreSQL
    /// does.
    pub(crate) fn compare_documents(
        &self,
        other: &Self,
        compare_strings: &impl Fn(&str, &str) -> Ordering,
    ) -> Ordering {
        let is_empty = |json: &Self| matches!(json, Self::Array(items) if items.is_empty());
        is_empty(other).cmp(&is_empty(self)).then_with(|| self.compare(other, compare_strings))
    }

    /// The order of `jsonb`, in which `compare_strings` orders both strings and keys.
    fn compare(&self, other: &Self, compare_strings: &impl Fn(&str, &str) -> Ordering) -> Ordering {
        match (self, other) {
            (Self::String(a), Self::String(b)) => compare_strings(a, b),
            (Self::Number(a), Self::Number(b)) => a.cmp(b),
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => {
                compare_containers::<Self>(a, b, |a, b| a.compare(b, compare_strings))
            }
            (Self::Object(_), Self::Object(_)) => {
                compare_containers(self.members(), other.members(), |(a_key, a), (b_key, b)| {
                    compare_strings(a_key, b_key).then_with(|| a.compare(b, compare_strings))
                })
            }
            _ => self.kind().0.cmp(&other.kind().0),
        }
    }
}

/// Orders arrays or objects by their length, and then by their first unequal items.
fn compare_containers<T>(a: &[T], b: &[T], compare: impl Fn(&T, &T) -> Ordering) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| {
        let mut orderings = a.iter().zip(b).map(|(a, b)| compare(a, b));
        orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
    })
}

impl Ord for JsonValue {
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(other, &str::cmp)
    }
}

/// Appends `text` as a JSON string.
pub(crate) fn append_quoted(text: &str, output: &mut String) {
    write_string(output, text).expect("writing to a string does not fail");
}

fn write_string(f: &mut impl Write, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for character in text.chars() {
        match character {
            '"' | '\\' => write!(f, "\\{character}")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            '\u{8}' => f.write_str("\\b")?,
            '\u{c}' => f.write_str("\\f")?,
            '\0'..' ' => write!(f, "\\u{:04x}", u32::from(character))?,
            _ => f.write_char(character)?,
        }
    }
    f.write_char('"')
}

impl fmt::Display for JsonValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |index| if index == 0 { "" } else { ", " };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(number) => write!(f, "{number}"),
            Self::String(text) => write_string(f, text),
            Self::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    f.write_str(separator(index))?;
                    fmt::Display::fmt(item, f)?;
                }
                f.write_char(']')
            }
            Self::Object(_) => {
                f.write_char('{')?;
                for (index, (key, value)) in self.members().iter().enumerate() {
                    f.write_str(separator(index))?;
                    write_string(f, key)?;
                    f.write_str(": ")?;
                    fmt::Display::fmt(value, f)?;
                }
                f.write_char('}')
            }
        }
    }
}

fn invalid_json() -> SqlError {
    error!(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json")
}

pub(super) struct JsonReader<'a> {
    pub(super) rest: &'a str,
    pub(super) charge: ConversionCharge<'a>,
    /// Whether the value of each member is read as `null`.
    skips_members: bool,
    allows_nul: bool,
}

impl<'a> JsonReader<'a> {
    pub(super) fn new(text: &'a str, charge: ConversionCharge<'a>) -> Self {
        Self { rest: text, charge, skips_members: false, allows_nul: false }
    }

    pub(super) fn allowing_nul(self) -> Self {
        Self { allows_nul: true, ..self }
    }

    pub(super) fn read_all(&mut self) -> SqlResult<JsonValue> {
        let value = self.read_value(0)?;
        self.expect_end().map(|()| value)
    }

    pub(super) fn expect_end(&mut self) -> SqlResult<()> {
        if self.skip_space().is_empty() { Ok(()) } else { Err(invalid_json()) }
    }

    /// Advances to the comma or brace that ends a member.
    fn skip_member(&mut self) -> SqlResult<()> {
        let (mut depth, mut is_quoted, mut bytes) = (0_usize, false, self.rest.bytes().enumerate());
        while let Some((at, byte)) = bytes.next() {
            match byte {
                b'\\' => _ = bytes.next(),
                b'"' => is_quoted = !is_quoted,
                _ if is_quoted => {}
                b',' | b']' | b'}' if depth == 0 => {
                    self.rest = &self.rest[at..];
                    return Ok(());
                }
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth -= 1,
                _ => {}
            }
        }
        Err(invalid_json())
    }

    #[inline]
    pub(super) fn skip_space(&mut self) -> &str {
        while let [b' ' | b'\t' | b'\n' | b'\r', ..] = self.rest.as_bytes() {
            self.rest = &self.rest[1..];
        }
        self.rest
    }

    #[inline]
    pub(super) fn eat(&mut self, prefix: &str) -> bool {
        self.skip_space();
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    #[inline]
    pub(super) fn expect(&mut self, prefix: &str) -> SqlResult<()> {
        if self.eat(prefix) { Ok(()) } else { Err(invalid_json()) }
    }

    fn read_list<T>(
        &mut self,
        end: &str,
        read: impl Fn(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        let mut items = Vec::new();
        while !self.eat(end) {
            if !items.is_empty() {
                self.expect(",")?;
            }
            items.push(read(self)?);
        }
        items.shrink_to_fit();
        Ok(items)
    }

    fn read_value(&mut self, depth: usize) -> SqlResult<JsonValue> {
        check_value_depth(depth)?;
        let value = if self.skip_space().starts_with('"') {
            JsonValue::String(self.read_string()?.into())
        } else if self.eat("[") {
            JsonValue::array(self.read_list("]", |reader| reader.read_value(depth + 1))?)
        } else if self.eat("{") {
            JsonValue::object(self.read_list("}", |reader| {
                let key: Arc<str> = reader.read_key()?.into();
                (reader.charge)(ITEM_BYTES + key.len())?;
                if reader.skips_members {
                    return reader.skip_member().map(|()| (key, JsonValue::Null));
                }
                Ok((key, reader.read_value(depth + 1)?))
            })?)
        } else if self.eat("null") {
            JsonValue::Null
        } else if self.eat("true") {
            JsonValue::Bool(true)
        } else if self.eat("false") {
            JsonValue::Bool(false)
        } else {
            JsonValue::Number(ExactDecimal::parse(self.read_number()?)?)
        };
        (self.charge)(ITEM_BYTES + if value.is_scalar() { value.measure().0 } else { ITEM_BYTES })?;
        Ok(value)
    }

    fn validate_value(&mut self, depth: usize) -> SqlResult<()> {
        check_value_depth(depth)?;
        if self.skip_space().starts_with('"') {
            self.read_string()?;
        } else if self.eat("[") {
            self.read_list("]", |reader| reader.validate_value(depth + 1))?;
        } else if self.eat("{") {
            self.read_list("}", |reader| {
                reader.read_key()?;
                reader.validate_value(depth + 1)
            })?;
        } else {
            self.read_value(depth)?;
        }
        Ok(())
    }

    pub(super) fn read_number(&mut self) -> SqlResult<&'a str> {
        let end = self.rest.find(|c| !matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        let (number, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        let unsigned = number.strip_prefix('-').unwrap_or(number);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
        let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
        let is_valid = [whole, fraction, exponent].into_iter().all(is_digits)
            && (whole == "0" || !whole.starts_with('0'));
        if is_valid { Ok(number) } else { Err(invalid_json()) }
    }

    /// Reads the key of a member, and its colon.
    pub(super) fn read_key(&mut self) -> SqlResult<Cow<'a, str>> {
        let key = self.read_string()?;
        self.expect(":").map(|()| key)
    }

    pub(super) fn read_string(&mut self) -> SqlResult<Cow<'a, str>> {
        self.expect("\"")?;
        let end = self.rest.bytes().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '));
        let (plain, rest) = self.rest.split_at(end.ok_or_else(invalid_json)?);
        if let Some(rest) = rest.strip_prefix('"') {
            self.rest = rest;
            return Ok(plain.into());
        }
        let mut text = plain.to_owned();
        let mut characters = rest.chars();
        let read_unit = |characters: &mut std::str::Chars<'_>| {
            (0..4).try_fold(0, |unit, _| Some(unit * 16 + characters.next()?.to_digit(16)?))
        };
        loop {
            text.push(match characters.next().ok_or_else(invalid_json)? {
                '"' => break,
                '\0'..' ' => return Err(invalid_json()),
                '\\' => match characters.next() {
                    Some(character @ ('"' | '\\' | '/')) => character,
                    Some('n') => '\n',
                    Some('r') => '\r',
                    Some('t') => '\t',
                    Some('b') => '\u{8}',
                    Some('f') => '\u{c}',
                    Some('u') => {
                        let mut code = read_unit(&mut characters).ok_or_else(invalid_json)?;
                        if code == 0 && !self.allows_nul {
                            bail!(
                                sqlstate::UNTRANSLATABLE_CHARACTER,
                                "unsupported Unicode escape sequence"
                            );
                        }
                        // A high surrogate must be followed by an escaped low surrogate.
                        if (0xD800..0xDC00).contains(&code) {
                            let is_escape = characters.by_ref().take(2).eq(['\\', 'u']);
                            let low = read_unit(&mut characters)
                                .filter(|low| is_escape && (0xDC00..0xE000).contains(low));
                            let low = low.ok_or_else(invalid_json)?;
                            code = 0x10000 + ((code - 0xD800) << 10) + low - 0xDC00;
                        }
                        char::from_u32(code).ok_or_else(invalid_json)?
                    }
                    _ => return Err(invalid_json()),
                },
                other => other,
            });
        }
        self.rest = characters.as_str();
        Ok(text.into())
    }
}

#[cfg(test)]
mod tests {
    use super::JsonValue;

    #[test]
    fn parsing_normalizes_and_is_strict() {
        let parsed = JsonValue::parse(r#" {"bb": 1.50, "c": 1, "c": ["\ud83d\ude00\n", 1e2]} "#);
        assert_eq!(parsed.unwrap().to_string(), r#"{"c": ["😀\n", 100], "bb": 1.50}"#);
        for text in
            ["", "[1,]", "[,1]", "01", "1.", "-", "{1: 2}", r#""\ud83d""#, "nulls", "\"\n\""]
        {
            assert_eq!(JsonValue::parse(text).unwrap_err().code, "22P02", "{text}");
        }
    }
}
