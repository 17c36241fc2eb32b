//! Checks which backups the target really contains. The cluster's own records only show what was
//! uploaded: the target may have been emptied, unmounted or replaced since.

use std::sync::Arc;
use std::time::Duration;

use aerodb_backup_target::{BackupName, Error, backups};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::job::BackupJob;
use super::plan::BackupPlan;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::panics;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::backups::inventory";
/// How long a status request waits for the target.
const LISTING_TIME_MAX: Duration = Duration::from_secs(3);

/// Held during a listing, so that an unresponsive network file system blocks only one thread.
#[derive(Default)]
struct ListingLock(Arc<Mutex<()>>);

/// Whether a backup can be restored from the target. `available`: the target contains a completed
/// backup. `no_backup`: no backup has completed yet. `missing`: the completed backups are no longer
/// in the target. `damaged`: all backups in the target failed verification. `unknown`: the target
/// could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryState {
    Available,
    NoBackup,
    Missing,
    Damaged,
    Unknown,
    // A state that only a newer server sends.
    #[serde(other, skip_serializing)]
    Other,
}

/// The backups in the target.
pub(crate) struct TargetInventory {
    /// `None` if the target could not be read.
    names: Option<Vec<BackupName>>,
}

impl TargetInventory {
    /// The inventory of a target that contains `names`.
    pub(crate) fn of(names: Vec<BackupName>) -> Self {
        Self { names: Some(names) }
    }

    /// Lists the target of `plan`, unless none of `jobs` has completed.
    pub(crate) async fn read(state: &ApiState, plan: &BackupPlan, jobs: &[BackupJob]) -> Self {
        if jobs.iter().all(|job| job.made.is_none()) {
            return Self { names: Some(Vec::new()) };
        }
        let (lock, plan) = (state.service::<ListingLock>().0.clone(), plan.clone());
        let listing = async {
            let guard = lock.lock_owned().await;
            // The task outlives the timeout, and holds the lock until the target responds.
            let task = panics::spawn(async move {
                let _guard = guard;
                list_backups(&plan).await
            });
            task.await.ok()?
        };
        Self { names: timeout(LISTING_TIME_MAX, listing).await.ok().flatten() }
    }

    /// Whether `job` completed a backup that is known to be absent from the target.
    pub(crate) fn is_missing(&self, job: &BackupJob) -> bool {
        job.made
            .as_ref()
            .zip(self.names.as_ref())
            .is_some_and(|(made, names)| !names.contains(&made.name))
    }

    /// Whether `job` completed a backup that is neither missing nor known to be damaged.
    pub(crate) fn is_restorable(&self, job: &BackupJob) -> bool {
        let has_failed = job.proof.is_some() && !job.is_proven();
        job.made.is_some() && !has_failed && !self.is_missing(job)
    }

    /// Summarizes what can be restored from `jobs`.
    pub(crate) fn recovery_state(&self, jobs: &[BackupJob]) -> RecoveryState {
        let mut completed = jobs.iter().filter(|job| job.made.is_some()).peekable();
        if completed.peek().is_none() {
            RecoveryState::NoBackup
        } else if self.names.is_none() {
            RecoveryState::Unknown
        } else if jobs.iter().any(|job| self.is_restorable(job)) {
            RecoveryState::Available
        } else if completed.all(|job| self.is_missing(job)) {
            RecoveryState::Missing
        } else {
            RecoveryState::Damaged
        }
    }
}

async fn list_backups(plan: &BackupPlan) -> Option<Vec<BackupName>> {
    let listed = async { backups(&plan.open(&plan.cluster_id).await?.place).await };
    match listed.await {
        Ok(names) => Some(names),
        // The target directory itself no longer exists.
        Err(Error::Settings(_) | Error::Missing(_)) => Some(Vec::new()),
        Err(error) => {
            tracing::debug!(target: LOG_TARGET, %error, "failed to list the backup destination");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::job::{BackupProof, MadeBackup};
    use super::*;

    #[test]
    fn recovery_needs_an_intact_backup_in_the_target() {
        let name = BackupName { index: 1, revision: 1, time_ms: 1 };
        let backup = MadeBackup { name, content_bytes: 1, sent_bytes: 1, is_continuous: false };
        let running = BackupJob::after(None, 0);
        let completed = running.clone().made(backup, None);
        let proof = BackupProof { at_ms: 2, error: Some("checksum mismatch".to_owned()) };
        let damaged = completed.clone().proven(proof);
        for (job, names, expected) in [
            (&running, Some(vec![]), RecoveryState::NoBackup),
            (&completed, Some(vec![name]), RecoveryState::Available),
            (&completed, Some(vec![]), RecoveryState::Missing),
            (&completed, None, RecoveryState::Unknown),
            (&damaged, Some(vec![name]), RecoveryState::Damaged),
        ] {
            let state = TargetInventory { names }.recovery_state(std::slice::from_ref(job));
            assert_eq!(state, expected);
        }
    }
}
