//! `/admin/mails`: mails that are kept instead of sent, for development. The mail server is then
//! called `keep:`.

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use axum::extract::{Request, State};
use axum::response::Response;
use serde::Serialize;

use super::audit::newest;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Address that stands for keeping mails instead of sending them.
pub(super) const KEEP: &str = "keep:";

/// They are kept for a day.
const MAILS: SystemCollection = SystemCollection {
    name: "_mails",
    indexes: &[r#"{"name":"time","fields":["time"],"ttl_seconds":86400}"#],
    history_seconds: 0,
};

/// An email that was captured instead of sent.
#[derive(Serialize, utoipa::ToSchema)]
#[schema(as = KeptMail)]
pub(super) struct CapturedMail {
    /// When the email was captured (RFC 3339).
    pub(super) time: String,
    pub(super) to: String,
    pub(super) subject: String,
    pub(super) text: String,
    pub(super) html: String,
}

impl CapturedMail {
    /// Keeps it, as the job `id` was to send it.
    pub(super) async fn keep(&self, state: &ApiState, id: &str) -> Result<(), Problem> {
        state.write_as_service(SystemWrite::new().put(&MAILS, id, self)?, None).await.map(drop)
    }
}

/// Lists the emails captured in the last 24 hours, newest first.
#[utoipa::path(
    get, path = "/admin/mails", tag = "admin", operation_id = "listKeptMails",
    params(
        ("limit" = Option<u64>, Query, description = "Maximum number of results (default 100, maximum 1000)"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` from the previous page"),
    ),
    responses((status = 200, description = "A page of emails, each with `time`, `to`, `subject`, `text` and `html`", body = Object), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    newest(&state, &caller, &MAILS, Vec::new(), QueryParams::parse(request.uri().query())?).await
}
