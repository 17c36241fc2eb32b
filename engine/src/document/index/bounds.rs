//! Index bounds: the conditions on a field as intervals of encoded values. The intervals can
//! include values that do not match, because documents are also checked against the filter, but
//! they never omit a match.

use aerodb_proto::KeyForm;

use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::index::{compact, encode};
use crate::document::json::{FieldPath, JsonType, Value};
use crate::document::sql_values::STORED_NAN;
use crate::storage::kv::prefix_end;
use crate::storage::state::keys;

/// A position before or after all encoded values that start with `bytes`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyBound {
    bytes: Vec<u8>,
    is_after: bool,
}

impl KeyBound {
    fn before(bytes: Vec<u8>) -> Self {
        Self { bytes, is_after: false }
    }

    fn after(bytes: Vec<u8>) -> Self {
        Self { bytes, is_after: true }
    }

    /// The smallest key at or after this position, among the keys that start with `prefix`.
    pub(crate) fn key(&self, prefix: &[u8]) -> Vec<u8> {
        let key = [prefix, &self.bytes].concat();
        // An encoded value never consists only of 0xff, so a greater key exists.
        if self.is_after { prefix_end(&key).unwrap_or(key) } else { key }
    }

    /// Whether the [`Self::key`] of this position is less than that of `other`.
    fn precedes(&self, other: &Self) -> bool {
        let (own, own_last) = self.split_key();
        let (others, others_last) = other.split_key();
        let shared = own.len().min(others.len());
        let own_rest = own[shared..].iter().copied().chain(own_last);
        let others_rest = others[shared..].iter().copied().chain(others_last);
        own[..shared].cmp(&others[..shared]).then_with(|| own_rest.cmp(others_rest)).is_lt()
    }

    /// The bytes that [`Self::key`] copies, and the last one if it increments that.
    fn split_key(&self) -> (&[u8], Option<u8>) {
        match self.bytes.iter().rposition(|byte| *byte != u8::MAX) {
            Some(last) if self.is_after => (&self.bytes[..last], Some(self.bytes[last] + 1)),
            _ => (self.bytes.as_slice(), None),
        }
    }

    /// Converts a bound on encoded strings to a bound on document IDs, which are stored without a
    /// type tag or terminator. A bound without a terminator stands for a string prefix. Appending
    /// `AFTER_ID` to an ID gives the first key after that ID.
    fn to_id_bound(&self) -> Vec<u8> {
        let is_terminated = self.bytes.len() > 1 && self.bytes.ends_with(encode::STRING_END);
        let text = self.bytes.get(1..).unwrap_or_default();
        let text = if is_terminated {
            text.strip_suffix(encode::STRING_END).unwrap_or(text)
        } else {
            text
        };
        // No ID contains NUL, so nothing after it matters.
        if let Some(end) = memchr::memchr(0, text) {
            return [&text[..end], &[keys::AFTER_ID]].concat();
        }
        match (is_terminated, self.is_after) {
            (_, false) => text.to_vec(),
            (true, true) => [text, &[keys::AFTER_ID]].concat(),
            (false, true) => prefix_end(text).unwrap_or_else(keys::ids_end),
        }
    }

    /// Converts this plain position for a field with `form`.
    fn compact(&mut self, form: KeyForm) {
        if !compact::applies_to(form, &self.bytes) {
            return;
        }
        if self.is_after && self.bytes.len() == 1 {
            // The end of the JSON type.
            self.bytes[0] = compact::find_tag(form);
            return;
        }
        if self.is_after && encode::length(&self.bytes, false).is_none() {
            // Compact values keep their order, but not their common prefixes.
            *self = Self::before(self.key(&[]));
        }
        compact::rewrite(form, &mut self.bytes, 0);
    }

    /// The equivalent position in a descending field, where every byte is inverted.
    fn inverted(&self) -> Self {
        Self { bytes: self.bytes.iter().map(|byte| !byte).collect(), is_after: !self.is_after }
    }
}

/// The values between two positions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyInterval {
    from: KeyBound,
    to: KeyBound,
}

impl KeyInterval {
    /// All values that are equal to this one.
    pub(super) fn point(value: &Value) -> Self {
        Self::with_prefix(encode_value(value))
    }

    /// All values whose encoding starts with `bytes`.
    pub(super) fn with_prefix(bytes: Vec<u8>) -> Self {
        Self { from: KeyBound::before(bytes.clone()), to: KeyBound::after(bytes) }
    }

    /// Returns the encoded value if the interval contains exactly one. `inverted` means that the
    /// field is descending.
    pub(crate) fn as_point(&self, inverted: bool) -> Option<&[u8]> {
        let same = self.from.bytes == self.to.bytes && !self.from.is_after && self.to.is_after;
        let whole = encode::length(&self.from.bytes, inverted) == Some(self.from.bytes.len());
        (same && whole).then_some(&*self.from.bytes)
    }

    /// Converts this plain interval for a field with `form`.
    pub(super) fn compact(&mut self, form: KeyForm) {
        self.from.compact(form);
        self.to.compact(form);
    }

    /// The interval in a descending field.
    pub(crate) fn inverted(&self) -> Self {
        Self { from: self.to.inverted(), to: self.from.inverted() }
    }

    /// Its half-open key range, among the keys that start with `prefix`.
    pub(crate) fn keys(&self, prefix: &[u8]) -> (Vec<u8>, Vec<u8>) {
        (self.from.key(prefix), self.to.key(prefix))
    }

    /// Its half-open range of IDs, or `None` if that is empty.
    pub(crate) fn ids(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let strings = match_string_prefix("").intersect(self)?;
        let (from, to) = (strings.from.to_id_bound(), strings.to.to_id_bound());
        (from < to).then_some((from, to))
    }

    fn intersect(&self, other: &Self) -> Option<Self> {
        let from = if self.from.precedes(&other.from) { &other.from } else { &self.from };
        let to = if other.to.precedes(&self.to) { &other.to } else { &self.to };
        from.precedes(to).then(|| Self { from: from.clone(), to: to.clone() })
    }
}

/// Disjoint intervals in ascending order.
pub(crate) type IntervalSet = Vec<KeyInterval>;

/// Collects the tests on `path` that every match of `filter` must pass.
pub(crate) fn tests_of<'f>(filter: &'f Filter, path: &FieldPath) -> Vec<&'f FieldTest> {
    let mut found = Vec::new();
    for condition in &filter.conditions {
        match condition {
            FilterCondition::Field { path: other, tests } if other == path => {
                found.extend(tests.iter().filter(|test| is_indexable_test(test, path)));
            }
            FilterCondition::And(filters) => {
                found.extend(filters.iter().flat_map(|filter| tests_of(filter, path)))
            }
            _ => {}
        }
    }
    found
}

/// Whether index entries can serve a test. A date-time field's entries hold normalized timestamps,
/// so they cannot serve string matching.
fn is_indexable_test(test: &FieldTest, path: &FieldPath) -> bool {
    !path.is_date_time() || !matches!(test, FieldTest::StartsWith(_) | FieldTest::Regex(_))
}

/// Returns the intervals to scan for `tests`, or `None` if an index can use none of them.
/// `is_single_valued` means that no document has several values in the field (as with an array), so
/// the intervals of the tests can be intersected.
pub(crate) fn intervals(tests: &[&FieldTest], is_single_valued: bool) -> Option<IntervalSet> {
    combine(tests.iter().filter_map(|test| translate_test(test)), is_single_valued)
}

/// Like [`intervals`], given the intervals of each test.
pub(super) fn combine(
    translated: impl Iterator<Item = IntervalSet>,
    is_single_valued: bool,
) -> Option<IntervalSet> {
    match is_single_valued {
        true => translated.reduce(|a, b| intersection(&a, &b)),
        // Different values can pass different tests, so only the narrowest test is used.
        false => translated.min_by_key(estimate_width),
    }
}

/// The tests that [`intervals`] uses.
pub(crate) fn used<'f>(tests: &[&'f FieldTest], is_single_valued: bool) -> Vec<&'f FieldTest> {
    select(tests.iter().filter_map(|test| Some((*test, translate_test(test)?))), is_single_valued)
}

/// The tests whose intervals [`combine`] uses.
pub(super) fn select<'f>(
    translated: impl Iterator<Item = (&'f FieldTest, IntervalSet)>,
    is_single_valued: bool,
) -> Vec<&'f FieldTest> {
    match is_single_valued {
        true => translated.map(|(test, _)| test).collect(),
        false => translated
            .min_by_key(|(_, intervals)| estimate_width(intervals))
            .map(|(test, _)| test)
            .into_iter()
            .collect(),
    }
}

/// Ranks intervals by selectivity, without statistics: single values before ranges, then fewer
/// intervals before more.
fn estimate_width(intervals: &IntervalSet) -> (bool, usize) {
    (!intervals.iter().all(|one| one.as_point(false).is_some()), intervals.len())
}

/// The intervals that contain all values that pass `test`, or `None` if an index cannot serve it.
pub(super) fn translate_test(test: &FieldTest) -> Option<IntervalSet> {
    let operands = match test {
        FieldTest::Eq(value)
        | FieldTest::Gt(value)
        | FieldTest::Gte(value)
        | FieldTest::Lt(value)
        | FieldTest::Lte(value) => std::slice::from_ref(value),
        FieldTest::In(values) | FieldTest::All(values) => values.as_slice(),
        _ => &[],
    };
    // Arrays and objects may be too long to have an entry of their own.
    if operands.iter().any(|operand| matches!(operand.kind(), JsonType::Array | JsonType::Object)) {
        return None;
    }
    Some(match test {
        FieldTest::Eq(value) => vec![KeyInterval::point(value)],
        FieldTest::In(values) => values.as_slice().iter().map(KeyInterval::point).collect(),
        // Above 2^53, several numbers round to one float, and their keys can be out of order (see
        // `encode::has_unordered_key`). Widen the bound to include all of them.
        FieldTest::Gt(value) | FieldTest::Gte(value) if encode::shares_float(value) => {
            restrict_to_type(value, Some(KeyBound::before(encode_float(value))), None)
        }
        FieldTest::Lt(value) | FieldTest::Lte(value) if encode::shares_float(value) => {
            restrict_to_type(value, None, Some(KeyBound::after(encode_float(value))))
        }
        FieldTest::Gt(value) => {
            restrict_to_type(value, Some(KeyBound::after(encode_value(value))), None)
        }
        FieldTest::Gte(value) => {
            restrict_to_type(value, Some(KeyBound::before(encode_value(value))), None)
        }
        FieldTest::Lt(value) => {
            restrict_to_type(value, None, Some(KeyBound::before(encode_value(value))))
        }
        FieldTest::Lte(value) => {
            restrict_to_type(value, None, Some(KeyBound::after(encode_value(value))))
        }
        // Strings follow numbers, and `NaN` is the column's greatest string.
        FieldTest::OrNonFinite(bound) if test.admits_non_finite(STORED_NAN) => {
            let mut intervals = translate_test(bound)?;
            intervals.last_mut()?.to = KeyBound::after(encode_value(&Value::from(STORED_NAN)));
            intervals
        }
        // `IndexedField::translate` adds `-Infinity` if the index can contain it.
        FieldTest::OrNonFinite(bound) => translate_test(bound)?,
        FieldTest::StartsWith(start) => vec![match_string_prefix(start)],
        FieldTest::Regex(pattern) => vec![match_string_prefix(&pattern.start()?)],
        // A missing field is indexed as null.
        FieldTest::Exists(false) => vec![KeyInterval::point(&Value::Null)],
        FieldTest::All(values) => vec![KeyInterval::point(values.as_slice().first()?)],
        _ => return None,
    })
}

/// Whether the interval of this test of `path` is exact: a document with a single entry in it
/// always passes the test.
pub(crate) fn is_exact(test: &FieldTest, path: &FieldPath) -> bool {
    let is_scalar = |value: &Value| !matches!(value.kind(), JsonType::Array | JsonType::Object);
    // A missing field is indexed as null. It equals null, but is not ordered relative to it.
    let is_exact_bound =
        |value: &Value| is_scalar(value) && !value.is_null() && !encode::shares_float(value);
    match test {
        FieldTest::Eq(value) => is_scalar(value),
        FieldTest::In(values) => values.as_slice().iter().all(is_scalar),
        FieldTest::Gt(value)
        | FieldTest::Gte(value)
        | FieldTest::Lt(value)
        | FieldTest::Lte(value) => is_exact_bound(value),
        FieldTest::OrNonFinite(bound) => is_exact(bound, path),
        FieldTest::StartsWith(_) => is_indexable_test(test, path),
        _ => false,
    }
}

/// The strings that begin with `start`.
pub(super) fn match_string_prefix(start: &str) -> KeyInterval {
    let mut bytes = Vec::new();
    encode::string_start(start, &mut bytes);
    KeyInterval::with_prefix(bytes)
}

/// The union of intervals that each come from [`KeyInterval::with_prefix`].
pub(super) fn unite(mut prefixes: Vec<KeyInterval>) -> IntervalSet {
    prefixes.sort_by(|a, b| a.from.bytes.cmp(&b.from.bytes));
    prefixes.dedup_by(|later, earlier| later.from.bytes.starts_with(&earlier.from.bytes));
    prefixes
}

/// The values of the same type as `value` between two encodings, inclusively.
pub(super) fn between(value: &Value, first: Option<Vec<u8>>, last: Option<Vec<u8>>) -> IntervalSet {
    restrict_to_type(value, first.map(KeyBound::before), last.map(KeyBound::after))
}

/// The strings up to and including `last`.
pub(super) fn strings_until(last: &str) -> KeyInterval {
    let last = Value::from(last);
    let (first, _) = encode::tags(&last);
    KeyInterval { from: KeyBound::before(vec![first]), to: KeyBound::after(encode_value(&last)) }
}

/// The values of the same type as `value` between two bounds.
fn restrict_to_type(value: &Value, from: Option<KeyBound>, to: Option<KeyBound>) -> IntervalSet {
    let (first, last) = encode::tags(value);
    let whole =
        KeyInterval { from: KeyBound::before(vec![first]), to: KeyBound::after(vec![last]) };
    let wanted = KeyInterval {
        from: from.unwrap_or(whole.from.clone()),
        to: to.unwrap_or(whole.to.clone()),
    };
    whole.intersect(&wanted).into_iter().collect()
}

/// Intersects two sorted lists of disjoint intervals in one pass.
fn intersection(a: &[KeyInterval], b: &[KeyInterval]) -> IntervalSet {
    let (mut i, mut j, mut both) = (0, 0, Vec::new());
    while let (Some(x), Some(y)) = (a.get(i), b.get(j)) {
        both.extend(x.intersect(y));
        if x.to.key(&[]) <= y.to.key(&[]) { i += 1 } else { j += 1 }
    }
    both
}

/// The prefix of all numbers that have the same float as `number`.
fn encode_float(number: &Value) -> Vec<u8> {
    encode_value(number)[..encode::FLOAT_END].to_vec()
}

fn encode_value(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode::encode(value, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::json::tests::{value, value_of};

    fn of(filter: &str, is_single_valued: bool) -> Option<IntervalSet> {
        let filter = Filter::parse(&value(filter)).unwrap();
        intervals(&tests_of(&filter, &FieldPath::parse("a").unwrap()), is_single_valued)
    }

    fn holds(intervals: &IntervalSet, value: &Value, inverted: bool) -> bool {
        let mut key = encode_value(value);
        let mut intervals = intervals.clone();
        if inverted {
            key.iter_mut().for_each(|byte| *byte = !*byte);
            intervals = intervals.iter().map(KeyInterval::inverted).collect();
        }
        key.extend(b"id");
        intervals.iter().any(|interval| {
            let (from, to) = interval.keys(&[]);
            from <= key && key < to
        })
    }

    #[test]
    fn filter_conditions_become_key_intervals() {
        for (filter, inside, outside) in [
            (r#"{"a":3}"#, &["3", "3.0"][..], &["2", "4", r#""3""#, "[3]"][..]),
            (r#"{"a":{"$in":[1,"x"]}}"#, &["1", r#""x""#], &["2", r#""xy""#]),
            (r#"{"a":{"$gt":3}}"#, &["3.5", "1e300"], &["3", "2", r#""x""#, "null"]),
            (r#"{"a":{"$gte":3,"$lt":5}}"#, &["3", "4.9"], &["5", "2.9"]),
            (r#"{"a":{"$lte":"m"}}"#, &[r#""""#, r#""m""#], &[r#""ma""#, "3"]),
            (r#"{"a":{"$gt":false}}"#, &["true"], &["false", "0"]),
            (r#"{"a":{"$gte":null}}"#, &["null"], &["false"]),
            (r#"{"a":{"$startsWith":"ab"}}"#, &[r#""ab""#, r#""abc""#], &[r#""a""#, r#""ac""#]),
            (r#"{"a":{"$regex":"^ab?c$"}}"#, &[r#""ac""#, r#""abc""#], &[r#""b""#, r#""""#]),
            (r#"{"a":{"$exists":false}}"#, &["null"], &["1"]),
            (r#"{"$and":[{"a":{"$gt":1}},{"a":{"$lt":3}}]}"#, &["2"], &["1", "3"]),
            (r#"{"a":{"$gt":5,"$lt":3}}"#, &[], &["2", "4", "6"]),
        ] {
            let intervals = of(filter, true).expect(filter);
            for inverted in [false, true] {
                for text in inside {
                    assert!(
                        holds(&intervals, &value(text), inverted),
                        "{text} in {filter}, {inverted}"
                    );
                }
                for text in outside {
                    assert!(
                        !holds(&intervals, &value(text), inverted),
                        "{text} not in {filter}, {inverted}"
                    );
                }
            }
        }
        // An element can be in a nested array, and long values have no entry of their own.
        for filter in
            [r#"{"a":{"$elemMatch":{"$gt":1}}}"#, r#"{"a":[1]}"#, r#"{"a":{"$in":[1,{}]}}"#]
        {
            assert_eq!(of(filter, true), None, "{filter}");
        }
        for filter in [
            r#"{"a":{"$ne":3}}"#,
            r#"{"b":3}"#,
            r#"{"$or":[{"a":1},{"b":2}]}"#,
            r#"{"a":{"$contains":"x"}}"#,
        ] {
            assert_eq!(of(filter, true), None, "{filter}");
        }
        assert!(of(r#"{"a":7}"#, true).unwrap()[0].as_point(false).is_some());
        assert!(of(r#"{"a":{"$startsWith":"x"}}"#, true).unwrap()[0].as_point(false).is_none());
    }

    #[test]
    fn interval_reports_the_conditions_used() {
        let filter = Filter::parse(&value(r#"{"a":{"$gt":5,"$ne":7,"$in":[1,2]}}"#)).unwrap();
        let tests = tests_of(&filter, &FieldPath::parse("a").unwrap());
        assert_eq!(used(&tests, true), [tests[0], tests[2]]);
        assert_eq!(used(&tests, false), [tests[2]]);
    }

    #[test]
    fn intervals_of_arrays_are_not_intersected() {
        // [1, 9] passes both tests, although neither element does.
        let intervals = of(r#"{"a":{"$gt":5,"$lt":3}}"#, false).unwrap();
        assert!(holds(&intervals, &value("1"), false) || holds(&intervals, &value("9"), false));
    }

    proptest! {
        #[test]
        fn intervals_contain_all_matching_values(stored in value_of(2), operand in value_of(2), operator in 0_usize..6) {
            let operator = ["$eq", "$gt", "$gte", "$lt", "$lte", "$in"][operator];
            let is_widened = encode::shares_float(&operand);
            let operand = if operator == "$in" { Value::Array(vec![operand]) } else { operand };
            let tests = Value::Object(vec![(operator.to_owned(), operand)]);
            let filter = Filter::parse(&Value::Object(vec![("a".to_owned(), tests)])).unwrap();
            let Some(intervals) = intervals(&tests_of(&filter, &FieldPath::parse("a").unwrap()), true) else { return Ok(()) };
            let document = Value::Object(vec![("a".to_owned(), stored.clone())]);
            let values = stored.as_array().unwrap_or_default().iter().chain([&stored]);
            for inverted in [false, true] {
                let found = { values.clone() }.any(|value| holds(&intervals, value, inverted));
                prop_assert!(found == filter.matches(&document) || found && is_widened);
            }
        }
    }
}
