//! The fast path for parsing request bodies. It copies JSON directly into the canonical stored
//! form, without building a `Value` tree.
//!
//! It reports no errors. Input that it does not handle, whether invalid or merely unusual, goes to
//! the parser and to the rules of [`document`](super::document), which report the error. For input
//! that it handles, both paths give the same result, as the tests below and the fuzz target `path`
//! check.

use std::ops::Range;

use bytes::Bytes;
use jiter::{Jiter, Peek};

use super::{SYSTEM_FIELDS, check_id};
use crate::base::limits::Limits;
use crate::document::json::{self, write_string};

/// Objects with more members are left to the parser, because the check for duplicate names is
/// quadratic.
const MEMBERS_MAX: usize = 64;
/// A decimal with at most this many digits round-trips through a float, and is that float's
/// shortest form.
const EXACT_DIGITS: usize = f64::DIGITS as usize;

/// A document of a body.
pub(super) struct PlainDocument {
    /// Its ID, if it has one.
    pub(super) id: Option<String>,
    /// Its fields, canonical.
    pub(super) fields: Bytes,
}

/// The documents of a body that is an object or an array of objects, and whether it is an array.
/// Returns `None` if the parser is needed.
pub(super) fn documents(body: &[u8], limits: &Limits) -> Option<(Vec<PlainDocument>, bool)> {
    let depth_max = limits.json_depth_max.min(json::DEPTH_CEILING);
    let mut text = PlainParser {
        jiter: Jiter::new(body),
        levels_left: depth_max,
        names: Vec::new(),
        end_max: 0,
        numbers: super::json_limits(limits).numbers,
    };
    // Use one allocation for all fields, because a request's documents have the same lifetime.
    let mut out = Vec::with_capacity(body.len());
    let mut found = Vec::new();
    let mut add = |text: &mut PlainParser<'_>, peek| {
        let begin = out.len();
        text.end_max = begin + limits.document_bytes_max;
        let id = text.copy_document(peek, &mut out)?;
        found.push((id, begin..out.len()));
        (out.len() <= text.end_max && found.len() <= limits.insert_documents_max).then_some(())
    };
    let first = text.jiter.peek().ok()?;
    let many = first == Peek::Array;
    if many {
        text.levels_left = text.levels_left.checked_sub(1)?;
        let mut next = text.jiter.known_array().ok()?;
        while let Some(peek) = next {
            add(&mut text, peek)?;
            next = text.jiter.array_step().ok()?;
        }
    } else {
        add(&mut text, first)?;
    }
    text.jiter.finish().ok()?;
    if out.len() < out.capacity() / 2 {
        // The body was mostly whitespace, so free the unused capacity.
        out.shrink_to_fit();
    }
    let out = Bytes::from(out);
    let plain = |(id, range): (_, Range<usize>)| PlainDocument { id, fields: out.slice(range) };
    Some((found.into_iter().map(plain).collect(), many))
}

/// Copies a JSON body into canonical form, value by value.
struct PlainParser<'j> {
    jiter: Jiter<'j>,
    /// The remaining nesting depth.
    levels_left: usize,
    /// The output ranges of the member names in the open objects.
    names: Vec<Range<usize>>,
    /// The output length at which the current document is too large. It is checked between values.
    end_max: usize,
    numbers: json::NumberMode,
}

impl PlainParser<'_> {
    /// Writes a document's fields to `out` and returns its ID. System fields are skipped.
    fn copy_document(&mut self, peek: Peek, out: &mut Vec<u8>) -> Option<Option<String>> {
        if peek != Peek::Object {
            return None;
        }
        self.levels_left = self.levels_left.checked_sub(1)?;
        let (mut id, mut is_seen) = (None, [false; SYSTEM_FIELDS.len()]);
        out.push(b'{');
        let mut name = self.jiter.known_object().ok()?;
        while let Some(key) = name {
            if key == "id" {
                let peek = self.jiter.peek().ok()?;
                if id.is_some() || peek != Peek::String {
                    return None;
                }
                let text = self.jiter.known_str().ok()?;
                check_id(text).ok()?;
                id = Some(text.to_owned());
            } else if let Some(position) = SYSTEM_FIELDS.iter().position(|system| *system == key) {
                if std::mem::replace(&mut is_seen[position], true) {
                    return None;
                }
                // Copy the system field's value only to validate it, then discard the copy.
                let (begin, peek) = (out.len(), self.jiter.peek().ok()?);
                self.copy_value(peek, out)?;
                out.truncate(begin);
            } else if key.starts_with('_') {
                return None;
            } else {
                write_name(&mut self.names, 0, key, out)?;
                let peek = self.jiter.peek().ok()?;
                self.copy_value(peek, out)?;
            }
            name = self.jiter.next_key().ok()?;
        }
        out.push(b'}');
        self.names.clear();
        self.levels_left += 1;
        Some(id)
    }

    /// Copies the value that starts with `peek`.
    fn copy_value(&mut self, peek: Peek, out: &mut Vec<u8>) -> Option<()> {
        if out.len() > self.end_max {
            return None;
        }
        match peek {
            Peek::String => write_string(self.jiter.known_str().ok()?, out),
            Peek::Object => return self.copy_object(out),
            Peek::Array => return self.copy_array(out),
            Peek::Null => {
                self.jiter.known_null().ok()?;
                out.extend_from_slice(b"null");
            }
            Peek::True | Peek::False => {
                let text: &[u8] =
                    if self.jiter.known_bool(peek).ok()? { b"true" } else { b"false" };
                out.extend_from_slice(text);
            }
            _ => {
                let begin = self.jiter.current_index();
                self.jiter.known_number_bytes(peek).ok()?;
                let text = self.jiter.slice_to_current(begin);
                match is_canonical(text) {
                    true => out.extend_from_slice(text),
                    false => self.numbers.read(std::str::from_utf8(text).ok()?)?.write(out),
                }
            }
        }
        Some(())
    }

    fn copy_object(&mut self, out: &mut Vec<u8>) -> Option<()> {
        self.levels_left = self.levels_left.checked_sub(1)?;
        let object_start = self.names.len();
        out.push(b'{');
        let mut name = self.jiter.known_object().ok()?;
        while let Some(key) = name {
            write_name(&mut self.names, object_start, key, out)?;
            let peek = self.jiter.peek().ok()?;
            self.copy_value(peek, out)?;
            name = self.jiter.next_key().ok()?;
        }
        out.push(b'}');
        self.names.truncate(object_start);
        self.levels_left += 1;
        Some(())
    }

    fn copy_array(&mut self, out: &mut Vec<u8>) -> Option<()> {
        self.levels_left = self.levels_left.checked_sub(1)?;
        out.push(b'[');
        let mut next = self.jiter.known_array().ok()?;
        while let Some(peek) = next {
            self.copy_value(peek, out)?;
            next = self.jiter.array_step().ok()?;
            if next.is_some() {
                out.push(b',');
            }
        }
        out.push(b']');
        self.levels_left += 1;
        Some(())
    }
}

/// Writes a member name, unless it is invalid or a duplicate. The names of the same object are
/// those from index `object_start` on.
fn write_name(
    names: &mut Vec<Range<usize>>,
    object_start: usize,
    name: &str,
    out: &mut Vec<u8>,
) -> Option<()> {
    if name.starts_with('$') || name.contains('.') {
        return None;
    }
    if names.len() > object_start {
        out.push(b',');
    }
    let begin = out.len();
    write_string(name, out);
    let written = begin..out.len();
    let sibling_names = &names[object_start..];
    let is_duplicate = sibling_names.iter().any(|other| out[other.clone()] == out[written.clone()]);
    if is_duplicate || sibling_names.len() >= MEMBERS_MAX {
        return None;
    }
    names.push(written);
    out.push(b':');
    Some(())
}

/// Whether a syntactically valid JSON number is already in canonical form. Returns `false` if
/// unsure.
fn is_canonical(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    match digits.iter().position(|byte| !byte.is_ascii_digit()) {
        // `-0` becomes a float.
        None => digits.len() <= EXACT_DIGITS && text != b"-0",
        Some(point) => {
            let (whole, fraction) = (&digits[..point], &digits[point + 1..]);
            digits[point] == b'.'
                && fraction.iter().all(u8::is_ascii_digit)
                && digits.len() <= EXACT_DIGITS + 1
                && (fraction.len() == 1 || !fraction.ends_with(b"0"))
                // Floats below 0.0001 are written with an exponent.
                && (whole != b"0" || !fraction.starts_with(b"0000"))
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::json::tests::value_of;
    use crate::prepare::{insert_by_values, plain_insert};

    fn limits() -> Limits {
        Limits {
            json_depth_max: 5,
            insert_documents_max: 3,
            document_bytes_max: 200,
            ..Limits::default()
        }
    }

    /// Whether the fast path accepts `body`. If so, checks that the parser gives the same result.
    #[track_caller]
    fn check(body: &[u8]) -> bool {
        let limits = limits();
        let found = plain_insert(body, &mut String::new, &limits);
        let expected = insert_by_values(body, &mut String::new, &limits);
        assert_eq!(found, expected.ok(), "{}", String::from_utf8_lossy(body));
        // The same document as a `PUT`, whose ID the body may repeat.
        let single =
            (body.first() != Some(&b'[')).then(|| super::super::body(body, &limits).ok()).flatten();
        let single = single.and_then(|value| {
            super::super::document(value, Some("x"), &mut String::new, &limits).ok()
        });
        if body.first() != Some(&b'[') {
            assert_eq!(
                super::super::put("x", body, &limits).ok(),
                single,
                "{}",
                String::from_utf8_lossy(body)
            );
        }
        found.is_some()
    }

    #[test]
    fn fast_path_writes_as_the_parser_does() {
        for taken in [
            "{}",
            "[]",
            " [ { \"a\" : [ 1 , -2.50 , true , null ] , \"b\" : { } } , {} ] ",
            r#"{"id":"x","a":"ä\u00e4\n\"\\\u0001\/","\u0061b":1}"#,
            r#"{"_revision":{"a":[1]},"a":1,"_created_at":"2026","_updated_at":null}"#,
            r#"{"\u0069d":"x","\u005frevision":3,"a":{"id":1,"_x":2}}"#,
            "[0,-0,-0.0,0.0,0e3,1E2,1.10,0.00012,0.0001,0.00001,999999999999999,1234567890123456]",
        ] {
            match taken.starts_with("[0") {
                true => assert!(check(format!("{{\"n\":{taken}}}").as_bytes()), "{taken}"),
                false => assert!(check(taken.as_bytes()), "{taken}"),
            }
        }
        for left in [
            "",
            "3",
            "[3]",
            "[{},[]]",
            "{} {}",
            "[{},{},{},{}]",
            r#"{"a":1,"\u0061":2}"#,
            r#"{"a":{"b":1,"b":1}}"#,
            r#"{"id":"x","id":"x"}"#,
            r#"{"_revision":1,"_revision":1}"#,
            r#"{"_revision":{"$x":1,"$x":1}}"#,
            r#"{"id":7}"#,
            r#"{"id":""}"#,
            r#"{"_x":1}"#,
            r#"{"a":{"$x":1}}"#,
            r#"{"a.b":1}"#,
            r#"{"a":[[[[[]]]]]}"#,
            r#"{"a":1e999}"#,
            r#"{"a":18446744073709551616}"#,
            r#"{"a":01}"#,
            "{\"a\":\"\n\"}",
        ] {
            assert!(!check(left.as_bytes()), "{left}");
        }
        assert!(!check(format!("{{\"a\":\"{}\"}}", "x".repeat(200)).as_bytes()));
        assert!(!check(b"{\"a\":\"\xff\"}"));
        assert!(check(r#"[{"a":[[[]]]}]"#.as_bytes()) && !check(r#"[{"a":[[[[]]]]}]"#.as_bytes()));
    }

    #[test]
    fn fast_path_leaves_very_large_objects_to_the_parser() {
        for (members, taken) in [(MEMBERS_MAX, true), (MEMBERS_MAX + 1, false)] {
            let members: Vec<_> = (0..members).map(|n| format!("\"{n}\":1")).collect();
            let body = format!("{{{}}}", members.join(","));
            assert_eq!(documents(body.as_bytes(), &Limits::default()).is_some(), taken);
        }
    }

    proptest! {
        #[test]
        fn fast_path_accepts_valid_documents(values in proptest::collection::vec(value_of(3), 1..4), blanks in any::<bool>()) {
            let texts: Vec<_> = values.iter().map(|value| format!("{{\"a\":{value}}}")).collect();
            let blank = if blanks { " \n" } else { "" };
            check(texts[0].as_bytes());
            check(format!("[{}{blank}]", texts.join(&format!("{blank},{blank}"))).as_bytes());
        }

        #[test]
        fn fast_path_agrees_with_the_parser_on_damaged_input(value in value_of(2), at in any::<prop::sample::Index>(), byte in any::<u8>(), how in 0..3) {
            let mut body = format!("[{value},{{\"id\":\"a\",\"b\":{value}}}]").into_bytes();
            let at = at.index(body.len());
            match how {
                0 => body[at] = byte,
                1 => drop(body.remove(at)),
                _ => body.insert(at, byte),
            }
            check(&body);
        }

        #[test]
        fn fast_path_writes_numbers_as_the_parser_does(text in "-?(0|[1-9][0-9]{0,17})(\\.[0-9]{1,17})?([eE][+-]?[0-9]{1,2})?") {
            check(format!("{{\"n\":{text}}}").as_bytes());
            if is_canonical(text.as_bytes()) {
                let value = json::NumberMode::Rounded.read(&text).expect("a number of few digits");
                prop_assert_eq!(value.to_bytes(), text.as_bytes());
            }
        }
    }
}
