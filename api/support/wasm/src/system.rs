//! What the JavaScript engine lacks, as `aerodb:functions/system` (`javascript/world.wit`): forms
//! of Unicode, time zones, and digests at once instead of by promise. Ciphers and signatures are in
//! `keys`.

use std::num::NonZeroU32;

use jiff::Timestamp;
use jiff::tz::{self, TimeZone};
use md5::{Digest, Md5};
use ring::{digest, hmac, pbkdf2};
use unicode_normalization::UnicodeNormalization;
use wasmtime::component::Linker;
use wasmtime::{Result, StoreContextMut, format_err};

use crate::host::GuestHost;
use crate::keys::{is_signed, opened, sealed, signed};

const INTERFACE: &str = "aerodb:functions/system";
/// Rounds of a derived key. The guest cannot be ended while they run.
const ITERATIONS_MAX: u32 = 1_000_000;
/// Rounds of all blocks of a derived key: one has as many bytes as the digest.
const BLOCK_ITERATIONS_MAX: u64 = 2_000_000;
/// Bytes of a normalized text, which is made outside of the guest's memory.
const NORMALIZED_BYTES_MAX: usize = 32 << 20;
/// Bytes of a derived key.
const DERIVED_BYTES_MAX: u32 = 1_024;

pub(crate) fn add_to_linker(linker: &mut Linker<GuestHost>) -> Result<()> {
    let mut interface = linker.instance(INTERFACE)?;
    interface.func_wrap(
        "normalize",
        |_: StoreContextMut<'_, GuestHost>, (text, form): (String, String)| {
            let normal = normalized(&text, &form, NORMALIZED_BYTES_MAX);
            Ok((normal.ok_or_else(|| format_err!("the string is too long to normalize"))?,))
        },
    )?;
    interface.func_wrap("zone-name", |_: StoreContextMut<'_, GuestHost>, (name,): (String,)| {
        Ok((zone_name(&name),))
    })?;
    interface.func_wrap(
        "zone-offset",
        |_: StoreContextMut<'_, GuestHost>, (name, unix_ms): (String, f64)| {
            Ok((zone_offset(&name, unix_ms),))
        },
    )?;
    interface.func_wrap("zones", |_: StoreContextMut<'_, GuestHost>, (): ()| {
        let names = tz::db().available().map(|name| name.as_str().to_owned());
        Ok((names.collect::<Vec<String>>(),))
    })?;
    interface.func_wrap(
        "digest",
        |_: StoreContextMut<'_, GuestHost>,
         (algorithm, key, data): (String, Option<Vec<u8>>, Vec<u8>)| {
            Ok((digested(&algorithm, key.as_deref(), &data),))
        },
    )?;
    interface.func_wrap(
        "derive",
        |_: StoreContextMut<'_, GuestHost>,
         (algorithm, secret, salt, iterations, bytes): (String, Vec<u8>, Vec<u8>, u32, u32)| {
            Ok((derived(&algorithm, &secret, &salt, iterations, bytes),))
        },
    )?;
    interface.func_wrap(
        "seal",
        |_: StoreContextMut<'_, GuestHost>,
         (key, nonce, additional, data): (Vec<u8>, Vec<u8>, Vec<u8>, Vec<u8>)| {
            Ok((sealed(&key, &nonce, &additional, data),))
        },
    )?;
    interface.func_wrap(
        "open",
        |_: StoreContextMut<'_, GuestHost>,
         (key, nonce, additional, data): (Vec<u8>, Vec<u8>, Vec<u8>, Vec<u8>)| {
            Ok((opened(&key, &nonce, &additional, data),))
        },
    )?;
    interface.func_wrap(
        "sign",
        |_: StoreContextMut<'_, GuestHost>, (algorithm, key, data): (String, Vec<u8>, Vec<u8>)| {
            Ok((signed(&algorithm, &key, &data),))
        },
    )?;
    interface.func_wrap(
        "verify",
        |_: StoreContextMut<'_, GuestHost>,
         (algorithm, key, data, signature): (String, Vec<u8>, Vec<u8>, Vec<u8>)| {
            Ok((is_signed(&algorithm, &key, &data, &signature),))
        },
    )
}

/// A form of `text`; `None` if it has more than `bytes_max`. It may be many times as long.
fn normalized(text: &str, form: &str, bytes_max: usize) -> Option<String> {
    match form {
        "NFD" => collected(text.nfd(), bytes_max),
        "NFKC" => collected(text.nfkc(), bytes_max),
        "NFKD" => collected(text.nfkd(), bytes_max),
        _ => collected(text.nfc(), bytes_max),
    }
}

fn collected(characters: impl Iterator<Item = char>, bytes_max: usize) -> Option<String> {
    let mut text = String::new();
    for character in characters {
        text.push(character);
        if text.len() > bytes_max {
            return None;
        }
    }
    Some(text)
}

fn zone_name(name: &str) -> Option<String> {
    TimeZone::get(name).ok()?.iana_name().map(str::to_owned)
}

/// Seconds east of UTC, and the abbreviation. UTC for a zone that is not known.
fn zone_offset(name: &str, unix_ms: f64) -> (i32, String) {
    let zone = TimeZone::get(name).unwrap_or(TimeZone::UTC);
    // The guest has dates only within the range of both.
    let time = Timestamp::from_millisecond(unix_ms as i64).unwrap_or_default();
    let info = zone.to_offset_info(time);
    (info.offset().seconds(), info.abbreviation().to_owned())
}

/// The digest of `data`, or with a key its HMAC.
fn digested(algorithm: &str, key: Option<&[u8]>, data: &[u8]) -> Option<Vec<u8>> {
    if let Some(key) = key {
        let algorithm = match algorithm {
            "sha1" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            "sha256" => hmac::HMAC_SHA256,
            "sha384" => hmac::HMAC_SHA384,
            "sha512" => hmac::HMAC_SHA512,
            _ => return None,
        };
        return Some(hmac::sign(&hmac::Key::new(algorithm, key), data).as_ref().to_vec());
    }
    let algorithm = match algorithm {
        "md5" => return Some(Md5::digest(data).to_vec()),
        "sha1" => &digest::SHA1_FOR_LEGACY_USE_ONLY,
        "sha256" => &digest::SHA256,
        "sha384" => &digest::SHA384,
        "sha512" => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(algorithm, data).as_ref().to_vec())
}

/// A key made of a secret by PBKDF2.
fn derived(
    algorithm: &str,
    secret: &[u8],
    salt: &[u8],
    iterations: u32,
    bytes: u32,
) -> Option<Vec<u8>> {
    let (algorithm, block_bytes) = match algorithm {
        "sha1" => (pbkdf2::PBKDF2_HMAC_SHA1, 20),
        "sha256" => (pbkdf2::PBKDF2_HMAC_SHA256, 32),
        "sha384" => (pbkdf2::PBKDF2_HMAC_SHA384, 48),
        "sha512" => (pbkdf2::PBKDF2_HMAC_SHA512, 64),
        _ => return None,
    };
    let iterations = NonZeroU32::new(iterations).filter(|rounds| rounds.get() <= ITERATIONS_MAX)?;
    let blocks = u64::from(bytes.div_ceil(block_bytes));
    if bytes > DERIVED_BYTES_MAX || u64::from(iterations.get()) * blocks > BLOCK_ITERATIONS_MAX {
        return None;
    }
    let mut key = vec![0; usize::try_from(bytes).ok()?];
    pbkdf2::derive(algorithm, iterations, salt, secret, &mut key);
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_get_digests() {
        assert_eq!(
            hex::encode(digested("md5", None, b"").unwrap()),
            "d41d8cd98f00b204e9800998ecf8427e"
        );
        let sha1 = "da39a3ee5e6b4b0d3255bfef95601890afd80709";
        assert_eq!(hex::encode(digested("sha1", None, b"").unwrap()), sha1);
        // RFC 4231, test case 2.
        let mac = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        let data = b"what do ya want for nothing?";
        assert_eq!(hex::encode(digested("sha256", Some(b"Jefe"), data).unwrap()), mac);
        assert_eq!(digested("sha3", None, b""), None);
        // RFC 6070, the first test.
        let key = "0c60c80f961f0e71f3a9b524af6012062fe037a6";
        assert_eq!(hex::encode(derived("sha1", b"password", b"salt", 1, 20).unwrap()), key);
        assert_eq!(derived("sha1", b"password", b"salt", ITERATIONS_MAX + 1, 20), None);
        assert_eq!(derived("sha1", b"password", b"salt", 0, 20), None);
        // Each block takes all rounds again.
        assert_eq!(derived("sha1", b"password", b"salt", ITERATIONS_MAX, 41), None);
    }

    #[test]
    fn guests_get_time_zones_and_unicode_forms() {
        assert_eq!(zone_name("europe/oslo").as_deref(), Some("Europe/Oslo"));
        assert_eq!(zone_name("Europe/Nowhere"), None);
        // In July 2026, and in January.
        assert_eq!(zone_offset("Europe/Oslo", 1_782_950_400_000.0), (7_200, "CEST".into()));
        assert_eq!(zone_offset("America/New_York", 1_767_225_600_000.0), (-18_000, "EST".into()));
        for (text, form, expected) in
            [("é", "NFD", "e\u{301}"), ("e\u{301}", "NFC", "é"), ("ﬁ", "NFKC", "fi")]
        {
            assert_eq!(normalized(text, form, 3).as_deref(), Some(expected), "{form}");
        }
        // One character of three bytes becomes 18 of 33.
        assert_eq!(normalized("\u{fdfa}", "NFKD", 32), None);
    }
}
