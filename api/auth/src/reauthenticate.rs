//! `reauthenticate`: a mailed code with which a user sets a new password in a session that began
//! long ago.

use axum::response::Response;
use http::StatusCode;
use serde_json::json;

use super::account::{UserAccount, UserSecrets};
use super::error::{AuthError, AuthFailure};
use super::mail_sign_in::PendingPassword;
use super::one_time_tokens::{TokenProof, TokenPurpose, find};
use super::rate_limits::ProofTarget;
use super::service::AuthService;
use super::session::AuthSession;
use super::settings::AuthSettings;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// In a session that is younger no code is needed.
const YOUNG_MS: u64 = 86_400_000;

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
    if !settings.can_send_mail(&view)? {
        return Err(
            AuthError::new(422, "email_provider_disabled", "No SMTP server is configured").into()
        );
    }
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

impl AuthService {
    /// Refuses a new password unless the session is young, or `nonce` is the code that was mailed.
    /// A new password ends that code with all others.
    pub(super) async fn check_reauthentication(
        &self,
        account: &UserAccount,
        session: &AuthSession,
        secrets: &UserSecrets,
        nonce: Option<&str>,
    ) -> Result<(), AuthFailure> {
        let now_ms = self.state.now_ms();
        if now_ms < session.started_ms + YOUNG_MS {
            return Ok(());
        }
        let Some(nonce) = nonce.filter(|nonce| !nonce.is_empty()) else {
            let message = "Password update requires reauthentication";
            return Err(AuthError::new(400, "reauthentication_needed", message).into());
        };
        let keys = self.state.token_keys().await?;
        let (purposes, proof) = ([TokenPurpose::Reauthentication], TokenProof::Code(nonce));
        let check = async {
            match find(&secrets.one_time, &purposes, &account.id, proof, &keys, now_ms) {
                Some(_) => Ok(()),
                None => {
                    let message = "Nonce has expired or is invalid";
                    Err(AuthError::new(422, "reauthentication_not_valid", message).into())
                }
            }
        };
        self.limit_proofs(ProofTarget::Code(&account.id), check).await
    }
}
