//! `passkeys`: signing in with a phone, a computer or a key in place of a password (WebAuthn).
//!
//! They are among the user's secrets, so that each one works at every node.

use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::{StateView, levels, rfc3339};
use aerodb_proto as proto;
use aerodb_proto::precondition::Kind as Condition;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::account::{SECRETS, UserAccount, UserSecrets};
use super::admin::unknown as unknown_user;
use super::authenticators::{SentCredential, StoredCredential};
use super::ceremonies::{IssuedChallenge, WebauthnCeremony};
use super::error::{AuthError, AuthFailure};
use super::notices::{AccountNotice, with_notice};
use super::rate_limits::ProofTarget;
use super::service::{AuthService, contended, find_account, find_document, read_body};
use super::settings::AuthSettings;
use super::sign_in::AccountOrigin;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const PASSKEYS_MAX: usize = 10;
const NAME_LETTERS_MAX: usize = 120;
/// Attempts of a write that conflicts with other writes.
const ATTEMPTS: usize = 8;

/// A passkey as it is stored among secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredPasskey {
    id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    credential: StoredCredential,
    created_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_used_ms: Option<u64>,
}

impl StoredPasskey {
    /// The passkey as its user sees it.
    fn passkey_json(&self) -> Value {
        let mut shown = json!({ "id": self.id, "created_at": rfc3339(self.created_ms) });
        if let Some(name) = &self.name {
            shown["friendly_name"] = name.as_str().into();
        }
        if let Some(used_ms) = self.last_used_ms {
            shown["last_used_at"] = rfc3339(used_ms).into();
        }
        shown
    }
}

/// An authenticator's response to a challenge.
#[derive(Deserialize, utoipa::ToSchema)]
pub(crate) struct AnsweredChallenge {
    challenge_id: String,
    credential: SentCredential,
}

/// The new name of a passkey.
#[derive(Deserialize, utoipa::ToSchema)]
pub(crate) struct PasskeyChange {
    friendly_name: String,
}

/// Starts passkey registration for the current user.
#[utoipa::path(
    post, path = "/auth/v1/passkeys/registration/options", tag = "auth", operation_id = "beginPasskey",
    security(("bearer" = ["user"])),
    responses((status = 200, description = "The `options` for `navigator.credentials.create` and the challenge ID", body = Object), ProblemResponses)
)]
pub(crate) async fn begin_registration(service: AuthService) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let settings = AuthSettings::of(&view)?;
    let (account, secrets) = service.passkey_owner(&view)?;
    let challenge = service.challenge(WebauthnCeremony::AddPasskey(&account.id), &settings).await?;
    let known = secrets.passkeys.iter().map(|passkey| &passkey.credential);
    let options = challenge.creation_options(&account, known, &settings);
    Ok(serialized(StatusCode::OK, &begun(&challenge, options))?)
}

/// Completes passkey registration.
#[utoipa::path(
    post, path = "/auth/v1/passkeys/registration/verify", tag = "auth", operation_id = "addPasskey", request_body = AnsweredChallenge,
    security(("bearer" = ["user"])),
    responses((status = 200, description = "The passkey", body = Object), ProblemResponses)
)]
pub(crate) async fn register(
    State(state): State<ApiState>,
    service: AuthService,
    request: Request,
) -> Result<Response, AuthFailure> {
    let (answer, _): (AnsweredChallenge, _) = read_body(&state, request).await?;
    Ok(serialized(StatusCode::OK, &service.add_passkey(&answer).await?)?)
}

/// Starts a passkey sign-in.
#[utoipa::path(
    post, path = "/auth/v1/passkeys/authentication/options", tag = "auth", operation_id = "beginPasskeySignIn",
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "The `options` for `navigator.credentials.get` and the challenge ID", body = Object), ProblemResponses)
)]
pub(crate) async fn begin_sign_in(service: AuthService) -> Result<Response, AuthFailure> {
    let settings = AuthSettings::of(&*service.state.local()?)?;
    let challenge = service.challenge(WebauthnCeremony::SignIn, &settings).await?;
    let options = challenge.request_options(std::iter::empty());
    Ok(serialized(StatusCode::OK, &begun(&challenge, options))?)
}

/// Completes a passkey sign-in.
#[utoipa::path(
    post, path = "/auth/v1/passkeys/authentication/verify", tag = "auth", operation_id = "signInWithPasskey", request_body = AnsweredChallenge,
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "A session", body = Object), ProblemResponses)
)]
pub(crate) async fn sign_in(
    State(state): State<ApiState>,
    service: AuthService,
    request: Request,
) -> Result<Response, AuthFailure> {
    let (answer, _): (AnsweredChallenge, _) = read_body(&state, request).await?;
    let session = service.limit_proofs(ProofTarget::Link, service.with_passkey(&answer)).await?;
    Ok(serialized(StatusCode::OK, &session)?)
}

/// Lists the current user's passkeys.
#[utoipa::path(
    get, path = "/auth/v1/passkeys", tag = "auth", operation_id = "listPasskeys",
    security(("bearer" = ["user"])),
    responses((status = 200, description = "An array of passkeys", body = Object), ProblemResponses)
)]
pub(crate) async fn list(service: AuthService) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let (account, _) = service.signed_in(&view)?;
    Ok(serialized(StatusCode::OK, &passkeys_of(&view, &account.id)?)?)
}

/// Renames a passkey.
#[utoipa::path(
    patch, path = "/auth/v1/passkeys/{passkey}", tag = "auth", operation_id = "renamePasskey", request_body = PasskeyChange,
    security(("bearer" = ["user"])),
    params(("passkey" = String, Path, description = "The passkey ID")),
    responses((status = 200, description = "The passkey", body = Object), ProblemResponses)
)]
pub(crate) async fn rename(
    State(state): State<ApiState>,
    service: AuthService,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, AuthFailure> {
    let (change, _): (PasskeyChange, _) = read_body(&state, request).await?;
    let name = change.friendly_name.trim();
    if !(1..=NAME_LETTERS_MAX).contains(&name.chars().count()) {
        let message = format!("friendly_name: expected 1 to {NAME_LETTERS_MAX} characters");
        return Err(AuthError::invalid(message).into());
    }
    for _ in 0..ATTEMPTS {
        let (account, mut secrets) = service.secrets_of_self(&*service.fresh().await?)?;
        let passkey = secrets.passkeys.iter_mut().find(|passkey| passkey.id == id);
        let passkey = passkey.ok_or_else(unknown_passkey)?;
        passkey.name = Some(name.to_owned());
        let shown = passkey.passkey_json();
        let write = SystemWrite::new().put(&SECRETS, &account.id, &secrets)?;
        let write = write.when(secrets.unchanged());
        match service.state.write_as_service(write, Some(&service.caller)).await {
            Ok(_) => return Ok(serialized(StatusCode::OK, &shown)?),
            Err(problem) if is_overtaken(&problem) => {}
            Err(problem) => return Err(problem.into()),
        }
    }
    Err(contended().into())
}

/// Deletes one of the current user's passkeys.
#[utoipa::path(
    delete, path = "/auth/v1/passkeys/{passkey}", tag = "auth", operation_id = "removePasskey",
    security(("bearer" = ["user"])),
    params(("passkey" = String, Path, description = "The passkey ID")),
    responses((status = 204, description = "The passkey was deleted"), ProblemResponses)
)]
pub(crate) async fn remove(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    for _ in 0..ATTEMPTS {
        let view = service.fresh().await?;
        let account = service.linking_user(&view)?;
        if service.remove_passkey(&view, &account, &id).await? {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
    }
    Err(contended().into())
}

/// Lists a user's passkeys.
#[utoipa::path(
    get, path = "/auth/v1/admin/users/{user}/passkeys", tag = "auth", operation_id = "listUserPasskeys",
    params(("user" = String, Path, description = "The user ID")),
    responses((status = 200, description = "An array of passkeys", body = Object), ProblemResponses)
)]
pub(crate) async fn list_of_user(
    service: AuthService,
    Path(user): Path<String>,
) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let account = find_account(&view, &user)?.ok_or_else(unknown_user)?;
    Ok(serialized(StatusCode::OK, &passkeys_of(&view, &account.id)?)?)
}

/// Deletes one of a user's passkeys, for example after a device is lost.
#[utoipa::path(
    delete, path = "/auth/v1/admin/users/{user}/passkeys/{passkey}", tag = "auth", operation_id = "removeUserPasskey",
    params(
        ("user" = String, Path, description = "The user ID"),
        ("passkey" = String, Path, description = "The passkey ID"),
    ),
    responses((status = 204, description = "The passkey was deleted"), ProblemResponses)
)]
pub(crate) async fn remove_of_user(
    service: AuthService,
    Path((user, id)): Path<(String, String)>,
) -> Result<Response, AuthFailure> {
    for _ in 0..ATTEMPTS {
        let view = service.fresh().await?;
        let account = find_account(&view, &user)?.ok_or_else(unknown_user)?;
        service.check_may_manage(&account)?;
        if service.remove_passkey(&view, &account, &id).await? {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
    }
    Err(contended().into())
}

fn unknown_passkey() -> AuthError {
    AuthError::new(404, "webauthn_credential_not_found", "Passkey not found")
}

/// The answer that begins a ceremony.
fn begun(challenge: &IssuedChallenge<'_>, options: Value) -> Value {
    json!({ "challenge_id": challenge.id, "options": options, "expires_at": challenge.expires_at })
}

fn secrets_of(view: &StateView, user: &str) -> Result<UserSecrets, AuthFailure> {
    Ok(find_document::<UserSecrets>(view, &SECRETS, user)?.unwrap_or_default())
}

fn passkeys_of(view: &StateView, user: &str) -> Result<Vec<Value>, AuthFailure> {
    Ok(secrets_of(view, user)?.passkeys.iter().map(StoredPasskey::passkey_json).collect())
}

/// Whether another write was faster.
fn is_overtaken(problem: &Problem) -> bool {
    matches!(problem.code(), Code::Conflict | Code::NotFound)
}

impl AuthService {
    fn secrets_of_self(&self, view: &StateView) -> Result<(UserAccount, UserSecrets), AuthFailure> {
        let (account, _) = self.signed_in(view)?;
        let secrets = secrets_of(view, &account.id)?;
        Ok((account, secrets))
    }

    /// The user who asks, with its secrets, if it may have one more passkey.
    fn passkey_owner(&self, view: &StateView) -> Result<(UserAccount, UserSecrets), AuthFailure> {
        // An older node would drop it with the next new password.
        levels::check(view.feature_level(), proto::FEATURE_LEVEL_7, "Registering a passkey")
            .map_err(|detail| Problem::new(Code::UpgradeUnfinished, detail))?;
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

    async fn add_passkey(&self, answer: &AnsweredChallenge) -> Result<Value, AuthFailure> {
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
            match self.write_passkeys(&view, &account, &secrets, write).await {
                Ok(true) => return Ok(shown),
                Ok(false) => {}
                Err(failure) => return Err(ceremony.failure(failure)),
            }
        }
        Err(contended().into())
    }

    /// False if something has changed since `view`.
    async fn remove_passkey(
        &self,
        view: &StateView,
        account: &UserAccount,
        id: &str,
    ) -> Result<bool, AuthFailure> {
        let mut secrets = secrets_of(view, &account.id)?;
        let place = secrets.passkeys.iter().position(|passkey| passkey.id == id);
        secrets.passkeys.remove(place.ok_or_else(unknown_passkey)?);
        let (write, detail) = (SystemWrite::new(), json!({ "passkey": id }));
        let write = with_audit_entry(write, &self.caller, "passkey_removed", &account.id, detail)?;
        self.write_passkeys(view, account, &secrets, write).await
    }

    /// Writes changed passkeys together with `write`, and mails the user that they are. False if
    /// the account or its secrets have changed since `view`.
    async fn write_passkeys(
        &self,
        view: &StateView,
        account: &UserAccount,
        secrets: &UserSecrets,
        write: SystemWrite,
    ) -> Result<bool, AuthFailure> {
        let (settings, email) = (AuthSettings::of(view)?, account.email.as_deref());
        let told = (view, &settings, self.state.now_ms());
        let write = with_notice(write, AccountNotice::PasskeysChanged, email, told)?;
        let write = write.put(&SECRETS, &account.id, secrets)?.when(secrets.unchanged());
        // A new password may have ended the session that asks.
        let write = write.get(&USERS, &account.id)?.when(Condition::IfRevision(account.revision));
        match self.state.write_as_service(write, Some(&self.caller)).await {
            Ok(_) => Ok(true),
            Err(problem) if is_overtaken(&problem) => Ok(false),
            Err(problem) => Err(problem.into()),
        }
    }

    async fn with_passkey(&self, answer: &AnsweredChallenge) -> Result<Value, AuthFailure> {
        for _ in 0..ATTEMPTS {
            match self.try_passkey(answer).await {
                Err(AuthFailure::Problem(problem)) if is_overtaken(&problem) => {}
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
