//! `PATCH /api/{collection}?filter=` and `DELETE /api/{collection}?filter=`: all documents that
//! match, at one revision.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::json::Value;
use aerodb_engine::prepare;
use aerodb_proto as proto;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use http::request::Parts;
use proto::bulk_write::Action;
use serde::Serialize;
use utoipa::ToSchema;

use super::spelling;
use super::write::writer;
use aerodb_api_core::access::{self, BulkPart, BulkSelection, check_open};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::{self, BufferedBody};
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::request::precondition;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// The result of a bulk update or delete.
#[derive(Serialize, ToSchema)]
#[schema(as = Affected)]
pub(crate) struct BulkResponse {
    /// The number of documents that matched the filter.
    matched: u64,
    /// The number of documents updated or deleted, including referencing documents affected by
    /// `on_delete` actions.
    modified: u64,
    revision: u64,
    /// With `limit`, the cursor for the next batch. Null after the last batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    next_cursor: Option<Option<String>>,
}

/// Updates all documents that match a filter.
///
/// The body is a JSON Merge Patch or update operators. The update is atomic and commits at one
/// revision.
///
/// To update more than 2,000 documents, use batches: each request updates up to `limit` documents
/// in ID order at one revision and returns `next_cursor`. Use a separate `Idempotency-Key` for each
/// batch, and reuse it if you retry that batch.
#[utoipa::path(
    patch, path = "/api/{collection}", tag = "data", operation_id = "patchDocuments", security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("filter" = String, Query, description = "The filter that selects the documents. Use `{}` to match all documents"),
        ("max_affected" = Option<u64>, Query, description = "Fail without writing if more than this many documents match"),
        ("limit" = Option<u64>, Query, description = "The batch size, from 1 to 2000 documents"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous batch. The filter must be the same"),
        IdempotencyParam,
    ),
    request_body(content((aerodb_api_http::response::shapes::DocumentShape = "application/merge-patch+json"), (aerodb_api_http::response::shapes::DocumentShape = "application/json"))),
    responses((status = 200, body = BulkResponse), ProblemResponses)
)]
pub(super) async fn patch(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    check_open(&state, &caller, &name, &[AccessOperation::Update]).await?;
    let which = selection(&state, &parts)?;
    require_json(&parts.headers)?;
    state.acquire_write()?;
    let body =
        body::read_body(&state, &parts.headers, body, state.limits().command_bytes_max).await?;
    let patch = prepare::patch_many(&body.bytes, &state.write_limits(&name))?;
    write(&state, &caller, &name, &parts, &body, which, Action::Patch(patch)).await
}

/// Deletes all documents that match a filter.
///
/// The delete is atomic and commits at one revision. To delete more than 2,000 documents, use
/// batches with `limit` and `cursor`, as for bulk updates.
#[utoipa::path(
    delete, path = "/api/{collection}", tag = "data", operation_id = "deleteDocuments", security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("filter" = String, Query, description = "The filter that selects the documents. Use `{}` to match all documents"),
        ("max_affected" = Option<u64>, Query, description = "Fail without writing if more than this many documents match"),
        ("limit" = Option<u64>, Query, description = "The batch size, from 1 to 2000 documents"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous batch. The filter must be the same"),
        IdempotencyParam,
    ),
    responses((status = 200, body = BulkResponse), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    check_open(&state, &caller, &name, &[AccessOperation::Delete]).await?;
    let which = selection(&state, &parts)?;
    state.acquire_write()?;
    let body = body::read_default_body(&state, &parts, body).await?;
    write(&state, &caller, &name, &parts, &body, which, Action::Delete(true)).await
}

/// Which documents.
fn selection(state: &ApiState, parts: &Parts) -> Result<BulkSelection, Problem> {
    let mut params = QueryParams::parse(parts.uri.query())?;
    let Some(text) = params.take("filter") else {
        return Err(Problem::parameter(
            "filter",
            "this parameter is required; use `{}` to match all documents",
        ));
    };
    let value: Value = prepare::body(text.as_bytes(), state.limits()).map_err(|error| {
        Problem::from(prepare::Error { path: "filter".into(), ..error }).prefixed("filter: ")
    })?;
    let filter = spelling::filter(&value, "filter")?;
    let max_affected = params.take_number("max_affected", 1, u64::MAX)?.unwrap_or(0);
    let part = part(&mut params, state.limits().bulk_documents_max)?;
    if part.is_some() && max_affected > 0 {
        return Err(Problem::parameter("max_affected", "cannot be combined with `limit`"));
    }
    params.finish()?;
    if !precondition::for_write(&parts.headers)?.is_empty() {
        return Err(Problem::header(
            "If-Match",
            "not supported for bulk writes; put the condition in the filter",
        ));
    }
    Ok(BulkSelection { filter, text: value.to_bytes().into(), max_affected, part, listed: None })
}

/// Takes `?limit=` and `?cursor=`; none where all documents are meant.
fn part(params: &mut QueryParams, documents_max: usize) -> Result<Option<BulkPart>, Problem> {
    let (limit, cursor) =
        (params.take_number("limit", 1, documents_max as u64)?, params.take("cursor"));
    match (limit, cursor) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(Problem::parameter("cursor", "requires `limit`")),
        (Some(limit), cursor) => BulkPart::new(limit as usize, cursor.as_deref()).map(Some),
    }
}

async fn write(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    parts: &Parts,
    body: &BufferedBody,
    mut which: BulkSelection,
    action: Action,
) -> Result<Response, Problem> {
    let writer = writer(state, caller, parts, body)?;
    let operation = match action {
        Action::Patch(_) => AccessOperation::Update,
        Action::Delete(_) => AccessOperation::Delete,
    };
    let target = access::WriteTarget::open(state, caller, name, operation, None).await?;
    which.convert_operands(&target);
    let done = writer.bulk(target, &which, action).await;
    let access::BulkOutcome { matched, modified, revision, next_cursor, .. } =
        done.map_err(|problem| match problem.code() {
            Code::TooLarge => problem.advising(in_parts(&which)),
            _ => problem,
        })?;
    let answer = BulkResponse { matched, modified, revision, next_cursor };
    Ok(ReadRevision::revision(revision).add_to(serialized(StatusCode::OK, &answer)?))
}

/// How more documents are written than one write takes.
fn in_parts(which: &BulkSelection) -> &'static str {
    match which.part {
        None => "write them in batches, using `limit=1000` and `cursor`",
        Some(_) => "retry with a smaller `limit` and a new Idempotency-Key",
    }
}
