//! What WebAuthn calls a ceremony: a page gets a challenge, and an authenticator signs it.
//!
//! Only challenges that were answered are stored. Each one is a keyed digest of its id, which
//! begins with the time: so any node knows those of the others.

use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::rfc3339;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::auth_codes::FLOWS;
use super::factors::{CHALLENGE_MS, is_fresh};
use super::service::AuthService;
use crate::model::account::UserAccount;
use crate::model::authenticators::{ALGORITHMS, CredentialScope, SentCredential, StoredCredential};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::settings::AuthSettings;
use aerodb_api_http::error::{Code, Problem};

/// What the digests are for.
const PURPOSE: &str = "webauthn";

/// What an authenticator is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WebauthnCeremony<'a> {
    /// The user with this id adds a passkey.
    AddPasskey(&'a str),
    /// A user signs in with a passkey.
    SignIn,
    /// A user enrolls the second factor with this id.
    AddFactor(&'a str),
    /// A user verifies that second factor.
    ShowFactor(&'a str),
}

impl WebauthnCeremony<'_> {
    /// What the digest of the challenge `id` is made of.
    fn text(self, id: &str) -> String {
        let (name, of) = match self {
            Self::AddPasskey(user) => ("add-passkey", user),
            Self::SignIn => ("sign-in", ""),
            Self::AddFactor(factor) => ("add-factor", factor),
            Self::ShowFactor(factor) => ("show-factor", factor),
        };
        format!("{name} {of} {id}")
    }

    /// What browsers call it.
    fn browser_name(self) -> &'static str {
        match self {
            Self::AddPasskey(_) | Self::AddFactor(_) => "webauthn.create",
            Self::SignIn | Self::ShowFactor(_) => "webauthn.get",
        }
    }

    fn is_of_factor(self) -> bool {
        matches!(self, Self::AddFactor(_) | Self::ShowFactor(_))
    }

    /// The scope of its credentials. A passkey stands for the password, too, so it needs its
    /// owner; as a second factor it is enough to have it.
    pub(crate) fn scope(self, domain: &str) -> CredentialScope<'_> {
        CredentialScope { domain, needs_owner: !self.is_of_factor() }
    }

    /// Refuses what an authenticator has sent.
    pub(crate) fn refused(self, message: &str) -> AuthError {
        match self.is_of_factor() {
            true => AuthError::new(422, "mfa_verification_failed", message),
            false => AuthError::new(400, "webauthn_verification_failed", message),
        }
    }

    fn unknown_challenge(self) -> AuthError {
        match self.is_of_factor() {
            true => self.expired_challenge(),
            false => AuthError::new(400, "webauthn_challenge_not_found", "Challenge not found"),
        }
    }

    pub(crate) fn expired_challenge(self) -> AuthError {
        match self.is_of_factor() {
            true => {
                let message = "MFA challenge has expired, verify against another challenge or create a new one.";
                AuthError::new(422, "mfa_challenge_expired", message)
            }
            false => AuthError::new(400, "webauthn_challenge_expired", "Challenge has expired"),
        }
    }

    /// `write`, which also notes that this challenge was answered.
    pub(crate) fn with_answered(
        self,
        write: SystemWrite,
        challenge: &str,
        now_ms: u64,
    ) -> Result<SystemWrite, Problem> {
        let answered = json!({ "expires_at": rfc3339(now_ms + CHALLENGE_MS) });
        Ok(write.insert(&FLOWS, challenge, &answered)?)
    }

    /// The failure of such a write, as the client is told: a challenge is answered once.
    pub(crate) fn failure(self, failure: AuthFailure) -> AuthFailure {
        match failure {
            AuthFailure::Problem(problem) if problem.code() == Code::AlreadyExists => {
                self.unknown_challenge().into()
            }
            other => other,
        }
    }
}

/// A challenge for a page.
pub(crate) struct IssuedChallenge<'a> {
    ceremony: WebauthnCeremony<'a>,
    pub(crate) id: String,
    /// In seconds since the epoch.
    pub(crate) expires_at: u64,
    /// What is signed, in base64url.
    text: String,
    domain: String,
}

impl IssuedChallenge<'_> {
    /// Options for `navigator.credentials.create()`, in their form for JSON. An authenticator that
    /// has one of the `known` credentials makes no other.
    pub(crate) fn creation_options<'a>(
        &self,
        account: &UserAccount,
        known: impl Iterator<Item = &'a StoredCredential>,
        settings: &AuthSettings,
    ) -> Value {
        let name = account.email.as_deref().unwrap_or(&account.id);
        // An authenticator keeps one passkey per user handle, so a second factor gets its own. It
        // may be discoverable despite `discouraged`, so its name must differ from the passkey's.
        let (owner, kept, name) = match self.ceremony {
            WebauthnCeremony::AddFactor(factor) => {
                (factor, "discouraged", format!("{name} (second factor)"))
            }
            _ => (&*account.id, "required", name.to_owned()),
        };
        let algorithms = ALGORITHMS.map(|number| json!({ "type": "public-key", "alg": number }));
        let rp_name = settings.webauthn.as_ref().and_then(|party| party.rp_display_name.clone());
        json!({
            "rp": { "id": self.domain, "name": rp_name.unwrap_or_else(|| settings.name()) },
            "user": { "id": URL_SAFE_NO_PAD.encode(owner), "name": name, "displayName": name },
            "challenge": self.text,
            "pubKeyCredParams": algorithms,
            "timeout": CHALLENGE_MS,
            "excludeCredentials": named(known),
            "authenticatorSelection": {
                "residentKey": kept,
                "requireResidentKey": kept == "required",
                "userVerification": self.user_verification(),
            },
            "attestation": "none",
        })
    }

    /// Options for `navigator.credentials.get()`, in their form for JSON. Without `known`
    /// credentials the user chooses among those of the domain.
    pub(crate) fn request_options<'a>(
        &self,
        known: impl Iterator<Item = &'a StoredCredential>,
    ) -> Value {
        json!({
            "challenge": self.text,
            "timeout": CHALLENGE_MS,
            "rpId": self.domain,
            "allowCredentials": named(known),
            "userVerification": self.user_verification(),
        })
    }

    fn user_verification(&self) -> &'static str {
        let needs_owner = self.ceremony.scope(&self.domain).needs_owner;
        if needs_owner { "required" } else { "preferred" }
    }
}

fn named<'a>(credentials: impl Iterator<Item = &'a StoredCredential>) -> Vec<Value> {
    credentials.map(|one| json!({ "type": "public-key", "id": one.id })).collect()
}

impl AuthService {
    /// Begins a ceremony of the page that asks.
    pub(crate) async fn challenge<'a>(
        &self,
        ceremony: WebauthnCeremony<'a>,
        settings: &AuthSettings,
    ) -> Result<IssuedChallenge<'a>, AuthFailure> {
        let domain = self.own_credential_domain(settings)?;
        let (keys, now_ms) = (self.state.token_keys().await?, self.state.now_ms());
        let id = uuid::Builder::from_unix_timestamp_millis(now_ms, &rand::random());
        let id = id.into_uuid().to_string();
        let text = URL_SAFE_NO_PAD.encode(keys.keyed_digest(PURPOSE, &ceremony.text(&id)));
        let expires_at = (now_ms + CHALLENGE_MS) / 1_000;
        Ok(IssuedChallenge { ceremony, id, expires_at, text, domain })
    }

    /// Checks the challenge and the page of a ceremony, as the browser tells them. The result is
    /// the domain that the credential has to belong to.
    pub(crate) async fn answered_domain(
        &self,
        ceremony: WebauthnCeremony<'_>,
        challenge: &str,
        sent: &SentCredential,
        settings: &AuthSettings,
    ) -> Result<String, AuthFailure> {
        let unreadable = || ceremony.refused("The credential is missing clientDataJSON");
        let client = sent.client_data().ok_or_else(unreadable)?;
        let signed = URL_SAFE_NO_PAD.decode(&client.challenge).unwrap_or_default();
        let keys = self.state.token_keys().await?;
        let signed = String::from_utf8(signed).unwrap_or_default();
        if !keys.is_keyed_digest(PURPOSE, &ceremony.text(challenge), &signed) {
            return Err(ceremony.unknown_challenge().into());
        }
        if !is_fresh(challenge, self.state.now_ms()) {
            return Err(ceremony.expired_challenge().into());
        }
        if client.r#type != ceremony.browser_name() || client.cross_origin {
            return Err(ceremony
                .refused("The credential was created for a different WebAuthn ceremony or origin")
                .into());
        }
        Ok(self.credential_domain(&client.origin, settings)?)
    }
}
