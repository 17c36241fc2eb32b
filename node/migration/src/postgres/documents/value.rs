//! Values of PostgreSQL in JSON.

use std::io::Write;

use crate::postgres::ColumnKind;
use crate::postgres::documents::array::{ArrayItem, split_array};
use crate::postgres::documents::time::{check_date, date_time, local_date_time};
use crate::storable::{DocumentConversion, column_json};

/// Every decimal number of so many digits is one that a 64-bit float can hold apart from others.
const FLOAT_DIGITS: usize = 15;

/// What becomes of a number with more digits than a float holds.
const ROUNDED: &str = "exceeds 64-bit precision and is rounded";
/// What becomes of `NaN` and `Infinity`.
const NO_NUMBER: &str = "is infinite or `NaN`, which JSON cannot represent, and becomes null";
/// What becomes of `infinity` as a time.
const NO_TIME: &str = "is infinite and becomes the earliest or latest supported timestamp";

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
            let id = text.parse::<u64>().ok().filter(|id| *id < 10_u64.pow(16));
            let id = id.ok_or("an ID must be a non-negative integer of at most 16 digits")?;
            let _ = write!(into, "\"{id:016}\"");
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

/// Appends a number, and returns what is different. It is rounded to what a float holds, as every
/// client of PostgREST does that reads JSON; whole numbers of 64 bits are not.
fn write_number(text: &str, into: &mut Vec<u8>) -> Result<Option<&'static str>, String> {
    if matches!(text, "NaN" | "Infinity" | "-Infinity") {
        into.extend_from_slice(b"null");
        return Ok(Some(NO_NUMBER));
    }
    let is_whole = !text.contains(['.', 'e', 'E']);
    if is_whole && write_integer(text, into) {
        return Ok(None);
    }
    let float = text.parse::<f64>().ok().filter(|float| float.is_finite());
    let float = float.ok_or("expected a number that fits in 64 bits")?;
    let digits = text.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let digits = digits.filter(u8::is_ascii_digit).skip_while(|digit| *digit == b'0').count();
    let is_rounded = digits > FLOAT_DIGITS && !is_exact(text, float);
    let becomes_zero = digits > 0 && float == 0.0;
    if becomes_zero || !is_json_number(text) {
        let _ = write!(into, "{float:?}");
        return Ok((is_rounded || becomes_zero).then_some(ROUNDED));
    }
    into.extend_from_slice(text.as_bytes());
    if is_whole {
        // Otherwise it would be read as an integer, and those have 64 bits.
        into.extend_from_slice(b".0");
    }
    Ok(is_rounded.then_some(ROUNDED))
}

/// Whether JSON has a number in this form. People also write `.5`, `5.` and `+5`.
fn is_json_number(text: &str) -> bool {
    let begins_with_digit = |text: &str| text.starts_with(|one: char| one.is_ascii_digit());
    let text = text.strip_prefix('-').unwrap_or(text);
    let has_zeros = text.strip_prefix('0').is_some_and(begins_with_digit);
    let fraction = text.split_once('.').map(|(_, fraction)| fraction);
    begins_with_digit(text) && !has_zeros && fraction.is_none_or(begins_with_digit)
}

/// Whether the float's own digits are those of the text.
fn is_exact(text: &str, float: f64) -> bool {
    let significant = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
        digits.trim_matches('0').to_owned()
    };
    significant(text) == significant(&float.to_string())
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
            (Json, "[100000000000000000000]", r#"["100000000000000000000"]"#, true),
            (Json, "{\n \"_a\": \"x\"}", r#"{"_a":"x"}"#, false),
            (Array(Box::new(Json)), r#"{"{\"a.b\": 1}",NULL}"#, r#"[{"a.b":1},null]"#, false),
            (Number, "0.12345678901234567890", "0.12345678901234567890", true),
            (Number, "0.10000000000000000000", "0.10000000000000000000", false),
            (Array(Box::new(Number)), "{1.0000000000000000001}", "[1.0000000000000000001]", true),
            (Number, &tiny[..], "0.0", true),
            (Number, "12345678901234567.89", "12345678901234567.89", true),
            (Number, "123456789012345678901", "123456789012345678901.0", true),
            (Number, "-.5", "-0.5", false),
            (Number, "+5.", "5.0", false),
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
            (Number, "100000000000000000000", "100000000000000000000.0"),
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
            (IntegerId, "-1"),
            (Number, "1e400"),
            (Boolean, "maybe"),
            (DateTime, "0044-03-15 12:00:00+00 BC"),
            (Array(Box::new(Integer)), "{a}"),
        ] {
            assert!(json(&kind, text).is_err(), "{text}");
        }
    }
}
