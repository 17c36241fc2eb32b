//! `DELETE /admin/storage/signed-urls`: ends all signed URLs of an object or a bucket, whether they
//! have a document or not.
//!
//! A revocation is a document, and its revision is what counts: a URL carries the revision at which
//! it was signed, and is good for nothing if that is earlier. No clock is compared.

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::rfc3339;
use aerodb_engine::view::ListQuery;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::error::{StorageFailure, StorageResult};
use super::files::{bucket_in, find_document, parse, problem};
use super::object::document_id;
use super::sign::{SignedUrlToken, UPLOAD_SECONDS};
use super::signed_urls::{AGE_MAX, SIGNED_URLS, url_filter};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;

/// The last revocation of each object and bucket, by [`revocation_id`].
pub(crate) const URL_REVOCATIONS: SystemCollection = SystemCollection {
    name: "_url_revocations",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// How long a revocation is kept: longer than any URL without a document is good.
const REVOCATION_SECONDS: u64 = 2 * UPLOAD_SECONDS;
/// Documents of URLs that are deleted in one write.
const REVOKED_TOGETHER_MAX: usize = 250;

/// A revocation.
#[derive(Serialize, Deserialize)]
struct UrlRevocation {
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
    bucket: String,
    /// `None`: of all objects of the bucket.
    name: Option<String>,
    expires_at: String,
}

/// The document of a URL, as far as it is needed to delete it.
#[derive(Deserialize)]
struct SignedUrlId {
    id: String,
}

/// No object has an empty name: that is the bucket's own.
fn revocation_id(bucket: &str, name: Option<&str>) -> String {
    document_id(bucket, name.unwrap_or_default())
}

/// Refuses a URL that was signed before its object's or bucket's last revocation.
pub(super) async fn check(state: &ApiState, signed: &SignedUrlToken) -> StorageResult<()> {
    let view = state.fresh(ReadConsistency::Stale { max_staleness: Some(AGE_MAX) }).await?.view;
    match is_revoked(&view, signed)? {
        true => Err(StorageFailure::revoked_url()),
        false => Ok(()),
    }
}

fn is_revoked(view: &StateView, signed: &SignedUrlToken) -> StorageResult<bool> {
    for name in [None, Some(&*signed.name)] {
        let id = revocation_id(&signed.bucket, name);
        let revocation: Option<UrlRevocation> = find_document(view, &URL_REVOCATIONS, &id)?;
        if revocation.is_some_and(|revocation| signed.revision < revocation.revision) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Revokes all signed download and upload URLs for an object or bucket, regardless of their
/// expiration time.
#[utoipa::path(
    delete, path = "/admin/storage/signed-urls", tag = "admin", operation_id = "revokeSignedUrls",
    params(
        ("bucket" = String, Query),
        ("name" = Option<String>, Query, description = "Only URLs for this object"),
    ),
    responses((status = 204, description = "The URLs were revoked. All nodes reject them within five seconds"), ProblemResponses)
)]
pub(super) async fn revoke_all(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> StorageResult<StatusCode, Problem> {
    let [bucket, name] = ["bucket", "name"].map(|name| params.take(name));
    params.finish()?;
    let bucket = bucket.ok_or_else(|| {
        Problem::new(Code::InvalidParameter, "bucket: specify the bucket whose URLs to revoke")
    })?;
    if name.as_deref() == Some("") {
        // It would be taken for the whole bucket.
        let message = "specify an object name, or omit it to revoke all URLs for the bucket";
        return Err(Problem::parameter("name", message));
    }
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    if bucket_in(&view, &bucket).is_err() {
        return Err(Problem::new(Code::NotFound, "bucket not found"));
    }
    let expires_at = rfc3339(state.now_ms() + REVOCATION_SECONDS * 1_000);
    let id = revocation_id(&bucket, name.as_deref());
    let detail = json!({ "name": name });
    let revocation = UrlRevocation { revision: 0, bucket, name, expires_at };
    let write = SystemWrite::new().put(&URL_REVOCATIONS, &id, &revocation)?;
    let write =
        with_audit_entry(write, &caller, "signed_urls_revoked", &revocation.bucket, detail)?;
    let revision = state.write_as_service(write, Some(&caller)).await?.revision;
    // URLs with a document outlive the revocation's.
    delete_stored_urls(&state, &caller, &UrlRevocation { revision, ..revocation }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes the documents of all URLs of an object or a bucket that were signed before `revocation`.
async fn delete_stored_urls(
    state: &ApiState,
    caller: &Caller,
    revocation: &UrlRevocation,
) -> StorageResult<(), Problem> {
    loop {
        let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
        let Some(urls) = view.system_collection(SIGNED_URLS.name) else { return Ok(()) };
        let (bucket, name) = (Some(&*revocation.bucket), revocation.name.as_deref());
        let filter = url_filter(bucket, name, Some(revocation.revision))?;
        let query = ListQuery { filter: Some(filter), ..ListQuery::of(REVOKED_TOGETHER_MAX) };
        let found = state.blocking(move |expired| view.list(&urls, &query, expired)).await?;
        if found.items.is_empty() {
            return Ok(());
        }
        let mut write = SystemWrite::new();
        for url in found.items {
            let SignedUrlId { id } = parse(url).map_err(problem)?;
            write = write.delete(&SIGNED_URLS, &id)?;
        }
        match state.write_as_service(write, Some(caller)).await {
            // The time of one of them was over meanwhile.
            Err(problem) if problem.code() == Code::NotFound => {}
            other => {
                other?;
            }
        }
    }
}
