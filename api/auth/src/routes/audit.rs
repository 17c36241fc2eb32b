//! `/admin/audit`: lists the audit log.

use aerodb_engine::filter::Filter;
use aerodb_engine::json;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::view::ListQuery;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;

use aerodb_api_core::audit::{AUDIT, redact_entry};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response;
use aerodb_api_http::response::shapes::ProblemResponses;

const PAGE: u64 = 100;
const PAGE_MAX: u64 = 1_000;

/// Lists audit log entries, newest first. The log records sign-ins and changes to users,
/// permissions, keys, functions, buckets and collections.
#[utoipa::path(
    get, path = "/admin/audit", tag = "admin", operation_id = "listAudit",
    params(
        ("action" = Option<String>, Query, description = "Filter by action, such as `sign_in`"),
        ("actor" = Option<String>, Query, description = "Filter by actor: `user` followed by a user ID, or an API key ID"),
        ("target" = Option<String>, Query, description = "Filter by the ID or name of the affected user, key or collection"),
        ("since" = Option<String>, Query, description = "Only entries at or after this time (RFC 3339)"),
        ("until" = Option<String>, Query, description = "Only entries before this time (RFC 3339)"),
        ("limit" = Option<u64>, Query, description = "Maximum number of results (default 100, maximum 1000)"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` from the previous page"),
    ),
    responses((status = 200, description = "A page of entries", body = Object), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let mut conditions = Vec::new();
    for name in ["action", "actor", "target"] {
        if let Some(value) = params.take(name) {
            conditions.push((name.to_owned(), json::Value::from(value)));
        }
    }
    let mut bounds = Vec::new();
    for (name, operator) in [("since", "$gte"), ("until", "$lt")] {
        if let Some(text) = params.take(name) {
            let time: jiff::Timestamp = text.parse().map_err(|_| {
                Problem::parameter(
                    name,
                    "expected an RFC 3339 timestamp such as 2026-12-20T12:00:00Z",
                )
            })?;
            let ms = u64::try_from(time.as_millisecond()).unwrap_or(0);
            bounds.push((operator.to_owned(), json::Value::from(aerodb_engine::rfc3339(ms))));
        }
    }
    if !bounds.is_empty() {
        conditions.push(("time".to_owned(), json::Value::Object(bounds)));
    }
    newest(&state, &caller, &AUDIT, conditions, params).await
}

/// A page of the newest documents of `collection` that meet `conditions`.
pub(crate) async fn newest(
    state: &ApiState,
    caller: &Caller,
    collection: &SystemCollection,
    conditions: Vec<(String, json::Value)>,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let limit = params.take_number("limit", 1, PAGE_MAX)?.unwrap_or(PAGE);
    let query = ListQuery {
        filter: Some(Filter::parse(&json::Value::Object(conditions)).map_err(Problem::internal)?),
        // Ids begin with the time at which they were made.
        order: SortOrder::parse("id.desc").map_err(Problem::internal)?,
        cursor: params.take("cursor"),
        caller: caller.id().to_owned(),
        ..ListQuery::of(usize::try_from(limit).unwrap_or(1))
    };
    params.finish()?;
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let revision = view.revision();
    let Some(collection) = view.system_collection(collection.name) else {
        let none: [&[u8]; 0] = [];
        return Ok(response::json(StatusCode::OK, response::page(&none, None, None, revision)));
    };
    let page = state.blocking(move |expired| view.list(&collection, &query, expired)).await?;
    let items = page.items.into_iter().map(|entry| redact_entry(entry, caller.is_owner()));
    let items = items.collect::<Result<Vec<_>, _>>()?;
    let body = response::page(&items, page.next_cursor.as_deref(), None, page.revision);
    Ok(response::json(StatusCode::OK, body))
}
