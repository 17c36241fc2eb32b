//! The reference filter evaluator. It supports only the operators that the generator produces.

use serde_json::Value;

use crate::value::{at, compare, equal, reached, same_kind};

/// Whether the document satisfies the filter.
///
/// # Panics
/// If the filter is malformed or uses an unsupported operator.
pub fn matches(filter: &Value, document: &Value) -> bool {
    let conditions = filter.as_object().expect("a filter is an object");
    conditions.iter().all(|(name, expected)| {
        let subfilters = || expected.as_array().expect("an array of filters");
        match name.as_str() {
            "$and" => subfilters().iter().all(|one| matches(one, document)),
            "$or" => subfilters().iter().any(|one| matches(one, document)),
            "$not" => !matches(expected, document),
            path => matches_condition(document, path, expected),
        }
    })
}

/// Evaluates the condition on one path: an object of operators, or a value to compare with.
fn matches_condition(document: &Value, path: &str, expected: &Value) -> bool {
    match expected.as_object().filter(|tests| tests.keys().any(|name| name.starts_with('$'))) {
        None => matches_value(document, path, expected),
        Some(tests) => tests
            .iter()
            .all(|(operator, operand)| matches_operator(document, path, operator, operand)),
    }
}

/// Equality, which also matches array elements. `null` matches a missing field.
fn matches_value(document: &Value, path: &str, expected: &Value) -> bool {
    reached(document, path).iter().any(|value| equal(value, expected))
        || (expected.is_null() && at(document, path).is_none())
}

/// Evaluates one operator. Range operators match only values of the operand's type.
fn matches_operator(document: &Value, path: &str, operator: &str, operand: &Value) -> bool {
    let any = |holds: fn(std::cmp::Ordering) -> bool| {
        let values = reached(document, path);
        { values }.iter().any(|value| same_kind(value, operand) && holds(compare(value, operand)))
    };
    match operator {
        "$eq" => matches_value(document, path, operand),
        "$ne" => !matches_value(document, path, operand),
        "$gt" => any(std::cmp::Ordering::is_gt),
        "$gte" => any(std::cmp::Ordering::is_ge),
        "$lt" => any(std::cmp::Ordering::is_lt),
        "$lte" => any(std::cmp::Ordering::is_le),
        "$in" => operand
            .as_array()
            .expect("an array of values")
            .iter()
            .any(|one| matches_value(document, path, one)),
        "$exists" => at(document, path).is_some() == operand.as_bool().expect("true or false"),
        other => panic!("the model does not support {other}"),
    }
}
