//! Converts BSON documents to the JSON that AeroDB stores.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::bson::{BsonDocument, BsonValue, DamagedBson, elements};
use super::decimal::decimal_text;
use super::ids::DocumentId;
use crate::storable::{ConversionLog, DEPTH_MAX, DocumentConversion, is_kept, quoted};
use crate::{SourceDocument, SourceError};

/// More digits than these a float does not keep.
const DIGITS_MAX: usize = 17;
/// Levels that MongoDB takes at most; more are the sign of a damaged file.
const BSON_DEPTH_MAX: usize = 250;

/// A document, with its id.
pub(super) fn source_document(
    document: &BsonDocument,
    log: &mut ConversionLog,
) -> Result<(SourceDocument, DocumentId), SourceError> {
    let place = &document.place;
    let mut conversion = DocumentConversion { log, place };
    let converted = document_json(&document.bytes, &mut conversion);
    let (json, id) = converted.map_err(|DamagedBson| damaged(place))?;
    Ok((SourceDocument { json, place: place.clone() }, id))
}

/// The error for a document whose bytes make no sense.
pub(super) fn damaged(place: &str) -> SourceError {
    SourceError::new("this document is corrupt")
        .at(place)
        .advise("copy the file again, or rerun mongodump")
}

fn document_json(
    bytes: &[u8],
    conversion: &mut DocumentConversion<'_>,
) -> Result<(String, DocumentId), DamagedBson> {
    let elements = elements(bytes)?;
    let mut members = Vec::with_capacity(elements.len() + 1);
    let mut id = DocumentId::missing();
    let has_id = elements.iter().any(|(name, _)| name == "_id");
    if !has_id {
        conversion.changed(
            "documents",
            "have no `_id` and are not migrated",
            "add an `_id` to each document",
        );
    }
    for (name, value) in &elements {
        let json = value_json(value, 2, conversion)?;
        match &**name {
            "_id" => {
                id = DocumentId::of(value, &json, conversion);
                members.insert(0, ("id".to_owned(), quoted(&id.text)));
                if matches!(value, BsonValue::Document(_)) {
                    // Queries ask for its parts.
                    members.push(("_id".to_owned(), json));
                }
            }
            "id" if has_id => {
                let text = "is renamed to `id_`, because `_id` becomes `id`";
                conversion.changed("field `id`", text, "update the app's queries");
                members.push(("id_".to_owned(), json));
            }
            name => members.push((name.to_owned(), json)),
        }
    }
    Ok((conversion.object(members, 1), id))
}

/// A value as JSON. `depth` is that of the value itself.
pub(super) fn value_json(
    value: &BsonValue<'_>,
    depth: usize,
    conversion: &mut DocumentConversion<'_>,
) -> Result<String, DamagedBson> {
    if depth > BSON_DEPTH_MAX {
        return Err(DamagedBson);
    }
    Ok(match value {
        BsonValue::Document(bytes) => {
            let elements = elements(bytes)?;
            let members = elements
                .iter()
                .map(|(name, value)| {
                    Ok((name.clone().into_owned(), value_json(value, depth + 1, conversion)?))
                })
                .collect::<Result<_, _>>()?;
            let json = conversion.object(members, depth);
            if depth == DEPTH_MAX + 1 { conversion.too_deep(&json) } else { json }
        }
        BsonValue::Array(bytes) => {
            let items = elements(bytes)?;
            let items = items.iter().map(|(_, value)| value_json(value, depth + 1, conversion));
            let json = format!("[{}]", items.collect::<Result<Vec<_>, _>>()?.join(","));
            if depth == DEPTH_MAX + 1 { conversion.too_deep(&json) } else { json }
        }
        BsonValue::Text(text) => {
            if text.contains(char::REPLACEMENT_CHARACTER) && matches!(text, Cow::Owned(_)) {
                let change = "contain invalid UTF-8; invalid bytes are replaced with `\u{fffd}`";
                conversion.changed("strings", change, "");
            }
            quoted(text)
        }
        BsonValue::Double(number) => match serde_json::Number::from_f64(*number) {
            Some(number) => number.to_string(),
            None if number.is_nan() => quoted("NaN"),
            None => quoted(if *number > 0.0 { "Infinity" } else { "-Infinity" }),
        },
        BsonValue::Decimal(bytes) => decimal_json(&decimal_text(*bytes), conversion),
        BsonValue::Int32(number) => number.to_string(),
        BsonValue::Int64(number) => number.to_string(),
        BsonValue::Bool(is) => is.to_string(),
        BsonValue::Null => "null".to_owned(),
        BsonValue::ObjectId(bytes) => quoted(&hex::encode(bytes)),
        BsonValue::Pointer { collection, id } => {
            format!("{{\"ref_\":{},\"id_\":\"{}\"}}", quoted(collection), hex::encode(id))
        }
        BsonValue::Date(millis) => match format_date(*millis) {
            Some(date) => quoted(&date),
            None => {
                let change = "are outside the range of four-digit years and are stored as numbers";
                conversion.changed("dates", change, "");
                millis.to_string()
            }
        },
        BsonValue::Binary { subtype, bytes } => {
            let uuid = uuid::Uuid::from_slice(bytes).ok().filter(|_| *subtype == 4);
            quoted(&uuid.map_or_else(|| STANDARD.encode(bytes), |uuid| uuid.to_string()))
        }
        BsonValue::Regex { pattern, options } => {
            format!("{{\"pattern\":{},\"options\":{}}}", quoted(pattern), quoted(options))
        }
        BsonValue::CodeWithScope { code, scope } => {
            let scope = value_json(&BsonValue::Document(scope), depth + 1, conversion)?;
            format!("{{\"code\":{},\"scope\":{scope}}}", quoted(code))
        }
        BsonValue::Timestamp { seconds, increment } => {
            format!("{{\"t\":{seconds},\"i\":{increment}}}")
        }
        BsonValue::MinKey => quoted("minKey"),
        BsonValue::MaxKey => quoted("maxKey"),
    })
}

/// Formats a date with exactly three fractional digits, as JavaScript's `toISOString()` does, so
/// that the strings sort chronologically. `None` if the year has more than four digits.
pub(super) fn format_date(millis: i64) -> Option<String> {
    jiff::Timestamp::from_millisecond(millis).ok().map(|time| format!("{time:.3}"))
}

/// A decimal number, or its text where a number would lose digits.
fn decimal_json(text: &str, conversion: &mut DocumentConversion<'_>) -> String {
    let mantissa = text.split('E').next().unwrap_or(text);
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    let is_number = !digits.is_empty() && is_kept(text);
    let fits = text.parse::<i64>().is_ok() || digits.trim_start_matches('0').len() <= DIGITS_MAX;
    if is_number && fits {
        return text.to_owned();
    }
    let change = "exceed 64-bit precision or are not finite, and are stored as strings";
    conversion.changed("decimal numbers", change, "");
    quoted(text)
}
