//! `/api`: documents. Reads use one `StateView`; writes are decided by the leader.

mod bulk;
mod changes;
mod csv;
pub(crate) mod document;
mod explain;
mod export;
mod feed;
mod file_options;
mod hidden_keys;
mod history;
mod import;
mod insert_report;
mod insert_stream;
mod keyed_queue;
mod list;
pub(crate) mod offline;
mod query;
mod row_forms;
mod spelling;
mod transaction;
mod user_addresses;
mod write;

use axum::Router;
use axum::routing::get;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The routes of `/api`, and `/transactions`.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    let as_id = || get(document::get).put(write::put).patch(write::patch).delete(write::delete);
    let empty_id = Router::new().route("/api/{collection}/", axum::routing::any(empty_id));
    OpenApiRouter::new()
        .routes(routes!(list::list, write::insert, bulk::patch, bulk::delete))
        .routes(routes!(document::get, write::put, write::patch, write::delete))
        .routes(routes!(history::history))
        .routes(routes!(changes::changes))
        .routes(routes!(list::query))
        .routes(routes!(transaction::transact))
        .routes(routes!(explain::explain))
        // These are documents' ids like any other: only POST means something else.
        .route("/api/{collection}/query", as_id())
        .route("/api/{collection}/explain", as_id())
        .merge(OpenApiRouter::from(empty_id))
}

/// `/api/c/` names a document without an id.
async fn empty_id() -> Problem {
    Problem::new(Code::InvalidId, "the document ID must not be empty")
        .with_mistake("/id", "must not be empty")
}
