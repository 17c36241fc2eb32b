//! `/storage/v1/upload/resumable`: uploads that go on after a break, at any node (TUS 1.0).
//!
//! The acknowledged offset is in the upload's document. A client that has lost its node asks
//! another one for it (`HEAD`) and sends the rest there.

mod metadata;
mod request;

use std::time::Duration;

use aerodb_engine::filter::Filter;
use aerodb_engine::json;
use aerodb_engine::view::ListQuery;
use aerodb_raft::ReadConsistency;
use axum::body::BodyDataStream;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::conditions::WriteConditions;
use crate::error::StorageFailure;
use crate::object::{OBJECTS, StoredObject};
use crate::upload::{OBJECT_BYTES_MAX, ObjectProperties, Upload, UploadCompletion};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use metadata::TusMetadata;
use request::{TusRefusal, TusRequest, VERSION, answer};

const PATH: &str = "/storage/v1/upload/resumable";
const EXTENSIONS: &str =
    "creation,creation-with-upload,creation-defer-length,termination,expiration";
/// How long a client has for all of an upload.
const LIFETIME: Duration = Duration::from_secs(24 * 3_600);

/// The extractors of a request for an existing upload. The path parameter is the upload ID.
type UploadRequest = (State<ApiState>, Caller, Path<String>, Request);

/// The routes. Those under `sign` need the token of a signed upload.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(create))
        .routes(routes!(head, patch, delete, post))
        .routes(routes!(create_signed))
        .routes(routes!(head_signed, patch_signed, delete_signed, post_signed))
}

/// Creates a resumable upload (TUS 1.0).
#[utoipa::path(
    post, path = "/storage/v1/upload/resumable", tag = "storage", operation_id = "beginUpload",
    security((), ("bearer" = ["user", "scoped"])),
    responses((status = 201, description = "The upload was created. `Location` contains the upload URL"))
)]
async fn create(State(state): State<ApiState>, caller: Caller, request: Request) -> Response {
    begin(&state, caller, request).await
}

/// Creates a resumable upload, authorized by a signed upload token in `x-signature`.
#[utoipa::path(
    post, path = "/storage/v1/upload/resumable/sign", tag = "storage", operation_id = "beginSignedUpload",
    security((), ("bearer" = ["user", "scoped"])),
    responses((status = 201, description = "The upload was created. `Location` contains the upload URL"))
)]
async fn create_signed(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Response {
    begin(&state, caller, request).await
}

/// Returns the current offset of a resumable upload.
#[utoipa::path(
    head, path = "/storage/v1/upload/resumable/{id}", tag = "storage", operation_id = "readUpload",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 200, description = "`Upload-Offset` contains the offset to resume from"))
)]
async fn head(request: UploadRequest) -> Response {
    handle(request).await
}

/// Returns the current offset of a signed resumable upload.
#[utoipa::path(
    head, path = "/storage/v1/upload/resumable/sign/{id}", tag = "storage", operation_id = "readSignedUpload",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 200, description = "`Upload-Offset` contains the offset to resume from"))
)]
async fn head_signed(request: UploadRequest) -> Response {
    handle(request).await
}

/// Appends data to a resumable upload.
#[utoipa::path(
    patch, path = "/storage/v1/upload/resumable/{id}", tag = "storage", operation_id = "continueUpload",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 204, description = "The data was stored up to `Upload-Offset`"))
)]
async fn patch(request: UploadRequest) -> Response {
    handle(request).await
}

/// Appends data to a signed resumable upload.
#[utoipa::path(
    patch, path = "/storage/v1/upload/resumable/sign/{id}", tag = "storage", operation_id = "continueSignedUpload",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 204, description = "The data was stored up to `Upload-Offset`"))
)]
async fn patch_signed(request: UploadRequest) -> Response {
    handle(request).await
}

/// Cancels a resumable upload.
#[utoipa::path(
    delete, path = "/storage/v1/upload/resumable/{id}", tag = "storage", operation_id = "endUpload",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 204, description = "The upload was deleted"))
)]
async fn delete(request: UploadRequest) -> Response {
    handle(request).await
}

/// Cancels a signed resumable upload.
#[utoipa::path(
    delete, path = "/storage/v1/upload/resumable/sign/{id}", tag = "storage", operation_id = "endSignedUpload",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 204, description = "The upload was deleted"))
)]
async fn delete_signed(request: UploadRequest) -> Response {
    handle(request).await
}

/// Performs the `PATCH` or `DELETE` given in `X-HTTP-Method-Override`, for clients that cannot send
/// those methods.
#[utoipa::path(
    post, path = "/storage/v1/upload/resumable/{id}", tag = "storage", operation_id = "continueUploadByPost",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 204, description = "The response of the overriding method"))
)]
async fn post(request: UploadRequest) -> Response {
    handle(request).await
}

/// Performs the `PATCH` or `DELETE` given in `X-HTTP-Method-Override` on a signed upload.
#[utoipa::path(
    post, path = "/storage/v1/upload/resumable/sign/{id}", tag = "storage",
    operation_id = "continueSignedUploadByPost",
    security((), ("bearer" = ["user", "scoped"])), params(("id" = String, Path, description = "The upload ID from the `Location` header")),
    responses((status = 204, description = "The response of the overriding method"))
)]
async fn post_signed(request: UploadRequest) -> Response {
    handle(request).await
}

async fn begin(state: &ApiState, caller: Caller, request: Request) -> Response {
    let begun = async {
        let (asked, mut body) = TusRequest::of(state, caller, request)?;
        let upload_metadata = asked.text("upload-metadata")?.unwrap_or_default().to_owned();
        let said = TusMetadata::parse(&upload_metadata).map_err(TusRefusal::metadata)?;
        let size = asked.number("upload-length")?;
        if size.is_none() && asked.text("upload-defer-length")? != Some("1") {
            return Err(TusRefusal::new(400, "Upload-Length is missing"));
        }
        let missing = |key: &str| TusRefusal::new(400, format!("Upload-Metadata is missing {key}"));
        let bucket = said.bucket.ok_or_else(|| missing("bucketName"))?;
        let name = said.name.ok_or_else(|| missing("objectName"))?;
        let (files, upsert) = asked.files(&bucket, &name).await?;
        asked.count_upload(&bucket, upsert)?;
        let properties = ObjectProperties {
            content_type: said.content_type,
            cache_control: said.cache_control,
            content_encoding: None,
            metadata: said.metadata,
            upsert,
            size,
            upload_metadata: Some(upload_metadata),
            conditions: WriteConditions::default(),
        };
        let mut upload = files.begin(&bucket, &name, properties, LIFETIME).await?;
        let mut made = answer(StatusCode::CREATED);
        let place = format!("{}/{}", asked.path().trim_end_matches('/'), upload.id());
        made.headers_mut().insert(header::LOCATION, HeaderValue::try_from(place)?);
        expires(&mut made, &upload);
        if asked.has_content() {
            let offset = upload.append(&mut body).await?;
            made.headers_mut().insert("upload-offset", offset.into());
        }
        // An empty file is whole at once: no client sends a part of it.
        settle(upload, size).await?;
        Ok::<_, TusRefusal>(made)
    };
    begun.await.unwrap_or_else(TusRefusal::into_response)
}

async fn handle((State(state), caller, Path(id), request): UploadRequest) -> Response {
    let handled = async {
        let (asked, body) = TusRequest::of(&state, caller, request)?;
        match asked.method()? {
            Method::HEAD => status(&state, &asked, &id).await,
            Method::PATCH => proceed(&id, &asked, body).await,
            Method::DELETE => {
                asked.upload(&id).await?.abort().await?;
                Ok(answer(StatusCode::NO_CONTENT))
            }
            other => {
                Err(TusRefusal::new(405, format!("method {other} is not allowed for an upload")))
            }
        }
    };
    handled.await.unwrap_or_else(TusRefusal::into_response)
}

/// Adapts any answer to `method` and `path` to the expectations of TUS clients.
pub fn adapt(method: &Method, path: &str, answer: &mut Response) {
    if !path.starts_with(PATH) {
        return;
    }
    match *method {
        // tus-js-client starts over when it asks for the offset of an upload and the server cannot
        // answer now, and all that it has sent is lost. It tries again only when the upload is said
        // to be locked.
        Method::HEAD if answer.status().is_server_error() => {
            *answer.status_mut() = StatusCode::LOCKED
        }
        // Answered by CORS.
        Method::OPTIONS => {
            let headers = answer.headers_mut();
            headers.insert("tus-resumable", HeaderValue::from_static(VERSION));
            headers.insert("tus-version", HeaderValue::from_static(VERSION));
            headers.insert("tus-extension", HeaderValue::from_static(EXTENSIONS));
            headers.insert("tus-max-size", OBJECT_BYTES_MAX.into());
        }
        _ => {}
    }
}

/// How much has arrived.
async fn status(state: &ApiState, asked: &TusRequest, id: &str) -> Result<Response, TusRefusal> {
    let mut answer = answer(StatusCode::OK);
    let (offset, size, metadata) = match asked.upload(id).await {
        Ok(upload) => {
            expires(&mut answer, &upload);
            let (offset, size) = (upload.offset(), upload.properties().size);
            let metadata = upload.properties().upload_metadata.clone();
            // All of it is here, and the request that brought the last part did not come to its
            // end.
            settle(upload, size).await?;
            (offset, size, metadata)
        }
        Err(refused) => {
            let object = finished(state, id).await?.ok_or(refused)?;
            let metadata = asked.knows(&object).await.then(|| TusMetadata::of(&object).to_string());
            (object.size(), Some(object.size()), metadata)
        }
    };
    let headers = answer.headers_mut();
    // Uploads that began before an upgrade have none.
    if let Some(metadata) = metadata {
        headers.insert("upload-metadata", HeaderValue::try_from(metadata)?);
    }
    headers.insert("upload-offset", offset.into());
    match size {
        Some(size) => headers.insert("upload-length", size.into()),
        None => headers.insert("upload-defer-length", HeaderValue::from_static("1")),
    };
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(answer)
}

/// The object that an upload has become: a client that has lost the last answer asks once more.
async fn finished(state: &ApiState, id: &str) -> Result<Option<StoredObject>, StorageFailure> {
    let view = state.fresh(ReadConsistency::Linearizable).await?.view;
    let Some(objects) = view.system_collection(OBJECTS.name) else { return Ok(None) };
    let of_upload = json::Value::Object(vec![("content".to_owned(), id.into())]);
    let filter = Filter::parse(&of_upload).map_err(Problem::internal)?;
    let page =
        view.list(&objects, &ListQuery { filter: Some(filter), ..ListQuery::of(1) }, &|| false)?;
    page.items.first().cloned().map(StoredObject::parse).transpose()
}

/// Takes the next part.
async fn proceed(
    id: &str,
    asked: &TusRequest,
    mut body: BodyDataStream,
) -> Result<Response, TusRefusal> {
    if !asked.has_content() {
        return Err(TusRefusal::new(415, "Content-Type must be application/offset+octet-stream"));
    }
    let from = asked
        .number("upload-offset")?
        .ok_or_else(|| TusRefusal::new(400, "Upload-Offset is missing"))?;
    let announced = asked.number("upload-length")?;
    let mut upload = asked.upload(id).await?;
    if upload.offset() != from {
        let detail = format!(
            "the upload offset is {}, not {from}: get the current offset with HEAD and \
             resume from it",
            upload.offset()
        );
        return Err(TusRefusal::new(409, detail));
    }
    let size = upload.properties().size.or(announced);
    upload.properties_mut().size = size;
    let offset = upload.append(&mut body).await?;
    let mut answer = answer(StatusCode::NO_CONTENT);
    expires(&mut answer, &upload);
    settle(upload, size).await?;
    answer.headers_mut().insert("upload-offset", offset.into());
    Ok(answer)
}

/// Makes an object of an upload that is whole.
async fn settle(upload: Upload, size: Option<u64>) -> Result<(), StorageFailure> {
    if size == Some(upload.offset()) {
        upload.finish(UploadCompletion::default()).await?;
    }
    Ok(())
}

fn expires(answer: &mut Response, upload: &Upload) {
    let end = upload.expires_at().parse::<Timestamp>().ok();
    let shown = end.and_then(|end| DateTimePrinter::new().timestamp_to_rfc9110_string(&end).ok());
    if let Some(Ok(shown)) = shown.map(HeaderValue::try_from) {
        answer.headers_mut().insert("upload-expires", shown);
    }
}
