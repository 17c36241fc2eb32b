//! Values of PostgreSQL in JSON.

use std::io::Write;

use aerodb_ddl::{CollectionColumn, format_integer_id, stored_json};

use crate::postgres::ColumnKind;
use crate::postgres::documents::array::{ArrayItem, split_array};
use crate::postgres::documents::time::{check_date, date_time, local_date_time};
use crate::storable::{DocumentConversion, column_json};

/// What becomes of `NaN` and `Infinity`.
const NO_NUMBER: &str = "is infinite or `NaN`, which JSON cannot represent, and becomes null";
/// What becomes of `infinity` as a time.
const NO_TIME: &str = "is infinite and becomes the earliest or latest supported timestamp";

/// What becomes of a `json` value whose text is not kept.
const NO_SPACING: &str = "has JSON that loses its original spacing";
/// The most bytes that keeping the text of a `json` value can add to a document.
const SPACING_BYTES_MAX: usize = 64 << 10;

/// Replaces the compact JSON after `start` in `document` with the stored form of its original
/// `text`. Returns what is different if that is not possible.
pub(super) fn restore_spelling(
    text: &str,
    start: usize,
    document: &mut Vec<u8>,
) -> Option<&'static str> {
    let parse = |json: &[u8]| stored_json::parse(json, &stored_json::EXACT).ok();
    let compact = &document[start..];
    // JSON `null` is in its stored form already.
    if text == "null" {
        return None;
    }
    let value = parse(compact)?;
    let mut verbatim = value.clone();
    verbatim.keep_spelling(text);
    let stored = verbatim.to_bytes();
    // The conversion may have replaced a part that cannot be stored.
    if stored.len() > compact.len() + SPACING_BYTES_MAX || parse(&stored) != Some(value) {
        return Some(NO_SPACING);
    }
    document.truncate(start);
    document.extend(stored);
    None
}

/// Appends a value as JSON, `depth` levels deep in the document, and returns what is different
/// there, if anything is. The error says why JSON cannot have the value.
pub(super) fn write_value(
    kind: &ColumnKind,
    text: &str,
    depth: usize,
    document: &mut DocumentConversion<'_>,
    into: &mut Vec<u8>,
) -> Result<Option<&'static str>, String> {
    if let Some(time) = farthest_time(kind, text) {
        write_text(time, into);
        return Ok(Some(NO_TIME));
    }
    match kind {
        ColumnKind::Text | ColumnKind::Bytes | ColumnKind::DelimitedText(_) => {
            write_text(text, into)
        }
        ColumnKind::Integer => {
            if !write_integer(text, into) {
                return Err("expected a 64-bit integer".to_owned());
            }
        }
        ColumnKind::IntegerId => {
            let id = text.parse().map_err(|_| "expected a 64-bit integer")?;
            write_text(&format_integer_id(id), into);
        }
        ColumnKind::Number => return write_number(text, into),
        ColumnKind::Boolean => {
            let is_one_of = |words: [&str; 6]| words.iter().any(|it| text.eq_ignore_ascii_case(it));
            let is_true = is_one_of(["t", "true", "1", "y", "yes", "on"]);
            if !is_true && !is_one_of(["f", "false", "0", "n", "no", "off"]) {
                return Err("expected true or false".to_owned());
            }
            let _ = write!(into, "{is_true}");
        }
        // The stored form of JSON `null`, as opposed to `NULL`. See the engine's `VerbatimJson`.
        ColumnKind::Json if text == "null" => into.extend_from_slice(b" \tnull"),
        ColumnKind::Json => {
            let json = column_json(text, depth, document);
            let json = json.map_err(|error| format!("invalid JSON: {error}"))?;
            into.extend_from_slice(json.as_bytes());
        }
        ColumnKind::DateTime => quoted(into, |into| date_time(text, into))?,
        ColumnKind::LocalDateTime => quoted(into, |into| local_date_time(text, into))?,
        ColumnKind::Date => {
            check_date(text)?;
            write_text(text, into);
        }
        ColumnKind::Row(fields) => return write_row(fields, text, depth, document, into),
        ColumnKind::Array(kind) => return write_array(kind, text, depth, document, into),
    }
    Ok(None)
}

/// What stands for a time that is infinitely far away. Programs mean "never" by it, and go on
/// comparing it.
fn farthest_time(kind: &ColumnKind, text: &str) -> Option<&'static str> {
    let time = match text {
        "infinity" => "9999-12-31T23:59:59Z",
        "-infinity" => "0001-01-01T00:00:00Z",
        _ => return None,
    };
    match kind {
        ColumnKind::DateTime => Some(time),
        ColumnKind::LocalDateTime => time.strip_suffix('Z'),
        ColumnKind::Date => time.get(..10),
        _ => None,
    }
}

fn write_text(text: &str, into: &mut Vec<u8>) {
    // Writing to memory does not fail.
    let _ = serde_json::to_writer(into, text);
}

fn quoted(
    into: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), &'static str>,
) -> Result<(), &'static str> {
    into.push(b'"');
    write(into)?;
    into.push(b'"');
    Ok(())
}

/// Appends a whole number; `false` if it has more than 64 bits, or is none. Not as it is written:
/// JSON has no `+1` and no `007`.
fn write_integer(text: &str, into: &mut Vec<u8>) -> bool {
    // Writing to memory does not fail.
    if let Ok(number) = text.parse::<i64>() {
        return write!(into, "{number}").is_ok();
    }
    text.parse::<u64>().is_ok_and(|number| write!(into, "{number}").is_ok())
}

/// Appends a number with all of its digits, and returns what is different.
fn write_number(text: &str, into: &mut Vec<u8>) -> Result<Option<&'static str>, String> {
    if matches!(text, "NaN" | "Infinity" | "-Infinity") {
        into.extend_from_slice(b"null");
        return Ok(Some(NO_NUMBER));
    }
    if !text.parse::<f64>().is_ok_and(f64::is_finite) {
        return Err("expected a number below 1e308".to_owned());
    }
    // SQL also allows `.5`, `5.`, `+5` and `05`.
    let (mantissa, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let digits = mantissa.trim_start_matches(['-', '+', '0']).trim_end_matches('.');
    let sign = if text.starts_with('-') { "-" } else { "" };
    let zero = if digits.is_empty() || digits.starts_with('.') { "0" } else { "" };
    let _ = write!(into, "{sign}{zero}{digits}{exponent}");
    Ok(None)
}

fn write_row(
    fields: &[CollectionColumn],
    text: &str,
    depth: usize,
    document: &mut DocumentConversion<'_>,
    into: &mut Vec<u8>,
) -> Result<Option<&'static str>, String> {
    let values = ColumnKind::split_row(text, fields.len()).ok_or("expected a row")?;
    let mut change = None;
    into.push(b'{');
    for (at, (field, value)) in fields.iter().zip(values).enumerate() {
        into.extend((at > 0).then_some(b','));
        write_text(&field.name, into);
        into.push(b':');
        match value {
            Some(value) => {
                change = write_value(&field.kind, &value, depth + 1, document, into)?.or(change)
            }
            None => into.extend_from_slice(b"null"),
        }
    }
    into.push(b'}');
    Ok(change)
}

fn write_array(
    kind: &ColumnKind,
    text: &str,
    mut depth: usize,
    document: &mut DocumentConversion<'_>,
    into: &mut Vec<u8>,
) -> Result<Option<&'static str>, String> {
    let delimiter = if let ColumnKind::DelimitedText(delimiter) = kind { *delimiter } else { b',' };
    let items = split_array(text, delimiter).ok_or("expected an array")?;
    let (mut needs_comma, mut change) = (false, None);
    for item in &items {
        if needs_comma && *item != ArrayItem::End {
            into.push(b',');
        }
        needs_comma = *item != ArrayItem::Begin;
        match item {
            ArrayItem::Begin => {
                into.push(b'[');
                depth += 1;
            }
            ArrayItem::End => {
                into.push(b']');
                depth -= 1;
            }
            ArrayItem::Value(None) => into.extend_from_slice(b"null"),
            ArrayItem::Value(Some(value)) => {
                change = write_value(kind, value, depth, document, into)?.or(change);
            }
        }
    }
    Ok(change)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storable::ConversionLog;

    /// The value, and whether it differs from what the database has.
    fn converted(kind: &ColumnKind, text: &str) -> Result<(String, bool), String> {
        let (mut found, mut log) = (Vec::new(), ConversionLog::default());
        let mut document = DocumentConversion { log: &mut log, place: &"here" };
        let change = write_value(kind, text, 2, &mut document, &mut found)?;
        Ok((String::from_utf8(found).unwrap(), change.is_some() || !log.into_notes().is_empty()))
    }

    fn json(kind: &ColumnKind, text: &str) -> Result<String, String> {
        converted(kind, text).map(|(json, _)| json)
    }

    #[test]
    fn values_that_nodes_would_refuse_become_others() {
        use ColumnKind::{
            Array, Boolean, Date, DateTime, Integer, Json, LocalDateTime, Number, Text,
        };
        let tiny = format!("0.{}1", "0".repeat(400));
        for (kind, text, wanted, differs) in [
            (Json, r#"{"a.b": 1, "$c": [2.50]}"#, r#"{"a.b":1,"$c":[2.50]}"#, false),
            (Json, r#"{"a": 1, "a": 2}"#, r#"{"a":2}"#, true),
            (Json, "[100000000000000000000]", "[100000000000000000000]", false),
            (Json, "{\n \"_a\": \"x\"}", r#"{"_a":"x"}"#, false),
            (Array(Box::new(Json)), r#"{"{\"a.b\": 1}",NULL}"#, r#"[{"a.b":1},null]"#, false),
            (Number, "0.12345678901234567890", "0.12345678901234567890", false),
            (Number, "0.10000000000000000000", "0.10000000000000000000", false),
            (Array(Box::new(Number)), "{1.0000000000000000001}", "[1.0000000000000000001]", false),
            (Number, &tiny[..], &tiny[..], false),
            (Number, "12345678901234567.89", "12345678901234567.89", false),
            (Number, "123456789012345678901", "123456789012345678901", false),
            (Number, "-.5", "-0.5", false),
            (Number, "+5.", "5", false),
            (Number, "007", "7", false),
            (Integer, "+007", "7", false),
            (Number, "NaN", "null", true),
            (Boolean, "True", "true", false),
            (DateTime, "infinity", "\"9999-12-31T23:59:59Z\"", true),
            (LocalDateTime, "-infinity", "\"0001-01-01T00:00:00\"", true),
            (Date, "infinity", "\"9999-12-31\"", true),
            (Text, "infinity", "\"infinity\"", false),
        ] {
            let wanted = (wanted.to_owned(), differs);
            assert_eq!(converted(&kind, text), Ok(wanted), "{text}");
        }
        assert!(converted(&Json, "{a}").unwrap_err().contains("invalid JSON"));
    }

    #[test]
    fn rows_become_objects() {
        let fields = [("n", ColumnKind::Integer), ("s", ColumnKind::Text)];
        let fields = fields.map(|(name, kind)| CollectionColumn { name: name.to_owned(), kind });
        let rows = ColumnKind::Array(Box::new(ColumnKind::Row(fields.into())));
        let objects = json(&rows, r#"{"(1,\"a b\")","(,)"}"#);
        assert_eq!(objects.as_deref(), Ok(r#"[{"n":1,"s":"a b"},{"n":null,"s":null}]"#));
        assert!(json(&rows, "{(1)}").is_err());
    }

    #[test]
    fn values_become_json() {
        use ColumnKind::{
            Array, Boolean, Bytes, Date, DateTime, Integer, IntegerId, Json, Number, Text,
        };
        for (kind, text, wanted) in [
            (Text, "a\"\n\u{1}é", "\"a\\\"\\n\\u0001é\""),
            (Integer, "9223372036854775807", "9223372036854775807"),
            (IntegerId, "42", "\"0000000000000042\""),
            (Number, "0.10", "0.10"),
            (Number, "1e+20", "1e+20"),
            (Number, "12345678901234567890", "12345678901234567890"),
            (Number, "0.33333333333333333333", "0.33333333333333333333"),
            (Number, "9007199254740992.0000", "9007199254740992.0000"),
            (Number, "100000000000000000000", "100000000000000000000"),
            (Number, "NaN", "null"),
            (Boolean, "t", "true"),
            (Json, "{\"a\":\n [1.0]}", "{\"a\":[1.0]}"),
            (DateTime, "2026-01-02 03:04:05+00", "\"2026-01-02T03:04:05Z\""),
            (Date, "2026-01-02", "\"2026-01-02\""),
            (Bytes, "\\x00ff", "\"\\\\x00ff\""),
            (Array(Box::new(Integer)), "{{1,2},{NULL,3}}", "[[1,2],[null,3]]"),
            (Array(Box::new(Text)), "{}", "[]"),
        ] {
            assert_eq!(json(&kind, text).as_deref(), Ok(wanted), "{text}");
        }
        for (kind, text) in [
            (Integer, "18446744073709551616"),
            (IntegerId, "1.5"),
            (Number, "1e400"),
            (Boolean, "maybe"),
            (DateTime, "0044-03-15 12:00:00+00 BC"),
            (Array(Box::new(Integer)), "{a}"),
        ] {
            assert!(json(&kind, text).is_err(), "{text}");
        }
    }

    #[test]
    fn json_keeps_its_spelling_unless_its_value_was_changed() {
        let mut document = b"a:[1,2]".to_vec();
        assert_eq!(restore_spelling("[1,  2]", 2, &mut document), None);
        assert_eq!(document, b"a: \t[1,  2]");
        let mut document = br#"["1e999"]"#.to_vec();
        assert_eq!(restore_spelling("[ 1e999]", 0, &mut document), Some(NO_SPACING));
    }
}
