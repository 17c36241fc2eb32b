//! A naive evaluation of filters: collects all values at a path, and applies every test to each of
//! them.

use aerodb_engine::filter::{ElemMatch, FieldTest, Filter, FilterCondition};
use aerodb_engine::json::{FieldPath, PathSegment, Value};

/// Whether `document` satisfies the filter.
pub(crate) fn matches(filter: &Filter, document: &Value) -> bool {
    filter.conditions.iter().all(|condition| condition_holds(condition, document))
}

/// All that a path reaches.
pub(crate) fn reached<'v>(path: &FieldPath, document: &'v Value) -> Vec<&'v Value> {
    let mut found = Vec::new();
    reach(path.segments(), document, &mut found);
    found
}

fn reach<'v>(segments: &[PathSegment], value: &'v Value, found: &mut Vec<&'v Value>) {
    let [first, rest @ ..] = segments else {
        found.push(value);
        return;
    };
    match value {
        Value::Object(entries) => {
            for (name, value) in entries {
                if name == first.name() {
                    reach(rest, value, found);
                }
            }
        }
        Value::Array(items) => match position(first.name()) {
            Some(position) => {
                for (at, item) in items.iter().enumerate() {
                    if at.to_string() == position {
                        reach(rest, item, found);
                    }
                }
            }
            None => {
                for item in items {
                    if let Value::Object(_) = item {
                        reach(segments, item, found);
                    }
                }
            }
        },
        _ => {}
    }
}

/// A segment that names an element of an array, which has to be a number that some array may have.
fn position(name: &str) -> Option<&str> {
    name.parse::<usize>().ok().filter(|number| number.to_string() == name).map(|_| name)
}

fn condition_holds(condition: &FilterCondition, document: &Value) -> bool {
    match condition {
        FilterCondition::And(filters) => {
            filters.iter().filter(|filter| !matches(filter, document)).count() == 0
        }
        FilterCondition::Or(filters) => {
            filters.iter().filter(|filter| matches(filter, document)).count() > 0
        }
        FilterCondition::Nor(filters) => {
            filters.iter().filter(|filter| matches(filter, document)).count() == 0
        }
        FilterCondition::Not(filter) => !matches(filter, document),
        // Of no collection, it has no fields to search.
        FilterCondition::Text(_) | FilterCondition::Predicate(_) => false,
        FilterCondition::Field { path, tests } => {
            let reached = reached(path, document);
            let mut all = reached.clone();
            for value in &reached {
                if let Value::Array(items) = value {
                    all.extend(items);
                }
            }
            tests.iter().all(|test| test_holds(test, &all, reached.is_empty()))
        }
    }
}

fn test_holds(test: &FieldTest, values: &[&Value], missing: bool) -> bool {
    let any = |holds: &dyn Fn(&Value) -> bool| values.iter().any(|value| holds(value));
    let equals = |operand: &Value| {
        any(&|value| value.equals(operand)) || (missing && *operand == Value::Null)
    };
    let same = |value: &Value, operand: &Value| value.kind() == operand.kind();
    match test {
        FieldTest::Eq(operand) => equals(operand),
        FieldTest::Ne(operand) => !equals(operand),
        FieldTest::Gt(operand) => {
            any(&|value| same(value, operand) && value.compare(operand).is_gt())
        }
        FieldTest::Gte(operand) => {
            any(&|value| same(value, operand) && !value.compare(operand).is_lt())
        }
        FieldTest::Lt(operand) => {
            any(&|value| same(value, operand) && value.compare(operand).is_lt())
        }
        FieldTest::Lte(operand) => {
            any(&|value| same(value, operand) && !value.compare(operand).is_gt())
        }
        FieldTest::In(operands) => operands.as_slice().iter().any(equals),
        FieldTest::Nin(operands) => !operands.as_slice().iter().any(equals),
        FieldTest::Exists(wanted) => missing != *wanted,
        FieldTest::Type(kinds) => any(&|value| kinds.contains(&value.kind())),
        FieldTest::Not(tests) => !tests.iter().all(|test| test_holds(test, values, missing)),
        FieldTest::All(operands) => operands.as_slice().iter().all(equals),
        FieldTest::ElemMatch(wanted) => any(&|value| match value {
            Value::Array(items) => items.iter().any(|item| is_wanted(wanted, item)),
            _ => false,
        }),
        FieldTest::Size(len) => {
            any(&|value| matches!(value, Value::Array(items) if items.len() as u64 == *len))
        }
        FieldTest::Contains(part) => {
            any(&|value| matches!(value, Value::String(text) if text.contains(part.as_str())))
        }
        FieldTest::StartsWith(start) => {
            any(&|value| matches!(value, Value::String(text) if text.starts_with(start.as_str())))
        }
        FieldTest::Regex(pattern) => {
            any(&|value| matches!(value, Value::String(text) if pattern.is_match(text)))
        }
        // An operator that is new: say here what it means, in the plainest way there is.
        #[allow(unreachable_patterns, reason = "there is none today")]
        other => panic!("the naive evaluation does not know {other:?}"),
    }
}

fn is_wanted(wanted: &ElemMatch, item: &Value) -> bool {
    match wanted {
        ElemMatch::Value(tests) => tests.iter().all(|test| test_holds(test, &[item], false)),
        ElemMatch::Object(filter) => matches!(item, Value::Object(_)) && matches(filter, item),
    }
}
