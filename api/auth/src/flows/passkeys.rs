//! Passkeys: passwordless sign-in with a phone, a computer or a security key (WebAuthn).
//!
//! They are among the user's secrets, so that each one works at every node.

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::ceremonies::WebauthnCeremony;
use super::notices::{AccountNotice, with_notice};
use super::service::{ATTEMPTS, AuthService, RACE_CODES, contended, find_account, secrets_of};
use super::sign_in::AccountOrigin;
use crate::model::account::{SECRETS, UserAccount, UserSecrets};
use crate::model::authenticators::{SentCredential, StoredCredential};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::factors::StoredPasskey;
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;

const PASSKEYS_MAX: usize = 10;

/// An authenticator's response to a challenge.
#[derive(Deserialize, utoipa::ToSchema)]
pub(crate) struct AnsweredChallenge {
    challenge_id: String,
    pub(crate) credential: SentCredential,
}

pub(crate) fn unknown_passkey() -> AuthError {
    AuthError::new(404, "webauthn_credential_not_found", "Passkey not found")
}

impl AuthService {
    pub(crate) fn secrets_of_self(
        &self,
        view: &StateView,
    ) -> Result<(UserAccount, UserSecrets), AuthFailure> {
        let (account, _) = self.signed_in(view)?;
        let secrets = secrets_of(view, &account.id)?;
        Ok((account, secrets))
    }

    /// The user who asks, with its secrets, if it may have one more passkey.
    pub(crate) fn passkey_owner(
        &self,
        view: &StateView,
    ) -> Result<(UserAccount, UserSecrets), AuthFailure> {
        let account = self.linking_user(view)?;
        if account.is_anonymous {
            let message =
                "Anonymous users cannot have passkeys: link an email address or identity first";
            return Err(AuthError::new(403, "no_authorization", message).into());
        }
        let secrets = secrets_of(view, &account.id)?;
        if secrets.passkeys.len() >= PASSKEYS_MAX {
            let message =
                format!("A user can have at most {PASSKEYS_MAX} passkeys: remove one first");
            return Err(AuthError::new(422, "too_many_passkeys", message).into());
        }
        Ok((account, secrets))
    }

    pub(crate) async fn add_passkey(
        &self,
        answer: &AnsweredChallenge,
    ) -> Result<Value, AuthFailure> {
        let AnsweredChallenge { challenge_id, credential: sent } = answer;
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let (settings, now_ms) = (AuthSettings::of(&view)?, self.state.now_ms());
            let (account, mut secrets) = self.passkey_owner(&view)?;
            let ceremony = WebauthnCeremony::AddPasskey(&account.id);
            let domain = self.answered_domain(ceremony, challenge_id, sent, &settings).await?;
            let credential = StoredCredential::made(sent, ceremony.scope(&domain))
                .ok_or_else(|| ceremony.refused("Credential verification failed"))?;
            if secrets.passkeys.iter().any(|known| known.credential.id == credential.id) {
                let message = "This passkey is already registered";
                return Err(AuthError::new(422, "webauthn_credential_exists", message).into());
            }
            let passkey = StoredPasskey {
                id: Uuid::now_v7().to_string(),
                name: None,
                credential,
                created_ms: now_ms,
                last_used_ms: None,
            };
            let (shown, detail) = (passkey.passkey_json(), json!({ "passkey": passkey.id }));
            secrets.passkeys.push(passkey);
            let write = ceremony.with_answered(SystemWrite::new(), challenge_id, now_ms)?;
            let write =
                with_audit_entry(write, &self.caller, "passkey_added", &account.id, detail)?;
            let write = self.with_passkey_change(&view, &account, &secrets, write)?;
            if self.try_write(write).await.map_err(|failure| ceremony.failure(failure))? {
                return Ok(shown);
            }
        }
        Err(contended().into())
    }

    /// Builds the write that removes a passkey.
    pub(crate) fn build_passkey_removal(
        &self,
        view: &StateView,
        account: &UserAccount,
        id: &str,
    ) -> Result<SystemWrite, AuthFailure> {
        let mut secrets = secrets_of(view, &account.id)?;
        let place = secrets.passkeys.iter().position(|passkey| passkey.id == id);
        secrets.passkeys.remove(place.ok_or_else(unknown_passkey)?);
        let (write, detail) = (SystemWrite::new(), json!({ "passkey": id }));
        let write = with_audit_entry(write, &self.caller, "passkey_removed", &account.id, detail)?;
        self.with_passkey_change(view, account, &secrets, write)
    }

    /// Adds the changed passkeys and an email notification to `write`, on the condition that
    /// neither the account nor its secrets have changed since `view`.
    fn with_passkey_change(
        &self,
        view: &StateView,
        account: &UserAccount,
        secrets: &UserSecrets,
        write: SystemWrite,
    ) -> Result<SystemWrite, AuthFailure> {
        let (settings, email) = (AuthSettings::of(view)?, account.email.as_deref());
        let told = (view, &settings, self.state.now_ms());
        let write = with_notice(write, AccountNotice::PasskeysChanged, email, told)?;
        let write = write.put(&SECRETS, &account.id, secrets)?.when(secrets.unchanged());
        // A new password may have ended the session that asks.
        Ok(write.get(&USERS, &account.id)?.when(Condition::IfRevision(account.revision)))
    }

    pub(crate) async fn with_passkey(
        &self,
        answer: &AnsweredChallenge,
    ) -> Result<Value, AuthFailure> {
        for _ in 0..ATTEMPTS {
            match self.try_passkey(answer).await {
                Err(AuthFailure::Problem(problem)) if RACE_CODES.contains(&problem.code()) => {}
                other => return other.map_err(|failure| WebauthnCeremony::SignIn.failure(failure)),
            }
        }
        Err(contended().into())
    }

    async fn try_passkey(&self, answer: &AnsweredChallenge) -> Result<Value, AuthFailure> {
        let AnsweredChallenge { challenge_id, credential: sent } = answer;
        let (ceremony, view) = (WebauthnCeremony::SignIn, self.fresh().await?);
        let (settings, now_ms) = (AuthSettings::of(&view)?, self.state.now_ms());
        let domain = self.answered_domain(ceremony, challenge_id, sent, &settings).await?;
        // It does not say whether there is such a user.
        let wrong = || ceremony.refused("Credential verification failed");
        let user = sent.user().ok_or_else(wrong)?;
        let account = find_account(&view, &user)?.ok_or_else(wrong)?;
        let mut secrets = secrets_of(&view, &user)?;
        let known = secrets.passkeys.iter_mut().find(|known| known.credential.id == sent.id);
        let passkey = known.ok_or_else(wrong)?;
        if !passkey.credential.has_signed(sent, ceremony.scope(&domain)) {
            return Err(wrong().into());
        }
        passkey.last_used_ms = Some(now_ms);
        if account.is_banned(now_ms) {
            return Err(AuthError::new(403, "user_banned", "User is banned").into());
        }
        if account.email.is_some() && account.email_confirmed_ms.is_none() {
            return Err(AuthError::new(400, "email_not_confirmed", "Email not confirmed").into());
        }
        let write = ceremony.with_answered(SystemWrite::new(), challenge_id, now_ms)?;
        let write = write.put(&SECRETS, &user, &secrets)?.when(secrets.unchanged());
        self.begin(account, write, AccountOrigin::Known, "passkey", &settings).await
    }
}
