//! Adapts range conditions (`$gt`, `$lt` and so on) to the column types of a SQL table: text
//! compares linguistically, enums in the order of their labels, and the strings that store the
//! infinities and `NaN` as numbers.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use aerodb_proto::SqlColumn;

use super::{FieldTest, Filter, FilterCondition, ValueSet};
use crate::document::json::{FieldPath, JsonType, Value};
use crate::document::order::{StringOrder, is_number_column};
use crate::document::sql_values::{STORED_INFINITY, STORED_NAN, STORED_NEGATIVE_INFINITY};

impl Filter {
    /// This filter for a SQL table with these columns, whose types decide how strings compare.
    #[must_use]
    pub fn with_column_types(mut self, columns: &[SqlColumn]) -> Self {
        if !columns.is_empty() {
            edit_fields(&mut self, &|path, tests| {
                apply_order(columns, path, tests);
                admit_non_finite(columns, path, tests);
            });
        }
        self
    }

    /// Like [`Self::with_column_types`], but only for the order of the infinities and `NaN`.
    pub(crate) fn with_number_order(mut self, columns: &[SqlColumn]) -> Self {
        edit_fields(&mut self, &|path, tests| admit_non_finite(columns, path, tests));
        self
    }
}

impl FieldTest {
    /// Whether this test passes `text` as a stored `-Infinity`, `Infinity` or `NaN`.
    pub(crate) fn admits_non_finite(&self, text: &str) -> bool {
        let FieldTest::OrNonFinite(bound) = self else { return false };
        if matches!(**bound, FieldTest::Lt(_) | FieldTest::Lte(_)) {
            text == STORED_NEGATIVE_INFINITY
        } else {
            text == STORED_INFINITY || text == STORED_NAN
        }
    }
}

fn edit_fields(filter: &mut Filter, edit: &impl Fn(&mut FieldPath, &mut [FieldTest])) {
    for condition in &mut filter.conditions {
        if let FilterCondition::And(filters)
        | FilterCondition::Or(filters)
        | FilterCondition::Nor(filters) = condition
        {
            filters.iter_mut().for_each(|filter| edit_fields(filter, edit));
        } else if let FilterCondition::Not(filter) = condition {
            edit_fields(filter, edit);
        } else if let FilterCondition::Field { path, tests } = condition {
            edit(path, tests);
        }
    }
}

fn apply_order(columns: &[SqlColumn], path: &mut FieldPath, tests: &mut [FieldTest]) {
    if !tests.iter().any(has_range) {
        return;
    }
    match StringOrder::find(columns, path) {
        Some(StringOrder::Labels(positions)) => {
            tests.iter_mut().for_each(|test| list_labels(test, &positions));
        }
        Some(order) => path.set_string_order(order),
        None => {}
    }
}

fn admit_non_finite(columns: &[SqlColumn], path: &FieldPath, tests: &mut [FieldTest]) {
    for test in tests {
        if let FieldTest::Not(negated) = test {
            admit_non_finite(columns, path, negated);
        } else if let FieldTest::Gt(bound)
        | FieldTest::Gte(bound)
        | FieldTest::Lt(bound)
        | FieldTest::Lte(bound) = &*test
            && bound.kind() == JsonType::Number
            && is_number_column(columns, path)
        {
            *test = FieldTest::OrNonFinite(Box::new(test.clone()));
        }
    }
}

/// The bound of a string range, and a test of how a matching value compares with that bound.
type StringRange<'t> = (&'t str, fn(Ordering) -> bool);

fn read_range(test: &FieldTest) -> Option<StringRange<'_>> {
    match test {
        FieldTest::Gt(bound) => Some((bound.as_str()?, Ordering::is_gt)),
        FieldTest::Gte(bound) => Some((bound.as_str()?, Ordering::is_ge)),
        FieldTest::Lt(bound) => Some((bound.as_str()?, Ordering::is_lt)),
        FieldTest::Lte(bound) => Some((bound.as_str()?, Ordering::is_le)),
        _ => None,
    }
}

fn has_range(test: &FieldTest) -> bool {
    match test {
        FieldTest::Not(tests) => tests.iter().any(has_range),
        _ => read_range(test).is_some(),
    }
}

/// Rewrites a range on an enum column as an `$in` of the labels in that range, which an index can
/// serve. If the bound is not a label, the list is empty.
fn list_labels(test: &mut FieldTest, positions: &BTreeMap<String, usize>) {
    if let FieldTest::Not(tests) = test {
        tests.iter_mut().for_each(|test| list_labels(test, positions));
    } else if let Some((bound, accepts)) = read_range(test) {
        let bound = positions.get(bound);
        let inside =
            positions.iter().filter(|(_, at)| bound.is_some_and(|it| accepts((*at).cmp(it))));
        let labels = inside.map(|(label, _)| Value::from(label.as_str())).collect();
        *test = FieldTest::In(ValueSet::new(labels));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;
    use crate::document::order::SortOrder;

    fn list_columns() -> [SqlColumn; 3] {
        let enum_labels = ["small", "medium", "large"].map(str::to_owned).into();
        [
            SqlColumn { name: "size".into(), enum_labels, ..Default::default() },
            SqlColumn { name: "name".into(), sql_type: "text".into(), ..Default::default() },
            SqlColumn { name: "loss".into(), sql_type: "real".into(), ..Default::default() },
        ]
    }

    #[test]
    fn ranges_follow_the_types_of_columns() {
        let document = value(r#"{"size":"medium","name":"Émile","other":"Émile"}"#);
        for (text, expected) in [
            (r#"{"size":{"$gt":"small","$lt":"large"}}"#, true),
            (r#"{"size":{"$not":{"$gte":"large"}}}"#, true),
            (r#"{"size":{"$gt":"huge"}}"#, false),
            (r#"{"$or":[{"name":{"$gt":"d","$lt":"f"}}]}"#, true),
            (r#"{"other":{"$lt":"f"}}"#, false),
        ] {
            let filter = Filter::parse(&value(text)).unwrap().with_column_types(&list_columns());
            assert_eq!(filter.matches(&document), expected, "{text}");
            assert_eq!(filter.clone().with_column_types(&list_columns()), filter, "{text}");
        }
    }

    #[test]
    fn non_finite_numbers_pass_the_bounds_on_their_side() {
        for (stored, is_below) in [("-Infinity", true), ("Infinity", false), ("NaN", false)] {
            let document = value(&format!(r#"{{"loss":"{stored}"}}"#));
            for (operator, expected) in
                [("$lt", is_below), ("$lte", is_below), ("$gt", !is_below), ("$gte", !is_below)]
            {
                let text = format!(r#"{{"loss":{{"{operator}":0}}}}"#);
                let filter =
                    Filter::parse(&value(&text)).unwrap().with_column_types(&list_columns());
                assert_eq!(filter.matches(&document), expected, "{stored}: {text}");
            }
        }
    }

    #[test]
    fn number_columns_sort_as_in_sql() {
        let order = SortOrder::parse("loss").unwrap().with_column_types(&list_columns());
        let values = ["null", r#""-Infinity""#, "-1e308", "7", r#""Infinity""#, r#""NaN""#];
        let rows = values.map(|text| (vec![value(text)], "id"));
        for (i, first) in rows.iter().enumerate() {
            for (j, second) in rows.iter().enumerate() {
                assert_eq!(order.compare(first, second), i.cmp(&j), "{first:?}, {second:?}");
            }
        }
    }

    #[test]
    fn sort_keys_follow_the_types_of_columns() {
        for (field, first, second) in [("size", "small", "large"), ("name", "apple", "Bean")] {
            let order = SortOrder::parse(field).unwrap().with_column_types(&list_columns());
            let place = |text: &str| (vec![Value::from(text)], "id");
            assert!(order.compare(&place(first), &place(second)).is_lt(), "{field}");
        }
    }
}
