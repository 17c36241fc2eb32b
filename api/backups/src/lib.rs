//! The cluster backs itself up: by schedule, into the target that its admins have set.
//!
//! - `plan`: target, schedule, retention; `job`: a backup that is due, under way or done. Both
//!   are documents, so that any node can go on.
//! - `create`: makes a backup; `archive`: sends the log in between; `proof`: restores the
//!   newest one; `retention`: removes old ones; `protection`: which cannot be deleted by hand.
//! - `routes`: `/admin/backups`.
//!
//! `api/support/backup-target` has the format. A node that does not lead does the work, if there is
//! one. A cluster that was restored does nothing before it is released, and has a place of its own
//! in the target then.

// This crate is not part of the replicated state machine, so it may read the clock and generate
// random values.
#![allow(clippy::disallowed_methods)]

mod archive;
mod create;
mod delay;
#[allow(missing_docs, reason = "field comments are published in the OpenAPI document")]
mod inventory;
mod job;
mod metrics;
mod plan;
mod project;
mod proof;
mod protection;
mod readiness;
mod retention;
#[allow(missing_docs, reason = "field comments are published in the OpenAPI document")]
mod routes;

use std::time::{Duration, Instant};

use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use jiff::tz::TimeZone;
use proto::command::Op;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
pub use archive::begin_in_new_target;
use archive::begin_now;
use create::BackupMaker;
pub use delay::ArchiveDelay;
pub use inventory::RecoveryState;
pub(crate) use inventory::TargetInventory;
pub(crate) use job::{BackupJob, MadeBackup, find_cleanup_error};
use job::{BackupProof, JOBS, LEASE_MS, due_job, list_expired};
use metrics::BackupMetrics;
use plan::EVERY_NIGHT;
pub use plan::{BackupPlan, BackupRetention};
pub use project::{BACKUPS_FILE, backups_file, describe_backups_file, plan_backups};
use proof::ProofFailure;
pub use readiness::find_readiness_issue;
pub use routes::{ScheduledBackups, admin_routes};

/// The system collections that this crate declares.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] =
    &[job::JOBS, plan::PLAN];

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::backups";
/// How often a node looks whether a backup is due.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a due backup is left to nodes that do not lead: the leader has more to do.
const LEFT_TO_FOLLOWERS: Duration = Duration::from_secs(5);
/// How often a node says that it is still at its job.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(LEASE_MS / 3);
/// A backup is proven once the last proof is so old: to restore all takes long.
const PROOF_INTERVAL_MS: u64 = 20 * 3_600_000;
/// Attempts of a proof: the target may be away.
const PROOFS_TRIED: u32 = 3;

/// Starts the tasks that make scheduled backups and archive the log. They run until shutdown.
pub fn start(state: &ApiState) {
    let metrics = match BackupMetrics::new(state.front().registry()) {
        Ok(metrics) => metrics,
        Err(error) => {
            return tracing::error!(
                target: LOG_TARGET, %error,
                "failed to register backup metrics; scheduled backups are disabled on this node"
            );
        }
    };
    let stopped = state.shutdown().clone();
    let archive = archive::run(state.clone(), metrics.clone());
    tokio::spawn(stopped.clone().run_until_cancelled_owned(archive));
    tokio::spawn(stopped.run_until_cancelled_owned(run(state.clone(), metrics)));
}

async fn run(state: ApiState, metrics: BackupMetrics) {
    state.handle().wait_recovered().await;
    let mut due_since = None;
    loop {
        sleep(LOOK_INTERVAL).await;
        // Without a state that can be read, it looks again.
        if let Err(problem) = look(&state, &metrics, &mut due_since).await {
            tracing::debug!(
                target: LOG_TARGET, detail = problem.detail(), "failed to check for due backups"
            );
        }
    }
}

fn read_jobs(state: &ApiState) -> Result<Vec<BackupJob>, Problem> {
    BackupJob::all(&*state.local()?)
}

async fn look(
    state: &ApiState,
    metrics: &BackupMetrics,
    due_since: &mut Option<Instant>,
) -> Result<(), Problem> {
    let (is_leader, now_ms) = (state.handle().is_leader(), state.now_ms());
    // Before the plan: a job that was moved to a new target is never done for the former one.
    let jobs = read_jobs(state)?;
    let Some(plan) = BackupPlan::in_force(state)? else {
        metrics.set_jobs(&[], None, now_ms);
        *due_since = None;
        return Ok(());
    };
    let schedule = plan.cron()?;
    metrics.set_jobs(&jobs, Some(&schedule), now_ms);
    let Some(job) = due_job(&jobs, &schedule, now_ms) else {
        *due_since = None;
        return Ok(());
    };
    let waited = due_since.get_or_insert_with(Instant::now).elapsed();
    if is_leader && waited < LEFT_TO_FOLLOWERS {
        return Ok(());
    }
    *due_since = None;
    // Another node may have it.
    let Ok(job) = job.leased(state.node_id(), now_ms).write(state).await else { return Ok(()) };
    work(state, metrics, &plan, &jobs, job).await;
    Ok(())
}

/// Does the next step of a job, and says meanwhile that this node is at it.
async fn work(
    state: &ApiState,
    metrics: &BackupMetrics,
    plan: &BackupPlan,
    jobs: &[BackupJob],
    job: BackupJob,
) {
    let stop = CancellationToken::new();
    let _stop_threads = stop.clone().drop_guard();
    let (mut held, begun) = (job.clone(), Instant::now());
    let mut doing = Box::pin(step(state, plan, jobs, job, &stop));
    let done = loop {
        tokio::select! {
            done = &mut doing => break done,
            () = sleep(RENEWAL_INTERVAL) => {
                // A backup may take longer than the time to the next one.
                if let Ok(schedule) = plan.cron() {
                    metrics.set_jobs(jobs, Some(&schedule), state.now_ms());
                }
                match held.clone().renewed(state.now_ms()).write(state).await {
                    Ok(renewed) => held = renewed,
                    // Another node has taken it over, or the plan is gone.
                    Err(problem) if problem.code() == Code::Conflict => return,
                    Err(_) => {}
                }
            }
        }
    };
    let seconds = begun.elapsed().as_secs_f64();
    let held = match done {
        Ok(done) => done.at_revision_of(&held),
        Err(error) => {
            tracing::warn!(
                target: LOG_TARGET, event = "backup_failed", seconds, "backup failed: {error}"
            );
            held.failed(error, state.now_ms())
        }
    };
    // If this cannot be written, the job is taken up again, and finds what was sent.
    if let Err(problem) = held.write(state).await {
        tracing::warn!(
            target: LOG_TARGET, detail = problem.detail(), "failed to record the result of a backup"
        );
    }
}

/// The job after its next step: the backup, or its proof.
async fn step(
    state: &ApiState,
    plan: &BackupPlan,
    jobs: &[BackupJob],
    mut job: BackupJob,
    stop: &CancellationToken,
) -> Result<BackupJob, String> {
    let Some(made) = &job.made else {
        let last = jobs.iter().rev().find_map(|job| job.proof.as_ref());
        // What could not be restored is sent again, all of it.
        let trusts_target = last.is_none_or(|proof| proof.error.is_none());
        let maker = BackupMaker { state, plan, stop, trusts_target };
        let made = maker.make().await.map_err(|error| error.to_string())?;
        tracing::info!(
            target: LOG_TARGET,
            event = "backup_made",
            revision = made.name.revision,
            sent_bytes = made.sent_bytes,
            "backup completed"
        );
        note(state, &made).await;
        if let Err(error) = tidy(state, plan, jobs).await {
            tracing::warn!(
                target: LOG_TARGET,
                event = "backup_cleanup_failed",
                "failed to delete expired backups: {error}"
            );
            job.cleanup_error = Some(error);
        }
        let now_ms = state.now_ms();
        let proven = jobs.iter().rev().find(|job| job.is_proven());
        let is_due = proven.is_none_or(|job| job.due_ms + PROOF_INTERVAL_MS <= now_ms);
        return Ok(job.made(made, is_due.then_some(now_ms)));
    };
    let Err(failure) = proof::prove(state, plan, made.name).await else {
        return Ok(job.proven(BackupProof { at_ms: state.now_ms(), error: None }));
    };
    let ProofFailure { reason, is_damage } = failure;
    if job.attempts < PROOFS_TRIED {
        return Err(reason);
    }
    if !is_damage {
        tracing::warn!(
            target: LOG_TARGET, event = "backup_untried",
            "failed to run backup verification: {reason}"
        );
        return Ok(job.untried(reason));
    }
    tracing::error!(
        target: LOG_TARGET, event = "backup_unproven", "backup failed verification: {reason}"
    );
    Ok(job.proven(BackupProof { at_ms: state.now_ms(), error: Some(reason) }))
}

/// Tells the cluster of its last backup, as `aerodb backup create` does.
async fn note(state: &ApiState, made: &MadeBackup) {
    let note = proto::BackupNote {
        id: made.name.index.to_string(),
        revision: made.name.revision,
        time_ms: made.name.time_ms,
        bytes: made.content_bytes,
    };
    let command = proto::Command { op: Some(Op::NoteBackup(note)), ..proto::Command::default() };
    let noted = state.handle().write(command, state.options().request_timeout).await;
    if let Err(error) = noted {
        tracing::warn!(target: LOG_TARGET, %error, "failed to record the last backup");
    }
}

/// Removes old backups from the target, and what the cluster knows of them.
async fn tidy(state: &ApiState, plan: &BackupPlan, jobs: &[BackupJob]) -> Result<(), String> {
    let target = plan.open(&state.handle().cluster_id()).await;
    let target = target.map_err(|error| error.to_string())?;
    let zone = TimeZone::get(&plan.time_zone).unwrap_or(TimeZone::UTC);
    let proven = jobs.iter().rev().find(|job| job.is_proven());
    let proven = proven.and_then(|job| job.made.as_ref()).map(|made| made.name);
    let kept = retention::tidy(&target.place, plan.keep, &zone, proven).await;
    let kept = kept.map_err(|error| error.to_string())?;
    let current = read_jobs(state).map_err(|problem| problem.detail().to_owned())?;
    let mut write = None;
    for job in list_expired(jobs, &current, &kept) {
        let former: SystemWrite = write.take().unwrap_or_default();
        write = Some(former.delete(&JOBS, &job.id).map_err(|error| error.to_string())?);
    }
    let Some(write) = write else { return Ok(()) };
    let written = state.write_as_service(write, None).await;
    written.map(drop).map_err(|problem| problem.detail().to_owned())
}
