//! Powers and logarithms of `numeric`, to the scale that PostgreSQL 16 and later choose.
//!
//! The scale follows from an estimate of the result's magnitude. The digits come from series in
//! binary fixed-point arithmetic.
//!
//! A `magnitude` is the base-10 logarithm of a result, so about its number of whole digits. A
//! decimal is stored as `units / 10^scale`. Infinities and `NaN` are computed as floats, through
//! `to_limit` and `from_limit`; `to_limit` reduces a finite operand to its sign.

use std::f64::consts::{LN_2, LOG10_E};

use num_bigint::BigInt;
use num_traits::{Signed, ToPrimitive, Zero};

use super::decimal::{
    POSTGRES_WHOLE_DIGITS_MAX, RoundingMode, SIGNIFICANT_DIGITS_MIN, divide_rounding,
    division_by_zero, overflow, power_of_ten,
};
use crate::base::limits::NUMERIC_DIGITS_MAX;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::{ExactDecimal, SqlMeter};

/// Extra precision that absorbs the rounding errors of a series.
const GUARD_BITS: u64 = 80;
/// The decimal exponent of `exp(6000)`, above which PostgreSQL computes only integer powers.
const POSTGRES_EXP_MAGNITUDE_MAX: f64 = 6_000.0 * LOG10_E;
/// An integer power with at most this many digits is computed exactly.
const EXACT_DIGITS_MAX: u64 = 4 * NUMERIC_DIGITS_MAX as u64;

/// A quotient that has not been rounded yet.
struct BigRatio {
    numerator: BigInt,
    denominator: BigInt,
}

impl BigRatio {
    fn invert(self) -> Self {
        Self { numerator: self.denominator, denominator: self.numerator }
    }

    fn round(self, scale: i64) -> SqlResult<ExactDecimal> {
        let widened = self.numerator * power_of_ten(scale as u32);
        let units = divide_rounding(widened, self.denominator, RoundingMode::HalfAwayFromZero);
        ExactDecimal::new(units, scale)
    }
}

/// Arithmetic on integers that stand for multiples of `2^-bits`.
struct FixedPoint {
    bits: u64,
}

impl FixedPoint {
    /// Chooses the precision for `digits` decimal digits, and charges for a computation at it.
    fn with_digits(digits: i64, meter: &mut SqlMeter) -> SqlResult<Self> {
        let digits = digits.max(0) as usize;
        meter.spend(64 + 2 * digits + digits * digits / 32)?;

        // A decimal digit takes slightly less than 10/3 bits.
        Ok(Self { bits: digits as u64 * 10 / 3 + GUARD_BITS })
    }

    fn one(&self) -> BigInt {
        BigInt::from(1) << self.bits
    }

    /// `e^power`, as `(e^(power / 2^n))^(2^n)`, because the series converges fast near zero.
    fn exp(&self, power: &BigInt) -> BigRatio {
        // Halve the power until it is below 2^-8, and then sum the Taylor series.
        let halvings = (power.bits() + 8).saturating_sub(self.bits);
        let reduced = power.abs() >> halvings;
        let mut sum = self.one();
        let mut term = self.one();
        let mut index = 0_u32;
        while !term.is_zero() {
            index += 1;
            term = ((term * &reduced) >> self.bits) / index;
            sum += &term;
        }
        for _ in 0..halvings {
            sum = (&sum * &sum) >> self.bits;
        }
        let ratio = BigRatio { numerator: sum, denominator: self.one() };
        if power.is_negative() { ratio.invert() } else { ratio }
    }

    /// The natural logarithm of a positive number, as `guess + ln(number / e^guess)`.
    fn ln(&self, number: &ExactDecimal) -> BigInt {
        const GUESS_BITS: u64 = 48;
        let guess = (estimate_ln(number) * (1_u64 << GUESS_BITS) as f64) as i64;
        let mut sum = BigInt::from(guess) << (self.bits - GUESS_BITS);
        let guessed = self.exp(&sum);
        let quotient = ((&*number.units() * guessed.denominator) << self.bits)
            / (guessed.numerator * power_of_ten(number.scale() as u32));

        // The quotient is near 1, where `ln(1 - x) = -(x + x²/2 + x³/3 + ...)` converges fast.
        let shortfall = self.one() - quotient;
        let mut term = shortfall.clone();
        let mut index = 1_u32;
        while term.bits() > 1 {
            sum -= &term / index;
            term = (term * &shortfall) >> self.bits;
            index += 1;
        }
        sum
    }
}

fn multiply_fixed(fixed: BigInt, factor: &ExactDecimal) -> BigInt {
    fixed * &*factor.units() / power_of_ten(factor.scale() as u32)
}

/// `number - 1`, if the number is from 0.9 to 1.1. A float would lose the digits that matter.
fn find_distance_from_one(number: &ExactDecimal) -> Option<ExactDecimal> {
    number.add(&ExactDecimal::from(-1)).ok().filter(|it| it.to_float().abs() <= 0.1)
}

/// The logarithm of a positive number, which can be outside the range of a float.
fn estimate_ln(number: &ExactDecimal) -> f64 {
    if let Some(distance) = find_distance_from_one(number) {
        return libm::log1p(distance.to_float());
    }
    let units = number.units();
    let dropped_bits = units.bits().saturating_sub(64);
    let leading = (&*units >> dropped_bits).to_f64().unwrap_or(1.0);
    libm::log(leading) + dropped_bits as f64 * LN_2 - number.scale() as f64 / LOG10_E
}

/// The decimal exponent of the logarithm of a positive number.
fn estimate_ln_exponent(number: &ExactDecimal) -> i64 {
    match find_distance_from_one(number) {
        Some(distance) => distance.find_exponent(),
        None => libm::log10(estimate_ln(number).abs()) as i64,
    }
}

/// The scale of a result near `10^exponent`.
fn choose_scale(exponent: i64, operand_scale: i64) -> i64 {
    (SIGNIFICANT_DIGITS_MIN - exponent).max(operand_scale).min(NUMERIC_DIGITS_MAX.into())
}

/// For a result near `10^exponent`, returns an error if it overflows, zero if it underflows, and
/// `None` if it must be computed. PostgreSQL overflows above `postgres_max`.
fn check_magnitude(exponent: f64, postgres_max: f64) -> Option<SqlResult<ExactDecimal>> {
    let bound = f64::from(NUMERIC_DIGITS_MAX + 2);
    if exponent > bound {
        return Some(Err(overflow().restricted_if(exponent <= postgres_max)));
    }
    (exponent < -bound).then(|| ExactDecimal::new(0, NUMERIC_DIGITS_MAX.into()))
}

pub(crate) fn undefined_logarithm() -> SqlError {
    error!(
        sqlstate::INVALID_ARGUMENT_FOR_LOGARITHM,
        "cannot take logarithm of zero or a negative number"
    )
}

pub(crate) fn undefined_power() -> SqlError {
    error!(
        sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION,
        "the power is undefined or not a real number"
    )
}

impl ExactDecimal {
    pub(crate) fn exp(&self, meter: &mut SqlMeter) -> SqlResult<Self> {
        if !self.is_finite() {
            return Ok(Self::from_limit(self.to_limit().exp()));
        }
        let magnitude = self.to_float() * LOG10_E;
        check_magnitude(magnitude, POSTGRES_EXP_MAGNITUDE_MAX).unwrap_or_else(|| {
            let scale = choose_scale(magnitude as i64, self.scale());
            let fixed = FixedPoint::with_digits(scale + magnitude.max(0.0) as i64, meter)?;
            fixed.exp(&multiply_fixed(fixed.one(), self)).round(scale)
        })
    }

    pub(crate) fn ln(&self, meter: &mut SqlMeter) -> SqlResult<Self> {
        if self.sign() <= 0 {
            return Err(undefined_logarithm());
        }
        if !self.is_finite() {
            return Ok(self.clone());
        }
        let scale = choose_scale(estimate_ln_exponent(self), self.scale());
        let fixed = FixedPoint::with_digits(scale, meter)?;
        BigRatio { numerator: fixed.ln(self), denominator: fixed.one() }.round(scale)
    }

    pub(crate) fn log(&self, base: &Self, meter: &mut SqlMeter) -> SqlResult<Self> {
        if self.sign().min(base.sign()) <= 0 && !self.is_nan() && !base.is_nan() {
            return Err(undefined_logarithm());
        }
        if !self.is_finite() || !base.is_finite() {
            return Ok(Self::from_limit(self.to_limit() / base.to_limit()));
        }
        let base_exponent = estimate_ln_exponent(base);
        let operand_scale = self.scale().max(base.scale());
        let scale = choose_scale(estimate_ln_exponent(self) - base_exponent, operand_scale);
        // A base near 1 has a tiny logarithm, and dividing by it magnifies rounding errors.
        let fixed = FixedPoint::with_digits(scale + 2 * base_exponent.abs(), meter)?;
        let denominator = fixed.ln(base);
        if denominator.is_zero() {
            return Err(division_by_zero());
        }
        BigRatio { numerator: fixed.ln(self), denominator }.round(scale)
    }

    /// Computes `self ^ exponent` from the absolute value of `self`. The result is negated for a
    /// negative base with an odd exponent.
    pub(crate) fn raise(&self, exponent: &Self, meter: &mut SqlMeter) -> SqlResult<Self> {
        let is_fractional = exponent.is_finite() && !exponent.is_integer();
        if self.is_zero() && exponent.sign() < 0 || self.sign() < 0 && is_fractional {
            return Err(undefined_power());
        }
        let base = self.abs();
        let power = if !base.is_finite() {
            Self::from_limit(base.to_limit().powf(exponent.to_limit()))
        } else if exponent.is_nan() && self.sign() < 0 {
            exponent.clone()
        } else if !exponent.is_finite() {
            // It matters only whether the base is below, at or above 1, so use 0.5, 1 or 2.
            let stand_in = 2_f64.powi(base.cmp(&Self::from(1)) as i32);
            Self::from_limit(stand_in.powf(exponent.to_limit()))
        } else {
            base.raise_finite(exponent, meter)?
        };
        let is_negative =
            self.sign() < 0 && exponent.is_finite() && !exponent.remainder(&2.into())?.is_zero();
        Ok(if is_negative { power.negate() } else { power })
    }

    /// Raises a finite, non-negative number to a finite power. An estimate of the result's
    /// magnitude decides the scale. A small integer power is then computed exactly, and any other
    /// as `exp(exponent * ln(self))`.
    fn raise_finite(&self, exponent: &Self, meter: &mut SqlMeter) -> SqlResult<Self> {
        let rounded = exponent.to_integer().and_then(|it| i32::try_from(it).ok());
        let integer_exponent = if exponent.is_integer() { rounded } else { None };
        let magnitude = match integer_exponent {
            None if self.is_zero() => return Self::new(0, SIGNIFICANT_DIGITS_MIN),
            Some(_) if self.is_zero() => 0.0,
            // The factor keeps the estimate for an exact power of ten from falling short.
            Some(times) => f64::from(times) * estimate_ln(self) * LOG10_E * (1.0 + 1e-13),
            None => self.estimate_power(exponent, meter)?,
        };
        let postgres_max = if integer_exponent.is_some() {
            POSTGRES_WHOLE_DIGITS_MAX as f64
        } else {
            POSTGRES_EXP_MAGNITUDE_MAX
        };
        if let Some(outcome) = check_magnitude(magnitude, postgres_max) {
            return outcome;
        }
        let scale = choose_scale(magnitude as i64, self.scale().max(exponent.scale()));
        if self.is_zero() {
            // `0 ^ 0` is 1, and any other power of zero is 0. Rounding only sets the scale.
            return Self::from(i64::from(exponent.is_zero())).round(scale, RoundingMode::Floor);
        }
        if let Some(times) = integer_exponent {
            let count = times.unsigned_abs();
            // An upper bound for the digits of the exact power: a digit takes more than 3 bits.
            let digits = (self.units().bits() / 3 + 1).max(self.scale() as u64) * u64::from(count);
            if digits <= EXACT_DIGITS_MAX {
                meter.spend(digits as usize / 4)?;
                let denominator = power_of_ten(self.scale() as u32 * count);
                let power = BigRatio { numerator: BigInt::pow(&self.units(), count), denominator };
                return if times < 0 { power.invert().round(scale) } else { power.round(scale) };
            }
        }
        let digits = scale + magnitude.max(0.0) as i64 + exponent.find_exponent().max(0);
        let fixed = FixedPoint::with_digits(digits, meter)?;
        fixed.exp(&multiply_fixed(fixed.ln(self), exponent)).round(scale)
    }

    /// Estimates `log10(self ^ exponent)`. It is rounded to about eight digits, which reproduces
    /// the scale that PostgreSQL chooses for results close to a power of ten.
    fn estimate_power(&self, exponent: &Self, meter: &mut SqlMeter) -> SqlResult<f64> {
        let scale = (8 - estimate_ln_exponent(self)).min(NUMERIC_DIGITS_MAX.into());
        let fixed = FixedPoint::with_digits(scale, meter)?;
        let ln = BigRatio { numerator: fixed.ln(self), denominator: fixed.one() }.round(scale)?;
        let numerator = &*ln.units() * &*exponent.units();
        let denominator = power_of_ten((scale + exponent.scale()) as u32);
        Ok(BigRatio { numerator, denominator }.round(scale)?.to_float() * LOG10_E)
    }
}
