//! `$from` lookups of a SQL table's policies that are too large to list.
//!
//! A subquery has no such limit in PostgreSQL, so each lookup then becomes a predicate that looks
//! up only the values of one document. Its source is the JSON of the condition.

use std::cell::RefCell;
use std::sync::Arc;

use super::predicates::{PredicateCaller, PredicateRun};
use super::{CollectionPolicies, MembershipLookup, PolicyScope, PolicyVariables, add_values};
use crate::date_time::InCollection;
use crate::error::Error;
use crate::filter::{
    FieldTest, Filter, FilterCondition, MembershipQuery, ResolvedFilter, RowTest, ValueSet,
};
use crate::json::{self, FieldPath, Value};
use crate::view::QueryError;

/// The SQL steps that the lookup for one document counts as.
const LOOKUP_STEPS: u64 = 200;

fn build_object(key: &str, value: Value) -> Value {
    Value::Object(vec![(key.to_owned(), value)])
}

/// `template` with each test of a field against a lookup replaced by a predicate.
pub(super) fn defer_lookups(template: &Value) -> Value {
    let Some(members) = template.as_object() else { return template.clone() };
    let has_lookup = |tests: &Value| {
        ["$in", "$nin"].iter().filter_map(|it| tests.get(it)).any(|it| it.get("$from").is_some())
    };
    let conditions = members.iter().map(|(key, operand)| match (key.as_str(), operand) {
        ("$and" | "$or", Value::Array(all)) => {
            build_object(key, Value::Array(all.iter().map(defer_lookups).collect()))
        }
        _ if !key.starts_with('$') && has_lookup(operand) => {
            let source = build_object(key, operand.clone()).to_bytes();
            build_object("$sql", Value::String(String::from_utf8_lossy(&source).into_owned()))
        }
        _ => build_object(key, operand.clone()),
    });
    let mut conditions: Vec<Value> = conditions.collect();
    match conditions.len() {
        0 => template.clone(),
        1 => conditions.remove(0),
        _ => build_object("$and", Value::Array(conditions)),
    }
}

/// A test of one field against a lookup.
pub(super) struct DeferredLookup {
    condition: Value,
    path: FieldPath,
    caller: Arc<PredicateCaller>,
    date_time_fields: Vec<String>,
}

impl DeferredLookup {
    /// Reads a predicate that [`defer_lookups`] has written. No SQL expression starts with a brace.
    pub(super) fn parse(
        policies: &CollectionPolicies,
        source: &str,
        caller: &Arc<PredicateCaller>,
    ) -> Result<Option<Self>, Error> {
        if !source.starts_with('{') {
            return Ok(None);
        }
        let condition = json::parse(source.as_bytes(), &json::STORED);
        let condition = condition.map_err(|error| Error::malformed("a policy", error))?;
        let field = condition.as_object().and_then(<[_]>::first);
        let path = field.and_then(|(name, _)| FieldPath::parse(name).ok());
        let (caller, date_time_fields) = (caller.clone(), policies.date_time_fields.clone());
        Ok(path.map(|path| Self { condition, path, caller, date_time_fields }))
    }
}

impl RowTest for DeferredLookup {
    fn paths(&self) -> &[FieldPath] {
        std::slice::from_ref(&self.path)
    }

    fn test(&self, run: &PredicateRun<'_>, document: &Value) -> Result<bool, QueryError> {
        run.spend(LOOKUP_STEPS)?;
        let mut candidates = Vec::new();
        add_values(&self.path, document, &mut candidates);
        candidates.retain(|value| !value.is_null());
        let scope = PolicyScope {
            variables: PolicyVariables::of(&self.caller.who, self.caller.now_ms),
            lookup: &NarrowedLookup { run, candidates },
            failure: RefCell::default(),
        };
        let parsed = Filter::parse_in(&self.condition, &scope);
        if let Some(failure) = scope.failure.take() {
            return Err(failure);
        }
        let Ok(ResolvedFilter::Filter(filter)) = parsed else { return Ok(false) };
        Ok(filter.comparing_date_times(&self.date_time_fields).matches(document))
    }
}

/// Lists only those values of the outermost lookup that a document has.
struct NarrowedLookup<'r, 'a> {
    run: &'r PredicateRun<'a>,
    candidates: Vec<Value>,
}

impl MembershipLookup for NarrowedLookup<'_, '_> {
    type Error = QueryError;

    fn values(&self, of: &MembershipQuery) -> Result<Option<Vec<Value>>, QueryError> {
        if of.depth > 0 {
            self.run.spend(LOOKUP_STEPS)?;
            return self.run.values(of);
        }
        let mut narrowed = of.clone();
        let tests = vec![FieldTest::In(ValueSet::new(self.candidates.clone()))];
        narrowed
            .filter
            .conditions
            .insert(0, FilterCondition::Field { path: of.field.clone(), tests });
        self.run.values(&narrowed)
    }
}
