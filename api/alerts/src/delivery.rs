//! Delivery of queued notifications. A job stays in the outbox until it succeeds, so the outbox is
//! also the record of each receiver's failures.

use aerodb_engine::StateView;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::message::{ALERT, AlertEvent, AlertMessage};
use super::records::{self, AlertReceiver, RECEIVERS};
use aerodb_api_core::outbox::{self, JobOutcome, OutboxJob};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::alerts::delivery";
/// How the error for a webhook's non-2xx response starts.
const REFUSAL_PREFIX: &str = "the receiver returned ";
/// The error of a job that is postponed to keep notifications in order.
const POSTPONED: &str = "waiting for the delivery of the notification that the alert fired";

/// The notifications that a receiver has not accepted.
#[derive(Serialize, ToSchema)]
#[schema(as = AlertDeliveryFailure)]
pub(crate) struct DeliveryFailure {
    /// Why the newest of them failed.
    error: String,
    /// The number of undelivered notifications.
    undelivered: usize,
    /// When the next attempt is due, in RFC 3339 format. Null if all were abandoned.
    retry_at: Option<String>,
}

/// Lists the notifications whose last attempt failed.
pub(super) fn list_failed(view: &StateView) -> Result<Vec<OutboxJob>, Problem> {
    outbox::failed(view, ALERT)
}

/// Summarizes the jobs in `failed` that are addressed to `receiver`.
pub(super) fn summarize_failures(failed: &[OutboxJob], receiver: &str) -> Option<DeliveryFailure> {
    let jobs = || failed.iter().filter(move |job| is_addressed_to(job, receiver));
    let attempted = jobs().filter(|job| job.error.as_deref() != Some(POSTPONED));
    let newest = attempted.max_by_key(|job| job.created_ms)?;
    Some(DeliveryFailure {
        // Jobs that an earlier version attempted still contain the response body.
        error: strip_response_body(newest.error.as_deref()?),
        undelivered: jobs().count(),
        retry_at: jobs().filter_map(|job| job.due_ms).min().map(aerodb_engine::rfc3339),
    })
}

/// Makes the failed notifications of `receiver` due now, including abandoned ones.
pub(super) async fn retry_failed(state: &ApiState, receiver: &str) {
    if let Err(problem) = reschedule_failed(state, receiver).await {
        // The jobs keep their schedule and stay visible on the receiver.
        let code = problem.code().name();
        tracing::warn!(
            target: LOG_TARGET, receiver, code, "failed to reschedule undelivered notifications"
        );
    }
}

async fn reschedule_failed(state: &ApiState, receiver: &str) -> Result<(), Problem> {
    let mut jobs = list_failed(&*state.local()?)?;
    jobs.retain(|job| is_addressed_to(job, receiver));
    if jobs.is_empty() {
        return Ok(());
    }
    let write = outbox::retry_jobs(jobs, state.now_ms())?;
    state.write_as_service(write, None).await.map(drop)
}

fn is_addressed_to(job: &OutboxJob, receiver: &str) -> bool {
    job.data["receiver"].as_str() == Some(receiver)
}

/// Reduces a webhook's refusal to its status. The body may repeat the secret URL in any encoding,
/// and admins who cannot see the URL can read errors and logs.
pub(super) fn strip_response_body(error: &str) -> String {
    match error.split_once(": ") {
        Some((status, _)) if status.starts_with(REFUSAL_PREFIX) => status.to_owned(),
        _ => error.to_owned(),
    }
}

/// Sends the notification of an outbox job.
pub(super) fn send_queued(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    async move {
        let Ok(message) = serde_json::from_value::<AlertMessage>(job.data) else {
            return JobOutcome::Hopeless(
                "cannot send the alert because its queued job cannot be decoded".to_owned(),
            );
        };
        match attempt_delivery(&state, &message, &job.id).await {
            Ok(JobOutcome::Failed(error)) => JobOutcome::Failed(strip_response_body(&error)),
            Ok(outcome) => outcome,
            Err(problem) => JobOutcome::Failed(problem.detail().to_owned()),
        }
    }
    .boxed()
}

async fn attempt_delivery(
    state: &ApiState,
    message: &AlertMessage,
    id: &str,
) -> Result<JobOutcome, Problem> {
    let receivers: Vec<AlertReceiver> = records::all(&*state.local()?, &RECEIVERS)?;
    let name = message.receiver.as_str();
    let Some(receiver) = receivers.iter().find(|receiver| receiver.name == name) else {
        tracing::info!(
            target: LOG_TARGET, receiver = name, "dropped a notification for a deleted receiver"
        );
        return Ok(JobOutcome::Done);
    };
    if would_overtake_firing(state, message)? {
        return Ok(JobOutcome::Failed(POSTPONED.to_owned()));
    }
    Ok(message.send_to(state, receiver, id).await)
}

/// Whether `message` resolves an alert whose firing is still queued. A receiver that got them in
/// the wrong order would consider the alert active forever.
fn would_overtake_firing(state: &ApiState, message: &AlertMessage) -> Result<bool, Problem> {
    let Some(ended_at) = &message.alert.ended_at else { return Ok(false) };
    let pending = outbox::list_pending(&*state.local()?, ALERT)?;
    Ok(pending
        .iter()
        .filter(|job| is_addressed_to(job, &message.receiver))
        .filter_map(|job| AlertMessage::deserialize(&job.data).ok())
        .any(|other| {
            other.event == AlertEvent::Began
                && other.alert.rule == message.alert.rule
                && other.alert.labels == message.alert.labels
                && other.alert.began_at <= *ended_at
        }))
}
