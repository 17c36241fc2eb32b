//! Messages: mails, and webhooks signed as Standard Webhooks define.

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::records::{self, AlertReceiver, AlertRecord, RECEIVERS};
use aerodb_api_core::outbox::{JobOutcome, OutboxJob};
use aerodb_api_core::state::ApiState;

/// The kind of job.
pub(super) const ALERT: &str = "alert";

/// What an alert's message tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum AlertEvent {
    /// It has begun.
    Began,
    /// It is over.
    Ended,
    /// Nothing has happened: somebody tries whether messages arrive.
    Trial,
}

/// A message to one receiver, as a job has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AlertMessage {
    pub(super) receiver: String,
    pub(super) event: AlertEvent,
    pub(super) alert: AlertRecord,
}

impl AlertMessage {
    fn subject(&self) -> String {
        let severity = match self.event {
            AlertEvent::Began => format!("{:?}", self.alert.severity).to_lowercase(),
            AlertEvent::Ended => "resolved".to_owned(),
            AlertEvent::Trial => "test".to_owned(),
        };
        format!("[AeroDB] {severity}: {}", self.alert.summary)
    }

    fn text(&self) -> String {
        let AlertRecord { summary, advice, began_at, ended_at, rule, .. } = &self.alert;
        let ended = ended_at.as_ref().map(|time| format!("\nResolved: {time}")).unwrap_or_default();
        format!("{summary}\n\n{advice}\n\nStarted: {began_at}{ended}\nRule: {rule}\n")
    }

    fn body(&self) -> Value {
        let kind = format!("alert.{}", format!("{:?}", self.event).to_lowercase());
        json!({ "type": kind, "timestamp": self.alert.began_at, "data": self.alert })
    }

    /// Sends the message to `receiver` under `id`, by which a repetition is known.
    pub(super) async fn send_to(
        &self,
        state: &ApiState,
        receiver: &AlertReceiver,
        id: &str,
    ) -> JobOutcome {
        if let Some(email) = &receiver.email {
            return aerodb_api_auth::send_mail(state, id, email, &self.subject(), &self.text())
                .await;
        }
        match (&receiver.url, &receiver.secret) {
            (Some(url), Some(secret)) => {
                aerodb_api_functions::send_webhook(state, url, secret, id, &self.body()).await
            }
            _ => JobOutcome::Hopeless(
                "cannot send the alert because the receiver has no email address or URL".to_owned(),
            ),
        }
    }
}

/// Sends the message of a job.
pub(super) fn send(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    async move {
        let Ok(message) = serde_json::from_value::<AlertMessage>(job.data) else {
            return JobOutcome::Hopeless(
                "cannot send the alert because its queued job cannot be decoded".to_owned(),
            );
        };
        let receivers = state.local().and_then(|view| records::all(&view, &RECEIVERS));
        let receivers: Vec<AlertReceiver> = match receivers {
            Ok(receivers) => receivers,
            Err(problem) => return JobOutcome::Failed(problem.detail().to_owned()),
        };
        match receivers.iter().find(|receiver| receiver.name == message.receiver) {
            Some(receiver) => message.send_to(&state, receiver, &job.id).await,
            None => JobOutcome::Hopeless(
                "cannot send the alert because the receiver was deleted".to_owned(),
            ),
        }
    }
    .boxed()
}
