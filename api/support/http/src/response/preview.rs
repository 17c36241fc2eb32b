//! Documents with long values shortened, for lists that people look through.

use aerodb_engine::json::{self, Value};
use bytes::Bytes;
use http::HeaderMap;

use crate::error::{Code, Problem};

/// Asks for previews: bytes that a value may have.
const PREVIEW_BYTES: &str = "aerodb-preview-bytes";
const BYTES_MIN: usize = 16;
/// Member of a shortened document with the original size of each shortened field.
const SHORTENED: &str = "_shortened";

/// How long values may be, if the request says so.
pub fn preview_bytes(headers: &HeaderMap) -> Result<Option<usize>, Problem> {
    let Some(value) = headers.get(PREVIEW_BYTES) else { return Ok(None) };
    let bytes = value
        .to_str()
        .ok()
        .and_then(|text| text.parse::<usize>().ok())
        .filter(|bytes| *bytes >= BYTES_MIN);
    let wrong = || {
        Problem::new(
            Code::InvalidParameter,
            format!("{PREVIEW_BYTES}: expected an integer of at least {BYTES_MIN}"),
        )
    };
    bytes.ok_or_else(wrong).map(Some)
}

/// `document` with fields of at most about `bytes_max` bytes: of a longer text its beginning, of a
/// longer array or object the beginning of its JSON as text.
pub fn shortened(document: &Bytes, bytes_max: usize) -> Result<Bytes, Problem> {
    // None of its fields can be longer.
    if document.len() <= bytes_max {
        return Ok(document.clone());
    }
    let Value::Object(mut fields) =
        json::parse(document, &json::STORED).map_err(Problem::internal)?
    else {
        return Ok(document.clone());
    };
    let mut shortened = Vec::new();
    for (name, value) in &mut fields {
        let text = match value {
            Value::String(text) if text.len() > bytes_max => std::mem::take(text),
            Value::Array(_) | Value::Object(_) => value.to_string(),
            _ => continue,
        };
        if text.len() > bytes_max {
            shortened.push((name.clone(), Value::from(text.len() as u64)));
            *value = Value::from(&text[..text.floor_char_boundary(bytes_max)]);
        }
    }
    if shortened.is_empty() {
        return Ok(document.clone());
    }
    fields.push((SHORTENED.into(), Value::Object(shortened)));
    Ok(Value::Object(fields).to_bytes().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preview_shortens_only_long_values() {
        let long = "ü".repeat(20);
        let document = format!(
            r#"{{"id":"a","n":9007199254740993,"text":"{long}","list":[1,2],"nested":{{"a":"{long}"}}}}"#
        );
        let short = shortened(&Bytes::from(document.clone()), 17).unwrap();
        let expected = format!(
            r#"{{"id":"a","n":9007199254740993,"text":"{}","list":[1,2],"nested":"{{\"a\":\"{}","_shortened":{{"text":40,"nested":48}}}}"#,
            "ü".repeat(8),
            "ü".repeat(5),
        );
        assert_eq!(short, expected.as_bytes());
        assert_eq!(shortened(&Bytes::from(document.clone()), 1_000).unwrap(), document.as_bytes());
    }
}
