//! The built-ins of JavaScript that run on the host (`javascript/world.wit`).
//!
//! They run on the invocation's thread, so their CPU time counts against it. They read large inputs
//! in place, and count large outputs as its memory. The invocation cannot be interrupted inside
//! one, so each bounds its own work.

mod ciphers;
mod compression;
mod curves;
mod hashes;
mod rsa_keys;
mod text;

use std::sync::Arc;

use wasmtime::component::{Linker, WasmList};
use wasmtime::{Result, StoreContextMut};

use crate::host::GuestHost;
use crate::memory::MemoryAccount;
use ciphers::AesOperation;
pub(crate) use compression::Codecs;
use rsa_keys::RsaScheme;

/// The result of a built-in, or the message of the exception that it throws.
type BuiltinResult<T = Vec<u8>> = std::result::Result<T, String>;
/// Bytes in the guest's memory.
type GuestBytes = WasmList<u8>;
/// The numbers of an RSA key, or the secret or point of a curve.
type KeyParts = Vec<Vec<u8>>;

/// The state of a store whose guest can call built-ins.
pub(crate) trait BuiltinHost: 'static {
    fn account(&self) -> &Arc<MemoryAccount>;
}

fn read_only_part(key: &[Vec<u8>]) -> BuiltinResult<&[u8]> {
    match key {
        [part] => Ok(part),
        _ => Err("the key does not belong to a curve".to_owned()),
    }
}

/// Adds the built-ins whose results depend only on their arguments, which an image may contain.
pub(crate) fn add_pure_to_linker<T: BuiltinHost>(linker: &mut Linker<T>) -> Result<()> {
    text::add_to_linker(linker)?;
    let mut interface = linker.instance("aerodb:functions/cryptography")?;
    interface.func_wrap(
        "digest",
        |host: StoreContextMut<'_, T>, parameters: (String, Option<GuestBytes>, GuestBytes)| {
            let (hash, key, data) = parameters;
            let key = key.map(|key| key.as_le_slice(&host));
            Ok((hashes::digest(&hash, key, data.as_le_slice(&host)),))
        },
    )?;
    interface.func_wrap(
        "pbkdf2",
        |host: StoreContextMut<'_, T>, parameters: (String, GuestBytes, GuestBytes, u32, u32)| {
            let (hash, secret, salt, iterations, bytes) = parameters;
            let secret = secret.as_le_slice(&host);
            Ok((hashes::derive_key(&hash, secret, salt.as_le_slice(&host), iterations, bytes),))
        },
    )?;
    interface.func_wrap(
        "aes",
        |host: StoreContextMut<'_, T>,
         parameters: (String, bool, GuestBytes, GuestBytes, GuestBytes, u32, GuestBytes)| {
            let (mode, encrypts, key, iv, additional, tag_bytes, data) = parameters;
            let operation = AesOperation {
                mode: &mode,
                encrypts,
                key: key.as_le_slice(&host),
                iv: iv.as_le_slice(&host),
                additional: additional.as_le_slice(&host),
                tag_bytes: tag_bytes as usize,
            };
            let held = host.data().account().hold(data.len()).map_err(|limit| limit.to_string());
            Ok((held.and_then(|_held| operation.apply(data.as_le_slice(&host))),))
        },
    )?;
    interface.func_wrap("public-point", |_, (curve, secret): (String, Vec<u8>)| {
        Ok((curves::compute_point(&curve, &secret),))
    })?;
    interface.func_wrap("check-point", |_, (curve, point): (String, Vec<u8>)| {
        Ok((curves::check_point(&curve, &point),))
    })?;
    interface.func_wrap("agree", |_, (curve, secret, point): (String, Vec<u8>, Vec<u8>)| {
        Ok((curves::agree(&curve, &secret, &point),))
    })?;
    interface.func_wrap(
        "verify",
        |host: StoreContextMut<'_, T>,
         parameters: (String, String, Option<u32>, KeyParts, GuestBytes, GuestBytes)| {
            let (scheme, hash, salt_bytes, key, data, signature) = parameters;
            let data = data.as_le_slice(&host);
            let signature = signature.as_le_slice(&host);
            Ok((match RsaScheme::parse(&scheme, salt_bytes) {
                Some(scheme) => rsa_keys::verify(scheme, &hash, &key, data, signature),
                None => read_only_part(&key)
                    .and_then(|point| curves::verify(&scheme, &hash, point, data, signature)),
            },))
        },
    )?;
    interface.func_wrap(
        "decrypt-rsa",
        |_, (hash, key, label, data): (String, KeyParts, Vec<u8>, Vec<u8>)| {
            Ok((rsa_keys::decrypt(&hash, &key, label, &data),))
        },
    )
}

/// Adds all built-ins.
pub(crate) fn add_to_linker(linker: &mut Linker<GuestHost>) -> Result<()> {
    add_pure_to_linker(linker)?;
    compression::add_to_linker(linker)?;
    let mut interface = linker.instance("aerodb:functions/randomized")?;
    interface.func_wrap(
        "sign",
        |host: StoreContextMut<'_, GuestHost>,
         parameters: (String, String, Option<u32>, KeyParts, GuestBytes)| {
            let (scheme, hash, salt_bytes, key, data) = parameters;
            let data = data.as_le_slice(&host);
            Ok((match RsaScheme::parse(&scheme, salt_bytes) {
                Some(scheme) => rsa_keys::sign(scheme, &hash, &key, data),
                None => read_only_part(&key)
                    .and_then(|secret| curves::sign(&scheme, &hash, secret, data)),
            },))
        },
    )?;
    interface.func_wrap(
        "encrypt-rsa",
        |_, (hash, key, label, data): (String, KeyParts, Vec<u8>, Vec<u8>)| {
            Ok((rsa_keys::encrypt(&hash, &key, label, &data),))
        },
    )?;
    interface.func_wrap("generate-rsa", |_, (bits, exponent): (u32, Vec<u8>)| {
        Ok((rsa_keys::generate(bits, &exponent),))
    })
}
