//! Comparison of JSON values and lookup of dotted paths, for the reference model.

use std::cmp::Ordering;

use serde_json::Value;

/// The rank of a value's type in the sort order.
fn kind(value: &Value) -> u8 {
    match value {
        Value::Null => 0,
        Value::Bool(_) => 1,
        Value::Number(_) => 2,
        Value::String(_) => 3,
        Value::Array(_) => 4,
        Value::Object(_) => 5,
    }
}

/// Whether both values have the same JSON type.
pub(crate) fn same_kind(a: &Value, b: &Value) -> bool {
    kind(a) == kind(b)
}

/// A total order: by type, then by value. Generated numbers are small, so `f64` is exact.
pub(crate) fn compare(a: &Value, b: &Value) -> Ordering {
    match (a, b) {
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        (Value::Number(a), Value::Number(b)) => {
            a.as_f64().partial_cmp(&b.as_f64()).unwrap_or(Ordering::Equal)
        }
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Array(a), Value::Array(b)) => {
            let differs = a.iter().zip(b).map(|(a, b)| compare(a, b)).find(|order| order.is_ne());
            differs.unwrap_or(a.len().cmp(&b.len()))
        }
        (Value::Object(a), Value::Object(b)) => {
            let pair = |(name, value): (&String, &Value)| (name.clone(), value.clone());
            let sorted = |object: &serde_json::Map<String, Value>| {
                let mut pairs: Vec<_> = object.iter().map(pair).collect();
                pairs.sort_by(|a, b| a.0.cmp(&b.0));
                pairs
            };
            let (a, b) = (sorted(a), sorted(b));
            let each =
                a.iter().zip(&b).map(|(a, b)| a.0.cmp(&b.0).then_with(|| compare(&a.1, &b.1)));
            { each }.find(|order| order.is_ne()).unwrap_or(a.len().cmp(&b.len()))
        }
        _ => kind(a).cmp(&kind(b)),
    }
}

/// Whether two values are equal, with numbers compared by value (`1` equals `1.0`).
pub(crate) fn equal(a: &Value, b: &Value) -> bool {
    compare(a, b).is_eq()
}

/// The value at a dotted path. Arrays are not traversed, because generated ones hold no objects.
pub(crate) fn at<'v>(document: &'v Value, path: &str) -> Option<&'v Value> {
    path.split('.').try_fold(document, |value, name| value.as_object()?.get(name))
}

/// Values that a condition tests: the value at the path, and its elements if it is an array.
pub(crate) fn reached<'v>(document: &'v Value, path: &str) -> Vec<&'v Value> {
    let found = at(document, path);
    found.into_iter().chain(found.and_then(Value::as_array).into_iter().flatten()).collect()
}
