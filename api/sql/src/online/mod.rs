//! Online DDL, the alternative to running DDL in a transaction. The catalog change commits first,
//! and background *builds* index and validate the existing rows afterwards, so no writer waits. If
//! a build fails, the change is reverted by an [`undo`].
//!
//! A migration that runs in steps stores its progress with each change, so that any client can
//! resume or revert it. A standalone change stores no progress, so it can run concurrently with
//! other DDL.

pub(crate) mod planned_change;
pub(crate) mod statements;
pub(crate) mod undo;

use aerodb_api_core::audit::write_with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use futures::FutureExt;
use proto::catalog_change::Change;
use proto::command::Op;
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use undo::DefinitionUndo;

use crate::base::errors::sql_problem;
use crate::base::retries::retry_conflicts;
use crate::catalog::builds::StartedBuilds;
use crate::catalog::changes::build_command;
use crate::online::planned_change::{DefinitionPlanner, PlannedChange};

/// A catalog change that commits before its builds.
pub(super) struct OnlineChange {
    pub(super) changes: Vec<Change>,
    /// A write that commits atomically with the changes, such as the progress of a migration.
    pub(super) record: SystemWrite,
    /// Data statements and preconditions that commit in the same command.
    pub(super) additions: proto::ApplyMigration,
}

/// An [`OnlineChange`] whose builds may still be running.
pub(super) struct CommittedChange {
    pub(super) revision: u64,
    builds: StartedBuilds,
}

/// Why the builds of a change have not succeeded.
pub(super) enum BuildFailure {
    /// The earlier definitions are in effect again.
    Undone(Problem),
    /// The new definitions remain, or may remain.
    Committed(Problem),
}

impl OnlineChange {
    /// Commits the change with an audit entry. If a change or statement is refused, the error's
    /// `index` member is its position.
    pub(super) async fn commit(
        self,
        state: &ApiState,
        caller: &Caller,
        action: &str,
        detail: Value,
    ) -> Result<CommittedChange, Problem> {
        let Self { changes, record, additions } = self;
        let builds = StartedBuilds::of(&changes);
        let catalog = build_command(changes, record)?;
        let op = if additions.statements.is_empty() && additions.unchanged_collections.is_empty() {
            Op::ChangeCatalog(catalog)
        } else {
            Op::ApplyMigration(proto::ApplyMigration { catalog: Some(catalog), ..additions })
        };
        let entry = (action, "sql", detail);
        let outcome = write_with_audit_entry(state, caller, (None, op), entry).await?;
        Ok(CommittedChange { revision: outcome.revision, builds })
    }
}

impl CommittedChange {
    /// Waits until the new constraints are enforced. Returns warnings about other indexes.
    pub(super) async fn wait(&self, state: &ApiState) -> Result<Vec<proto::SqlNotice>, Problem> {
        self.builds.wait(state, self.revision).await
    }

    /// Like [`Self::wait`], but applies `undo` if rows violate a constraint or `cancel` is
    /// triggered. It runs in its own task, so the undo happens even if the request is dropped.
    pub(super) async fn wait_or_undo(
        self,
        state: &ApiState,
        caller: &Caller,
        undo: DefinitionUndo,
        cancel: CancellationToken,
    ) -> Result<Vec<proto::SqlNotice>, BuildFailure> {
        let state = state.clone();
        let caller = caller.clone();
        let task = tokio::spawn(async move {
            let built = cancel.run_until_cancelled(self.wait(&state)).await;
            let violation = match built {
                Some(Ok(warnings)) => return Ok(warnings),
                Some(Err(problem)) if problem.status().is_server_error() => {
                    return Err(BuildFailure::Committed(problem));
                }
                Some(Err(problem)) => problem,
                None => return Err(report_cancel(undo.apply(&state, &caller).await)),
            };
            Err(report_violation(violation, undo.apply(&state, &caller).await))
        });
        task.await.unwrap_or_else(|error| Err(BuildFailure::Committed(Problem::internal(error))))
    }
}

/// Builds the failure of a cancelled build. `undone` is the result of reverting its change.
fn report_cancel(undone: Result<(), Problem>) -> BuildFailure {
    if let Err(failure) = undone {
        let detail = format!("the build could not be stopped: {}", failure.detail());
        return BuildFailure::Committed(Problem::new(Code::OutcomeUnknown, detail));
    }
    BuildFailure::Undone(sql_problem(sqlstate::QUERY_CANCELED, "the build was cancelled"))
}

/// Builds the failure of a build whose rows violate a constraint. `undone` is the result of
/// reverting its change.
fn report_violation(violation: Problem, undone: Result<(), Problem>) -> BuildFailure {
    let Err(failure) = undone else { return BuildFailure::Undone(violation) };
    let advice = format!(
        "the definitions could not be undone ({}), so the constraint is defined but not enforced; \
         drop it, fix the rows and create it again",
        failure.detail()
    );
    BuildFailure::Committed(violation.advising(&advice))
}

/// Commits definitions that were in force on these rows before, as an undo, a restore or an
/// adoption does. Returns the revision without waiting for their builds.
pub(super) async fn reinstate(
    state: &ApiState,
    caller: &Caller,
    planner: DefinitionPlanner,
    action: &str,
    detail: Value,
) -> Result<u64, Problem> {
    retry_conflicts(|| try_reinstate(state, caller, &planner, action, &detail)).boxed().await
}

async fn try_reinstate(
    state: &ApiState,
    caller: &Caller,
    planner: &DefinitionPlanner,
    action: &str,
    detail: &Value,
) -> Result<u64, Problem> {
    let planned = PlannedChange::plan(state, caller, planner.clone()).await?;
    if planned.changes.is_empty() {
        return Ok(planned.view.revision());
    }
    let committed = planned.to_online().commit(state, caller, action, detail.clone()).await;
    committed.map(|it| it.revision).map_err(|problem| planned.attribute(problem))
}
