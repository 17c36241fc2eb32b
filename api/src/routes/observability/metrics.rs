//! `/metrics`: the figures of every crate.

use axum::extract::State;
use axum::response::Response;
use http::{HeaderMap, Method, StatusCode};
use prometheus::{Encoder, TextEncoder};

use crate::router::TABLE;
use crate::routes::telemetry::APP_METRIC_PREFIX;
use aerodb_api_core::caller::secret;
use aerodb_api_core::request::authenticate;
use aerodb_api_core::state::{ApiState, NodeInfo};
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;
use aerodb_api_http::response::typed;

/// Returns this node's metrics in the Prometheus text format.
///
/// Application metrics are included only for a credential that can query the metric history.
#[utoipa::path(
    get, path = "/metrics", tag = "operations", operation_id = "readMetrics", security(()),
    responses((status = 200, description = "Prometheus text format", content_type = "text/plain", body = String))
)]
pub(crate) async fn metrics(
    State(state): State<ApiState>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    // A wrong credential is no error, so that it cannot interrupt the monitoring of the cluster.
    let access = TABLE.access("/admin/metrics/query", &Method::POST);
    let scope = match secret(&headers) {
        Ok(secret @ Some(_)) if authenticate::caller(&state, secret, access).await.is_ok() => {
            MetricScope::All
        }
        _ => MetricScope::BuiltIn,
    };
    render_metrics(state.front(), scope).await
}

/// `/metrics` of a node that is still starting, and cannot check credentials.
pub(crate) async fn read_built_in(State(front): State<NodeInfo>) -> Result<Response, Problem> {
    render_metrics(&front, MetricScope::BuiltIn).await
}

/// Which metrics a caller gets. Those of an application can reveal its business data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MetricScope {
    BuiltIn,
    All,
}

async fn render_metrics(front: &NodeInfo, scope: MetricScope) -> Result<Response, Problem> {
    // Collectors may ask the storage for its figures, which blocks.
    let registry = front.registry().clone();
    let text = panics::spawn_blocking(move || {
        let mut families = registry.gather();
        if scope == MetricScope::BuiltIn {
            families.retain(|family| !family.name().starts_with(APP_METRIC_PREFIX));
        }
        let mut text = Vec::new();
        TextEncoder::new().encode(&families, &mut text).map(|()| text)
    });
    let text = text.await.map_err(Problem::from_join_error)?.map_err(Problem::internal)?;
    Ok(typed(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text))
}
