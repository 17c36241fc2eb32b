//! `/metrics`: the figures of every crate.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use prometheus::{Encoder, TextEncoder};

use aerodb_api_core::state::NodeInfo;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;
use aerodb_api_http::response::typed;

/// Returns this node's metrics in the Prometheus text format.
#[utoipa::path(
    get, path = "/metrics", tag = "operations", operation_id = "readMetrics", security(()),
    responses((status = 200, description = "Prometheus text format", content_type = "text/plain", body = String))
)]
pub(crate) async fn metrics(State(front): State<NodeInfo>) -> Result<Response, Problem> {
    // Collectors may ask the storage for its figures, which blocks.
    let registry = front.registry().clone();
    let text = panics::spawn_blocking(move || {
        let mut text = Vec::new();
        TextEncoder::new().encode(&registry.gather(), &mut text).map(|()| text)
    });
    let text = text.await.map_err(Problem::from_join_error)?.map_err(Problem::internal)?;
    Ok(typed(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text))
}
