//! `GET /api/{collection}` and `POST /api/{collection}/query`: pages of documents, or all of them
//! as a stream.

use aerodb_engine::sql::RowForm;
use axum::extract::{Request, State};
use axum::response::Response;
use http::{HeaderMap, StatusCode};

use super::row_forms::{RowExporter, take_form};
use super::{export, query};
use aerodb_api_core::access::{self, ListRequest};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::as_of;
use aerodb_api_core::request::body;
use aerodb_api_core::request::described::FreshnessParams;
use aerodb_api_core::request::negotiate::{MediaFormat, accept, require_json};
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::mark_read_only;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;
use aerodb_api_http::response::shapes::{ListResponses, ProblemResponses};
use aerodb_api_http::response::{self, ReadRevision, preview};

/// The forms of a list, the usual one first.
const FORMS: [MediaFormat; 3] = [MediaFormat::Json, MediaFormat::NdJson, MediaFormat::Csv];

/// Lists documents, with filtering, sorting and pagination.
///
/// If more documents match than fit in the page, the response includes `next_cursor`. All pages are
/// read at the same revision. With `Accept: application/x-ndjson` or `text/csv`, all matches are
/// streamed unless `limit` is set, in which case `Aerodb-Next-Cursor` contains the cursor for the
/// next page. If a stream fails, the transfer is aborted; over HTTP/1.0, the connection is reset.
///
/// CSV output preserves types: strings that look like other types are quoted (`"42"`), arrays and
/// objects are JSON, null is `null`, and a missing field is an empty cell. `aerodb import`
/// recreates the same documents from it, except for values that `select` extracted from arrays.
///
/// Filters compare `_created_at` and `_updated_at` as timestamps, so `2026-01-02T04:04+01:00`
/// equals `2026-01-02T03:04:00.000Z`. Timestamps without an offset are in UTC. User-defined fields
/// are compared as strings unless the schema declares them as `date-time`.
#[utoipa::path(
    get, path = "/api/{collection}", tag = "data", operation_id = "listDocuments", security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("filter" = Option<String>, Query, description = r#"JSON such as `{"age":{"$gte":21}}`"#),
        ("select" = Option<String>, Query, description = "The fields to return, such as `a,b.c`. `id` and `_revision` are always included"),
        ("excerpts" = Option<String>, Query, description = "The fields to highlight, such as `title,body`. `_excerpts` returns the `$text` matches as HTML, with the matching words in `<mark>`"),
        ("order" = Option<String>, Query, description = "The sort order, such as `age.desc,name`. Defaults to ID order. `-age`, `age desc` and `age:desc` are also accepted"),
        ("limit" = Option<u32>, Query, description = "1 to 1000 items; 100 without"),
        ("offset" = Option<u32>, Query, description = "The number of items to skip on the first page"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page, at most 1 KiB. The query must be the same"),
        ("count" = Option<String>, Query, description = "How to count matches: `exact` (may examine every match), `estimated` or `none` (default)"),
        ("as_of" = Option<String>, Query, description = "The revision or snapshot name to read at"),
        ("timeout_ms" = Option<u64>, Query, description = "The query timeout in milliseconds. The node's limit is both the default and the maximum"),
        ("form" = Option<String>, Query, description = "For a SQL table, `row` returns rows as `to_jsonb` and `COPY` do, and `text` returns their values as strings. A JSON page then also has `columns`. The default is `document`"),
        FreshnessParams,
        ("Aerodb-Preview-Bytes" = Option<u64>, Header, description = "Truncate values longer than this in JSON responses. `_shortened` lists the truncated fields and their sizes in bytes"),
    ),
    responses(ListResponses, ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let form = take_form(&mut params)?;
    as_of::resolve(&state, &mut params).await?;
    let list =
        query::list_from_params(params, request.headers(), &state.query_limits(), caller.id())?;
    answer(&state, &caller, &name, list, form, request.headers()).await
}

/// Queries documents.
///
/// Equivalent to listing documents, but takes the query in the request body. Use it for filters
/// that are too long for a URL.
#[utoipa::path(
    post, path = "/api/{collection}/query", tag = "data", operation_id = "queryDocuments", security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("form" = Option<String>, Query, description = "For a SQL table, `row` returns rows as `to_jsonb` and `COPY` do, and `text` returns their values as strings. A JSON page then also has `columns`. The default is `document`"),
        FreshnessParams,
        ("as_of" = Option<String>, Query, description = "The revision or snapshot name to read at"),
        ("Aerodb-Preview-Bytes" = Option<u64>, Header, description = "Truncate values longer than this in JSON responses. `_shortened` lists the truncated fields and their sizes in bytes"),
    ),
    request_body(content = aerodb_api_http::response::shapes::QueryBody, description = "The query. All fields are optional"),
    responses(ListResponses, ProblemResponses)
)]
pub(super) async fn query(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let mut params = QueryParams::parse(parts.uri.query())?;
    let body = body::read_default_body(&state, &parts, body).await?;
    let bytes = if body.bytes.is_empty() { &b"{}"[..] } else { &body.bytes };
    let form = take_form(&mut params)?;
    as_of::resolve_in_body(&state, &mut params, bytes).await?;
    let list =
        query::list_from_body(bytes, params, &parts.headers, &state.query_limits(), caller.id())?;
    answer(&state, &caller, &name, list, form, &parts.headers).await
}

async fn answer(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    mut request: ListRequest,
    form: Option<RowForm>,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let format = accept(headers, &FORMS);
    if let Some(form) = form {
        let form = if matches!(format, MediaFormat::Csv) { RowForm::Text } else { form };
        let rows = Box::pin(RowExporter::open(state, caller, name, &mut request, form)).await?;
        let response = if matches!(format, MediaFormat::Csv | MediaFormat::NdJson) {
            Box::pin(export::stream_rows(state, caller, name, request, rows, format)).await
        } else {
            Box::pin(list_rows(state, caller, name, request, rows)).await
        };
        return response.map(mark_read_only);
    }
    let response = match format {
        MediaFormat::NdJson => export::ndjson(state, caller, name, request).await,
        MediaFormat::Csv => export::csv(state, caller, name, request).await,
        MediaFormat::Json | MediaFormat::EventStream => {
            let preview = preview::preview_bytes(headers)?;
            let (documents, mut page) = access::list(state, caller, name, request).await?;
            if let Some(bytes_max) = preview {
                let items = std::mem::take(&mut page.items);
                let shorten = move || {
                    let shortened = items.iter().map(|item| preview::shortened(item, bytes_max));
                    shortened.collect::<Result<Vec<_>, _>>()
                };
                page.items =
                    panics::spawn_blocking(shorten).await.map_err(Problem::from_join_error)??;
            }
            let revision = documents.find_poll_revision(&page);
            let body =
                response::page(&page.items, page.next_cursor.as_deref(), page.count, revision);
            let at = ReadRevision { revision: page.revision, ..documents.at() };
            Ok(at.add_to(response::json(StatusCode::OK, body)))
        }
    };
    response.map(mark_read_only)
}

async fn list_rows(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    request: ListRequest,
    rows: RowExporter,
) -> Result<Response, Problem> {
    let (documents, page) = access::list(state, caller, name, request).await?;
    let at = ReadRevision { revision: page.revision, ..documents.at() };
    let revision = documents.find_poll_revision(&page);
    let render = move || {
        let items: Result<Vec<_>, Problem> =
            page.items.iter().map(|item| rows.render_json(item)).collect();
        rows.add_columns(&response::page(
            &items?,
            page.next_cursor.as_deref(),
            page.count,
            revision,
        ))
    };
    let body = panics::spawn_blocking(render).await.map_err(Problem::from_join_error)??;
    Ok(at.add_to(response::json(StatusCode::OK, body)))
}
