//! Commits the definitions of a script or a connection online, and waits for their builds.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_proto as proto;
use futures::FutureExt;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::planned_change::{DefinitionPlanner, PlannedChange};
use super::{BuildFailure, CommittedChange};
use crate::base::retries::retry_conflicts;

/// Definitions that can run online.
pub(crate) struct OnlineDefinitions {
    pub(crate) planner: DefinitionPlanner,
    pub(crate) condition: OnlineCondition,
    /// The statements for the audit log.
    pub(crate) audit_detail: Value,
    /// Stops the builds, and undoes the definitions.
    pub(crate) cancel: CancellationToken,
}

/// When definitions commit online.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnlineCondition {
    /// Only if they index or validate an existing table.
    StartsBuild,
    Always,
}

/// The result of [`OnlineDefinitions::run`].
pub(crate) enum OnlineOutcome {
    Committed {
        revision: u64,
        notices: Vec<proto::SqlNotice>,
    },
    /// Nothing has changed. They do not meet the condition, are invalid, or must rewrite rows.
    Unsuitable,
}

impl OnlineDefinitions {
    pub(crate) async fn run(
        self,
        state: &ApiState,
        caller: &Caller,
    ) -> Result<OnlineOutcome, BuildFailure> {
        let committed = retry_conflicts(|| self.commit(state, caller)).boxed().await;
        let Some((planned, change)) = committed.map_err(BuildFailure::Undone)? else {
            return Ok(OnlineOutcome::Unsuitable);
        };
        let PlannedChange { view, undo, mut notices, .. } = planned;
        let Some(change) = change else {
            return Ok(OnlineOutcome::Committed { revision: view.revision(), notices });
        };
        drop(view);
        let revision = change.revision;
        notices.extend(change.wait_or_undo(state, caller, undo, self.cancel).await?);
        Ok(OnlineOutcome::Committed { revision, notices })
    }

    /// Makes one attempt to plan the definitions, and to commit what they change.
    async fn commit(
        &self,
        state: &ApiState,
        caller: &Caller,
    ) -> Result<Option<(PlannedChange, Option<CommittedChange>)>, Problem> {
        let planned = match PlannedChange::plan(state, caller, self.planner.clone()).await {
            Ok(planned) => planned,
            Err(problem) if problem.sql().is_some() => return Ok(None),
            Err(problem) => return Err(problem),
        };
        if self.condition == OnlineCondition::StartsBuild && !planned.starts_build() {
            return Ok(None);
        }
        if planned.changes.is_empty() {
            return Ok(Some((planned, None)));
        }
        let detail = self.audit_detail.clone();
        let committed = planned.to_online().commit(state, caller, "sql_defined", detail).await;
        let change = committed.map_err(|problem| planned.attribute(problem))?;
        Ok(Some((planned, Some(change))))
    }
}
