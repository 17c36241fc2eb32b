//! Emails that are stored instead of sent, for development.

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use serde::Serialize;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The `smtp_url` value that captures emails instead of sending them.
pub(crate) const KEEP: &str = "keep:";

/// They are kept for a day.
pub(crate) const MAILS: SystemCollection = SystemCollection {
    name: "_mails",
    indexes: &[r#"{"name":"time","fields":["time"],"ttl_seconds":86400}"#],
    history_seconds: 0,
};

/// An email that was captured instead of sent.
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = KeptMail)]
pub(crate) struct CapturedMail {
    /// When the email was captured (RFC 3339).
    pub(crate) time: String,
    pub(crate) to: String,
    pub(crate) subject: String,
    pub(crate) text: String,
    pub(crate) html: String,
}

impl CapturedMail {
    /// Keeps it, as the job `id` was to send it.
    pub(crate) async fn keep(&self, state: &ApiState, id: &str) -> Result<(), Problem> {
        state.write_as_service(SystemWrite::new().put(&MAILS, id, self)?, None).await.map(drop)
    }
}
