//! `passkeys`: registers and manages passkeys, and signs in with them.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::flows::admin::unknown as unknown_user;
use crate::flows::ceremonies::{IssuedChallenge, WebauthnCeremony};
use crate::flows::passkeys::{AnsweredChallenge, unknown_passkey};
use crate::flows::rate_limits::ProofTarget;
use crate::flows::service::{AuthBody, AuthService, RACE_CODES, find_account, secrets_of};
use crate::model::account::SECRETS;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::factors::StoredPasskey;
use crate::model::settings::AuthSettings;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const NAME_LETTERS_MAX: usize = 120;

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
    service: AuthService,
    AuthBody(answer, _): AuthBody<AnsweredChallenge>,
) -> Result<Response, AuthFailure> {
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
    service: AuthService,
    AuthBody(answer, _): AuthBody<AnsweredChallenge>,
) -> Result<Response, AuthFailure> {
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
    service: AuthService,
    Path(id): Path<String>,
    AuthBody(change, _): AuthBody<PasskeyChange>,
) -> Result<Response, AuthFailure> {
    let name = change.friendly_name.trim();
    if !(1..=NAME_LETTERS_MAX).contains(&name.chars().count()) {
        let message = format!("friendly_name: expected 1 to {NAME_LETTERS_MAX} characters");
        return Err(AuthError::invalid(message).into());
    }
    let build = |view: &StateView| -> Result<_, AuthFailure> {
        let (account, mut secrets) = service.secrets_of_self(view)?;
        let passkey = secrets.passkeys.iter_mut().find(|passkey| passkey.id == id);
        let passkey = passkey.ok_or_else(unknown_passkey)?;
        passkey.name = Some(name.to_owned());
        let shown = passkey.passkey_json();
        let write = SystemWrite::new().put(&SECRETS, &account.id, &secrets)?;
        let write = write.when(secrets.unchanged());
        Ok((write, shown))
    };
    let shown = service.write_with_retry(RACE_CODES, build).await?;
    Ok(serialized(StatusCode::OK, &shown)?)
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
    let build = |view: &StateView| -> Result<_, AuthFailure> {
        let account = service.linking_user(view)?;
        Ok((service.build_passkey_removal(view, &account, &id)?, ()))
    };
    service.write_with_retry(RACE_CODES, build).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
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
    let build = |view: &StateView| -> Result<_, AuthFailure> {
        let account = find_account(view, &user)?.ok_or_else(unknown_user)?;
        service.check_may_manage(&account)?;
        Ok((service.build_passkey_removal(view, &account, &id)?, ()))
    };
    service.write_with_retry(RACE_CODES, build).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The answer that begins a ceremony.
fn begun(challenge: &IssuedChallenge<'_>, options: Value) -> Value {
    json!({ "challenge_id": challenge.id, "options": options, "expires_at": challenge.expires_at })
}

fn passkeys_of(view: &StateView, user: &str) -> Result<Vec<Value>, AuthFailure> {
    Ok(secrets_of(view, user)?.passkeys.iter().map(StoredPasskey::passkey_json).collect())
}
