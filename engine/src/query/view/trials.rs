//! Dry runs of policies against the documents of a view.

use aerodb_sql::base::sqlstate;
use std::cell::RefCell;
use std::sync::Arc;

use super::{QueryError, StateView};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{
    CollectionPolicies, DocumentAccess, MembershipLookup, PolicySide, PolicyTrial, PredicateInputs,
    TrialDocuments, TrialVerdict, lookup_test_values,
};
use crate::document::filter::{MembershipQuery, PredicateOutcome, RowPredicate};
use crate::document::json::Value;

impl StateView {
    /// Evaluates the hypothetical operation `trial` against `policies`, which can be unsaved
    /// drafts. `given` has test documents by collection; a policy's `$from` lookups read these
    /// instead of that collection's stored documents.
    ///
    /// # Errors
    /// If a `$from` lookup returns too many values, or the storage fails.
    pub fn verdict(
        &self,
        policies: &CollectionPolicies,
        trial: &PolicyTrial<'_>,
        given: &TrialDocuments,
    ) -> Result<TrialVerdict, QueryError> {
        let lookup = TrialViewLookup { view: self, given, predicates: RefCell::default() };
        let verdict = policies.verdict_in(trial, &lookup)?;
        let predicates = lookup.predicates.into_inner();
        predicates.iter().find_map(RowPredicate::find_failure).map_or(Ok(verdict), Err)
    }

    /// Determines which documents `who` could read under `policies`, which can be unsaved drafts.
    /// Their lookups can block on disk I/O.
    ///
    /// # Errors
    /// As [`StateView::verdict`].
    pub fn readable_by(
        &self,
        policies: &CollectionPolicies,
        who: &Principal,
        now_ms: u64,
    ) -> Result<DocumentAccess, QueryError> {
        if !who.is_bound_by_policies() {
            return Ok(DocumentAccess::Open);
        }
        Ok(policies.rules(who, AccessOperation::Select, PolicySide::Before, now_ms, self)?.access())
    }
}

/// Looks up the given documents, and those of a view for all other collections.
struct TrialViewLookup<'a> {
    view: &'a StateView,
    given: &'a TrialDocuments,
    /// The prepared predicates. A failure of any of them fails the dry run.
    predicates: RefCell<Vec<RowPredicate>>,
}

impl MembershipLookup for TrialViewLookup<'_> {
    type Error = QueryError;

    fn values(&self, membership: &MembershipQuery) -> Result<Option<Vec<Value>>, QueryError> {
        match lookup_test_values(membership, self.given).map_err(QueryError::TooExpensive)? {
            Some(values) => Ok(Some(values)),
            None => self.view.values(membership),
        }
    }

    fn prepare_predicate(
        &self,
        policies: &CollectionPolicies,
        caller: (&Principal, u64),
        source: Arc<str>,
    ) -> Result<PredicateOutcome, QueryError> {
        if !self.given.is_empty() {
            let read = PredicateInputs::of(&self.view.catalog, &source).collections;
            let mut given = self.given.keys().filter_map(|name| self.view.collection(name));
            if let Some(collection) = given.find(|collection| read.contains(&collection.id)) {
                let message = format!(
                    "a `$sql` predicate reads the stored documents of {:?}: remove this \
                     collection from `others`",
                    collection.name
                );
                let error = aerodb_sql::SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
                return Err(QueryError::Policy(Box::new(crate::catalog::sql::to_refusal(&error))));
            }
        }
        let outcome = self.view.bind_predicate(policies, caller, source)?;
        if let PredicateOutcome::PerRow(predicate) = &outcome {
            self.predicates.borrow_mut().push(predicate.clone());
        }
        Ok(outcome)
    }
}
