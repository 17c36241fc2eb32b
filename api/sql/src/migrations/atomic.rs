//! Applies a migration file atomically: one transaction runs its statements and records it in the
//! *ledger*, the list of applied migrations.
//!
//! If that is not possible, the file runs *in steps*, each of which commits separately (see the
//! module `runner`). This module also decides which of the two applies.

use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use serde::Serialize;
use utoipa::ToSchema;

use super::super::errors::{has_sqlstate, sql_problem};
use super::super::transaction::PlannedTransaction;
use super::super::{builds, run_planner};
use super::records::{MigrationLedger, MigrationPlan, MigrationProgress, RunState};
use super::runner::{
    BUILD_POLL_INTERVAL, MigrationRunner, describe_for_audit, exceeds_limit, is_too_slow,
};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::{Code, Problem};

/// A file that contains this line always runs in steps, and is never tried as one transaction.
pub(super) const NO_TRANSACTION: &str = "-- aerodb:no-transaction";

/// The warning for a file that has `LOCK` and runs in steps, where a lock ends with its step. An
/// atomic file needs no warning, because it is serializable even without its locks.
pub(super) const LOCK_WARNING: &str = "LOCK does not block writers between steps; stop them first";

/// The reason that is reported when a file falls back to steps because of [`is_lock_conflict`].
pub(super) const LOCK_CONFLICT: &str = "other transactions hold locks that it needs";

/// Whether a file takes effect completely or not at all.
#[derive(Serialize, ToSchema)]
pub(crate) struct MigrationAtomicity {
    version: String,
    is_atomic: bool,
    /// Why it is not atomic, or whose writers wait for it.
    remark: Option<String>,
}

impl MigrationAtomicity {
    /// Makes `waits`, which says whose writers will be blocked, the remark of an atomic file.
    /// Clients print the remark after the words "is atomic".
    pub(super) fn with_waits(mut self, waits: Option<String>) -> Self {
        if self.is_atomic
            && let Some(waits) = waits
        {
            self.remark = Some(format!("but {waits}"));
        }
        self
    }
}

/// The result of [`MigrationRunner::apply_atomically`].
pub(super) enum AtomicOutcome {
    /// The file has committed, with these warnings.
    Applied(Vec<String>),
    /// The file's contents require it to run in steps.
    NeedsSteps,
    /// The file could normally be atomic, but must run in steps for this reason, such as a lock
    /// conflict.
    Prevented(String),
}

/// Checks that the file's contents allow it to run as one transaction. The error is the reason why
/// it must run in steps.
pub(super) fn check_contents(plan: &MigrationPlan) -> Result<(), String> {
    plan.online_request.map_or(Ok(()), |request| Err(request.describe()))
}

/// Checks that the cluster's state allows the file to run as one transaction. Fails with the reason
/// if one of its tables has an unfinished or failed index build or validation. The file then runs
/// in steps, which wait for that build and report its failure.
pub(super) fn check_settled(view: &StateView, plan: &MigrationPlan) -> Result<(), String> {
    let mut tables = plan.originals.keys().filter_map(|name| view.collection(name));
    match tables.find(|table| !matches!(builds::is_building(table), Ok(false))) {
        Some(table) => {
            Err(format!("{} has an unfinished or failed index or validation", table.name))
        }
        None => Ok(()),
    }
}

/// Whether a table whose rows the file can change has a running index build or validation.
pub(super) fn has_running_build(view: &StateView, plan: &MigrationPlan) -> bool {
    let mut tables = plan.affected.iter().filter_map(|name| view.collection(name));
    tables.any(|table| matches!(builds::is_building(&table), Ok(true)))
}

/// Refuses to fall back to steps if the file is safe only as one transaction, as it is with
/// `TRUNCATE ... RESTART IDENTITY`. `reason` says why it cannot be atomic.
pub(super) fn check_allows_steps(plan: &MigrationPlan, reason: &str) -> Result<(), Problem> {
    if !plan.script.restarts_identity {
        return Ok(());
    }
    let message = format!(
        "RESTART IDENTITY of a table with rows needs an atomic migration, but {reason}: move the \
         TRUNCATE to a separate file"
    );
    Err(sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

/// Whether a transaction has failed with a lock timeout or a deadlock, after which the file can run
/// in steps. A failed `NOWAIT` has the same SQLSTATE as a timeout but must fail the file, so the
/// HTTP status is checked too.
pub(super) fn is_lock_conflict(problem: &Problem) -> bool {
    let is_timeout = is_too_slow(problem) && has_sqlstate(problem, sqlstate::LOCK_NOT_AVAILABLE);
    is_timeout || has_sqlstate(problem, sqlstate::DEADLOCK_DETECTED)
}

/// If the file has exceeded a limit of one transaction, adds advice to run it in steps.
pub(super) fn recommend_steps(problem: Problem) -> Problem {
    if exceeds_limit(&problem) {
        problem.advising(&format!("the line `{NO_TRANSACTION}` runs the file in steps"))
    } else {
        problem
    }
}

/// Predicts whether the file will run as one transaction, without running it.
pub(super) fn describe_atomicity(
    version: &str,
    plan: &MigrationPlan,
    view: &StateView,
) -> MigrationAtomicity {
    let contents = check_contents(plan);
    let (is_atomic, remark) = match check_settled(view, plan).and(contents) {
        Ok(()) => (true, None),
        Err(reason) if plan.script.locks_tables => {
            (false, Some(format!("{reason}. {LOCK_WARNING}")))
        }
        Err(reason) => (false, Some(reason)),
    };
    MigrationAtomicity { version: version.to_owned(), is_atomic, remark }
}

impl MigrationRunner<'_> {
    /// Applies and records the file that was planned on `view`, if it can be one transaction.
    pub(super) async fn apply_atomically(
        &self,
        view: &Arc<StateView>,
        plan: &Arc<MigrationPlan>,
        progress: &MigrationProgress,
    ) -> Result<AtomicOutcome, Problem> {
        // This comes first, so that a refused bucket also fails a file before its first step.
        let buckets = plan.script.buckets.clone();
        let record = self.add_bucket_changes(view, buckets, RunState::require_none()?).await?;
        if check_contents(plan).is_err() {
            return Ok(AtomicOutcome::NeedsSteps);
        }
        if let Err(reason) = check_settled(view, plan) {
            check_allows_steps(plan, &reason)?;
            return Ok(AtomicOutcome::Prevented(reason));
        }
        let mut ledger = MigrationLedger::read(view)?;
        ledger.record(progress.to_applied(self.state.now_ms()));
        let record = ledger.save(record)?;
        match self.apply_transaction(view, plan, record, progress).await {
            // A large transaction cannot spill a table's rows to the log while a constraint on that
            // table is being built. Wait for the build, and then return a conflict, which makes the
            // caller try again.
            Err(problem) if exceeds_limit(&problem) && has_running_build(view, plan) => {
                while has_running_build(&*self.state.local()?, plan) {
                    tokio::time::sleep(BUILD_POLL_INTERVAL).await;
                }
                Err(Problem::new(Code::Conflict, "an index was being built: retry the request"))
            }
            // `RESTART IDENTITY` is safe only in one transaction, so do not fall back to steps.
            Err(problem) if plan.script.restarts_identity => Err(problem),
            Err(problem) if is_lock_conflict(&problem) => {
                Ok(AtomicOutcome::Prevented(LOCK_CONFLICT.to_owned()))
            }
            other => other.map_err(recommend_steps),
        }
    }

    /// Runs the file's steps as one transaction, which also commits `record`, which has the ledger
    /// and the buckets, and an audit entry.
    async fn apply_transaction(
        &self,
        view: &Arc<StateView>,
        plan: &Arc<MigrationPlan>,
        record: SystemWrite,
        progress: &MigrationProgress,
    ) -> Result<AtomicOutcome, Problem> {
        let detail = describe_for_audit(progress);
        let record = with_audit_entry(record, self.caller, "sql_migration_applied", "sql", detail)?;
        let state = self.state.clone();
        let view = view.clone();
        let plan = plan.clone();
        let build = move || {
            let mut transaction = PlannedTransaction::build(&state, &view, &plan.script.steps)?;
            transaction.discard_rows();
            transaction.split_if_large(&state)
        };
        let transaction = run_planner(self.state, self.caller, build).await?;
        let committed = transaction.commit(self.state, self.caller, record).await?;
        let warnings = committed.build_warnings.into_iter().map(|notice| notice.message);
        Ok(AtomicOutcome::Applied(warnings.collect()))
    }
}
