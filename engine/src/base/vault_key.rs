//! The encryption key for Vault secrets. It is node configuration, and never part of the replicated
//! state or of a backup.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use hmac::{Hmac, Mac};
use sha2::{Digest, Sha256};

/// Long enough that pseudorandom nonces never repeat.
const NONCE_BYTES: usize = 24;

/// A key for XChaCha20-Poly1305.
#[derive(Clone, PartialEq, Eq)]
pub struct VaultKey([u8; 32]);

impl VaultKey {
    /// Derives the key from a random string.
    pub fn derive(material: &str) -> Self {
        Self(
            Sha256::new().chain_update("AeroDB Vault v1:").chain_update(material).finalize().into(),
        )
    }

    /// Lets nodes compare their keys without revealing them.
    pub fn fingerprint(&self) -> String {
        STANDARD.encode(self.derive_subkey("fingerprint"))
    }

    fn derive_subkey(&self, purpose: &str) -> [u8; 32] {
        Sha256::new().chain_update(purpose).chain_update(self.0).finalize().into()
    }

    /// Returns the nonce and the ciphertext, which are valid only for `context`.
    ///
    /// The nonce is an HMAC of the input, as in SIV modes, so the engine needs no randomness. This
    /// reveals only whether two plaintexts of the same context are equal.
    pub(crate) fn encrypt_bytes(&self, context: &str, plaintext: &[u8]) -> Option<Vec<u8>> {
        let mac = Hmac::<Sha256>::new_from_slice(&self.derive_subkey("nonce")).ok()?;
        let digest = mac.chain_update(Sha256::digest(context)).chain_update(plaintext).finalize();
        let nonce = *digest.into_bytes().first_chunk::<NONCE_BYTES>()?;
        let payload = Payload { msg: plaintext, aad: context.as_bytes() };
        let ciphertext =
            XChaCha20Poly1305::new(&self.0.into()).encrypt(&nonce.into(), payload).ok()?;
        Some([&nonce[..], &ciphertext].concat())
    }

    pub(crate) fn decrypt_bytes(&self, context: &str, stored: &[u8]) -> Option<Vec<u8>> {
        let (nonce, ciphertext) = stored.split_first_chunk::<NONCE_BYTES>()?;
        let payload = Payload { msg: ciphertext, aad: context.as_bytes() };
        XChaCha20Poly1305::new(&self.0.into()).decrypt(&(*nonce).into(), payload).ok()
    }

    /// Encrypts `plaintext` and Base64-encodes the result. `context` identifies the record that
    /// will hold it.
    pub fn encrypt(&self, context: &str, plaintext: impl AsRef<[u8]>) -> Option<String> {
        Some(STANDARD.encode(self.encrypt_bytes(context, plaintext.as_ref())?))
    }

    /// Returns `None` unless this key encrypted `stored` for `context`.
    pub fn decrypt(&self, context: &str, stored: &str) -> Option<String> {
        String::from_utf8(self.decrypt_bytes(context, &STANDARD.decode(stored).ok()?)?).ok()
    }
}

impl std::fmt::Debug for VaultKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VaultKey").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decryption_needs_the_same_key_and_id() {
        let key = VaultKey::derive("one");
        let stored = key.encrypt("a", "sesame").unwrap();
        assert_eq!(key.decrypt("a", &stored).as_deref(), Some("sesame"));
        assert_eq!(key.decrypt("b", &stored), None);
        assert_eq!(VaultKey::derive("two").decrypt("a", &stored), None);
        assert_eq!(key.decrypt("a", "AAAA"), None);
    }
}
