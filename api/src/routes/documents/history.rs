//! `GET /api/{collection}/{id}/_history`: the versions of a document, in pages.

use aerodb_engine::view::{DocumentVersion, VersionsQuery};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;

use aerodb_api_core::access;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::described::FreshnessParams;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::request::path::DocumentPath;
use aerodb_api_core::state::{ApiState, FreshnessMode};
use aerodb_api_http::error::Problem;
use aerodb_api_http::response;
use aerodb_api_http::response::shapes::{HistoryPage, ProblemResponses};

/// Lists the retained versions of a document.
///
/// Versions are returned oldest first by default. Each was current from revision `from` (inclusive)
/// to revision `to` (exclusive).
///
/// If there are more versions, the response includes `next_cursor`. All pages are read at the
/// revision of the first page. If the remaining versions expire between requests, the next page
/// returns 410 and you must restart from the first page. In descending order, pagination ends at
/// that point instead.
#[utoipa::path(
    get, path = "/api/{collection}/{id}/_history", tag = "data", operation_id = "readHistory", security((), ("bearer" = ["user", "scoped"])),
    params(
        DocumentPath,
        ("limit" = Option<u32>, Query, description = "1 to 1000 versions; 100 without"),
        ("order" = Option<String>, Query, description = "`asc` (default) for oldest first, or `desc` for newest first"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page. The document and order must be the same"),
        FreshnessParams,
    ),
    responses((status = 200, body = HistoryPage), ProblemResponses)
)]
pub(super) async fn history(
    State(state): State<ApiState>,
    caller: Caller,
    path: DocumentPath,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let mode = FreshnessMode::take(&mut params, request.headers())?;
    let limit = params.take_number("limit", 1, state.limits().page_items_max as u64)?;
    let newest_first = match params.take("order").as_deref() {
        None | Some("asc") => false,
        Some("desc") => true,
        Some(_) => return Err(Problem::parameter("order", "expected `asc` or `desc`")),
    };
    let query = VersionsQuery {
        id: path.id.clone(),
        limit: limit.map_or(state.limits().page_items_default, |limit| limit as usize),
        newest_first,
        cursor: params.take("cursor"),
        caller: caller.id().to_owned(),
    };
    params.finish()?;
    // What a further page was to show may no longer be kept.
    let may_be_empty = newest_first && query.cursor.is_some();
    let (at, page) = access::history(&state, &caller, &path.collection, mode, query).await?;
    if page.items.is_empty() && !may_be_empty {
        return Err(Problem::document_not_found(&path.collection, &path.id).at(at));
    }
    let items: Vec<Vec<u8>> = page.items.iter().map(item).collect();
    let body = response::page(&items, page.next_cursor.as_deref(), None, page.revision);
    Ok(at.add_to(response::json(StatusCode::OK, body)))
}

fn item(version: &DocumentVersion) -> Vec<u8> {
    let to = version.to.map_or_else(|| "null".to_owned(), |to| to.to_string());
    let head = format!(r#"{{"from":{},"to":{to},"document":"#, version.from);
    [head.as_bytes(), &version.body, b"}"].concat()
}
