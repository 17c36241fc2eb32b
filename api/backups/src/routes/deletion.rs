//! `DELETE /admin/backups/scheduled/{id}`: deletes a scheduled backup before it expires.

use aerodb_backup_target::{Error, backups};
use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, State};
use http::StatusCode;
use serde_json::json;

use crate::job::JOBS;
use crate::protection::find_protection;
use crate::{BackupJob, BackupPlan, TargetInventory};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;

/// Deletes a scheduled backup.
///
/// The latest verified backup and the backups that point-in-time recovery needs cannot be deleted.
/// Data that no other backup refers to is removed from the destination after a later backup.
#[utoipa::path(
    delete, path = "/admin/backups/scheduled/{id}", tag = "backups", operation_id = "deleteScheduledBackup",
    params(("id" = u64, Path, description = "The backup's `id` in `GET /admin/backups/schedule`")),
    responses((status = 204, description = "The backup was deleted"), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    let id: u64 =
        id.parse().map_err(|_| Problem::parameter("id", "expected the number of a backup"))?;
    let (plan, jobs) = {
        let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        (BackupPlan::read(&view)?, BackupJob::all(&view)?)
    };
    let job = jobs.iter().find(|job| job.id.parse::<u64>() == Ok(id)).ok_or_else(|| {
        let detail = format!("backup {id} does not exist; `aerodb backup schedule` lists backups");
        Problem::new(Code::BackupNotFound, detail)
    })?;
    let refusal =
        |reason: &str| Problem::new(Code::Conflict, format!("cannot delete backup {id}: {reason}"));
    let plan = plan.ok_or_else(|| refusal("no backup destination is configured"))?;
    // A restored cluster must never write to the backups of the cluster that it came from.
    if state.handle().are_side_effects_suspended()
        || *plan.cluster_id != *state.handle().cluster_id()
    {
        return Err(refusal("this cluster was restored; run `aerodb cluster release` first"));
    }
    let unavailable = |error: Error| refusal(&format!("the destination is unavailable: {error}"));
    let place = plan.open(&plan.cluster_id).await.map_err(unavailable)?.place;
    // In the empty mount point of a missing disk, every backup would appear to be gone already.
    place.check_mark(&plan.mark).await.map_err(unavailable)?;
    let inventory = TargetInventory::of(backups(&place).await.map_err(unavailable)?);
    if let Some(reason) = find_protection(job, &jobs, &inventory, plan.keep) {
        return Err(refusal(reason));
    }
    // The manifest goes first, so that a request that fails halfway can be repeated.
    let manifests: Vec<String> = job.made.iter().map(|made| made.name.object()).collect();
    place.delete(manifests).await.map_err(unavailable)?;
    let write = SystemWrite::new().delete(&JOBS, &job.id)?;
    let detail = json!({ "id": id, "due_at": aerodb_engine::rfc3339(job.due_ms) });
    let write = with_audit_entry(write, &caller, "backup_deleted", "backups", detail)?;
    state.write_as_service(write, Some(&caller)).await?;
    Ok(StatusCode::NO_CONTENT)
}
