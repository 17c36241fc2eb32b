//! `/admin/mails`: emails that are captured instead of sent, for development. This applies when
//! `smtp_url` is `keep:`.

use axum::extract::State;
use axum::response::Response;

use super::audit::newest;
use crate::model::captured_mails::MAILS;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;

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
    params: QueryParams,
) -> Result<Response, Problem> {
    newest(&state, &caller, &MAILS, Vec::new(), params).await
}
