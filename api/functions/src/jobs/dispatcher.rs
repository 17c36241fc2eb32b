//! Starts delayed jobs when they are due.
//!
//! Each node sleeps until the earliest job is due or the pending jobs change, so jobs that are not
//! due cost nothing. The leader starts due jobs at once, and followers help with overdue ones.
//! Retries have a separate worker in the outbox, so failing jobs do not delay first attempts.

use std::sync::Arc;
use std::time::Duration;

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::outbox::{self, LEFT_TO_LEADER_MS, QueueWatch};
use aerodb_api_core::state::{ApiState, DeliveryPermit};
use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::StateView;
use aerodb_engine::delayed_jobs::{
    DELAYED_JOB, PENDING_JOBS, PendingJob, STARTED_JOBS, format_first_position,
};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;
use aerodb_proto::precondition::Kind as Condition;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::attempt::{StartedJob, invoke_target};
use super::metrics::JobMetrics;
use super::{build_pending_query, measure_queue};

/// Concurrent first attempts per node. A crash delays at most these jobs, until their leases
/// expire.
const RUNNING_MAX: usize = 32;
/// The approximate size of the jobs that one write starts.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The longest sleep. It bounds the age of the gauges, and the delay after a cluster's release.
const IDLE: Duration = Duration::from_secs(5);
/// How often a follower checks whether it has become the leader while jobs are due, and the delay
/// after an error.
const RECHECK: Duration = Duration::from_millis(200);
/// The delay after a job was cancelled, replaced or started by another node in the meantime.
const CONFLICT_PAUSE: Duration = Duration::from_millis(10);

/// Starts this node's dispatcher, which runs until shutdown.
pub(crate) fn start(state: ApiState) {
    JobMetrics::register(&state);
    let stopped = state.shutdown().clone();
    let dispatcher = JobDispatcher { state, running: Arc::new(Semaphore::new(RUNNING_MAX)) };
    tokio::spawn(async move { stopped.run_until_cancelled(dispatcher.run()).await });
}

struct JobDispatcher {
    state: ApiState,
    /// Only the dispatcher takes permits.
    running: Arc<Semaphore>,
}

impl JobDispatcher {
    async fn run(self) {
        let mut logged_code = None;
        loop {
            let watch = QueueWatch::begin(&self.state, &PENDING_JOBS);
            let wait = match self.start_due_jobs().await {
                Ok(wait) => {
                    logged_code = None;
                    wait
                }
                Err(problem) if matches!(problem.code(), Code::Conflict | Code::NotFound) => {
                    CONFLICT_PAUSE
                }
                Err(problem) => {
                    // A 503 is normal during an election. Other errors can block every job.
                    let code = problem.code();
                    if code.status() != 503 && logged_code.replace(code) != Some(code) {
                        tracing::warn!(code = code.name(), "failed to start delayed jobs");
                    }
                    RECHECK
                }
            };
            watch.wait(wait).await;
        }
    }

    /// Starts a batch of due jobs, and returns the delay until the next check.
    async fn start_due_jobs(&self) -> Result<Duration, Problem> {
        let view = self.state.local()?;
        let earliest = self.list(&view, build_pending_query(None, ("$gt", "0"), 1)?).await?;
        let (due_ms, now_ms) = (earliest.first().map(|job| job.due_ms), self.state.now_ms());
        self.update_gauges(&view, due_ms.map_or(0, |due_ms| now_ms.saturating_sub(due_ms)))?;
        // A copy of another cluster must not repeat its work.
        let is_held = self.state.handle().are_side_effects_suspended();
        let Some(due_ms) = due_ms.filter(|_| !is_held) else { return Ok(IDLE) };
        if due_ms > now_ms {
            return Ok(Duration::from_millis(due_ms - now_ms).min(IDLE));
        }
        let patience_ms = if self.state.handle().is_leader() { 0 } else { LEFT_TO_LEADER_MS };
        if due_ms + patience_ms > now_ms {
            return Ok(RECHECK);
        }
        let free_slots = self.running.available_permits();
        if free_slots == 0 {
            // The next round reads the jobs again, because they can change during this wait.
            drop(timeout(IDLE, self.running.acquire()).await);
            return Ok(Duration::ZERO);
        }
        let end = format_first_position(now_ms - patience_ms + 1);
        let query = build_pending_query(None, ("$lt", &end), free_slots)?;
        let due = self.list(&view, ListQuery { bytes_max: BATCH_BYTES_MAX, ..query }).await?;
        let Some(delivery) = self.state.acquire_delivery() else { return Ok(IDLE) };
        self.start_batch(due, &delivery).await?;
        Ok(Duration::ZERO)
    }

    async fn list(
        &self,
        view: &Arc<StateView>,
        query: ListQuery,
    ) -> Result<Vec<PendingJob>, Problem> {
        let view = view.clone();
        self.state.fetching(move || Ok(PENDING_JOBS.list(&view, &query))).await?
    }

    /// Moves `jobs` to the outbox and runs them, unless any of them has changed. If the outcome of
    /// the write is unknown, nothing runs here: the jobs are still pending, or their leases expire.
    async fn start_batch(
        &self,
        jobs: Vec<PendingJob>,
        delivery: &DeliveryPermit,
    ) -> Result<(), Problem> {
        let (mut write, mut leased) = (SystemWrite::new(), Vec::with_capacity(jobs.len()));
        for job in jobs {
            write = write.delete(&PENDING_JOBS, &job.id)?.when(Condition::IfRevision(job.revision));
            let (due_ms, started) = (job.due_ms, StartedJob::new(job));
            let data = serde_json::to_value(&started).map_err(Problem::internal)?;
            let lease = outbox::LeasedJob::new(started.id, DELAYED_JOB, data, self.state.now_ms());
            write = lease.add_to(write)?;
            leased.push((lease, due_ms));
        }
        let revision = self.state.write_as_service(write, None).await?.revision;
        for (lease, due_ms) in leased {
            let permit = self.running.clone().acquire_owned().await.map_err(Problem::internal)?;
            let delay_seconds = self.state.now_ms().saturating_sub(due_ms) as f64 / 1e3;
            JobMetrics::update(&self.state, |it| it.start_delay.observe(delay_seconds));
            let state = self.state.clone();
            let delivery = delivery.clone();
            tokio::spawn(async move {
                let _permit = permit;
                let _delivery = delivery;
                lease.run(&state, invoke_target, revision).await;
            });
        }
        Ok(())
    }

    fn update_gauges(&self, view: &StateView, overdue_ms: u64) -> Result<(), Problem> {
        let (pending, _) = measure_queue(view, &PENDING_JOBS)?;
        let (unfinished, _) = measure_queue(view, &STARTED_JOBS)?;
        JobMetrics::update(&self.state, |it| {
            it.pending.set(pending as f64);
            it.unfinished.set(unfinished as f64);
            it.overdue.set(overdue_ms as f64 / 1e3);
        });
        Ok(())
    }
}
