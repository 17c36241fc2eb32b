//! `/admin/jobs`: scheduling, listing and cancelling delayed jobs.

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_engine::delayed_jobs::{
    InvalidJob, JobTarget, PENDING_JOBS, PendingJob, STARTED_JOBS, check_job_capacity,
    compute_job_id,
};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;
use aerodb_engine::{StateView, rfc3339};
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use uuid::Uuid;

use super::{build_pending_query, measure_queue};
use crate::manage::parsed;

const PAGE_ITEMS_DEFAULT: u64 = 100;
const PAGE_ITEMS_MAX: u64 = 1_000;
/// The approximate size of a page.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// How often a request tries again when a concurrent one has taken its key.
const SCHEDULE_ATTEMPTS_MAX: usize = 5;

/// Parameters for scheduling a job.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewDelayedJob {
    /// The name of a function, or `webhook.` and the name of a webhook.
    target: String,
    /// The JSON body that the target receives. Defaults to `{}`.
    #[schema(value_type = Option<Value>)]
    payload: Option<Box<RawValue>>,
    /// When the job runs, in RFC 3339 format. Without this or `delay_seconds`, it runs now.
    run_at: Option<String>,
    /// How long from now the job runs.
    delay_seconds: Option<f64>,
    /// Identifies the job among the pending jobs of the target. Generated if omitted.
    key: Option<String>,
    /// Whether a pending job with this key is overwritten. By default, it is kept.
    #[serde(default)]
    replace: bool,
}

impl NewDelayedJob {
    /// Fractions of a millisecond are rounded up, so that the job does not run early.
    fn compute_due_ms(&self, now_ms: u64) -> Result<u64, Problem> {
        match (&self.run_at, self.delay_seconds) {
            (None, None) => Ok(now_ms),
            (None, Some(seconds)) => Ok(now_ms.saturating_add((seconds * 1e3).ceil() as u64)),
            (Some(time), None) => {
                let time = time.parse::<jiff::Timestamp>().map_err(|_| {
                    Problem::parameter("run_at", "expected a time such as 2030-01-31T09:00:00Z")
                })?;
                Ok(time.as_nanosecond().max(0).unsigned_abs().div_ceil(1_000_000) as u64)
            }
            (Some(_), Some(_)) => {
                Err(Problem::parameter("run_at", "send run_at or delay_seconds, but not both"))
            }
        }
    }
}

/// A job that has not started.
#[derive(Serialize, ToSchema)]
pub(crate) struct DelayedJob {
    target: String,
    key: String,
    #[schema(value_type = Value)]
    payload: Box<RawValue>,
    /// When the job is due.
    run_at: String,
    created_at: String,
}

/// A page of pending jobs.
#[derive(Serialize, ToSchema)]
pub(crate) struct DelayedJobs {
    items: Vec<DelayedJob>,
    /// The `cursor` for the next page, or null on the last page.
    next_cursor: Option<String>,
}

fn describe_job(job: PendingJob) -> Result<DelayedJob, Problem> {
    Ok(DelayedJob {
        payload: RawValue::from_string(job.payload).map_err(Problem::internal)?,
        target: job.target,
        key: job.key,
        run_at: rfc3339(job.due_ms),
        created_at: rfc3339(job.created_ms),
    })
}

fn refuse_argument(InvalidJob { argument, message }: InvalidJob) -> Problem {
    Problem::parameter(argument, message)
}

fn job_not_pending(target: &str, key: &str) -> Problem {
    let detail = format!(
        "job {key:?} of {target:?} is not pending: it may have run or been cancelled, or it was \
         never scheduled"
    );
    // The code's own title speaks of documents.
    Problem::new(Code::NotFound, detail).with("title", "Job not found")
}

fn check_target_exists(view: &StateView, target: JobTarget<'_>) -> Result<(), Problem> {
    if let Some(collection) = view.system_collection(target.collection)
        && view.get(&collection, target.name)?.is_some()
    {
        return Ok(());
    }
    Err(Problem::new(Code::FunctionNotFound, target.describe_missing()))
}

fn check_capacity(view: &StateView) -> Result<(), Problem> {
    let pending = measure_queue(view, &PENDING_JOBS)?;
    let started = measure_queue(view, &STARTED_JOBS)?;
    check_job_capacity(pending.0 + started.0, pending.1 + started.1)
        .map_err(|detail| Problem::new(Code::TooManyJobs, detail))
}

/// Commits `write`. Only the actions of admins are audited, because an application's service key
/// schedules jobs as often as it writes documents.
async fn commit(
    state: &ApiState,
    caller: &Caller,
    mut write: SystemWrite,
    (action, target, key): (&str, &str, &str),
) -> Result<(), Problem> {
    if !caller.is_service() {
        let detail = serde_json::json!({ "job": key });
        write = with_audit_entry(write, caller, action, target, detail)?;
    }
    state.write_as_service(write, Some(caller)).await.map(drop)
}

/// Schedules an invocation of a function or webhook. It runs at least once, and not before it is
/// due.
#[utoipa::path(
    post, path = "/admin/jobs", tag = "functions", operation_id = "scheduleJob", request_body = NewDelayedJob,
    responses(
        (status = 200, description = "A job with this key was pending. It was kept or replaced", body = DelayedJob),
        (status = 201, description = "The job was scheduled", body = DelayedJob),
        ProblemResponses,
    )
)]
pub(crate) async fn schedule_job(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let new: NewDelayedJob = parsed(&state, request).await?;
    let target = JobTarget::parse(&new.target).map_err(refuse_argument)?;
    let key = new.key.clone().unwrap_or_else(|| Uuid::now_v7().simple().to_string());
    let payload = new.payload.as_deref().map_or("{}", RawValue::get).to_owned();
    let now_ms = state.now_ms();
    let times = (new.compute_due_ms(now_ms)?, now_ms);
    let job = PendingJob::new((&new.target, &key), payload, times, state.limits())
        .map_err(refuse_argument)?;
    for _ in 0..SCHEDULE_ATTEMPTS_MAX {
        state.acquire_write()?;
        let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        check_target_exists(&view, target)?;
        let status = match PENDING_JOBS.get::<PendingJob>(&view, &job.id)? {
            Some(kept) if !new.replace => return serialized(StatusCode::OK, &describe_job(kept)?),
            Some(_) => StatusCode::OK,
            None => check_capacity(&view).map(|()| StatusCode::CREATED)?,
        };
        let write = if new.replace {
            SystemWrite::new().put(&PENDING_JOBS, &job.id, &job)?
        } else {
            SystemWrite::new().insert(&PENDING_JOBS, &job.id, &job)?
        };
        match commit(&state, &caller, write, ("job_scheduled", &new.target, &key)).await {
            Ok(()) => return serialized(status, &describe_job(job)?),
            Err(problem) if problem.code() == Code::AlreadyExists => {}
            Err(problem) => return Err(problem),
        }
    }
    Err(Problem::new(Code::Conflict, "other requests keep using this job's key: retry the request"))
}

/// Lists the jobs that have not started, earliest first. Each page shows the current state.
#[utoipa::path(
    get, path = "/admin/jobs", tag = "functions", operation_id = "listJobs",
    params(
        ("target" = Option<String>, Query, description = "Only the jobs of this function, or of `webhook.NAME`"),
        ("limit" = Option<u64>, Query, description = "Maximum number of results (default 100, maximum 1000)"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page"),
    ),
    responses((status = 200, body = DelayedJobs), ProblemResponses)
)]
pub(crate) async fn list_jobs(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let limit = params.take_number("limit", 1, PAGE_ITEMS_MAX)?.unwrap_or(PAGE_ITEMS_DEFAULT);
    let target = params.take("target");
    let cursor = params.take("cursor").unwrap_or_else(|| "0".to_owned());
    params.finish()?;
    target.as_deref().map(JobTarget::parse).transpose().map_err(refuse_argument)?;
    let is_position = |byte: u8| byte.is_ascii_hexdigit() || byte == b'_';
    if !cursor.starts_with('0') || !cursor.bytes().all(is_position) {
        return Err(Problem::parameter("cursor", "expected the `next_cursor` of a page"));
    }
    // The engine's own cursors would expire at once, because the collection keeps no history.
    let query = build_pending_query(target.as_deref(), ("$gt", &cursor), limit as usize)?;
    let query = ListQuery { bytes_max: PAGE_BYTES_MAX, ..query };
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let Some(collection) = view.system_collection(PENDING_JOBS.name) else {
        return serialized(StatusCode::OK, &DelayedJobs { items: Vec::new(), next_cursor: None });
    };
    let page = state.blocking(move |expired| view.list(&collection, &query, expired)).await?;
    let jobs = page.items.iter().map(|job| serde_json::from_slice(job).map_err(Problem::internal));
    let jobs = jobs.collect::<Result<Vec<PendingJob>, _>>()?;
    let last = jobs.last().filter(|_| page.next_cursor.is_some());
    let next_cursor = last.map(|job| job.position.clone());
    let items = jobs.into_iter().map(describe_job).collect::<Result<_, _>>()?;
    serialized(StatusCode::OK, &DelayedJobs { items, next_cursor })
}

/// Returns a job that has not started.
#[utoipa::path(
    get, path = "/admin/jobs/{target}/{key}", tag = "functions", operation_id = "getJob",
    params(
        ("target" = String, Path, description = "The function name, or `webhook.NAME`"),
        ("key" = String, Path, description = "The job's key"),
    ),
    responses((status = 200, body = DelayedJob), ProblemResponses)
)]
pub(crate) async fn show_job(
    State(state): State<ApiState>,
    caller: Caller,
    Path((target, key)): Path<(String, String)>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let job = PENDING_JOBS.get::<PendingJob>(&view, &compute_job_id(&target, &key))?;
    let job = job.ok_or_else(|| job_not_pending(&target, &key))?;
    serialized(StatusCode::OK, &describe_job(job)?)
}

/// Cancels a job that has not started. Returns 404 if it has.
#[utoipa::path(
    delete, path = "/admin/jobs/{target}/{key}", tag = "functions", operation_id = "cancelJob",
    params(
        ("target" = String, Path, description = "The function name, or `webhook.NAME`"),
        ("key" = String, Path, description = "The job's key"),
    ),
    responses((status = 204, description = "The job has not run and never will"), ProblemResponses)
)]
pub(crate) async fn cancel_job(
    State(state): State<ApiState>,
    caller: Caller,
    Path((target, key)): Path<(String, String)>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let id = compute_job_id(&target, &key);
    // This read only saves a write. The delete decides, because it fails if the job has started.
    PENDING_JOBS.get::<PendingJob>(&view, &id)?.ok_or_else(|| job_not_pending(&target, &key))?;
    let write = SystemWrite::new().delete(&PENDING_JOBS, &id)?;
    match commit(&state, &caller, write, ("job_cancelled", &target, &key)).await {
        Ok(()) => Ok(StatusCode::NO_CONTENT.into_response()),
        Err(problem) if problem.code() == Code::NotFound => Err(job_not_pending(&target, &key)),
        Err(problem) => Err(problem),
    }
}
