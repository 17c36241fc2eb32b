//! A transactional outbox for external side effects, such as sending email. A job is committed
//! atomically with the write that causes it, and is retried until it succeeds or expires.
//!
//! A node leases a job by moving its due time forward. If the node crashes, the job becomes due
//! again, so jobs run at least once. The leader takes jobs immediately; other nodes take only
//! overdue ones. An orderly shutdown finishes the jobs that the node has leased.
//!
//! HTTP requests from SQL and delayed jobs each have a queue and a worker of their own, because any
//! user's write can create them and a backlog must not delay authentication emails.

mod watch;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::decide::{SQL_BROADCAST_JOB, SQL_HTTP_JOB, SQL_OUTBOX};
use aerodb_engine::delayed_jobs::{DELAYED_JOB, STARTED_JOBS};
use aerodb_engine::filter::Filter;
use aerodb_engine::json;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_proto::precondition::Kind as Condition;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use crate::access::TypedCollection;
use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
pub use watch::QueueWatch;

pub(crate) const OUTBOX: SystemCollection = SystemCollection {
    name: "_outbox",
    indexes: &[
        r#"{"name":"due","fields":["due_ms"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
    ],
    history_seconds: 0,
};

/// The duration of a lease, and the timeout of one attempt.
const LEASE_MS: u64 = 60_000;
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(50);
/// How long followers wait for the leader to take a due job.
pub const LEFT_TO_LEADER_MS: u64 = 3_000;
/// Maximum concurrent jobs per node, and the number fetched at a time.
const RUNNING_MAX: usize = 8;
/// The same for HTTP requests from SQL.
const SQL_RUNNING_MAX: usize = 32;
/// The same for retries of delayed jobs.
const DELAYED_RUNNING_MAX: usize = 16;
/// The delay after the first failure. It doubles with each further failure.
const RETRY_MS_MIN: u64 = 2_000;
const RETRY_MS_MAX: u64 = 3_600_000;
/// The delay before a result is written again to a locked queue.
const BLOCKED_RETRY_DELAY: Duration = Duration::from_millis(200);
/// A job is abandoned if it has not succeeded within this time.
const GIVEN_UP_AFTER_MS: u64 = 2 * 86_400_000;
/// How long a permanently failed job is retained.
const KEPT_MS: u64 = 7 * 86_400_000;
/// The permanently failed jobs that each queue except [`OUTBOX`] retains. The engine's limit on the
/// backlog of HTTP requests leaves room for them.
const FAILED_KEPT_MAX: usize = 1_000;
/// How often older ones are deleted, and how many in one write.
const TRIM_INTERVAL: Duration = Duration::from_secs(1);
const TRIMMED_PER_WRITE_MAX: usize = 100;
/// Maximum failed or pending jobs in one listing.
const LISTED_MAX: usize = 1_000;
/// The polling interval when nothing is due. A write to the outbox wakes the worker earlier.
const IDLE: Duration = Duration::from_secs(30);

/// A stored job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OutboxJob {
    /// The id of the job's document.
    #[serde(default, skip_serializing)]
    pub id: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
    /// The service that runs it.
    kind: String,
    /// The input for the job's handler.
    #[serde(default)]
    pub data: Value,
    /// Replaces `data` if the transaction handled a Vault secret. The Vault key encrypts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed_data: Option<String>,
    /// When the job was enqueued.
    pub created_ms: u64,
    /// When the job is next due. Absent once it has failed permanently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_ms: Option<u64>,
    /// The number of attempts so far.
    pub attempts: u32,
    /// Why the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// When a permanently failed job is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

impl OutboxJob {
    /// A copy with readable `data`, which must not be stored. `None` without the right Vault key.
    pub fn unseal(&self, state: &ApiState) -> Option<Self> {
        let Some(sealed) = &self.sealed_data else { return Some(self.clone()) };
        let json = state.limits().vault_key.as_ref()?.decrypt(&self.id, sealed)?;
        Some(Self { data: serde_json::from_str(&json).ok()?, ..self.clone() })
    }

    /// For the handler of an HTTP request from SQL: whether the previous attempt recorded no
    /// result, so that the request may have been sent.
    pub fn was_interrupted(&self) -> bool {
        self.attempts > 1 && self.error.is_none()
    }

    /// A job that is due now.
    fn new(id: String, kind: &str, data: Value, now_ms: u64) -> Self {
        Self {
            id,
            revision: 0,
            kind: kind.to_owned(),
            data,
            sealed_data: None,
            created_ms: now_ms,
            due_ms: Some(now_ms),
            attempts: 0,
            error: None,
            expires_at: None,
        }
    }
}

/// Result of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobOutcome {
    /// The job has succeeded.
    Done,
    /// A transient failure. The job is retried.
    Failed(String),
    /// A permanent failure. The job is not retried.
    Hopeless(String),
}

/// Runs jobs of one kind.
pub type JobHandler = fn(ApiState, OutboxJob) -> BoxFuture<'static, JobOutcome>;

/// The collection that holds jobs of this kind.
fn find_queue(kind: &str) -> &'static SystemCollection {
    match kind {
        SQL_HTTP_JOB | SQL_BROADCAST_JOB => &SQL_OUTBOX,
        DELAYED_JOB => &STARTED_JOBS,
        _ => &OUTBOX,
    }
}

/// Adds a job to `write`.
pub fn enqueue(
    write: SystemWrite,
    kind: &str,
    data: Value,
    now_ms: u64,
) -> Result<SystemWrite, Problem> {
    enqueue_with_id(write, &Uuid::now_v7().to_string(), kind, data, now_ms)
}

/// Adds a job with a given ID to `write`, which fails with `already_exists` while that job is
/// stored.
pub fn enqueue_with_id(
    write: SystemWrite,
    id: &str,
    kind: &str,
    data: Value,
    now_ms: u64,
) -> Result<SystemWrite, Problem> {
    Ok(write.insert(find_queue(kind), id, &OutboxJob::new(id.to_owned(), kind, data, now_ms))?)
}

/// A new job whose first attempt belongs to the node that creates it, which saves a write. If that
/// node does not record a result, the job runs when its lease expires.
pub struct LeasedJob(OutboxJob);

impl LeasedJob {
    /// A job whose lease and retry period begin at `now_ms`.
    pub fn new(id: String, kind: &str, data: Value, now_ms: u64) -> Self {
        let job = OutboxJob::new(id, kind, data, now_ms);
        Self(OutboxJob { due_ms: Some(now_ms + LEASE_MS), attempts: 1, ..job })
    }

    /// Adds the job to `write`.
    pub fn add_to(&self, write: SystemWrite) -> Result<SystemWrite, Problem> {
        Ok(write.insert(find_queue(&self.0.kind), &self.0.id, &self.0)?)
    }

    /// Makes the first attempt, after the write has committed as `revision`.
    pub async fn run(self, state: &ApiState, work: JobHandler, revision: u64) {
        run_attempt(state, work, OutboxJob { revision, ..self.0 }).await;
    }
}

/// Lists the jobs of this kind that have failed at least once, oldest first.
pub fn failed(view: &StateView, kind: &str) -> Result<Vec<OutboxJob>, Problem> {
    list_jobs_with_field(view, kind, "error", None)
}

/// Like [`failed`], for the jobs that have the string `value` at a path such as `data.function`.
pub fn list_failed_where(
    view: &StateView,
    kind: &str,
    (path, value): (&str, &str),
) -> Result<Vec<OutboxJob>, Problem> {
    list_jobs_with_field(view, kind, "error", Some((path, value)))
}

/// Lists the jobs of this kind that are running or will be attempted again.
pub fn list_pending(view: &StateView, kind: &str) -> Result<Vec<OutboxJob>, Problem> {
    list_jobs_with_field(view, kind, "due_ms", None)
}

fn list_jobs_with_field(
    view: &StateView,
    kind: &str,
    field: &str,
    equality: Option<(&str, &str)>,
) -> Result<Vec<OutboxJob>, Problem> {
    let text = |text: &str| json::Value::from(text);
    let exists = json::Value::Object(vec![("$exists".to_owned(), true.into())]);
    let mut conditions = vec![("kind".to_owned(), text(kind)), (field.to_owned(), exists)];
    conditions.extend(equality.map(|(path, value)| (path.to_owned(), text(value))));
    let filter = Filter::parse(&json::Value::Object(conditions)).map_err(Problem::internal)?;
    find_queue(kind).list(view, &ListQuery { filter: Some(filter), ..ListQuery::of(LISTED_MAX) })
}

/// Makes a failed job due now and resets its retry period.
pub fn retry_job(job: OutboxJob, now_ms: u64) -> Result<SystemWrite, Problem> {
    retry_jobs(vec![job], now_ms)
}

/// Like [`retry_job`], for several jobs. The write fails if any of them has changed.
pub fn retry_jobs(jobs: Vec<OutboxJob>, now_ms: u64) -> Result<SystemWrite, Problem> {
    let mut write = SystemWrite::new();
    for job in jobs {
        let unchanged = Condition::IfRevision(job.revision);
        let job = OutboxJob {
            created_ms: now_ms,
            due_ms: Some(now_ms),
            attempts: 0,
            expires_at: None,
            ..job
        };
        write = write.put(find_queue(&job.kind), &job.id, &job)?.when(unchanged);
    }
    Ok(write)
}

/// Deletes jobs without running them again.
pub fn discard_jobs(jobs: &[OutboxJob]) -> Result<SystemWrite, Problem> {
    let delete = |write: SystemWrite, job: &OutboxJob| write.delete(find_queue(&job.kind), &job.id);
    Ok(jobs.iter().try_fold(SystemWrite::new(), delete)?)
}

/// Starts this node's outbox workers, which run until shutdown.
pub fn start(state: ApiState, work: HashMap<&'static str, JobHandler>) {
    let work = Arc::new(work);
    for (queue, running_max) in [
        (&OUTBOX, RUNNING_MAX),
        (&SQL_OUTBOX, SQL_RUNNING_MAX),
        (&STARTED_JOBS, DELAYED_RUNNING_MAX),
    ] {
        let (stopped, running) = (state.shutdown().clone(), Arc::new(Semaphore::new(running_max)));
        let worker =
            OutboxWorker { state: state.clone(), queue, work: work.clone(), running, running_max };
        tokio::spawn(async move { stopped.run_until_cancelled(worker.run()).await });
    }
}

struct OutboxWorker {
    state: ApiState,
    queue: &'static SystemCollection,
    work: Arc<HashMap<&'static str, JobHandler>>,
    running: Arc<Semaphore>,
    running_max: usize,
}

impl OutboxWorker {
    async fn run(self) {
        let mut next_trim = Instant::now();
        loop {
            let watch = QueueWatch::begin(&self.state, self.queue);
            let mut wait = self.take_due().await.unwrap_or(Duration::from_secs(1));
            if self.queue.name != OUTBOX.name && self.state.handle().is_leader() {
                if Instant::now() >= next_trim && self.trim_failed().await.is_ok() {
                    next_trim = Instant::now() + TRIM_INTERVAL;
                } else {
                    wait = wait.min(TRIM_INTERVAL);
                }
            }
            watch.wait(wait).await;
        }
    }

    /// Deletes all but the newest permanently failed jobs, so that they cannot fill the queue.
    async fn trim_failed(&self) -> Result<(), Problem> {
        loop {
            let (view, queue) = (self.state.local()?, self.queue);
            let jobs = self.state.fetching(move || Ok(list_surplus(&view, queue))).await??;
            if jobs.is_empty() {
                return Ok(());
            }
            let mut write = SystemWrite::new();
            for job in &jobs {
                write = write.delete(queue, &job.id)?.when(Condition::IfRevision(job.revision));
            }
            self.state.write_as_service(write, None).await?;
        }
    }

    /// Starts the due jobs and returns the delay until the next check.
    async fn take_due(&self) -> Result<Duration, Problem> {
        if self.state.handle().are_side_effects_suspended() {
            // A copy of another cluster must not send that cluster's emails again.
            return Ok(IDLE);
        }
        if !self.state.handle().is_leader() && !self.state.handle().has_leader_settings() {
            // Without the Vault key or `private_networks`, it would fail jobs that others can run.
            return Ok(Duration::from_millis(LEFT_TO_LEADER_MS));
        }
        let view = self.state.local()?;
        let now_ms = self.state.now_ms();
        let patience = if self.state.handle().is_leader() { 0 } else { LEFT_TO_LEADER_MS };
        let due_ms = now_ms.saturating_sub(patience);
        for job in list_jobs(&view, self.queue, ("$lte", due_ms), self.running_max)? {
            let Ok(turn) = self.running.clone().acquire_owned().await else { break };
            let Some(work) = self.work.get(job.kind.as_str()).copied() else { continue };
            let Some(delivery) = self.state.acquire_delivery() else { return Ok(IDLE) };
            let (lease, attempts) = (self.state.now_ms() + LEASE_MS, job.attempts + 1);
            let taken = OutboxJob { due_ms: Some(lease), attempts, ..job };
            let unchanged = Condition::IfRevision(taken.revision);
            // The stored lease of a request has no error, so that `was_interrupted` can tell an
            // expired lease from a scheduled retry.
            let error = taken.error.clone().filter(|_| taken.kind != SQL_HTTP_JOB);
            let stored = OutboxJob { error, ..taken.clone() };
            let write = SystemWrite::new().put(self.queue, &taken.id, &stored)?.when(unchanged);
            // Another node may have leased it first.
            let Ok(outcome) = self.state.write_as_service(write, None).await else { continue };
            let taken = OutboxJob { revision: outcome.revision, ..taken };
            let state = self.state.clone();
            tokio::spawn(async move {
                let _turn = turn;
                let _delivery = delivery;
                run_attempt(&state, work, taken).await;
            });
        }
        let next = list_jobs(&*self.state.local()?, self.queue, ("$gte", 0), 1)?;
        let next = next.first().and_then(|job| job.due_ms);
        let wait_ms =
            next.map_or(u64::MAX, |next| (next + patience).saturating_sub(self.state.now_ms()));
        Ok(Duration::from_millis(wait_ms).clamp(Duration::from_millis(50), IDLE))
    }
}

async fn call_handler(state: &ApiState, work: JobHandler, job: &OutboxJob) -> JobOutcome {
    let Some(unsealed) = job.unseal(state) else {
        // A retry would forget the interruption, and could send the request twice.
        let fail = if job.was_interrupted() { JobOutcome::Hopeless } else { JobOutcome::Failed };
        return fail("the job cannot be decrypted: give every node the original Vault key".into());
    };
    let working = AbortOnDropHandle::new(panics::spawn(work(state.clone(), unsealed)));
    match timeout(ATTEMPT_TIME_MAX, working).await {
        Ok(Ok(result)) => result,
        Ok(Err(error)) => JobOutcome::Failed(error.to_string()),
        Err(_) => JobOutcome::Failed("the attempt timed out".to_owned()),
    }
}

/// Repeats `write` for up to the duration of a lease. A large commit can lock the queue for longer
/// than one request waits, and a job whose result is lost counts as interrupted.
async fn retry_while_blocked<T, F>(mut write: impl FnMut() -> F) -> Result<T, Problem>
where
    F: Future<Output = Result<T, Problem>>,
{
    let deadline = Instant::now() + Duration::from_millis(LEASE_MS);
    loop {
        match write().await {
            Err(problem) if problem.code() == Code::RateLimited && Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(BLOCKED_RETRY_DELAY).await;
    }
}

async fn run_attempt(state: &ApiState, work: JobHandler, job: OutboxJob) {
    let result = call_handler(state, work, &job).await;
    let (now_ms, id, queue) = (state.now_ms(), job.id.clone(), find_queue(&job.kind));
    let unchanged = Condition::IfRevision(job.revision);
    let write = match apply_outcome(job, result, now_ms) {
        None => SystemWrite::new().delete(queue, &id),
        Some(job) => {
            let is_over = job.due_ms.is_none();
            tracing::warn!(
                job = id,
                kind = job.kind,
                attempts = job.attempts,
                is_over,
                error = job.error,
                "outbox job failed"
            );
            SystemWrite::new().put(queue, &id, &job)
        }
    };
    let written = match write {
        Ok(write) => {
            let write = write.when(unchanged);
            retry_while_blocked(|| state.write_as_service(write.clone(), None)).await.map(drop)
        }
        Err(error) => Err(error.into()),
    };
    if let Err(problem) = written {
        // The job runs again when its lease expires.
        tracing::warn!(
            job = id,
            code = problem.code().name(),
            "failed to record the result of an outbox job"
        );
    }
}

/// Returns the job's state after an attempt, or `None` if it succeeded.
fn apply_outcome(job: OutboxJob, result: JobOutcome, now_ms: u64) -> Option<OutboxJob> {
    let (error, is_over) = match result {
        JobOutcome::Done => return None,
        JobOutcome::Failed(error) => {
            (error, now_ms.saturating_sub(job.created_ms) >= GIVEN_UP_AFTER_MS)
        }
        JobOutcome::Hopeless(error) => (error, true),
    };
    let wait_ms = (RETRY_MS_MIN << job.attempts.saturating_sub(1).min(20)).min(RETRY_MS_MAX);
    Some(OutboxJob {
        due_ms: (!is_over).then_some(now_ms + wait_ms),
        expires_at: is_over.then(|| aerodb_engine::rfc3339(now_ms + KEPT_MS)),
        error: Some(error.chars().take(500).collect()),
        ..job
    })
}

/// Returns some of the permanently failed jobs that are older than those that are retained.
fn list_surplus(
    view: &StateView,
    queue: &'static SystemCollection,
) -> Result<Vec<OutboxJob>, Problem> {
    let Some(collection) = view.system_collection(queue.name) else { return Ok(Vec::new()) };
    if view.stats(&collection)?.documents <= FAILED_KEPT_MAX as u64 {
        return Ok(Vec::new());
    }
    let is_set =
        json::Value::Object(vec![("$gte".to_owned(), aerodb_engine::rfc3339(0).as_str().into())]);
    let filter = Filter::parse(&json::Value::Object(vec![("expires_at".to_owned(), is_set)]))
        .map_err(Problem::internal)?;
    let order = SortOrder::parse("expires_at.desc").map_err(Problem::internal)?;
    let page = ListQuery { offset: FAILED_KEPT_MAX, ..ListQuery::of(TRIMMED_PER_WRITE_MAX) };
    queue.list(view, &ListQuery { filter: Some(filter), order, ..page })
}

/// Returns the jobs whose due time satisfies the comparison, earliest first.
fn list_jobs(
    view: &StateView,
    queue: &'static SystemCollection,
    (operator, due_ms): (&str, u64),
    limit: usize,
) -> Result<Vec<OutboxJob>, Problem> {
    let due = json::Value::Object(vec![(operator.to_owned(), due_ms.into())]);
    let filter = Filter::parse(&json::Value::Object(vec![("due_ms".to_owned(), due)]))
        .map_err(Problem::internal)?;
    let order = SortOrder::parse("due_ms").map_err(Problem::internal)?;
    queue.list(view, &ListQuery { filter: Some(filter), order, ..ListQuery::of(limit) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_result_is_written_again_only_while_it_is_blocked() {
        let mut codes = [Code::RateLimited, Code::Conflict].into_iter();
        let write = || std::future::ready(Err(Problem::new(codes.next().unwrap(), "refused")));
        let result: Result<(), Problem> = retry_while_blocked(write).await;
        assert!(result.is_err_and(|problem| problem.code() == Code::Conflict));
    }

    #[test]
    fn outbox_jobs_retry_with_backoff_until_given_up() {
        let job = |attempts| OutboxJob {
            id: "j".into(),
            revision: 1,
            kind: "mail".into(),
            data: Value::Null,
            sealed_data: None,
            created_ms: 0,
            due_ms: Some(0),
            attempts,
            error: None,
            expires_at: None,
        };
        let failed = || JobOutcome::Failed("busy".into());
        for (attempts, result, now_ms, due_ms) in [
            (1, failed(), 1_000, Some(3_000)),
            (2, failed(), 1_000, Some(5_000)),
            (40, failed(), 1_000, Some(3_601_000)),
            (40, failed(), GIVEN_UP_AFTER_MS, None),
            (1, JobOutcome::Hopeless("no such address".into()), 1_000, None),
        ] {
            let left = apply_outcome(job(attempts), result.clone(), now_ms).unwrap();
            assert_eq!(
                (left.due_ms, left.expires_at.is_some()),
                (due_ms, due_ms.is_none()),
                "{attempts} {result:?}"
            );
        }
        assert!(apply_outcome(job(1), JobOutcome::Done, 0).is_none());
    }
}
