//! Exact decimals, for SQL values that would lose digits as an `i64`, `u64` or `f64`.
//!
//! A decimal is stored as an ordinary JSON number, but in a text format that the serializer never
//! produces for an integer or a float. It has one of:
//!
//! - more digits than those types can have;
//! - a trailing zero in its fraction, as in `1.50`;
//! - the suffix `e0`, which is appended if neither of the above applies.
//!
//! The parser can therefore recognize a stored decimal from its text alone. It needs neither the
//! column's type nor a round-trip test of each float.

use std::cmp::Ordering;

use aerodb_sql::ExactDecimal;

use super::Value;
use super::parse::number;

/// The maximum number of significant digits in a serialized float.
const FLOAT_DIGITS_MAX: usize = 17;
/// Floats from this magnitude on are written with an exponent.
const EXPONENT_FLOAT_MIN: f64 = 1e16;
/// The maximum number of fractional digits in a stored number.
const SCALE_MAX: usize = 1_000;
/// Appended to a decimal that would otherwise be parsed as a float.
const DECIMAL_SUFFIX: &str = "e0";

/// How a parser reads a number with more digits than a 64-bit integer or float preserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberMode {
    /// Rounds non-integers to the nearest float, and rejects integers that exceed 64 bits.
    Rounded,
    /// Keeps all digits, as a [`DecimalNumber`].
    Exact,
    /// Like `Exact` and faster, but only for JSON that [`Value::write`] produced.
    Stored,
}

impl NumberMode {
    /// Parses a syntactically valid JSON number. Returns `None` if it is out of range.
    #[inline]
    pub(crate) fn read(self, text: &str) -> Option<Value> {
        match (self, number(text)) {
            (Self::Rounded, found) | (_, found @ Some(Value::Int(_) | Value::UInt(_))) => found,
            (Self::Stored, found @ Some(_)) if !has_decimal_format(text) => found,
            (_, rounded) => read_exactly(text, rounded),
        }
    }
}

/// Whether `text` has a format that the float serializer never produces, which marks it as a
/// decimal.
fn has_decimal_format(text: &str) -> bool {
    // A serialized float ends in zero only as `.0` or in an exponent such as `e20`.
    if text.ends_with('0') && !text.ends_with(".0") {
        return text.ends_with(DECIMAL_SUFFIX) || !text.contains('e');
    }
    // Otherwise it needs more significant digits than a float has. The length is a cheap precheck.
    text.len() > FLOAT_DIGITS_MAX + 1 && {
        let digits = text.trim_start_matches(['-', '0', '.']);
        digits.len() - usize::from(digits.contains('.')) > FLOAT_DIGITS_MAX && !text.contains('e')
    }
}

/// Parses `text` without losing digits. Returns `rounded`, its nearest float, if that prints the
/// same digits, and otherwise a decimal.
fn read_exactly(text: &str, rounded: Option<Value>) -> Option<Value> {
    let text = text.strip_suffix(DECIMAL_SUFFIX).filter(|it| it.contains('.')).unwrap_or(text);
    // The second value is whether `text` has an exponent.
    match (rounded, text.contains(['e', 'E'])) {
        (Some(Value::Float(float)), false)
            if float.abs() < EXPONENT_FLOAT_MIN
                && float.to_string() == text.strip_suffix(".0").unwrap_or(text) =>
        {
            Some(Value::Float(float))
        }
        (_, false) => DecimalNumber::parse(text).map(Value::Decimal),
        (Some(Value::Float(float)), true)
            if significant_digits(text) == significant_digits(&format!("{float:e}")) =>
        {
            Some(Value::Float(float))
        }
        (Some(_), true) => Value::from_decimal(&ExactDecimal::parse(text).ok()?),
        (None, true) => None,
    }
}

/// The significant digits of a number, without sign, point, exponent or outer zeros.
fn significant_digits(text: &str) -> String {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['-', '0', '.']).replace('.', "")
}

/// Removes the trailing zeros of a fraction.
fn trim_fraction(digits: &str) -> &str {
    if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
}

/// Formats a float exactly if it is a 64-bit integer, and otherwise in its shortest round-trip
/// form.
fn format_float(float: f64) -> String {
    if float.fract() == 0.0 && (i64::MIN as f64..u64::MAX as f64).contains(&float) {
        (float as i128).to_string()
    } else {
        float.to_string()
    }
}

/// Builds an order-preserving key for a number without an exponent. The key consists of a sign
/// byte, the number of integer digits (two bytes), all digits, and a terminating zero. All bytes
/// are inverted for a negative number.
fn build_sort_key(digits: &str) -> Vec<u8> {
    let magnitude = trim_fraction(digits.trim_start_matches('-'));
    let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
    let mut key = vec![0x80_u8];
    key.extend((whole.len() as u16).to_be_bytes());
    key.extend(whole.bytes().chain(fraction.bytes()).chain([0]));
    if digits.starts_with('-') && magnitude != "0" {
        key.iter_mut().for_each(|byte| *byte = !*byte);
    }
    key
}

/// An exact decimal within the range of `f64`: its text, and the nearest float for fast
/// comparisons.
#[derive(Clone, Debug, PartialEq)]
pub struct DecimalNumber {
    digits: Box<str>,
    nearest: f64,
}

impl DecimalNumber {
    fn parse(digits: &str) -> Option<Self> {
        let nearest = digits.parse().ok().filter(|float: &f64| float.is_finite())?;
        let scale = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        let decimal = Self { digits: digits.into(), nearest };
        // Reject numbers below `f64::MIN`, because an index key starts with the number rounded down
        // to a finite float.
        (scale <= SCALE_MAX && decimal.compare(&Value::Float(f64::MIN)).is_ge()).then_some(decimal)
    }

    /// The number without an exponent.
    pub fn digits(&self) -> &str {
        &self.digits
    }

    /// The nearest float.
    pub fn to_float(&self) -> f64 {
        self.nearest
    }

    /// Converts the decimal to an integer or float of equal value, if there is one.
    pub(crate) fn to_primitive(&self) -> Option<Value> {
        let digits = trim_fraction(&self.digits);
        let integer = digits.parse().map(Value::Int).or_else(|_| digits.parse().map(Value::UInt));
        let float = || (format_float(self.nearest) == digits).then_some(Value::Float(self.nearest));
        integer.ok().or_else(float)
    }

    /// Rounds toward negative infinity, to a float.
    pub(crate) fn round_down(&self) -> f64 {
        let is_below = self.compare(&Value::Float(self.nearest)).is_lt();
        if is_below { self.nearest.next_down() } else { self.nearest }
    }

    /// Returns an order-preserving key. The encoding is stored in indexes and must not change.
    pub(crate) fn sort_key(&self) -> Vec<u8> {
        build_sort_key(&self.digits)
    }

    /// Returns the length of the sort key at the start of `bytes`. The key's bytes may be inverted,
    /// so its terminator is either 0x00 or 0xff.
    pub(crate) fn measure_sort_key(bytes: &[u8]) -> Option<usize> {
        // Skip the three bytes of sign and length, and include the terminating byte.
        Some(4 + memchr::memchr2(0, u8::MAX, bytes.get(3..)?)?)
    }

    pub(super) fn compare(&self, other: &Value) -> Ordering {
        let Some(nearest) = other.to_float() else {
            return super::JsonType::Number.cmp(&other.kind());
        };
        // Rounding preserves order, so the digits matter only in a tie.
        self.nearest.partial_cmp(&nearest).unwrap_or(Ordering::Equal).then_with(|| {
            self.sort_key().cmp(&match other {
                Value::Decimal(other) => other.sort_key(),
                Value::Float(float) => build_sort_key(&format_float(*float)),
                integer => build_sort_key(&integer.to_string()),
            })
        })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.digits.as_bytes());
        if !has_decimal_format(&self.digits) {
            out.extend_from_slice(DECIMAL_SUFFIX.as_bytes());
        }
    }
}

impl Value {
    /// Converts a SQL `numeric`, keeping its digits and scale. Returns `None` if it is out of
    /// range.
    pub(crate) fn from_decimal(decimal: &ExactDecimal) -> Option<Self> {
        if decimal.is_finite() { NumberMode::Exact.read(&decimal.to_string()) } else { None }
    }

    /// Converts a number to a SQL `numeric`.
    pub(crate) fn to_decimal(&self) -> Option<ExactDecimal> {
        match self {
            Self::Int(int) => Some((*int).into()),
            Self::UInt(int) => ExactDecimal::parse(&int.to_string()).ok(),
            Self::Float(float) => ExactDecimal::parse(&format!("{float:?}")).ok(),
            Self::Decimal(decimal) => ExactDecimal::parse(&decimal.digits).ok(),
            _ => None,
        }
    }

    /// The nearest float, if this is a number.
    pub fn to_float(&self) -> Option<f64> {
        match self {
            Self::Int(int) => Some(*int as f64),
            Self::UInt(int) => Some(*int as f64),
            Self::Float(float) => Some(*float),
            Self::Decimal(decimal) => Some(decimal.nearest),
            _ => None,
        }
    }

    /// Whether it contains a decimal that passes `test`.
    pub fn has_decimal(&self, test: fn(&DecimalNumber) -> bool) -> bool {
        match self {
            Self::Decimal(decimal) => test(decimal),
            Self::Array(items) => items.iter().any(|item| item.has_decimal(test)),
            Self::Object(members) => members.iter().any(|(_, value)| value.has_decimal(test)),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::index::encode::{FLOAT_END, encode, has_unordered_key, length};

    /// Numbers that are close to each other and to the limits of floats and integers.
    const DIGITS: &str = "-?(0|1|99999999999999|900719925474099[1-4]|922337203685477580[7-9]|\
                          1844674407370955(161[56]|2000)|10{23})(\\.(0{16}|9{16})?[0159]{1,2})?";

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]

        #[test]
        fn decimals_keep_their_digits_and_their_order(a in DIGITS, b in DIGITS) {
            let [(a, a_value, a_key), (b, b_value, b_key)] = [a, b].map(|text| {
                let exact = ExactDecimal::parse(&text).unwrap();
                let (value, mut key) = (Value::from_decimal(&exact).unwrap(), Vec::new());
                for mode in [NumberMode::Stored, NumberMode::Exact] {
                    assert_eq!(mode.read(&value.to_string()).unwrap(), value);
                }
                assert_eq!(value.to_decimal().unwrap().to_string(), exact.to_string());
                encode(&value, &mut key);
                let inverted: Vec<u8> = key.iter().map(|byte| !byte).chain([0]).collect();
                assert_eq!([length(&key, false), length(&inverted, true)], [Some(key.len()); 2]);
                (exact, value, key)
            });
            prop_assert_eq!(a_value.compare(&b_value), a.cmp(&b));
            prop_assert_eq!(a_key == b_key, a == b);
            // Above 2^53, a decimal's index key sorts after all integers with the same float.
            let is_unordered = has_unordered_key(&a_value) != has_unordered_key(&b_value)
                && a_key[..FLOAT_END] == b_key[..FLOAT_END];
            prop_assert!(is_unordered || a_key.cmp(&b_key) == a.cmp(&b));
        }

        #[test]
        fn stored_floats_stay_floats(wide in prop::num::f64::NORMAL, plain in -2e16..2e16_f64) {
            for float in [wide, plain, plain / 1e10, plain / 1e19].map(Value::Float) {
                for mode in [NumberMode::Stored, NumberMode::Exact] {
                    prop_assert_eq!(&mode.read(&float.to_string()).unwrap(), &float);
                }
            }
        }
    }
}
