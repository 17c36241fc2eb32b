//! The filter language (A5), shared by queries, row-level security, subscriptions, triggers and
//! partial indexes.
//!
//! A [`Filter`] is a conjunction of conditions. It mirrors its source operator by operator, so that
//! it can be printed back and a plan can identify the clause that it uses. A new operator needs a
//! [`FieldTest`] variant and a case in the parser, the printer and the evaluator.

mod column_types;
pub(crate) mod comparison;
mod date_times;
mod eval;
mod hint;
mod interim_search;
mod near;
mod parse;
mod pattern;
mod predicate;
mod print;
mod text;
mod times;
mod typed;
mod typed_shortcut;

#[cfg(test)]
mod tests;

pub use hint::KeyHint;
pub(crate) use hint::{HintKind, split_like};
pub(crate) use interim_search::find_interim_language;
pub(crate) use near::add_vectors;
pub use near::{NearTest, NearVector};
pub use parse::{
    Error, FILTER_DEPTH_MAX, FILTER_LIST_LEN_MAX, FILTER_NODES_MAX, FILTER_OPERAND_DEPTH_MAX,
    FilterErrorKind,
};
pub(crate) use parse::{MembershipQuery, ResolvedFilter, VariableScope};
pub(crate) use pattern::simulate_nfa;
pub use pattern::{FilterRegex, REGEX_PATTERN_BYTES_MAX, REGEXES_PER_FILTER_MAX};
pub(crate) use predicate::{CallerIdentity, PredicateEvaluator, PredicateOutcome, RowTest};
pub use predicate::{PREDICATE_BYTES_MAX, RowPredicate};
pub(crate) use text::read_language;
pub use text::{TextCondition, TextTest};
pub(crate) use typed::TypedComparison;
pub use typed::TypedTest;

use crate::document::index::SubstringSet;
use crate::document::json::{FieldPath, JsonType, Value};
use aerodb_search::places::PlaceArea;

/// A conjunction of conditions. An empty filter matches every document.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Filter {
    /// The conditions, as they were written.
    pub conditions: Vec<FilterCondition>,
}

/// Maximum tests and listed values in a filter that is evaluated while other writes wait. Each of
/// them can traverse the document once.
pub const DECIDED_TESTS_MAX: usize = 64;

impl Filter {
    /// Whether the filter has a condition whose cost grows with the size of a value: a regular
    /// expression, a search, `$typed` or a SQL predicate.
    pub fn has_pattern(&self) -> bool {
        self.conditions.iter().any(|condition| match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => filters.iter().any(Filter::has_pattern),
            FilterCondition::Not(filter) => filter.has_pattern(),
            FilterCondition::Field { tests, .. } => tests.iter().any(FieldTest::has_pattern),
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => true,
        })
    }

    /// Whether it has a `$typed` test, which always applies directly to a field.
    pub fn has_typed_test(&self) -> bool {
        self.has_typed_test_where(|_| true)
    }

    /// Whether it has a `$typed` test whose result can depend on the SQL interpreter.
    pub(crate) fn has_interpreted_test(&self) -> bool {
        self.has_typed_test_where(|test| !test.is_null_test())
    }

    fn has_typed_test_where(&self, accepts: fn(&TypedTest) -> bool) -> bool {
        self.conditions.iter().any(|condition| match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => {
                filters.iter().any(|filter| filter.has_typed_test_where(accepts))
            }
            FilterCondition::Not(filter) => filter.has_typed_test_where(accepts),
            FilterCondition::Field { tests, .. } => {
                matches!(&tests[..], [FieldTest::Typed(test)] if accepts(test))
            }
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => false,
        })
    }

    /// Counts tests and listed values at any depth, which bounds the traversals of a document.
    pub(crate) fn tests(&self) -> usize {
        let tests = |condition: &FilterCondition| match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => filters.iter().map(Filter::tests).sum(),
            FilterCondition::Not(filter) => filter.tests(),
            FilterCondition::Field { tests, .. } => {
                tests.iter().map(FieldTest::tests).sum::<usize>()
            }
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => 1,
        };
        self.conditions.iter().map(tests).sum()
    }

    /// The reason, if any, that this filter is too slow to evaluate while other writes wait.
    pub(crate) fn too_slow_reason(&self) -> Option<String> {
        too_slow_reason(self.has_pattern(), self.tests())
    }

    /// Returns the ID if the filter is only a lookup of one ID.
    pub fn only_id(&self) -> Option<&str> {
        let [FilterCondition::Field { path, tests }] = &self.conditions[..] else { return None };
        let values = match &tests[..] {
            [FieldTest::Eq(value)] => std::slice::from_ref(value),
            [FieldTest::In(values)] => values.as_slice(),
            _ => return None,
        };
        // IDs are strings, so other values match no document.
        let mut ids = values.iter().filter_map(Value::as_str);
        ids.next().filter(|_| ids.next().is_none() && *path == FieldPath::id())
    }

    /// Calls `visit` with every document path that the filter reads.
    pub fn each_path(&self, visit: &mut dyn FnMut(&FieldPath)) {
        for condition in &self.conditions {
            match condition {
                FilterCondition::And(filters)
                | FilterCondition::Or(filters)
                | FilterCondition::Nor(filters) => {
                    filters.iter().for_each(|filter| filter.each_path(visit));
                }
                FilterCondition::Not(filter) => filter.each_path(visit),
                FilterCondition::Field { path, tests } => match &tests[..] {
                    [FieldTest::Typed(test)] if test.needs_verbatim() => {
                        visit(&path.clone().into_verbatim())
                    }
                    _ => visit(path),
                },
                FilterCondition::Text(condition) => condition.fields.iter().for_each(&mut *visit),
                FilterCondition::Predicate(it) => it.paths().iter().for_each(&mut *visit),
            }
        }
    }
}

/// One condition on a document.
#[derive(Clone, Debug, PartialEq)]
pub enum FilterCondition {
    /// `$and`: every one of these.
    And(Vec<Filter>),
    /// `$or`: at least one of these.
    Or(Vec<Filter>),
    /// `$nor`: none of these.
    Nor(Vec<Filter>),
    /// Top-level `$not`: the negation of this filter.
    Not(Filter),
    /// Conditions on a field.
    Field {
        /// The field's path.
        path: FieldPath,
        /// Tests that must all pass. They are independent: different array elements may satisfy
        /// different tests.
        tests: Vec<FieldTest>,
    },
    /// Top-level `$text`: a full-text search of the text index's fields.
    Text(TextCondition),
    /// `$sql` in a policy: this SQL expression is true.
    Predicate(RowPredicate),
}

/// One test of a field.
///
/// Unless noted otherwise, a test passes if any value at the path does, including the elements of
/// an array. It fails for a missing field.
#[derive(Clone, Debug, PartialEq)]
pub enum FieldTest {
    /// `$eq`: equal to this; `null` is also equal to missing.
    Eq(Value),
    /// `$ne`: the negation of `$eq`.
    Ne(Value),
    /// `$gt`: of the same type and greater.
    Gt(Value),
    /// `$gte`: of the same type and not less.
    Gte(Value),
    /// `$lt`: of the same type and less.
    Lt(Value),
    /// `$lte`: of the same type and not greater.
    Lte(Value),
    /// A `$gt`, `$gte`, `$lt` or `$lte` with a number on a SQL number column. The strings that
    /// store `-Infinity`, `Infinity` and `NaN` also pass, if they lie on that side of the bound.
    OrNonFinite(Box<FieldTest>),
    /// `$in`: `$eq` to one of these.
    In(ValueSet),
    /// `$nin`: the negation of `$in`.
    Nin(ValueSet),
    /// `$exists`: whether the field is present, even if it is null.
    Exists(bool),
    /// `$type`: of one of these types.
    Type(Vec<JsonType>),
    /// `$not` on a field: at least one of these tests fails.
    Not(Vec<FieldTest>),
    /// `$all`: `$eq` to each of these.
    All(ValueSet),
    /// `$elemMatch`: an array in which a single element satisfies the whole condition.
    ElemMatch(ElemMatch),
    /// `$size`: an array of this length.
    Size(u64),
    /// `$contains`: a string with this substring.
    Contains(String),
    /// `$startsWith`: a string with this prefix.
    StartsWith(String),
    /// `$regex`: a string in which this pattern is found.
    Regex(FilterRegex),
    /// `$text`: a full-text search of the field's strings, taken together.
    Text(TextTest),
    /// `$near`: a geo point or vector near the given one.
    Near(NearTest),
    /// `$within`: a geo point in this area.
    Within(PlaceArea),
    /// `$typed`: the whole field, read as a SQL type, passes this comparison.
    Typed(TypedTest),
    /// An index hint: a necessary condition that is derived from a SQL comparison.
    Hint(KeyHint),
}

fn too_slow_reason(has_pattern: bool, tests: usize) -> Option<String> {
    if has_pattern {
        return Some("cannot use $regex, $typed, $text, $near or $within".to_owned());
    }
    (tests > DECIDED_TESTS_MAX).then(|| {
        format!("can have at most {DECIDED_TESTS_MAX} comparisons and list values, but has {tests}")
    })
}

impl FieldTest {
    /// What an index can look up for a SQL condition.
    pub(crate) fn hints(&self) -> &[KeyHint] {
        match self {
            FieldTest::Hint(hint) => std::slice::from_ref(hint),
            FieldTest::Typed(test) => &test.bound.hints,
            _ => &[],
        }
    }

    /// The substrings that every matching string contains.
    pub(crate) fn find_substrings(&self) -> Option<SubstringSet> {
        match self {
            FieldTest::Hint(KeyHint(HintKind::Substrings(all))) => Some(all.clone()),
            FieldTest::Regex(pattern) => pattern.substrings().cloned(),
            FieldTest::Contains(part) => SubstringSet::from_literals(std::slice::from_ref(part)),
            _ => None,
        }
    }

    fn tests(&self) -> usize {
        match self {
            FieldTest::In(values) | FieldTest::Nin(values) | FieldTest::All(values) => {
                values.as_slice().len().max(1)
            }
            FieldTest::Not(tests) => tests.iter().map(FieldTest::tests).sum(),
            FieldTest::ElemMatch(wanted) => wanted.tests(),
            _ => 1,
        }
    }

    fn has_pattern(&self) -> bool {
        match self {
            FieldTest::Regex(_)
            | FieldTest::Typed(_)
            | FieldTest::Text(_)
            | FieldTest::Near(_)
            | FieldTest::Within(_) => true,
            FieldTest::Not(tests) => tests.iter().any(FieldTest::has_pattern),
            FieldTest::ElemMatch(wanted) => wanted.has_pattern(),
            _ => false,
        }
    }
}

impl FieldTest {
    fn has_search(&self) -> bool {
        match self {
            FieldTest::Text(_) | FieldTest::Near(_) | FieldTest::Within(_) => true,
            FieldTest::Not(tests) => tests.iter().any(FieldTest::has_search),
            FieldTest::ElemMatch(wanted) => wanted.has_search(),
            _ => false,
        }
    }
}

/// Condition of `$elemMatch` on an element.
#[derive(Clone, Debug, PartialEq)]
pub enum ElemMatch {
    /// Tests of the element itself. A nested array is not expanded.
    Value(Vec<FieldTest>),
    /// A filter on an element that is an object.
    Object(Filter),
}

impl ElemMatch {
    pub(crate) fn tests(&self) -> usize {
        match self {
            ElemMatch::Value(tests) => tests.iter().map(FieldTest::tests).sum(),
            ElemMatch::Object(filter) => filter.tests(),
        }
    }

    /// The reason, if any, that this condition is too slow to evaluate while other writes wait.
    pub(crate) fn too_slow_reason(&self) -> Option<String> {
        too_slow_reason(self.has_pattern(), self.tests())
    }

    fn has_search(&self) -> bool {
        match self {
            ElemMatch::Value(tests) => tests.iter().any(FieldTest::has_search),
            ElemMatch::Object(filter) => filter.has_search(),
        }
    }

    fn has_pattern(&self) -> bool {
        match self {
            ElemMatch::Value(tests) => tests.iter().any(FieldTest::has_pattern),
            ElemMatch::Object(filter) => filter.has_pattern(),
        }
    }
}

/// Sorted, distinct values, so that a lookup is a binary search.
#[derive(Clone, Debug, PartialEq)]
pub struct ValueSet(Vec<Value>);

impl ValueSet {
    /// Builds the set, keeping the first of any equal values.
    pub fn new(mut values: Vec<Value>) -> Self {
        values.sort_by(Value::compare);
        values.dedup_by(|later, earlier| later.equals(earlier));
        Self(values)
    }

    /// Its values, sorted.
    pub fn as_slice(&self) -> &[Value] {
        &self.0
    }

    /// Whether one of them equals `value`.
    pub fn contains(&self, value: &Value) -> bool {
        self.position(value).is_some()
    }

    /// The index of `value` in [`ValueSet::as_slice`].
    pub fn position(&self, value: &Value) -> Option<usize> {
        self.0.binary_search_by(|member| member.compare(value)).ok()
    }

    /// Whether null is one of them. It sorts first.
    pub fn contains_null(&self) -> bool {
        self.0.first().is_some_and(Value::is_null)
    }
}

/// A filter that matches no document.
pub(crate) fn nothing() -> Filter {
    let tests = vec![FieldTest::In(ValueSet::new(Vec::new()))];
    Filter { conditions: vec![FilterCondition::Field { path: FieldPath::id(), tests }] }
}
