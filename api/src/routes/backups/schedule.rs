//! `/admin/backups/schedule`: where, when and for how long the cluster backs itself up, and what
//! came of it.

use aerodb_backup_target::TargetSettings;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::backups::{
    ArchiveDelay, BackupJob, BackupPlan, BackupRetention, EVERY_NIGHT, RecoveryState,
    TargetInventory, begin_in_new_target, begin_now,
};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// Bytes of a schedule, with the key file of a service account.
const BODY_BYTES_MAX: usize = 64 << 10;

/// How a cluster is to back itself up. Without a target, whatever else is left out stays as it was,
/// too; a new target has the defaults.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewBackupSchedule {
    /// `{"type":"folder","path":"/backups"}` with a folder that all nodes share, or an object store
    /// as for `PUT /admin/storage/stores/{name}`. Without it the target stays, with its keys.
    #[schema(value_type = Option<Object>)]
    target: Option<TargetSettings>,
    /// Minute, hour, day, month, day of week. For a new target `0 3 * * *` unless said otherwise.
    schedule: Option<String>,
    /// Such as `Europe/Oslo`. For a new target `UTC` unless said otherwise.
    time_zone: Option<String>,
    /// Which backups stay.
    keep: Option<BackupRetention>,
    /// Public keys of age, for which backups are encrypted. An empty list: they are not.
    recipients: Option<Vec<String>>,
}

impl NewBackupSchedule {
    /// The plan in the place of the `former` one.
    fn into_plan(
        self,
        former: Option<&BackupPlan>,
        cluster_id: String,
        random: &dyn Fn() -> String,
    ) -> Result<BackupPlan, Problem> {
        let kept = former.filter(|_| self.target.is_none());
        let target = self.target.or_else(|| kept.map(|kept| kept.target.clone()));
        let target = target.ok_or_else(|| {
            Problem::parameter("target", "a folder or an object store for backups")
        })?;
        let schedule = self.schedule.or_else(|| kept.map(|kept| kept.schedule.clone()));
        let time_zone = self.time_zone.or_else(|| kept.map(|kept| kept.time_zone.clone()));
        let recipients = self.recipients.or_else(|| kept.map(|kept| kept.recipients.clone()));
        Ok(BackupPlan {
            revision: former.map_or(0, |former| former.revision),
            target,
            schedule: schedule.unwrap_or_else(|| EVERY_NIGHT.to_owned()),
            time_zone: time_zone.unwrap_or_else(|| "UTC".to_owned()),
            keep: self.keep.or_else(|| kept.map(|kept| kept.keep)).unwrap_or_default(),
            recipients: recipients.unwrap_or_default(),
            cluster_id,
            mark: random(),
            // Objects that are there already keep their names.
            hash_key: former.map_or_else(random, |former| former.hash_key.clone()),
        })
    }
}

/// How the cluster backs itself up.
#[derive(Serialize, ToSchema)]
pub(crate) struct BackupSchedule {
    /// The target, without secrets.
    #[schema(value_type = Object)]
    target: Value,
    /// The target as `--from` of a restore names it.
    from: String,
    schedule: String,
    time_zone: String,
    keep: BackupRetention,
    recipients: Vec<String>,
    /// When the next backup is due.
    next_at: Option<String>,
}

/// A backup that the cluster makes, or has made, by itself.
#[derive(Serialize, ToSchema)]
pub(crate) struct ScheduledBackup {
    /// When it was due.
    due_at: String,
    /// `running`: a node makes it; `failed`: it is tried again; `proving`: it is whole, and
    /// restored once to prove it; `done`.
    state: &'static str,
    /// The node that makes it, or has made it.
    node: u64,
    /// Why the last attempt failed, or why it cannot be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Of a whole one: its revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// Of a whole one: the time of its last write, milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
    /// Of a whole one: bytes of what it restores.
    #[serde(skip_serializing_if = "Option::is_none")]
    content_bytes: Option<u64>,
    /// Of a whole one: bytes that were sent for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_bytes: Option<u64>,
    /// Whether any point in time between the previous backup and this one can be restored.
    is_continuous: bool,
    /// Whether the backup completed but is no longer in the target.
    is_missing: bool,
    /// When it was restored to prove it, milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    proven_ms: Option<u64>,
}

/// How the cluster backs itself up, and its backups.
#[derive(Serialize, ToSchema)]
pub(crate) struct ScheduledBackups {
    /// Null: it makes none by itself.
    schedule: Option<BackupSchedule>,
    /// Those that are kept, the newest first.
    backups: Vec<ScheduledBackup>,
    /// Whether a backup can be restored from the target. Absent if there is no schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery: Option<RecoveryState>,
    /// The latest recovery point while log archiving is behind. Absent if the archive is up to date
    /// or there is no backup to restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    archived_until: Option<String>,
    /// The cluster was restored or recovered, and makes no backups until it is released.
    outside_effects_held: bool,
    revision: u64,
}

impl BackupSchedule {
    fn of(plan: &BackupPlan, jobs: &[BackupJob], now_ms: u64) -> Result<Self, Problem> {
        let next_ms = match jobs.last() {
            None => Some(now_ms),
            Some(last) => match last.next_ms {
                Some(next_ms) => Some(next_ms),
                None => plan.cron()?.next_after_ms(last.due_ms),
            },
        };
        Ok(Self {
            target: plan.target.without_secrets(),
            from: plan.target.text(),
            schedule: plan.schedule.clone(),
            time_zone: plan.time_zone.clone(),
            keep: plan.keep,
            recipients: plan.recipients.clone(),
            next_at: next_ms.map(aerodb_engine::rfc3339),
        })
    }
}

impl From<&BackupJob> for ScheduledBackup {
    fn from(job: &BackupJob) -> Self {
        let (made, proof) = (job.made.as_ref(), job.proof.as_ref());
        let state = match (job.next_ms, &job.error, made) {
            (None, ..) => "done",
            (_, Some(_), None) => "failed",
            (.., None) => "running",
            (.., Some(_)) => "proving",
        };
        let unproven = proof.and_then(|proof| proof.error.clone());
        Self {
            due_at: aerodb_engine::rfc3339(job.due_ms),
            state,
            node: job.node,
            error: unproven.or_else(|| job.error.clone()),
            revision: made.map(|made| made.name.revision),
            time_ms: made.map(|made| made.name.time_ms),
            content_bytes: made.map(|made| made.content_bytes),
            sent_bytes: made.map(|made| made.sent_bytes),
            is_continuous: made.is_some_and(|made| made.is_continuous),
            is_missing: false,
            proven_ms: proof.filter(|proof| proof.error.is_none()).map(|proof| proof.at_ms),
        }
    }
}

/// Describes `jobs`, newest first, according to what the target contains.
fn describe_backups(
    jobs: &[BackupJob],
    inventory: &TargetInventory,
    keep: BackupRetention,
) -> Vec<ScheduledBackup> {
    let present = jobs.iter().filter(|job| job.made.is_some() && !inventory.is_missing(job));
    // Retention deletes the log before the oldest of the last `keep.last` backups.
    let with_log: Vec<_> = present.rev().take(keep.last).collect();
    let base = with_log.iter().rev().find(|job| inventory.is_restorable(job));
    let describe = |job: &BackupJob| {
        let (backup, is_missing) = (ScheduledBackup::from(job), inventory.is_missing(job));
        let has_base = base.is_some_and(|base| base.id < job.id);
        ScheduledBackup { is_continuous: backup.is_continuous && has_base, is_missing, ..backup }
    };
    jobs.iter().rev().map(describe).collect()
}

/// Shows how the cluster backs itself up, and the backups that it has made.
#[utoipa::path(
    get, path = "/admin/backups/schedule", tag = "backups", operation_id = "readBackupSchedule",
    responses((status = 200, body = ScheduledBackups), ProblemResponses)
)]
pub(super) async fn read(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    QueryParams::parse(request.uri().query())?.finish()?;
    answer(&state, &caller).await
}

async fn answer(state: &ApiState, caller: &Caller) -> Result<Response, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let (plan, jobs, revision) =
        (BackupPlan::read(&view)?, BackupJob::all(&view)?, view.revision());
    let delay = ArchiveDelay::read(&view)?;
    drop(view);
    let (schedule, backups, recovery) = match &plan {
        Some(plan) => {
            let inventory = TargetInventory::read(state, plan, &jobs).await;
            let schedule = BackupSchedule::of(plan, &jobs, state.now_ms())?;
            let backups = describe_backups(&jobs, &inventory, plan.keep);
            (Some(schedule), backups, Some(inventory.recovery_state(&jobs)))
        }
        None => (None, jobs.iter().rev().map(ScheduledBackup::from).collect(), None),
    };
    let may_restore = matches!(recovery, Some(RecoveryState::Available | RecoveryState::Unknown));
    let delay = delay.filter(|_| may_restore);
    let archived_until = delay.map(|delay| aerodb_engine::rfc3339(delay.archived_until_ms));
    let outside_effects_held = state.handle().holds_outside_effects();
    let answer = ScheduledBackups {
        schedule,
        backups,
        recovery,
        archived_until,
        outside_effects_held,
        revision,
    };
    Ok(ReadRevision::revision(revision).add_to(serialized(StatusCode::OK, &answer)?))
}

/// Has the cluster back itself up from now on. The target is tried first, by a write and a read,
/// and the first backup begins at once.
///
/// Without `target` it stays, with its keys, and so does whatever else the body leaves out. A new
/// target has the defaults.
#[utoipa::path(
    put, path = "/admin/backups/schedule", tag = "backups", operation_id = "putBackupSchedule",
    request_body = NewBackupSchedule,
    params(("dry_run" = Option<bool>, Query, description = "`true`: tries the target and changes nothing else; the answer has the schedule as it would be")),
    responses((status = 200, body = ScheduledBackups), ProblemResponses)
)]
pub(super) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let mut params = QueryParams::parse(parts.uri.query())?;
    let is_trial = params.take_bool("dry_run")?.unwrap_or(false);
    params.finish()?;
    let body = body::read_body(&state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let new: NewBackupSchedule = serde_json::from_slice(&body.bytes).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!("not a schedule of backups: {error}"))
    })?;
    if state.handle().holds_outside_effects() {
        let detail = "this cluster was restored from a backup, and writes to no target until `aerodb cluster release`";
        return Err(Problem::new(Code::Conflict, detail));
    }
    new.keep.unwrap_or_default().check()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (former, revision) = (BackupPlan::read(&view)?, view.revision());
    drop(view);
    let random = || {
        let mut bytes = [0; 32];
        state.handle().random(&mut bytes);
        bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    let cluster_id = state.handle().cluster_id().to_string();
    let plan = new.into_plan(former.as_ref(), cluster_id.clone(), &random)?;
    let goes_on = plan.continues(former.as_ref());
    plan.cron()?;
    let plan = plan.with_marked_target(&cluster_id).await?;
    if is_trial {
        let next_ms = plan.cron()?.next_after_ms(state.now_ms());
        let next_at = next_ms.map(aerodb_engine::rfc3339);
        let schedule = BackupSchedule { next_at, ..BackupSchedule::of(&plan, &[], 0)? };
        let tried = ScheduledBackups {
            schedule: Some(schedule),
            backups: Vec::new(),
            recovery: None,
            archived_until: None,
            outside_effects_held: false,
            revision,
        };
        return serialized(StatusCode::OK, &tried);
    }
    let settings = json!({ "target": plan.target.without_secrets(), "schedule": plan.schedule });
    let write = plan.write()?;
    let write = with_audit_entry(write, &caller, "backup_schedule_changed", "backups", settings)?;
    state.write_as_service(write, Some(&caller)).await?;
    if !goes_on {
        begin_in_new_target(&state).await?;
    }
    answer(&state, &caller).await
}

/// Ends the schedule. Backups that were made stay in the target.
#[utoipa::path(
    delete, path = "/admin/backups/schedule", tag = "backups", operation_id = "deleteBackupSchedule",
    responses((status = 204, description = "The cluster makes no more backups"), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<StatusCode, Problem> {
    QueryParams::parse(request.uri().query())?.finish()?;
    let write = BackupPlan::delete()?;
    let write =
        with_audit_entry(write, &caller, "backup_schedule_deleted", "backups", Value::Null)?;
    match state.write_as_service(write, Some(&caller)).await {
        // There is none.
        Err(problem) if problem.code() != Code::NotFound => Err(problem),
        _ => Ok(StatusCode::NO_CONTENT),
    }
}

/// Has the cluster make its next backup now. One that was restored makes it once it is released.
#[utoipa::path(
    post, path = "/admin/backups/now", tag = "backups", operation_id = "beginBackup",
    responses((status = 202, body = ScheduledBackup), ProblemResponses)
)]
pub(super) async fn begin(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    QueryParams::parse(request.uri().query())?.finish()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    if BackupPlan::read(&view)?.is_none() {
        let detail = "the cluster has no target for backups: set a schedule first";
        return Err(Problem::new(Code::Conflict, detail));
    }
    drop(view);
    let job = begin_now(&state).await?;
    serialized(StatusCode::ACCEPTED, &ScheduledBackup::from(&job))
}
