//! `user` and `logout`: the caller's own account and sessions.

use aerodb_raft::ReadConsistency;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::StatusCode;

use crate::flows::service::{AuthBody, AuthService, UserCache, user_of};
use crate::flows::user::{LogoutScope, UserChange};
use crate::model::error::{AuthError, AuthFailure, format_answer, version};
use aerodb_api_core::caller::RouteAccess;
use aerodb_api_core::request::authenticate;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{self, serialized};

/// Retrieves the current user.
#[utoipa::path(
    get, path = "/auth/v1/user", tag = "auth", operation_id = "readUser", security(("bearer" = ["user"])),
    responses((status = 200, description = "The user", body = Object), ProblemResponses)
)]
pub(crate) async fn get(service: AuthService) -> Result<Response, AuthFailure> {
    let user = user_of(&service.caller, &*service.fresh().await?)?;
    Ok(response::json(StatusCode::OK, service.shown.of(&user.user)?))
}

/// Answers `GET /auth/v1/user` without the router: apps ask for the user with every page.
pub async fn get_at_once(
    state: &ApiState,
    request: Request,
    access: RouteAccess,
    shown: &UserCache,
) -> Response {
    let (headers, extensions) = (request.headers(), request.extensions());
    let answering = async {
        let (_admitted, caller) =
            authenticate::authorize_request(state, headers, extensions, access).await?;
        let view = state.fresh(ReadConsistency::Linearizable).await?.view;
        Ok::<_, AuthFailure>(response::json(
            StatusCode::OK,
            shown.of(&user_of(&caller, &view)?.user)?,
        ))
    };
    format_answer(answering.await.into_response(), version(headers))
}

/// Updates the current user.
#[utoipa::path(
    put, path = "/auth/v1/user", tag = "auth", operation_id = "updateUser", request_body = UserChange,
    security(("bearer" = ["user"])),
    responses((status = 200, description = "The user", body = Object), ProblemResponses)
)]
pub(crate) async fn put(
    service: AuthService,
    AuthBody(change, mut params): AuthBody<UserChange>,
) -> Result<Response, AuthFailure> {
    let redirect = params.take("redirect_to");
    Ok(serialized(StatusCode::OK, &service.change_self(change, redirect.as_deref()).await?)?)
}

/// Signs out of the current session, all other sessions or all sessions.
#[utoipa::path(
    post, path = "/auth/v1/logout", tag = "auth", operation_id = "signOut", security(("bearer" = ["user"])),
    params(("scope" = Option<String>, Query, description = "`global` (default), `local` or `others`")),
    responses((status = 204, description = "Signed out"), ProblemResponses)
)]
pub(crate) async fn log_out(
    service: AuthService,
    request: Request,
) -> Result<Response, AuthFailure> {
    let scope = match QueryParams::parse(request.uri().query())?.take("scope").as_deref() {
        None | Some("global") => LogoutScope::Global,
        Some("local") => LogoutScope::Local,
        Some("others") => LogoutScope::Others,
        Some(_) => {
            return Err(AuthError::invalid("scope must be `global`, `local` or `others`").into());
        }
    };
    service.sign_out(scope).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
