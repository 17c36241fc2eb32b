//! Numbers whose digits no 64-bit integer or float preserves, as SQL columns store them.
//!
//! Such a *decimal* is stored as an ordinary JSON number, in a spelling that is never written for
//! an integer or a float: with too many digits, with a trailing zero (`1.50`), or else with the
//! exponent `e0`. The parser therefore recognizes decimals by their spelling alone, without the
//! table's column types or a round-trip test of each float.

use std::cmp::Ordering;

use aerodb_sql::ExactDecimal;

use super::Value;
use super::parse::number;

/// The most significant digits that a float is written with.
const FLOAT_DIGITS_MAX: usize = 17;
/// Floats from this magnitude on are written with an exponent.
const EXPONENT_FLOAT_MIN: f64 = 1e16;
/// The maximum number of fractional digits, as for `numeric`.
const SCALE_MAX: usize = 1_000;
/// Follows a decimal that would otherwise read as a float.
const DECIMAL_SUFFIX: &str = "e0";

/// How a parser reads a number with more digits than a 64-bit integer or float preserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberMode {
    /// A fraction is rounded, and an integer is an error.
    Rounded,
    /// It becomes a [`DecimalNumber`].
    Exact,
    /// Like `Exact` and faster, but only for JSON that [`Value::write`] produced.
    Stored,
}

impl NumberMode {
    /// The value of a JSON number, unless it is out of range.
    #[inline]
    pub(crate) fn read(self, text: &str) -> Option<Value> {
        match (self, number(text)) {
            (Self::Rounded, found) | (_, found @ Some(Value::Int(_) | Value::UInt(_))) => found,
            (Self::Stored, found @ Some(_)) if !is_decimal_spelling(text) => found,
            (_, rounded) => read_exactly(text, rounded),
        }
    }
}

/// Whether no float is written as `text`.
fn is_decimal_spelling(text: &str) -> bool {
    // A float's spelling ends in zero only as `.0` or in an exponent such as `e20`.
    if text.ends_with('0') && !text.ends_with(".0") {
        return text.ends_with(DECIMAL_SUFFIX) || !text.contains('e');
    }
    text.len() > FLOAT_DIGITS_MAX + 1 && {
        let digits = text.trim_start_matches(['-', '0', '.']);
        digits.len() - usize::from(digits.contains('.')) > FLOAT_DIGITS_MAX && !text.contains('e')
    }
}

/// Reads a number as `rounded`, its nearest float, if that preserves its digits, and otherwise as a
/// decimal.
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
            if list_significant(text) == list_significant(&format!("{float:e}")) =>
        {
            Some(Value::Float(float))
        }
        (Some(_), true) => Value::from_decimal(&ExactDecimal::parse(text).ok()?),
        (None, true) => None,
    }
}

/// The significant digits of a number, without sign, point, exponent or outer zeros.
fn list_significant(text: &str) -> String {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['-', '0', '.']).replace('.', "")
}

/// Removes the trailing zeros of a fraction.
fn trim_fraction(digits: &str) -> &str {
    if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
}

/// The decimal that a float equals: its shortest digits, unless it equals a 64-bit integer.
fn spell_float(float: f64) -> String {
    if float.fract() == 0.0 && (i64::MIN as f64..u64::MAX as f64).contains(&float) {
        (float as i128).to_string()
    } else {
        float.to_string()
    }
}

/// Bytes that sort as plain decimals do: the sign, the length of the whole part in two bytes, the
/// digits and a zero byte. A negative number has them inverted.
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

/// A number with all of its digits, within the range of a float.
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
        // Refuse numbers below `f64::MIN`: an index key starts with a float that is not above the
        // number.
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

    /// The integer or float that equals it, if there is one.
    pub(crate) fn to_primitive(&self) -> Option<Value> {
        let digits = trim_fraction(&self.digits);
        let integer = digits.parse().map(Value::Int).or_else(|_| digits.parse().map(Value::UInt));
        let float = || (spell_float(self.nearest) == digits).then_some(Value::Float(self.nearest));
        integer.ok().or_else(float)
    }

    /// The greatest float that is not above it.
    pub(crate) fn round_down(&self) -> f64 {
        let is_below = self.compare(&Value::Float(self.nearest)).is_lt();
        if is_below { self.nearest.next_down() } else { self.nearest }
    }

    /// Bytes that sort as the numbers do. Index entries contain them, so they never change.
    pub(crate) fn sort_key(&self) -> Vec<u8> {
        build_sort_key(&self.digits)
    }

    /// The length of the sort key at the start of `bytes`, which can be inverted.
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
                Value::Float(float) => build_sort_key(&spell_float(*float)),
                integer => build_sort_key(&integer.to_string()),
            })
        })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.digits.as_bytes());
        if !is_decimal_spelling(&self.digits) {
            out.extend_from_slice(DECIMAL_SUFFIX.as_bytes());
        }
    }
}

impl Value {
    /// The number with the digits and the scale of `decimal`, unless it is out of range.
    pub(crate) fn from_decimal(decimal: &ExactDecimal) -> Option<Self> {
        NumberMode::Exact.read(&decimal.to_string())
    }

    /// The number as SQL reads it.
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
    use crate::document::index::encode::{encode, is_misplaced, length};

    /// Numbers that are close to each other and to the limits of floats and integers.
    const DIGITS: &str = "-?(0|1|99999999999999|900719925474099[1-4]|922337203685477580[7-9]|\
                          1844674407370955(161[56]|2000)|10{23})(\\.(0{16}|9{16})?[0159]{1,2})?";

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]

        #[test]
        fn decimals_keep_their_digits_and_their_order(a in DIGITS, b in DIGITS) {
            let [(a, x, p), (b, y, q)] = [a, b].map(|text| {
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
            prop_assert_eq!(x.compare(&y), a.cmp(&b));
            prop_assert_eq!(p == q, a == b);
            let is_unordered = is_misplaced(&x) != is_misplaced(&y) && p[..9] == q[..9];
            prop_assert!(is_unordered || p.cmp(&q) == a.cmp(&b));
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
