//! `/admin/snapshots`: a revision with a name, in what it differs from now, and what comes back
//! from it.

pub(crate) mod differences;
pub(crate) mod restores;

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::snapshots::{NamedSnapshot, SNAPSHOTS, check_name};
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use jiff::Timestamp;
use proto::command::Op;
use serde::de::DeserializeOwned;

use aerodb_api_core::audit::{command_with_audit_entry, with_audit_entry};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// Bytes of a request's body: names of collections.
const BODY_BYTES_MAX: usize = 128 << 10;

/// The routes of `/admin/snapshots` and `/admin/restores`.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(list, create))
        .routes(routes!(delete))
        .routes(routes!(differences::read))
        .routes(routes!(restores::begin))
        .routes(routes!(restores::read))
}

/// The definition of a new snapshot.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewSnapshot {
    /// The snapshot name, which must start with a letter. `as_of` accepts it instead of a revision.
    name: String,
    /// The collections to include. Defaults to all collections and files.
    #[serde(default)]
    collections: Vec<String>,
    /// The expiration time, such as `2027-01-31T12:00:00Z`. By default, the snapshot is kept until
    /// it is deleted.
    #[serde(default)]
    until: Option<String>,
}

/// A snapshot.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Snapshot)]
pub struct SnapshotDescription {
    pub name: String,
    /// The revision that the snapshot refers to.
    pub revision: u64,
    pub created_at: String,
    pub made_by: String,
    /// For an automatic snapshot, the operation that it was taken before.
    pub before: Option<String>,
    /// The expiration time, or null if the snapshot does not expire.
    pub until: Option<String>,
    pub collections: Vec<String>,
    /// The bytes that deleting this snapshot and all earlier ones would free, as measured so far by
    /// this node.
    pub bytes: u64,
}

/// All snapshots.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Snapshots)]
pub struct SnapshotList {
    /// The snapshots, newest first.
    pub items: Vec<SnapshotDescription>,
    pub revision: u64,
}

impl SnapshotDescription {
    fn of(view: &StateView, snapshot: NamedSnapshot) -> Result<Self, QueryError> {
        let bytes = view.snapshot_bytes(&snapshot)?;
        let NamedSnapshot {
            name, revision, created_at, made_by, before, until, collections, ..
        } = snapshot;
        let collections = collections.into_iter().map(|found| found.name).collect();
        Ok(Self { name, revision, created_at, made_by, before, until, collections, bytes })
    }
}

/// Reads a small body of JSON.
async fn read_json<T: DeserializeOwned>(state: &ApiState, request: Request) -> Result<T, Problem> {
    let (parts, body) = request.into_parts();
    QueryParams::parse(parts.uri.query())?.finish()?;
    let body = body::read_body(state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let bytes = if body.bytes.is_empty() { &b"{}"[..] } else { &body.bytes };
    serde_json::from_slice(bytes).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!("invalid request body: {error}"))
    })
}

fn not_found(name: &str) -> Problem {
    let detail = format!("snapshot {name:?} not found; list snapshots with `GET /admin/snapshots`");
    Problem::new(Code::SnapshotNotFound, detail)
}

/// Lists the snapshots and the storage that each retains.
#[utoipa::path(
    get, path = "/admin/snapshots", tag = "snapshots", operation_id = "listSnapshots",
    responses((status = 200, body = SnapshotList), ProblemResponses)
)]
async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let revision = view.revision();
    let reading = state.blocking(move |_| {
        let all = view.snapshots()?.into_iter().rev();
        all.map(|found| SnapshotDescription::of(&view, found)).collect::<Result<Vec<_>, _>>()
    });
    let list = SnapshotList { items: reading.await?, revision };
    Ok(ReadRevision::revision(revision).add_to(serialized(StatusCode::OK, &list)?))
}

/// Creates a snapshot.
///
/// A snapshot is a name for the current revision. No data is copied.
#[utoipa::path(
    post, path = "/admin/snapshots", tag = "snapshots", operation_id = "createSnapshot", request_body = NewSnapshot,
    responses((status = 201, body = SnapshotDescription), ProblemResponses)
)]
async fn create(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let NewSnapshot { name, collections, until } = read_json(&state, request).await?;
    check_name(&name)?;
    let until = match until.map(|until| until.parse::<Timestamp>()) {
        None => String::new(),
        Some(Ok(until)) if until.as_millisecond() > state.now_ms() as i64 => {
            aerodb_engine::rfc3339(until.as_millisecond().unsigned_abs())
        }
        Some(_) => {
            return Err(Problem::parameter(
                "/until",
                "expected a future timestamp such as 2027-01-31T12:00:00Z",
            ));
        }
    };
    let made_by = caller.id().to_owned();
    let create = proto::CreateSnapshot { name: name.clone(), collections, until, made_by };
    let command = proto::Command { op: Some(Op::CreateSnapshot(create)), ..Default::default() };
    let detail = serde_json::Value::Null;
    let command = command_with_audit_entry(command, &caller, "snapshot_created", &name, detail)?;
    let min_revision = state.submit(&caller, command).await?.revision;
    let (view, _) = state.read(&caller, ReadConsistency::Session { min_revision }).await?;
    let found = view.snapshot(&name)?.ok_or_else(|| not_found(&name))?;
    let described = SnapshotDescription::of(&view, found)?;
    let answer = serialized(StatusCode::CREATED, &described)?;
    Ok(ReadRevision::revision(min_revision).add_to(answer))
}

/// Deletes a snapshot and releases the data that only it retained.
#[utoipa::path(
    delete, path = "/admin/snapshots/{snapshot}", tag = "snapshots", operation_id = "deleteSnapshot",
    params(("snapshot" = String, Path, description = "The snapshot name")),
    responses((status = 204, description = "The snapshot was deleted"), ProblemResponses)
)]
async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let write = SystemWrite::new().delete(&SNAPSHOTS, &name)?;
    let detail = serde_json::Value::Null;
    let write = with_audit_entry(write, &caller, "snapshot_deleted", &name, detail)?;
    let outcome = state.write_as_service(write, Some(&caller)).await;
    let outcome = outcome.map_err(|problem| match problem.code() {
        Code::NotFound => not_found(&name),
        _ => problem,
    })?;
    let mut answer = Response::new(axum::body::Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(ReadRevision::revision(outcome.revision).add_to(answer))
}
