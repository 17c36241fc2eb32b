//! The readiness check of backups.

use aerodb_engine::StateView;

use super::job::BackupJob;
use super::plan::BackupPlan;
use aerodb_api_core::readiness::{ReadinessIssue, ReadinessKind};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

const DAY_MS: u64 = 86_400_000;
/// An older backup is reported. A newer one suffices even without a schedule, because the operator
/// may run backups from an external timer.
const BACKUP_AGE_DAYS_MAX: u64 = 7;

/// Reports backups that are failing, old or missing.
pub fn find_readiness_issue(
    state: &ApiState,
    view: &StateView,
) -> Result<Option<ReadinessIssue>, Problem> {
    let is_scheduled = BackupPlan::in_force(state)?.is_some();
    if is_scheduled && BackupJob::all(view)?.last().is_some_and(has_failed) {
        return Ok(Some(ReadinessIssue::new(
            ReadinessKind::Backups,
            "The last scheduled backup or its verification failed",
            "`aerodb backup schedule` shows the error.",
        )));
    }
    let last = state.handle().last_backup()?;
    let age_days = last.map(|backup| state.now_ms().saturating_sub(backup.time_ms) / DAY_MS);
    let title = match age_days {
        Some(days) if days > BACKUP_AGE_DAYS_MAX => format!("The last backup is {days} days old"),
        None if !is_scheduled => "No backups yet".to_owned(),
        _ => return Ok(None),
    };
    let detail = if is_scheduled {
        "`aerodb backup schedule` shows when backups run, and `aerodb backup now` starts one."
    } else {
        "Replication does not protect against accidental deletion or the loss of a site. Run \
         `aerodb backup schedule --to DESTINATION`."
    };
    Ok(Some(ReadinessIssue::new(ReadinessKind::Backups, title, detail)))
}

fn has_failed(job: &BackupJob) -> bool {
    job.error.is_some()
        || job.proof.as_ref().is_some_and(|verification| verification.error.is_some())
}
