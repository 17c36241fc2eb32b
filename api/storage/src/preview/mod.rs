//! `/storage/v1/render/image`: images in another size, quality or format. They are made when they
//! are asked for, on threads that may compute, and kept for a while.

mod cache;

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::Response;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, header};
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::download::{DownloadOptions, describe, is_not_modified, is_versioned, protected};
use crate::error::{StorageFailure, StorageResult};
use crate::files::FileAccess;
use crate::object::StoredObject;
use crate::path;
use crate::rate_limits;
use crate::sign::{SignedUrlToken, UrlPurpose};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::{QueryParams, number};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_images::{PreviewError, PreviewFit, PreviewFormat, PreviewPlan, PreviewRequest};
use cache::{Preview, PreviewCache};

/// Bytes of an image that is changed.
const IMAGE_BYTES_MAX: u64 = 32 << 20;
/// Images that a node works on at once.
const RUNNING_MAX: usize = 2;
/// Memory for all of them, KiB, beside their files. An image that needs more has all of it.
const MEMORY_KIB_MAX: u32 = 512 << 10;
/// How long an image waits for its turn.
const TURN_TIME_MAX: Duration = Duration::from_secs(20);
/// Pixels of a side that can be asked for.
const SIDE_MAX: u64 = 5_000;
const QUALITY_DEFAULT: u8 = 80;

/// Creates previews on this node. Cheap to clone.
#[derive(Clone)]
struct PreviewService {
    turns: Arc<Semaphore>,
    /// KiB.
    memory: Arc<Semaphore>,
    cache: Arc<PreviewCache>,
}

/// The routes.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    let previews = PreviewService {
        turns: Arc::new(Semaphore::new(RUNNING_MAX)),
        memory: Arc::new(Semaphore::new(MEMORY_KIB_MAX as usize)),
        cache: Arc::default(),
    };
    OpenApiRouter::new()
        .routes(routes!(authenticated))
        .routes(routes!(public))
        .routes(routes!(signed))
        .layer(Extension(previews))
}

/// Returns a transformed image from a private bucket.
#[utoipa::path(
    get, path = "/storage/v1/render/image/authenticated/{bucket}/{*path}", tag = "storage",
    operation_id = "renderImage", security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("width" = Option<u32>, Query, description = "Pixels"),
        ("height" = Option<u32>, Query, description = "Pixels"),
        ("resize" = Option<String>, Query, description = "`cover`, `contain` or `fill`"),
        ("quality" = Option<u8>, Query, description = "JPEG quality, from 20 to 100"),
        ("format" = Option<String>, Query, description = "`origin`, `jpeg`, `png` or `webp`"),
    ),
    responses((status = 200, description = "The image", content_type = "image/*", body = Vec<u8>), ProblemResponses)
)]
async fn authenticated(
    State(state): State<ApiState>,
    Extension(previews): Extension<PreviewService>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let (parts, _) = request.into_parts();
    let (bucket, name) =
        path::bucket_and_object(&parts.uri, "/storage/v1/render/image/authenticated/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let files = FileAccess::new(&state, &caller);
    let object = files.find(&bucket, &name).await?;
    previews.answer(&files, &object, &parts, wanted(&parts)?, false).await
}

/// Returns a transformed image from a public bucket.
#[utoipa::path(
    get, path = "/storage/v1/render/image/public/{bucket}/{*path}", tag = "storage",
    operation_id = "renderPublicImage", security((), ("bearer" = ["user", "scoped"])),
    params(("bucket" = String, Path), ("path" = String, Path, description = "The object name")),
    responses((status = 200, description = "The image", content_type = "image/*", body = Vec<u8>), ProblemResponses)
)]
async fn public(
    State(state): State<ApiState>,
    caller: Caller,
    Extension(previews): Extension<PreviewService>,
    request: Request,
) -> StorageResult<Response> {
    let (parts, _) = request.into_parts();
    let (bucket, name) = path::bucket_and_object(&parts.uri, "/storage/v1/render/image/public/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let files = FileAccess::trusted(&state, None);
    let object = files.find_public(&bucket, &name).await?;
    previews.answer(&files, &object, &parts, wanted(&parts)?, true).await
}

/// Returns an image with the transformation specified by a signed URL.
#[utoipa::path(
    get, path = "/storage/v1/render/image/sign/{bucket}/{*path}", tag = "storage",
    operation_id = "renderSignedImage", security((), ("bearer" = ["user", "scoped"])),
    params(
        ("bucket" = String, Path), ("path" = String, Path, description = "The object name"),
        ("token" = String, Query),
    ),
    responses((status = 200, description = "The image", content_type = "image/*", body = Vec<u8>), ProblemResponses)
)]
async fn signed(
    State(state): State<ApiState>,
    caller: Caller,
    Extension(previews): Extension<PreviewService>,
    request: Request,
) -> StorageResult<Response> {
    let (parts, _) = request.into_parts();
    let (bucket, name) = path::bucket_and_object(&parts.uri, "/storage/v1/render/image/sign/")?;
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let token = QueryParams::parse(parts.uri.query())?.take("token").unwrap_or_default();
    let signed = SignedUrlToken::open(&state, &token, UrlPurpose::Read, (&bucket, &name)).await?;
    let files = FileAccess::trusted(&state, None);
    let object = files.find(&bucket, &name).await?;
    // Only the sizes that the URL was signed for: each other one costs time.
    let member = |name: &str| match signed.transform.get(name) {
        None | Some(Value::Null) => None,
        Some(Value::String(text)) => Some(text.clone()),
        Some(other) => Some(other.to_string()),
    };
    previews.answer(&files, &object, &parts, read(member)?, false).await
}

fn wanted(parts: &Parts) -> StorageResult<PreviewRequest> {
    let mut params = QueryParams::parse(parts.uri.query())?;
    read(|name| params.take(name))
}

/// The preview that `member` describes.
fn read(mut member: impl FnMut(&str) -> Option<String>) -> StorageResult<PreviewRequest> {
    let mut whole = |name: &str, min: u64, max: u64| {
        let read = member(name).map(|text| number(&text, min, max)).transpose();
        read.map_err(|should| StorageFailure::invalid(format!("{name}: {should}")))
    };
    // Within 32 bits.
    let side = |pixels: Option<u64>| pixels.and_then(|pixels| u32::try_from(pixels).ok());
    let (width, height) = (side(whole("width", 1, SIDE_MAX)?), side(whole("height", 1, SIDE_MAX)?));
    let quality = whole("quality", 20, 100)?
        .and_then(|quality| u8::try_from(quality).ok())
        .unwrap_or(QUALITY_DEFAULT);
    let fit = match member("resize").as_deref() {
        None | Some("cover") => PreviewFit::Cover,
        Some("contain") => PreviewFit::Contain,
        Some("fill") => PreviewFit::Fill,
        Some(_) => {
            return Err(StorageFailure::invalid("resize: expected `cover`, `contain` or `fill`"));
        }
    };
    let format = match member("format").as_deref() {
        None | Some("origin") => None,
        Some("jpeg" | "jpg") => Some(PreviewFormat::Jpeg),
        Some("png") => Some(PreviewFormat::Png),
        Some("webp") => Some(PreviewFormat::WebP),
        Some(_) => {
            return Err(StorageFailure::invalid(
                "format: expected `origin`, `jpeg`, `png` or `webp`",
            ));
        }
    };
    Ok(PreviewRequest { width, height, fit, quality, format })
}

impl PreviewService {
    async fn answer(
        &self,
        files: &FileAccess,
        object: &StoredObject,
        parts: &Parts,
        wanted: PreviewRequest,
        public: bool,
    ) -> StorageResult<Response> {
        // The same image in the same size has the same tag, at every node.
        let etag = format!("{}-{:x}", object.etag, wanted.digest());
        let mut shown = object.clone();
        shown.etag = etag;
        let mut answer = Response::default();
        let options =
            DownloadOptions { public, versioned: is_versioned(&parts.uri), download: None };
        if is_not_modified(&parts.headers, &shown) {
            *answer.status_mut() = StatusCode::NOT_MODIFIED;
            describe(answer.headers_mut(), &shown, options)?;
            return Ok(protected(answer, &shown));
        }
        let key = (object.content.upload, wanted);
        let preview = match self.cache.get(&key) {
            Some(preview) => preview,
            None => {
                let made = self.make(files, object, wanted).await?;
                self.cache.put(key, made.clone());
                made
            }
        };
        preview.format.content_type().clone_into(&mut shown.content_type);
        describe(answer.headers_mut(), &shown, options)?;
        answer.headers_mut().remove(header::ACCEPT_RANGES);
        answer.headers_mut().insert(header::CONTENT_LENGTH, HeaderValue::from(preview.bytes.len()));
        if parts.method != Method::HEAD {
            *answer.body_mut() = preview.bytes.into();
        }
        Ok(protected(answer, &shown))
    }

    async fn make(
        &self,
        files: &FileAccess,
        object: &StoredObject,
        wanted: PreviewRequest,
    ) -> StorageResult<Preview> {
        if object.size() > IMAGE_BYTES_MAX {
            return Err(StorageFailure::invalid(format!(
                "images larger than {IMAGE_BYTES_MAX} bytes cannot be transformed"
            )));
        }
        let turn = free(&self.turns, 1).await?;
        let content = files.state.content().load(&object.content).await?;
        let planning = panics::spawn_background(move || PreviewPlan::new(content, wanted));
        let made = match planning.await.map_err(Problem::from_join_error)? {
            Ok(plan) => {
                let kib = u32::try_from(plan.bytes_max() >> 10).unwrap_or(u32::MAX);
                let memory = free(&self.memory, kib.min(MEMORY_KIB_MAX)).await?;
                let making = panics::spawn_background(move || {
                    let _taken = (turn, memory);
                    plan.make()
                });
                making.await.map_err(Problem::from_join_error)?
            }
            Err(refused) => Err(refused),
        };
        match made {
            Ok((bytes, format)) => Ok(Preview { bytes: bytes.into(), format }),
            Err(PreviewError::TooLarge) => {
                Err(StorageFailure::invalid("the image has too many pixels to be transformed"))
            }
            Err(PreviewError::NotAnImage(why)) => Err(StorageFailure::invalid(format!(
                "the object is not a valid JPEG, PNG, GIF or WebP image: {why}"
            ))),
        }
    }
}

/// `permits` of what all images share, once they are free.
async fn free(all: &Arc<Semaphore>, permits: u32) -> Result<OwnedSemaphorePermit, Problem> {
    match timeout(TURN_TIME_MAX, all.clone().acquire_many_owned(permits)).await {
        Ok(Ok(taken)) => Ok(taken),
        _ => Err(Problem::new(
            Code::Overloaded,
            "too many image transformations are in progress on this node: retry shortly",
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn preview_options_are_read_strictly() {
        let check = |asked: Value| read(|name| asked.get(name)?.as_str().map(str::to_owned)).ok();
        let plain = PreviewRequest {
            width: None,
            height: None,
            fit: PreviewFit::Cover,
            quality: 80,
            format: None,
        };
        assert_eq!(check(json!({})), Some(plain));
        let all = json!({"width": "10", "height": "20", "resize": "fill", "quality": "50", "format": "webp"});
        let expected = PreviewRequest {
            width: Some(10),
            height: Some(20),
            fit: PreviewFit::Fill,
            quality: 50,
            format: Some(PreviewFormat::WebP),
        };
        assert_eq!(check(all), Some(expected));
        for bad in [
            json!({"width": "0"}),
            json!({"width": "5001"}),
            json!({"resize": "x"}),
            json!({"quality": "5"}),
        ] {
            assert_eq!(check(bad.clone()), None, "{bad}");
        }
    }
}
