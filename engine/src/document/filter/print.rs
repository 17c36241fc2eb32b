//! Serializes a filter to JSON, with explicit operators in their original order.

use std::fmt;

use super::near::area_to_value;
use super::{ElemMatch, FieldTest, Filter, FilterCondition, ValueSet};
use crate::document::json::{JsonType, Value};

impl Filter {
    /// Converts the filter to JSON that round-trips through [`Filter::parse`].
    pub fn to_value(&self) -> Value {
        Value::Object(self.conditions.iter().map(FilterCondition::to_entry).collect())
    }
}

impl FilterCondition {
    fn to_entry(&self) -> (String, Value) {
        let list =
            |filters: &[Filter]| Value::Array(filters.iter().map(Filter::to_value).collect());
        let (key, value) = match self {
            FilterCondition::And(filters) => ("$and", list(filters)),
            FilterCondition::Or(filters) => ("$or", list(filters)),
            FilterCondition::Nor(filters) => ("$nor", list(filters)),
            FilterCondition::Not(filter) => ("$not", filter.to_value()),
            FilterCondition::Field { path, tests } => {
                return (path.to_string(), tests_to_value(tests));
            }
            FilterCondition::Text(condition) => ("$text", condition.test.to_value()),
            FilterCondition::Predicate(predicate) => ("$sql", Value::from(&*predicate.source)),
        };
        (key.to_owned(), value)
    }
}

impl FieldTest {
    fn to_entry(&self) -> (String, Value) {
        let set = |values: &ValueSet| Value::Array(values.as_slice().to_vec());
        let (key, value) = match self {
            FieldTest::Eq(value) => ("$eq", value.clone()),
            FieldTest::Ne(value) => ("$ne", value.clone()),
            FieldTest::Gt(value) => ("$gt", value.clone()),
            FieldTest::Gte(value) => ("$gte", value.clone()),
            FieldTest::OrNonFinite(bound) => return bound.to_entry(),
            FieldTest::Lt(value) => ("$lt", value.clone()),
            FieldTest::Lte(value) => ("$lte", value.clone()),
            FieldTest::In(values) => ("$in", set(values)),
            FieldTest::Nin(values) => ("$nin", set(values)),
            FieldTest::Exists(wanted) => ("$exists", Value::Bool(*wanted)),
            FieldTest::Type(kinds) => ("$type", kinds_to_value(kinds)),
            FieldTest::Not(tests) => ("$not", tests_to_value(tests)),
            FieldTest::All(values) => ("$all", set(values)),
            FieldTest::ElemMatch(ElemMatch::Value(tests)) => ("$elemMatch", tests_to_value(tests)),
            FieldTest::ElemMatch(ElemMatch::Object(filter)) => ("$elemMatch", filter.to_value()),
            FieldTest::Size(len) => ("$size", Value::from(*len)),
            FieldTest::Contains(part) => ("$contains", Value::from(part.as_str())),
            FieldTest::StartsWith(start) => ("$startsWith", Value::from(start.as_str())),
            FieldTest::Regex(pattern) => ("$regex", Value::from(pattern.as_str())),
            FieldTest::Text(test) => ("$text", test.to_value()),
            FieldTest::Typed(test) => ("$typed", test.bound.to_value()),
            // It appears only in plans.
            FieldTest::Hint(hint) => ("$hint", hint.to_value()),
            FieldTest::Near(test) => ("$near", test.to_value()),
            FieldTest::Within(area) => ("$within", area_to_value(area)),
        };
        (key.to_owned(), value)
    }
}

fn tests_to_value(tests: &[FieldTest]) -> Value {
    Value::Object(tests.iter().map(FieldTest::to_entry).collect())
}

fn kinds_to_value(kinds: &[JsonType]) -> Value {
    match kinds {
        [kind] => Value::from(kind.name()),
        kinds => Value::Array(kinds.iter().map(|kind| Value::from(kind.name())).collect()),
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_value().fmt(f)
    }
}
