//! `reauthenticate`: emails a code that authorizes a password change.

use axum::response::Response;
use http::StatusCode;
use serde_json::json;

use crate::flows::mail_sign_in::{NewToken, PendingPassword};
use crate::flows::service::AuthService;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::hooks::HookKind;
use crate::model::one_time_tokens::TokenPurpose;
use crate::model::settings::AuthSettings;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Emails the user a reauthentication code. Pass it as `nonce` to `PUT /auth/v1/user` when changing
/// the password.
#[utoipa::path(
    get, path = "/auth/v1/reauthenticate", tag = "auth", operation_id = "reauthenticate",
    security(("bearer" = ["user"])),
    responses((status = 200, description = "`{}`. The email was queued", body = Object), ProblemResponses)
)]
pub(crate) async fn reauthenticate(service: AuthService) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let (account, _) = service.signed_in(&view)?;
    let settings = AuthSettings::of(&view)?;
    if let Some(phone) = account.confirmed_phone()
        && account.email_confirmed_ms.is_none()
        && settings.runs_hook(HookKind::SendSms, &account)
    {
        service.limit_sms(&view, phone, &settings.limits)?;
        let token = NewToken::of(TokenPurpose::Reauthentication);
        let write = service.send_sms_code((&account, phone), token, &settings).await?;
        service.state.write_as_service(write, Some(&service.caller)).await?;
        return Ok(serialized(StatusCode::OK, &json!({}))?);
    }
    if account.email.is_none() {
        return Err(AuthError::invalid(
            "Reauthentication requires the user to have an email address",
        )
        .into());
    }
    if account.email_confirmed_ms.is_none() {
        return Err(
            AuthError::new(422, "email_not_confirmed", "Please verify your email first.").into()
        );
    }
    settings.check_link_delivery(&view)?;
    let email = account.email.as_deref().unwrap_or_default();
    service.limit_mails(&view, email, &settings.limits)?;
    let (purpose, password) = ((TokenPurpose::Reauthentication, None), PendingPassword::Former);
    if let Some(write) =
        service.letter(&view, &account, purpose, password, &settings.site_url, &settings).await?
    {
        match service.state.write_as_service(write, Some(&service.caller)).await {
            // Another request has sent one just now.
            Err(problem) if problem.code() != Code::Conflict => return Err(problem.into()),
            _ => {}
        }
    }
    Ok(serialized(StatusCode::OK, &json!({}))?)
}
