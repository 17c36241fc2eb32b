//! Records of the cluster's backups, and the release of a restored cluster.

use aerodb_proto as proto;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use proto::command::Op;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// Bytes of a note.
const NOTE_BYTES_MAX: usize = 4 << 10;

/// A completed backup.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = BackupNote)]
pub(crate) struct BackupRecord {
    /// The backup ID from the file header.
    id: String,
    /// The revision that the backup contains.
    revision: u64,
    /// When the state was captured, in milliseconds since the epoch.
    time_ms: u64,
    /// The size of the file in bytes.
    bytes: u64,
}

/// The backup status of the cluster.
#[derive(Serialize, ToSchema)]
#[schema(as = Backups)]
pub(crate) struct BackupStatus {
    /// The last successful backup, or null if there is none.
    last: Option<BackupRecord>,
    /// Whether the cluster was restored or recovered and has not been released. Until then it does
    /// not send email, call webhooks, or run schedules and backups.
    outside_effects_held: bool,
}

/// Returns the last successful backup.
#[utoipa::path(
    get, path = "/admin/backups", tag = "backups", operation_id = "readBackups",
    responses((status = 200, body = BackupStatus), ProblemResponses)
)]
pub(super) async fn read(
    State(state): State<ApiState>,
    _caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    answer(&state)
}

fn answer(state: &ApiState) -> Result<Response, Problem> {
    let last = state.handle().last_backup()?.map(|note| {
        let proto::BackupNote { id, revision, time_ms, bytes } = note;
        BackupRecord { id, revision, time_ms, bytes }
    });
    let outside_effects_held = state.handle().are_side_effects_suspended();
    let at = ReadRevision::revision(state.local()?.revision());
    Ok(at.add_to(serialized(StatusCode::OK, &BackupStatus { last, outside_effects_held })?))
}

/// Records a completed backup. `aerodb backup create` calls this, and every node exports the
/// backup's time as a metric.
#[utoipa::path(
    post, path = "/admin/backups", tag = "backups", operation_id = "noteBackup", request_body = BackupRecord,
    responses((status = 200, body = BackupStatus), ProblemResponses)
)]
pub(super) async fn note(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<NOTE_BYTES_MAX>,
) -> Result<Response, Problem> {
    let note: BackupRecord = serde_json::from_slice(&body.bytes).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!("invalid backup record: {error}"))
    })?;
    let BackupRecord { id, revision, time_ms, bytes } = note;
    state
        .write(&caller, None, Op::NoteBackup(proto::BackupNote { id, revision, time_ms, bytes }))
        .await?;
    answer(&state)
}

/// Allows a restored or recovered cluster to send email, call webhooks and run schedules. These are
/// held until then, so that a test copy has no external effects.
#[utoipa::path(
    post, path = "/cluster/release", tag = "cluster", operation_id = "releaseCluster",
    responses((status = 200, body = BackupStatus), ProblemResponses)
)]
pub(super) async fn release(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    state.write(&caller, None, Op::Release(true)).await?;
    record_action(&state, &caller, "cluster_released", "cluster", Value::Null).await;
    answer(&state)
}
