//! Keys, signatures and key agreement on P-256, P-384, P-521, Ed25519 and X25519.

use ed25519_dalek::Signer;
use p256::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use p256::elliptic_curve::sec1::ToSec1Point;
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};

use super::{BuiltinResult, hashes};

/// Evaluates `$body` with `$curve` as the crate of the NIST curve called `$name`.
macro_rules! with_nist_curve {
    ($name:expr, $curve:ident => $body:expr) => {
        with_nist_curve!(@match $name, $curve, $body, "P-256" p256, "P-384" p384, "P-521" p521)
    };
    (@match $name:expr, $curve:ident, $body:expr, $($known:literal $module:ident),*) => {
        match $name {
            $($known => {
                use $module as $curve;
                $body
            })*
            other => Err(format!("the curve {other:?} does not support this operation")),
        }
    };
}

fn invalid_key<E>(_: E) -> String {
    "the key is not valid for its curve".to_owned()
}

fn read_short_key(bytes: &[u8]) -> BuiltinResult<[u8; 32]> {
    bytes.try_into().map_err(invalid_key)
}

/// The public point of `secret`.
pub(super) fn compute_point(name: &str, secret: &[u8]) -> BuiltinResult {
    match name {
        "Ed25519" => {
            let key = ed25519_dalek::SigningKey::from_bytes(&read_short_key(secret)?);
            Ok(key.verifying_key().to_bytes().to_vec())
        }
        "X25519" => Ok(x25519(read_short_key(secret)?, X25519_BASEPOINT_BYTES).to_vec()),
        _ => with_nist_curve!(name, curve => {
            let key = curve::SecretKey::from_slice(secret).map_err(invalid_key)?;
            Ok(key.public_key().to_sec1_point(false).as_bytes().to_vec())
        }),
    }
}

/// Validates a point, and returns it uncompressed.
pub(super) fn check_point(name: &str, point: &[u8]) -> BuiltinResult {
    match name {
        "Ed25519" | "X25519" => Ok(read_short_key(point)?.to_vec()),
        _ => with_nist_curve!(name, curve => {
            let key = curve::PublicKey::from_sec1_bytes(point).map_err(invalid_key)?;
            Ok(key.to_sec1_point(false).as_bytes().to_vec())
        }),
    }
}

/// The shared secret of Diffie-Hellman.
pub(super) fn agree(name: &str, secret: &[u8], point: &[u8]) -> BuiltinResult {
    if name == "X25519" {
        let shared = x25519(read_short_key(secret)?, read_short_key(point)?);
        // A point of small order makes the result independent of the secret.
        return if shared == [0; 32] { Err(invalid_key(())) } else { Ok(shared.to_vec()) };
    }
    with_nist_curve!(name, curve => {
        let secret = curve::SecretKey::from_slice(secret).map_err(invalid_key)?;
        let point = curve::PublicKey::from_sec1_bytes(point).map_err(invalid_key)?;
        Ok(secret.diffie_hellman(&point).raw_secret_bytes().to_vec())
    })
}

pub(super) fn sign(name: &str, hash: &str, secret: &[u8], data: &[u8]) -> BuiltinResult {
    if name == "Ed25519" {
        let key = ed25519_dalek::SigningKey::from_bytes(&read_short_key(secret)?);
        return Ok(key.sign(data).to_bytes().to_vec());
    }
    let digest = hashes::digest(hash, None, data)?;
    with_nist_curve!(name, curve => {
        let key = curve::ecdsa::SigningKey::from_slice(secret).map_err(invalid_key)?;
        let signature: curve::ecdsa::Signature = key.sign_prehash(&digest).map_err(invalid_key)?;
        Ok(signature.to_bytes().to_vec())
    })
}

pub(super) fn verify(
    name: &str,
    hash: &str,
    point: &[u8],
    data: &[u8],
    signature: &[u8],
) -> BuiltinResult<bool> {
    if name == "Ed25519" {
        let key = ed25519_dalek::VerifyingKey::from_bytes(&read_short_key(point)?);
        let signature = ed25519_dalek::Signature::from_slice(signature);
        return Ok(key.and_then(|key| key.verify_strict(data, &signature?)).is_ok());
    }
    let digest = hashes::digest(hash, None, data)?;
    with_nist_curve!(name, curve => {
        let key = curve::ecdsa::VerifyingKey::from_sec1_bytes(point).map_err(invalid_key)?;
        let signature = curve::ecdsa::Signature::from_slice(signature);
        Ok(signature.and_then(|signature| key.verify_prehash(&digest, &signature)).is_ok())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_cover_their_data() {
        for (name, bytes) in [("P-256", 32), ("P-384", 48), ("P-521", 66), ("Ed25519", 32)] {
            let secret = vec![1; bytes];
            let point = compute_point(name, &secret).unwrap();
            let signature = sign(name, "sha1", &secret, b"data").unwrap();
            assert_eq!(verify(name, "sha1", &point, b"data", &signature), Ok(true), "{name}");
            assert_eq!(verify(name, "sha1", &point, b"date", &signature), Ok(false), "{name}");
            assert_eq!(verify(name, "sha1", &point, b"data", &[]), Ok(false), "{name}");
        }
    }

    #[test]
    fn invalid_points_are_refused() {
        assert!(check_point("P-256", &[4; 65]).is_err());
        assert!(agree("P-256", &[1; 32], &[4; 65]).is_err());
        assert!(agree("X25519", &[1; 32], &[0; 32]).is_err());
    }
}
