//! A fallback for large `$from` lookups in policies.
//!
//! A lookup is normally expanded into a list of values before any document is tested. If that list
//! would be too large, the condition's JSON is wrapped in a `$sql` predicate instead, which looks
//! up only the values of the document being tested.

use crate::document::json::Value;

fn build_object(key: &str, value: Value) -> Value {
    Value::Object(vec![(key.to_owned(), value)])
}

/// Rewrites the policy filter `template` so that each `$in` or `$nin` with a lookup is a predicate.
pub(super) fn defer_lookups(template: &Value) -> Value {
    let Some(members) = template.as_object() else { return template.clone() };
    let has_lookup = |tests: &Value| {
        ["$in", "$nin"].iter().filter_map(|it| tests.get(it)).any(|it| it.get("$from").is_some())
    };
    let conditions = members.iter().map(|(key, operand)| match (key.as_str(), operand) {
        ("$and" | "$or", Value::Array(all)) => {
            build_object(key, Value::Array(all.iter().map(defer_lookups).collect()))
        }
        _ if !key.starts_with('$') && has_lookup(operand) => {
            let source = build_object(key, operand.clone()).to_bytes();
            build_object("$sql", Value::String(String::from_utf8_lossy(&source).into_owned()))
        }
        _ => build_object(key, operand.clone()),
    });
    let mut conditions: Vec<Value> = conditions.collect();
    match conditions.len() {
        0 => template.clone(),
        1 => conditions.remove(0),
        _ => build_object("$and", Value::Array(conditions)),
    }
}
