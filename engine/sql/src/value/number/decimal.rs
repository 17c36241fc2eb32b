//! Exact decimal arithmetic with PostgreSQL's rules for the scale of results.
//!
//! A number whose digits fit into 64 bits needs no allocation. Operations try machine integers
//! first, and fall back to big integers on overflow.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use num_bigint::BigInt;
use num_traits::{Signed, ToPrimitive, Zero};

use self::DecimalForm::{Big, NotFinite, Small};
use crate::base::limits::{NUMERIC_DIGITS_MAX, NUMERIC_SCALE_MAX};
use crate::base::{SqlError, SqlResult, sqlstate};

/// The minimum number of significant digits in an inexact result.
pub(in crate::value) const SIGNIFICANT_DIGITS_MIN: i64 = 16;
/// The digits that PostgreSQL allows before the point.
pub(in crate::value) const POSTGRES_WHOLE_DIGITS_MAX: i64 = 131_072;
/// Every number with this many digits fits into an `i64`.
const SMALL_DIGITS_MAX: usize = 18;
/// The powers of ten that fit into an `i64`.
static SMALL_POWERS: [i64; SMALL_DIGITS_MAX + 1] = {
    let mut powers = [1; SMALL_DIGITS_MAX + 1];
    let mut exponent = 1;
    while exponent <= SMALL_DIGITS_MAX {
        powers[exponent] = powers[exponent - 1] * 10;
        exponent += 1;
    }
    powers
};

/// A `numeric`: the number `units / 10^scale`, an infinity or `NaN`.
#[derive(Clone, Debug)]
pub struct ExactDecimal(DecimalForm);

#[derive(Clone, Debug)]
enum DecimalForm {
    Small {
        units: i64,
        scale: u32,
    },
    /// `units` does not fit into an `i64`.
    Big {
        units: Arc<BigInt>,
        scale: u32,
    },
    NotFinite(f64),
}

/// How digits are dropped.
#[derive(Clone, Copy)]
pub(crate) enum RoundingMode {
    HalfAwayFromZero,
    TowardZero,
    Floor,
    Ceiling,
}

pub(in crate::value) fn power_of_ten(exponent: u32) -> BigInt {
    10_u64.checked_pow(exponent).map_or_else(|| BigInt::from(10).pow(exponent), BigInt::from)
}

pub(in crate::value) fn divide_rounding<T>(dividend: T, divisor: T, mode: RoundingMode) -> T
where
    T: Signed + Ord + Clone,
{
    let is_negative = dividend.is_negative() != divisor.is_negative();
    let quotient = dividend.clone() / divisor.clone();
    let remainder = (dividend - quotient.clone() * divisor.clone()).abs();
    let rounds_away_from_zero = !remainder.is_zero()
        && match mode {
            RoundingMode::HalfAwayFromZero => divisor.abs() - remainder.clone() <= remainder,
            RoundingMode::TowardZero => false,
            RoundingMode::Floor => is_negative,
            RoundingMode::Ceiling => !is_negative,
        };
    if !rounds_away_from_zero {
        quotient
    } else if is_negative {
        quotient - T::one()
    } else {
        quotient + T::one()
    }
}

/// Returns the *weight* of a number with this many 64-bit words: the size in bytes that is charged
/// to the memory and work budgets. The quadratic term models the cost of multiplication.
#[inline]
fn weigh_words(words: usize) -> usize {
    48 + 32 * words + 2 * words * words
}

pub(crate) fn overflow() -> SqlError {
    error!(
        sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
        "value overflows numeric format ({NUMERIC_DIGITS_MAX} digits)"
    )
}

/// The overflow of a number that has at least `digits` significant digits at this `scale`.
pub(in crate::value) fn report_excess_digits(digits: usize, scale: i64) -> SqlError {
    let whole_digits = if digits == 0 { 0 } else { (digits as i64).saturating_sub(scale) };
    overflow().restricted_if(
        whole_digits <= POSTGRES_WHOLE_DIGITS_MAX && scale <= i64::from(NUMERIC_SCALE_MAX),
    )
}

pub(crate) fn division_by_zero() -> SqlError {
    error!(sqlstate::DIVISION_BY_ZERO, "division by zero")
}

impl From<i64> for ExactDecimal {
    fn from(units: i64) -> Self {
        Self(Small { units, scale: 0 })
    }
}

impl ExactDecimal {
    /// Creates the number `units / 10^scale`. The scale can be negative.
    pub(crate) fn new(units: impl Into<BigInt>, scale: i64) -> SqlResult<Self> {
        let mut units: BigInt = units.into();
        // Limit the digits on each side of the decimal point. A bit is about 0.3 digits.
        if scale.unsigned_abs() > u64::from(NUMERIC_SCALE_MAX)
            || units.bits() as i64 * 3 / 10 - scale > i64::from(NUMERIC_DIGITS_MAX)
        {
            return Err(report_excess_digits((units.bits() as usize * 3 + 7) / 10, scale));
        }
        if scale < 0 {
            units *= power_of_ten(-scale as u32);
        }
        Ok(Self::from_big(units, scale.max(0) as u32))
    }

    fn from_big(units: BigInt, scale: u32) -> Self {
        match units.to_i64() {
            Some(units) => Self(Small { units, scale }),
            None => Self(Big { units: Arc::new(units), scale }),
        }
    }

    /// Like [`Self::new`], without an allocation if the result is small.
    #[inline]
    pub(crate) fn from_wide(units: i128, scale: i64) -> SqlResult<Self> {
        match (i64::try_from(units), u32::try_from(scale)) {
            (Ok(units), Ok(scale @ 0..=NUMERIC_SCALE_MAX)) => Ok(Self(Small { units, scale })),
            _ => Self::new(units, scale),
        }
    }

    /// The result of an operation on an infinity or `NaN`, which is one of those or an integer.
    pub(crate) fn from_limit(limit: f64) -> Self {
        if limit.is_finite() { Self::from(limit as i64) } else { Self(NotFinite(limit)) }
    }

    /// The infinity or `NaN`, or the sign of a finite number.
    pub(in crate::value) fn to_limit(&self) -> f64 {
        if let NotFinite(limit) = self.0 { limit } else { self.sign() as f64 }
    }

    /// Applies `operation` if either operand is not finite.
    fn combine_limits(&self, other: &Self, operation: fn(f64, f64) -> f64) -> Option<Self> {
        let is_finite = self.is_finite() && other.is_finite();
        (!is_finite).then(|| Self::from_limit(operation(self.to_limit(), other.to_limit())))
    }

    /// Whether the number is neither an infinity nor `NaN`.
    pub fn is_finite(&self) -> bool {
        !matches!(self.0, NotFinite(_))
    }

    /// Whether the number is a machine integer with a short fraction.
    #[inline]
    pub(crate) fn is_compact(&self) -> bool {
        matches!(self.0, Small { scale, .. } if scale as usize <= SMALL_DIGITS_MAX)
    }

    /// The digits without the point, if they fit into a machine integer.
    #[inline]
    pub fn small_units(&self) -> Option<i64> {
        if let Small { units, .. } = self.0 { Some(units) } else { None }
    }

    pub(crate) fn is_nan(&self) -> bool {
        matches!(self.0, NotFinite(limit) if limit.is_nan())
    }

    pub(crate) fn is_zero(&self) -> bool {
        matches!(self.0, Small { units: 0, .. })
    }

    /// The digits without the point. They are zero if the number is not finite.
    pub(crate) fn units(&self) -> Cow<'_, BigInt> {
        match &self.0 {
            Small { units, .. } => Cow::Owned(BigInt::from(*units)),
            Big { units, .. } => Cow::Borrowed(&**units),
            NotFinite(_) => Cow::Owned(BigInt::zero()),
        }
    }

    /// The units at `scale`, which must be at least the number's own.
    pub(crate) fn widen(&self, scale: i64) -> BigInt {
        &*self.units() * power_of_ten((scale - self.scale()) as u32)
    }

    /// Like [`Self::widen`], if machine integers suffice.
    #[inline]
    fn widen_small(&self, wanted: i64) -> Option<i128> {
        let Small { units, scale } = self.0 else { return None };
        let digits = u32::try_from(wanted - i64::from(scale)).ok()?;
        match SMALL_POWERS.get(digits as usize) {
            Some(power) => Some(i128::from(units) * i128::from(*power)),
            None => 10_i128.checked_pow(digits)?.checked_mul(i128::from(units)),
        }
    }

    /// The number `units / 10^scale` as a value of a column with the `declared` precision and
    /// scale. Returns `None` if that takes rounding, or more than a machine integer.
    #[inline]
    pub(in crate::value) fn fit_small(
        units: i64,
        scale: u32,
        declared: Option<(u32, u32)>,
    ) -> Option<Self> {
        let Some((precision, wanted)) = declared else { return Some(Self(Small { units, scale })) };
        let units = units.checked_mul(*SMALL_POWERS.get(wanted.checked_sub(scale)? as usize)?)?;
        match SMALL_POWERS.get(precision as usize) {
            Some(limit) if units.unsigned_abs() >= limit.unsigned_abs() => None,
            _ => Some(Self(Small { units, scale: wanted })),
        }
    }

    /// Parses a finite decimal number with an optional exponent.
    pub fn parse(text: &str) -> SqlResult<Self> {
        let invalid = || {
            error!(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "invalid input syntax for type numeric: \"{text}\""
            )
        };
        let trimmed = text.trim_ascii();
        let unsigned = trimmed.strip_prefix(['-', '+']).unwrap_or(trimmed);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent: i64 = exponent.parse().map_err(|_| invalid())?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = whole.bytes().chain(fraction.bytes());
        let count = whole.len() + fraction.len();
        if count == 0 || !digits.clone().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid());
        }
        let scale = (fraction.len() as i64).saturating_sub(exponent);
        let sign: i64 = if trimmed.starts_with('-') { -1 } else { 1 };
        if count <= SMALL_DIGITS_MAX {
            let units = digits.fold(0_i64, |sum, digit| sum * 10 + i64::from(digit - b'0'));
            return Self::from_wide(i128::from(units * sign), scale);
        }
        if whole.len() > 2 * NUMERIC_DIGITS_MAX as usize
            || fraction.len() > NUMERIC_SCALE_MAX as usize
        {
            let significant = digits.skip_while(|digit| *digit == b'0');
            return Err(report_excess_digits(significant.count(), scale));
        }
        let units: BigInt = [whole, fraction].concat().parse().map_err(|_| invalid())?;
        Self::new(units * sign, scale)
    }

    /// `number`, rounded to `digits` significant digits.
    pub(crate) fn from_float(number: f64, digits: usize) -> SqlResult<Self> {
        if !number.is_finite() {
            return Ok(Self(NotFinite(number)));
        }
        Ok(Self::parse(&format!("{number:.*e}", digits - 1))?.trim_scale())
    }

    /// The nearest floating-point number.
    pub fn to_float(&self) -> f64 {
        match self.0 {
            // Both operands are exact, so the quotient is correctly rounded.
            Small { units, scale: scale @ 0..=18 } if units.unsigned_abs() < 1 << 53 => {
                units as f64 / 10_i64.pow(scale) as f64
            }
            _ => self.to_string().parse().unwrap_or(f64::NAN),
        }
    }

    /// The nearest integer, if it fits.
    pub fn to_integer(&self) -> Option<i64> {
        match self.round(0, RoundingMode::HalfAwayFromZero).ok()?.0 {
            Small { units, .. } => Some(units),
            Big { .. } | NotFinite(_) => None,
        }
    }

    /// Returns the size in bytes to charge for this number. A 64-bit word holds 19 digits.
    #[inline]
    pub(crate) fn weight(&self) -> usize {
        let words = if let Big { units, .. } = &self.0 { units.bits() as usize / 64 } else { 0 };
        weigh_words(words.max(self.scale() as usize / 19) + 1)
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
    #[inline]
    pub fn scale(&self) -> i64 {
        match self.0 {
            Small { scale, .. } | Big { scale, .. } => scale.into(),
            NotFinite(_) => 0,
        }
    }

    /// -1, 0 or 1. `NaN` is positive, because it sorts last.
    pub(crate) fn sign(&self) -> i64 {
        match &self.0 {
            Small { units, .. } => units.signum(),
            Big { units, .. } if units.is_negative() => -1,
            NotFinite(limit) if *limit < 0.0 => -1,
            Big { .. } | NotFinite(_) => 1,
        }
    }

    pub(crate) fn is_integer(&self) -> bool {
        self.is_finite() && self.round(0, RoundingMode::TowardZero).is_ok_and(|it| it == *self)
    }

    pub(crate) fn negate(&self) -> Self {
        match self.0 {
            Small { units, scale } if units != i64::MIN => Self(Small { units: -units, scale }),
            Small { scale, .. } | Big { scale, .. } => Self::from_big(-&*self.units(), scale),
            NotFinite(limit) => Self(NotFinite(-limit)),
        }
    }

    pub(crate) fn abs(&self) -> Self {
        if self.sign() < 0 { self.negate() } else { self.clone() }
    }

    /// The decimal digits of the units, without a sign.
    pub(in crate::value) fn write_digits(&self) -> String {
        match self.0 {
            Small { units, .. } => units.unsigned_abs().to_string(),
            _ => self.units().magnitude().to_string(),
        }
    }

    /// Removes trailing zeros from the fraction.
    pub(crate) fn trim_scale(&self) -> Self {
        if let Small { mut units, mut scale } = self.0 {
            if units == 0 {
                scale = 0;
            }
            while scale > 0 && units % 10 == 0 {
                units /= 10;
                scale -= 1;
            }
            return Self(Small { units, scale });
        }
        let digits = self.write_digits();
        let zeros = (digits.len() - digits.trim_end_matches('0').len()) as i64;
        let scale = (self.scale() - zeros).max(0);
        self.round(scale, RoundingMode::TowardZero).unwrap_or_else(|_| self.clone())
    }

    /// The exact sum.
    #[inline]
    pub fn add(&self, other: &Self) -> SqlResult<Self> {
        if let (Small { units: a, scale }, Small { units: b, scale: other_scale }) =
            (&self.0, &other.0)
            && scale == other_scale
            && let Some(units) = a.checked_add(*b)
        {
            return Ok(Self(Small { units, scale: *scale }));
        }
        self.add_widened(other)
    }

    fn add_widened(&self, other: &Self) -> SqlResult<Self> {
        let scale = self.scale().max(other.scale());
        let small = self.widen_small(scale).zip(other.widen_small(scale));
        if let Some(sum) = small.and_then(|(a, b)| a.checked_add(b)) {
            return Self::from_wide(sum, scale);
        }
        match self.combine_limits(other, |a, b| a + b) {
            Some(limit) => Ok(limit),
            None => Self::new(self.widen(scale) + other.widen(scale), scale),
        }
    }

    /// The exact product. An overflow is a restriction of AeroDB: PostgreSQL allows more integer
    /// digits, and rounds excess fractional digits.
    pub(crate) fn multiply(&self, other: &Self) -> SqlResult<Self> {
        let scale = self.scale() + other.scale();
        if let (Small { units: a, .. }, Small { units: b, .. }) = (&self.0, &other.0) {
            return Self::from_wide(i128::from(*a) * i128::from(*b), scale)
                .map_err(SqlError::restricted);
        }
        match self.combine_limits(other, |a, b| a * b) {
            Some(limit) => Ok(limit),
            None => {
                Self::new(&*self.units() * &*other.units(), scale).map_err(SqlError::restricted)
            }
        }
    }

    pub(crate) fn remainder(&self, other: &Self) -> SqlResult<Self> {
        if other.is_zero() && !self.is_nan() {
            return Err(division_by_zero());
        }
        if let Some(limit) = self.combine_limits(other, |a, b| a % b) {
            return Ok(if limit.is_nan() { limit } else { self.clone() });
        }
        let scale = self.scale().max(other.scale());
        match self.widen_small(scale).zip(other.widen_small(scale)) {
            Some((a, b)) => Self::from_wide(a % b, scale),
            None => Self::new(self.widen(scale) % other.widen(scale), scale),
        }
    }

    /// The exponent in scientific notation. It is 0 for zero.
    pub(crate) fn find_exponent(&self) -> i64 {
        match self.0 {
            Small { units: 0, .. } | NotFinite(_) => 0,
            Small { units, .. } => i64::from(units.unsigned_abs().ilog10()) - self.scale(),
            Big { .. } => self.write_digits().len() as i64 - 1 - self.scale(),
        }
    }

    /// Returns the exponent and value of the leading digit in base 10,000, such as `(1, 12)` for
    /// 123456. PostgreSQL stores numbers in that base, and derives the scale of results from it.
    fn leading_group(&self) -> (i64, u32) {
        if self.is_zero() {
            return (0, 0);
        }
        if let Small { units, .. } = self.0 {
            let exponent = self.find_exponent();
            let units = u128::from(units.unsigned_abs());
            let group =
                units * 10_u128.pow(exponent.rem_euclid(4) as u32) / 10_u128.pow(units.ilog10());
            return (exponent.div_euclid(4), group as u32);
        }
        let digits = self.write_digits();
        let exponent = digits.len() as i64 - 1 - self.scale();
        let group = digits.bytes().chain([b'0'; 3]).take(exponent.rem_euclid(4) as usize + 1);
        (exponent.div_euclid(4), group.fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0')))
    }

    pub(crate) fn divide(&self, other: &Self) -> SqlResult<Self> {
        // Choose the scale as PostgreSQL does: estimate the quotient's magnitude in groups of four
        // digits, and keep at least `SIGNIFICANT_DIGITS_MIN` significant digits.
        let dividend = self.leading_group();
        let divisor = other.leading_group();
        let groups = dividend.0 - divisor.0 - i64::from(dividend.1 <= divisor.1);
        let scale = (SIGNIFICANT_DIGITS_MIN - groups * 4).max(self.scale()).max(other.scale());
        self.divide_to(other, scale.min(NUMERIC_DIGITS_MAX.into()), RoundingMode::HalfAwayFromZero)
    }

    pub(crate) fn divide_to(
        &self,
        other: &Self,
        scale: i64,
        mode: RoundingMode,
    ) -> SqlResult<Self> {
        if other.is_zero() && !self.is_nan() {
            return Err(division_by_zero());
        }
        if let Some(limit) = self.combine_limits(other, |a, b| a / b) {
            return Ok(limit);
        }
        let common = self.scale().max(other.scale());
        if let Some((a, b)) = self.widen_small(common + scale).zip(other.widen_small(common)) {
            return Self::from_wide(divide_rounding(a, b, mode), scale);
        }
        Self::new(divide_rounding(self.widen(common + scale), other.widen(common), mode), scale)
    }

    pub(crate) fn round(&self, scale: i64, mode: RoundingMode) -> SqlResult<Self> {
        // Every number rounds to zero at the lower bound. PostgreSQL has the same upper bound.
        let scale = scale.clamp(-2 * i64::from(NUMERIC_DIGITS_MAX), NUMERIC_SCALE_MAX.into());
        let dropped = self.scale() - scale;
        if dropped == 0 || !self.is_finite() {
            return Ok(self.clone());
        }
        if dropped < 0 {
            return match self.widen_small(scale) {
                Some(units) => Self::from_wide(units, scale),
                None => Self::new(self.widen(scale), scale),
            };
        }
        if let (Small { units, .. }, Some(factor)) = (&self.0, 10_i64.checked_pow(dropped as u32)) {
            return Self::from_wide(i128::from(divide_rounding(*units, factor, mode)), scale);
        }
        let factor = power_of_ten(dropped as u32);
        let units = divide_rounding(self.units().into_owned(), factor, mode);
        if units.is_zero() { Self::from_wide(0, scale.max(0)) } else { Self::new(units, scale) }
    }

    /// Rounds to `numeric(precision, scale)`.
    pub(crate) fn constrain(&self, precision: u32, scale: u32) -> SqlResult<Self> {
        let rounded = self.round(scale.into(), RoundingMode::HalfAwayFromZero)?;
        let fits = match &rounded.0 {
            Small { units, .. } => units.unsigned_abs() < 10_u64.saturating_pow(precision),
            Big { units, .. } => units.abs() < power_of_ten(precision),
            NotFinite(limit) => limit.is_nan(),
        };
        if !fits {
            bail!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow");
        }
        Ok(rounded)
    }

    pub(crate) fn square_root(&self) -> SqlResult<Self> {
        if self.sign() < 0 {
            bail!(
                sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION,
                "cannot take square root of a negative number"
            );
        }
        if !self.is_finite() {
            return Ok(self.clone());
        }
        let scale = (SIGNIFICANT_DIGITS_MIN - 2 * self.leading_group().0 - 1).max(self.scale());
        // Compute one extra digit for rounding.
        let root = self.widen(2 * (scale + 1)).sqrt();
        let kept_scale = scale.min(NUMERIC_DIGITS_MAX.into());
        let factor = power_of_ten((scale + 1 - kept_scale) as u32);
        Self::new(divide_rounding(root, factor, RoundingMode::HalfAwayFromZero), kept_scale)
    }
}

impl Ord for ExactDecimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let scale = self.scale().max(other.scale());
        if let Some((a, b)) = self.widen_small(scale).zip(other.widen_small(scale)) {
            a.cmp(&b)
        } else if !self.is_finite() || !other.is_finite() {
            crate::value::compare_floats(self.to_limit(), other.to_limit())
        } else if self.scale() == other.scale() {
            self.units().cmp(&other.units())
        } else {
            self.widen(scale).cmp(&other.widen(scale))
        }
    }
}

impl Hash for ExactDecimal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.trim_scale().0 {
            Small { units, scale } => (units, scale).hash(state),
            Big { units, scale } => (units, scale).hash(state),
            NotFinite(limit) => limit.partial_cmp(&0.0).hash(state),
        }
    }
}

impl fmt::Display for ExactDecimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.sign() < 0 { "-" } else { "" };
        match self.0 {
            NotFinite(limit) if limit.is_nan() => f.write_str("NaN"),
            NotFinite(_) => write!(f, "{sign}Infinity"),
            Small { units, scale: 0 } => write!(f, "{units}"),
            Small { scale, .. } | Big { scale, .. } => {
                let digits = format!("{:0>1$}", self.write_digits(), scale as usize + 1);
                let (whole, fraction) = digits.split_at(digits.len() - scale as usize);
                write!(f, "{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ExactDecimal;

    #[test]
    fn size_is_bounded() {
        let parse = |text: &str| ExactDecimal::parse(text).map_err(|error| error.code.to_string());
        for text in ["1e1001", "1e-16384", "1e2147483647", &"9".repeat(2_001)] {
            assert_eq!(parse(text), Err("22003".to_owned()));
        }
        let large = parse("1e900").unwrap();
        assert!(large.multiply(&large).is_err());
    }
}
