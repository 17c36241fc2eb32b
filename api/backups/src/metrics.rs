//! Figures of the cluster's backups, for alerts.

use std::time::Duration;

use aerodb_engine::schedule::CronSchedule;
use prometheus::{Gauge, IntGauge, Registry};

use super::job::{BackupJob, find_cleanup_error, missed};

/// The figures. Cheap to clone.
#[derive(Clone)]
pub(super) struct BackupMetrics {
    missed: IntGauge,
    proof_failed: IntGauge,
    cleanup_failed: IntGauge,
    unproven: Gauge,
    archive_behind: Gauge,
    target_up: IntGauge,
}

impl BackupMetrics {
    /// Creates the figures and registers them.
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let missed = IntGauge::new(
            "aerodb_backup_intervals_missed",
            "Number of scheduled backup times since the last completed scheduled backup.",
        )?;
        let proof_failed = IntGauge::new(
            "aerodb_backup_proof_failed",
            "1 if the last backup verification failed, otherwise 0.",
        )?;
        let cleanup_failed = IntGauge::new(
            "aerodb_backup_cleanup_failed",
            "1 if expired backups could not be deleted after the last backup, otherwise 0.",
        )?;
        let unproven = Gauge::new(
            "aerodb_backup_unproven_seconds",
            "Age of the oldest backup created after the last verified one.",
        )?;
        let archive_behind = Gauge::new(
            "aerodb_backup_archive_behind_seconds",
            "Time since the log archive was last up to date. Reported by the leader.",
        )?;
        let target_up = IntGauge::new(
            "aerodb_backup_target_up",
            "0 while log archiving to the backup destination fails, otherwise 1. Reported by the leader.",
        )?;
        for gauge in [&missed, &proof_failed, &cleanup_failed, &target_up] {
            registry.register(Box::new(gauge.clone()))?;
        }
        for gauge in [&unproven, &archive_behind] {
            registry.register(Box::new(gauge.clone()))?;
        }
        target_up.set(1);
        Ok(Self { missed, proof_failed, cleanup_failed, unproven, archive_behind, target_up })
    }

    /// Shows what the cluster's jobs tell; nothing without a plan.
    pub(super) fn set_jobs(
        &self,
        jobs: &[BackupJob],
        schedule: Option<&CronSchedule>,
        now_ms: u64,
    ) {
        let schedule = schedule.filter(|_| !jobs.is_empty());
        self.missed.set(schedule.map_or(0, |schedule| missed(jobs, schedule, now_ms).into()));
        let last = jobs.iter().rev().find_map(|job| job.proof.as_ref());
        let has_failed = last.is_some_and(|proof| proof.error.is_some());
        self.proof_failed.set((schedule.is_some() && has_failed).into());
        self.cleanup_failed.set((schedule.is_some() && find_cleanup_error(jobs).is_some()).into());
        let made = jobs.iter().rev().filter(|job| job.made.is_some());
        let since = made.take_while(|job| !job.is_proven()).last().map(|job| job.due_ms);
        let since = since.filter(|_| schedule.is_some());
        self.unproven.set(since.map_or(0.0, |since| now_ms.saturating_sub(since) as f64 / 1e3));
    }

    /// Shows how old the oldest write is that the log archive lacks.
    pub(super) fn set_archive_behind(&self, behind: Duration) {
        self.archive_behind.set(behind.as_secs_f64());
    }

    /// Shows how the log archive is.
    pub(super) fn set_archive(&self, behind: Duration, is_up: bool) {
        self.set_archive_behind(behind);
        self.target_up.set(is_up.into());
    }
}
