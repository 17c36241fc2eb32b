//! `/storage/v1/object`: uploads, downloads, copies and deletes of objects.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use serde::Deserialize;
use serde_json::{Value, json};

use super::bodies::{self, read_json};
use super::conditions::{DeletionResults, EntityTags, ObjectDeletion, WriteConditions};
use super::download::{self, DownloadOptions, is_versioned};
use super::error::{StorageFailure, StorageResult};
use super::files::{FileAccess, ReplacementRules};
use super::object::{StoredObject, without_empty_folders};
use super::path;
use super::upload::ObjectProperties;
use crate::rate_limits;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Names of one delete.
const DELETED_MAX: usize = 1_000;

/// Uploads an object from the raw request body or a multipart form.
#[utoipa::path(
    post, path = "/storage/v1/object/{bucket}/{*path}", tag = "storage", operation_id = "uploadObject",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("x-upsert" = Option<bool>, Header, description = "Whether to overwrite an existing object"),
        ("cache-control" = Option<String>, Header, description = "The cache directives to send when the object is downloaded"),
        ("x-metadata" = Option<String>, Header, description = "User metadata as a base64-encoded JSON object"),
        ("x-owner" = Option<String>, Header, description = "The user ID of the owner. Requires a service key or an admin"),
    ),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, description = "`Id` and `Key`", body = Object), ProblemResponses)
)]
pub(super) async fn upload(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(request.uri(), "")?;
    let upsert = request.headers().get("x-upsert").is_some_and(|upsert| upsert == "true");
    caller.meter().count_bucket(&bucket, rate_limits::upload(upsert))?;
    let owner = request.headers().get("x-owner").and_then(|owner| owner.to_str().ok());
    if owner.is_some() && !caller.is_developer() {
        let message = "x-owner: only service keys and admins can set an object's owner";
        return Err(StorageFailure::invalid(message));
    }
    let files = FileAccess::new(&state, &caller).for_owner(owner.map(str::to_owned));
    uploaded(&bodies::store(files, bucket, name, upsert, request).await?)
}

/// Replaces an object, or uploads a new one.
#[utoipa::path(
    put, path = "/storage/v1/object/{bucket}/{*path}", tag = "storage", operation_id = "replaceObject",
    security((), ("bearer" = ["user", "scoped"])),
    params(("bucket" = String, Path), ("path" = String, Path, description = "The object name")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, description = "`Id` and `Key`", body = Object), ProblemResponses)
)]
pub(super) async fn replace(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(request.uri(), "")?;
    caller.meter().count_bucket(&bucket, rate_limits::upload(true))?;
    uploaded(&bodies::store(FileAccess::new(&state, &caller), bucket, name, true, request).await?)
}

pub(super) fn uploaded(object: &StoredObject) -> StorageResult<Response> {
    let key = format!("{}/{}", object.bucket_id, object.name);
    Ok(serialized(StatusCode::OK, &json!({ "Id": object.object_id, "Key": key }))?)
}

/// Downloads an object that the caller may read.
#[utoipa::path(
    get, path = "/storage/v1/object/{bucket}/{*path}", tag = "storage", operation_id = "downloadObject",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("download" = Option<String>, Query, description = "Download as an attachment, optionally with this file name"),
        ("Range" = Option<String>, Header, description = "A byte range, such as `bytes=0-1023`"),
    ),
    responses((status = 200, content_type = "application/octet-stream", body = Vec<u8>), ProblemResponses)
)]
pub(super) async fn get(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let files = FileAccess::new(&state, &caller);
    let (bucket, name) = path::object(request.uri(), "")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let object = files.find(&bucket, &name).await?;
    show(&files, &object, &request.into_parts().0, false).await
}

/// Downloads an object. This is an alias of `/storage/v1/object/{bucket}/{path}`.
#[utoipa::path(
    get, path = "/storage/v1/object/authenticated/{bucket}/{*path}", tag = "storage",
    operation_id = "downloadObjectAuthenticated", security((), ("bearer" = ["user", "scoped"])),
    params(("bucket" = String, Path), ("path" = String, Path, description = "The object name")),
    responses((status = 200, content_type = "application/octet-stream", body = Vec<u8>), ProblemResponses)
)]
pub(super) async fn get_authenticated(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let files = FileAccess::new(&state, &caller);
    let (bucket, name) = path::object(request.uri(), "authenticated/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let object = files.find(&bucket, &name).await?;
    show(&files, &object, &request.into_parts().0, false).await
}

/// Downloads an object from a public bucket without authentication.
#[utoipa::path(
    get, path = "/storage/v1/object/public/{bucket}/{*path}", tag = "storage", operation_id = "downloadPublicObject",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("download" = Option<String>, Query, description = "Download as an attachment, optionally with this file name"),
    ),
    responses((status = 200, content_type = "application/octet-stream", body = Vec<u8>), ProblemResponses)
)]
pub(super) async fn get_public(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(request.uri(), "public/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    match FileAccess::trusted(&state, None).find_public(&bucket, &name).await {
        Ok(object) => {
            show(&FileAccess::trusted(&state, None), &object, &request.into_parts().0, true).await
        }
        Err(failure) => {
            // It may be an object of a bucket that is called `public`.
            let (bucket, name) = path::object(request.uri(), "")?;
            let files = FileAccess::new(&state, &caller);
            let object = files.find(&bucket, &name).await.map_err(|_| failure)?;
            caller.meter().count_bucket(&bucket, rate_limits::READ)?;
            show(&files, &object, &request.into_parts().0, false).await
        }
    }
}

/// An object as `request` asks for it.
pub(super) async fn show(
    files: &FileAccess,
    object: &StoredObject,
    request: &Parts,
    public: bool,
) -> StorageResult<Response> {
    let mut params = QueryParams::parse(request.uri.query())?;
    let download = params.take("download");
    // The rest is for caches in between, or a signature.
    let versioned = is_versioned(&request.uri);
    let shown = DownloadOptions { public, versioned, download: download.as_deref() };
    download::answer(files, object, (&request.method, &request.headers), shown).await
}

/// Retrieves an object's metadata.
#[utoipa::path(
    get, path = "/storage/v1/object/info/{bucket}/{*path}", tag = "storage", operation_id = "readObjectInfo",
    security((), ("bearer" = ["user", "scoped"])),
    params(("bucket" = String, Path), ("path" = String, Path, description = "The object name")),
    responses((status = 200, body = Object), ProblemResponses)
)]
pub(super) async fn info(
    State(state): State<ApiState>,
    caller: Caller,
    uri: Uri,
) -> StorageResult<Response> {
    let files = FileAccess::new(&state, &caller);
    let (bucket, name) = path::object(&uri, "info/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let found = match (files.find(&bucket, &name).await, &*bucket) {
        // `info/public/…` and `info/authenticated/…` are aliases of `info/…`.
        (Err(failure), "public" | "authenticated") => {
            let (bucket, name) = path::object(&uri, &format!("info/{bucket}/"))?;
            caller.meter().count_bucket(&bucket, rate_limits::READ)?;
            // Report the alias's failure, unless a bucket really has the alias's name.
            let is_alias = failure.code() == StorageFailure::no_bucket().code();
            let found = files.find(&bucket, &name).await;
            found.map_err(|of_alias| if is_alias { of_alias } else { failure })?
        }
        (found, _) => found?,
    };
    let mut response = serialized(StatusCode::OK, &found.info())?;
    let etag = HeaderValue::try_from(format!("\"{}\"", found.etag)).map_err(Problem::internal)?;
    response.headers_mut().insert(header::ETAG, etag);
    Ok(response)
}

/// Deletes an object.
#[utoipa::path(
    delete, path = "/storage/v1/object/{bucket}/{*path}", tag = "storage", operation_id = "deleteObject",
    security((), ("bearer" = ["user", "scoped"])),
    params(("bucket" = String, Path), ("path" = String, Path, description = "The object name")),
    responses((status = 200, body = Object), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(&uri, "")?;
    caller.meter().count_bucket(&bucket, rate_limits::DELETE)?;
    let if_match = EntityTags::of_header(&headers, &header::IF_MATCH);
    let deletion = ObjectDeletion { name, if_match };
    let files = FileAccess::new(&state, &caller);
    let DeletionResults { deleted, refused } = files.delete_if(&bucket, &[deletion]).await?;
    match (refused.into_iter().next(), deleted.is_empty()) {
        (Some((_, failure)), _) => Err(failure),
        (None, true) => Err(StorageFailure::no_object()),
        _ => Ok(serialized(StatusCode::OK, &json!({ "message": "Successfully deleted" }))?),
    }
}

/// A list of object names.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = ObjectNames)]
pub(super) struct ObjectNames {
    /// Full object names. Despite the field's name, they are not matched as prefixes.
    prefixes: Vec<String>,
}

/// Deletes multiple objects. Objects that do not exist are omitted from the response.
#[utoipa::path(
    delete, path = "/storage/v1/object/{bucket}", tag = "storage", operation_id = "deleteObjects",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)), request_body = ObjectNames,
    responses((status = 200, description = "The deleted objects", body = Vec<Object>), ProblemResponses)
)]
pub(super) async fn delete_many(
    State(state): State<ApiState>,
    caller: Caller,
    Path(bucket): Path<String>,
    request: Request,
) -> StorageResult<Response> {
    caller.meter().count_bucket(&bucket, rate_limits::DELETE)?;
    let names: ObjectNames = read_json(&state, request).await?;
    if names.prefixes.is_empty() || names.prefixes.len() > DELETED_MAX {
        return Err(StorageFailure::invalid(format!(
            "prefixes: expected 1 to {DELETED_MAX} names"
        )));
    }
    let deleted = FileAccess::new(&state, &caller).delete(&bucket, &names.prefixes).await?;
    Ok(serialized(StatusCode::OK, &deleted.iter().map(StoredObject::deleted).collect::<Vec<_>>())?)
}

/// The source and destination of a copy or move.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ObjectRoute)]
pub(super) struct CopyRequest {
    bucket_id: String,
    source_key: String,
    destination_key: String,
    /// Defaults to the source bucket.
    destination_bucket: Option<String>,
    /// Metadata of the copy: `mimetype`, `cacheControl`, `contentEncoding`.
    #[schema(value_type = Option<Object>)]
    metadata: Option<Value>,
    /// Whether to copy the source's user metadata. Defaults to true. If false, the `x-metadata`
    /// header is used instead.
    copy_metadata: Option<bool>,
}

impl CopyRequest {
    /// Buckets and names. Uploads have no empty folders, so copies get none either.
    fn ends(&self) -> ((&str, &str), (&str, String)) {
        let to = self.destination_bucket.as_ref().unwrap_or(&self.bucket_id);
        ((&self.bucket_id, &self.source_key), (to, without_empty_folders(&self.destination_key)))
    }
}

/// Copies an object without duplicating its stored content.
#[utoipa::path(
    post, path = "/storage/v1/object/copy", tag = "storage", operation_id = "copyObject",
    security((), ("bearer" = ["user", "scoped"])), request_body = CopyRequest,
    params(("x-metadata" = Option<String>, Header, description = "User metadata as a base64-encoded JSON object")),
    responses((status = 200, description = "`Id` and `Key` of the copy", body = Object), ProblemResponses)
)]
pub(super) async fn copy(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let upsert = request.headers().get("x-upsert").is_some_and(|upsert| upsert == "true");
    let rules = ReplacementRules { upsert, conditions: WriteConditions::of(request.headers()) };
    let new_metadata = bodies::metadata(request.headers())?;
    let route: CopyRequest = read_json(&state, request).await?;
    let text = |name: &str| route.metadata.as_ref()?.get(name)?.as_str().map(str::to_owned);
    let properties = ObjectProperties {
        content_type: text("mimetype"),
        cache_control: text("cacheControl"),
        content_encoding: text("contentEncoding"),
        metadata: (route.copy_metadata == Some(false)).then(|| new_metadata.unwrap_or_default()),
        ..ObjectProperties::default()
    };
    let (from, (bucket, name)) = route.ends();
    caller.meter().count_bucket(from.0, rate_limits::READ)?;
    caller.meter().count_bucket(bucket, rate_limits::upload(upsert))?;
    uploaded(
        &FileAccess::new(&state, &caller)
            .copy(from, (bucket, &name), Some(&properties), &rules, &|_| Ok(()))
            .await?,
    )
}

/// Renames an object or moves it to another bucket.
#[utoipa::path(
    post, path = "/storage/v1/object/move", tag = "storage", operation_id = "moveObject",
    security((), ("bearer" = ["user", "scoped"])), request_body = CopyRequest,
    responses((status = 200, description = "`message`, `Id` and `Key`", body = Object), ProblemResponses)
)]
pub(super) async fn rename(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let route: CopyRequest = read_json(&state, request).await?;
    let (from, (bucket, name)) = route.ends();
    if from.0 == bucket {
        caller.meter().count_bucket(bucket, rate_limits::MOVE)?;
    } else {
        caller.meter().count_bucket(from.0, rate_limits::MOVE_OUT)?;
        caller.meter().count_bucket(bucket, rate_limits::upload(false))?;
    }
    let object = FileAccess::new(&state, &caller).rename(from, (bucket, &name)).await?;
    let key = format!("{}/{}", object.bucket_id, object.name);
    let moved = json!({ "message": "Successfully moved", "Id": object.object_id, "Key": key });
    Ok(serialized(StatusCode::OK, &moved)?)
}
