//! Translates the tests of one indexed field into the key intervals to scan. It extends `bounds.rs`
//! to fields with functions, such as `email.$lower`, and to *hints*, the necessary conditions that
//! are derived from SQL comparisons.

use aerodb_search::unicode17;

use super::bounds::{self, IntervalSet, KeyInterval};
use super::functions::{KeyFunction, TextTransform, normalize_and_truncate};
use super::{CompiledIndex, EntryRoles, IndexedField, encode};
use crate::document::filter::{FieldTest, Filter, FilterCondition, HintKind};
use crate::document::json::{JsonType, Value};
use crate::document::sql_values::STORED_NEGATIVE_INFINITY;

/// The maximum number of ambiguous letters for which `add_keys` scans an extra interval.
const SPELLINGS_MAX: usize = 8;
/// The maximum number of alternative array elements that the planner considers looking up.
const OTHER_ELEMENTS_MAX: usize = 3;

impl CompiledIndex {
    /// Lists alternatives for a filter that requires several array elements, such as
    /// `tags @> '{a,b}'`. A scan looks up only the first required element. Each returned filter is
    /// equivalent to `filter` but puts another element first, so the planner can pick the rarest.
    pub(crate) fn list_element_filters(&self, filter: &Filter) -> Vec<Filter> {
        let Some(field) = self.fields.last() else { return Vec::new() };
        let hints = field.list_tests(filter).into_iter().flat_map(FieldTest::hints);
        let elements = hints.filter(|hint| matches!(hint.0, HintKind::Elements(_)));
        let mut filters = Vec::new();
        for hint in elements.skip(1).take(OTHER_ELEMENTS_MAX) {
            let tests = vec![FieldTest::Hint(hint.clone())];
            let mut conditions = vec![FilterCondition::Field { path: field.path.clone(), tests }];
            conditions.extend_from_slice(&filter.conditions);
            filters.push(Filter { conditions });
        }
        filters
    }
}

impl IndexedField {
    /// The intervals of this field's values in documents that match `filter`, or `None` if any
    /// value is possible.
    pub(crate) fn find_intervals(&self, filter: &Filter, roles: EntryRoles) -> Option<IntervalSet> {
        let tests = self.list_tests(filter).into_iter();
        // `roles.members` means that a document can have several entries, as for an array.
        let mut intervals =
            bounds::combine(tests.filter_map(|test| self.translate(test, roles)), !roles.members)?;
        intervals.iter_mut().for_each(|interval| interval.compact(self.form));
        Some(intervals)
    }

    /// The tests that [`Self::find_intervals`] uses.
    pub(super) fn list_used<'f>(
        &self,
        filter: &'f Filter,
        roles: EntryRoles,
    ) -> Vec<&'f FieldTest> {
        let tests = self.list_tests(filter).into_iter();
        bounds::select(
            tests.filter_map(|it| Some((it, self.translate(it, roles)?))),
            !roles.members,
        )
    }

    /// The tests of this field that every document matching `filter` passes.
    pub(crate) fn list_tests<'f>(&self, filter: &'f Filter) -> Vec<&'f FieldTest> {
        let mut tests = bounds::tests_of(filter, &self.path);
        if self.is_collated() {
            // Equality does not depend on the collation, so tests without one apply too.
            let others = bounds::tests_of(filter, &self.path.without_string_order()).into_iter();
            tests.extend(others.filter(|it| matches!(it, FieldTest::Eq(_) | FieldTest::In(_))));
        }
        tests
    }

    /// The intervals that contain all values that pass `test`, or `None` if this field cannot serve
    /// it.
    fn translate(&self, test: &FieldTest, roles: EntryRoles) -> Option<IntervalSet> {
        if self.is_sql_path() {
            return None;
        }
        if let Some(hint) = test.hints().first() {
            return self.translate_hint(&hint.0, roles);
        }
        if !self.is_transformed() && !self.is_collated() {
            let mut intervals = bounds::translate_test(test)?;
            // The key of `-Infinity` follows those of all numbers.
            if roles.unsortable && test.admits_non_finite(STORED_NEGATIVE_INFINITY) {
                intervals.push(KeyInterval::point(&Value::from(STORED_NEGATIVE_INFINITY)));
            }
            return Some(intervals);
        }
        let encode = |value: &Value| {
            let mut key = Vec::new();
            self.encode_ascending(value, &mut key);
            key
        };
        let find_point = |value: &Value| {
            let is_scalar = !matches!(value.kind(), JsonType::Array | JsonType::Object);
            is_scalar.then(|| KeyInterval::with_prefix(encode(value)))
        };
        match test {
            _ if self.path.is_date_time() => None,
            FieldTest::Eq(value) => Some(vec![find_point(value)?]),
            FieldTest::In(values) => {
                values.as_slice().iter().map(find_point).collect::<Option<_>>().map(bounds::unite)
            }
            _ if self.is_transformed() => None,
            FieldTest::Gt(value @ Value::String(_)) | FieldTest::Gte(value @ Value::String(_)) => {
                Some(bounds::between(value, Some(encode(value)), None))
            }
            FieldTest::Lt(value @ Value::String(_)) | FieldTest::Lte(value @ Value::String(_)) => {
                Some(bounds::between(value, None, Some(encode(value))))
            }
            _ => None,
        }
    }

    fn translate_hint(&self, hint: &HintKind, roles: EntryRoles) -> Option<IntervalSet> {
        if self.path.is_date_time() || self.is_collated() || self.path.segments().len() > 1 {
            return None;
        }
        // A hint can come from a query that also changes the case of non-ASCII letters.
        if self.functions.contains(&KeyFunction::Ascii) {
            return None;
        }
        let mut intervals = Vec::new();
        match hint {
            HintKind::Elements(elements) if !self.is_transformed() => {
                intervals.extend(elements.as_slice().iter().map(KeyInterval::point));
                // Also scan all multidimensional arrays, whose inner elements have no entries. Such
                // an array has one entry as a whole, which is stored as null if it is too long.
                intervals.push(KeyInterval::with_prefix(encode::NESTED_ARRAY_START.to_vec()));
                intervals.extend(roles.unsortable.then(|| KeyInterval::point(&Value::Null)));
            }
            HintKind::Transformed { transform, results, is_prefix }
                if TextTransform::compose(self.functions.iter().copied()) == Some(*transform) =>
            {
                for result in results {
                    self.add_keys(result, *is_prefix, &mut intervals);
                }
            }
            _ => return None,
        }
        Some(bounds::unite(intervals))
    }

    /// Adds the intervals for a SQL condition such as `lower(field) = result`, or for a prefix
    /// match if `is_prefix` is set.
    ///
    /// The index key can differ from `result`. SQL maps case one character at a time, whereas index
    /// keys use the full Unicode mapping: `ß` uppercases to `SS`, a final `Σ` lowercases to `ς`,
    /// and `İ` lowercases to `i` with a combining dot. Under the collation `C`, SQL leaves
    /// non-ASCII letters unchanged.
    fn add_keys(&self, result: &str, mut is_prefix: bool, intervals: &mut IntervalSet) {
        let has = |function| self.functions.contains(&function);
        let result: String = if has(KeyFunction::Lower) {
            result.chars().filter_map(|it| unicode17::lowercase(it).next()).collect()
        } else {
            result.to_owned()
        };
        let mut key = if has(KeyFunction::Upper) {
            unicode17::uppercase_text(&result)
        } else {
            result.clone()
        };
        if has(KeyFunction::Shorten) {
            key = normalize_and_truncate(&key);
        } else if has(KeyFunction::Lower) {
            // Each `i` or `σ` may be spelled differently in the key, so scan the prefix that ends
            // in the other spelling too. Past the limit, scan all keys with the prefix so far.
            let mut ambiguous = result.match_indices(['i', 'σ']);
            for (at, letter) in ambiguous.by_ref().take(SPELLINGS_MAX) {
                let other = if letter == "i" { "i\u{307}" } else { "ς" };
                intervals.push(bounds::match_string_prefix(&[&result[..at], other].concat()));
            }
            if let Some((at, _)) = ambiguous.next() {
                key.truncate(at);
                is_prefix = true;
            }
        }
        intervals.push(if is_prefix {
            bounds::match_string_prefix(&key)
        } else {
            KeyInterval::point(&Value::String(key))
        });
    }
}
