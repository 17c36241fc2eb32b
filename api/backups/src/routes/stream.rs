//! `GET /admin/backups/stream`.

use std::sync::Arc;

use aerodb_proto::BackupHeader;
use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use futures::{StreamExt, stream};
use http::{HeaderValue, StatusCode, header};
use serde_json::{Value, json};

use super::checkpoints::{BackupCheckpoint, BackupRegistry};
use super::sending::{BackupStream, send};
use crate::plan::refuse_on_fork;
use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics::{self, of_cluster};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, typed, unbuffered};

const CONTENT_TYPE: &str = "application/vnd.aerodb.backup";
/// The header in which a client tells the audit log what the backup is for.
const PURPOSE: &str = "aerodb-backup-purpose";

/// Streams a single-file backup of the cluster at one revision, as written by `aerodb backup
/// create`. Any node can serve it while clients write; prefer a follower.
///
/// To resume an interrupted download, send `resume` and `parts` to the same node within ten
/// minutes.
#[utoipa::path(
    get, path = "/admin/backups/stream", tag = "backups", operation_id = "streamBackup",
    params(
        ("consistency" = Option<String>, Query, description = "`stale` backs up this node's local state, even without a quorum"),
        ("resume" = Option<String>, Query, description = "The ID of the backup to resume"),
        ("parts" = Option<u64>, Query, description = "The number of parts already received"),
    ),
    responses((status = 200, content_type = "application/vnd.aerodb.backup", body = Vec<u8>), ProblemResponses)
)]
pub(super) async fn stream(
    State(state): State<ApiState>,
    caller: Caller,
    Extension(kept): Extension<Arc<BackupRegistry>>,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let mode = FreshnessMode::take(&mut params, request.headers())?;
    let resume = params.take("resume");
    let parts = params.take_number("parts", 0, u64::MAX)?.unwrap_or(0);
    params.finish()?;
    refuse_on_fork(&state)?;
    let detail = match request.headers().get(PURPOSE) {
        Some(purpose) if purpose == "fork" => json!({ "purpose": "fork" }),
        _ => Value::Null,
    };
    let open = (state.acquire_stream()?, state.metrics().stream());
    let backup = match resume {
        Some(id) => kept.get(&id)?,
        None => {
            let backup = begin(&state, &kept, Freshness { mode, as_of: None }).await?;
            // A backup of a node without a majority cannot wait for one.
            let (state, caller, revision) = (state.clone(), caller.clone(), backup.header.revision);
            panics::spawn(async move {
                let target = revision.to_string();
                record_action(&state, &caller, "backup_downloaded", &target, detail).await;
            });
            backup
        }
    };
    let allowed = {
        let (state, caller) = (state.clone(), caller.clone());
        move || {
            !state.shutdown().is_cancelled()
                && state.local().is_ok_and(|view| caller.confirm(&view).is_ok())
        }
    };
    let from = usize::try_from(parts).unwrap_or(usize::MAX);
    let revision = {
        let state = state.clone();
        Arc::new(move || state.local().map_or(0, |view| view.revision()))
    };
    let BackupStream { pieces, sent } =
        send(backup.clone(), from, allowed, revision).map_err(Problem::internal)?;
    kept.hold(&backup, async move { sent.await.unwrap_or(false) }, state.shutdown().clone());
    let pieces =
        stream::unfold(pieces, |mut pieces| async move { Some((pieces.recv().await?, pieces)) });
    let body = Body::from_stream(pieces.map(move |piece| {
        let _ = &open;
        piece
    }));
    let mut answer = ReadRevision::revision(backup.header.revision).add_to(unbuffered(typed(
        StatusCode::OK,
        CONTENT_TYPE,
        body,
    )));
    let file = format!("attachment; filename=\"aerodb-{}.aero\"", backup.header.revision);
    if let Ok(file) = HeaderValue::from_bytes(file.as_bytes()) {
        answer.headers_mut().insert(header::CONTENT_DISPOSITION, file);
    }
    Ok(answer)
}

async fn begin(
    state: &ApiState,
    kept: &BackupRegistry,
    freshness: Freshness,
) -> Result<Arc<BackupCheckpoint>, Problem> {
    kept.make_room()?;
    // Before the copy: nothing that it refers to is removed.
    let frozen = state.content().freeze().await;
    let mut id = [0; 16];
    state.handle().random(&mut id);
    let id = hex::encode(id);
    let copied =
        state.handle().checkpoint(&id, freshness.consistency(), state.options().read_timeout);
    let checkpoint = of_cluster(copied).await?;
    let meta = &checkpoint.contents.meta;
    let files =
        frozen.files(meta.revision, !matches!(freshness.mode, FreshnessMode::Stale { .. })).await?;
    let header = BackupHeader {
        id,
        cluster_id: checkpoint.contents.cluster_id.clone(),
        node_id: state.handle().node_id(),
        version: state.options().backup_version(),
        revision: meta.revision,
        time_ms: checkpoint.time_ms,
        feature_level: meta.level_in_force(),
        parts: (checkpoint.files.len() + files.len()) as u64,
        content_bytes: checkpoint
            .files
            .iter()
            .map(|(_, bytes)| bytes)
            .chain(files.iter().map(|file| &file.bytes))
            .sum(),
        ..BackupHeader::default()
    };
    Ok(kept.insert(header, checkpoint, files, frozen))
}
