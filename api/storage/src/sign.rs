//! Signed URLs: a URL allows every client to read or upload one object for a time. They are sealed
//! tokens that any node can check; only long-lived ones have a document (`signed_urls`). All can be
//! revoked (`revocations`).

use axum::extract::{Path, Request, State};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::bodies::{self, read_json};
use super::error::{StorageFailure, StorageResult};
use super::files::FileAccess;
use super::object::without_empty_folders;
use super::objects::{show, uploaded};
use super::path;
use super::{revocations, signed_urls};
use crate::rate_limits;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Purpose bound into the seal, so that no other token of the cluster is accepted.
const PURPOSE: &str = "signed url v1";
/// How long an upload URL is good.
pub(super) const UPLOAD_SECONDS: u64 = 2 * 3_600;
/// The longest time that can be asked for: ten years.
const SECONDS_MAX: u64 = 10 * 366 * 86_400;
/// Paths that are signed together.
const PATHS_MAX: usize = 1_000;

/// Purpose of a signed URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum UrlPurpose {
    Read,
    Upload,
}

/// Content of a token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SignedUrlToken {
    #[serde(rename = "for")]
    pub(crate) purpose: UrlPurpose,
    pub bucket: String,
    pub name: String,
    /// When it ends, seconds since the epoch.
    pub exp: u64,
    /// Of one that is good for long: its document, without which it is good for nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<String>,
    /// The cluster's revision when it was signed: a later revocation ends it. 0 in tokens of
    /// versions that could not revoke them.
    #[serde(default)]
    pub(super) revision: u64,
    /// Owner of an uploaded object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default)]
    pub upsert: bool,
    /// How an image is to be changed.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(crate) transform: Value,
}

impl SignedUrlToken {
    /// The token, which any node takes.
    pub(crate) async fn seal(self, state: &ApiState, signed_by: &str) -> StorageResult<String> {
        // The caller's rights were read on this node, so it knows all earlier revocations.
        let revision = state.local()?.revision();
        let stored = signed_urls::store_signed_url(state, &self, signed_by).await?;
        let said = match stored {
            Some((id, revision)) => Self { id: Some(id), revision, ..self },
            None => Self { revision, ..self },
        };
        let said = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&said).map_err(Problem::internal)?);
        let seal = state.token_keys().await?.keyed_digest(PURPOSE, &said);
        Ok(format!("{said}.{seal}"))
    }

    /// Opens `token`, if this cluster issued it for this purpose and object and it has not expired.
    pub(crate) async fn open(
        state: &ApiState,
        token: &str,
        purpose: UrlPurpose,
        object: (&str, &str),
    ) -> StorageResult<Self> {
        let invalid = || StorageFailure::bad_signature("The token is not valid for this URL");
        let (said, seal) = token.split_once('.').ok_or_else(invalid)?;
        if !state.token_keys().await?.is_keyed_digest(PURPOSE, said, seal) {
            return Err(invalid());
        }
        let said = URL_SAFE_NO_PAD
            .decode(said)
            .ok()
            .and_then(|said| serde_json::from_slice::<Self>(&said).ok());
        let signed =
            said.filter(|said| said.purpose == purpose && (&*said.bucket, &*said.name) == object);
        let signed = signed.ok_or_else(invalid)?;
        if signed.exp <= state.now_ms() / 1_000 {
            return Err(StorageFailure::bad_signature(
                "The signed URL has expired: request a new one",
            ));
        }
        revocations::check(state, &signed).await?;
        signed_urls::check(state, &signed).await?;
        Ok(signed)
    }
}

/// Options for a signed URL.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = SignedUrl)]
pub(super) struct SignedUrlOptions {
    /// The URL's lifetime in seconds.
    #[serde(deserialize_with = "bodies::number")]
    expires_in: u64,
    /// Object names, for signing multiple URLs in one request.
    #[serde(default)]
    paths: Vec<String>,
    /// The image transformation to apply.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    transform: Value,
}

impl SignedUrlOptions {
    async fn url(&self, files: &FileAccess, bucket: &str, name: &str) -> StorageResult<String> {
        if !(1..=SECONDS_MAX).contains(&self.expires_in) {
            return Err(StorageFailure::invalid(format!(
                "expiresIn: expected 1 to {SECONDS_MAX} seconds"
            )));
        }
        let object = files.find(bucket, name).await?;
        let signed = SignedUrlToken {
            purpose: UrlPurpose::Read,
            bucket: object.bucket_id,
            name: object.name,
            exp: files.state.now_ms() / 1_000 + self.expires_in,
            id: None,
            revision: 0,
            owner: None,
            upsert: false,
            transform: self.transform.clone(),
        };
        let token = signed.clone().seal(&files.state, files.caller_id()).await?;
        let at = if self.transform.is_null() { "object" } else { "render/image" };
        // Clients encode it.
        Ok(format!("/{at}/sign/{}/{}?token={token}", signed.bucket, signed.name))
    }
}

/// Creates a signed URL that lets anyone download an object until the URL expires.
#[utoipa::path(
    post, path = "/storage/v1/object/sign/{bucket}/{*path}", tag = "storage", operation_id = "signObject",
    security((), ("bearer" = ["user", "scoped"])), request_body = SignedUrlOptions,
    params(("bucket" = String, Path), ("path" = String, Path, description = "The object name")),
    responses((status = 200, description = "`signedURL`, behind `/storage/v1`", body = Object), ProblemResponses)
)]
pub(super) async fn sign(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(request.uri(), "sign/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let wanted: SignedUrlOptions = read_json(&state, request).await?;
    let url = wanted.url(&FileAccess::new(&state, &caller), &bucket, &name).await?;
    Ok(serialized(StatusCode::OK, &json!({ "signedURL": url }))?)
}

/// Creates signed URLs for multiple objects.
#[utoipa::path(
    post, path = "/storage/v1/object/sign/{bucket}", tag = "storage", operation_id = "signObjects",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)), request_body = SignedUrlOptions,
    responses((status = 200, description = "The `path`, `signedURL` and `error` for each object", body = Vec<Object>), ProblemResponses)
)]
pub(super) async fn sign_many(
    State(state): State<ApiState>,
    caller: Caller,
    Path(bucket): Path<String>,
    request: Request,
) -> StorageResult<Response> {
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let wanted: SignedUrlOptions = read_json(&state, request).await?;
    if wanted.paths.is_empty() || wanted.paths.len() > PATHS_MAX {
        return Err(StorageFailure::invalid(format!("paths: expected 1 to {PATHS_MAX} names")));
    }
    let files = FileAccess::new(&state, &caller);
    let mut signed = Vec::with_capacity(wanted.paths.len());
    for name in &wanted.paths {
        signed.push(match wanted.url(&files, &bucket, name).await {
            Ok(url) => json!({ "error": null, "path": name, "signedURL": url }),
            Err(failure) if failure.status() >= 500 => return Err(failure),
            Err(failure) => json!({ "error": failure.message(), "path": name, "signedURL": null }),
        });
    }
    Ok(serialized(StatusCode::OK, &signed)?)
}

/// The token of a URL.
fn token(request: &Request) -> StorageResult<String> {
    let token = QueryParams::parse(request.uri().query())?.take("token");
    token.ok_or_else(|| StorageFailure::bad_signature("The URL is missing the `token` parameter"))
}

/// Downloads an object using a signed URL.
#[utoipa::path(
    get, path = "/storage/v1/object/sign/{bucket}/{*path}", tag = "storage", operation_id = "downloadSignedObject",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("token" = String, Query),
        ("download" = Option<String>, Query, description = "Download as an attachment, optionally with this file name"),
    ),
    responses((status = 200, content_type = "application/octet-stream", body = Vec<u8>), ProblemResponses)
)]
pub(super) async fn get(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(request.uri(), "sign/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    SignedUrlToken::open(&state, &token(&request)?, UrlPurpose::Read, (&bucket, &name)).await?;
    let files = FileAccess::trusted(&state, None);
    let object = files.find(&bucket, &name).await?;
    show(&files, &object, &request.into_parts().0, false).await
}

/// Creates a signed URL that lets anyone upload one object.
#[utoipa::path(
    post, path = "/storage/v1/object/upload/sign/{bucket}/{*path}", tag = "storage", operation_id = "signUpload",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("x-upsert" = Option<bool>, Header, description = "Whether the upload can overwrite an existing object"),
    ),
    responses((status = 200, description = "`url`, behind `/storage/v1`, and `token`", body = Object), ProblemResponses)
)]
pub(super) async fn sign_upload(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(request.uri(), "upload/sign/")?;
    // The client leaves them out of the URL to which it uploads.
    let name = without_empty_folders(&name);
    let upsert = request.headers().get("x-upsert").is_some_and(|upsert| upsert == "true");
    caller.meter().count_bucket(&bucket, rate_limits::upload(upsert))?;
    let owner = FileAccess::new(&state, &caller).check_upload(&bucket, &name, upsert).await?;
    let exp = state.now_ms() / 1_000 + UPLOAD_SECONDS;
    let signed = SignedUrlToken {
        purpose: UrlPurpose::Upload,
        bucket,
        name,
        exp,
        id: None,
        revision: 0,
        owner,
        upsert,
        transform: Value::Null,
    };
    let token = signed.clone().seal(&state, caller.id()).await?;
    let url = format!("/object/upload/sign/{}/{}?token={token}", signed.bucket, signed.name);
    Ok(serialized(StatusCode::OK, &json!({ "url": url, "token": token }))?)
}

/// Uploads an object using a signed URL.
#[utoipa::path(
    put, path = "/storage/v1/object/upload/sign/{bucket}/{*path}", tag = "storage", operation_id = "uploadSignedObject",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("token" = String, Query),
    ),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, description = "`Key`", body = Object), ProblemResponses)
)]
pub(super) async fn upload(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (bucket, name) = path::object(request.uri(), "upload/sign/")?;
    let signed =
        SignedUrlToken::open(&state, &token(&request)?, UrlPurpose::Upload, (&bucket, &name))
            .await?;
    caller.meter().count_bucket(&bucket, rate_limits::upload(signed.upsert))?;
    let files = FileAccess::trusted(&state, signed.owner);
    uploaded(&bodies::store(files, bucket, name, signed.upsert, request).await?)
}
