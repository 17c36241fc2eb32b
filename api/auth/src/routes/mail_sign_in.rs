//! `otp`, `magiclink`, `recover` and `resend`: requests for authentication emails.

use axum::response::Response;

use crate::flows::mail_sign_in::MailRequest;
use crate::flows::service::{AuthBody, AuthService};
use crate::model::error::{AuthError, AuthFailure, no_phone};
use crate::model::one_time_tokens::TokenPurpose;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Sends a sign-in email with a magic link and a one-time code.
#[utoipa::path(
    post, path = "/auth/v1/otp", tag = "auth", operation_id = "sendCode", request_body = MailRequest,
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "`{}`, whether or not the user exists", body = Object), ProblemResponses)
)]
pub(crate) async fn otp(
    service: AuthService,
    AuthBody(asked, params): AuthBody<MailRequest>,
) -> Result<Response, AuthFailure> {
    service.mail(asked, params, TokenPurpose::Magiclink).await
}

/// Sends a magic link. This is a legacy alias of `/auth/v1/otp`.
#[utoipa::path(
    post, path = "/auth/v1/magiclink", tag = "auth", operation_id = "sendMagicLink", request_body = MailRequest,
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "`{}`, whether or not the user exists", body = Object), ProblemResponses)
)]
pub(crate) async fn magic_link(
    service: AuthService,
    body: AuthBody<MailRequest>,
) -> Result<Response, AuthFailure> {
    otp(service, body).await
}

/// Sends a password reset email.
#[utoipa::path(
    post, path = "/auth/v1/recover", tag = "auth", operation_id = "recoverPassword", request_body = MailRequest,
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "`{}`, whether or not the user exists", body = Object), ProblemResponses)
)]
pub(crate) async fn recover(
    service: AuthService,
    AuthBody(asked, params): AuthBody<MailRequest>,
) -> Result<Response, AuthFailure> {
    service
        .mail(MailRequest { create_user: Some(false), ..asked }, params, TokenPurpose::Recovery)
        .await
}

/// Resends the confirmation email for a sign-up or an email change.
#[utoipa::path(
    post, path = "/auth/v1/resend", tag = "auth", operation_id = "resendMail", request_body = MailRequest,
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "`{}`, whether or not the user exists", body = Object), ProblemResponses)
)]
pub(crate) async fn resend(
    service: AuthService,
    AuthBody(asked, params): AuthBody<MailRequest>,
) -> Result<Response, AuthFailure> {
    let purpose = match asked.r#type.as_deref() {
        Some("signup") => TokenPurpose::Signup,
        Some("email_change") => TokenPurpose::EmailChange,
        Some("sms" | "phone_change") => {
            return Err(no_phone(400, "Unsupported phone provider").into());
        }
        _ => return Err(AuthError::invalid("type must be `signup` or `email_change`").into()),
    };
    service.mail(MailRequest { create_user: Some(false), ..asked }, params, purpose).await
}
