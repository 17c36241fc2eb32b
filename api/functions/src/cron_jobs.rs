//! Runs the jobs of `pg_cron` on the leader.
//!
//! One command runs a job's SQL, records the run and sets the next due time, on the condition that
//! the job has not changed. So each due time takes effect once, even if the leader changes. SQL
//! that fails changes nothing, and a second command records the failure on the same condition.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::split_job_command;
use aerodb_engine::sql::{CRON_JOBS, CRON_JOBS_MAX, CRON_RUNS, CronJob, JobSchedule};
use aerodb_engine::view::ListQuery;
use aerodb_proto as proto;
use futures::future::join_all;
use proto::precondition::Kind as Condition;
use serde::Deserialize;
use serde_json::json;

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The runs that are kept for each job, and for how long.
const KEPT_RUNS_MAX: u64 = 100;
const RUN_RETENTION_MS: u64 = 7 * 24 * 3_600_000;
/// The length of a recorded error.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// Runs each job that is due once.
pub(super) async fn run_due_jobs(state: &ApiState) -> Result<(), Problem> {
    // A copy of another cluster must not repeat its work.
    if !state.handle().is_leader() || state.handle().are_side_effects_suspended() {
        return Ok(());
    }
    let now_ms = state.now_ms();
    let jobs: Vec<CronJob> = CRON_JOBS.list(&*state.local()?, &ListQuery::of(CRON_JOBS_MAX))?;
    let due = jobs.iter().filter(|job| job.due_ms.is_some_and(|due_ms| due_ms <= now_ms));
    join_all(due.map(|job| run_job(state, job, now_ms))).await.into_iter().collect()
}

async fn run_job(state: &ApiState, job: &CronJob, now_ms: u64) -> Result<(), Problem> {
    state.acquire_write()?;
    let error = match split_job_command(&job.command) {
        Err(error) => error.message.clone(),
        Ok(statements) => {
            let sql = proto::RunSql { statements, ..Default::default() };
            match state.run_cron_job(sql, record_run(job, now_ms, None)?).await {
                Err(problem) if is_final(&problem) => problem.describe_for_storage(false),
                // After any other error the job stays due, unless it has run.
                other => return other.map(drop),
            }
        }
    };
    state.write_as_service(record_run(job, now_ms, Some(&error))?, None).await?;
    // The error can quote rows, so only `cron.job_run_details` has it.
    let (id, name) = (job.id.trim_start_matches('0'), job.name.as_deref());
    tracing::warn!(id, name, "a scheduled SQL job failed; see cron.job_run_details");
    Ok(())
}

/// Whether the job itself failed, as opposed to the cluster being busy or unavailable.
fn is_final(problem: &Problem) -> bool {
    matches!(problem.code(), Code::SqlError | Code::StorageFull)
        || problem.code() != Code::RateLimited && problem.status().is_client_error()
}

/// The write that records a run of `job` and sets its next due time.
fn record_run(job: &CronJob, now_ms: u64, error: Option<&str>) -> Result<SystemWrite, Problem> {
    let schedule = JobSchedule::parse(&job.schedule).map_err(Problem::internal)?;
    let due_ms = schedule.find_next_ms(job.due_ms.unwrap_or(now_ms), now_ms);
    let next = CronJob { due_ms, runs: job.runs + 1, ..job.clone() };
    let run = json!({
        "job": job.id.parse::<u64>().map_err(Problem::internal)?,
        "command": job.command,
        "status": if error.is_some() { "failed" } else { "succeeded" },
        "message": error.map(|it| it.chars().take(MESSAGE_CHARS_MAX).collect::<String>()),
        "start_ms": now_ms,
        "expires_at": aerodb_engine::rfc3339(now_ms + RUN_RETENTION_MS),
    });
    let write = SystemWrite::new().put(&CRON_JOBS, &job.id, &next)?;
    let write = write.when(Condition::IfRevision(job.revision));
    Ok(write.put(&CRON_RUNS, &format_run_id(job, job.runs), &run)?)
}

/// The document ID of a job's run, counted from 0. Later runs overwrite the oldest ones.
fn format_run_id(job: &CronJob, number: u64) -> String {
    format!("{}-{}", job.id, number % KEPT_RUNS_MAX)
}

#[derive(Deserialize)]
struct RecordedRun {
    command: String,
    /// The error, if the run failed.
    message: Option<String>,
}

/// The active jobs whose last run failed, unless their command has changed since.
pub(super) fn list_failing_jobs(view: &StateView) -> Result<Vec<CronJob>, Problem> {
    let jobs: Vec<CronJob> = CRON_JOBS.list(view, &ListQuery::of(CRON_JOBS_MAX))?;
    let mut failing = Vec::new();
    for job in jobs.into_iter().filter(|job| job.active && job.runs > 0) {
        let last: Option<RecordedRun> = CRON_RUNS.get(view, &format_run_id(&job, job.runs - 1))?;
        if last.is_some_and(|run| run.message.is_some() && run.command == job.command) {
            failing.push(job);
        }
    }
    Ok(failing)
}
