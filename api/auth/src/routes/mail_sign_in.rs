//! `otp`, `magiclink`, `recover` and `resend`: requests for authentication emails.

use axum::response::Response;
use http::StatusCode;
use serde_json::json;

use crate::flows::mail_sign_in::MailRequest;
use crate::flows::phone_sign_in::SmsReason;
use crate::flows::service::{AuthBody, AuthService};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::one_time_tokens::TokenPurpose;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Sends a sign-in email with a magic link and a one-time code, or an SMS with a code.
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

/// Resends the confirmation email or SMS for a sign-up, or for a new address or number.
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
        Some(kind @ ("sms" | "phone_change")) => {
            let reason =
                if kind == "sms" { SmsReason::ResendSignUp } else { SmsReason::ResendChange };
            service.request_sms_code(asked, reason).await?;
            return Ok(serialized(StatusCode::OK, &json!({}))?);
        }
        _ => {
            let message = "type must be signup, email_change, sms or phone_change";
            return Err(AuthError::invalid(message).into());
        }
    };
    service.mail(MailRequest { create_user: Some(false), ..asked }, params, purpose).await
}
