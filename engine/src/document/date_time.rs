//! Fields with the format `date-time` in the schema are compared as timestamps, so that
//! `T11:00:00+00:00` equals `T13:00:00+02:00`.
//!
//! Documents keep their original strings. Filters, orders and indexes still compare strings, but in
//! a normalized form that sorts chronologically. A [`FieldPath`] records whether it leads to such a
//! field, and the collection lists them (`catalog/index_replacements.rs`).

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};

use aerodb_proto::Collection;
use serde_json::Value as Json;

use crate::base::time::{ParsedTime, RFC3339_BYTES};
use crate::document::input::SYSTEM_FIELDS;
use crate::document::json::{FieldPath, Value};

/// The maximum number of `date-time` fields in a schema. Further ones are compared as plain
/// strings.
pub(crate) const DATE_TIME_FIELDS_MAX: usize = 256;
/// The maximum number of subschemas that are searched for them, because definitions can be cyclic.
const SCHEMA_PARTS_MAX: usize = 10_000;

/// The normalized form in which a value of such a field is compared. Anything that is not a
/// timestamp is unchanged.
///
/// Index entries depend on this (`proto::Index::date_time_fields`), so it must never change.
pub(crate) fn comparable(value: &Value) -> Cow<'_, Value> {
    match value {
        Value::String(text) => normalize_timestamp(text).map_or(Cow::Borrowed(value), Cow::Owned),
        Value::Array(items) if items.iter().any(|item| normalize_item(item).is_some()) => {
            let items = items.iter().map(|item| normalize_item(item).unwrap_or(item.clone()));
            Cow::Owned(Value::Array(items.collect()))
        }
        _ => Cow::Borrowed(value),
    }
}

fn normalize_item(item: &Value) -> Option<Value> {
    item.as_str().and_then(normalize_timestamp)
}

/// The normalized form of a timestamp, or `None` if `text` is not a timestamp or is already
/// normalized.
fn normalize_timestamp(text: &str) -> Option<Value> {
    if has_normalized_form(text) {
        None
    } else {
        Some(Value::String(ParsedTime::parse(text)?.sortable()))
    }
}

/// Whether `text` looks like `2026-01-02T03:04:05.678Z`, which most clients write. It is then
/// either normalized already or not a timestamp.
fn has_normalized_form(text: &str) -> bool {
    const FORM: &[u8; RFC3339_BYTES] = b"0000-00-00T00:00:00.000Z";
    let fits = |(found, wanted): (u8, &u8)| {
        if *wanted == b'0' { found.is_ascii_digit() } else { found == *wanted }
    };
    // A leap second is normalized to the first second of the next minute.
    text.len() == FORM.len() && text.bytes().zip(FORM).all(fits) && &text[17..19] != "60"
}

/// The paths of the fields with the format `date-time` in a JSON Schema, sorted. Elements of an
/// array have its path.
pub(crate) fn fields_of_schema(schema: &[u8]) -> Vec<String> {
    // This runs for every change of a collection, and most schemas need no parsing.
    if memchr::memmem::find(schema, b"date-time").is_none() {
        return Vec::new();
    }
    let Ok(root) = serde_json::from_slice::<Json>(schema) else { return Vec::new() };
    let mut found = BTreeSet::new();
    // Search breadth first, so that the outer fields of cyclic definitions are found within the
    // limit.
    let mut parts = VecDeque::from([(&root, String::new())]);
    for _ in 0..SCHEMA_PARTS_MAX {
        let Some((part, path)) = parts.pop_front() else { break };
        let Json::Object(part) = part else { continue };
        if part.get("format").and_then(Json::as_str) == Some("date-time") && !path.is_empty() {
            found.insert(path.clone());
            if found.len() == DATE_TIME_FIELDS_MAX {
                break;
            }
        }
        let members = part.get("properties").and_then(Json::as_object).into_iter().flatten();
        parts.extend(members.filter_map(|(name, part)| Some((part, join_path(&path, name)?))));
        // These keywords hold subschemas for the same path.
        let same = ["items", "then", "else"].into_iter().filter_map(|keyword| part.get(keyword));
        let lists = ["prefixItems", "allOf", "anyOf", "oneOf"].into_iter();
        let lists = lists.filter_map(|keyword| part.get(keyword)?.as_array()).flatten();
        let referred = part.get("$ref").and_then(Json::as_str).and_then(|reference| {
            root.pointer(reference.strip_prefix('#').filter(|rest| !rest.is_empty())?)
        });
        parts.extend(same.chain(lists).chain(referred).map(|part| (part, path.clone())));
    }
    found.into_iter().collect()
}

/// The path of a member of the objects at `parent`, or `None` if it has no valid path or is a
/// system field.
fn join_path(parent: &str, name: &str) -> Option<String> {
    if parent.is_empty() {
        let is_user_field = name != "id" && !SYSTEM_FIELDS.contains(&name);
        return (is_user_field && !name.contains('.') && FieldPath::parse(name).is_ok())
            .then(|| name.to_owned());
    }
    let path = format!("{parent}.{name}");
    (!name.contains('.') && FieldPath::parse(&path).is_ok()).then_some(path)
}

/// Whether `fields` contains `path`. If `parent` is not empty, `path` is relative to it.
pub(crate) fn is_among(fields: &[String], parent: &str, path: &FieldPath) -> bool {
    let path = path.to_string();
    fields.iter().any(|field| match field.strip_prefix(parent) {
        Some(rest) if parent.is_empty() => rest == path,
        Some(rest) => rest.strip_prefix('.') == Some(&path),
        None => false,
    })
}

/// Something, such as a filter or an order, whose comparisons depend on a collection's fields.
pub trait InCollection: Sized {
    /// Adapts this to `collection`: `date-time` fields are compared as timestamps, and searches use
    /// the analysis of its text indexes.
    #[must_use]
    fn in_collection(self, collection: &Collection) -> Self {
        self.comparing_date_times(collection.date_time_fields())
    }

    /// Marks the fields with these paths to be compared as timestamps.
    #[must_use]
    fn comparing_date_times(self, fields: &[String]) -> Self;
}

impl<T: InCollection> InCollection for Option<T> {
    fn in_collection(self, collection: &Collection) -> Self {
        self.map(|this| this.in_collection(collection))
    }

    fn comparing_date_times(self, fields: &[String]) -> Self {
        self.map(|this| this.comparing_date_times(fields))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    fn compared(text: &str) -> String {
        match comparable(&Value::from(text)).into_owned() {
            Value::String(text) => text,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn date_times_are_compared_in_one_form() {
        for (text, form) in [
            ("2026-03-01T13:00:00+02:00", "2026-03-01T11:00:00.000Z"),
            ("2026-03-01T11:00:00+00:00", "2026-03-01T11:00:00.000Z"),
            ("2026-03-01T11:00:00.000Z", "2026-03-01T11:00:00.000Z"),
            ("2026-03-01t11:00:00z", "2026-03-01T11:00:00.000Z"),
            ("2026-03-01 11:00:00.123456+00", "2026-03-01T11:00:00.123Z456"),
            ("2026-03-01T11:00:00.1230001Z", "2026-03-01T11:00:00.123Z0001"),
            ("2016-12-31T23:59:60.000Z", "2017-01-01T00:00:00.000Z"),
            ("2026-13-01T11:00:00.000Z", "2026-13-01T11:00:00.000Z"),
            ("soon", "soon"),
            ("", ""),
        ] {
            assert_eq!(compared(text), form);
            assert_eq!(compared(form), form, "a form is that of itself");
        }
        let ascending = [
            "2026-03-01T10:59:59.9999999Z",
            "2026-03-01T12:00:00+01:00",
            "2026-03-01T11:00:00.000001Z",
            "2026-03-01T11:00:00.0000011Z",
            "2026-03-01T11:00:00.001Z",
            "2026-03-01T11:00:00.0010001Z",
            "2026-03-01T11:00:01Z",
        ];
        assert!(ascending.windows(2).all(|pair| compared(pair[0]) < compared(pair[1])));
        let list = value(r#"["2026-03-01T11:00:00Z",1,"x"]"#);
        assert_eq!(*comparable(&list), value(r#"["2026-03-01T11:00:00.000Z",1,"x"]"#));
    }

    #[test]
    fn date_time_fields_are_found_in_schemas() {
        let found = |schema: &str| fields_of_schema(schema.as_bytes()).join(" ");
        let at = r#"{"type":["string","null"],"format":"date-time"}"#;
        for (schema, fields) in [
            (format!(r#"{{"properties":{{"at":{at},"day":{{"format":"date"}}}}}}"#), "at"),
            (format!(r#"{{"properties":{{"at":{{"anyOf":[{at},{{"type":"null"}}]}}}}}}"#), "at"),
            (format!(r#"{{"properties":{{"a":{{"properties":{{"b":{at}}}}}}}}}"#), "a.b"),
            (
                format!(
                    r#"{{"properties":{{"visits":{{"items":{{"properties":{{"at":{at}}}}}}},"days":{{"items":{at}}}}}}}"#
                ),
                "days visits.at",
            ),
            (
                format!(
                    r##"{{"properties":{{"at":{{"$ref":"#/$defs/t"}}}},"$defs":{{"t":{at}}}}}"##
                ),
                "at",
            ),
            (format!(r#"{{"properties":{{"id":{at},"_created_at":{at},"a.b":{at}}}}}"#), ""),
            ("7".to_owned(), ""),
        ] {
            assert_eq!(found(&schema), fields, "{schema}");
        }
        // Each level branches into two more, endlessly.
        let circle = r##"{"properties":{"a":{"$ref":"#/$defs/n"}},"$defs":{"n":{"properties":{"l":{"$ref":"#/$defs/n"},"r":{"$ref":"#/$defs/n"},"at":{"format":"date-time"}}}}}"##;
        assert_eq!(fields_of_schema(circle.as_bytes()).len(), DATE_TIME_FIELDS_MAX);
    }

    #[test]
    fn date_time_fields_are_found_within_elements() {
        let fields = ["at".to_owned(), "visits.at".to_owned()];
        let is_among =
            |parent: &str, path: &str| is_among(&fields, parent, &FieldPath::parse(path).unwrap());
        assert!(is_among("", "at") && is_among("", "visits.at") && is_among("visits", "at"));
        assert!(
            !is_among("", "visits") && !is_among("visits", "visits.at") && !is_among("v", "at")
        );
    }
}
