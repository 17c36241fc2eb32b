//! JSON with exact numbers and the key order of `jsonb`. An object of type `json` also remembers
//! the order in which its keys were written.

use std::cmp::Ordering;
use std::fmt::{self, Write};
use std::sync::Arc;

use super::{ITEM_BYTES, SharedList};
use crate::limits::check_value_depth;
use crate::{ConversionCharge, ExactDecimal, SqlError, SqlResult, limit_conversion};

/// A JSON value. `Display` writes it as PostgreSQL writes `jsonb`, and `{:#}` keeps the written
/// order of keys.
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

    /// Like [`Self::object`], but remembers the order of `members`.
    pub fn ordered_object(members: Vec<(Arc<str>, Self)>) -> Self {
        let keys: Vec<_> = members.iter().map(|(key, _)| key.clone()).collect();
        let mut object = Self::object(members);
        let mut is_listed = vec![false; keys.len()];
        let order = keys.iter().filter_map(|key| object.find_member(key));
        let order: Box<[usize]> =
            order.filter(|at| !std::mem::replace(&mut is_listed[*at], true)).collect();
        if let Self::Object(list) = &mut object
            && let Some(content) = Arc::get_mut(&mut list.0)
        {
            content.size.0 += size_of_val(&*order);
            content.order = order;
        }
        object
    }

    /// The members of an object in `jsonb` order or, with `keeps_order`, in their written order if
    /// the object has one.
    pub fn list_members(&self, keeps_order: bool) -> impl Iterator<Item = &(Arc<str>, Self)> {
        let order: &[usize] = match self {
            Self::Object(list) if keeps_order => &list.0.order,
            _ => &[],
        };
        let members = self.members();
        (0..members.len()).map(move |at| &members[order.get(at).copied().unwrap_or(at)])
    }

    /// The value as `jsonb`, which forgets the written order of keys.
    pub(crate) fn normalize(&self) -> Self {
        match self {
            Self::Array(items) => Self::array(items.iter().map(Self::normalize).collect()),
            Self::Object(members) => {
                Self::object(members.iter().map(|it| (it.0.clone(), it.1.normalize())).collect())
            }
            scalar => scalar.clone(),
        }
    }

    /// Parses JSON text.
    pub fn parse(text: &str) -> SqlResult<Self> {
        Self::parse_within(text, false, &mut limit_conversion())
    }

    /// Parses JSON, and charges for its values. `keeps_order` reads it as `json`, not `jsonb`.
    pub fn parse_within(
        text: &str,
        keeps_order: bool,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        JsonReader { rest: text, charge, skips_members: false, keeps_order }.read_all()
    }

    /// The member names of a JSON object. Its values are neither built nor validated.
    pub fn list_member_names(text: &str) -> SqlResult<Vec<Arc<str>>> {
        let mut reader = JsonReader {
            rest: text,
            charge: &mut |_| Ok(()),
            skips_members: true,
            keeps_order: false,
        };
        if !reader.skip_space().starts_with('{') {
            bail!("22023", "expected a JSON object");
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
    pub(crate) fn compare_documents(&self, other: &Self) -> Ordering {
        let is_empty = |json: &Self| matches!(json, Self::Array(items) if items.is_empty());
        is_empty(other).cmp(&is_empty(self)).then_with(|| self.cmp(other))
    }
}

impl Ord for JsonValue {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::String(a), Self::String(b)) => a.cmp(b),
            (Self::Number(a), Self::Number(b)) => a.cmp(b),
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => a.len().cmp(&b.len()).then_with(|| a[..].cmp(b)),
            (Self::Object(a), Self::Object(b)) => a.len().cmp(&b.len()).then_with(|| a[..].cmp(b)),
            _ => self.kind().0.cmp(&other.kind().0),
        }
    }
}

fn write_string(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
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
                for (index, (key, value)) in self.list_members(f.alternate()).enumerate() {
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
    error!("22P02", "invalid input syntax for type json")
}

struct JsonReader<'a> {
    rest: &'a str,
    charge: ConversionCharge<'a>,
    /// Whether the value of each member is read as `null`.
    skips_members: bool,
    keeps_order: bool,
}

impl JsonReader<'_> {
    fn read_all(&mut self) -> SqlResult<JsonValue> {
        let value = self.read_value(0)?;
        if self.skip_space().is_empty() { Ok(value) } else { Err(invalid_json()) }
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

    fn skip_space(&mut self) -> &str {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
        self.rest
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.skip_space();
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, prefix: &str) -> SqlResult<()> {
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
        let value = if self.eat("\"") {
            JsonValue::String(self.read_string()?)
        } else if self.eat("[") {
            JsonValue::array(self.read_list("]", |reader| reader.read_value(depth + 1))?)
        } else if self.eat("{") {
            let build =
                if self.keeps_order { JsonValue::ordered_object } else { JsonValue::object };
            build(self.read_list("}", |reader| {
                reader.expect("\"")?;
                let key = reader.read_string()?;
                reader.expect(":")?;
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
            self.read_number()?
        };
        (self.charge)(ITEM_BYTES + if value.is_scalar() { value.measure().0 } else { ITEM_BYTES })?;
        Ok(value)
    }

    fn read_number(&mut self) -> SqlResult<JsonValue> {
        let end = self.rest.find(|c| !matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        let (number, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        let unsigned = number.strip_prefix('-').unwrap_or(number);
        let starts_with_digit = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
        if !starts_with_digit(unsigned)
            || unsigned.strip_prefix('0').is_some_and(starts_with_digit)
            || unsigned.split_once('.').is_some_and(|(_, fraction)| !starts_with_digit(fraction))
        {
            return Err(invalid_json());
        }
        ExactDecimal::parse(number).map(JsonValue::Number)
    }

    fn read_string(&mut self) -> SqlResult<Arc<str>> {
        let (mut text, mut characters) = (String::new(), self.rest.chars());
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
                        if code == 0 {
                            bail!("22P05", "unsupported Unicode escape sequence");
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
