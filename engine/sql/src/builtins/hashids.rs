//! `id_encode` of the extension `pg_hashids`, for one number and the default alphabet.
//!
//! Hashids turns a number into a short obfuscated string. Every step below is fixed by that
//! algorithm, so that IDs equal those which PostgreSQL generated.

use super::{CallContext, FunctionRegistry};
use crate::base::SqlResult;
use crate::value::SqlValue;

/// The default alphabet without the characters that separate several numbers.
const ALPHABET: [u8; 48] = *b"abdegjklmnopqrvwxyzABDEGJKLMNOPQRVWXYZ1234567890";
/// The number of characters reserved as *guards*, which separate an ID from its padding.
const GUARD_COUNT: usize = 4;
const ID_CHARS_MAX: i64 = 1_024;

/// A deterministic Fisher-Yates shuffle, driven by `salt`.
fn shuffle(alphabet: &mut [u8], salt: &[u8]) {
    let mut sum = 0;
    for (at, (index, code)) in (1..alphabet.len()).rev().zip(salt.iter().enumerate().cycle()) {
        sum += usize::from(*code);
        alphabet.swap(at, (usize::from(*code) + index + sum) % at);
    }
}

fn encode(mut number: u64, salt: &[u8], length_min: usize) -> Vec<u8> {
    let mut characters = ALPHABET;
    shuffle(&mut characters, salt);
    let (guards, alphabet) = characters.split_at_mut(GUARD_COUNT);
    let (hash, base) = ((number % 100) as usize, alphabet.len());
    // The first character seeds another shuffle. The number follows, with the alphabet as its
    // digits.
    let mut id = vec![alphabet[hash % base]];
    let key = [&id[..], salt, alphabet].concat();
    shuffle(alphabet, &key);
    while number > 0 || id.len() == 1 {
        id.insert(1, alphabet[(number % base as u64) as usize]);
        number /= base as u64;
    }
    // Pad to the minimum length: one guard on each side, and then halves of the alphabet.
    if id.len() < length_min {
        id.insert(0, guards[(hash + usize::from(id[0])) % GUARD_COUNT]);
    }
    if id.len() < length_min {
        id.push(guards[(hash + usize::from(id[2])) % GUARD_COUNT]);
    }
    while id.len() < length_min {
        let key = alphabet.to_vec();
        shuffle(alphabet, &key);
        id = [&alphabet[base / 2..], &id, &alphabet[..base / 2]].concat();
        id.drain(..id.len().saturating_sub(length_min) / 2);
        id.truncate(length_min);
    }
    id
}

fn encode_id(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let (salt, length_min) = (a[1].str(), a[2].int());
    if !salt.is_ascii() || !(0..=ID_CHARS_MAX).contains(&length_min) {
        refuse!(
            "this salt or length",
            &format!("Use ASCII, and at most {ID_CHARS_MAX} characters.")
        );
    }
    context.meter().spend(ALPHABET.len() + length_min as usize)?;
    let id = encode(a[0].int() as u64, salt.as_bytes(), length_min as usize);
    Ok(SqlValue::text(id.into_iter().map(char::from).collect::<String>()))
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.add_extension(
        "id_encode",
        "unprinted int8, salt: text = '', length: int4 = 0 -> text",
        encode_id,
    );
}
