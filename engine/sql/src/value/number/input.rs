//! The spellings of numbers besides plain decimals: `1_000`, `0xff`, `0o17`, `0b11`, `NaN` and
//! `Infinity`.

use num_bigint::BigInt;

use super::decimal::report_excess_digits;
use crate::base::limits::NUMERIC_DIGITS_MAX;
use crate::base::{ErrorKind, SqlResult};
use crate::value::ExactDecimal;

/// Removes underscores, each of which must be between two digits.
fn remove_separators(text: &str, radix: u32) -> Option<String> {
    let is_digit = |character: char| character.is_digit(radix);
    let is_valid = text
        .match_indices('_')
        .all(|(at, _)| text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit));
    is_valid.then(|| text.replace('_', ""))
}

/// Parses an integer in any base. Returns `None` if the syntax is invalid.
pub(crate) fn parse_integer(text: &str) -> Option<SqlResult<ExactDecimal>> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let radix = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', _, ..] => 16,
        [b'0', b'o' | b'O', _, ..] => 8,
        [b'0', b'b' | b'B', _, ..] => 2,
        _ => 10,
    };
    // An underscore can also follow the prefix.
    let digits = if radix == 10 { unsigned.to_owned() } else { format!("0{}", &unsigned[2..]) };
    let digits = remove_separators(&digits, radix)?;
    if !digits.chars().all(|digit| digit.is_digit(radix)) {
        return None;
    }
    if digits.len() > NUMERIC_DIGITS_MAX as usize {
        let length = digits.trim_start_matches('0').len() as f64;
        return Some(Err(report_excess_digits((length * f64::from(radix).log10()) as usize, 0)));
    }
    let units = BigInt::parse_bytes(digits.as_bytes(), radix)?;
    Some(ExactDecimal::new(if text.starts_with('-') { -units } else { units }, 0))
}

/// Parses any input of the type `numeric`.
pub(crate) fn parse_numeric(text: &str) -> SqlResult<ExactDecimal> {
    ExactDecimal::parse(text).or_else(|error| {
        let word = text.trim_ascii().to_ascii_lowercase();
        let nonfinite = match word.as_str() {
            "nan" => f64::NAN,
            "inf" | "+inf" | "infinity" | "+infinity" => f64::INFINITY,
            "-inf" | "-infinity" => f64::NEG_INFINITY,
            _ => {
                // Try `0xff` or `1_000`, and then `1_000.5`. If both fail, keep the first error.
                let parse_plain = || match ExactDecimal::parse(&remove_separators(&word, 10)?) {
                    Err(cause) if cause.kind == ErrorKind::Ordinary => None,
                    parsed => Some(parsed),
                };
                return parse_integer(&word).or_else(parse_plain).unwrap_or(Err(error));
            }
        };
        Ok(ExactDecimal::from_limit(nonfinite))
    })
}
