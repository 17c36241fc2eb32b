//! `/admin/queries`: stores and lists queries.

use aerodb_engine::prepare::{SystemWrite, check_collection_name};
use aerodb_engine::view::ListQuery;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::{NOW, QUERIES, StoredQuery, USER_ID};
use crate::embed::Embedder;
use crate::error::RestFailure;
use crate::function_rows::OF_ROWS;
use crate::request::UrlQuery;
use crate::rows::check_columns;
use aerodb_api_core::access::SystemDocuments;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::sql::check_rpc_name;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::{ListPage, ProblemResponses};
use aerodb_api_http::response::{ReadRevision, json, page};

/// Queries of one list.
pub(super) const QUERIES_MAX: usize = 1_000;
/// Bytes of a query.
const QUERY_BYTES_MAX: usize = 64 << 10;
/// A call of this service itself.
pub(super) const TRANSACTION: &str = "transaction";

/// The routes of stored queries.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list)).routes(routes!(put, delete))
}

/// The definition of a stored query.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewStoredQuery {
    /// The query, written as the part of a URL after `/rest/v1/`, such as
    /// `orders?select=id,sum&city=eq.$city`. Parameters start with `$`. `$auth.uid` is the calling
    /// user's ID, and `$now` is the current time.
    pub(super) query: String,
    /// Default values for arguments that a call omits, such as `{"city":"Oslo"}`.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub(super) defaults: Map<String, Value>,
}

/// Lists the stored queries, ordered by name. The `id` of each is its name.
#[utoipa::path(
    get, path = "/admin/queries", tag = "admin", operation_id = "listQueries",
    responses((status = 200, body = ListPage), ProblemResponses)
)]
async fn list(State(state): State<ApiState>, _: NoQuery) -> Result<Response, Problem> {
    let queries = SystemDocuments::fresh(&state, &QUERIES).await?;
    let revision = queries.revision();
    let found = queries.list(ListQuery::of(QUERIES_MAX)).await?.items;
    Ok(ReadRevision::revision(revision)
        .add_to(json(StatusCode::OK, page(&found, None, None, revision))))
}

/// Creates or replaces a stored query, which clients call with `rpc(name, arguments)`. A query
/// without required arguments can also be read like a collection.
#[utoipa::path(
    put, path = "/admin/queries/{name}", tag = "admin", operation_id = "putQuery", request_body = NewStoredQuery,
    params(("name" = String, Path, description = "The query name. It follows the rules for collection names and must not be used by a collection or a SQL function.")),
    responses((status = 204, description = "The query was stored"), ProblemResponses)
)]
async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    body: BoundedBody<QUERY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let NewStoredQuery { query, defaults } = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidJson, error.to_string()))?;
    let stored = StoredQuery { query, defaults: defaults.into_iter().collect() };
    check(&state, &caller, &name, &stored).await?;
    let write_query = SystemWrite::new().put(&QUERIES, &name, &stored)?;
    write(&state, &caller, write_query, ("stored_query_changed", &name)).await
}

/// Deletes a stored query.
#[utoipa::path(
    delete, path = "/admin/queries/{name}", tag = "admin", operation_id = "deleteQuery",
    params(("name" = String, Path, description = "The query name")),
    responses((status = 204, description = "The query was deleted"), ProblemResponses)
)]
async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let delete_query = SystemWrite::new().delete(&QUERIES, &name)?;
    write(&state, &caller, delete_query, ("stored_query_deleted", &name)).await
}

async fn write(
    state: &ApiState,
    caller: &Caller,
    write: SystemWrite,
    (action, name): (&str, &str),
) -> Result<Response, Problem> {
    let write = with_audit_entry(write, caller, action, name, Value::Null)?;
    let outcome = state.submit(caller, write.command(Some(caller.identity()))).await?;
    let mut answer = Response::new(axum::body::Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(ReadRevision::revision(outcome.revision).add_to(answer))
}

/// Refuses a query that no call could be answered with.
async fn check(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    stored: &StoredQuery,
) -> Result<(), Problem> {
    check_collection_name(name)?;
    // This node may lag behind a new collection.
    SystemDocuments::fresh(state, &QUERIES).await?;
    let catalog = state.catalog();
    check_rpc_name(catalog.sql(), name)?;
    if name == TRANSACTION || catalog.get(name).is_some() {
        return Err(Problem::parameter(
            "name",
            "the name is reserved or already used by a collection",
        ));
    }
    let (collection, query) = check_parameters(stored, caller)?;
    let refused = |failure: RestFailure| failure.of_parameter("/query");
    let found =
        catalog.get(&collection).ok_or_else(|| Problem::collection_not_found(&collection))?;
    check_columns(&query.items, &TableSchema::of(found)).map_err(refused)?;
    let embedder = Embedder::new(state, caller, 0, &query);
    embedder.check(&collection, &query.items, "").await.map_err(refused)
}

/// Refuses a query that cannot be read, and parameters that it cannot have. Returns the collection,
/// and the query of a call without arguments.
pub(super) fn check_parameters(
    stored: &StoredQuery,
    caller: &Caller,
) -> Result<(String, UrlQuery), Problem> {
    let parameters = stored.parameters()?;
    let is_reserved = |name: &&String| name.contains('.') || OF_ROWS.contains(&name.as_str());
    if let Some(parameter) = parameters.iter().find(is_reserved) {
        let message = format!(
            "invalid parameter name `${parameter}`; the built-in variables are `${USER_ID}` (the calling user) and `${NOW}` (the current time)"
        );
        return Err(Problem::parameter("/query", message));
    }
    if let Some(unknown) = stored.defaults.keys().find(|name| !parameters.contains(*name)) {
        let message = format!("the query has no parameter `${unknown}`");
        return Err(Problem::parameter("/defaults", message));
    }
    let nulls = parameters.into_iter().map(|name| (name, Value::Null)).collect();
    stored.bound(nulls, caller).map_err(|failure| failure.of_parameter("/query"))
}
