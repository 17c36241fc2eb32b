//! The input formats of `bytea`, and its casts from and to integers.

use crate::base::SqlResult;
use crate::base::sqlstate::{
    INVALID_PARAMETER_VALUE, INVALID_TEXT_REPRESENTATION, NUMERIC_VALUE_OUT_OF_RANGE,
};
use crate::value::{SqlType, SqlValue};

/// Reads the hex format, in which white space can separate bytes, or the escape format.
pub(super) fn parse_bytes(text: &str) -> SqlResult<SqlValue> {
    let Some(encoded) = text.strip_prefix("\\x") else { return decode_escapes(text) };
    let mut bytes = Vec::with_capacity(encoded.len() / 2);
    for digits in encoded.split_ascii_whitespace() {
        let Ok(decoded) = hex::decode(digits) else {
            bail!(INVALID_PARAMETER_VALUE, "invalid hexadecimal data");
        };
        bytes.extend(decoded);
    }
    Ok(SqlValue::Bytes(bytes.into()))
}

/// Reads the escape format, which has `\\` and three octal digits after a backslash.
pub(crate) fn decode_escapes(text: &str) -> SqlResult<SqlValue> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match *rest {
            [] => return Ok(SqlValue::Bytes(bytes.into())),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => {
                ((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'), 4)
            }
            [b'\\', ..] => {
                bail!(INVALID_TEXT_REPRESENTATION, "invalid input syntax for type bytea")
            }
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

fn count_integer_bytes(integer: &SqlType) -> usize {
    match integer {
        SqlType::Int2 => 2,
        SqlType::Int4 => 4,
        _ => 8,
    }
}

/// The two's complement of `number`, with the most significant byte first.
pub(crate) fn encode_integer(number: i64, source: &SqlType) -> SqlValue {
    SqlValue::Bytes(number.to_be_bytes()[8 - count_integer_bytes(source)..].into())
}

pub(super) fn decode_integer(bytes: &[u8], target: &SqlType) -> SqlResult<SqlValue> {
    let width = count_integer_bytes(target);
    if bytes.len() > width {
        bail!(NUMERIC_VALUE_OUT_OF_RANGE, "{target} out of range");
    }
    let bits = bytes.iter().fold(0_i64, |all, byte| (all << 8) | i64::from(*byte));

    // Sign-extend from the width of the target type.
    let unused = 64 - 8 * width;
    Ok(SqlValue::Int((bits << unused) >> unused))
}
