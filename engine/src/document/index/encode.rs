//! The order-preserving encoding of values in index keys.
//!
//! Two values have the same bytes exactly if [`Value::equals`] says that they are equal, and
//! otherwise the bytes compare as [`Value::compare`] does. No encoding is a prefix of another, so
//! encodings can follow each other.
//!
//! ```text
//! null    10
//! false   20          true 21
//! number  30 float:8 rest:2
//! decimal 30 float:8 ff ff key  unless it equals an integer or a float
//! string  40 bytes 00 01       a zero byte is escaped as 00 ff
//! array   50 elements 01
//! object  60 (key value)… 01   sorted by key; keys are encoded as strings
//! ```
//!
//! Tags are hexadecimal, and `:8` is a length in bytes. A number is split into `float`, the
//! greatest `f64` that does not exceed it, and `rest`, the remainder of an integer that is too
//! large for an `f64` to hold exactly.
//!
//! In a descending field every byte is inverted, which decoders undo by XOR with `flip`.
//! [`has_unordered_key`] describes the one exception to the order.
//!
//! This is the *plain* encoding. The decoders also read that of `compact.rs`.

use super::compact::{self, CompactHeader, FORM_MASK};
use crate::document::json::{DecimalNumber, Value};
use crate::storage::state::entry_role::EntryRole;

const END: u8 = 0x01;
pub(super) const NULL: u8 = 0x10;
const FALSE: u8 = 0x20;
const TRUE: u8 = 0x21;
pub(super) const NUMBER: u8 = 0x30;
pub(super) const STRING: u8 = 0x40;
const ARRAY: u8 = 0x50;
const OBJECT: u8 = 0x60;
/// The value of `rest` that marks a decimal, whose sort key follows.
const DECIMAL_REST: u16 = u16::MAX;
/// The bytes of a number up to the end of its float.
pub(crate) const FLOAT_END: usize = 9;
/// The terminator of an encoded string.
pub(crate) const STRING_END: &[u8] = &[0, END];
/// How the encoding of a multidimensional array starts.
pub(super) const NESTED_ARRAY_START: &[u8] = &[ARRAY, ARRAY];

/// Appends `value`.
pub(crate) fn encode(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null | Value::Verbatim(_) => out.push(NULL),
        Value::Bool(false) => out.push(FALSE),
        Value::Bool(true) => out.push(TRUE),
        Value::Int(int) => encode_integer(i128::from(*int), out),
        Value::UInt(int) => encode_integer(i128::from(*int), out),
        Value::Float(float) => encode_number(*float, 0, out),
        Value::Decimal(decimal) => match decimal.to_primitive() {
            Some(equal) => encode(&equal, out),
            None => {
                encode_number(decimal.round_down(), DECIMAL_REST, out);
                out.extend(decimal.sort_key());
            }
        },
        Value::String(text) => encode_string(text, out),
        Value::Array(items) => {
            out.push(ARRAY);
            items.iter().for_each(|item| encode(item, out));
            out.push(END);
        }
        Value::Object(entries) => {
            out.push(OBJECT);
            let mut pairs: Vec<_> = entries.iter().collect();
            pairs.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            for (key, value) in pairs {
                encode_string(key, out);
                encode(value, out);
            }
            out.push(END);
        }
    }
}

/// Whether `value` has a magnitude from 2^53 to 2^64, where several integers round to one float.
pub(crate) fn shares_float(value: &Value) -> bool {
    let magnitudes = (1_u64 << f64::MANTISSA_DIGITS) as f64..=u64::MAX as f64;
    value.to_float().is_some_and(|float| magnitudes.contains(&float.abs()))
}

/// Whether `value` is a decimal whose key is out of order. Above 2^53, several integers share a
/// float and have consecutive keys, so a decimal between them sorts after all of them.
pub(crate) fn has_unordered_key(value: &Value) -> bool {
    matches!(value, Value::Decimal(it) if shares_float(value) && it.to_primitive().is_none())
}

fn encode_integer(int: i128, out: &mut Vec<u8>) {
    // Every integer value is below 2^64, so its float converts back to `i128` exactly.
    let nearest = int as f64;
    let below = if nearest as i128 > int { nearest.next_down() } else { nearest };
    // There are at most 2^11 integers between two adjacent floats below 2^64.
    encode_number(below, (int - below as i128) as u16, out);
}

fn encode_number(float: f64, rest: u16, out: &mut Vec<u8>) {
    debug_assert!(float.is_finite(), "a float value is finite");
    // 0.0 and -0.0 are the same number.
    let bits = if float == 0.0 { 0 } else { float.to_bits() };
    // Set the sign bit of a non-negative number and invert all bits of a negative one, so that the
    // bits sort as the numbers do.
    let ordered = if bits >> 63 == 0 { bits | (1 << 63) } else { !bits };
    out.push(NUMBER);
    out.extend_from_slice(&ordered.to_be_bytes());
    out.extend_from_slice(&rest.to_be_bytes());
}

fn encode_string(text: &str, out: &mut Vec<u8>) {
    string_start(text, out);
    out.extend_from_slice(STRING_END);
}

/// Appends a string by its bytes or by its linguistic sort key, which cannot be decoded.
pub(super) fn encode_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(STRING);
    for &byte in bytes {
        out.push(byte);
        out.extend((byte == 0).then_some(u8::MAX));
    }
    out.extend_from_slice(STRING_END);
}

/// Decodes the first value of `bytes` into `value` and returns its length. Returns `None` if the
/// encoding does not preserve the exact value (see [`EntryRole`](super::EntryRole)).
///
/// `inverted` means that the field is descending. `1.0` and `1` have the same encoding, so
/// `whole_float` says whether to decode a whole number as a float.
pub(crate) fn decode(
    bytes: &[u8],
    inverted: bool,
    whole_float: bool,
    value: &mut Value,
) -> Option<usize> {
    let flip = if inverted { 0xff } else { 0 };
    let byte = |at: usize| bytes.get(at).map(|byte| byte ^ flip);
    let (found, length) = match byte(0)? {
        NULL => (Value::Null, 1),
        FALSE => (Value::Bool(false), 1),
        TRUE => (Value::Bool(true), 1),
        NUMBER => {
            // A number has 11 bytes: the tag, 8 of `float` and 2 of `rest`.
            let (float, rest) = bytes.get(1..11)?.split_first_chunk()?;
            let (float, rest) =
                (u64::from_be_bytes(*float), u16::from_be_bytes(rest.try_into().ok()?));
            let (flip_float, flip_rest) = if inverted { (u64::MAX, u16::MAX) } else { (0, 0) };
            if rest ^ flip_rest == DECIMAL_REST {
                return None;
            }
            (decode_number(float ^ flip_float, rest ^ flip_rest, whole_float), 11)
        }
        STRING => return decode_string(bytes, flip, value),
        ARRAY if byte(1)? == END => (Value::Array(Vec::new()), 2),
        OBJECT if byte(1)? == END => (Value::empty_object(), 2),
        _ => return compact::decode(bytes, flip, whole_float, value),
    };
    *value = found;
    Some(length)
}

/// The inverse of [`encode_number`].
fn decode_number(ordered: u64, rest: u16, whole_float: bool) -> Value {
    let float = f64::from_bits(if ordered >> 63 == 1 { ordered ^ (1 << 63) } else { !ordered });
    // The fast path for nearly all integers avoids 128-bit arithmetic. The cast saturates, so
    // `i64::MAX` is excluded.
    let int = float as i64;
    if !whole_float && rest == 0 && int < i64::MAX && int as f64 == float {
        return Value::Int(int);
    }
    if whole_float || float.fract() != 0.0 {
        return Value::Float(float);
    }
    let int = float as i128 + i128::from(rest);
    match (i64::try_from(int), u64::try_from(int)) {
        (Ok(int), _) => Value::Int(int),
        (_, Ok(int)) => Value::UInt(int),
        _ => Value::Float(float),
    }
}

/// Like [`decode`], but reuses the string in `value`. Adjacent entries often have the same string,
/// which then needs no copy.
fn decode_string(bytes: &[u8], flip: u8, value: &mut Value) -> Option<usize> {
    let rest = bytes.get(1..)?;
    let zero = memchr::memchr(flip, rest)?;
    if let Value::String(previous) = value
        && previous.len() == zero
        && rest.get(zero + 1)? ^ flip == END
        && previous.bytes().zip(rest).all(|(previous, byte)| previous == byte ^ flip)
    {
        // The string's bytes, its tag and the two bytes of the terminator.
        return Some(zero + 3);
    }
    let mut text = match std::mem::replace(value, Value::Null) {
        Value::String(text) => text.into_bytes(),
        _ => Vec::new(),
    };
    text.clear();
    let mut at = 1;
    loop {
        let rest = bytes.get(at..)?;
        let zero = memchr::memchr(flip, rest)?;
        text.extend(rest[..zero].iter().map(|byte| byte ^ flip));
        at += zero + 2;
        if rest.get(zero + 1)? ^ flip == END {
            break;
        }
        text.push(0);
    }
    *value = Value::String(String::from_utf8(text).ok()?);
    Some(at)
}

/// Whether an encoding begins with a string.
pub(crate) fn is_string(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|tag| tag & !FORM_MASK == STRING)
}

/// The lower bound of the strings that start with `text`: its encoding without the terminator.
pub(crate) fn string_start(text: &str, out: &mut Vec<u8>) {
    out.push(STRING);
    for &byte in text.as_bytes() {
        out.push(byte);
        if byte == 0 {
            out.push(0xff);
        }
    }
}

/// The first and the last tag of the values that have the type of `value`.
pub(crate) fn tags(value: &Value) -> (u8, u8) {
    match value {
        Value::Null | Value::Verbatim(_) => (NULL, NULL),
        Value::Bool(_) => (FALSE, TRUE),
        Value::Int(_) | Value::UInt(_) | Value::Float(_) | Value::Decimal(_) => (NUMBER, NUMBER),
        Value::String(_) => (STRING, STRING),
        Value::Array(_) => (ARRAY, ARRAY),
        Value::Object(_) => (OBJECT, OBJECT),
    }
}

/// The length of the first value in `bytes`, or `None` if it is malformed. `inverted` means that
/// the field is descending.
pub(crate) fn length(bytes: &[u8], inverted: bool) -> Option<usize> {
    let flip = if inverted { 0xff } else { 0 };
    let mut at = 0;
    // The nesting depth. Tags alone delimit the contents of arrays and objects.
    let mut depth = 0_usize;
    loop {
        let tag = bytes.get(at)? ^ flip;
        at += 1;
        match tag {
            NULL | FALSE | TRUE => {}
            NUMBER => {
                at += 10;
                if *bytes.get(at - 2..at)? == DECIMAL_REST.to_be_bytes().map(|byte| byte ^ flip) {
                    at += DecimalNumber::measure_sort_key(&bytes[at..])?;
                }
            }
            STRING => loop {
                at += memchr::memchr(flip, bytes.get(at..)?)? + 2;
                if bytes.get(at - 1)? ^ flip == END {
                    break;
                }
            },
            ARRAY | OBJECT => {
                depth += 1;
                continue;
            }
            END if depth > 0 => depth -= 1,
            _ => {
                let header = CompactHeader::read(&bytes[at - 1..], flip)?;
                at += header.length - 1;
                if !header.is_exact {
                    continue;
                }
            }
        }
        if depth == 0 {
            return (at <= bytes.len()).then_some(at);
        }
    }
}

impl EntryRole {
    /// The role of an entry after `value` is added as its field number `field`. It stays `Whole` if
    /// the value can be decoded exactly, and otherwise becomes `Inexact` or `Unsortable`.
    pub(crate) fn with(self, field: usize, value: &Value) -> Self {
        if super::encode::has_unordered_key(value) {
            return EntryRole::Unsortable;
        }
        let EntryRole::Whole(floats) = self else { return self };
        match value {
            Value::Verbatim(_) | Value::Decimal(_) => EntryRole::Inexact,
            Value::Float(float) if *float == 0.0 && float.is_sign_negative() => EntryRole::Inexact,
            Value::Float(float) if float.fract() == 0.0 => {
                floats.with(field).map_or(EntryRole::Inexact, EntryRole::Whole)
            }
            Value::Array(items) if !items.is_empty() => EntryRole::Inexact,
            Value::Object(members) if !members.is_empty() => EntryRole::Inexact,
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::json::tests::{value, value_of};

    fn encoded(value: &Value) -> Vec<u8> {
        let mut out = Vec::new();
        encode(value, &mut out);
        out
    }

    #[test]
    fn encoded_numbers_sort_exactly() {
        let texts = [
            "-1e308",
            "-9223372036854775808",
            "-9007199254740993",
            "-9007199254740992.0",
            "-2.5",
            "-1",
            "-1e-300",
            "0",
            "1e-300",
            "0.5",
            "1",
            "1.5",
            "9007199254740991",
            "9007199254740992.0",
            "9007199254740993",
            "9007199254740994.0",
            "9223372036854775807",
            "9223372036854775808.0",
            "9223372036854775809",
            "18446744073709551615",
            "18446744073709551616.0",
            "1e300",
        ];
        let encodings: Vec<_> = texts.iter().map(|text| encoded(&value(text))).collect();
        for pair in encodings.windows(2) {
            assert!(pair[0] < pair[1]);
        }
        for (a, b) in [
            ("1", "1.0"),
            ("0", "-0.0"),
            ("9007199254740992", "9007199254740992.0"),
            ("1e2", "100"),
        ] {
            assert_eq!(encoded(&value(a)), encoded(&value(b)), "{a} and {b}");
        }
    }

    #[test]
    fn encoded_numbers_decode_exactly() {
        let texts = [
            "0",
            "-1",
            "9007199254740992",
            "9007199254740993",
            "-9007199254740993",
            "9223372036854774784",
            "9223372036854775807",
            "-9223372036854775808",
            "9223372036854775808",
            "18446744073709551615",
            "0.0",
            "1.0",
            "-2.5",
            "1e-300",
            "9223372036854775808.0",
            "-9223372036854775808.0",
            "1e300",
        ];
        for number in texts.map(value) {
            let whole_float = matches!(number, Value::Float(float) if float.fract() == 0.0);
            for inverted in [false, true] {
                let mut bytes = encoded(&number);
                bytes.iter_mut().filter(|_| inverted).for_each(|byte| *byte = !*byte);
                let mut found = Value::Null;
                assert_eq!(
                    decode(&bytes, inverted, whole_float, &mut found),
                    Some(bytes.len()),
                    "{number:?}"
                );
                assert_eq!(found, number);
            }
        }
    }

    #[test]
    fn encoded_types_and_strings_sort_as_values() {
        let texts = [
            "null",
            "false",
            "true",
            "-1",
            "7",
            r#""""#,
            r#""\u0000""#,
            r#""\u0000a""#,
            r#""a""#,
            r#""a\u0000""#,
            r#""a\u0001""#,
            r#""ab""#,
            r#""ä""#,
            "[]",
            "[null]",
            "[[]]",
            "[[],1]",
            "{}",
            r#"{"a":1}"#,
            r#"{"a":1,"b":1}"#,
            r#"{"a":2}"#,
            r#"{"b":0}"#,
        ];
        let encodings: Vec<_> = texts.iter().map(|text| encoded(&value(text))).collect();
        for (pair, names) in encodings.windows(2).zip(texts.windows(2)) {
            assert!(pair[0] < pair[1], "{names:?}");
        }
    }

    proptest! {
        #[test]
        fn encoded_bytes_compare_as_values_do(a in value_of(3), b in value_of(3)) {
            let (x, y) = (encoded(&a), encoded(&b));
            prop_assert_eq!(x.cmp(&y), a.compare(&b));
            let inverted = |bytes: &[u8]| bytes.iter().map(|byte| !byte).collect::<Vec<_>>();
            prop_assert_eq!(inverted(&x).cmp(&inverted(&y)), b.compare(&a));
        }

        #[test]
        fn encodings_know_where_they_end(a in value_of(3), tail in proptest::collection::vec(any::<u8>(), 0..8)) {
            let mut bytes = encoded(&a);
            let end = bytes.len();
            bytes.extend(tail);
            prop_assert_eq!(length(&bytes, false), Some(end));
            for cut in 0..end {
                prop_assert_eq!(length(&bytes[..cut], false), None);
            }
            let inverted: Vec<_> = bytes.iter().map(|byte| !byte).collect();
            prop_assert_eq!(length(&inverted, true), Some(end));
        }

        #[test]
        fn integers_and_floats_compare_exactly(int in any::<i64>(), float in any::<f64>().prop_filter("finite", |f| f.is_finite())) {
            for (a, b) in [(Value::Int(int), Value::Float(float)), (Value::Int(int), Value::Float(int as f64))] {
                prop_assert_eq!(encoded(&a).cmp(&encoded(&b)), a.compare(&b));
            }
        }
    }
}
