//! `admin/users/{user}/sessions` and `…/factors`: where a user is signed in, and its second
//! factors. For operators who help a user after a lost phone or a stolen laptop.

use aerodb_engine::StateView;
use aerodb_engine::credential::{SESSIONS, USERS};
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::{Value, json};

use crate::flows::admin::unknown as unknown_user;
use crate::flows::factors::unknown as unknown_factor;
use crate::flows::service::{AuthService, RACE_CODES, find_account};
use crate::flows::session::{AuthSession, find_session, list_sessions};
use crate::flows::user::sessions_of;
use crate::model::error::{AuthError, AuthFailure};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Lists up to 1,000 of a user's sessions, newest first.
#[utoipa::path(
    get, path = "/auth/v1/admin/users/{user}/sessions", tag = "auth", operation_id = "listSessions",
    params(("user" = String, Path, description = "The user ID")),
    responses((status = 200, description = "The sessions in `items`, each with its ID, timestamps, user agent and assurance level", body = Object), ProblemResponses)
)]
pub(crate) async fn sessions(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let account = find_account(&view, &id)?.ok_or_else(unknown_user)?;
    let items: Vec<Value> =
        list_sessions(&view, &account)?.iter().map(AuthSession::session_json).collect();
    Ok(serialized(
        StatusCode::OK,
        &json!({ "items": items, "next_cursor": null, "revision": view.revision() }),
    )?)
}

/// Revokes all of a user's sessions.
#[utoipa::path(
    delete, path = "/auth/v1/admin/users/{user}/sessions", tag = "auth", operation_id = "endSessions",
    params(("user" = String, Path, description = "The user ID")),
    responses((status = 204, description = "All sessions were revoked"), ProblemResponses)
)]
pub(crate) async fn end_sessions(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    let build = |view: &StateView| -> Result<_, AuthFailure> {
        let account = find_account(view, &id)?.ok_or_else(unknown_user)?;
        service.check_may_manage(&account)?;
        let raised = json!({ "session_epoch": account.session_epoch + 1 });
        let write = SystemWrite::new().patch(&USERS, &id, &raised)?;
        let mut write = write.when(Condition::IfRevision(account.revision));
        for session in sessions_of(view, &id)? {
            write = write.delete(&SESSIONS, &session)?;
        }
        let write = with_audit_entry(write, &service.caller, "sessions_ended", &id, Value::Null)?;
        Ok((write, ()))
    };
    // Retry if the account has changed or one of its sessions has ended.
    service.write_with_retry(RACE_CODES, build).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Revokes one of a user's sessions.
#[utoipa::path(
    delete, path = "/auth/v1/admin/users/{user}/sessions/{id}", tag = "auth", operation_id = "endSession",
    params(
        ("user" = String, Path, description = "The user ID"),
        ("id" = String, Path, description = "The session ID"),
    ),
    responses((status = 204, description = "The session was revoked"), ProblemResponses)
)]
pub(crate) async fn end_session(
    service: AuthService,
    Path((id, session)): Path<(String, String)>,
) -> Result<Response, AuthFailure> {
    let unknown = || AuthError::new(404, "session_not_found", "Session not found for this user");
    let view = service.fresh().await?;
    service.check_may_manage(&find_account(&view, &id)?.ok_or_else(unknown_user)?)?;
    find_session(&view, &session)?.filter(|found| found.user == id).ok_or_else(unknown)?;
    let write = SystemWrite::new().delete(&SESSIONS, &session)?;
    let write = with_audit_entry(
        write,
        &service.caller,
        "session_ended",
        &id,
        json!({ "session": session }),
    )?;
    match service.state.write_as_service(write, Some(&service.caller)).await {
        Ok(_) => Ok(StatusCode::NO_CONTENT.into_response()),
        Err(problem) if problem.code() == Code::NotFound => Err(unknown().into()),
        Err(problem) => Err(problem.into()),
    }
}

/// Lists a user's MFA factors.
#[utoipa::path(
    get, path = "/auth/v1/admin/users/{user}/factors", tag = "auth", operation_id = "listFactors",
    params(("user" = String, Path, description = "The user ID")),
    responses((status = 200, description = "An array of factors, without their secrets", body = Object), ProblemResponses)
)]
pub(crate) async fn factors(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    let account = find_account(&*service.fresh().await?, &id)?.ok_or_else(unknown_user)?;
    Ok(serialized(StatusCode::OK, &account.factors)?)
}

/// Removes one of a user's MFA factors, for example after a device is lost.
#[utoipa::path(
    delete, path = "/auth/v1/admin/users/{user}/factors/{factor}", tag = "auth", operation_id = "removeFactor",
    params(
        ("user" = String, Path, description = "The user ID"),
        ("factor" = String, Path, description = "The factor ID"),
    ),
    responses((status = 200, description = "The session ID", body = Object), ProblemResponses)
)]
pub(crate) async fn remove_factor(
    service: AuthService,
    Path((id, factor)): Path<(String, String)>,
) -> Result<Response, AuthFailure> {
    let build = |view: &StateView| -> Result<_, AuthFailure> {
        let account = find_account(view, &id)?.ok_or_else(unknown_user)?;
        service.check_may_manage(&account)?;
        if !account.factors.iter().any(|known| known["id"] == factor.as_str()) {
            return Err(unknown_factor().into());
        }
        let detail = json!({ "factor": factor });
        let write =
            with_audit_entry(SystemWrite::new(), &service.caller, "factor_removed", &id, detail)?;
        Ok((service.with_factor_removed(view, account, &factor, write)?, ()))
    };
    service.write_with_retry(RACE_CODES, build).await?;
    Ok(serialized(StatusCode::OK, &json!({ "id": factor }))?)
}
