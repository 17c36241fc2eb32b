//! Exact decimal arithmetic with PostgreSQL's rules for the scale of results.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use num_bigint::BigInt;
use num_traits::{Signed, ToPrimitive, Zero};

use crate::limits::NUMERIC_DIGITS_MAX;
use crate::{SqlError, SqlResult};

/// The minimum number of significant digits in a quotient or square root.
const SIGNIFICANT_DIGITS_MIN: i64 = 16;

/// A finite `numeric`, with the value `units / 10^scale`.
#[derive(Clone, Debug)]
pub struct ExactDecimal {
    units: Arc<BigInt>,
    scale: u32,
}

/// How digits are dropped.
#[derive(Clone, Copy)]
pub(crate) enum RoundingMode {
    HalfAwayFromZero,
    TowardZero,
    Floor,
    Ceiling,
}

fn power_of_ten(exponent: u32) -> BigInt {
    10_u64.checked_pow(exponent).map_or_else(|| BigInt::from(10).pow(exponent), BigInt::from)
}

fn divide_rounding(dividend: &BigInt, divisor: &BigInt, mode: RoundingMode) -> BigInt {
    let (quotient, remainder) = (dividend / divisor, dividend % divisor);
    let is_negative = dividend.is_negative() != divisor.is_negative();
    let rounds_away_from_zero = !remainder.is_zero()
        && match mode {
            RoundingMode::HalfAwayFromZero => remainder.abs() * 2 >= divisor.abs(),
            RoundingMode::TowardZero => false,
            RoundingMode::Floor => is_negative,
            RoundingMode::Ceiling => !is_negative,
        };
    quotient + i32::from(rounds_away_from_zero) * if is_negative { -1 } else { 1 }
}

/// Returns the *weight* of a number with this many 64-bit words: the size in bytes that is charged
/// to the memory and work budgets. The quadratic term models the cost of multiplication.
fn weigh_words(words: usize) -> usize {
    48 + 32 * words + 2 * words * words
}

fn overflow() -> SqlError {
    error!("22003", "value overflows numeric format ({NUMERIC_DIGITS_MAX} digits)")
}

impl From<i64> for ExactDecimal {
    fn from(number: i64) -> Self {
        Self { units: Arc::new(number.into()), scale: 0 }
    }
}

impl ExactDecimal {
    /// Creates the number `units / 10^scale`. The scale can be negative.
    pub(crate) fn new(units: impl Into<BigInt>, scale: i64) -> SqlResult<Self> {
        let (mut units, digits_max) = (units.into(), i64::from(NUMERIC_DIGITS_MAX));
        // Limit the digits on each side of the decimal point. A bit is about 0.3 digits.
        if scale.unsigned_abs() > u64::from(NUMERIC_DIGITS_MAX)
            || units.bits() as i64 * 3 / 10 - scale > digits_max
        {
            return Err(overflow());
        }
        if scale < 0 {
            units *= power_of_ten(-scale as u32);
        }
        Ok(Self { units: Arc::new(units), scale: scale.max(0) as u32 })
    }

    /// Parses a decimal number with an optional exponent.
    pub fn parse(text: &str) -> SqlResult<Self> {
        let invalid = || error!("22P02", "invalid input syntax for type numeric: \"{text}\"");
        let trimmed = text.trim_ascii();
        let unsigned = trimmed.strip_prefix(['-', '+']).unwrap_or(trimmed);
        if ["nan", "inf", "infinity"].iter().any(|word| unsigned.eq_ignore_ascii_case(word)) {
            refuse!(format!("the numeric value {trimmed}"), "Use double precision or NULL.");
        }
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| invalid())?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid());
        }
        if digits.len() > 2 * NUMERIC_DIGITS_MAX as usize {
            return Err(overflow());
        }
        let units: BigInt = digits.parse().map_err(|_| invalid())?;
        let units = if trimmed.starts_with('-') { -units } else { units };
        Self::new(units, fraction.len() as i64 - i64::from(exponent))
    }

    /// `number`, rounded to `digits` significant digits.
    pub(crate) fn from_float(number: f64, digits: usize) -> SqlResult<Self> {
        Ok(Self::parse(&format!("{number:.*e}", digits - 1))?.trim_scale())
    }

    /// The nearest floating-point number.
    pub fn to_float(&self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    /// The nearest integer, if it fits.
    pub fn to_integer(&self) -> Option<i64> {
        divide_rounding(&self.units, &power_of_ten(self.scale), RoundingMode::HalfAwayFromZero)
            .to_i64()
    }

    /// Returns the size in bytes to charge for this number. A 64-bit word holds 19 digits.
    pub(crate) fn weight(&self) -> usize {
        weigh_words((self.units.bits() as usize / 64).max(self.scale as usize / 19) + 1)
    }

    /// Estimates the size in bytes to charge for `number` once it is converted to a decimal.
    pub fn estimate_weight(number: f64) -> usize {
        // The magnitude of the binary exponent in the IEEE 754 representation.
        let exponent = (number.abs().to_bits() >> 52).abs_diff(1_023) as usize;
        weigh_words(if number == 0.0 { 1 } else { exponent / 64 + 1 })
    }

    /// Estimates the size in bytes to charge for a decimal with this many digits.
    pub fn weigh_digits(digits: usize) -> usize {
        weigh_words(digits / 19 + 1)
    }

    /// The digits after the point.
    pub fn scale(&self) -> i64 {
        self.scale.into()
    }

    pub(crate) fn sign(&self) -> i64 {
        i64::from(self.units.is_positive()) - i64::from(self.units.is_negative())
    }

    pub(crate) fn is_integer(&self) -> bool {
        (&*self.units % power_of_ten(self.scale)).is_zero()
    }

    pub(crate) fn negate(&self) -> Self {
        Self { units: Arc::new(-&*self.units), scale: self.scale }
    }

    /// Removes trailing zeros from the fraction.
    pub(crate) fn trim_scale(&self) -> Self {
        let digits = self.units.to_string();
        let zeros = (digits.len() - digits.trim_end_matches('0').len()) as u32;
        let dropped = if self.units.is_zero() { self.scale } else { zeros.min(self.scale) };
        Self { units: Arc::new(&*self.units / power_of_ten(dropped)), scale: self.scale - dropped }
    }

    /// Rescales both numbers to the larger of their scales. Returns their `units` and that scale.
    fn align(&self, other: &Self) -> (BigInt, BigInt, i64) {
        let scale = self.scale.max(other.scale);
        let widen = |number: &Self| &*number.units * power_of_ten(scale - number.scale);
        (widen(self), widen(other), scale.into())
    }

    /// The exact sum.
    pub fn add(&self, other: &Self) -> SqlResult<Self> {
        let (a, b, scale) = self.align(other);
        Self::new(a + b, scale)
    }

    pub(crate) fn multiply(&self, other: &Self) -> SqlResult<Self> {
        Self::new(&*self.units * &*other.units, self.scale() + other.scale())
    }

    pub(crate) fn remainder(&self, other: &Self) -> SqlResult<Self> {
        let (a, b, scale) = self.align(other);
        if b.is_zero() {
            bail!("22012", "division by zero");
        }
        Self::new(a % b, scale)
    }

    /// Returns the exponent and value of the leading digit in base 10,000, such as `(1, 12)` for
    /// 123456. PostgreSQL stores numbers in that base, and derives the scale of results from it.
    fn leading_group(&self) -> (i64, u32) {
        if self.units.is_zero() {
            return (0, 0);
        }
        let digits = self.units.magnitude().to_string();
        let exponent = digits.len() as i64 - 1 - self.scale();
        let group = digits.bytes().chain([b'0'; 3]).take(exponent.rem_euclid(4) as usize + 1);
        (exponent.div_euclid(4), group.fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0')))
    }

    pub(crate) fn divide(&self, other: &Self) -> SqlResult<Self> {
        // Choose the scale as PostgreSQL does: estimate the quotient's magnitude in groups of four
        // digits, and keep at least `SIGNIFICANT_DIGITS_MIN` significant digits.
        let (a, b) = (self.leading_group(), other.leading_group());
        let groups = a.0 - b.0 - i64::from(a.1 <= b.1);
        let scale = (SIGNIFICANT_DIGITS_MIN - groups * 4).max(self.scale()).max(other.scale());
        self.divide_to(other, scale.min(NUMERIC_DIGITS_MAX.into()), RoundingMode::HalfAwayFromZero)
    }

    pub(crate) fn divide_to(
        &self,
        other: &Self,
        scale: i64,
        mode: RoundingMode,
    ) -> SqlResult<Self> {
        let (a, b, _) = self.align(other);
        if b.is_zero() {
            bail!("22012", "division by zero");
        }
        Self::new(divide_rounding(&(a * power_of_ten(scale as u32)), &b, mode), scale)
    }

    pub(crate) fn round(&self, scale: i64, mode: RoundingMode) -> SqlResult<Self> {
        let scale = scale.clamp(-i64::from(NUMERIC_DIGITS_MAX), NUMERIC_DIGITS_MAX.into());
        let factor = power_of_ten(scale.abs_diff(self.scale()) as u32);
        if scale >= self.scale() {
            return Self::new(&*self.units * factor, scale);
        }
        Self::new(divide_rounding(&self.units, &factor, mode), scale)
    }

    /// Rounds to `numeric(precision, scale)`.
    pub(crate) fn constrain(&self, precision: u32, scale: u32) -> SqlResult<Self> {
        let rounded = self.round(scale.into(), RoundingMode::HalfAwayFromZero)?;
        if rounded.units.abs() >= power_of_ten(precision) {
            bail!("22003", "numeric field overflow");
        }
        Ok(rounded)
    }

    pub(crate) fn square_root(&self) -> SqlResult<Self> {
        if self.units.is_negative() {
            bail!("2201F", "cannot take square root of a negative number");
        }
        let scale = (SIGNIFICANT_DIGITS_MIN - 2 * self.leading_group().0 - 1).max(self.scale());
        // Compute one extra digit for rounding.
        let widened = &*self.units * power_of_ten(2 * (scale as u32 + 1) - self.scale);
        Self::new(widened.sqrt(), scale + 1)?.round(scale, RoundingMode::HalfAwayFromZero)
    }

    /// Raises the number to an integer power.
    pub(crate) fn raise(&self, exponent: i64) -> SqlResult<Self> {
        let times = exponent.unsigned_abs();
        let digits = (self.units.bits() * 3 / 10).max(self.scale.into()).max(1);
        if digits.saturating_mul(times) > 4 * u64::from(NUMERIC_DIGITS_MAX) {
            return Err(overflow());
        }
        let times = times as u32;
        let power = Self { units: Arc::new(self.units.pow(times)), scale: self.scale * times };
        let (scale, mode) =
            (SIGNIFICANT_DIGITS_MIN.max(self.scale()), RoundingMode::HalfAwayFromZero);
        if exponent < 0 {
            Self::from(1).divide_to(&power, scale, mode)
        } else {
            power.round(scale, mode)
        }
    }
}

impl Ord for ExactDecimal {
    fn cmp(&self, other: &Self) -> Ordering {
        if self.scale == other.scale {
            return self.units.cmp(&other.units);
        }
        let (a, b, _) = self.align(other);
        a.cmp(&b)
    }
}

impl fmt::Display for ExactDecimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scale = self.scale as usize;
        let digits = format!("{:0>1$}", self.units.magnitude().to_string(), scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        let sign = if self.units.is_negative() { "-" } else { "" };
        write!(f, "{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::ExactDecimal;

    #[test]
    fn size_is_bounded() {
        let parse = |text: &str| ExactDecimal::parse(text).map_err(|error| error.code.clone());
        for text in ["1e1001", "1e-1001", "1e2147483647", &"9".repeat(2_001)] {
            assert_eq!(parse(text), Err("22003".to_owned()));
        }
        let large = parse("1e900").unwrap();
        assert!(large.multiply(&large).is_err() && large.raise(i64::MIN).is_err());
    }
}
