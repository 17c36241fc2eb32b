//! Refuses the requests that a starting or paused node does not serve. Each response has the error
//! format and the CORS headers of the service that the client expects.

use axum::Router;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use http::Uri;

use crate::cors::AllowedOrigins;
use crate::error_formats::find_error_format;
use crate::router::reachable;
use crate::service::ApiService;
use aerodb_api_core::state::NodeInfo;
use aerodb_api_http::error::Problem;

/// The services that allow cross-origin requests (CORS) from any origin by default.
const APP_SERVICES: [&str; 6] = ["auth", "functions", "offline", "realtime", "rest", "storage"];

/// Serves `routes`, and responds to all other requests with the result of `build_problem`.
pub(crate) fn refuse_other_routes(
    routes: Router,
    front: NodeInfo,
    build_problem: impl Fn() -> Problem + Clone + Send + Sync + 'static,
) -> ApiService {
    let refuse = move |uri: Uri| std::future::ready(format_refusal(build_problem(), uri.path()));
    let mut app_routes = Router::new();
    for service in APP_SERVICES {
        app_routes = app_routes.route(&format!("/{service}/v1/{{*path}}"), any(refuse.clone()));
    }
    let routes = routes.fallback(refuse.clone()).method_not_allowed_fallback(refuse);
    let routes = match AllowedOrigins::of(&front.options().cors_origins) {
        Some(origins) => reachable(routes.merge(app_routes), &origins),
        None => routes.merge(reachable(app_routes, &AllowedOrigins::all())),
    };
    ApiService::new(front, routes)
}

fn format_refusal(problem: Problem, path: &str) -> Response {
    if aerodb_api_storage::is_s3_path(path) {
        return aerodb_api_storage::render_s3_error(problem);
    }
    if path.starts_with("/functions/v1/") {
        return ([(aerodb_api_functions::RELAY_ERROR, "true")], problem).into_response();
    }
    match find_error_format(path) {
        Some(format) => problem.in_form(format).into_response(),
        None => problem.into_response(),
    }
}
