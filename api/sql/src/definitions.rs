//! Commits the DDL statements (*definitions*) of a script that are outside a `BEGIN` block.
//!
//! If they start a *build*, which indexes or validates the rows of an existing table, they run
//! online: they commit first, and are undone if the build fails (see the module `online`).
//! Otherwise they commit as an ordinary transaction.

use std::sync::Arc;

use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use futures::FutureExt;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::errors::ScriptFailure;
use super::online::undo::DefinitionUndo;
use super::online::{BuildFailure, CommittedChange};
use super::planned_change::{DefinitionPlanner, PlannedChange};
use super::retries::retry_conflicts;
use super::script::{CheckedScript, ScriptTransaction};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

const AUDIT_ACTION: &str = "sql_defined";

/// Definitions that have committed.
pub(super) struct CommittedDefinitions {
    pub(super) revision: u64,
    pub(super) notices: Vec<proto::SqlNotice>,
    /// For an online change, the builds to wait for, and the undo to apply if they fail.
    pending: Option<(CommittedChange, DefinitionUndo)>,
}

/// Commits `transaction`, which contains only definitions, and waits for their builds. `cancel`
/// stops the builds and undoes the definitions.
pub(super) async fn run_definitions(
    state: &ApiState,
    caller: &Caller,
    script: &Arc<CheckedScript>,
    transaction: &ScriptTransaction,
    cancel: CancellationToken,
) -> Result<CommittedDefinitions, ScriptFailure> {
    let source = script.clone();
    let range = transaction.statements.clone();
    let planner =
        DefinitionPlanner::new(move |stored| source.plan_definitions(stored, range.clone()));
    let fail = |problem| ScriptFailure::of_definitions(problem, transaction, &script.statements);
    let attempt = || commit(state, caller, &planner, &transaction.audit_detail);
    let mut committed = retry_conflicts(attempt).boxed().await.map_err(fail)?;
    let Some((change, undo)) = committed.pending.take() else { return Ok(committed) };
    match change.wait_or_undo(state, caller, undo, cancel).await {
        Ok(warnings) => {
            committed.notices.extend(warnings);
            Ok(committed)
        }
        Err(BuildFailure::Undone(problem)) => Err(fail(problem)),
        Err(BuildFailure::Committed(problem)) => Err(ScriptFailure::after(problem, transaction)),
    }
}

/// Makes one attempt to plan and commit the definitions. It does not wait for their builds.
async fn commit(
    state: &ApiState,
    caller: &Caller,
    planner: &DefinitionPlanner,
    detail: &Value,
) -> Result<CommittedDefinitions, Problem> {
    let mut planned = PlannedChange::plan(state, caller, planner.clone()).await?;
    let notices = std::mem::take(&mut planned.notices);
    if planned.changes.is_empty() {
        let revision = planned.view.revision();
        return Ok(CommittedDefinitions { revision, notices, pending: None });
    }
    if planned.starts_build() {
        let result = planned.to_online().commit(state, caller, AUDIT_ACTION, detail.clone()).await;
        let change = result.map_err(|problem| planned.attribute(problem))?;
        let revision = change.revision;
        let pending = Some((change, planned.undo));
        return Ok(CommittedDefinitions { revision, notices, pending });
    }
    let entry = with_audit_entry(SystemWrite::new(), caller, AUDIT_ACTION, "sql", detail.clone())?;
    let transaction = planned.to_transaction()?;
    match transaction.commit(state, caller, entry).await {
        Ok(done) => Ok(CommittedDefinitions { revision: done.revision, notices, pending: None }),
        Err(problem) => Err(planned.attribute_step(state, caller, problem).await?),
    }
}
