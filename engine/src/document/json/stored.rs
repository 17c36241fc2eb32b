//! A fast scanner for stored documents, which are known to be valid and compact because
//! [`Value::write`](super::Value) produced them. It skips unwanted members by their quotes and
//! brackets, several bytes at a time and without validation.
//!
//! Input in another form is not an error: [`FastPathMiss`] makes the caller use the parser.

use std::ops::Range;

use memchr::{memchr, memchr2, memchr3};

use super::parse::{STORED, parse, parse_row};
use super::{Value, VerbatimJson};

/// The input is not in the stored form, or has an escape where the scanner does not support one.
#[derive(Debug)]
pub(super) struct FastPathMiss;

/// The unparsed bytes of an object member.
#[derive(Clone, Copy, Debug)]
pub struct RawMember<'b> {
    /// Its name, which has no escapes.
    pub name: &'b [u8],
    /// Its value as JSON.
    pub value: &'b [u8],
    /// The whole member, from its name to its value.
    pub text: &'b [u8],
}

/// Parses the value of a member into `target`, whose memory a string reuses. `None` if it is
/// invalid.
pub(super) fn parse_into(json: &[u8], target: &mut Value) -> Option<()> {
    match plain_text(json) {
        Some(text) => target.set_string(text),
        None if memchr(b'\t', json).is_some() => *target = parse_row(json).ok()?,
        None => *target = value(json).ok()?,
    }
    Some(())
}

/// The name and JSON value of each member of a stored document. Returns `None` if a name has an
/// escape or the input is not in the stored form; use [`parse`] then.
pub fn members_as_text(document: &[u8]) -> Option<Vec<(&str, &[u8])>> {
    let mut scanner = MemberScanner::new(document, 0).ok()?;
    let mut members = Vec::with_capacity(16);
    while let Some(member) = scanner.member().ok()? {
        members.push((std::str::from_utf8(member.name).ok()?, member.value));
    }
    Some(members)
}

/// Calls `visit` with each member after `begin` (0 or the end of a member) until it returns false.
/// Returns `None` in the same cases as [`members_as_text`].
pub fn each_member<'b>(
    document: &'b [u8],
    begin: usize,
    mut visit: impl FnMut(RawMember<'b>) -> bool,
) -> Option<()> {
    let mut scanner = MemberScanner::new(document, begin).ok()?;
    while let Some(member) = scanner.member().ok()? {
        if !visit(member) {
            break;
        }
    }
    Some(())
}

/// The JSON value of the member `name`, if it occurs after `begin` (0 or the end of a member).
/// Returns `None` in the same cases as [`members_as_text`].
pub fn member_as_text<'b>(
    document: &'b [u8],
    begin: usize,
    name: &str,
) -> Option<Option<&'b [u8]>> {
    let mut scanner = MemberScanner::new(document, begin).ok()?;
    while let Some(found) = scanner.name().ok()? {
        let value = scanner.value().ok()?;
        if found == name.as_bytes() {
            return Some(Some(value));
        }
    }
    Some(None)
}

/// The value of the member that follows position `at`, if that member is called `name`. Confirming
/// a name is faster than finding its end.
pub(crate) fn locate_expected(document: &[u8], at: usize, name: &[u8]) -> Option<Range<usize>> {
    let start = at + name.len() + 4;
    if start < document.len()
        && let [b',', b'"', found @ .., b'"', b':'] = &document[at..start]
        && found == name
        && let Ok(end) = value_end(document, start)
    {
        return Some(start..end);
    }
    None
}

/// Iterates over the members of an object, reading each name and value separately or together.
pub(super) struct MemberScanner<'b> {
    bytes: &'b [u8],
    at: usize,
}

impl<'b> MemberScanner<'b> {
    /// Scans the members after `begin`, which is 0 or the end of a member.
    pub(super) fn new(bytes: &'b [u8], begin: usize) -> Result<Self, FastPathMiss> {
        match (begin, bytes) {
            (0, [b'{', b'}']) => Ok(Self { bytes, at: 1 }),
            // The opening brace precedes the first member as a comma precedes the others.
            (0, [b'{', ..]) => Ok(Self { bytes, at: 0 }),
            (0, _) => Err(FastPathMiss),
            (begin, _) => Ok(Self { bytes, at: begin }),
        }
    }

    /// Whether nothing has been consumed yet, not even the opening brace.
    pub(super) fn is_at_begin(&self) -> bool {
        self.at == 0
    }

    /// The name of the next member; `None` at the end.
    pub(super) fn name(&mut self) -> Result<Option<&'b [u8]>, FastPathMiss> {
        match self.bytes.get(self.at) {
            Some(b'}') => return Ok(None),
            Some(b',' | b'{') if self.bytes.get(self.at + 1) == Some(&b'"') => {}
            _ => return Err(FastPathMiss),
        }
        let name = self.at + 2;
        let quote = name
            + memchr2(b'"', b'\\', self.bytes.get(name..).ok_or(FastPathMiss)?)
                .ok_or(FastPathMiss)?;
        self.at = quote + 2;
        match self.bytes.get(quote..self.at) {
            Some(b"\":") => Ok(Some(&self.bytes[name..quote])),
            _ => Err(FastPathMiss),
        }
    }

    /// The next member; `None` at the end.
    pub(super) fn member(&mut self) -> Result<Option<RawMember<'b>>, FastPathMiss> {
        let begin = self.at + 1;
        let Some(name) = self.name()? else { return Ok(None) };
        let value = self.value()?;
        Ok(Some(RawMember { name, value, text: &self.bytes[begin..self.at] }))
    }

    /// Skips the next member's name if it equals `name`.
    pub(super) fn skip_name_if(&mut self, name: &RawMemberName) -> bool {
        let is_match = name.is_prefix_of(&self.bytes[self.at..]);
        if is_match {
            self.at += name.text.len();
        }
        is_match
    }

    /// The value after a name.
    pub(super) fn value(&mut self) -> Result<&'b [u8], FastPathMiss> {
        let begin = self.at;
        self.at = value_end(self.bytes, begin)?;
        Ok(&self.bytes[begin..self.at])
    }
}

/// A member name with its quotes, preceding comma and following colon. Short names are fast to
/// compare.
#[derive(Debug)]
pub(super) struct RawMemberName {
    text: Vec<u8>,
    /// The first 16 bytes at most. `mask` selects those that are used.
    first: u128,
    mask: u128,
}

impl RawMemberName {
    /// Takes a name as [`MemberScanner::name`] returns it.
    pub(super) fn new(plain: &[u8]) -> Self {
        let text = [b",\"", plain, b"\":"].concat();
        let mut first = [0; 16];
        let known = text.len().min(first.len());
        first[..known].copy_from_slice(&text[..known]);
        let mask = u128::MAX >> (8 * (first.len() - known));
        Self { text, first: u128::from_le_bytes(first), mask }
    }

    /// Whether `bytes` starts with this name.
    fn is_prefix_of(&self, bytes: &[u8]) -> bool {
        match bytes.first_chunk() {
            Some(first) if u128::from_le_bytes(*first) & self.mask != self.first => false,
            Some(_) if self.text.len() <= size_of::<u128>() => true,
            _ => bytes.starts_with(&self.text),
        }
    }
}

/// The end of the value that starts at `at`.
fn value_end(bytes: &[u8], at: usize) -> Result<usize, FastPathMiss> {
    match bytes.get(at) {
        Some(b'"') => string_end(bytes, at + 1),
        Some(b'{' | b'[') => nested_end(bytes, at),
        Some(b' ') => {
            let first_token = VerbatimJson::find_end(bytes, at);
            Ok(VerbatimJson::find_end(bytes, value_end(bytes, first_token)?))
        }
        Some(_) => {
            let mut end = at;
            while end < bytes.len() {
                if matches!(bytes[end], b',' | b'}' | b']') {
                    return Ok(end);
                }
                end += 1;
            }
            Err(FastPathMiss)
        }
        None => Err(FastPathMiss),
    }
}

/// The position after the closing quote of the string whose content starts at `at`.
fn string_end(bytes: &[u8], mut at: usize) -> Result<usize, FastPathMiss> {
    loop {
        if at >= bytes.len() {
            return Err(FastPathMiss);
        }
        let Some(length) = memchr2(b'"', b'\\', &bytes[at..]) else { return Err(FastPathMiss) };
        at += length;
        match bytes[at] {
            b'"' => return Ok(at + 1),
            // An escaped character cannot end the string.
            _ => at += 2,
        }
    }
}

/// The position after the closing bracket of the array or object that starts at `at`.
fn nested_end(bytes: &[u8], mut at: usize) -> Result<usize, FastPathMiss> {
    // Fast path for long numeric arrays, such as vectors: if no `[` or `"` precedes the next `]`,
    // that bracket closes the array.
    if let Some([b'[', b'-' | b'0'..=b'9', rest @ ..]) = bytes.get(at..)
        && let Some(length) = memchr3(b']', b'[', b'"', rest)
        && rest[length] == b']'
    {
        return Ok(at + 2 + length + 1);
    }
    let mut depth = 0_usize;
    loop {
        match bytes.get(at) {
            Some(b'"') => {
                at = string_end(bytes, at + 1)?;
                continue;
            }
            Some(b'{' | b'[') => depth += 1,
            Some(b'}' | b']') => {
                depth -= 1;
                if depth == 0 {
                    return Ok(at + 1);
                }
            }
            Some(_) => {}
            None => return Err(FastPathMiss),
        }
        at += 1;
    }
}

/// Parses a value that was skipped before.
pub(super) fn value(bytes: &[u8]) -> Result<Value, FastPathMiss> {
    if let Some(text) = plain_text(bytes) {
        return Ok(text.into());
    }
    match (bytes, std::str::from_utf8(bytes)) {
        (b"null", _) => Ok(Value::Null),
        (b"true", _) => Ok(Value::Bool(true)),
        (b"false", _) => Ok(Value::Bool(false)),
        ([b'-' | b'0'..=b'9', ..], Ok(text)) => STORED.numbers.read(text).ok_or(FastPathMiss),
        _ => parse(bytes, &STORED).map_err(|_| FastPathMiss),
    }
}

/// Text between the quotes of a string; `None` for other values and for strings with escapes.
pub(super) fn plain_text(value: &[u8]) -> Option<&str> {
    let text = value.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    if memchr(b'\\', text).is_some() { None } else { std::str::from_utf8(text).ok() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_that_start_with_a_number_end_at_their_own_bracket() {
        for array in ["[1]", "[-0.5,2e3]", "[1,[2],3]", r#"[1,"]"]"#, "[1,{}]", r#"[1,{"a":[]}]"#] {
            let document = format!(r#"{{"a":{array},"b":[2]}}"#);
            let expected = vec![("a", array.as_bytes()), ("b", &b"[2]"[..])];
            assert_eq!(members_as_text(document.as_bytes()), Some(expected));
        }
        assert_eq!(members_as_text(br#"{"a":[1,2"#), None);
    }

    #[test]
    fn member_name_is_recognised_only_in_its_place() {
        let names: Vec<String> =
            (1..24).map(|length| "abcdefghijklmnopqrstuvwxyz"[..length].to_owned()).collect();
        for written in &names {
            for value in ["1", r#""a longer value, which ends behind what is compared at once""#] {
                let text = format!(r#","{written}":{value}}}"#);
                // The same text at an offset, as if a part had already been read.
                let text = format!("1{text}");
                for asked in &names {
                    let mut scanner = MemberScanner::new(text.as_bytes(), 1).unwrap();
                    assert_eq!(
                        scanner.skip_name_if(&RawMemberName::new(asked.as_bytes())),
                        asked == written,
                        "{asked} in {text}"
                    );
                    let name = if asked == written { None } else { scanner.name().unwrap() };
                    assert!(name.is_none_or(|name| name == written.as_bytes()));
                    assert_eq!(scanner.value().unwrap(), value.as_bytes());
                }
            }
        }
        let mut ended = MemberScanner::new(b"1}", 1).unwrap();
        assert!(!ended.skip_name_if(&RawMemberName::new(b"a")) && ended.name().unwrap().is_none());
    }
}
