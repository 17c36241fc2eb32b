//! `POST /admin/mails`: sends a test email.

use std::time::Duration;

use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::flows::mail::send_now;
use crate::model::mail_templates::MailTemplate;
use crate::model::settings::{AuthSecrets, AuthSettings};
use crate::model::smtp::{check_server, with_known_password};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const BODY_BYTES_MAX: usize = 16 << 10;
/// How long the mail server may take for a trial mail: the operator's request waits for it.
const TRIAL_TIME_MAX: Duration = Duration::from_secs(20);

/// Parameters for sending a test email.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TrialMail {
    /// The recipient's email address.
    to: String,
    /// An SMTP server to test before saving it. Defaults to the configured server.
    smtp_url: Option<String>,
    /// A sender to test before saving it.
    mail_sender: Option<String>,
}

/// The result of sending a test email.
#[derive(Serialize, ToSchema)]
pub(crate) struct TrialMailResult {
    /// Whether the SMTP server accepted the email.
    accepted: bool,
    /// The server's response, or the connection error.
    answer: String,
}

/// Sends a test email immediately and returns the SMTP server's response.
#[utoipa::path(
    post, path = "/admin/mails", tag = "admin", operation_id = "sendTrialMail", request_body = TrialMail,
    responses((status = 200, body = TrialMailResult), ProblemResponses)
)]
pub(crate) async fn send_trial(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let refused = |message: String| Problem::new(Code::InvalidParameter, message);
    let wanted: TrialMail = serde_json::from_slice(&body.bytes)
        .map_err(|error| refused(format!(r#"such as {{"to":"you@app.example"}}: {error}"#)))?;
    if state.handle().are_side_effects_suspended() {
        let detail = "this cluster was restored from a backup and does not send email until it \
             is released";
        return Err(Problem::new(Code::Conflict, detail));
    }
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (mut settings, stored) = (AuthSettings::of(&view)?, AuthSecrets::of(&view)?.smtp_url);
    drop(view);
    let url = match wanted.smtp_url.filter(|url| !url.is_empty()) {
        Some(url) => Some(with_known_password(&url, stored.as_deref())),
        None => stored,
    };
    let url = url.ok_or_else(|| refused("smtp_url: no SMTP server is configured".to_owned()))?;
    if let Some(sender) = wanted.mail_sender {
        settings.mail_sender = sender;
    }
    check_server(&url, &settings.mail_sender)
        .map_err(|error| refused(error.message().to_owned()))?;
    let template = MailTemplate::of_text(
        "AeroDB test email",
        "AeroDB sent this email to test the SMTP settings for {{ .SiteURL }}.",
        "No action is required.",
    );
    let mail = template.written(&wanted.to, &[("SiteURL", &settings.site_url)]);
    let (accepted, answer) =
        match timeout(TRIAL_TIME_MAX, send_now(&state, &url, mail, &settings)).await {
            Ok(Ok(answer)) => (true, answer),
            Ok(Err(why)) => (false, why),
            Err(_) => (false, format!("no response within {} seconds", TRIAL_TIME_MAX.as_secs())),
        };
    serialized(StatusCode::OK, &TrialMailResult { accepted, answer })
}
