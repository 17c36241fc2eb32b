//! A second factor that an authenticator is: a key for USB or NFC, a phone, or a computer
//! (WebAuthn). It counts once it has signed.

use std::iter::once;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use serde::Deserialize;
use serde_json::{Value, json};

use super::ceremonies::WebauthnCeremony;
use super::factors::{ShownFactor, check_level, unknown};
use super::service::{AuthService, secrets_of};
use super::session::AuthSession;
use crate::model::account::{UserAccount, UserSecrets};
use crate::model::authenticators::{SentCredential, StoredCredential};
use crate::model::error::AuthFailure;
use crate::model::factors::KeyFactor;
use crate::model::settings::AuthSettings;

/// What clients call this sort of factor.
pub(crate) const WEBAUTHN: &str = "webauthn";

/// A WebAuthn response. The relying party ID and origins are taken from the signed client data.
#[derive(Deserialize, utoipa::ToSchema)]
pub(crate) struct KeyProof {
    credential_response: SentCredential,
}

pub(crate) fn is_key(factor: &Value, id: &str) -> bool {
    factor["id"] == id && factor["factor_type"] == WEBAUTHN
}

impl AuthService {
    /// Asks an authenticator to become this factor, or to show that it is.
    pub(crate) async fn challenge_key(
        &self,
        view: &StateView,
        account: &UserAccount,
        id: &str,
    ) -> Result<Value, AuthFailure> {
        let settings = AuthSettings::of(view)?;
        let keys = secrets_of(view, &account.id)?.key_factors;
        let known = keys.iter().find(|key| key.id == id);
        let ceremony =
            known.map_or(WebauthnCeremony::AddFactor(id), |_| WebauthnCeremony::ShowFactor(id));
        let challenge = self.challenge(ceremony, &settings).await?;
        let (kind, options) = match known {
            Some(key) => ("request", challenge.request_options(once(&key.credential))),
            None => {
                let others = keys.iter().map(|key| &key.credential);
                ("create", challenge.creation_options(account, others, &settings))
            }
        };
        Ok(json!({
            "id": challenge.id,
            "type": WEBAUTHN,
            "expires_at": challenge.expires_at,
            "webauthn": { "type": kind, "credential_options": { "publicKey": options } },
        }))
    }

    /// Checks the answer of an authenticator. The first one makes it the factor.
    pub(crate) async fn check_key(
        &self,
        (account, session): (&UserAccount, &AuthSession),
        secrets: &mut UserSecrets,
        id: &str,
        (challenge, proof): (&str, &KeyProof),
        settings: &AuthSettings,
    ) -> Result<ShownFactor, AuthFailure> {
        if !account.factors.iter().any(|factor| is_key(factor, id)) {
            return Err(unknown().into());
        }
        let place = secrets.key_factors.iter().position(|key| key.id == id);
        let ceremony =
            place.map_or(WebauthnCeremony::AddFactor(id), |_| WebauthnCeremony::ShowFactor(id));
        let sent = &proof.credential_response;
        let domain = self.answered_domain(ceremony, challenge, sent, settings).await?;
        let scope = ceremony.scope(&domain);
        let wrong = || ceremony.refused("Credential verification failed");
        match place {
            Some(place) => {
                if !secrets.key_factors[place].credential.has_signed(sent, scope) {
                    return Err(wrong().into());
                }
            }
            None => {
                // Nothing but the session shows who adds it.
                check_level(account, session)?;
                let credential = StoredCredential::made(sent, scope).ok_or_else(wrong)?;
                secrets.key_factors.push(KeyFactor { id: id.to_owned(), credential });
            }
        }
        let write = ceremony.with_answered(SystemWrite::new(), challenge, self.state.now_ms())?;
        Ok(ShownFactor { is_first: place.is_none(), method: "mfa/webauthn", write })
    }
}
