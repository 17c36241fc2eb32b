//! Adapts range conditions (`$gt`, `$lt` and so on) to the column types of a SQL table: text
//! compares linguistically, enums in the order of their labels, and `NaN` above every number.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use aerodb_proto::SqlColumn;

use super::{FieldTest, Filter, FilterCondition, ValueSet};
use crate::document::json::{FieldPath, JsonType, Value};
use crate::document::order::StringOrder;

impl Filter {
    /// This filter for a SQL table with these columns, whose types decide how strings compare.
    #[must_use]
    pub fn with_column_types(mut self, columns: &[SqlColumn]) -> Self {
        if !columns.is_empty() {
            edit_fields(&mut self, &|path, tests| {
                apply_order(columns, path, tests);
                admit_nan(columns, path, tests);
            });
        }
        self
    }

    /// Like [`Self::with_column_types`], but only for the order of `NaN`.
    pub(crate) fn with_nan_order(mut self, columns: &[SqlColumn]) -> Self {
        edit_fields(&mut self, &|path, tests| admit_nan(columns, path, tests));
        self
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

fn can_hold_nan(columns: &[SqlColumn], path: &FieldPath) -> bool {
    let [only] = path.segments() else { return false };
    only.name() != "id"
        && columns.iter().any(|column| {
            let field = if column.field.is_empty() { &column.name } else { &column.field };
            field == only.name()
                && matches!(
                    column.sql_type.split('(').next(),
                    Some("numeric" | "real" | "double precision")
                )
                && !column.sql_type.ends_with("[]")
        })
}

fn admit_nan(columns: &[SqlColumn], path: &FieldPath, tests: &mut [FieldTest]) {
    for test in tests {
        if let FieldTest::Not(negated) = test {
            admit_nan(columns, path, negated);
        } else if let FieldTest::Gt(bound) | FieldTest::Gte(bound) = &*test
            && bound.kind() == JsonType::Number
            && can_hold_nan(columns, path)
        {
            *test = FieldTest::OrNan(Box::new(test.clone()));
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

    fn list_columns() -> [SqlColumn; 2] {
        let enum_labels = ["small", "medium", "large"].map(str::to_owned).into();
        [
            SqlColumn { name: "size".into(), enum_labels, ..Default::default() },
            SqlColumn { name: "name".into(), sql_type: "text".into(), ..Default::default() },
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
    fn sort_keys_follow_the_types_of_columns() {
        for (field, first, second) in [("size", "small", "large"), ("name", "apple", "Bean")] {
            let order = SortOrder::parse(field).unwrap().with_column_types(&list_columns());
            let place = |text: &str| (vec![Value::from(text)], "id");
            assert!(order.compare(&place(first), &place(second)).is_lt(), "{field}");
        }
    }
}
