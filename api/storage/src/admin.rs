//! `/admin/storage`: what files use, quotas, and whether every node has them.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;

use super::bucket::{BUCKETS, Bucket};
use super::files::{find_document, list_documents, parse, problem};
use super::usage::{DEFAULTS, USAGE, UsageDocument};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const BODY_BYTES_MAX: usize = 64 << 10;
/// Users that are listed: those that use most storage.
const USERS_SHOWN_MAX: usize = 100;

/// File storage usage.
#[derive(Serialize, ToSchema)]
pub(super) struct StorageUse {
    buckets: Vec<BucketUse>,
    /// The users with the highest usage, at most 100.
    users: Vec<UserUse>,
    objects: u64,
    bytes: u64,
    /// The default quota in bytes for users without an individual quota.
    user_quota_bytes: Option<u64>,
    nodes: Vec<NodeFiles>,
    revision: u64,
}

/// A bucket's storage usage.
#[derive(Serialize, ToSchema)]
pub(super) struct BucketUse {
    id: String,
    public: bool,
    objects: u64,
    bytes: u64,
    quota_bytes: Option<u64>,
    file_size_limit: Option<u64>,
    /// The object store that holds the bucket's files, or null if they are stored on the nodes.
    store: Option<String>,
}

/// A user's storage usage.
#[derive(Serialize, ToSchema)]
pub(super) struct UserUse {
    id: String,
    objects: u64,
    bytes: u64,
    quota_bytes: Option<u64>,
}

/// The status of the files on a node.
#[derive(Serialize, ToSchema)]
pub(super) struct NodeFiles {
    id: u64,
    /// Whether the node is fetching files or has not yet checked for missing ones.
    fetches_files: bool,
    /// The number of chunks that the node could not fetch from any other node.
    chunks_missing: u64,
}

/// Returns storage usage by bucket and user.
#[utoipa::path(
    get, path = "/admin/storage", tag = "admin", operation_id = "readStorageUse",
    responses((status = 200, body = StorageUse), ProblemResponses)
)]
pub(super) async fn show(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let revision = view.revision();
    let reading = state.blocking(move |expired| {
        Ok((list_documents(&view, &BUCKETS, expired)?, list_documents(&view, &USAGE, expired)?))
    });
    let (buckets, users) = reading.await?;
    let buckets: Vec<Bucket> =
        buckets.into_iter().map(parse).collect::<Result<_, _>>().map_err(problem)?;
    let mut users: Vec<UsageDocument> =
        users.into_iter().map(parse).collect::<Result<_, _>>().map_err(problem)?;
    let defaults =
        users.iter().position(|user| user.id == DEFAULTS).map(|at| users.swap_remove(at));
    users.sort_by(|a, b| b.bytes.cmp(&a.bytes).then_with(|| a.id.cmp(&b.id)));
    users.truncate(USERS_SHOWN_MAX);
    let nodes = of_cluster(state.handle().topology()).await.nodes;
    let shown = StorageUse {
        objects: buckets.iter().map(|bucket| bucket.objects).sum(),
        bytes: buckets.iter().map(|bucket| bucket.bytes).sum(),
        buckets: buckets
            .into_iter()
            .map(|bucket| BucketUse {
                store: bucket.store_name().map(str::to_owned),
                id: bucket.id,
                public: bucket.public,
                objects: bucket.objects,
                bytes: bucket.bytes,
                quota_bytes: bucket.quota_bytes,
                file_size_limit: bucket.file_size_limit,
            })
            .collect(),
        users: users
            .into_iter()
            .map(|UsageDocument { id, objects, bytes, quota_bytes }| UserUse {
                id,
                objects,
                bytes,
                quota_bytes,
            })
            .collect(),
        user_quota_bytes: defaults.and_then(|defaults| defaults.quota_bytes),
        nodes: nodes
            .into_iter()
            .map(|node| NodeFiles {
                id: node.id,
                fetches_files: node.files.fetching,
                chunks_missing: node.files.missing,
            })
            .collect(),
        revision,
    };
    serialized(StatusCode::OK, &shown)
}

/// A user storage quota.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = StorageQuota)]
pub(super) struct StorageQuota {
    /// The user ID. If omitted, sets the default quota for users without an individual quota.
    user: Option<String>,
    /// The quota in bytes, or null for no quota.
    quota_bytes: Option<u64>,
}

/// Sets a user storage quota. Bucket quotas are part of the bucket's settings.
#[utoipa::path(
    patch, path = "/admin/storage", tag = "admin", operation_id = "setUserQuota", request_body = StorageQuota,
    responses((status = 204, description = "The quota was updated"), ProblemResponses)
)]
pub(super) async fn set_quota(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<StatusCode, Problem> {
    let quota: StorageQuota = serde_json::from_slice(&body.bytes).map_err(|error| {
        let detail =
            format!(r#"a quota is an object such as {{"quota_bytes":1073741824}}: {error}"#);
        Problem::new(Code::InvalidParameter, detail)
    })?;
    let id = quota.user.unwrap_or_else(|| DEFAULTS.to_owned());
    aerodb_engine::prepare::check_id(&id)?;
    loop {
        let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        let write = match find_document::<UsageDocument>(&view, &USAGE, &id).map_err(problem)? {
            Some(_) => {
                let patch = json!({ "$set": { "quota_bytes": quota.quota_bytes } });
                SystemWrite::new().patch(&USAGE, &id, &patch)?
            }
            None => {
                let new =
                    UsageDocument { quota_bytes: quota.quota_bytes, ..UsageDocument::default() };
                SystemWrite::new().insert(&USAGE, &id, &new)?
            }
        };
        match state.write_as_service(write, Some(&caller)).await {
            // The user has just stored something for the first time.
            Err(problem) if matches!(problem.code(), Code::AlreadyExists | Code::NotFound) => {}
            other => return other.map(|_| StatusCode::NO_CONTENT),
        }
    }
}
