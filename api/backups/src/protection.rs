//! Decides which scheduled backups cannot be deleted by hand.

use super::inventory::TargetInventory;
use super::job::BackupJob;
use super::plan::BackupRetention;

/// Why the backup of `job` cannot be deleted, or `None` if it can. `jobs` are all jobs, oldest
/// first.
pub(crate) fn find_protection(
    job: &BackupJob,
    jobs: &[BackupJob],
    inventory: &TargetInventory,
    keep: BackupRetention,
) -> Option<&'static str> {
    let Some(made) = job.made.as_ref().filter(|_| job.next_ms.is_none()) else {
        return Some("it is still being created or verified");
    };
    // By name, because two jobs can have produced the same manifest.
    let is_same = |other: &BackupJob| other.made.as_ref().is_some_and(|it| it.name == made.name);
    let present = || jobs.iter().rev().filter(|it| it.made.is_some() && !inventory.is_missing(it));
    if present().find(|it| it.is_proven()).is_some_and(is_same) {
        return Some("it is the latest verified backup");
    }
    // The schedule and the next job's number are derived from the last job.
    if jobs.last().is_some_and(is_same) {
        return Some("it is the latest backup");
    }
    // Without one of these, retention would count an older backup whose log is already deleted.
    present().take(keep.last.max(1)).any(is_same).then_some(
        "point-in-time recovery needs it; lower `keep.last` (--keep-last) to shorten the \
         recovery window",
    )
}

#[cfg(test)]
mod tests {
    use aerodb_backup_target::BackupName;

    use super::super::job::{BackupProof, MadeBackup};
    use super::*;

    fn name(index: u64) -> BackupName {
        BackupName { index, revision: index, time_ms: index }
    }

    /// Which of the backups 1 to 6 can be deleted while a seventh is running.
    fn list_deletable(verified: &[u64], missing: &[u64], last: usize) -> Vec<u64> {
        let mut jobs: Vec<BackupJob> = Vec::new();
        for index in 1..=6 {
            let name = name(index);
            let made = MadeBackup { name, content_bytes: 1, sent_bytes: 1, is_continuous: true };
            let job = BackupJob::after(jobs.last(), index).made(made, None);
            let proof = BackupProof { at_ms: index, error: None };
            jobs.push(if verified.contains(&index) { job.proven(proof) } else { job });
        }
        jobs.push(BackupJob::after(jobs.last(), 7));
        let names = (1..=6).filter(|index| !missing.contains(index)).map(name);
        let inventory = TargetInventory::of(names.collect());
        let keep = BackupRetention { last, daily: 0, weekly: 0, monthly: 0 };
        let numbered = (1_u64..).zip(&jobs);
        let deletable =
            numbered.filter(|(_, job)| find_protection(job, &jobs, &inventory, keep).is_none());
        deletable.map(|(index, _)| index).collect()
    }

    #[test]
    fn latest_verified_backup_and_recovery_window_are_protected() {
        assert_eq!(list_deletable(&[], &[], 2), [1, 2, 3, 4]);
        assert_eq!(list_deletable(&[1, 3], &[], 1), [1, 2, 4, 5]);
        assert_eq!(list_deletable(&[6], &[], 7), [0_u64; 0]);
        // Backups that are no longer in the target protect nothing.
        assert_eq!(list_deletable(&[1, 3], &[3, 5], 2), [2, 3, 5]);
    }
}
