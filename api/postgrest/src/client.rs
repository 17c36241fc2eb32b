//! `/client.js`: lets clients that know one URL use any node.

use axum::response::Response;
use http::StatusCode;

use aerodb_api_http::response::typed;

/// The JavaScript module, which is also the npm package in `api/client`.
const MODULE: &str = include_str!("../../client/index.js");

/// Returns a JavaScript module whose `anyNode(urls)` creates a `fetch` for supabase-js that fails
/// over to another node when one does not respond.
#[utoipa::path(
    get, path = "/client.js", tag = "rest", operation_id = "readClientModule", security(()),
    responses((status = 200, content_type = "text/javascript", body = String))
)]
pub(super) async fn module() -> Response {
    typed(StatusCode::OK, "text/javascript; charset=utf-8", MODULE)
}
