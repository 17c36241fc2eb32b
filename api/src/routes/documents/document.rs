//! `GET /api/{collection}/{id}`: one document.

use aerodb_engine::json::{self, Value};
use aerodb_engine::projection::Projection;
use aerodb_engine::view::StoredDocument;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderMap, StatusCode, Uri};

use super::spelling;
use aerodb_api_core::access::{DocumentReader, refuse_revision_test};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::as_of;
use aerodb_api_core::request::described::FreshnessParams;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::request::path::DocumentPath;
use aerodb_api_core::request::precondition::{PreconditionResult, ReadConditions};
use aerodb_api_core::state::{ApiState, Freshness};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response;
use aerodb_api_http::response::shapes::{DocumentShape, ProblemResponses};

/// Returns a document.
///
/// The `ETag` header contains the document's revision in quotes.
#[utoipa::path(
    method(get, head), path = "/api/{collection}/{id}", tag = "data", operation_id = "readDocument", security((), ("bearer" = ["user", "scoped"])),
    params(
        DocumentPath,
        ("select" = Option<String>, Query, description = "The fields to return, such as `a,b.c`"),
        ("as_of" = Option<String>, Query, description = "The revision or snapshot name to read at"),
        FreshnessParams,
        ("If-Match" = Option<String>, Header, description = "Return 412 unless the document has this ETag"),
        ("If-None-Match" = Option<String>, Header, description = "Return 304 if the document still has this ETag"),
    ),
    responses(
        (status = 200, description = "The document", body = DocumentShape, headers(("ETag" = String, description = "The document's revision in quotes"))),
        (status = 304, description = "The document has not been modified"),
        ProblemResponses
    )
)]
pub(crate) async fn get(
    State(state): State<ApiState>,
    caller: Caller,
    path: DocumentPath,
    request: Request,
) -> Result<Response, Problem> {
    answer(&state, &caller, &path, request.uri(), request.headers()).await
}

/// Answers a request of these parts, which asks for the document at `path`.
pub(crate) async fn answer(
    state: &ApiState,
    caller: &Caller,
    path: &DocumentPath,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let mut params = QueryParams::parse(uri.query())?;
    as_of::resolve(state, &mut params).await?;
    let freshness = Freshness::take(&mut params, headers)?;
    let select = params.take("select").map(|text| spelling::select(&text)).transpose()?.flatten();
    params.finish()?;
    let conditions = ReadConditions::parse(headers)?;

    let documents = DocumentReader::open(state, caller, freshness, &path.collection).await?;
    let Some(stored) = documents.get(&path.id).await? else {
        return Err(Problem::document_not_found(&path.collection, &path.id).at(documents.at()));
    };
    if documents.hides_revisions(caller) {
        if conditions.requires_tag() {
            return Err(refuse_revision_test(&path.collection).at(documents.at()));
        }
        let body = selected(&stored, select.as_ref())?;
        return Ok(documents.at().add_to(response::json(StatusCode::OK, body)));
    }
    let answer = match conditions.evaluate(stored.revision) {
        PreconditionResult::Send => {
            let body = selected(&stored, select.as_ref())?;
            response::document(StatusCode::OK, stored.revision, body)
        }
        PreconditionResult::NotModified => response::not_modified(stored.revision),
        PreconditionResult::Failed => {
            let detail = format!("the document is at revision {}", stored.revision);
            return Err(Problem::new(Code::PreconditionFailed, detail).at(documents.at()));
        }
    };
    Ok(documents.at().add_to(answer))
}

fn selected(stored: &StoredDocument, select: Option<&Projection>) -> Result<Bytes, Problem> {
    let Some(select) = select else { return Ok(stored.body.clone()) };
    let value: Value = json::parse(&stored.body, &json::STORED).map_err(Problem::internal)?;
    Ok(select.apply(&value).to_bytes().into())
}
