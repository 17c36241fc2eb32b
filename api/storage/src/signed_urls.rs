//! `/admin/storage/signed-urls`: URLs by which objects can be read for longer than an hour. Each
//! has a document, so that it can be listed and revoked by itself; all others are sealed tokens,
//! which [`super::revocations`] ends together.

use std::time::Duration;

use aerodb_engine::filter::Filter;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_engine::{json, rfc3339};
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;

use super::error::{StorageFailure, StorageResult};
use super::sign::{SignedUrlToken, UrlPurpose};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::{ListPage, ProblemResponses};
use aerodb_api_http::response::{json as answer, page};

/// URLs by their ids. They go when their time is over.
pub(super) const SIGNED_URLS: SystemCollection = SystemCollection {
    name: "_signed_urls",
    indexes: &[
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
        r#"{"name":"object","fields":["bucket","name"]}"#,
    ],
    history_seconds: 0,
};

/// URLs that are good for at most so long have no document. Anonymous callers get no others.
const SEALED_SECONDS_MAX: u64 = 3_600;
/// How old what this node knows of revoked URLs may be.
pub(super) const AGE_MAX: Duration = Duration::from_secs(5);
/// Id of anonymous callers, as [`Caller::id`] has it.
const ANONYMOUS: &str = "anonymous";
const PAGE: u64 = 100;
const PAGE_MAX: u64 = 1_000;

/// A URL's document.
#[derive(Serialize)]
struct SignedUrlDocument<'a> {
    purpose: UrlPurpose,
    bucket: &'a str,
    name: &'a str,
    /// The caller that requested it: `user …`, `anonymous`, or the id of a key.
    signed_by: &'a str,
    expires_at: String,
}

/// Writes a document for `signed`, if it is good for long. Gives its id, and the revision of the
/// write.
pub(super) async fn store_signed_url(
    state: &ApiState,
    signed: &SignedUrlToken,
    signed_by: &str,
) -> StorageResult<Option<(String, u64)>> {
    if signed.purpose == UrlPurpose::Upload
        || signed.exp <= state.now_ms() / 1_000 + SEALED_SECONDS_MAX
    {
        return Ok(None);
    }
    if signed_by == ANONYMOUS {
        // Each one would leave a document behind.
        let message = format!(
            "expiresIn: expected at most {SEALED_SECONDS_MAX} seconds for \
             unauthenticated callers"
        );
        return Err(StorageFailure::invalid(message));
    }
    let id = uuid::Uuid::now_v7().to_string();
    let kept = SignedUrlDocument {
        purpose: signed.purpose,
        bucket: &signed.bucket,
        name: &signed.name,
        signed_by,
        expires_at: rfc3339(signed.exp.saturating_mul(1_000)),
    };
    let write = SystemWrite::new().insert(&SIGNED_URLS, &id, &kept)?;
    let revision = state.write_as_service(write, None).await?.revision;
    Ok(Some((id, revision)))
}

/// Refuses a URL that was revoked.
pub(super) async fn check(state: &ApiState, signed: &SignedUrlToken) -> StorageResult<()> {
    let Some(id) = &signed.id else { return Ok(()) };
    // A node may lag behind a new URL; one that is cut off must not know an old one for ever.
    for consistency in
        [ReadConsistency::Stale { max_staleness: Some(AGE_MAX) }, ReadConsistency::Linearizable]
    {
        let view = state.fresh(consistency).await?.view;
        let Some(urls) = view.system_collection(SIGNED_URLS.name) else { continue };
        if view.get(&urls, id)?.is_some() {
            return Ok(());
        }
    }
    Err(StorageFailure::revoked_url())
}

/// The URLs of a bucket, or of one object; only those signed before a revision, if that is given.
pub(super) fn url_filter(
    bucket: Option<&str>,
    name: Option<&str>,
    signed_before: Option<u64>,
) -> StorageResult<Filter, Problem> {
    let tests = [("bucket", bucket), ("name", name)];
    let tests = tests
        .into_iter()
        .filter_map(|(field, value)| Some((field.to_owned(), json::Value::from(value?))));
    let signed_before = signed_before.map(|revision| {
        let earlier = json::Value::Object(vec![("$lt".to_owned(), revision.into())]);
        ("_revision".to_owned(), earlier)
    });
    let tests = json::Value::Object(tests.chain(signed_before).collect());
    Filter::parse(&tests).map_err(Problem::internal)
}

/// Lists signed URLs with a lifetime of more than an hour, newest first.
#[utoipa::path(
    get, path = "/admin/storage/signed-urls", tag = "admin", operation_id = "listSignedUrls",
    params(
        ("bucket" = Option<String>, Query, description = "Only URLs for this bucket"),
        ("name" = Option<String>, Query, description = "Only URLs for this object"),
        ("limit" = Option<u64>, Query, description = "Maximum number of results (default 100, maximum 1000)"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` from the previous page"),
    ),
    responses((status = 200, body = ListPage), ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> StorageResult<Response, Problem> {
    let [bucket, name] = ["bucket", "name"].map(|name| params.take(name));
    let limit = params.take_number("limit", 1, PAGE_MAX)?.unwrap_or(PAGE);
    let query = ListQuery {
        filter: Some(url_filter(bucket.as_deref(), name.as_deref(), None)?),
        // Ids begin with the time at which they were made.
        order: SortOrder::parse("id.desc").map_err(Problem::internal)?,
        cursor: params.take("cursor"),
        caller: caller.id().to_owned(),
        ..ListQuery::of(usize::try_from(limit).unwrap_or(1))
    };
    params.finish()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let revision = view.revision();
    let Some(urls) = view.system_collection(SIGNED_URLS.name) else {
        let none: [&[u8]; 0] = [];
        return Ok(answer(StatusCode::OK, page(&none, None, None, revision)));
    };
    let found = state.blocking(move |expired| view.list(&urls, &query, expired)).await?;
    let body = page(&found.items, found.next_cursor.as_deref(), None, found.revision);
    Ok(answer(StatusCode::OK, body))
}

/// Revokes a signed URL.
#[utoipa::path(
    delete, path = "/admin/storage/signed-urls/{id}", tag = "admin", operation_id = "revokeSignedUrl",
    params(("id" = String, Path, description = "The ID of the signed URL")),
    responses((status = 204, description = "The URL was revoked"), ProblemResponses)
)]
pub(super) async fn revoke(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
) -> StorageResult<StatusCode, Problem> {
    match state.write_as_service(SystemWrite::new().delete(&SIGNED_URLS, &id)?, Some(&caller)).await
    {
        Err(problem) if problem.code() == Code::NotFound => {
            Err(Problem::new(Code::NotFound, "signed URL not found or already expired"))
        }
        other => other.map(|_| StatusCode::NO_CONTENT),
    }
}
