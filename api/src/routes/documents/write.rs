//! Insert, replace, patch, delete. The node that took the request parses and checks the body; the
//! leader decides.

use std::sync::Arc;

use aerodb_api_http::percent::COMPONENT_ESCAPES;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::prepare;
use aerodb_proto as proto;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use percent_encoding::utf8_percent_encode;

use super::file_options::FileOptions;
use super::row_forms::{RowImporter, take_form};
use super::{hidden_keys, import, insert_stream};
use aerodb_api_core::access::{
    CallerWriter, WriteResult, check_open, check_revision_tests, new_id,
};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::{self, BufferedBody};
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::negotiate::{BodyFormat, body_form, require_json};
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::request::path::{CollectionPath, DocumentPath};
use aerodb_api_core::request::{idempotency, precondition, prefer};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::shapes::{DocumentShape, InsertShape, ProblemResponses};
use aerodb_api_http::response::{self, ReadRevision};

/// How much longer than what is stored a body may be: blanks, escapes and system fields are not
/// stored.
const BODY_SLACK: usize = 2;

/// Inserts documents.
///
/// The body is one document, an array of documents (inserted atomically) or NDJSON. NDJSON lines
/// are inserted independently, and the response reports the result of each line. Read the response
/// while sending, because the server buffers only a limited part of it.
///
/// An `id` is generated for each document that has none. With `upsert=true`, a document replaces
/// the existing document with the same `id`, as with `PUT`. If several documents in the request
/// have the same `id`, the last one wins.
#[utoipa::path(
    post, path = "/api/{collection}", tag = "data", operation_id = "insertDocuments", security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("upsert" = Option<bool>, Query, description = "If `true`, replace existing documents that have the same ID"),
        ("dry_run" = Option<bool>, Query, description = "If `true`, preview the import of a file without writing anything. The collection does not have to exist"),
        ("form" = Option<String>, Query, description = "For a SQL table, `row` takes rows as `to_jsonb` returns them, and `text` takes their values as strings in the format of `COPY`. A dry run then previews rows. The default is `document`"),
        ("separator" = Option<String>, Query, description = "The CSV separator: `comma`, `semicolon`, `tab` or `pipe`. Detected by default"),
        ("skip_lines" = Option<u64>, Query, description = "The number of CSV lines to skip before the header row. Detected by default"),
        ("decimal" = Option<String>, Query, description = "The CSV decimal separator: `point` or `comma`. Detected by default"),
        ("dates" = Option<String>, Query, description = "The CSV date format: `day-first` or `month-first`. If set, dates such as 31.12.2024 are stored as 2024-12-31"),
        ("id_field" = Option<String>, Query, description = "For file imports, the field to use as the document ID"),
        IdempotencyParam,
        ("Prefer" = Option<String>, Header, description = "`return=minimal` omits the written documents and, for multi-document inserts, the generated IDs. A retry with the same idempotency key also omits them"),
    ),
    request_body(content((DocumentShape = "application/json"), (String = "application/x-ndjson"), (String = "text/csv"))),
    responses(
        (status = 201, body = InsertShape, description = "The inserted document, or `{\"items\":[..]}` for an array. Empty with `return=minimal`"),
        (status = 200, content((InsertShape = "application/json"), (String = "application/x-ndjson")), description = "With `upsert`, the written documents, if any was replaced. For NDJSON, one result per line (`status` is 201 if inserted or 200 if replaced), followed by a summary"),
        (status = 204, description = "With `upsert` and `return=minimal`, at least one document was replaced"),
        ProblemResponses
    )
)]
pub(super) async fn insert(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(collection): CollectionPath,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let upsert = params.take_bool("upsert")?.unwrap_or(false);
    let dry_run = params.take_bool("dry_run")?.unwrap_or(false);
    let form = take_form(&mut params)?;
    let is_file = dry_run || import::is_table(&parts.headers);
    let file = match is_file {
        true => FileOptions::take(&mut params)?,
        false => FileOptions::take_id_field(&mut params),
    };
    let is_import = is_file || file.id_field.is_some();
    params.finish()?;
    if parts.headers.contains_key(header::IF_MATCH) {
        return Err(Problem::header("If-Match", "not supported for inserts; use `PUT` or `PATCH`"));
    }
    // `If-None-Match: *` is what an insert does anyway.
    if !precondition::for_write(&parts.headers)?.is_empty() && upsert {
        return Err(Problem::header("If-None-Match", "cannot be combined with `upsert=true`"));
    }
    if !(upsert || is_import || form.is_some())
        && let Some(table) = hidden_keys::find_table(&state, &caller, &collection)
    {
        return Box::pin(hidden_keys::insert(&state, &caller, &collection, &table, &parts, body))
            .await;
    }
    check_open(&state, &caller, &collection, &[AccessOperation::Insert]).await?;
    if is_import {
        return import::import(
            state,
            caller,
            collection,
            &parts,
            body,
            import::ImportMode { upsert, dry_run, file, form },
        )
        .await;
    }
    let rows = match form {
        Some(form) => {
            Some(Arc::new(Box::pin(RowImporter::open(&state, &caller, &collection, form)).await?))
        }
        None => None,
    };
    match body_form(&parts.headers)? {
        BodyFormat::Json => {}
        BodyFormat::NdJson => {
            let mode = insert_stream::InsertMode { upsert, rows };
            return insert_stream::insert(state, caller, collection, &parts, body, mode).await;
        }
        BodyFormat::JsonPatch => {
            let detail = "a JSON Patch cannot be used to insert documents; use `PATCH \
                          /api/{collection}/{id}`";
            return Err(Problem::new(Code::UnsupportedMediaType, detail));
        }
    }
    state.acquire_write()?;
    let body =
        body::read_body(&state, &parts.headers, body, state.limits().command_bytes_max).await?;
    let inserts = match rows {
        Some(rows) => {
            let json = body.bytes.clone();
            panics::spawn_blocking(move || rows.prepare(&json))
                .await
                .map_err(Problem::from_join_error)??
        }
        None => prepare::insert(&body.bytes, &mut new_id, &state.write_limits(&collection))?,
    };
    let written =
        writer(&state, &caller, &parts, &body)?.insert(collection, inserts, upsert).await?;
    let status = if upsert { StatusCode::OK } else { StatusCode::CREATED };
    documents_answer(&state, &parts, status, written)
}

/// Whether a write is to make what is not there, and to take the place of what is.
fn upsert(parts: &Parts) -> Result<bool, Problem> {
    let mut params = QueryParams::parse(parts.uri.query())?;
    let upsert = params.take_bool("upsert")?;
    params.finish()?;
    Ok(upsert.unwrap_or(false))
}

/// Creates or replaces a document.
#[utoipa::path(
    put, path = "/api/{collection}/{id}", tag = "data", operation_id = "putDocument", security((), ("bearer" = ["user", "scoped"])),
    params(
        DocumentPath,
        ("If-Match" = Option<String>, Header, description = "Write only if the document has this ETag or, with `*`, only if it exists"),
        ("If-None-Match" = Option<String>, Header, description = "With `*`, write only if the document does not exist"),
        IdempotencyParam,
        ("Prefer" = Option<String>, Header, description = "`return=minimal` omits the document from the response"),
    ),
    request_body = DocumentShape,
    responses((status = 200, body = DocumentShape, description = "Replaced"), (status = 204, description = "The document was replaced (`return=minimal`)"), (status = 201, body = DocumentShape, description = "Created"), ProblemResponses)
)]
pub(super) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    path: DocumentPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    check_open(
        &state,
        &caller,
        &path.collection,
        &[AccessOperation::Update, AccessOperation::Insert],
    )
    .await?;
    let body = one(&state, &parts, body).await?;
    let document = prepare::put(&path.id, &body.bytes, &state.write_limits(&path.collection))?;
    let preconditions = parse_conditions(&state, &caller, &path, &parts)?;
    let written = writer(&state, &caller, &parts, &body)?
        .put(path.collection, document, preconditions)
        .await?;
    documents_answer(&state, &parts, StatusCode::OK, written)
}

/// Updates a document.
///
/// The body is a JSON Merge Patch (RFC 7396) or an object of update operators: `$set`, `$unset`,
/// `$inc`, `$min`, `$max`, `$push`, `$pull` and `$addToSet`, each of which takes an object keyed by
/// field path. With `application/json-patch+json`, the body is a JSON Patch (RFC 6902), which is
/// applied atomically.
///
/// With `upsert=true`, a missing document is created by applying the update to `{}`.
#[utoipa::path(
    patch, path = "/api/{collection}/{id}", tag = "data", operation_id = "patchDocument", security((), ("bearer" = ["user", "scoped"])),
    params(
        DocumentPath,
        ("upsert" = Option<bool>, Query, description = "If `true`, create the document if it does not exist"),
        ("If-Match" = Option<String>, Header, description = "Update only if the document has this ETag"),
        IdempotencyParam,
        ("Prefer" = Option<String>, Header, description = "`return=minimal` omits the document from the response"),
    ),
    request_body(content((DocumentShape = "application/merge-patch+json"), (DocumentShape = "application/json"), (Vec<aerodb_api_http::response::shapes::PatchOperation> = "application/json-patch+json"))),
    responses((status = 200, body = DocumentShape), (status = 204, description = "The document was updated (`return=minimal`)"), (status = 201, body = DocumentShape, description = "The document was created (`upsert`)"), ProblemResponses)
)]
pub(super) async fn patch(
    State(state): State<ApiState>,
    caller: Caller,
    path: DocumentPath,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let upsert = upsert(&parts)?;
    let form = body_form(&parts.headers)?;
    if form == BodyFormat::NdJson {
        return Err(Problem::new(
            Code::UnsupportedMediaType,
            "Content-Type must be application/json",
        ));
    }
    check_open(
        &state,
        &caller,
        &path.collection,
        &[AccessOperation::Update, AccessOperation::Insert],
    )
    .await?;
    let body = one(&state, &parts, body).await?;
    let DocumentPath { collection, id } = &path;
    let written = match form {
        BodyFormat::JsonPatch => {
            let patch = prepare::body(&body.bytes, &state.write_limits(collection))?;
            let conditions = parse_conditions(&state, &caller, &path, &parts)?;
            writer(&state, &caller, &parts, &body)?
                .json_patch(collection, id, patch, conditions, upsert)
                .await?
        }
        BodyFormat::Json | BodyFormat::NdJson => {
            let patch = prepare::patch(id, &body.bytes, &state.write_limits(collection))
                .map_err(no_patch)?;
            let preconditions = parse_conditions(&state, &caller, &path, &parts)?;
            writer(&state, &caller, &parts, &body)?
                .patch(collection, id, patch, preconditions, upsert)
                .await?
        }
    };
    documents_answer(&state, &parts, StatusCode::OK, written)
}

/// Why a body is no change. An array may be a JSON Patch that does not say so.
fn no_patch(error: prepare::Error) -> Problem {
    let problem = Problem::from(error);
    match problem.code() {
        Code::NotAnObject => {
            let detail = "the update must be a JSON object; to send a JSON Patch, set \
                 `Content-Type: application/json-patch+json`";
            Problem::new(Code::NotAnObject, detail).with_mistake("", detail)
        }
        _ => problem,
    }
}

/// Deletes a document.
#[utoipa::path(
    delete, path = "/api/{collection}/{id}", tag = "data", operation_id = "deleteDocument", security((), ("bearer" = ["user", "scoped"])),
    params(
        DocumentPath,
        ("If-Match" = Option<String>, Header, description = "Delete only if the document has this ETag"),
        IdempotencyParam,
    ),
    responses((status = 204, description = "The document was deleted at the revision in `Aerodb-Revision`"), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    path: DocumentPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    check_open(&state, &caller, &path.collection, &[AccessOperation::Delete]).await?;
    state.acquire_write()?;
    let body = body::read_default_body(&state, &parts, body).await?;
    let preconditions = parse_conditions(&state, &caller, &path, &parts)?;
    let writer = writer(&state, &caller, &parts, &body)?;
    let revision = writer.delete(&path.collection, &path.id, preconditions).await?;
    let mut answer = Response::new(Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(ReadRevision::revision(revision).add_to(answer))
}

fn parse_conditions(
    state: &ApiState,
    caller: &Caller,
    path: &DocumentPath,
    parts: &Parts,
) -> Result<Vec<proto::Precondition>, Problem> {
    let conditions = precondition::for_write(&parts.headers)?;
    check_revision_tests(state, caller, &path.collection, &conditions, 0)?;
    Ok(conditions)
}

/// The body of a request that writes one document.
async fn one(state: &ApiState, parts: &Parts, body: Body) -> Result<BufferedBody, Problem> {
    state.acquire_write()?;
    let bytes_max =
        (BODY_SLACK * state.limits().document_bytes_max).min(state.limits().command_bytes_max);
    body::read_body(state, &parts.headers, body, bytes_max).await
}

/// Writes what a request of these parts asks for.
pub(super) fn writer<'a>(
    state: &'a ApiState,
    caller: &'a Caller,
    parts: &Parts,
    body: &BufferedBody,
) -> Result<CallerWriter<'a>, Problem> {
    let key = idempotency::with_query(parts, &body.bytes)?;
    Ok(CallerWriter { state, caller, key, minimal: prefer::wants_minimal_response(&parts.headers) })
}

/// Documents as they were written, if the client wants them: one with its entity tag, or an array.
fn documents_answer(
    state: &ApiState,
    parts: &Parts,
    status: StatusCode,
    written: WriteResult,
) -> Result<Response, Problem> {
    let WriteResult { revision, changed, documents } = written;
    let status = if documents.created { StatusCode::CREATED } else { status };
    let one = match (documents.many, &documents.documents[..]) {
        (true, _) => None,
        (false, [document]) => Some(document),
        // A BEFORE trigger skipped the write.
        (false, []) => {
            let mut answer = Response::new(Body::empty());
            *answer.status_mut() = StatusCode::NO_CONTENT;
            return Ok(ReadRevision::revision(revision).add_to(answer));
        }
        _ => {
            return Err(Problem::internal(
                "a single-document write returned an unexpected number of documents",
            ));
        }
    };
    let bodies = bodies(&documents);
    // The retry of a request that asked for a minimal response knows no documents. Without a key,
    // BEFORE triggers have skipped them all.
    let unnamed = documents.many
        && documents.documents.is_empty()
        && changed
        && parts.headers.contains_key("idempotency-key");
    let mut answer = if unnamed || prefer::wants_minimal_response(&parts.headers) {
        prefer::no_content(status)
    } else {
        let body = match &bodies[..] {
            [body] if one.is_some() => body.clone(),
            bodies => response::items(bodies),
        };
        response::json(status, body)
    };
    let tag = one.map_or(revision, |document| document.revision);
    answer.headers_mut().insert(header::ETAG, response::etag(tag));
    if let Some(document) = one.filter(|_| documents.created) {
        mark_location(&mut answer, &documents.collection, &document.id);
    }
    mark_warnings(&mut answer, &state.catalog().warnings(documents.collection_id, &bodies));
    Ok(ReadRevision::revision(revision).add_to(answer))
}

/// Says in a header what a schema that only warns has against the documents.
fn mark_warnings(answer: &mut Response, violations: &[proto::Violation]) {
    let Some(first) = violations.first() else { return };
    let text = format!(
        "{} documents violate the schema; {}: {}",
        violations.len(),
        first.path,
        first.message
    );
    // A header is ASCII.
    let text: String =
        text.chars().map(|c| if (' '..='~').contains(&c) { c } else { '?' }).collect();
    if let Ok(text) = HeaderValue::from_str(&text) {
        answer.headers_mut().insert(response::SCHEMA_WARNING, text);
    }
}

fn mark_location(answer: &mut Response, collection: &str, id: &str) {
    let location = format!("/api/{collection}/{}", utf8_percent_encode(id, COMPONENT_ESCAPES));
    if let Ok(location) = HeaderValue::from_str(&location) {
        answer.headers_mut().insert(header::LOCATION, location);
    }
}

/// The documents that a write answers with. The answer to a repeated request reads them again as
/// they were; where that is no longer kept, what is left is their id and revision.
fn bodies(documents: &proto::Documents) -> Vec<Bytes> {
    let body = |document: &proto::DocumentRef| match document.body.is_empty() {
        true => revision_only(document),
        false => document.body.clone(),
    };
    documents.documents.iter().map(body).collect()
}

pub(super) fn revision_only(document: &proto::DocumentRef) -> Bytes {
    serde_json::json!({"id": document.id, "_revision": document.revision}).to_string().into()
}
