//! Conversion between JSON values and CSV cells: a document that is written as a row is the same
//! document when it is read.
//!
//! | value | its cell |
//! |---|---|
//! | missing | nothing |
//! | number, `true`, `false`, `null` | the same as in JSON, without quotes |
//! | array, object | JSON, in quotes |
//! | text | as it is; in quotes where CSV needs them, and where it would be one of the above
//! without | | text that is JSON of an array or object itself | that text as a string of JSON, in
//! quotes: `"""[1]"""` |
//!
//! So quotes tell a text from what it looks like, and programs that know nothing of this rule read
//! the rows as well.

use std::collections::BTreeSet;

use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::document::{ObjectMembers, quoted};

/// How deep arrays and objects of a cell lie within each other at most. A node takes one level
/// more: the document.
const DEPTH_MAX: usize = 63;

/// Appends the cell of a value, which is given as JSON.
pub fn write_json(json: &str, out: &mut Vec<u8>) {
    if !json.starts_with(['"', '[', '{']) {
        out.extend_from_slice(json.as_bytes());
        return;
    }
    match serde_json::from_str::<String>(json) {
        Ok(text) => write_text(&text, out),
        Err(_) => in_quotes(json, out),
    }
}

/// Appends the cell of a text.
pub fn write_text(text: &str, out: &mut Vec<u8>) {
    if is_json(text) {
        in_quotes(&quoted(text), out);
    } else if scalar(text).is_none() && is_bare(text) {
        out.extend_from_slice(text.as_bytes());
    } else {
        in_quotes(text, out);
    }
}

/// Appends the name of a column.
pub fn write_name(name: &str, out: &mut Vec<u8>) {
    match is_bare(name) {
        true => out.extend_from_slice(name.as_bytes()),
        false => in_quotes(name, out),
    }
}

/// Appends a row as PostgreSQL's `COPY` writes it. `None` is `NULL`.
pub fn write_copy_row<'c>(cells: impl IntoIterator<Item = Option<&'c str>>, out: &mut Vec<u8>) {
    for (position, cell) in cells.into_iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        match cell {
            None => {}
            // Without quotes, `\.` can end the data.
            Some(text) if matches!(text, "" | "\\.") || text.contains([',', '"', '\r', '\n']) => {
                in_quotes(text, out);
            }
            Some(text) => out.extend_from_slice(text.as_bytes()),
        }
    }
    out.push(b'\n');
}

/// Whether a text comes through without quotes. Many programs drop white space around what has
/// none.
fn is_bare(text: &str) -> bool {
    !text.is_empty() && !text.contains([',', '"', '\r', '\n']) && text.trim() == text
}

fn in_quotes(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(text.replace('"', "\"\"").as_bytes());
    out.push(b'"');
}

/// The value of a cell, as JSON; none where it is missing. `is_text`: quotes say that it is not
/// what it looks like. Arrays and objects are what they look like either way, since other programs
/// put quotes around some of them only.
pub(super) fn read(cell: &str, is_text: bool) -> Option<String> {
    if is_json(cell) {
        return Some(cell.to_owned());
    }
    match scalar(cell) {
        _ if is_text => Some(quoted(cell)),
        Some(json) => Some(json.to_owned()),
        None => (!cell.is_empty()).then(|| quoted(cell)),
    }
}

/// Whether a cell is JSON of an array or object, or of a string that stands for a text which would
/// be taken for one.
pub(super) fn is_json(cell: &str) -> bool {
    match cell.as_bytes().first() {
        Some(b'[' | b'{') => fits(cell, DEPTH_MAX),
        // Each such string within another one is twice as long: this goes a few levels deep.
        Some(b'"') => serde_json::from_str::<String>(cell).is_ok_and(|text| is_json(&text)),
        _ => false,
    }
}

/// Whether this JSON can be a part of a document. JSON that a node would refuse (a duplicate name,
/// a number out of range) is text that looks like JSON.
fn fits(json: &str, depth_max: usize) -> bool {
    match json.as_bytes().first() {
        Some(b'[' | b'{') if depth_max == 0 => false,
        Some(b'[') => {
            let items = serde_json::from_str::<Vec<&RawValue>>(json);
            items.is_ok_and(|items| items.iter().all(|item| fits(item.get(), depth_max - 1)))
        }
        Some(b'{') => {
            let Ok(ObjectMembers(members)) = serde_json::from_str(json) else { return false };
            let mut names = BTreeSet::new();
            members.iter().all(|(name, value)| {
                let is_name = !name.contains('.') && !name.starts_with('$');
                is_name && names.insert(name) && fits(value.get(), depth_max - 1)
            })
        }
        Some(b'"') => serde_json::from_str::<String>(json).is_ok(),
        Some(b'-' | b'0'..=b'9') => is_number(json),
        // The JSON parser has already checked that it is true, false or null.
        _ => true,
    }
}

/// JSON value of a cell without quotes; `None` for text. A number is kept as written, if it is
/// valid JSON and in range: `007` is a text, and so is a number of more than 64 bits.
fn scalar(cell: &str) -> Option<&str> {
    match cell {
        "null" => Some("null"),
        "true" | "TRUE" | "True" => Some("true"),
        "false" | "FALSE" | "False" => Some("false"),
        _ => is_number(cell).then_some(cell),
    }
}

pub(super) fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    if !digits.starts_with(|c: char| c.is_ascii_digit()) {
        return false;
    }
    if digits.bytes().all(|byte| byte.is_ascii_digit()) {
        let padded = digits.len() > 1 && digits.starts_with('0');
        return !padded && (text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok());
    }
    // serde_json refuses what JSON does not know (`1.`, `00.5`, `0x1`); space it would take.
    let is_json = serde_json::from_str::<IgnoredAny>(text).is_ok()
        && !text.ends_with(|c: char| c.is_ascii_whitespace());
    // Beyond what a float can tell from infinity or from zero no node takes it as a number.
    let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
    let is_zero = !mantissa.contains(|c: char| ('1'..='9').contains(&c));
    is_json && text.parse().is_ok_and(|float: f64| float.is_finite() && (is_zero || float != 0.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cell_without_quotes_has_the_type_of_its_text() {
        let value = |cell| read(cell, false).unwrap();
        for number in [
            "0",
            "-1",
            "42",
            "9223372036854775807",
            "18446744073709551615",
            "1.5",
            "-0.25",
            "1e5",
            "6.02E+23",
            "0e-999",
            "5e-324",
        ] {
            assert_eq!(value(number), number);
            assert_eq!(read(number, true).unwrap(), format!("\"{number}\""));
        }
        for text in [
            "007",
            "+5",
            "1.",
            ".5",
            "1e999",
            "1e-400",
            "2e-324",
            "NaN",
            "inf",
            "-",
            "18446744073709551616",
            "1,5",
            "0x10",
            "1 ",
            "12a",
        ] {
            assert_eq!(value(text), format!("\"{text}\""));
        }
        assert_eq!(
            (value("true"), value("False"), value("yes")),
            ("true".into(), "false".into(), "\"yes\"".into())
        );
        assert_eq!((value("null"), value("NULL")), ("null".into(), "\"NULL\"".into()));
        assert_eq!((read("", false), read("", true)), (None, Some("\"\"".into())));
    }

    /// Each value with its cell; quotes around a cell are read as the reader of rows does.
    #[test]
    fn cell_round_trip_keeps_values() {
        for (json, cell) in [
            ("1.50", "1.50"),
            ("null", "null"),
            ("true", "true"),
            (r#""Oslo""#, "Oslo"),
            (r#""007""#, "007"),
            (r#""42""#, r#""42""#),
            (r#""True""#, r#""True""#),
            (r#""null""#, r#""null""#),
            (r#""""#, r#""""#),
            (r#"" a""#, r#"" a""#),
            (r#""a,b""#, r#""a,b""#),
            (r#""a\nb""#, "\"a\nb\""),
            (r#""say \"hi\"""#, r#""say ""hi""""#),
            (r#""\"hi\"""#, r#""""hi""""#),
            (r#"[1,"x"]"#, r#""[1,""x""]""#),
            ("[]", r#""[]""#),
            (r#"{"a":{"b":null}}"#, r#""{""a"":{""b"":null}}""#),
            (r#""[1]""#, r#""""[1]""""#),
            (r#""\"[1]\"""#, r#""""\""[1]\""""""#),
            (r#""[1,]""#, r#""[1,]""#),
            (r#""{\"a\":1,\"a\":2}""#, r#""{""a"":1,""a"":2}""#),
            (r#""[1e999]""#, "[1e999]"),
        ] {
            let mut out = Vec::new();
            write_json(json, &mut out);
            let written = String::from_utf8(out).unwrap();
            assert_eq!(written, cell, "{json}");
            let inner = written.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
            let read = match inner {
                Some(inner) => read(&inner.replace("\"\"", "\""), true),
                None => read(&written, false),
            };
            assert_eq!(read.as_deref(), Some(json), "{cell}");
        }
    }

    /// Our own reader needs none there. To others a row ends with it.
    #[test]
    fn cell_with_a_carriage_return_is_quoted() {
        let mut out = Vec::new();
        write_name("a\rb", &mut out);
        write_text("c\rd", &mut out);
        assert_eq!(out, b"\"a\rb\"\"c\rd\"");
    }

    #[test]
    fn cell_json_is_limited_to_what_a_node_accepts() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        for cell in ["[]", "{}", r#"[1, {"a": [true, "x"]}]"#, "[1]\n", &nested(DEPTH_MAX)] {
            assert!(is_json(cell), "{cell}");
        }
        for cell in [
            "[1",
            "[1] 2",
            "{a}",
            r#"{"a.b":1}"#,
            r#"[{"$a":1}]"#,
            r#"[{"a":1,"a":1}]"#,
            "[18446744073709551616]",
            r#"["\ud800"]"#,
            r#""a""#,
            "1",
            "",
            &nested(DEPTH_MAX + 1),
        ] {
            assert!(!is_json(cell), "{cell}");
        }
    }
}
