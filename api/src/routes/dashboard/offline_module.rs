//! `/offline.js`: the client library for offline sync. It is built together with the dashboard.

use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{DashboardAssets, send};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::typed;

const MODULE: &str = "offline.js";
/// The types of the module, which are those of the npm package in `api/client`, too.
const TYPES: &str = include_str!("../../../client/offline.d.ts");
/// Where tools such as Deno find the types of a module.
const TYPES_OF_MODULE: HeaderName = HeaderName::from_static("x-typescript-types");

/// The routes of the module.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(module)).routes(routes!(types))
}

/// Returns the JavaScript module for offline sync.
///
/// `offline(supabase, collection)` keeps a local copy of a collection in the browser, which the app
/// can read and write while offline.
#[utoipa::path(
    get, path = "/offline.js", tag = "offline", operation_id = "readOfflineModule", security(()),
    responses((status = 200, content_type = "text/javascript", body = String))
)]
async fn module(headers: HeaderMap) -> Result<Response, Problem> {
    let file = DashboardAssets::get(&format!("{MODULE}.gz")).ok_or_else(|| {
        let detail = "this binary was built without the offline sync module; run \
                      deploy/build-steps/dashboard and rebuild";
        Problem::new(Code::RouteNotFound, detail)
    })?;
    let mut answer = send(MODULE, &file, None, &headers, "")?;
    answer.headers_mut().insert(TYPES_OF_MODULE, HeaderValue::from_static("./offline.d.ts"));
    Ok(answer)
}

/// Returns the TypeScript declarations for `/offline.js`.
#[utoipa::path(
    get, path = "/offline.d.ts", tag = "offline", operation_id = "readOfflineTypes", security(()),
    responses((status = 200, content_type = "application/typescript", body = String))
)]
async fn types() -> Response {
    typed(StatusCode::OK, "application/typescript; charset=utf-8", TYPES)
}
