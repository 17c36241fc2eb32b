//! The key of Vault's secrets. It is node configuration, and never part of the replicated state or
//! of a backup.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use sha2::{Digest, Sha256};

/// Long enough that random nonces never repeat.
pub(crate) const NONCE_BYTES: usize = 24;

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

    /// Returns the nonce and the ciphertext in Base64. They are valid only for the secret `id`.
    pub(crate) fn encrypt(
        &self,
        id: &str,
        plaintext: &str,
        nonce: [u8; NONCE_BYTES],
    ) -> Option<String> {
        let payload = Payload { msg: plaintext.as_bytes(), aad: id.as_bytes() };
        let ciphertext =
            XChaCha20Poly1305::new(&self.0.into()).encrypt(&nonce.into(), payload).ok()?;
        Some(STANDARD.encode([&nonce[..], &ciphertext].concat()))
    }

    /// Returns `None` unless this key encrypted `stored` for the secret `id`.
    pub(crate) fn decrypt(&self, id: &str, stored: &str) -> Option<String> {
        let bytes = STANDARD.decode(stored).ok()?;
        let (nonce, ciphertext) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        let payload = Payload { msg: ciphertext, aad: id.as_bytes() };
        let cipher = XChaCha20Poly1305::new(&self.0.into());
        String::from_utf8(cipher.decrypt(&(*nonce).into(), payload).ok()?).ok()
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
        let stored = key.encrypt("a", "sesame", [1; NONCE_BYTES]).unwrap();
        assert_eq!(key.decrypt("a", &stored).as_deref(), Some("sesame"));
        assert_eq!(key.decrypt("b", &stored), None);
        assert_eq!(VaultKey::derive("two").decrypt("a", &stored), None);
        assert_eq!(key.decrypt("a", "AAAA"), None);
    }
}
