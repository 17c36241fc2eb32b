//! `user/sessions`: where a user is signed in.

use aerodb_engine::credential::SESSIONS;
use aerodb_engine::prepare::SystemWrite;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::{Value, json};

use crate::flows::service::AuthService;
use crate::flows::session::{find_session, list_sessions};
use crate::model::error::{AuthError, AuthFailure};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Lists the current user's sessions, newest first.
#[utoipa::path(
    get, path = "/auth/v1/user/sessions", tag = "auth", operation_id = "listOwnSessions",
    security(("bearer" = ["user"])),
    responses((status = 200, description = "The sessions in `items`. `is_current` marks the session that made this request", body = Object), ProblemResponses)
)]
pub(crate) async fn list(service: AuthService) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let (account, current) = service.signed_in(&view)?;
    let sessions = list_sessions(&view, &account)?;
    let items: Vec<Value> = { sessions.iter() }
        .map(|session| {
            let mut shown = session.session_json();
            shown["ip"] = json!(session.address);
            shown["is_current"] = (session.id == current).into();
            shown
        })
        .collect();
    Ok(serialized(StatusCode::OK, &json!({ "items": items }))?)
}

/// Revokes one of the current user's sessions.
#[utoipa::path(
    delete, path = "/auth/v1/user/sessions/{session}", tag = "auth", operation_id = "endOwnSession",
    security(("bearer" = ["user"])), params(("session" = String, Path, description = "The session ID")),
    responses((status = 204, description = "The session was revoked"), ProblemResponses)
)]
pub(crate) async fn end(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let (account, _) = service.signed_in(&view)?;
    // Not `session_not_found`: clients take that for the end of their own session.
    let unknown = || AuthError::new(404, "not_found", "Session not found for this user");
    find_session(&view, &id)?.filter(|session| session.user == account.id).ok_or_else(unknown)?;
    let write = SystemWrite::new().delete(&SESSIONS, &id)?;
    let write = with_audit_entry(
        write,
        &service.caller,
        "sign_out",
        &account.id,
        json!({ "session": id }),
    )?;
    match service.state.write_as_service(write, Some(&service.caller)).await {
        Err(problem) if problem.code() != Code::NotFound => Err(problem.into()),
        // It may have ended meanwhile.
        _ => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}
