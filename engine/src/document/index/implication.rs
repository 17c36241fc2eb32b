//! Decides whether a query's filter logically implies another condition, such as that of a partial
//! index or a policy. For example, `age > 30` implies `age >= 18`. The check is conservative: it
//! can miss an implication, but never reports a false one.
//!
//! Below, `known` is a condition of the filter (a premise), and `needed` is the one to prove.

use std::cmp::Ordering;

use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::json::{FieldPath, JsonType, Value};

/// The longest list whose values are examined one by one.
const LISTED_VALUES_MAX: usize = 64;

/// Conditions that are known to hold.
#[derive(Clone, Copy)]
pub(crate) struct FilterPremises<'a> {
    pub(crate) conditions: &'a [FilterCondition],
    /// Whether a field never holds an array. Otherwise it can equal several values at once.
    pub(crate) is_scalar: &'a dyn Fn(&FieldPath) -> bool,
}

impl<'a> FilterPremises<'a> {
    /// The conditions of `filter`, for documents of any shape.
    pub(crate) fn of(filter: &'a Filter) -> Self {
        Self { conditions: &filter.conditions, is_scalar: &|_| false }
    }

    pub(crate) fn imply_filter(self, needed: &Filter) -> bool {
        needed.conditions.iter().all(|condition| self.imply(condition))
    }

    pub(crate) fn imply(self, needed: &FilterCondition) -> bool {
        match needed {
            FilterCondition::And(filters) => filters.iter().all(|it| self.imply_filter(it)),
            FilterCondition::Or(filters) if filters.iter().any(|it| self.imply_filter(it)) => true,
            FilterCondition::Field { path, tests } => {
                tests.iter().all(|test| self.imply_test(path, test))
            }
            // A SQL predicate is never implied, because an equal one may read a different snapshot.
            FilterCondition::Predicate(_) => false,
            _ => has_condition(self.conditions, &|known| known == needed),
        }
    }

    /// Whether the premises imply the test `needed` on `path`. They do if they contain the same or
    /// a narrower test. If `needed` is a `$ne` or `$nin`, it is enough that they rule out each of
    /// its values.
    fn imply_test(self, path: &FieldPath, needed: &FieldTest) -> bool {
        let has_test = |accepts: &dyn Fn(&FieldTest) -> bool| {
            has_condition(self.conditions, &|known| match known {
                FilterCondition::Field { path: known_path, tests } => {
                    known_path == path && tests.iter().any(accepts)
                }
                _ => false,
            })
        };
        let is_excluded = |value: &Value| {
            has_test(&|known| match list_rejected(known) {
                Some(rejected) => rejected.iter().any(|it| it.equals(value)),
                None => test_value(path, known, value) == Some(false) && (self.is_scalar)(path),
            })
        };
        has_test(&|known| known == needed || is_narrower(path, known, needed))
            || list_rejected(needed).is_some_and(|values| values.iter().all(is_excluded))
    }
}

fn has_condition(all: &[FilterCondition], accepts: &dyn Fn(&FilterCondition) -> bool) -> bool {
    all.iter().any(|condition| match condition {
        FilterCondition::And(filters) => {
            filters.iter().any(|filter| has_condition(&filter.conditions, accepts))
        }
        condition => accepts(condition),
    })
}

/// The values that an `$eq` or a short `$in` accepts.
fn list_accepted(test: &FieldTest) -> Option<&[Value]> {
    match test {
        FieldTest::Eq(value) => Some(std::slice::from_ref(value)),
        FieldTest::In(values) => Some(values.as_slice()).filter(|it| it.len() <= LISTED_VALUES_MAX),
        _ => None,
    }
}

/// The values that a `$ne`, a short `$nin` or a negated equality rejects.
fn list_rejected(test: &FieldTest) -> Option<&[Value]> {
    match test {
        FieldTest::Ne(value) => Some(std::slice::from_ref(value)),
        FieldTest::Nin(values) => {
            Some(values.as_slice()).filter(|it| it.len() <= LISTED_VALUES_MAX)
        }
        FieldTest::Not(tests) if tests.len() == 1 => list_accepted(&tests[0]),
        _ => None,
    }
}

/// The bound of a range, the side of it that passes, and whether the bound itself does.
fn read_range(test: &FieldTest) -> Option<(&Value, Ordering, bool)> {
    let range = match test {
        FieldTest::Gt(bound) => (bound, Ordering::Greater, false),
        FieldTest::Gte(bound) => (bound, Ordering::Greater, true),
        FieldTest::Lt(bound) => (bound, Ordering::Less, false),
        FieldTest::Lte(bound) => (bound, Ordering::Less, true),
        _ => return None,
    };
    // A missing field equals null, but is in no range.
    (!range.0.is_null()).then_some(range)
}

/// Whether a scalar passes an equality or range test. `None` for other values and tests.
fn test_value(path: &FieldPath, test: &FieldTest, value: &Value) -> Option<bool> {
    match test {
        _ if matches!(value.kind(), JsonType::Array | JsonType::Object) => None,
        FieldTest::Eq(operand) => Some(operand.equals(value)),
        FieldTest::In(operands) => Some(operands.contains(value)),
        _ if value.as_str().is_some_and(|text| test.admits_non_finite(text)) => Some(true),
        FieldTest::OrNonFinite(bound) => test_value(path, bound, value),
        _ => read_range(test).map(|(bound, side, is_inclusive)| {
            let ordering = path.compare_values(value, bound);
            value.kind() == bound.kind() && (ordering == side || (is_inclusive && ordering.is_eq()))
        }),
    }
}

/// Whether the value or array element that passes `known` also passes `needed`.
fn is_narrower(path: &FieldPath, known: &FieldTest, needed: &FieldTest) -> bool {
    if let FieldTest::OrNonFinite(needed) = needed {
        let known = if let FieldTest::OrNonFinite(bound) = known { &**bound } else { known };
        return known == &**needed || is_narrower(path, known, needed);
    }
    let passes = |value: &Value| test_value(path, needed, value) == Some(true);
    match (read_range(known), read_range(needed)) {
        (Some((bound, side, _)), Some((_, other_side, _))) => side == other_side && passes(bound),
        _ => list_accepted(known).is_some_and(|values| values.iter().all(passes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    fn parse_test(test: &str) -> Filter {
        Filter::parse(&value(&format!(r#"{{"a":{test}}}"#))).unwrap()
    }

    #[test]
    fn no_document_refutes_a_proof() {
        let mut filters = Vec::new();
        for operand in ["null", "1", "2", r#""x""#, "[1,2]"] {
            for name in ["$eq", "$ne", "$gt", "$gte", "$lt", "$lte"] {
                filters.push(parse_test(&format!(r#"{{"{name}":{operand}}}"#)));
            }
            filters.push(parse_test(&format!(r#"{{"$in":[1,{operand}]}}"#)));
            filters.push(parse_test(&format!(r#"{{"$nin":[1,{operand}]}}"#)));
            filters.push(parse_test(&format!(r#"{{"$ne":null,"$not":{{"$in":[{operand}]}}}}"#)));
        }
        let fields = ["null", "0", "1", "1.5", "2", "3", r#""x""#, "[]", "[1,2]", "[null,3]"];
        let documents = fields.map(|field| format!(r#"{{"a":{field}}}"#));
        for text in documents.iter().map(String::as_str).chain(["{}"]) {
            let (document, is_scalar) = (value(text), |_: &FieldPath| !text.contains('['));
            for known in filters.iter().filter(|known| known.matches(&document)) {
                let premises =
                    FilterPremises { conditions: &known.conditions, is_scalar: &is_scalar };
                for needed in filters.iter().filter(|needed| premises.imply_filter(needed)) {
                    assert!(needed.matches(&document), "{known} implies {needed}, but {text}");
                }
            }
        }
    }

    #[test]
    fn narrower_and_respelled_conditions_are_proven() {
        for (known, needed, needs_scalar) in [
            ("1", r#"{"$in":[1,2]}"#, false),
            (r#"{"$gt":5}"#, r#"{"$gte":3}"#, false),
            (r#"{"$ne":null,"$not":{"$in":[1]}}"#, r#"{"$nin":[1,null]}"#, false),
            (r#"{"$in":[1,2]}"#, r#"{"$ne":3}"#, true),
            (r#"{"$lt":5}"#, r#"{"$ne":null}"#, true),
        ] {
            let (known, needed) = (parse_test(known), parse_test(needed));
            assert_eq!(FilterPremises::of(&known).imply_filter(&needed), !needs_scalar, "{known}");
            let scalar = FilterPremises { conditions: &known.conditions, is_scalar: &|_| true };
            assert!(scalar.imply_filter(&needed), "{known}");
        }
    }
}
