//! Notifications: emails, and webhooks that are signed according to Standard Webhooks.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::dependencies::get_dependencies;
use super::records::{AlertReceiver, AlertRecord, WebhookFormat};
use super::slack;
use aerodb_api_core::outbox::JobOutcome;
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

    fn body(&self, format: Option<WebhookFormat>) -> Value {
        // The subject already contains the summary, which is the first paragraph of the email.
        let text = self.text();
        let details = text.strip_prefix(self.alert.summary.as_str()).unwrap_or(&text);
        let mut body = slack::build_payload(&format!("{}{details}", self.subject()));
        if format.is_none() {
            let kind = format!("alert.{}", format!("{:?}", self.event).to_lowercase());
            body["type"] = json!(kind);
            body["timestamp"] = json!(self.alert.ended_at.as_ref().unwrap_or(&self.alert.began_at));
            body["data"] = json!(self.alert);
        }
        body
    }

    /// Sends the message to `receiver` under `id`, which lets it detect duplicates.
    pub(super) async fn send_to(
        &self,
        state: &ApiState,
        receiver: &AlertReceiver,
        id: &str,
    ) -> JobOutcome {
        if let Some(email) = &receiver.email {
            let send_mail = get_dependencies(state).send_mail;
            return send_mail(state, id, email, &self.subject(), &self.text()).await;
        }
        match (&receiver.url, &receiver.secret) {
            (Some(url), Some(secret)) => {
                let body = self.body(receiver.format);
                (get_dependencies(state).send_webhook)(state, url, secret, id, &body).await
            }
            _ => JobOutcome::Hopeless(
                "cannot send the alert because the receiver has no email address or URL".to_owned(),
            ),
        }
    }
}
