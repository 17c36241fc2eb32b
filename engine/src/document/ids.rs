//! Encodes SQL primary keys as document IDs, which are strings. Stored IDs depend on these formats,
//! so they must never change.
//!
//! Integers are zero-padded, so that their IDs sort numerically. Most have 16 digits. Larger ones
//! have a prefix and 19 digits. Negative ones have another prefix and their offset from `i64::MIN`.

use std::fmt::{Display, Write};

use percent_encoding::percent_encode_byte;
use sha2::{Digest, Sha256};

use crate::document::input::ID_BYTES_MAX;
use crate::storage::state::row_cell::fill_digits;

/// The digits of an integer ID without a prefix.
pub const INTEGER_ID_DIGITS: usize = 16;
/// The smallest integer that needs more than `INTEGER_ID_DIGITS` digits.
const LARGE_MIN: i64 = 10_i64.pow(INTEGER_ID_DIGITS as u32);
/// The digits after a prefix.
const PREFIXED_DIGITS: usize = 19;
/// `NEGATIVE_PREFIX` sorts before all digits, and `LARGE_PREFIX` after them. No integer literal
/// starts with either.
const NEGATIVE_PREFIX: &str = "-:";
const LARGE_PREFIX: &str = ":";
/// The length to which a key's SHA-256 digest is truncated.
const DIGEST_BYTES: usize = 16;
/// The capacity that is reserved for the ID of a composite key.
const TYPICAL_KEY_BYTES: usize = 32;

/// The ID of an integer key. IDs sort as their integers do.
pub fn format_integer_id(number: i64) -> String {
    match number {
        ..0 => format!("{NEGATIVE_PREFIX}{:0PREFIXED_DIGITS$}", number.abs_diff(i64::MIN)),
        // Every lookup and insert by an integer key runs this, and `format!` pads slowly.
        0..LARGE_MIN => {
            let mut digits = [0; INTEGER_ID_DIGITS];
            fill_digits(&mut digits, number.cast_unsigned());
            String::from_utf8_lossy(&digits).into_owned()
        }
        _ => format!("{LARGE_PREFIX}{number:0PREFIXED_DIGITS$}"),
    }
}

/// The inverse of [`format_integer_id`]. Any other spelling of an integer is `None`.
pub fn parse_integer_id(id: &str) -> Option<i64> {
    let parse = |digits: &str, length: usize| {
        let is_valid = digits.len() == length && digits.bytes().all(|byte| byte.is_ascii_digit());
        if is_valid { digits.parse::<i64>().ok() } else { None }
    };
    if let Some(digits) = id.strip_prefix(NEGATIVE_PREFIX) {
        parse(digits, PREFIXED_DIGITS).map(|offset| i64::MIN + offset)
    } else if let Some(digits) = id.strip_prefix(LARGE_PREFIX) {
        parse(digits, PREFIXED_DIGITS).filter(|number| *number >= LARGE_MIN)
    } else {
        parse(id, INTEGER_ID_DIGITS)
    }
}

/// The ID of a composite key: its escaped values joined by `:`, or their digest if that is too
/// long.
pub fn join_key(parts: impl Iterator<Item = impl Display> + Clone) -> String {
    let is_escaped = |(at, character): (usize, char)| {
        matches!(character, ':' | '%') || character.is_control() || at == 0 && character == '_'
    };
    let mut id = String::with_capacity(TYPICAL_KEY_BYTES);
    for (position, part) in parts.clone().enumerate() {
        if position > 0 {
            id.push(':');
        }
        let start = id.len();
        write!(id, "{part}").expect("writing to a string cannot fail");
        if !id[start..].char_indices().any(is_escaped) {
            continue;
        }
        for (at, character) in id.split_off(start).char_indices() {
            if is_escaped((at, character)) {
                id.extend(character.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte));
            } else {
                id.push(character);
            }
        }
    }
    if id.len() <= ID_BYTES_MAX {
        return id;
    }
    let parts: Vec<String> = parts.map(|part| part.to_string()).collect();
    digest_key(parts.iter().map(|part| Some(part.as_str())))
}

/// The shortest spelling of a decimal number: `1.5` for `1.50`, and `2` for `2.0`.
pub fn trim_decimal_id(id: &str) -> &str {
    if id.contains('.') { id.trim_end_matches('0').trim_end_matches('.') } else { id }
}

/// A narrow range of IDs that contains every spelling of a decimal number. The spellings differ
/// only in trailing zeros, so they are adjacent.
pub(crate) fn span_decimal_id(id: &str) -> std::ops::Range<String> {
    const ABOVE_ALL_ZEROS: &str = "00000000000000000001";
    let shortest = trim_decimal_id(id);
    let point = if shortest.contains('.') { "" } else { "." };
    shortest.to_owned()..format!("{shortest}{point}{ABOVE_ALL_ZEROS}")
}

/// An ID that is a digest of `values`.
pub fn digest_key<'v>(values: impl Iterator<Item = Option<&'v str>>) -> String {
    let mut hash = Sha256::new();
    for value in values {
        // The length distinguishes `ab, c` from `a, bc`, and null from an empty string.
        hash.update(value.map_or(u64::MAX, |value| value.len() as u64).to_be_bytes());
        hash.update(value.unwrap_or_default());
    }
    hex::encode(&hash.finalize()[..DIGEST_BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn composite_ids_never_change() {
        for (parts, id) in [
            (["a", "b"], "a:b"),
            (["", ""], ":"),
            (["a:b", "50%"], "a%3Ab:50%25"),
            (["_a_", "__"], "%5Fa_:%5F_"),
            (["\0\n\u{1f}", "\u{7f}\u{80}\u{9f}"], "%00%0A%1F:%7F%C2%80%C2%9F"),
            (["ä\u{a0}😀", " /+?#&=~\""], "ä\u{a0}😀: /+?#&=~\""),
        ] {
            assert_eq!(join_key(parts.iter()), id);
        }
        assert_eq!(
            join_key(["a".repeat(128), "b".to_owned()].iter()),
            "4e1a967bccc8a191c0a3d4741817e392"
        );
        assert_eq!(digest_key([Some(""), None].into_iter()), "787979ee6a78d79a5c6cf1f3ede7cb1d");
    }

    #[test]
    fn integer_ids_are_fixed_and_sort_as_strings() {
        let ids = [
            (i64::MIN, "-:0000000000000000000"),
            (-1, "-:9223372036854775807"),
            (0, "0000000000000000"),
            (LARGE_MIN - 1, "9999999999999999"),
            (LARGE_MIN, ":0010000000000000000"),
            (i64::MAX, ":9223372036854775807"),
        ];
        assert!(ids.is_sorted_by_key(|pair| pair.1));
        for (number, id) in ids {
            assert_eq!((&*format_integer_id(number), parse_integer_id(id)), (id, Some(number)));
        }
        for other in ["42", "+000000000000042", ":0000000000000000042", "-:9223372036854775808"] {
            assert_eq!(parse_integer_id(other), None, "{other}");
        }
    }
}
