//! Changing the roles of nodes, and planned work on them.

use std::time::Duration;

use aerodb_raft::{MaintenanceKind, MembershipError, PauseError};
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::{describe_failure, not_promoted, unknown};
use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::NodePath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// How long a request waits for a membership change, which continues after that.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(8);

/// The status of a node removal.
#[derive(Serialize, ToSchema)]
#[schema(as = Removal)]
pub(crate) struct NodeRemoval {
    node: u64,
    /// False while the removal is in progress. Repeat the request or check `/cluster`.
    removed: bool,
}

/// The status of a read replica that is becoming a voter.
#[derive(Serialize, ToSchema)]
pub(crate) struct VoterStatus {
    node: u64,
    /// False while the node is catching up. Repeat the request or check `/cluster`.
    voter: bool,
}

/// A maintenance operation that has started.
#[derive(Serialize, ToSchema)]
#[schema(as = Work)]
pub(crate) struct NodeMaintenance {
    node: u64,
    /// `drain`, `restart`, `pause` or `resume`.
    work: &'static str,
}

/// Removes a node from the cluster, whether or not it is running. Its ID is never reused. A leader
/// transfers leadership first. Returns 409 if the cluster needs the node; `detail` explains what to
/// do. The request is idempotent.
#[utoipa::path(
    delete, path = "/cluster/nodes/{node}", tag = "cluster", operation_id = "removeNode",
    params(("node" = u64, Path, description = "The node ID")),
    responses(
        (status = 200, body = NodeRemoval, description = "The node was removed"),
        (status = 202, body = NodeRemoval, description = "The removal is in progress"),
        ProblemResponses
    )
)]
pub(super) async fn remove(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(node): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let removed = of_cluster(state.handle().remove_node(node, CHANGE_TIMEOUT)).await;
    let removed = removed.map_err(|error| match error {
        MembershipError::UnknownNode(_) => unknown(node),
        MembershipError::Refused(why) => Problem::new(Code::NotRemovable, why),
        MembershipError::Failed(error) => describe_failure(node, error),
    })?;
    record_action(&state, &caller, "node_removed", &node.to_string(), Value::Null).await;
    let status = if removed { StatusCode::OK } else { StatusCode::ACCEPTED };
    serialized(status, &NodeRemoval { node, removed })
}

/// Makes a read replica a voter, so that it counts towards the quorum and can be promoted. Returns
/// 409 if the node does not respond. The request is idempotent.
#[utoipa::path(
    post, path = "/cluster/nodes/{node}/make-voter", tag = "cluster", operation_id = "makeVoter",
    params(("node" = u64, Path, description = "The node ID")),
    responses(
        (status = 200, body = VoterStatus, description = "The node is a voter"),
        (status = 202, body = VoterStatus, description = "The node votes once it has caught up"),
        ProblemResponses
    )
)]
pub(super) async fn make_voter(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(node): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let voter = of_cluster(state.handle().make_voter(node, CHANGE_TIMEOUT)).await;
    let voter = voter.map_err(|error| match error {
        MembershipError::UnknownNode(_) => unknown(node),
        MembershipError::Refused(why) => Problem::new(Code::NotEligible, why),
        MembershipError::Failed(error) => describe_failure(node, error),
    })?;
    record_action(&state, &caller, "node_made_voter", &node.to_string(), Value::Null).await;
    let status = if voter { StatusCode::OK } else { StatusCode::ACCEPTED };
    serialized(status, &VoterStatus { node, voter })
}

/// Drains a node for maintenance. The node reports not ready, continues to serve for
/// `drain_wait_ms`, transfers leadership and closes its connections. It stays not ready until it is
/// stopped.
#[utoipa::path(
    post, path = "/cluster/nodes/{node}/drain", tag = "cluster", operation_id = "drainNode",
    params(("node" = u64, Path, description = "The node ID")),
    responses((status = 202, body = NodeMaintenance, description = "The operation has started"), ProblemResponses)
)]
pub(super) async fn drain(
    state: State<ApiState>,
    caller: Caller,
    node: NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    plan(state, caller, node, MaintenanceKind::Drain).await
}

/// Drains a node and restarts it with the currently installed binary.
#[utoipa::path(
    post, path = "/cluster/nodes/{node}/restart", tag = "cluster", operation_id = "restartNode",
    params(("node" = u64, Path, description = "The node ID")),
    responses((status = 202, body = NodeMaintenance, description = "The operation has started"), ProblemResponses)
)]
pub(super) async fn restart(
    state: State<ApiState>,
    caller: Caller,
    node: NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    plan(state, caller, node, MaintenanceKind::Restart).await
}

/// Pauses a node. It rejects application requests with 503 `node_paused` until it is resumed or
/// restarted, and transfers leadership. It continues to replicate, vote and serve admin requests.
/// Returns 409 if fewer than a majority of the voters would remain in service. The request is
/// idempotent.
#[utoipa::path(
    post, path = "/cluster/nodes/{node}/pause", tag = "cluster", operation_id = "pauseNode",
    params(("node" = u64, Path, description = "The node ID")),
    responses((status = 202, body = NodeMaintenance, description = "The operation has started"), ProblemResponses)
)]
pub(super) async fn pause(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(node): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let paused = of_cluster(state.handle().pause_node(node)).await;
    paused.map_err(|error| not_paused(node, error))?;
    record_action(&state, &caller, "node_paused", &node.to_string(), Value::Null).await;
    serialized(StatusCode::ACCEPTED, &NodeMaintenance { node, work: "pause" })
}

/// Resumes serving application requests on a paused node.
#[utoipa::path(
    post, path = "/cluster/nodes/{node}/resume", tag = "cluster", operation_id = "resumeNode",
    params(("node" = u64, Path, description = "The node ID")),
    responses((status = 202, body = NodeMaintenance, description = "The operation has started"), ProblemResponses)
)]
pub(super) async fn resume(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(node): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let resumed = of_cluster(state.handle().resume_node(node)).await;
    resumed.map_err(|error| not_paused(node, error))?;
    record_action(&state, &caller, "node_resumed", &node.to_string(), Value::Null).await;
    serialized(StatusCode::ACCEPTED, &NodeMaintenance { node, work: "resume" })
}

fn not_paused(node: u64, error: PauseError) -> Problem {
    match error {
        PauseError::UnknownNode(_) => unknown(node),
        PauseError::Refused(why) => Problem::new(Code::NotPausable, why),
        PauseError::Failed(error) => describe_failure(node, error),
    }
}

async fn plan(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(node): NodePath,
    planned: MaintenanceKind,
) -> Result<Response, Problem> {
    of_cluster(state.handle().request_maintenance(node, planned))
        .await
        .map_err(|error| not_promoted(node, error))?;
    let (work, action) = match planned {
        MaintenanceKind::Restart => ("restart", "node_restarted"),
        _ => ("drain", "node_drained"),
    };
    record_action(&state, &caller, action, &node.to_string(), Value::Null).await;
    serialized(StatusCode::ACCEPTED, &NodeMaintenance { node, work })
}
