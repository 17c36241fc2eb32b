//! One attempt of a delayed job. The outbox records the result and schedules retries.

use aerodb_api_core::outbox::{JobOutcome, OutboxJob};
use aerodb_api_core::state::ApiState;
use aerodb_engine::delayed_jobs::PendingJob;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::metrics::JobMetrics;
use crate::events::{CallEvent, JOB_MS_MAX, deliver};

/// The data of a delayed job in the outbox. The list of failed invocations reads `id`, `function`,
/// `cause` and `key`.
#[derive(Serialize, Deserialize)]
pub(super) struct StartedJob {
    /// The `ce-id` of every attempt.
    pub(super) id: String,
    /// The target.
    function: String,
    cause: String,
    key: String,
    /// JSON text.
    payload: String,
    due_ms: u64,
}

impl StartedJob {
    pub(super) fn new(job: PendingJob) -> Self {
        let PendingJob { target, key, payload, due_ms, .. } = job;
        let (id, cause) = (Uuid::now_v7().to_string(), "job".to_owned());
        Self { id, function: target, cause, key, payload, due_ms }
    }

    fn into_event(self) -> CallEvent {
        let headers = [
            ("ce-id", self.id),
            ("ce-type", "aerodb.job".to_owned()),
            ("ce-source", format!("/admin/jobs/{}", self.function)),
            ("ce-time", aerodb_engine::rfc3339(self.due_ms)),
        ];
        let mut event = CallEvent::cloud(&self.function, &self.cause, &headers, &Value::Null);
        event.body = STANDARD.encode(self.payload);
        event
    }
}

/// Invokes the target of a job.
pub(crate) fn invoke_target(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    async move {
        let event = match serde_json::from_value::<StartedJob>(job.data) {
            Ok(job) => job.into_event(),
            Err(error) => return JobOutcome::Hopeless(format!("cannot decode the job: {error}")),
        };
        let outcome = deliver(&state, &event, JOB_MS_MAX).await;
        if outcome != JobOutcome::Done {
            JobMetrics::update(&state, |it| {
                it.failures.with_label_values(&[event.function.as_str()]).inc()
            });
        }
        outcome
    }
    .boxed()
}
