//! The intermediate form between a SQL condition and a JSON filter: a tree of `AND` and `OR` over
//! tests of single fields. It has no `NOT`, because negations are pushed into the tests.
//!
//! A test can use an *optional variable*, such as `$auth.email`, which some callers lack. A native
//! policy admits nothing for such a caller, even if the test is only one side of an `OR`.
//! [`Formula::branches`] therefore splits the alternatives into separate policies.

use serde_json::{Map, Value, json};

/// The maximum number of comparisons and list values in a native policy.
const TESTS_MAX: usize = 64;
/// The maximum number of native policies into which one SQL policy is split.
const BRANCHES_MAX: usize = 16;
/// The maximum nesting of lookups (`$from`) in a policy.
pub(super) const LISTS_DEEP_MAX: usize = 3;

/// A condition on a document.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::translation) enum Formula {
    /// A conjunction. An empty one is always true.
    All(Vec<Formula>),
    /// A disjunction. An empty one is never true.
    Any(Vec<Formula>),
    /// A test of one field.
    Test(FieldCondition),
}

/// A test of a field.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::translation) struct FieldCondition {
    /// The path of the field, or the name of a variable.
    pub(in crate::translation) field: String,
    /// Operators, such as `{"$eq":"$auth.uid"}`.
    pub(in crate::translation) test: Value,
    /// Whether the test uses an optional variable.
    pub(in crate::translation) may_lack: bool,
}

impl Formula {
    pub(in crate::translation) const ALWAYS: Self = Self::All(Vec::new());
    pub(in crate::translation) const NEVER: Self = Self::Any(Vec::new());

    pub(super) fn constant(holds: bool) -> Self {
        if holds { Self::ALWAYS } else { Self::NEVER }
    }

    /// A test whose variables all callers have.
    pub(in crate::translation) fn test(field: &str, test: Value) -> Self {
        Self::Test(FieldCondition { field: field.to_owned(), test, may_lack: false })
    }

    /// The conjunction of `parts`, flattened and simplified.
    pub(crate) fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut all = Vec::new();
        for part in parts {
            match part {
                Self::All(parts) => all.extend(parts),
                Self::Any(parts) if parts.is_empty() => return Self::NEVER,
                part => all.push(part),
            }
        }
        Self::of(all, Self::All)
    }

    /// The disjunction of `parts`, flattened and simplified.
    pub(crate) fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut any = Vec::new();
        for part in parts {
            match part {
                Self::Any(parts) => any.extend(parts),
                Self::All(parts) if parts.is_empty() => return Self::ALWAYS,
                part => any.push(part),
            }
        }
        Self::of(any, Self::Any)
    }

    /// Removes duplicates, and combines the rest unless only one part remains.
    fn of(parts: Vec<Self>, combine: fn(Vec<Self>) -> Self) -> Self {
        let mut distinct: Vec<Self> = Vec::with_capacity(parts.len());
        for part in parts {
            if !distinct.contains(&part) {
                distinct.push(part);
            }
        }
        match distinct.len() {
            1 => distinct.remove(0),
            _ => combine(distinct),
        }
    }

    /// The conditions that must all hold.
    pub(in crate::translation) fn conjuncts(&self) -> &[Self] {
        match self {
            Self::All(parts) => parts,
            one => std::slice::from_ref(one),
        }
    }

    /// Whether the formula uses an optional variable.
    pub(in crate::translation) fn may_lack(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::may_lack),
            Self::Test(test) => test.may_lack,
        }
    }

    /// Whether the formula has a lookup in another collection.
    pub(in crate::translation) fn looks_elsewhere(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::looks_elsewhere),
            Self::Test(test) => membership(&test.test).is_some(),
        }
    }

    /// The deepest nesting of lookups in the formula.
    pub(in crate::translation) fn lists_deep(&self) -> usize {
        match self {
            Self::All(parts) | Self::Any(parts) => {
                parts.iter().map(Self::lists_deep).max().unwrap_or(0)
            }
            Self::Test(test) => lists_deep(&test.test),
        }
    }

    /// Splits the formula into alternatives, so that a caller who lacks a variable loses only those
    /// that use it. For example, `a AND (b OR email_test)` becomes `a AND b` and
    /// `a AND email_test`. Returns `None` if there would be more than [`BRANCHES_MAX`].
    pub(in crate::translation) fn branches(&self) -> Option<Vec<Self>> {
        let branches = match self {
            _ if !self.may_lack() => vec![self.clone()],
            Self::Test(_) => vec![self.clone()],
            Self::Any(parts) => {
                let certain = parts.iter().filter(|part| !part.may_lack()).cloned();
                let certain = Self::any(certain);
                let mut all = if certain == Self::NEVER { Vec::new() } else { vec![certain] };
                for part in parts.iter().filter(|part| part.may_lack()) {
                    all.extend(part.branches()?);
                }
                all
            }
            Self::All(parts) => {
                let mut all = vec![Self::ALWAYS];
                for part in parts {
                    let branches = part.branches()?;
                    let joined = all.iter().flat_map(|left| {
                        branches.iter().map(move |right| Self::all([left.clone(), right.clone()]))
                    });
                    all = joined.take(BRANCHES_MAX + 1).collect();
                }
                all
            }
        };
        (branches.len() <= BRANCHES_MAX).then_some(branches)
    }

    /// Returns an explanation if the formula exceeds [`TESTS_MAX`].
    pub(in crate::translation) fn too_long(&self) -> Option<String> {
        let tests = self.tests();
        (tests > TESTS_MAX).then(|| {
            format!(
                "the condition has {tests} comparisons and list values, but a policy can have \
                 at most {TESTS_MAX}"
            )
        })
    }

    /// Counts the comparisons and list values.
    fn tests(&self) -> usize {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().map(Self::tests).sum(),
            Self::Test(test) => {
                let lists = test.test.as_object().into_iter().flat_map(|tests| tests.values());
                lists
                    .map(|list| list.as_array().map_or(1, |values| values.len().max(1)))
                    .sum::<usize>()
                    .max(1)
            }
        }
    }

    /// Converts the formula to a JSON filter.
    pub(in crate::translation) fn to_filter(&self) -> Value {
        let mut filter = Map::new();
        // A JSON object has each key once, so further tests of the same key go into `$and`.
        let mut further = Vec::new();
        for part in self.conjuncts() {
            let (key, value) = match part {
                Self::Test(test) => (test.field.clone(), shorten_equality(&test.test)),
                Self::Any(parts) if parts.is_empty() => ("id".to_owned(), json!({ "$in": [] })),
                Self::Any(parts) => {
                    ("$or".to_owned(), parts.iter().map(Self::to_filter).collect::<Vec<_>>().into())
                }
                Self::All(_) => ("$and".to_owned(), json!([part.to_filter()])),
            };
            if filter.contains_key(&key) {
                further.push(Value::Object(Map::from_iter([(key, value)])));
            } else {
                filter.insert(key, value);
            }
        }
        if !further.is_empty() {
            filter.insert("$and".to_owned(), further.into());
        }
        Value::Object(filter)
    }
}

/// Tests that the caller has one of `roles`, or none of them if `is_wanted` is false.
pub(super) fn about_roles<'r>(
    roles: impl IntoIterator<Item = &'r String>,
    is_wanted: bool,
) -> Formula {
    let roles: Vec<&String> = roles.into_iter().collect();
    match (roles.is_empty(), is_wanted) {
        (true, true) => Formula::NEVER,
        (true, false) => Formula::ALWAYS,
        (false, true) => Formula::test("$auth.role", json!({ "$in": roles })),
        (false, false) => Formula::test("$auth.role", json!({ "$nin": roles })),
    }
}

/// The lookup (`{"$from": ...}`) of an `$in` or `$nin` test, if it has one.
pub(in crate::translation) fn membership(test: &Value) -> Option<&Map<String, Value>> {
    let list = test.get("$in").or_else(|| test.get("$nin"))?.as_object()?;
    list.contains_key("$from").then_some(list)
}

/// The deepest nesting of lookups in a part of a JSON filter.
fn lists_deep(part: &Value) -> usize {
    match part {
        Value::Object(members) => {
            let within = members.values().map(lists_deep).max().unwrap_or(0);
            within + usize::from(members.contains_key("$from"))
        }
        Value::Array(items) => items.iter().map(lists_deep).max().unwrap_or(0),
        _ => 0,
    }
}

/// Shortens `{"$eq": value}` to `value`.
fn shorten_equality(test: &Value) -> Value {
    match test.as_object() {
        Some(tests) if tests.len() == 1 => match tests.get("$eq") {
            Some(value) if !value.is_object() => value.clone(),
            _ => test.clone(),
        },
        _ => test.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacking(field: &str) -> Formula {
        let test = json!({ "$eq": "$auth.email" });
        Formula::Test(FieldCondition { field: field.to_owned(), test, may_lack: true })
    }

    #[test]
    fn formulas_become_filters() {
        let test = |field: &str| Formula::test(field, json!({ "$eq": 1 }));
        let either = |a, b| Formula::any([test(a), test(b)]);
        for (formula, filter) in [
            (Formula::ALWAYS, json!({})),
            (Formula::NEVER, json!({ "id": { "$in": [] } })),
            (Formula::all([test("a"), test("b"), test("a")]), json!({ "a": 1, "b": 1 })),
            (Formula::all([test("a"), Formula::NEVER]), json!({ "id": { "$in": [] } })),
            (Formula::any([test("a"), Formula::ALWAYS]), json!({})),
            (
                Formula::all([either("a", "b"), either("c", "d")]),
                json!({ "$or": [{ "a": 1 }, { "b": 1 }], "$and": [{ "$or": [{ "c": 1 }, { "d": 1 }] }] }),
            ),
        ] {
            assert_eq!(formula.to_filter(), filter);
        }
    }

    #[test]
    fn branches_keep_what_a_missing_variable_does_not_concern() {
        let open = Formula::test("open", json!({ "$eq": true }));
        let both = Formula::any([open.clone(), lacking("mail")]);
        assert_eq!(both.branches(), Some(vec![open.clone(), lacking("mail")]));
        let nested = Formula::all([Formula::test("a", json!({ "$eq": 1 })), both]);
        assert_eq!(nested.branches().map(|all| all.len()), Some(2));
        assert_eq!(open.branches(), Some(vec![open]));
    }
}
