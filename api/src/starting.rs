//! Answers of a node until it has joined its cluster: liveness, the reason why it does not serve
//! yet, and metrics. All other requests get 503 and are to be retried.

use std::sync::Arc;

use aerodb_raft::StartupStatus;
use axum::extract::{FromRef, State};
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router, middleware};

use crate::openapi::{self, OpenApiDocument};
use crate::routes::dashboard;
use crate::routes::observability::health::answer;
use crate::routes::observability::metrics;
use crate::service::ApiService;
use crate::unavailable::refuse_other_routes;
use aerodb_api_core::state::NodeInfo;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::route;

#[derive(Clone)]
struct StartupState {
    front: NodeInfo,
    starting: StartupStatus,
}

impl FromRef<StartupState> for NodeInfo {
    fn from_ref(waiting: &StartupState) -> Self {
        waiting.front.clone()
    }
}

impl StartupState {
    fn reason(&self) -> Arc<str> {
        if self.front.shutdown().is_cancelled() {
            return "the node is shutting down".into();
        }
        self.starting.text()
    }
}

/// The API of a node that is still starting.
pub fn starting(front: NodeInfo, starting: StartupStatus) -> ApiService {
    let routes = Router::new()
        .route("/health/live", get(live))
        .route("/health/ready", get(not_yet))
        .route("/health/startup", get(not_yet))
        .route("/metrics", get(metrics::read_built_in))
        .route(
            "/openapi.json",
            get(openapi::show).layer(Extension(OpenApiDocument::of(&front.options().version))),
        )
        .merge(dashboard::routes())
        .route_layer(middleware::from_fn(route::record_matched_path));
    let state = StartupState { front: front.clone(), starting };
    refuse_other_routes(routes.with_state(state.clone()), front, move || {
        Problem::new(Code::Starting, format!("the node is starting: {}", state.reason()))
    })
}

async fn live() -> Result<Response, Problem> {
    answer(true, "")
}

async fn not_yet(State(waiting): State<StartupState>) -> Result<Response, Problem> {
    answer(false, &waiting.reason())
}
