//! Evaluates the SQL predicates of row-level security policies during a write. They read the state
//! before the current statement, except in volatile functions, and their work counts against the
//! command's budget.

use std::cell::OnceCell;

use aerodb_sql::SqlLimits;

use super::policy_lookups::StatementLookup;
use crate::catalog::policy::MembershipLookup;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::sql::source::{OverlaySource, WriteVisibility};
use crate::document::filter::MembershipQuery;
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::predicates::{CurrentState, PredicateRun};

/// Converts between two scales of work: one unit of the SQL interpreter takes as long as this many
/// units of the command's `WorkMeter`.
const WORK_UNITS_PER_SQL_UNIT: u64 = 12;

/// The `$from` lookups of the policies that a predicate meets.
struct PredicateLookup<'a> {
    lookup: &'a StatementLookup<'a>,
}

impl StatementLookup<'_> {
    /// Calls `work` with a predicate evaluator over the state before the statement, and charges its
    /// SQL work units to the command.
    pub(in crate::decide) fn with_predicate_run<T>(
        &self,
        work: impl FnOnce(&PredicateRun<'_>) -> Result<T, QueryError>,
    ) -> Result<T, DecideError> {
        let members = PredicateLookup { lookup: self };
        let applied = OnceCell::new();
        let units_left = self.meter.remaining() / WORK_UNITS_PER_SQL_UNIT;
        let steps_max = SqlLimits::WRITING.steps_max.min(units_left);
        let scans = OverlaySource {
            overlay: self.overlay,
            applied: &applied,
            visibility: WriteVisibility::All,
        };
        let earlier =
            OverlaySource { visibility: WriteVisibility::BeforeStatement(self.meter), ..scans };
        let is_written = |collection: u32| {
            self.overlay.hidden.has_marked(collection)
                || self.overlay.list_staged_ids(collection).next().is_some()
        };
        let limits = SqlLimits { steps_max, ..SqlLimits::WRITING };
        let session = self.overlay.sql.policy_session.clone();
        let mut run = PredicateRun::new(&earlier, &members, limits, session);
        // As in PostgreSQL, volatile functions also see the current statement's own writes, and
        // the commits after the opening of a cursor.
        let has_later_writes = self.is_for_write || self.overlay.earlier_revision().is_some();
        if has_later_writes {
            run.current = Some(CurrentState { scans: &scans, is_written: &is_written });
        }
        let result = work(&run);
        let kept = self.overlay.sql.policy_messages.borrow_mut().append(run.take_messages());
        let result = match result.and_then(|value| kept.map(|()| value)) {
            Ok(value) => Ok(value),
            Err(QueryError::Storage(error)) => return Err(error.into()),
            Err(QueryError::Policy(refused)) => Err(*refused),
            Err(other) => Err(refusal("query_too_expensive", other.to_string())),
        };
        let units = run.spent().saturating_mul(WORK_UNITS_PER_SQL_UNIT);
        self.meter.spend(usize::try_from(units).unwrap_or(usize::MAX))?;
        result.map_err(DecideError::Refused)
    }
}

impl MembershipLookup for PredicateLookup<'_> {
    type Error = QueryError;

    fn values(&self, query: &MembershipQuery) -> Result<Option<Vec<Value>>, QueryError> {
        self.lookup.values(query).map_err(|error| match error {
            DecideError::Refused(refused) => QueryError::Policy(Box::new(refused)),
            DecideError::Failed(error) => error.into(),
        })
    }

    fn is_too_large(&self, error: &QueryError) -> bool {
        matches!(error, QueryError::Policy(refused) if refused.code == "query_too_expensive")
    }
}
