//! The hooks that see each password and TOTP attempt and can reject it, such as for a lockout.

use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use serde_json::json;

use super::factors::TOTP;
use super::service::AuthService;
use crate::model::account::UserAccount;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::hooks::HookKind;
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;

const DEFAULT_MESSAGE: &str = "The attempt was rejected by an auth hook";

/// Gives a hook's error the code of a wrong guess, so that the attempt counts toward rate limits.
fn count_as_guess(failure: AuthFailure, code: &'static str) -> AuthFailure {
    match failure {
        AuthFailure::Refused(error) => error.with_code(code).into(),
        other => other,
    }
}

impl AuthService {
    /// Lets the `password_verification_attempt` hook reject a sign-in.
    pub(crate) async fn admit_password_attempt(
        &self,
        account: &UserAccount,
        is_valid: bool,
        settings: &AuthSettings,
    ) -> Result<(), AuthFailure> {
        let kind = HookKind::PasswordVerificationAttempt;
        if !settings.runs_hook(kind, account) {
            return Ok(());
        }
        let payload = json!({ "user_id": account.id, "valid": is_valid });
        let output = self.call_hook(kind, payload, settings).await;
        let output = output.map_err(|failure| count_as_guess(failure, "invalid_credentials"))?;
        if output["decision"] != "reject" {
            return Ok(());
        }
        if output["should_logout_user"] == true {
            self.revoke_sessions_for_hook(kind, &account.id).await?;
        }
        let message = output["message"].as_str().unwrap_or(DEFAULT_MESSAGE);
        Err(AuthError::new(400, "invalid_credentials", message).into())
    }

    /// Lets the `mfa_verification_attempt` hook reject a TOTP code, which signs the user out.
    pub(crate) async fn admit_totp_attempt(
        &self,
        account: &UserAccount,
        factor_id: &str,
        is_valid: bool,
        settings: &AuthSettings,
    ) -> Result<(), AuthFailure> {
        let kind = HookKind::MfaVerificationAttempt;
        if !settings.runs_hook(kind, account) {
            return Ok(());
        }
        let payload = json!({
            "user_id": account.id, "factor_id": factor_id, "factor_type": TOTP, "valid": is_valid,
        });
        let output = self.call_hook(kind, payload, settings).await;
        let output =
            output.map_err(|failure| count_as_guess(failure, "mfa_verification_failed"))?;
        if output["decision"] != "reject" {
            return Ok(());
        }
        self.revoke_sessions_for_hook(kind, &account.id).await?;
        let message = output["message"].as_str().unwrap_or(DEFAULT_MESSAGE);
        Err(AuthError::new(403, "mfa_verification_rejected", message).into())
    }

    async fn revoke_sessions_for_hook(
        &self,
        kind: HookKind,
        user: &str,
    ) -> Result<(), AuthFailure> {
        let patch = json!({ "$inc": { "session_epoch": 1 } });
        let write = SystemWrite::new().patch(&USERS, user, &patch)?;
        let detail = json!({ "scope": "global", "hook": kind.name() });
        let write = with_audit_entry(write, &self.caller, "sign_out", user, detail)?;
        self.state.write_as_service(write, None).await?;
        Ok(())
    }
}
