//! Evaluates a filter for one document. A meter counts the work, and can stop it.
//!
//! A test compares its *operand*, the value written in the filter, with a [`TestSubject`] from the
//! document. The subject hides the difference between a field and a single array element.

use std::cell::Cell;
use std::cmp::Ordering;

use super::{ElemMatch, FieldTest, Filter, FilterCondition, TextTest, ValueSet};
use crate::base::work::{Metering, Unmetered, WorkExceeded, WorkMeter};
use crate::document::date_time::comparable;
use crate::document::index::{collect_strings_at, parse_geo_point};
use crate::document::json::{FieldPath, Value};

/// Work units that a test costs for each value that it compares.
const VALUE_UNITS: usize = 8;
/// Work units that `$within` costs for each edge of a polygon and each point.
const EDGE_UNITS: usize = 2;
/// Work units that `$text` costs for each byte that it splits into words.
const TEXT_BYTE_UNITS: usize = 16;
/// The total length of two collated strings above which each byte costs a work unit.
const PREPAID_COLLATION_BYTES: usize = 256;

impl Filter {
    /// Whether `document` satisfies every condition.
    pub fn matches(&self, document: &Value) -> bool {
        self.evaluate(document, Unmetered)
    }

    /// As [`Filter::matches`], within a budget or a deadline.
    ///
    /// # Errors
    /// When `meter` stops the evaluation.
    pub fn matches_within(
        &self,
        document: &Value,
        meter: &WorkMeter<'_>,
    ) -> Result<bool, WorkExceeded> {
        meter.unless_exceeded(self.evaluate(document, meter))
    }

    fn evaluate(&self, document: &Value, meter: impl Metering) -> bool {
        self.conditions.iter().all(|condition| condition.evaluate(document, meter))
    }

    /// Whether every condition treats a missing field like null.
    pub(crate) fn treats_missing_as_null(&self) -> bool {
        self.conditions.iter().all(FilterCondition::treats_missing_as_null)
    }
}

impl FilterCondition {
    fn treats_missing_as_null(&self) -> bool {
        match self {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => filters.iter().all(Filter::treats_missing_as_null),
            FilterCondition::Not(filter) => filter.treats_missing_as_null(),
            FilterCondition::Field { path, tests } => {
                let (document, meter) = (&Value::Null, Unmetered);
                let missing = TestSubject::Field { path, document, meter };
                let null = TestSubject::Element { value: document, is_date_time: false, meter };
                all_hold(tests, missing) == all_hold(tests, null)
            }
            // Neither null nor a missing field contains a string.
            FilterCondition::Text(_) => true,
            // A SQL predicate needs the stored values. False keeps it out of index-only scans.
            FilterCondition::Predicate(_) => false,
        }
    }

    /// Whether `document` satisfies this condition.
    pub fn matches(&self, document: &Value) -> bool {
        self.evaluate(document, Unmetered)
    }

    pub(super) fn evaluate(&self, document: &Value, meter: impl Metering) -> bool {
        let matches = |filter: &Filter| filter.evaluate(document, meter);
        match self {
            FilterCondition::And(filters) => filters.iter().all(matches),
            FilterCondition::Or(filters) => filters.iter().any(matches),
            FilterCondition::Nor(filters) => !filters.iter().any(matches),
            FilterCondition::Not(filter) => !matches(filter),
            FilterCondition::Predicate(predicate) => predicate.evaluate(document, meter),
            FilterCondition::Field { path, tests } => {
                all_hold(tests, TestSubject::Field { path, document, meter })
            }
            FilterCondition::Text(condition) => {
                let texts =
                    condition.fields.iter().flat_map(|path| collect_strings_at(path, document));
                has_words(&condition.test, texts.collect(), meter)
            }
        }
    }
}

fn has_words(test: &TextTest, texts: Vec<&str>, meter: impl Metering) -> bool {
    let bytes: usize = texts.iter().map(|text| text.len() + 1).sum();
    meter.allows(bytes * TEXT_BYTE_UNITS * test.search.work_factor()) && test.holds(texts)
}

/// The part of a document that a test examines.
#[derive(Clone, Copy)]
enum TestSubject<'v, M> {
    /// All values at a path, including the elements of arrays.
    Field { path: &'v FieldPath, document: &'v Value, meter: M },
    /// One array element. A nested array is not expanded.
    Element { value: &'v Value, is_date_time: bool, meter: M },
}

impl<'v, M: Metering> TestSubject<'v, M> {
    fn meter(self) -> M {
        let (TestSubject::Field { meter, .. } | TestSubject::Element { meter, .. }) = self;
        meter
    }

    /// The value of a top-level field, which is null if the field is missing.
    fn read_whole(self) -> &'v Value {
        match self {
            TestSubject::Field { path, document, .. } => {
                let field = path.segments().first().and_then(|it| document.get(it.name()));
                field.unwrap_or(&Value::Null)
            }
            TestSubject::Element { value, .. } => value,
        }
    }

    /// Like [`Self::read_whole`], but prefers the field's verbatim form.
    fn read_verbatim(self) -> &'v Value {
        match self {
            TestSubject::Field { path, document, .. } => {
                let field = path.segments().first().and_then(|it| document.get_verbatim(it.name()));
                field.unwrap_or(&Value::Null)
            }
            TestSubject::Element { value, .. } => value,
        }
    }

    /// All strings among the subject's values.
    fn collect_strings(self) -> Vec<&'v str> {
        match self {
            TestSubject::Field { path, document, .. } => collect_strings_at(path, document),
            TestSubject::Element { value, .. } => value.as_str().into_iter().collect(),
        }
    }

    /// Whether any value passes `test` in its original form.
    fn any(self, test: impl Fn(&Value) -> bool) -> bool {
        let test = |value: &Value| self.meter().allows(VALUE_UNITS) && test(value);
        match self {
            TestSubject::Field { path, document, meter } => {
                path.any_within(document, meter, &mut |value| {
                    test(value) || value.as_array().is_some_and(|items| items.iter().any(test))
                })
            }
            TestSubject::Element { value, .. } => test(value),
        }
    }

    /// Whether any value passes `test` after normalization for comparison.
    fn any_compared(self, test: impl Fn(&Value) -> bool) -> bool {
        match self.is_date_time() {
            true => self.any(|value| test(&comparable(value))),
            false => self.any(test),
        }
    }

    fn is_date_time(self) -> bool {
        match self {
            TestSubject::Field { path, .. } => path.is_date_time(),
            TestSubject::Element { is_date_time, .. } => is_date_time,
        }
    }

    fn is_missing(self) -> bool {
        match self {
            TestSubject::Field { path, document, meter } => {
                !path.any_within(document, meter, &mut |_| true)
            }
            TestSubject::Element { .. } => false,
        }
    }

    fn equals(self, operand: &Value) -> bool {
        self.any_compared(|value| value.equals(operand)) || (operand.is_null() && self.is_missing())
    }

    fn is_in(self, operands: &ValueSet) -> bool {
        self.any_compared(|value| operands.contains(value))
            || (operands.contains_null() && self.is_missing())
    }

    /// Whether every operand equals some value. A single pass avoids quadratic time for a long list
    /// and a long array.
    fn contains_all(self, operands: &ValueSet) -> bool {
        let found = vec![Cell::new(false); operands.as_slice().len()];
        let missing = Cell::new(found.len());
        let find = |position: usize| {
            if !found[position].replace(true) {
                missing.set(missing.get() - 1);
            }
        };
        if self.is_missing() && operands.contains_null() {
            // A missing field equals null, which sorts first among the operands.
            find(0);
        }
        self.any_compared(|value| {
            operands.position(value).into_iter().for_each(find);
            missing.get() == 0
        }) || missing.get() == 0
    }

    /// Whether any value of the operand's type compares to it with an ordering that `expected`
    /// accepts.
    fn compares(self, operand: &Value, expected: fn(Ordering) -> bool) -> bool {
        let compare = |value: &Value| match self {
            TestSubject::Field { path, .. } => path.compare_values(value, operand),
            TestSubject::Element { .. } => value.compare(operand),
        };
        let charge_collation = |value: &Value| match (self, value, operand) {
            (TestSubject::Field { path, meter, .. }, Value::String(a), Value::String(b))
                if path.string_order().is_some() =>
            {
                meter.allows((a.len() + b.len()).saturating_sub(PREPAID_COLLATION_BYTES))
            }
            _ => true,
        };
        self.any_compared(|value| {
            value.kind() == operand.kind() && charge_collation(value) && expected(compare(value))
        })
    }

    fn any_string(self, test: impl Fn(&str) -> bool) -> bool {
        self.any(|value| value.as_str().is_some_and(&test))
    }
}

fn all_hold(tests: &[FieldTest], subject: TestSubject<'_, impl Metering>) -> bool {
    tests.iter().all(|test| passes_test(test, subject))
}

fn passes_test(test: &FieldTest, subject: TestSubject<'_, impl Metering>) -> bool {
    let meter = subject.meter();
    match test {
        FieldTest::Eq(operand) => subject.equals(operand),
        FieldTest::Ne(operand) => !subject.equals(operand),
        FieldTest::Gt(operand) => subject.compares(operand, Ordering::is_gt),
        FieldTest::Gte(operand) => subject.compares(operand, Ordering::is_ge),
        FieldTest::OrNonFinite(bound) => {
            passes_test(bound, subject) || subject.any_string(|text| test.admits_non_finite(text))
        }
        FieldTest::Lt(operand) => subject.compares(operand, Ordering::is_lt),
        FieldTest::Lte(operand) => subject.compares(operand, Ordering::is_le),
        FieldTest::In(operands) => subject.is_in(operands),
        FieldTest::Nin(operands) => !subject.is_in(operands),
        FieldTest::Exists(expected) => subject.is_missing() != *expected,
        FieldTest::Type(kinds) => subject.any(|value| kinds.contains(&value.kind())),
        FieldTest::Not(tests) => !all_hold(tests, subject),
        FieldTest::All(operands) => subject.contains_all(operands),
        FieldTest::ElemMatch(expected) => subject.any(|value| {
            let matches = |item| expected.matches_as(item, subject.is_date_time(), meter);
            value.as_array().is_some_and(|items| items.iter().any(matches))
        }),
        FieldTest::Size(len) => {
            subject.any(|value| value.as_array().is_some_and(|items| items.len() as u64 == *len))
        }
        FieldTest::Contains(part) => {
            subject.any_string(|text| meter.allows(text.len() / 4) && text.contains(part.as_str()))
        }
        FieldTest::StartsWith(start) => subject.any_string(|text| text.starts_with(start.as_str())),
        FieldTest::Regex(pattern) => subject.any_string(|text| pattern.search(text, meter)),
        FieldTest::Text(test) => has_words(test, subject.collect_strings(), meter),
        FieldTest::Typed(test) => test.holds(subject.read_whole(), subject.read_verbatim(), meter),
        FieldTest::Hint(hint) => hint.admits(subject.read_whole(), meter),
        FieldTest::Near(test) => subject.any(|value| test.holds(value)),
        FieldTest::Within(area) => {
            let edges = area.count_edges();
            let contains = |place| meter.allows(edges * EDGE_UNITS) && area.contains(place);
            subject.any(|value| parse_geo_point(value).is_some_and(contains))
        }
    }
}

impl ElemMatch {
    /// Whether the array element `element` matches.
    pub fn matches(&self, element: &Value) -> bool {
        self.matches_as(element, false, Unmetered)
    }

    /// As [`ElemMatch::matches`]. With `is_date_time`, strings are compared as timestamps.
    fn matches_as(&self, element: &Value, is_date_time: bool, meter: impl Metering) -> bool {
        match self {
            ElemMatch::Value(tests) => {
                all_hold(tests, TestSubject::Element { value: element, is_date_time, meter })
            }
            ElemMatch::Object(filter) => {
                matches!(element, Value::Object(_)) && filter.evaluate(element, meter)
            }
        }
    }
}
