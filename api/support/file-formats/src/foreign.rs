//! Documents as other databases export them. Extended JSON (MongoDB) becomes plain values, a row of
//! a CouchDB view becomes the document in it, and `_id` becomes the id. A node accepts names that
//! begin with `$` only in the JSON columns of a table, whose values are left alone.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::value::RawValue;

use super::document::{ObjectMembers, quoted};
use super::number;

/// The field in which MongoDB and CouchDB keep ids.
pub(super) const ID: &str = "_id";
/// Internal fields of their libraries.
const INTERNAL: [&str; 3] = ["_rev", "__v", "_class"];
/// More digits than these a float does not keep.
const DIGITS_MAX: usize = 17;

/// Whether a field of a foreign document says nothing of the document itself.
pub(super) fn is_internal(name: &str) -> bool {
    name == ID || INTERNAL.contains(&name)
}

/// The document within a row of a CouchDB view: `{"id","key","value","doc"}`.
pub(super) fn document_of_row<'a>(
    members: &ObjectMembers<'a>,
) -> Result<Option<&'a RawValue>, String> {
    let (Some(id), Some(key), Some(value)) =
        (members.get("id"), members.get("key"), members.get("value"))
    else {
        return Ok(None);
    };
    match (members.0.len(), members.get("doc")) {
        (4, Some(document)) if document.get().starts_with('{') => Ok(Some(document)),
        (3, None) if id.get() == key.get() && value.get().starts_with("{\"rev\":") => {
            Err("the CouchDB view row has no document: export it with include_docs=true".to_owned())
        }
        _ => Ok(None),
    }
}

/// An id as MongoDB writes it in CSV, without the name of its type.
pub(super) fn plain_id(text: String) -> String {
    let inner = text.strip_prefix("ObjectId(").and_then(|rest| rest.strip_suffix(')'));
    inner.map_or(text.clone(), |inner| inner.trim_matches(['"', '\'']).to_owned())
}

/// JSON without extended types.
pub(super) fn plain(json: &RawValue) -> Result<String, String> {
    let text = json.get();
    if !text.contains("\"$") {
        return Ok(text.to_owned());
    }
    let broken = |error: serde_json::Error| error.to_string();
    match text.as_bytes().first() {
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(text).map_err(broken)?;
            let items: Vec<String> = items.into_iter().map(plain).collect::<Result<_, _>>()?;
            Ok(format!("[{}]", items.join(",")))
        }
        Some(b'{') => {
            let members: ObjectMembers = serde_json::from_str(text).map_err(broken)?;
            if let Some(value) = extended(&members) {
                return value;
            }
            let members = members
                .0
                .iter()
                .map(|(name, value)| Ok(format!("{}:{}", quoted(name), plain(value)?)));
            Ok(format!("{{{}}}", members.collect::<Result<Vec<String>, String>>()?.join(",")))
        }
        _ => Ok(text.to_owned()),
    }
}

/// The plain value of an object of extended JSON; nothing for any other object.
fn extended(members: &ObjectMembers) -> Option<Result<String, String>> {
    let (name, value) = members.0.first()?;
    let second = members.0.get(1).map(|(name, value)| (&**name, *value));
    let text = serde_json::from_str::<String>(value.get());
    let wrong = || Err(format!("{} is not a valid {name} value", value.get()));
    let text_or_wrong =
        |text: Result<String, _>| text.map_or_else(|_| wrong(), |text| Ok(quoted(&text)));
    Some(match (&**name, second) {
        ("$oid" | "$symbol" | "$uuid" | "$code", None) => text_or_wrong(text),
        ("$numberLong" | "$numberInt" | "$numberDouble" | "$numberDecimal", None) => {
            Ok(number(&text.unwrap_or_else(|_| value.get().to_owned())))
        }
        ("$date", None) => date(value).map_or_else(wrong, Ok),
        ("$undefined", None) => Ok("null".to_owned()),
        ("$minKey" | "$maxKey", None) => Ok(quoted(&name[1..])),
        ("$binary", None) => binary(value).map_or_else(wrong, Ok),
        ("$binary", Some(("$type", _))) => text_or_wrong(text),
        ("$timestamp" | "$regularExpression", None) => plain(value),
        ("$regex", Some(("$options", options))) => {
            Ok(format!("{{\"pattern\":{},\"options\":{}}}", value.get(), options.get()))
        }
        // A reference to a document: its id says which.
        ("$ref", Some(("$id", id))) => plain(id),
        _ => return None,
    })
}

/// A number, or its text where it is none of JSON or has more digits than one keeps.
fn number(text: &str) -> String {
    let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
    let digits = mantissa.chars().filter(char::is_ascii_digit).collect::<String>();
    let is_whole = text.parse::<i64>().is_ok();
    let fits = is_whole || digits.trim_start_matches('0').len() <= DIGITS_MAX;
    match number::read(text, number::DecimalSeparator::Point) {
        Some(number) if fits => number.into_owned(),
        _ => quoted(text),
    }
}

/// Converts a date given in RFC 3339 or as milliseconds since 1970. The result is in UTC with
/// exactly three fractional digits, the precision of BSON, so that dates sort chronologically as
/// strings. A string that is not a timestamp is kept.
fn date(value: &RawValue) -> Option<String> {
    let format_date = |time: Timestamp| quoted(&format!("{time:.3}"));
    if let Ok(text) = serde_json::from_str::<String>(value.get()) {
        // The parser also accepts offsets such as +0200, which older tools write.
        return Some(text.parse::<Timestamp>().map_or_else(|_| quoted(&text), format_date));
    }
    let millis = match serde_json::from_str::<ObjectMembers>(value.get()) {
        Ok(ObjectMembers(members)) => {
            let (_, long) = members.first().filter(|(name, _)| name == "$numberLong")?;
            serde_json::from_str::<String>(long.get()).ok()?.parse().ok()?
        }
        Err(_) => value.get().parse::<i64>().ok()?,
    };
    Timestamp::from_millisecond(millis).ok().map(format_date)
}

/// Base64, or a UUID as it is usually written.
fn binary(value: &RawValue) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct BsonBinary {
        base64: String,
        #[serde(rename = "subType")]
        kind: String,
    }
    let BsonBinary { base64, kind } = serde_json::from_str(value.get()).ok()?;
    let bytes = STANDARD.decode(&base64).ok().filter(|_| matches!(&*kind, "04" | "4"));
    let uuid = bytes.and_then(|bytes| uuid::Uuid::from_slice(&bytes).ok());
    Some(quoted(&uuid.map_or(base64, |uuid| uuid.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(json: &str, expected: &str) {
        let value: Box<RawValue> = serde_json::from_str(json).unwrap();
        assert_eq!(plain(&value).unwrap_or_else(|why| format!("! {why}")), expected, "{json}");
    }

    #[test]
    fn extended_json_becomes_plain() {
        for (json, expected) in [
            (r#"{"$oid":"507d95d5719dbef170f15bf9"}"#, r#""507d95d5719dbef170f15bf9""#),
            (r#"{"$numberLong":"19"}"#, "19"),
            (r#"{"$numberInt":"-3"}"#, "-3"),
            (r#"{"$numberDouble":"1.5"}"#, "1.5"),
            (r#"{"$numberDouble":"NaN"}"#, r#""NaN""#),
            (r#"{"$numberDecimal":"3.10"}"#, "3.10"),
            (r#"{"$numberDecimal":"1234567890.1234567890"}"#, r#""1234567890.1234567890""#),
            (r#"{"$date":"2024-05-01T10:00:00Z"}"#, r#""2024-05-01T10:00:00.000Z""#),
            (r#"{"$date":"2024-05-01T10:00:00.5+0200"}"#, r#""2024-05-01T08:00:00.500Z""#),
            (r#"{"$date":"yesterday"}"#, r#""yesterday""#),
            (r#"{"$date":{"$numberLong":"1714557600123"}}"#, r#""2024-05-01T10:00:00.123Z""#),
            (r#"{"$date":-1000}"#, r#""1969-12-31T23:59:59.000Z""#),
            (r#"{"$date":true}"#, "! true is not a valid $date value"),
            (r#"{"$binary":{"base64":"AQI=","subType":"00"}}"#, r#""AQI=""#),
            (
                r#"{"$binary":{"base64":"ASNFZ4mrze8BI0VniavN7w==","subType":"04"}}"#,
                r#""01234567-89ab-cdef-0123-456789abcdef""#,
            ),
            (r#"{"$binary":"AQI=","$type":"00"}"#, r#""AQI=""#),
            (r#"{"$ref":"users","$id":{"$oid":"5f"}}"#, r#""5f""#),
            (r#"{"$timestamp":{"t":1,"i":2}}"#, r#"{"t":1,"i":2}"#),
            (r#"[{"a":{"$numberLong":"1"}}, 1.50]"#, r#"[{"a":1},1.50]"#),
            (r#"{"$other":1}"#, r#"{"$other":1}"#),
            (r#"{"a": "\"$oid"}"#, r#"{"a":"\"$oid"}"#),
        ] {
            check(json, expected);
        }
    }
}
