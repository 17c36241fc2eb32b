//! Conditions on a document, put together from tests of its fields.

use serde_json::{Map, Value, json};

/// Tests and listed values of a policy at most.
const TESTS_MAX: usize = 64;
/// Policies that one policy is taken apart into at most.
const BRANCHES_MAX: usize = 16;
/// How deep the lookups of a policy can be nested.
pub(super) const LISTS_DEEP_MAX: usize = 3;

/// When a document satisfies a rule.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::translation) enum Formula {
    /// All of these hold. Of none: always.
    All(Vec<Formula>),
    /// One of these holds. Of none: never.
    Any(Vec<Formula>),
    /// A field has a value.
    Test(FieldCondition),
}

/// A test of a field.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::translation) struct FieldCondition {
    /// The path.
    pub(in crate::translation) field: String,
    /// Operators, such as `{"$eq":"$auth.uid"}`.
    pub(in crate::translation) test: Value,
    /// It has a variable that some callers lack. For them the whole policy does not hold.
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

    /// All of `parts` hold.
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

    /// One of `parts` holds.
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

    fn of(parts: Vec<Self>, whole: fn(Vec<Self>) -> Self) -> Self {
        let mut different: Vec<Self> = Vec::with_capacity(parts.len());
        for part in parts {
            if !different.contains(&part) {
                different.push(part);
            }
        }
        match different.len() {
            1 => different.remove(0),
            _ => whole(different),
        }
    }

    /// The conditions that must all hold.
    pub(in crate::translation) fn conjuncts(&self) -> &[Self] {
        match self {
            Self::All(parts) => parts,
            one => std::slice::from_ref(one),
        }
    }

    /// Whether some callers lack a variable in it.
    pub(in crate::translation) fn may_lack(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::may_lack),
            Self::Test(test) => test.may_lack,
        }
    }

    /// Whether it asks another collection.
    pub(in crate::translation) fn looks_elsewhere(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::looks_elsewhere),
            Self::Test(test) => membership(&test.test).is_some(),
        }
    }

    /// How many lists of other collections stand within each other in it.
    pub(in crate::translation) fn lists_deep(&self) -> usize {
        match self {
            Self::All(parts) | Self::Any(parts) => {
                parts.iter().map(Self::lists_deep).max().unwrap_or(0)
            }
            Self::Test(test) => lists_deep(&test.test),
        }
    }

    /// Formulas of which one has to hold, such that a caller without a variable loses only those
    /// that name it. `None`: they are too many.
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

    /// Why no policy can have it, if that is so.
    pub(in crate::translation) fn too_long(&self) -> Option<String> {
        let tests = self.tests();
        (tests > TESTS_MAX).then(|| {
            format!(
                "the condition has {tests} comparisons and list values, but a policy can have \
                 at most {TESTS_MAX}"
            )
        })
    }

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

    /// The filter that says this.
    pub(in crate::translation) fn to_filter(&self) -> Value {
        let mut filter = Map::new();
        let mut further = Vec::new();
        for part in self.conjuncts() {
            let (key, value) = match part {
                Self::Test(test) => (test.field.clone(), short(&test.test)),
                Self::Any(parts) if parts.is_empty() => ("id".to_owned(), json!({ "$in": [] })),
                Self::Any(parts) => {
                    ("$or".to_owned(), parts.iter().map(Self::to_filter).collect::<Vec<_>>().into())
                }
                Self::All(_) => ("$and".to_owned(), json!([part.to_filter()])),
            };
            match filter.contains_key(&key) {
                false => drop(filter.insert(key, value)),
                true => further.push(Value::Object(Map::from_iter([(key, value)]))),
            }
        }
        if !further.is_empty() {
            filter.insert("$and".to_owned(), further.into());
        }
        Value::Object(filter)
    }
}

/// Whether the caller has one of these roles, or (`is_wanted` is false) none.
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

/// `{"$from":…}` in a test.
pub(in crate::translation) fn membership(test: &Value) -> Option<&Map<String, Value>> {
    let list = test.get("$in").or_else(|| test.get("$nin"))?.as_object()?;
    list.contains_key("$from").then_some(list)
}

/// The same of a part of a filter.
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

/// A test of equality alone is written as the value.
fn short(test: &Value) -> Value {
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
