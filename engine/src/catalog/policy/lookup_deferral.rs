//! Turns `$from` lookups that are too large to list into predicates, which look up only the values
//! of one document.

use crate::document::json::Value;

fn build_object(key: &str, value: Value) -> Value {
    Value::Object(vec![(key.to_owned(), value)])
}

/// `template` with each test of a field against a lookup replaced by a predicate.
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
