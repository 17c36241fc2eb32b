//! Binds the SQL predicates (expressions) of policies to a [`StateView`], from which their
//! subqueries read. A query can then evaluate them as part of its filter.
//!
//! The interpreter counts *SQL work units*. Filters use the finer units of a `WorkMeter`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use aerodb_proto::Collection;
use aerodb_sql::{JsonValue, SqlLimits};

use super::{QueryError, StateView};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{
    CollectionPolicies, DocumentAccess, MembershipLookup, PolicySide, PredicateInputs,
};
use crate::document::filter::{Filter, PredicateEvaluator, PredicateOutcome, RowTest};
use crate::document::json::Value;
use crate::query::predicates::PredicateRun;

/// The claims that change whenever a third party refreshes a token.
const REFRESHED_CLAIMS: [&str; 4] = ["iat", "exp", "nbf", "jti"];
/// The budget for evaluating a predicate once. The deadline is not checked during an evaluation.
const EVALUATION_UNITS_MAX: u64 = 4_000_000;
/// The total budget of one predicate over all documents of a read.
const READ_UNITS_MAX: u64 = SqlLimits::READING.steps_max;
/// The work units of a `WorkMeter` that one SQL work unit counts as.
const WORK_UNITS_PER_SQL_UNIT: u64 = 32;

/// Evaluates a predicate with lookups in a view.
struct ViewEvaluator {
    view: StateView,
    /// The SQL work units used by all evaluations so far.
    spent: AtomicU64,
    /// The first error, after which every evaluation fails.
    failure: OnceLock<QueryError>,
}

impl PredicateEvaluator for ViewEvaluator {
    /// Whether `document` passes, and the units of the `WorkMeter` that it has used. `None` after
    /// an error.
    fn evaluate(&self, predicate: &dyn RowTest, document: &Value) -> Option<(bool, usize)> {
        if self.failure.get().is_some() {
            return None;
        }
        let units_left = READ_UNITS_MAX.saturating_sub(self.spent.load(Ordering::Relaxed));
        let run = self.view.begin_predicate_run(units_left.min(EVALUATION_UNITS_MAX));
        let result = self.view.deliver_messages(&run, run.test(predicate, document));
        self.spent.fetch_add(run.spent(), Ordering::Relaxed);
        let units = usize::try_from(run.spent() * WORK_UNITS_PER_SQL_UNIT).unwrap_or(usize::MAX);
        let holds = result.map_err(|failure| self.failure.get_or_init(|| failure)).ok()?;
        Some((holds, units))
    }

    fn failure(&self) -> Option<QueryError> {
        self.failure.get().cloned()
    }
}

impl StateView {
    fn begin_predicate_run(&self, steps_max: u64) -> PredicateRun<'_> {
        let limits = SqlLimits { steps_max, ..SqlLimits::READING };
        PredicateRun::new(self, self, limits, self.policy_session.clone())
    }

    /// Passes the messages of `run` to the request, and returns its `result`.
    fn deliver_messages<T>(
        &self,
        run: &PredicateRun<'_>,
        result: Result<T, QueryError>,
    ) -> Result<T, QueryError> {
        let messages = run.take_messages();
        if let Some(pending) = &self.policy_messages
            && (!messages.is_empty() || result.is_err())
        {
            let mut pending = pending.lock();
            let kept = pending.append(messages);
            // A read that fails is rolled back.
            if result.is_err() || kept.is_err() {
                pending.notifications.clear();
            }
            return result.and_then(|value| kept.map(|()| value));
        }
        result
    }

    /// Prepares a predicate whose remaining lookups read this view.
    pub(super) fn bind_predicate(
        &self,
        policies: &CollectionPolicies,
        caller: (&Principal, u64),
        source: Arc<str>,
    ) -> Result<PredicateOutcome, QueryError> {
        let run = self.begin_predicate_run(EVALUATION_UNITS_MAX);
        let mut outcome =
            self.deliver_messages(&run, run.prepare_predicate(policies, caller, source))?;
        if let PredicateOutcome::PerRow(predicate) = &mut outcome {
            predicate.evaluator = Some(Arc::new(ViewEvaluator {
                view: self.with_snapshot(self.snapshot.clone()),
                spent: AtomicU64::new(run.spent()),
                failure: OnceLock::new(),
            }));
        }
        Ok(outcome)
    }

    /// Carries a caller's read access over to this view. `read_filter` has the policies as resolved
    /// in an earlier view. If it has SQL predicates, which are bound to that view, the policies are
    /// resolved again.
    ///
    /// # Errors
    /// As [`StateView::access`].
    pub fn renew_read_access(
        &self,
        collection: &Collection,
        read_filter: &Filter,
    ) -> Result<DocumentAccess, QueryError> {
        let Some(caller) = read_filter.find_in_predicates(&mut |it| it.find_caller()) else {
            return Ok(DocumentAccess::Where(read_filter.clone()));
        };
        let (select, now_ms) = (AccessOperation::Select, caller.now_ms.max(self.time_ms()));
        let mut view = self.with_snapshot(self.snapshot.clone());
        view.policy_session.zone = Some(caller.zone.clone());
        view.access(collection, &caller.who, select, PolicySide::Before, now_ms)
    }

    /// A fingerprint of what the SQL predicates of `read_filter` read besides the tested document:
    /// other collections, the catalog, the time and the caller. Empty without predicates.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn mark_predicate_inputs(&self, read_filter: &Filter) -> Result<String, QueryError> {
        let mut predicates = Vec::new();
        read_filter.find_in_predicates::<()>(&mut |predicate| {
            predicates.extend(predicate.find_caller().map(|it| (predicate.source.clone(), it)));
            None
        });
        let mut mark = String::new();
        for (source, caller) in predicates {
            let inputs = PredicateInputs::of(&self.catalog, &source);
            let collections = inputs.collections.iter().filter_map(|id| self.catalog.by_id(*id));
            let events = collections.map(|collection| self.events_mark(collection));
            let events = events.collect::<Result<Vec<_>, _>>()?;
            let (catalog, time) =
                (self.catalog_revision(), inputs.reads_time.then_some(caller.now_ms));
            let mut described = caller.described.clone();
            if let Some(claims) = &mut described.claims {
                let mut members = claims.members().to_vec();
                members.retain(|(name, _)| {
                    !REFRESHED_CLAIMS.contains(&&**name) || inputs.reads_claim(&self.catalog, name)
                });
                *claims = JsonValue::object(members);
            }
            let zone = caller.zone.to_key().unwrap_or_default();
            mark.push_str(&format!("\n{catalog} {events:?} {time:?} {described:?}{zone}"));
        }
        Ok(mark)
    }
}
