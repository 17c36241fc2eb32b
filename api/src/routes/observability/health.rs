//! Health checks for service managers and load balancers. They need no key and contain nothing
//! secret.

use axum::extract::State;
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use serde::Serialize;
use utoipa::ToSchema;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;

/// The health of a node.
#[derive(Serialize, ToSchema)]
pub(crate) struct Health {
    /// `ok` or `failing`.
    status: &'static str,
    /// The reason for the failure. Empty if the node is healthy.
    reason: String,
}

pub(crate) fn answer(ok: bool, reason: &str) -> Result<Response, Problem> {
    let (code, status, reason) = match ok {
        true => (StatusCode::OK, "ok", ""),
        false => (StatusCode::SERVICE_UNAVAILABLE, "failing", reason),
    };
    let mut response = serialized(code, &Health { status, reason: reason.to_owned() })?;
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if !ok {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    Ok(response)
}

/// Checks liveness.
///
/// Restart the process if this check fails.
#[utoipa::path(
    get, path = "/health/live", tag = "operations", operation_id = "healthLive", security(()),
    responses((status = 200, body = Health, description = "The process is healthy"), (status = 503, body = Health, description = "The process is unhealthy"))
)]
pub(crate) async fn live(State(state): State<ApiState>) -> Result<Response, Problem> {
    let readiness = state.handle().readiness();
    answer(readiness.live, &readiness.reason)
}

/// Checks readiness.
///
/// Route requests to other nodes while this check fails.
#[utoipa::path(
    get, path = "/health/ready", tag = "operations", operation_id = "healthReady", security(()),
    responses((status = 200, body = Health, description = "The node is ready to serve requests"), (status = 503, body = Health, description = "The node is not ready"))
)]
pub(crate) async fn ready(State(state): State<ApiState>) -> Result<Response, Problem> {
    if state.shutdown().is_cancelled() {
        return answer(false, "the node is shutting down");
    }
    let readiness = state.handle().readiness();
    answer(readiness.ready, &readiness.reason)
}

/// Checks whether the node has finished starting.
#[utoipa::path(
    get, path = "/health/startup", tag = "operations", operation_id = "healthStartup", security(()),
    responses((status = 200, body = Health, description = "The node has started"), (status = 503, body = Health, description = "The node is still starting"))
)]
pub(crate) async fn startup(State(state): State<ApiState>) -> Result<Response, Problem> {
    let readiness = state.handle().readiness();
    answer(readiness.started, &readiness.reason)
}
