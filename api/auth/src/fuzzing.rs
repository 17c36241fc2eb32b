//! The entry points of the fuzz target into private parsers. Not part of the interface.

use crate::model::authenticators::{CredentialScope, SentCredential, StoredCredential};

/// Registers a WebAuthn credential, given as JSON, and then signs in with the same JSON. Returns
/// whether the registration is accepted for `domain`.
pub fn register_and_sign_in(credential: &[u8], domain: &str) -> bool {
    let Ok(sent) = serde_json::from_slice::<SentCredential>(credential) else { return false };
    drop((sent.client_data(), sent.user()));
    let scope = CredentialScope { domain, needs_owner: false };
    let Some(mut stored) = StoredCredential::made(&sent, scope) else { return false };
    stored.has_signed(&sent, scope);
    true
}
