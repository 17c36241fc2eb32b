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

use crate::plan::refuse_on_fork;
use crate::protection::find_protection;
use crate::{
    ArchiveDelay, BackupJob, BackupPlan, BackupRetention, EVERY_NIGHT, RecoveryState,
    TargetInventory, begin_in_new_target, begin_now, find_cleanup_error,
};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// Bytes of a schedule, with the key file of a service account.
const BODY_BYTES_MAX: usize = 64 << 10;

/// A new backup schedule. If `target` is omitted, other omitted fields keep their values. Otherwise
/// they take their defaults.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewBackupSchedule {
    /// The destination: `{"type":"folder","path":"/backups"}` for a directory shared by all nodes,
    /// or an object store as in `PUT /admin/storage/stores/{name}`. If omitted, the current
    /// destination and its credentials are kept.
    #[schema(value_type = Option<Object>)]
    target: Option<TargetSettings>,
    /// A cron expression. The default is `0 3 * * *`.
    schedule: Option<String>,
    /// An IANA time zone, such as `Europe/Oslo`. The default is `UTC`.
    time_zone: Option<String>,
    /// The retention policy.
    keep: Option<BackupRetention>,
    /// The age public keys to encrypt backups with. An empty list disables encryption.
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
            Problem::parameter("target", "expected a directory or an object store")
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

/// The backup schedule.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct BackupSchedule {
    /// The destination, without secrets.
    #[schema(value_type = Object)]
    pub target: Value,
    /// The destination in the format of `aerodb backup restore --from`.
    pub from: String,
    pub schedule: String,
    pub time_zone: String,
    pub keep: BackupRetention,
    pub recipients: Vec<String>,
    /// When the next backup is due.
    pub next_at: Option<String>,
}

/// A scheduled backup.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ScheduledBackup {
    /// The ID, which increases with each backup.
    pub id: Option<u64>,
    /// When the backup was due.
    pub due_at: String,
    /// `running`, `failed` (will be retried), `proving` (complete and being verified) or `done`.
    pub state: String,
    /// The node that runs or ran the backup.
    pub node: u64,
    /// The error of the last attempt or of the verification.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The revision of a completed backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The time of the last write in a completed backup, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
    /// The size of the data in a completed backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_bytes: Option<u64>,
    /// The bytes uploaded for a completed backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_bytes: Option<u64>,
    /// Whether any point in time between the previous backup and this one can be restored.
    pub is_continuous: bool,
    /// Whether the backup completed but is no longer in the target.
    pub is_missing: bool,
    /// When the backup was verified by a test restore, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proven_ms: Option<u64>,
    /// Why the backup cannot be deleted. Absent if it can, or if there is no schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protected_reason: Option<String>,
}

/// The backup schedule and its backups.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct ScheduledBackups {
    /// Null if scheduled backups are disabled.
    pub schedule: Option<BackupSchedule>,
    /// The retained backups, newest first.
    pub backups: Vec<ScheduledBackup>,
    /// Whether a backup can be restored from the target. Absent if there is no schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryState>,
    /// The latest recovery point while log archiving is behind. Absent if the archive is up to date
    /// or there is no backup to restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archived_until: Option<String>,
    /// Whether backups are held because the cluster was restored or recovered and not yet released.
    pub outside_effects_held: bool,
    /// Problems that need attention although backups complete. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub revision: u64,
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
            id: job.id.parse().ok(),
            due_at: aerodb_engine::rfc3339(job.due_ms),
            state: state.to_owned(),
            node: job.node,
            error: unproven.or_else(|| job.error.clone()),
            revision: made.map(|made| made.name.revision),
            time_ms: made.map(|made| made.name.time_ms),
            content_bytes: made.map(|made| made.content_bytes),
            sent_bytes: made.map(|made| made.sent_bytes),
            is_continuous: made.is_some_and(|made| made.is_continuous),
            is_missing: false,
            proven_ms: proof.filter(|proof| proof.error.is_none()).map(|proof| proof.at_ms),
            protected_reason: None,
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
        let is_continuous = backup.is_continuous && has_base;
        let protected_reason = find_protection(job, jobs, inventory, keep).map(str::to_owned);
        ScheduledBackup { is_continuous, is_missing, protected_reason, ..backup }
    };
    jobs.iter().rev().map(describe).collect()
}

fn list_warnings(plan: &BackupPlan, jobs: &[BackupJob]) -> Vec<String> {
    let mut warnings = Vec::new();
    if plan.target.has_temporary_credentials() {
        let warning = "the destination's credentials include a session token, and backups will \
                       stop when it expires; set the destination again with a long-term access key";
        warnings.push(warning.to_owned());
    }
    if let Some(error) = find_cleanup_error(jobs) {
        warnings.push(format!("failed to delete expired backups: {error}"));
    }
    warnings
}

/// Returns the backup schedule, its backups, and whether they can be restored.
#[utoipa::path(
    get, path = "/admin/backups/schedule", tag = "backups", operation_id = "readBackupSchedule",
    responses((status = 200, body = ScheduledBackups), ProblemResponses)
)]
pub(super) async fn read(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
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
    let outside_effects_held = state.handle().are_side_effects_suspended();
    let answer = ScheduledBackups {
        schedule,
        backups,
        recovery,
        archived_until,
        outside_effects_held,
        warnings: plan.as_ref().map(|plan| list_warnings(plan, &jobs)).unwrap_or_default(),
        revision,
    };
    Ok(ReadRevision::revision(revision).add_to(serialized(StatusCode::OK, &answer)?))
}

/// Sets the backup schedule. The destination is tested by writing, reading, listing and deleting an
/// object, and the first backup starts immediately.
///
/// If `target` is omitted, the destination, its credentials and all other omitted fields are kept.
/// Otherwise omitted fields take their defaults.
#[utoipa::path(
    put, path = "/admin/backups/schedule", tag = "backups", operation_id = "putBackupSchedule",
    request_body = NewBackupSchedule,
    params(("dry_run" = Option<bool>, Query, description = "If `true`, tests the destination and returns the resulting schedule without saving it")),
    responses((status = 200, body = ScheduledBackups), ProblemResponses)
)]
pub(super) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    refuse_on_fork(&state)?;
    let is_trial = params.take_bool("dry_run")?.unwrap_or(false);
    params.finish()?;
    let body = body::read_body(&state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let new: NewBackupSchedule = serde_json::from_slice(&body.bytes).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!("invalid backup schedule: {error}"))
    })?;
    if state.handle().are_side_effects_suspended() {
        let detail = "this cluster was restored from a backup; run `aerodb cluster release` before scheduling backups";
        return Err(Problem::new(Code::Conflict, detail));
    }
    new.keep.unwrap_or_default().check()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (former, revision) = (BackupPlan::read(&view)?, view.revision());
    drop(view);
    let random = || {
        let mut bytes = [0; 32];
        state.handle().random(&mut bytes);
        hex::encode(bytes)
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
            warnings: list_warnings(&plan, &[]),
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

/// Disables scheduled backups. Existing backups are kept.
#[utoipa::path(
    delete, path = "/admin/backups/schedule", tag = "backups", operation_id = "deleteBackupSchedule",
    responses((status = 204, description = "Scheduled backups are disabled"), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    let write = BackupPlan::delete()?;
    let write =
        with_audit_entry(write, &caller, "backup_schedule_deleted", "backups", Value::Null)?;
    match state.write_as_service(write, Some(&caller)).await {
        // There is none.
        Err(problem) if problem.code() != Code::NotFound => Err(problem),
        _ => Ok(StatusCode::NO_CONTENT),
    }
}

/// Starts a backup now. A restored cluster starts it when it is released.
#[utoipa::path(
    post, path = "/admin/backups/now", tag = "backups", operation_id = "beginBackup",
    responses((status = 202, body = ScheduledBackup), ProblemResponses)
)]
pub(super) async fn begin(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    if BackupPlan::read(&view)?.is_none() {
        let detail = "no backup destination is configured; set a backup schedule first";
        return Err(Problem::new(Code::Conflict, detail));
    }
    drop(view);
    let job = begin_now(&state).await?;
    serialized(StatusCode::ACCEPTED, &ScheduledBackup::from(&job))
}
