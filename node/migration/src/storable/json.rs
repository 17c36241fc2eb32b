//! JSON that another product has stored, as it is written there: no number is rounded on its way.

use std::collections::HashMap;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::{DEPTH_MAX, DocumentConversion};

/// A text as JSON.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// `json` as AeroDB takes it, within a document. `depth` is that of the value itself.
pub(crate) fn plain_json(
    json: &str,
    depth: usize,
    document: &mut DocumentConversion<'_>,
) -> serde_json::Result<String> {
    convert_json(json, depth, false, document)
}

/// Like [`plain_json`], for the value of a JSON column, which keeps all of its keys.
pub(crate) fn column_json(
    json: &str,
    depth: usize,
    document: &mut DocumentConversion<'_>,
) -> serde_json::Result<String> {
    convert_json(json, depth, true, document)
}

/// The text of an object. As in `jsonb`, the last of several equal keys counts.
fn join_members(members: &[(String, String)], document: &mut DocumentConversion<'_>) -> String {
    let last: HashMap<&str, usize> = members.iter().map(|it| it.0.as_str()).zip(0..).collect();
    let mut kept = Vec::with_capacity(last.len());
    for (position, (name, value)) in members.iter().enumerate() {
        if last[name.as_str()] == position {
            kept.push(format!("{}:{value}", quoted(name)));
        } else {
            let text = "appears twice in one object; the last value is kept";
            document.changed(&format!("field `{name}`"), text, "");
        }
    }
    format!("{{{}}}", kept.join(","))
}

fn convert_json(
    json: &str,
    depth: usize,
    keeps_names: bool,
    document: &mut DocumentConversion<'_>,
) -> serde_json::Result<String> {
    let json = json.trim();
    match json.as_bytes().first() {
        Some(b'[' | b'{') if depth > DEPTH_MAX => {
            serde_json::from_str::<&RawValue>(json)?;
            Ok(document.too_deep(json))
        }
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(json)?;
            let items: Vec<String> = items
                .into_iter()
                .map(|item| convert_json(item.get(), depth + 1, keeps_names, document))
                .collect::<serde_json::Result<_>>()?;
            Ok(format!("[{}]", items.join(",")))
        }
        Some(b'{') => {
            let members = members_of(json)?;
            let members: Vec<(String, String)> = members
                .into_iter()
                .map(|(name, value)| {
                    Ok((name, convert_json(value.get(), depth + 1, keeps_names, document)?))
                })
                .collect::<serde_json::Result<_>>()?;
            if keeps_names {
                return Ok(join_members(&members, document));
            }
            // A value never is a whole document.
            Ok(document.object(members, depth.max(2)))
        }
        _ => {
            let scalar: &RawValue = serde_json::from_str(json)?;
            let text = scalar.get();
            let is_number = text.starts_with(|one: char| one == '-' || one.is_ascii_digit());
            // A JSON column also stores integers beyond 64 bits.
            let fits_column = || keeps_names && text.parse::<f64>().is_ok_and(f64::is_normal);
            if is_number && !is_kept(text) && !fits_column() {
                let change = "exceed 64-bit precision and are stored as strings";
                document.changed("numbers", change, "");
                return Ok(quoted(text));
            }
            Ok(text.to_owned())
        }
    }
}

/// Whether a node takes a number of JSON: whole ones have 64 bits, others are floats.
pub(crate) fn is_kept(number: &str) -> bool {
    if !number.contains(['.', 'e', 'E']) {
        return number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok();
    }
    let mantissa = number.split(['e', 'E']).next().unwrap_or(number);
    let is_zero = !mantissa.contains(|one: char| ('1'..='9').contains(&one));
    number.parse().is_ok_and(|float: f64| float.is_finite() && (is_zero || float != 0.0))
}

/// The members of an object in their order, repeated names too.
///
/// # Errors
/// When it is no object.
pub(crate) fn members_of(json: &str) -> serde_json::Result<Vec<(String, &RawValue)>> {
    let RawMembers(members) = serde_json::from_str(json)?;
    Ok(members)
}

struct RawMembers<'a>(Vec<(String, &'a RawValue)>);

impl<'de: 'a, 'a> Deserialize<'de> for RawMembers<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct MembersVisitor;
        impl<'de> Visitor<'de> for MembersVisitor {
            type Value = Vec<(String, &'de RawValue)>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a JSON object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    members.push(member);
                }
                Ok(members)
            }
        }
        deserializer.deserialize_map(MembersVisitor).map(RawMembers)
    }
}

#[cfg(test)]
mod tests {
    use super::super::ConversionLog;
    use super::*;

    fn plain(json: &str) -> (String, usize) {
        let mut log = ConversionLog::default();
        let mut document = DocumentConversion { log: &mut log, place: &"here" };
        let json = plain_json(json, 2, &mut document);
        (json.unwrap_or_else(|error| error.to_string()), log.into_notes().len())
    }

    #[test]
    fn stored_json_becomes_acceptable() {
        for (json, expected, changes) in [
            (r#"{"a": 1.50, "b": [true, null]}"#, r#"{"a":1.50,"b":[true,null]}"#, 0),
            (r#"{"a.b": 1, "a_b": 2}"#, r#"{"a_b_":1,"a_b":2}"#, 1),
            (r#"{"a": 1, "a": 2}"#, r#"{"a":2}"#, 1),
            ("[12345678901234567890123, 1e999]", r#"["12345678901234567890123","1e999"]"#, 1),
            ("18446744073709551615", "18446744073709551615", 0),
            (r#""ä\n""#, r#""ä\n""#, 0),
        ] {
            assert_eq!(plain(json), (expected.to_owned(), changes), "{json}");
        }
        let deep = "[".repeat(200) + &"]".repeat(200);
        let (json, changes) = plain(&deep);
        assert_eq!((json.matches('"').count(), changes), (2, 1));
        assert!(plain("{").0.contains("EOF"));
    }
}
