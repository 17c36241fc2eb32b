//! Conditions on fields that are compared as timestamps.
//!
//! A filter is parsed without knowing its collection. Once that is known, the paths to `date-time`
//! fields are marked and their operands are normalized, once for all documents.

use aerodb_proto::Collection;

use super::{ElemMatch, FieldTest, Filter, FilterCondition, ValueSet};
use crate::document::date_time::{InCollection, comparable, is_among};
use crate::document::json::Value;
use crate::document::order::list_sql_columns;

impl InCollection for Filter {
    fn in_collection(self, collection: &Collection) -> Self {
        let fields = collection.date_time_fields();
        let filter = self.bind_searches(collection).comparing_date_times(fields);
        filter.with_column_types(list_sql_columns(collection))
    }

    fn comparing_date_times(mut self, fields: &[String]) -> Self {
        if !fields.is_empty() {
            mark_date_time_fields(&mut self, fields, "");
        }
        self
    }
}

/// `parent` is the path of the objects that the filter applies to; empty for whole documents.
fn mark_date_time_fields(filter: &mut Filter, fields: &[String], parent: &str) {
    for condition in &mut filter.conditions {
        match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => {
                filters.iter_mut().for_each(|filter| mark_date_time_fields(filter, fields, parent));
            }
            FilterCondition::Not(filter) => mark_date_time_fields(filter, fields, parent),
            FilterCondition::Field { path, tests } => {
                if is_among(fields, parent, path) {
                    *path = path.clone().into_date_time();
                    tests.iter_mut().for_each(normalize_operands);
                } else {
                    let dot = if parent.is_empty() { "" } else { "." };
                    let within = format!("{parent}{dot}{path}");
                    tests.iter_mut().for_each(|test| mark_elements(test, fields, &within));
                }
            }
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => {}
        }
    }
}

/// Marks the paths inside the array elements that a test applies to.
fn mark_elements(test: &mut FieldTest, fields: &[String], parent: &str) {
    match test {
        FieldTest::ElemMatch(ElemMatch::Object(filter)) => {
            mark_date_time_fields(filter, fields, parent)
        }
        FieldTest::Not(tests) => {
            tests.iter_mut().for_each(|test| mark_elements(test, fields, parent));
        }
        _ => {}
    }
}

/// Normalizes the operands of a test for comparison.
fn normalize_operands(test: &mut FieldTest) {
    let normalize = |value: &Value| comparable(value).into_owned();
    match test {
        FieldTest::Eq(value)
        | FieldTest::Ne(value)
        | FieldTest::Gt(value)
        | FieldTest::Gte(value)
        | FieldTest::Lt(value)
        | FieldTest::Lte(value) => *value = normalize(value),
        FieldTest::In(values) | FieldTest::Nin(values) | FieldTest::All(values) => {
            *values = ValueSet::new(values.as_slice().iter().map(normalize).collect());
        }
        FieldTest::Not(tests) | FieldTest::ElemMatch(ElemMatch::Value(tests)) => {
            tests.iter_mut().for_each(normalize_operands);
        }
        // These tests use the original string, or do not compare strings.
        FieldTest::Exists(_)
        | FieldTest::Type(_)
        | FieldTest::ElemMatch(ElemMatch::Object(_))
        | FieldTest::Size(_)
        | FieldTest::OrNonFinite(_)
        | FieldTest::Contains(_)
        | FieldTest::StartsWith(_)
        | FieldTest::Regex(_)
        | FieldTest::Text(_)
        | FieldTest::Typed(_)
        | FieldTest::Hint(_)
        | FieldTest::Near(_)
        | FieldTest::Within(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    /// Whether `filter` matches `document`, of a collection with some `date-time` fields.
    fn matches(filter: &str, document: &str) -> bool {
        let fields = ["at", "days", "visits.at"].map(str::to_owned);
        let filter = Filter::parse(&value(filter)).unwrap().comparing_date_times(&fields);
        assert_eq!(filter.clone().comparing_date_times(&fields), filter, "marked once or twice");
        filter.matches(&value(document))
    }

    #[test]
    fn filters_compare_date_times_as_moments() {
        let document = r#"{"at":"2026-03-01T13:00:00+02:00","text":"2026-03-01T13:00:00+02:00",
            "days":["2026-03-02T00:00:00Z","soon"],"visits":[{"at":"2026-03-03 01:00+01","n":1}]}"#;
        for (filter, expected) in [
            (r#"{"at":"2026-03-01T11:00:00Z"}"#, true),
            (r#"{"at":{"$ne":"2026-03-01T11:00:00.000+00:00"}}"#, false),
            (r#"{"at":{"$lt":"2026-03-01T11:00:00.001Z"}}"#, true),
            (r#"{"at":{"$lte":"2026-03-01T12:00:00Z"}}"#, true),
            (r#"{"at":{"$gt":"2026-03-01T11:00:00Z"}}"#, false),
            (r#"{"at":{"$in":["soon","2026-03-01T12:00:00+01:00"]}}"#, true),
            (r#"{"at":{"$not":{"$gte":"2026-03-01T11:00:00Z"}}}"#, false),
            (r#"{"$or":[{"at":"2026-03-01T11:00Z"},{"at":1}]}"#, true),
            (r#"{"$not":{"at":"2026-03-01T11:00Z"}}"#, false),
            // String operators see the original string.
            (r#"{"at":{"$startsWith":"2026-03-01T13"}}"#, true),
            (r#"{"at":{"$contains":"+02:00"}}"#, true),
            (r#"{"at":{"$regex":"^2026-03-01T11"}}"#, false),
            (r#"{"text":"2026-03-01T11:00:00Z"}"#, false),
            (r#"{"text":{"$lte":"2026-03-01T12:00:00Z"}}"#, false),
            // Elements of arrays.
            (r#"{"days":"2026-03-02T01:00:00+01:00"}"#, true),
            (r#"{"days":["2026-03-02T01:00:00+01:00","soon"]}"#, true),
            (r#"{"days":{"$all":["soon","2026-03-02"]}}"#, true),
            (r#"{"days":{"$elemMatch":{"$gte":"2026-03-02","$lt":"2026-03-02T00:00:01Z"}}}"#, true),
            (r#"{"visits.at":"2026-03-03T00:00:00Z"}"#, true),
            (r#"{"visits":{"$elemMatch":{"n":1,"at":{"$lte":"2026-03-03T00:00:00Z"}}}}"#, true),
            (r#"{"visits":{"$elemMatch":{"at":{"$lt":"2026-03-03T00:00:00Z"}}}}"#, false),
        ] {
            assert_eq!(matches(filter, document), expected, "{filter}");
        }
    }
}
