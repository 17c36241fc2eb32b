//! Digests, HMAC and PBKDF2.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Digest;

use super::BuiltinResult;

/// The iterations of a derived key, times its blocks. A block is as long as the digest.
const BLOCK_ITERATIONS_MAX: u64 = 2_000_000;
const DERIVED_BYTES_MAX: u32 = 1_024;

/// Evaluates `$body` with the type `$hash` for the hash called `$name`.
macro_rules! with_hash {
    ($name:expr, $hash:ident => $body:expr) => {
        with_hash!(@match $name, $hash, $body, "md5" md5::Md5, "sha1" sha1::Sha1,
            "sha256" sha2::Sha256, "sha384" sha2::Sha384, "sha512" sha2::Sha512)
    };
    (@match $name:expr, $hash:ident, $body:expr, $($known:literal $type:ty),*) => {
        match $name {
            $($known => {
                type $hash = $type;
                $body
            })*
            other => Err(format!("the hash {other:?} is not supported")),
        }
    };
}
pub(super) use with_hash;

/// The digest of `data`, or with a key its HMAC.
pub(super) fn digest(hash: &str, key: Option<&[u8]>, data: &[u8]) -> BuiltinResult {
    with_hash!(hash, H => match key {
        None => Ok(H::digest(data).to_vec()),
        Some(key) => {
            let mac = Hmac::<H>::new_from_slice(key).map_err(|error| error.to_string())?;
            Ok(mac.chain_update(data).finalize().into_bytes().to_vec())
        }
    })
}

pub(super) fn derive_key(
    hash: &str,
    secret: &[u8],
    salt: &[u8],
    iterations: u32,
    bytes: u32,
) -> BuiltinResult {
    with_hash!(hash, H => {
        let blocks = u64::from(bytes).div_ceil(H::output_size() as u64);
        // Each block also hashes the whole salt.
        let work = (u64::from(iterations) + salt.len() as u64 / 128) * blocks;
        if iterations == 0 || bytes > DERIVED_BYTES_MAX || work > BLOCK_ITERATIONS_MAX {
            return Err(format!(
                "PBKDF2 derives at most {DERIVED_BYTES_MAX} bytes, with 1 to \
                 {BLOCK_ITERATIONS_MAX} iterations for all blocks together"
            ));
        }
        let mut key = vec![0; bytes as usize];
        pbkdf2::pbkdf2_hmac::<H>(secret, salt, iterations, &mut key);
        Ok(key)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_their_test_vectors() {
        let md5 = "d41d8cd98f00b204e9800998ecf8427e";
        assert_eq!(hex::encode(digest("md5", None, b"").unwrap()), md5);
        // RFC 4231, test case 2.
        let mac = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        let data = b"what do ya want for nothing?";
        assert_eq!(hex::encode(digest("sha256", Some(b"Jefe"), data).unwrap()), mac);
        assert!(digest("sha3", None, b"").is_err());
        // RFC 6070, the first test.
        let key = "0c60c80f961f0e71f3a9b524af6012062fe037a6";
        assert_eq!(hex::encode(derive_key("sha1", b"password", b"salt", 1, 20).unwrap()), key);
    }

    #[test]
    fn key_derivation_is_bounded() {
        for (iterations, bytes) in [(0, 20), (2_000_001, 20), (1_000_000, 41), (1, 1_025)] {
            assert!(derive_key("sha1", b"a", b"b", iterations, bytes).is_err(), "{iterations}");
        }
    }
}
