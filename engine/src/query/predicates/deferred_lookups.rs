//! Per-document evaluation of `$from` lookups in the policies of SQL tables.
//!
//! A `$from` lookup normally expands to a bounded list of values from another collection. A
//! PostgreSQL subquery has no such bound, so if a list is too long, the lookup is *deferred*: it
//! becomes a predicate that looks up only the values of the document being tested. The source of
//! that predicate is the JSON of the condition instead of SQL.

use std::cell::RefCell;
use std::sync::Arc;

use super::{PredicateCaller, PredicateRun};
use crate::catalog::policy::{
    CollectionPolicies, MembershipLookup, PolicyScope, PolicyVariables, add_values,
};
use crate::document::date_time::InCollection;
use crate::document::filter::{
    FieldTest, Filter, FilterCondition, MembershipQuery, ResolvedFilter, RowTest, ValueSet,
};
use crate::document::json::{self, FieldPath, Value};
use crate::document::query_error::QueryError;
use crate::storage::error::Error;

/// The SQL work units that the lookup for one document counts as.
const LOOKUP_UNITS: u64 = 200;

/// A test of one field against a lookup.
pub(super) struct DeferredLookup {
    condition: Value,
    path: FieldPath,
    caller: Arc<PredicateCaller>,
    date_time_fields: Vec<String>,
}

impl DeferredLookup {
    /// Parses a predicate that `defer_lookups` has written. Returns `None` for a SQL predicate,
    /// which never starts with a brace.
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
}

impl DeferredLookup {
    /// Whether the lookup admits `document`.
    pub(super) fn test(
        &self,
        run: &PredicateRun<'_>,
        document: &Value,
    ) -> Result<bool, QueryError> {
        run.spend(LOOKUP_UNITS)?;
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

/// Resolves a `$from` lookup with the added condition that the value is among `candidates`, the
/// values of the document being tested. Nested lookups are not restricted.
struct NarrowedLookup<'r, 'a> {
    run: &'r PredicateRun<'a>,
    candidates: Vec<Value>,
}

impl MembershipLookup for NarrowedLookup<'_, '_> {
    type Error = QueryError;

    fn values(&self, membership: &MembershipQuery) -> Result<Option<Vec<Value>>, QueryError> {
        if membership.depth > 0 {
            self.run.spend(LOOKUP_UNITS)?;
            return self.run.values(membership);
        }
        let mut narrowed = membership.clone();
        let tests = vec![FieldTest::In(ValueSet::new(self.candidates.clone()))];
        narrowed
            .filter
            .conditions
            .insert(0, FilterCondition::Field { path: membership.field.clone(), tests });
        self.run.values(&narrowed)
    }
}
