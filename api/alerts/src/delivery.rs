//! Delivery of queued notifications. A job stays in the outbox until it succeeds, so the outbox is
//! also the record of each receiver's failures.

use aerodb_engine::StateView;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::message::{ALERT, AlertMessage};
use super::records::{self, ALERTS, AlertReceiver, AlertRecord, FiringAlert, RECEIVERS};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::outbox::{self, JobOutcome, OutboxJob};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::alerts::delivery";
/// How the error for a webhook's non-2xx response starts.
const REFUSAL_PREFIX: &str = "the receiver returned ";
/// The error of a job that is postponed to keep notifications in order.
const POSTPONED: &str = "waiting for the delivery of an earlier notification of the alert";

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

/// Converts the stored error of an earlier version, whose response body can repeat the secret URL.
fn strip_response_body(error: &str) -> String {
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
    if let Some(outcome) = check_order(&*state.local()?, message)? {
        return Ok(outcome);
    }
    Ok(message.send_to(state, receiver, id).await)
}

/// The outcome for a notification that must not be sent now. A receiver takes the last notification
/// of an alert for its state, so they must arrive in order.
fn check_order(view: &StateView, message: &AlertMessage) -> Result<Option<JobOutcome>, Problem> {
    let mut stored = select_related(&outbox::list_pending(view, ALERT)?, message);
    if stored.iter().any(|other| precedes(other, message)) {
        return Ok(Some(JobOutcome::Failed(POSTPONED.to_owned())));
    }
    stored.extend(select_related(&list_failed(view)?, message));
    let id = AlertRecord::id(&message.alert.rule, &message.alert.labels);
    let firing: Option<FiringAlert> = ALERTS.get(view, &id)?;
    if !is_obsolete(message, firing.as_ref(), &stored) {
        return Ok(None);
    }
    let (receiver, rule) = (message.receiver.as_str(), message.alert.rule.as_str());
    tracing::info!(target: LOG_TARGET, receiver, rule, "dropped an obsolete notification");
    Ok(Some(JobOutcome::Done))
}

/// The notifications in `jobs` with the same rule, labels and receiver as `message`.
fn select_related(jobs: &[OutboxJob], message: &AlertMessage) -> Vec<AlertMessage> {
    jobs.iter()
        .filter(|job| is_addressed_to(job, &message.receiver))
        .filter_map(|job| AlertMessage::deserialize(&job.data).ok())
        .filter(|other| other.alert.rule == message.alert.rule)
        .filter(|other| other.alert.labels == message.alert.labels)
        .collect()
}

/// Compares the events and not the jobs, because a retry resets a job's creation time.
fn precedes(first: &AlertMessage, second: &AlertMessage) -> bool {
    let (first, second) = (&first.alert, &second.alert);
    (&first.began_at, first.ended_at.is_some()) < (&second.began_at, second.ended_at.is_some())
}

/// Whether `message` would contradict a later notification that was delivered, which can happen
/// when an abandoned one is retried. `stored` holds the related notifications that are undelivered.
fn is_obsolete(
    message: &AlertMessage,
    firing: Option<&FiringAlert>,
    stored: &[AlertMessage],
) -> bool {
    let is_stored = |began_at: &str, is_resolution: bool| {
        stored.iter().any(|other| {
            other.alert.began_at == began_at && other.alert.ended_at.is_some() == is_resolution
        })
    };
    if let Some(FiringAlert { alert, notified, .. }) = firing {
        if alert.began_at == message.alert.began_at {
            return false;
        }
        let was_enqueued = notified.as_ref().is_none_or(|names| names.contains(&message.receiver));
        if was_enqueued && !is_stored(&alert.began_at, false) {
            return true;
        }
    }
    message.alert.ended_at.is_none() && !is_stored(&message.alert.began_at, true)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The notifications that an alert fired at `second` and that it was resolved.
    fn build_pair(second: u64) -> [AlertMessage; 2] {
        let fired: AlertMessage = serde_json::from_value(json!({
            "receiver": "ops", "event": "began",
            "alert": {
                "rule": "disk", "severity": "critical", "summary": "", "advice": "", "labels": {},
                "began_at": aerodb_engine::rfc3339(second * 1_000),
            },
        }))
        .unwrap();
        let alert = fired.alert.clone().end(second * 1_000 + 500);
        [fired.clone(), AlertMessage { alert, ..fired }]
    }

    #[test]
    fn notification_waits_for_all_earlier_ones() {
        let messages = [build_pair(1), build_pair(2)].concat();
        for (i, first) in messages.iter().enumerate() {
            for (j, second) in messages.iter().enumerate() {
                assert_eq!(precedes(first, second), i < j, "{i} before {j}");
            }
        }
    }

    #[test]
    fn notification_is_obsolete_after_a_later_one_was_delivered() {
        let (first, second) = (build_pair(1), build_pair(2));
        let build_firing = |message: &AlertMessage| FiringAlert {
            revision: 0,
            notified: None,
            alert: message.alert.clone(),
        };
        assert!(!is_obsolete(&first[0], Some(&build_firing(&first[0])), &first[..1]));
        assert!(!is_obsolete(&first[0], None, &first));
        assert!(is_obsolete(&first[0], None, &first[..1]));
        assert!(!is_obsolete(&first[1], None, &first[1..]));

        let again = build_firing(&second[0]);
        let undelivered = [&first[..], &second[..1]].concat();
        for message in &first {
            assert!(is_obsolete(message, Some(&again), &first));
            assert!(!is_obsolete(message, Some(&again), &undelivered));
        }
    }
}
