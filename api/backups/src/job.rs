//! Backups as documents: each node sees which is due, under way or done, and goes on with one whose
//! node has gone.

use aerodb_backup_target::BackupName;
use aerodb_engine::StateView;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::schedule::CronSchedule;
use aerodb_engine::view::ListQuery;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// A cluster that is restored forgets them: they are another one's.
pub(crate) const JOBS: SystemCollection =
    SystemCollection { name: "_backups", indexes: &[], history_seconds: 0 };

/// Backups that are looked at together: more than are kept.
const JOBS_MAX: usize = 1_000;
/// For how long a node has a job to itself, unless it says that it is still at it.
pub(crate) const LEASE_MS: u64 = 60_000;
/// The wait after the first failure; each doubles it.
const RETRY_MS_MIN: u64 = 10_000;
const RETRY_MS_MAX: u64 = 1_800_000;
/// Scheduled times that were missed are counted up to here.
const MISSED_MAX: u32 = 100;

/// A backup that is due, under way or done.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BackupJob {
    /// Its number, with ten digits: two nodes that begin one at once choose the same.
    #[serde(skip_serializing)]
    pub(crate) id: String,
    /// When it was due, milliseconds since the epoch.
    pub(crate) due_ms: u64,
    #[serde(rename = "_revision", skip_serializing)]
    revision: u64,
    /// When a node takes it up: at once, or once the one that has it has gone. Absent when nothing
    /// is left to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_ms: Option<u64>,
    /// The node that has it, or had it last.
    pub(crate) node: u64,
    /// How often the present step was begun.
    pub(crate) attempts: u32,
    /// Why the last attempt failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    /// The backup, once it is whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) made: Option<MadeBackup>,
    /// Whether it can be restored, once that was tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) proof: Option<BackupProof>,
    /// Why expired backups could not be deleted after this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cleanup_error: Option<String>,
}

/// A backup that is whole.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct MadeBackup {
    pub(crate) name: BackupName,
    /// Bytes of what it restores, and those that were sent for it.
    pub(crate) content_bytes: u64,
    pub(crate) sent_bytes: u64,
    /// Any moment between the backup before and this one can be restored.
    pub(crate) is_continuous: bool,
}

/// What came of restoring a backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BackupProof {
    pub(crate) at_ms: u64,
    /// Why it cannot be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

impl BackupJob {
    /// The job after `last`, due at `now_ms`.
    pub(crate) fn after(last: Option<&Self>, now_ms: u64) -> Self {
        let number = last.and_then(|last| last.id.parse::<u64>().ok()).unwrap_or(0) + 1;
        let (id, next_ms) = (format!("{number:010}"), Some(now_ms));
        Self { id, due_ms: now_ms, next_ms, ..Self::default() }
    }

    /// All of them, the oldest first.
    pub(crate) fn all(view: &StateView) -> Result<Vec<Self>, Problem> {
        let order = SortOrder::parse("id.desc").map_err(Problem::internal)?;
        let mut jobs: Vec<Self> =
            JOBS.list(view, &ListQuery { order, ..ListQuery::of(JOBS_MAX) })?;
        jobs.reverse();
        Ok(jobs)
    }

    /// The job while `node` does it. An error is that of an attempt that has ended.
    pub(crate) fn leased(self, node: u64, now_ms: u64) -> Self {
        let (next_ms, attempts) = (Some(now_ms + LEASE_MS), self.attempts + 1);
        Self { node, next_ms, attempts, error: None, ..self }
    }

    /// Whether its backup was restored, to prove it.
    pub(crate) fn is_proven(&self) -> bool {
        self.proof.as_ref().is_some_and(|proof| proof.error.is_none())
    }

    /// The job of a node that is still at it.
    pub(crate) fn renewed(self, now_ms: u64) -> Self {
        Self { next_ms: Some(now_ms + LEASE_MS), ..self }
    }

    /// The job once its backup is whole. `next_ms`: when that is to be proven, if it is.
    pub(crate) fn made(self, made: MadeBackup, next_ms: Option<u64>) -> Self {
        Self { made: Some(made), next_ms, attempts: 0, error: None, ..self }
    }

    /// The job once its backup was tried. Nothing is left to do.
    pub(crate) fn proven(self, proof: BackupProof) -> Self {
        Self { proof: Some(proof), next_ms: None, error: None, ..self }
    }

    /// The job once its backup could not be tried. The next one is.
    pub(crate) fn untried(self, error: String) -> Self {
        Self { next_ms: None, error: Some(error), ..self }
    }

    /// The job, to be written after `last`, which this node has written meanwhile.
    pub(crate) fn at_revision_of(self, last: &Self) -> Self {
        Self { revision: last.revision, ..self }
    }

    /// The job once the target is another one. A backup that is under way is begun anew there; one
    /// that is whole stays where it is, and is not proven.
    pub(crate) fn moved(self, now_ms: u64) -> Self {
        let next_ms = self.made.is_none().then_some(now_ms);
        Self { next_ms, attempts: 0, error: None, ..self }
    }

    /// The job, to be taken up at once.
    pub(crate) fn at_once(self, now_ms: u64) -> Self {
        Self { next_ms: Some(now_ms), ..self }
    }

    /// The job after an attempt that failed.
    pub(crate) fn failed(self, error: String, now_ms: u64) -> Self {
        let wait_ms = (RETRY_MS_MIN << self.attempts.saturating_sub(1).min(20)).min(RETRY_MS_MAX);
        Self { next_ms: Some(now_ms + wait_ms), error: Some(error), ..self }
    }

    /// Writes the job if it has not changed since it was read.
    pub(crate) async fn write(mut self, state: &ApiState) -> Result<Self, Problem> {
        let unchanged = match self.revision {
            0 => Condition::IfAbsent(true),
            revision => Condition::IfRevision(revision),
        };
        let write = SystemWrite::new().put(&JOBS, &self.id, &self)?.when(unchanged);
        self.revision = state.write_as_service(write, None).await?.revision;
        Ok(self)
    }
}

/// The job to be done now, which may be a new one. `jobs`: all, the oldest first.
pub(crate) fn due_job(
    jobs: &[BackupJob],
    schedule: &CronSchedule,
    now_ms: u64,
) -> Option<BackupJob> {
    let last = jobs.last();
    if let Some(last) = last.filter(|last| last.next_ms.is_some()) {
        return (last.next_ms <= Some(now_ms)).then(|| last.clone());
    }
    // The first one is due as soon as there is a plan.
    let due_ms = last.map_or(Some(now_ms), |last| schedule.next_after_ms(last.due_ms));
    due_ms.filter(|due_ms| *due_ms <= now_ms).map(|_| BackupJob::after(last, now_ms))
}

/// Why expired backups could not be deleted after the last completed backup.
pub(crate) fn find_cleanup_error(jobs: &[BackupJob]) -> Option<&str> {
    jobs.iter().rev().find(|job| job.made.is_some())?.cleanup_error.as_deref()
}

/// The jobs to delete after retention has left only `kept`. `at_start` was read before the backup
/// began. Those that are no longer in `current` were deleted by hand meanwhile, and deleting one of
/// them again would fail the whole write.
pub(crate) fn list_expired<'j>(
    at_start: &'j [BackupJob],
    current: &[BackupJob],
    kept: &[BackupName],
) -> Vec<&'j BackupJob> {
    let is_expired = |job: &&BackupJob| {
        job.made.as_ref().is_some_and(|made| !kept.contains(&made.name))
            && job.next_ms.is_none()
            && current.iter().any(|other| other.id == job.id)
    };
    at_start.iter().filter(is_expired).collect()
}

/// How many scheduled times have passed since the last backup that is whole.
pub(crate) fn missed(jobs: &[BackupJob], schedule: &CronSchedule, now_ms: u64) -> u32 {
    let last = jobs.iter().rev().find_map(|job| job.made.as_ref().map(|_| job.due_ms));
    let first = jobs.first().map_or(now_ms, |job| job.due_ms);
    let times =
        std::iter::successors(Some(last.unwrap_or(first)), |ms| schedule.next_after_ms(*ms));
    let passed = times.skip(1).take_while(|ms| *ms <= now_ms).take(MISSED_MAX as usize).count();
    u32::try_from(passed).unwrap_or(MISSED_MAX)
}

#[cfg(test)]
mod tests {
    use std::slice::from_ref;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn job(due_ms: u64, next_ms: Option<u64>, is_made: bool) -> BackupJob {
        let made = MadeBackup {
            name: BackupName { index: 1, revision: 1, time_ms: due_ms },
            content_bytes: 0,
            sent_bytes: 0,
            is_continuous: true,
        };
        BackupJob { next_ms, made: is_made.then_some(made), ..BackupJob::after(None, due_ms) }
    }

    #[test]
    fn job_is_due_by_schedule_and_when_its_node_has_gone() {
        let hourly = CronSchedule::parse("0 * * * *", "UTC").unwrap();
        let check = |jobs: &[BackupJob], now_ms: u64, taken: Option<u64>| {
            let due = due_job(jobs, &hourly, now_ms).map(|job| job.due_ms);
            assert_eq!(due, taken, "{jobs:?} at {now_ms}");
        };
        check(&[], 5, Some(5));
        let done = job(HOUR_MS, None, true);
        check(from_ref(&done), 2 * HOUR_MS - 1, None);
        // However many times were missed, one backup is made.
        check(from_ref(&done), 9 * HOUR_MS, Some(9 * HOUR_MS));
        let running = job(2 * HOUR_MS, Some(2 * HOUR_MS + LEASE_MS), false);
        check(&[done.clone(), running.clone()], 2 * HOUR_MS + 1, None);
        check(&[done, running], 2 * HOUR_MS + LEASE_MS, Some(2 * HOUR_MS));
    }

    #[test]
    fn missed_times_are_counted_from_the_last_whole_backup() {
        let hourly = CronSchedule::parse("0 * * * *", "UTC").unwrap();
        let jobs = [job(HOUR_MS, None, true), job(2 * HOUR_MS, Some(0), false)];
        assert_eq!(missed(&jobs, &hourly, 2 * HOUR_MS - 1), 0);
        assert_eq!(missed(&jobs, &hourly, 4 * HOUR_MS), 3);
        assert_eq!(missed(&jobs[1..], &hourly, 4 * HOUR_MS), 2);
        assert_eq!(missed(&[], &hourly, 4 * HOUR_MS), 0);
    }

    #[test]
    fn backup_deleted_during_a_later_one_is_not_deleted_again() {
        let jobs = [1_u64, 2, 3]
            .map(|number| BackupJob { id: number.to_string(), ..job(number, None, true) });
        let kept = [BackupName { index: 1, revision: 1, time_ms: 3 }];
        let expired = list_expired(&jobs, &jobs[1..], &kept);
        assert_eq!(expired.iter().map(|it| it.due_ms).collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn new_target_ends_a_proof_and_begins_a_backup_anew() {
        assert_eq!(job(1, Some(9), true).moved(5).next_ms, None);
        assert_eq!(job(1, Some(9), false).moved(5).next_ms, Some(5));
    }

    #[test]
    fn job_that_is_tried_again_has_not_failed() {
        let failed = BackupJob::after(None, 0).failed("full".to_owned(), 0);
        assert_eq!(failed.leased(2, 5).error, None);
    }

    #[test]
    fn failed_jobs_wait_longer_each_time() {
        let wait = |attempts| {
            let job =
                BackupJob { attempts, ..BackupJob::after(None, 0) }.failed("full".to_owned(), 0);
            job.next_ms.unwrap()
        };
        assert_eq!([wait(1), wait(2), wait(60)], [RETRY_MS_MIN, 2 * RETRY_MS_MIN, RETRY_MS_MAX]);
    }
}
