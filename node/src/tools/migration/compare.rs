//! Compares a source document with its copy in the cluster, so that a repeated migration writes
//! only what has changed.

use aerodb_engine::json::{EXACT, parse};
use serde_json::{Map, Value};

/// The system fields of every document.
const SYSTEM_MEMBERS: [&str; 4] = ["id", "_revision", "_created_at", "_updated_at"];

/// Marks a generated column among the defaults. Dumps lack its values, so a document without one
/// has to be written again.
pub(super) const GENERATED: &str = "$generated";

/// Whether `stored` has the content of the source document `given`, ignoring system fields and
/// fields added by `defaults`.
pub(super) fn is_same_document(
    given: &Map<String, Value>,
    stored: &Map<String, Value>,
    defaults: &Map<String, Value>,
) -> bool {
    let own = |name: &&String| !SYSTEM_MEMBERS.contains(&name.as_str());
    let is_kept = |name: &String| match (given.get(name), stored.get(name)) {
        (Some(one), Some(other)) => is_same(one, other),
        (None, Some(_)) => defaults.contains_key(name),
        _ => false,
    };
    let is_computed =
        defaults.iter().all(|(name, it)| it != GENERATED || stored.contains_key(name));
    is_computed && given.keys().filter(own).all(is_kept) && stored.keys().filter(own).all(is_kept)
}

/// Whether the decimals of two documents are equal. [`is_same_document`] sees them rounded.
pub(super) fn has_same_digits(given: &str, stored: &str) -> bool {
    let [Ok(given), Ok(stored)] = [given, stored].map(|it| parse(it.as_bytes(), &EXACT)) else {
        return true;
    };
    given.as_object().unwrap_or_default().iter().all(|(name, one)| {
        stored.get(name).is_none_or(|other| {
            one.equals(other) || !(one.has_decimal(|_| true) || other.has_decimal(|_| true))
        })
    })
}

/// Deep equality that compares numbers by value, so that `1.0` equals `1`.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => {
            one == other || ((one.is_f64() || other.is_f64()) && one.as_f64() == other.as_f64())
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len()
                && one.iter().zip(other).all(|(one, other)| is_same(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .all(|(name, value)| other.get(name).is_some_and(|other| is_same(value, other)))
        }
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn documents_are_compared_without_what_the_cluster_adds() {
        let check = |given: Value, stored: Value, expected: bool| {
            let defaults = json!({ "at": "$now" });
            let [given, stored, defaults] =
                [given, stored, defaults].map(|value| value.as_object().cloned().unwrap());
            assert_eq!(is_same_document(&given, &stored, &defaults), expected, "{given:?}");
        };
        let stored = json!({ "id": "a", "_revision": 7, "n": 1, "at": "2026", "in": [{ "x": 2 }] });
        check(json!({ "id": "a", "n": 1.0, "in": [{ "x": 2 }] }), stored.clone(), true);
        check(
            json!({ "id": "a", "n": 1, "at": "2025", "in": [{ "x": 2 }] }),
            stored.clone(),
            false,
        );
        check(json!({ "id": "a", "in": [{ "x": 2 }] }), stored.clone(), false);
        check(json!({ "id": "a", "n": 1, "in": [{ "x": 3 }] }), stored.clone(), false);
        check(json!({ "id": "a", "n": 1, "in": [{ "x": 2 }], "more": null }), stored, false);
    }
}
