//! `/storage/v1/bucket`: buckets and their settings.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::json;

use super::bodies::read_json;
use super::bucket::{Bucket, BucketSettings};
use super::bucket_policies::{check_schema_usage, filter_buckets, has_bucket_policies};
use super::error::{StorageFailure, StorageResult};
use super::files::FileAccess;
use super::list::ObjectQuery;
use crate::rate_limits;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Objects that are deleted before the next are looked for.
const EMPTIED_TOGETHER: usize = 1_000;

/// Creates a bucket.
#[utoipa::path(
    post, path = "/storage/v1/bucket", tag = "storage", operation_id = "createBucket",
    security((), ("bearer" = ["user", "scoped"])), request_body = BucketSettings,
    responses((status = 200, description = "Its `name`", body = Object), ProblemResponses)
)]
pub(super) async fn create(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let settings: BucketSettings = read_json(&state, request).await?;
    let id = settings.id.clone().or_else(|| settings.name.clone());
    let id =
        id.ok_or_else(|| StorageFailure::invalid_bucket("A bucket name is required: set `id`"))?;
    if settings.name.as_ref().is_some_and(|name| *name != id) {
        return Err(StorageFailure::invalid_bucket("A bucket's `name` and `id` must be the same"));
    }
    let new = settings.create(id)?;
    let made = FileAccess::new(&state, &caller).create_bucket(new).await?;
    Ok(serialized(StatusCode::OK, &json!({ "name": made.id }))?)
}

/// Lists buckets.
#[utoipa::path(
    get, path = "/storage/v1/bucket", tag = "storage", operation_id = "listBuckets",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        ("limit" = Option<u64>, Query), ("offset" = Option<u64>, Query),
        ("search" = Option<String>, Query, description = "Filter by a substring of the name"),
        ("sortColumn" = Option<String>, Query, description = "`id`, `name`, `created_at` or `updated_at`"),
        ("sortOrder" = Option<String>, Query, description = "`asc` or `desc`"),
    ),
    responses((status = 200, body = Vec<Object>), ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let mut params = QueryParams::parse(request.uri().query())?;
    let number = |number: Option<u64>| number.and_then(|number| usize::try_from(number).ok());
    let limit = number(params.take_number("limit", 0, u64::MAX)?).unwrap_or(usize::MAX);
    let offset = number(params.take_number("offset", 0, u64::MAX)?).unwrap_or(0);
    let search = params.take("search").unwrap_or_default().to_lowercase();
    let column = params.take("sortColumn").unwrap_or_else(|| "name".to_owned());
    let descending = params.take("sortOrder").is_some_and(|order| order == "desc");
    params.finish()?;
    check_schema_usage(&state, &caller).await?;
    let mut buckets = if has_bucket_policies(&state, &caller) {
        filter_buckets(&state, &caller, FileAccess::trusted(&state, None).buckets().await?).await?
    } else {
        FileAccess::new(&state, &caller).buckets().await?
    };
    buckets.retain(|bucket| bucket.id.to_lowercase().contains(&search));
    match &*column {
        "id" | "name" => {}
        "created_at" => buckets.sort_by(|a, b| a.created_at.cmp(&b.created_at)),
        "updated_at" => buckets.sort_by(|a, b| a.changed_at.cmp(&b.changed_at)),
        _ => {
            return Err(StorageFailure::invalid(
                "sortColumn: expected `id`, `name`, `created_at` or `updated_at`",
            ));
        }
    }
    if descending {
        buckets.reverse();
    }
    let shown: Vec<_> = buckets.iter().skip(offset).take(limit).map(Bucket::bucket_json).collect();
    Ok(serialized(StatusCode::OK, &shown)?)
}

/// Retrieves a bucket.
#[utoipa::path(
    get, path = "/storage/v1/bucket/{bucket}", tag = "storage", operation_id = "readBucket",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)),
    responses((status = 200, body = Object), ProblemResponses)
)]
pub(super) async fn get(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
) -> StorageResult<Response> {
    check_schema_usage(&state, &caller).await?;
    let bucket = if has_bucket_policies(&state, &caller) {
        let found = FileAccess::trusted(&state, None).bucket(&id).await?;
        filter_buckets(&state, &caller, vec![found])
            .await?
            .pop()
            .ok_or_else(StorageFailure::no_bucket)?
    } else {
        FileAccess::new(&state, &caller).bucket(&id).await?
    };
    Ok(serialized(StatusCode::OK, &bucket.bucket_json())?)
}

/// Updates a bucket's settings. Omitted fields are unchanged.
#[utoipa::path(
    put, path = "/storage/v1/bucket/{bucket}", tag = "storage", operation_id = "changeBucket",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)), request_body = BucketSettings,
    responses((status = 200, body = Object), ProblemResponses)
)]
pub(super) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
    request: Request,
) -> StorageResult<Response> {
    let settings: BucketSettings = read_json(&state, request).await?;
    FileAccess::new(&state, &caller).change_bucket(&id, |bucket| settings.apply(bucket)).await?;
    Ok(serialized(StatusCode::OK, &json!({ "message": "Successfully updated" }))?)
}

/// Deletes an empty bucket.
#[utoipa::path(
    delete, path = "/storage/v1/bucket/{bucket}", tag = "storage", operation_id = "deleteBucket",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)),
    responses((status = 200, body = Object), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
) -> StorageResult<Response> {
    FileAccess::new(&state, &caller).delete_bucket(&id).await?;
    Ok(serialized(StatusCode::OK, &json!({ "message": "Successfully deleted" }))?)
}

/// Deletes all objects in a bucket.
#[utoipa::path(
    post, path = "/storage/v1/bucket/{bucket}/empty", tag = "storage", operation_id = "emptyBucket",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)),
    responses((status = 200, body = Object), ProblemResponses)
)]
pub(super) async fn empty(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
) -> StorageResult<Response> {
    caller.meter().count_bucket(&id, rate_limits::DELETE)?;
    let files = FileAccess::new(&state, &caller);
    files.bucket(&id).await?;
    loop {
        let listed = files
            .list(&id, ObjectQuery { limit: EMPTIED_TOGETHER, ..ObjectQuery::default() })
            .await?;
        let names: Vec<String> = listed.objects.into_iter().map(|object| object.name).collect();
        if names.is_empty() {
            return Ok(serialized(StatusCode::OK, &json!({ "message": "Successfully emptied" }))?);
        }
        files.delete(&id, &names).await?;
    }
}
