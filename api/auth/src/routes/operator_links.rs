//! `invite` and `admin/generate_link`: links that operators issue.

use axum::response::Response;
use http::StatusCode;

use crate::flows::operator_links::LinkRequest;
use crate::flows::service::{AuthBody, AuthService};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::one_time_tokens::TokenPurpose;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Invites a user by email.
#[utoipa::path(
    post, path = "/auth/v1/invite", tag = "auth", operation_id = "inviteUser", request_body = LinkRequest,
    responses((status = 200, description = "The user", body = Object), ProblemResponses)
)]
pub(crate) async fn invite(
    service: AuthService,
    AuthBody(link, mut params): AuthBody<LinkRequest>,
) -> Result<Response, AuthFailure> {
    let redirect = params.take("redirect_to").or(link.redirect_to.clone());
    let (account, _, _) =
        service.link(link, TokenPurpose::Invite, redirect.as_deref(), true).await?;
    Ok(serialized(StatusCode::OK, &account)?)
}

/// Generates an email link without sending it.
#[utoipa::path(
    post, path = "/auth/v1/admin/generate_link", tag = "auth", operation_id = "makeLink", request_body = LinkRequest,
    responses((status = 200, description = "The user, with `action_link`, `email_otp` and `hashed_token`", body = Object), ProblemResponses)
)]
pub(crate) async fn generate_link(
    service: AuthService,
    AuthBody(link, mut params): AuthBody<LinkRequest>,
) -> Result<Response, AuthFailure> {
    let kind = link.r#type.clone().unwrap_or_default();
    let purpose = match (kind.as_str(), TokenPurpose::named(&kind)) {
        ("email_change_current", _) => TokenPurpose::EmailChangeCurrent,
        ("email_change_new", _) => TokenPurpose::EmailChange,
        (_, [purpose]) => *purpose,
        _ => {
            let message = "type must be signup, invite, magiclink, recovery, \
                email_change_current or email_change_new";
            return Err(AuthError::invalid(message).into());
        }
    };
    let redirect = params.take("redirect_to").or(link.redirect_to.clone());
    let (mut shown, issued, action_link) =
        service.link(link, purpose, redirect.as_deref(), false).await?;
    shown["action_link"] = action_link.into();
    shown["email_otp"] = issued.code.into();
    shown["hashed_token"] = issued.token.into();
    shown["redirect_to"] = redirect.unwrap_or_default().into();
    shown["verification_type"] = kind.into();
    Ok(serialized(StatusCode::OK, &shown)?)
}
