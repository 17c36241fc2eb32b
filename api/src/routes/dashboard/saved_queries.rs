//! `/admin/saved-queries`: queries that all users of the dashboard share.

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::access::write_and_respond;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::{ListPage, ProblemResponses};
use aerodb_api_http::response::{ReadRevision, json, page};

pub(crate) const QUERIES: SystemCollection =
    SystemCollection { name: "_saved_queries", indexes: &[], history_seconds: 0 };

/// Saved queries of a cluster.
const QUERIES_MAX: usize = 1_000;

/// The start of the names of SQL scripts, whose literals only developers can read.
const SQL_PREFIX: &str = "sql:";

/// Bytes of a saved query.
const QUERY_BYTES_MAX: usize = 64 << 10;

/// The routes of saved queries.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list)).routes(routes!(put, delete))
}

/// A saved dashboard query.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedQuery {
    /// The parameters of the dashboard's query page.
    #[schema(value_type = Object)]
    query: Map<String, Value>,
}

/// Lists the saved queries, sorted by name.
///
/// The `id` of a saved query is its name. Names that start with `sql:` are listed only for owners
/// and developers.
#[utoipa::path(
    get, path = "/admin/saved-queries", tag = "admin", operation_id = "listSavedQueries",
    responses((status = 200, body = ListPage), ProblemResponses)
)]
async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let revision = view.revision();
    let found = state.blocking(move |expired| match view.system_collection(QUERIES.name) {
        Some(queries) => Ok(view.list(&queries, &ListQuery::of(QUERIES_MAX), expired)?.items),
        None => Ok(Vec::new()),
    });
    let mut items = found.await?;
    if !caller.is_developer() {
        items.retain(|item| is_document_query(item));
    }
    Ok(ReadRevision::revision(revision)
        .add_to(json(StatusCode::OK, page(&items, None, None, revision))))
}

fn is_document_query(item: &[u8]) -> bool {
    serde_json::from_slice::<Value>(item)
        .is_ok_and(|saved| saved["id"].as_str().is_some_and(|id| !id.starts_with(SQL_PREFIX)))
}

/// Saves a query under a name.
#[utoipa::path(
    put, path = "/admin/saved-queries/{name}", tag = "admin", operation_id = "saveQuery", request_body = SavedQuery,
    params(("name" = String, Path, description = "The display name of the query")),
    responses((status = 204, description = "The query was saved"), ProblemResponses)
)]
async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    body: BoundedBody<QUERY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let query: SavedQuery = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidJson, error.to_string()))?;
    write_and_respond(&state, &caller, SystemWrite::new().put(&QUERIES, &name, &query)?).await
}

/// Deletes a saved query.
#[utoipa::path(
    delete, path = "/admin/saved-queries/{name}", tag = "admin", operation_id = "deleteSavedQuery",
    params(("name" = String, Path, description = "The display name of the query")),
    responses((status = 204, description = "The query was deleted"), ProblemResponses)
)]
async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    write_and_respond(&state, &caller, SystemWrite::new().delete(&QUERIES, &name)?).await
}
