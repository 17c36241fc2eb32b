//! Ciphers and signatures for guests, as part of `aerodb:functions/system`
//! (`javascript/world.wit`): what would take them long, or what they could do by promise only.

use ring::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, Ed25519KeyPair, RsaKeyPair, UnparsedPublicKey};

/// An AES-GCM key by its length.
fn cipher(key: &[u8]) -> Option<LessSafeKey> {
    let algorithm = match key.len() {
        16 => &aead::AES_128_GCM,
        32 => &aead::AES_256_GCM,
        _ => return None,
    };
    UnboundKey::new(algorithm, key).ok().map(LessSafeKey::new)
}

/// Encrypts `data` in its place; the tag is at the end.
pub(crate) fn sealed(
    key: &[u8],
    nonce: &[u8],
    additional: &[u8],
    mut data: Vec<u8>,
) -> Option<Vec<u8>> {
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    cipher(key)?.seal_in_place_append_tag(nonce, Aad::from(additional), &mut data).ok()?;
    Some(data)
}

/// Decrypts `data` in its place; `None` if it was changed or the key is another.
pub(crate) fn opened(
    key: &[u8],
    nonce: &[u8],
    additional: &[u8],
    mut data: Vec<u8>,
) -> Option<Vec<u8>> {
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let length = cipher(key)?.open_in_place(nonce, Aad::from(additional), &mut data).ok()?.len();
    data.truncate(length);
    Some(data)
}

/// The signature of `data`; `None` if the key is of another kind, or too short.
pub(crate) fn signed(algorithm: &str, key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let random = SystemRandom::new();
    let curve = match algorithm {
        "EdDSA" => {
            let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key).ok()?;
            return Some(pair.sign(data).as_ref().to_vec());
        }
        "ES256" => Some(&signature::ECDSA_P256_SHA256_FIXED_SIGNING),
        "ES384" => Some(&signature::ECDSA_P384_SHA384_FIXED_SIGNING),
        _ => None,
    };
    if let Some(curve) = curve {
        let pair = EcdsaKeyPair::from_pkcs8(curve, key, &random).ok()?;
        return Some(pair.sign(&random, data).ok()?.as_ref().to_vec());
    }
    let padding: &'static dyn signature::RsaEncoding = match algorithm {
        "RS256" => &signature::RSA_PKCS1_SHA256,
        "RS384" => &signature::RSA_PKCS1_SHA384,
        "RS512" => &signature::RSA_PKCS1_SHA512,
        "PS256" => &signature::RSA_PSS_SHA256,
        "PS384" => &signature::RSA_PSS_SHA384,
        "PS512" => &signature::RSA_PSS_SHA512,
        _ => return None,
    };
    let pair = RsaKeyPair::from_pkcs8(key).ok()?;
    let mut signature = vec![0; pair.public().modulus_len()];
    pair.sign(padding, &random, data, &mut signature).ok()?;
    Some(signature)
}

/// Whether `signature` is that of `data` by the owner of `key`.
pub(crate) fn is_signed(algorithm: &str, key: &[u8], data: &[u8], signature: &[u8]) -> bool {
    let algorithm: &'static dyn signature::VerificationAlgorithm = match algorithm {
        "EdDSA" => &signature::ED25519,
        "ES256" => &signature::ECDSA_P256_SHA256_FIXED,
        "ES384" => &signature::ECDSA_P384_SHA384_FIXED,
        // Some webhooks are still signed so.
        "RS1" => &signature::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return false,
    };
    UnparsedPublicKey::new(algorithm, key).verify(data, signature).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_encrypt_and_sign() {
        let (key, nonce) = ([7; 32], [1; 12]);
        let secret = sealed(&key, &nonce, b"to", b"hello".to_vec()).unwrap();
        assert_eq!(secret.len(), 5 + 16);
        assert_eq!(opened(&key, &nonce, b"to", secret.clone()).as_deref(), Some(&b"hello"[..]));
        assert_eq!(opened(&key, &nonce, b"other", secret), None);
        assert_eq!(sealed(&key[..24], &nonce, b"", Vec::new()), None);
        assert_eq!(opened(&key, &nonce, b"", Vec::new()), None);

        let pair = EcdsaKeyPair::generate_pkcs8(
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &SystemRandom::new(),
        );
        let pair = pair.unwrap();
        let signature = signed("ES256", pair.as_ref(), b"data").unwrap();
        // The point is the end of such a key.
        let point = &pair.as_ref()[pair.as_ref().len() - 65..];
        assert!(is_signed("ES256", point, b"data", &signature));
        assert!(!is_signed("ES256", point, b"date", &signature));
        assert_eq!(signed("RS256", pair.as_ref(), b"data"), None);
        assert_eq!(signed("none", pair.as_ref(), b"data"), None);
    }
}
