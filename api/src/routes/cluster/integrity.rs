//! The results of scrubs and repairs in `/cluster`, and the route that starts a scrub.

use aerodb_proto as proto;
use aerodb_raft::MessageError;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::unknown;
use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::NodePath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// The results of a node's scrubs and repairs.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct NodeIntegrity {
    /// Corruption that was detected and is not repaired yet.
    pub damage: Option<String>,
    /// The number of times that the node has repaired its state, log or Raft snapshot.
    pub repairs: u64,
    /// When the last repair took place, in milliseconds since the epoch.
    pub last_repair_ms: Option<u64>,
    /// A description of the last repair.
    pub last_repair: Option<String>,
    /// Whether a scrub is running or has been requested.
    pub is_scrubbing: bool,
    /// The number of scrubs completed since the process started.
    pub scrubs: u64,
    /// When the last scrub completed, in milliseconds since the epoch.
    pub last_scrub_ms: Option<u64>,
    /// The bytes that the last scrub verified.
    pub last_scrub_bytes: u64,
    /// The duration of the last scrub.
    pub last_scrub_duration_ms: u64,
}

impl From<proto::IntegrityStatus> for NodeIntegrity {
    fn from(status: proto::IntegrityStatus) -> Self {
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let time = |ms: u64| Some(ms).filter(|ms| *ms > 0);
        Self {
            damage: text(status.damage),
            repairs: status.repairs,
            last_repair_ms: time(status.last_repair_ms),
            last_repair: text(status.last_repair),
            is_scrubbing: status.is_scrubbing,
            scrubs: status.scrubs,
            last_scrub_ms: time(status.last_scrub_ms),
            last_scrub_bytes: status.last_scrub_bytes,
            last_scrub_duration_ms: status.last_scrub_duration_ms,
        }
    }
}

/// A scrub that was requested.
#[derive(Serialize, ToSchema)]
pub(crate) struct ScrubRequested {
    node: u64,
}

/// Starts a scrub, which verifies the node's state, log and file chunks at a limited rate and
/// repairs corruption from the other nodes. If a scrub is running, another one follows it. The
/// result appears in the node's `integrity` in `GET /cluster`.
#[utoipa::path(
    post, path = "/cluster/nodes/{node}/scrub", tag = "cluster", operation_id = "scrubNode",
    params(NodePath),
    responses((status = 202, body = ScrubRequested, description = "The scrub has started"), ProblemResponses)
)]
pub(super) async fn scrub(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(node): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    of_cluster(state.handle().start_scrub(node)).await.map_err(|error| match error {
        MessageError::UnknownNode(_) => unknown(node),
        error => Problem::new(Code::NodeUnanswered, format!("failed to start the scrub: {error}")),
    })?;
    record_action(&state, &caller, "scrub_started", &node.to_string(), Value::Null).await;
    serialized(StatusCode::ACCEPTED, &ScrubRequested { node })
}
