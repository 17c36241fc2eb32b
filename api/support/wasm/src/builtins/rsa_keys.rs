//! RSA signatures, OAEP encryption and key generation.

use std::ops::RangeInclusive;

use rsa::pkcs8::EncodePrivateKey;
use rsa::{BoxedUint, Oaep, Pkcs1v15Sign, PrivateKey, Pss, PublicKey};

use super::BuiltinResult;
use super::hashes::{digest, with_hash};

/// A larger key takes many seconds to generate.
const GENERATED_BITS: RangeInclusive<u32> = 1_024..=4_096;
/// A number of a key is no longer than the largest modulus, with a leading zero.
const NUMBER_BYTES_MAX: usize = PublicKey::MAX_SIZE / 8 + 1;

#[derive(Clone, Copy)]
pub(super) enum RsaScheme {
    Pkcs1,
    Pss { salt_bytes: Option<usize> },
}

impl RsaScheme {
    pub(super) fn parse(name: &str, salt_bytes: Option<u32>) -> Option<Self> {
        match name {
            "RSASSA-PKCS1-v1_5" => Some(Self::Pkcs1),
            // No key has room for a longer salt, which would be allocated before it is refused.
            "RSA-PSS" => Some(Self::Pss {
                salt_bytes: salt_bytes.map(|bytes| NUMBER_BYTES_MAX.min(bytes as usize)),
            }),
            _ => None,
        }
    }
}

fn describe(error: impl std::fmt::Display) -> String {
    format!("RSA: {error}")
}

fn read_number(key: &[Vec<u8>], position: usize) -> BuiltinResult<BoxedUint> {
    match key.get(position) {
        Some(bytes) if (1..=NUMBER_BYTES_MAX).contains(&bytes.len()) => {
            Ok(BoxedUint::from_be_slice_vartime(bytes))
        }
        _ => Err(format!("the RSA key is incomplete, or exceeds {} bits", PublicKey::MAX_SIZE)),
    }
}

fn read_public_key(key: &[Vec<u8>]) -> BuiltinResult<PublicKey> {
    PublicKey::new(read_number(key, 0)?, read_number(key, 1)?).map_err(describe)
}

fn read_private_key(key: &[Vec<u8>]) -> BuiltinResult<PrivateKey> {
    let [n, e, d, p, q] = [0, 1, 2, 3, 4].map(|position| read_number(key, position));
    PrivateKey::from_components(n?, e?, d?, vec![p?, q?]).map_err(describe)
}

pub(super) fn sign(scheme: RsaScheme, hash: &str, key: &[Vec<u8>], data: &[u8]) -> BuiltinResult {
    let key = read_private_key(key)?;
    let digest = digest(hash, None, data)?;
    let random = &mut rand::rng();
    with_hash!(hash, H => match scheme {
        RsaScheme::Pkcs1 => key.sign_with_rng(random, Pkcs1v15Sign::new::<H>(), &digest),
        RsaScheme::Pss { salt_bytes } => {
            key.sign_with_rng(random, Pss { salt_len: salt_bytes, ..Pss::<H>::new() }, &digest)
        }
    }
    .map_err(describe))
}

pub(super) fn verify(
    scheme: RsaScheme,
    hash: &str,
    key: &[Vec<u8>],
    data: &[u8],
    signature: &[u8],
) -> BuiltinResult<bool> {
    let key = read_public_key(key)?;
    let digest = digest(hash, None, data)?;
    if signature.len() > NUMBER_BYTES_MAX {
        return Ok(false);
    }
    with_hash!(hash, H => Ok(match scheme {
        RsaScheme::Pkcs1 => key.verify(Pkcs1v15Sign::new::<H>(), &digest, signature),
        RsaScheme::Pss { salt_bytes } => {
            key.verify(Pss { salt_len: salt_bytes, ..Pss::<H>::new() }, &digest, signature)
        }
    }
    .is_ok()))
}

pub(super) fn encrypt(hash: &str, key: &[Vec<u8>], label: Vec<u8>, data: &[u8]) -> BuiltinResult {
    let key = read_public_key(key)?;
    with_hash!(hash, H => {
        key.encrypt(&mut rand::rng(), Oaep::<H>::new_with_label(label), data).map_err(describe)
    })
}

pub(super) fn decrypt(hash: &str, key: &[Vec<u8>], label: Vec<u8>, data: &[u8]) -> BuiltinResult {
    let key = read_private_key(key)?;
    with_hash!(hash, H => {
        let padding = Oaep::<H>::new_with_label(label);
        key.decrypt_blinded(&mut rand::rng(), padding, data).map_err(describe)
    })
}

/// A new private key in PKCS #8.
pub(super) fn generate(bits: u32, exponent: &[u8]) -> BuiltinResult {
    let exponent = exponent
        .iter()
        .try_fold(0_u32, |number, byte| Some(number.checked_mul(256)? + u32::from(*byte)));
    let Some(exponent @ (3 | 65_537)) = exponent else {
        return Err("the public exponent of a new RSA key must be 3 or 65537".to_owned());
    };
    if !GENERATED_BITS.contains(&bits) {
        let (least, most) = GENERATED_BITS.into_inner();
        return Err(format!("a new RSA key must have {least} to {most} bits, not {bits}"));
    }
    let key = PrivateKey::new_with_exp(&mut rand::rng(), bits as usize, exponent.into());
    Ok(key.map_err(describe)?.to_pkcs8_der().map_err(describe)?.as_bytes().to_vec())
}
