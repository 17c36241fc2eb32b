//! Roots, powers, logarithms, and trigonometric and other transcendental functions.

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::builtins::FunctionRegistry;
use crate::value::SqlValue::{self, Float, Numeric};
use crate::value::number::decimal_powers::{undefined_logarithm, undefined_power};

const FLOAT: &str = "float8 -> float8";
const FLOAT_PAIR: &str = "float8, float8 -> float8";
const NUMERIC: &str = "numeric -> numeric";
const NUMERIC_PAIR: &str = "numeric, numeric -> numeric";

fn result_out_of_range() -> SqlError {
    error!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow or underflow")
}

/// Applies `function`, and fails if the argument is outside its domain.
fn apply(arguments: &[SqlValue], function: fn(f64) -> f64) -> SqlResult<SqlValue> {
    let input = arguments[0].float();
    let result = function(input);
    if result.is_nan() && !input.is_nan() {
        bail!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range");
    }
    Ok(Float(result))
}

/// Like [`apply`], but also fails on overflow.
fn apply_bounded(arguments: &[SqlValue], function: fn(f64) -> f64) -> SqlResult<SqlValue> {
    let result = apply(arguments, function)?;
    if arguments[0].float().is_finite() && result.float().is_infinite() {
        return Err(result_out_of_range());
    }
    Ok(result)
}

/// Like [`apply_bounded`], for a function that is zero only by underflow.
fn apply_nonzero(arguments: &[SqlValue], function: fn(f64) -> f64) -> SqlResult<SqlValue> {
    let result = apply_bounded(arguments, function)?;
    if arguments[0].float().is_finite() && result.float() == 0.0 {
        return Err(result_out_of_range());
    }
    Ok(result)
}

fn take_logarithm(arguments: &[SqlValue], function: fn(f64) -> f64) -> SqlResult<SqlValue> {
    if arguments[0].float() <= 0.0 {
        Err(undefined_logarithm())
    } else {
        apply(arguments, function)
    }
}

fn raise_float(base: f64, exponent: f64) -> SqlResult<SqlValue> {
    // Zero has no negative power, and a negative base has no fractional power.
    if base == 0.0 && exponent < 0.0 || base < 0.0 && exponent.floor() < exponent {
        return Err(undefined_power());
    }
    let power = base.powf(exponent);
    let is_lost = power.is_infinite() || power == 0.0 && base != 0.0;
    if is_lost && base.is_finite() && exponent.is_finite() {
        return Err(result_out_of_range());
    }
    Ok(Float(power))
}

/// The sine of an angle in degrees. It is exact where it is rational.
fn find_sine(degrees: f64) -> f64 {
    let turn = degrees.abs() % 360.0;
    let acute = (turn % 180.0).min(180.0 - turn % 180.0);
    let sine = if acute == 30.0 { 0.5 } else { acute.to_radians().sin() };
    // A negative angle and the second half of a turn each flip the sign.
    if (degrees < 0.0) == (turn > 180.0) { sine } else { -sine }
}

fn find_cosine(degrees: f64) -> f64 {
    let turn = degrees.abs() % 360.0;
    find_sine(90.0 - turn.min(360.0 - turn))
}

/// Converts the result of an inverse function to degrees. Multiples of 15 are exact.
fn convert_angle(radians: f64) -> f64 {
    let degrees = radians.to_degrees();
    let round = (degrees / 15.0).round() * 15.0;
    if (degrees - round).abs() <= round.abs() * f64::EPSILON { round } else { degrees }
}

fn register_powers(r: &mut FunctionRegistry) {
    r.add("sqrt", NUMERIC, |_, a| a[0].decimal().square_root().map(Numeric));
    r.add("sqrt |/", FLOAT, |_, a| {
        if a[0].float() < 0.0 {
            bail!(
                sqlstate::INVALID_ARGUMENT_FOR_POWER_FUNCTION,
                "cannot take square root of a negative number"
            );
        }
        apply(a, f64::sqrt)
    });
    r.add("cbrt ||/", FLOAT, |_, a| apply(a, f64::cbrt));
    r.add("^ power pow", NUMERIC_PAIR, |c, a| {
        c.meter().spend(64)?;
        a[0].decimal().raise(a[1].decimal(), c.meter()).map(Numeric)
    });
    r.add("^ power pow", FLOAT_PAIR, |_, a| raise_float(a[0].float(), a[1].float()));
    r.add("exp", NUMERIC, |c, a| a[0].decimal().exp(c.meter()).map(Numeric));
    r.add("exp", FLOAT, |_, a| apply_nonzero(a, f64::exp));
    r.add("ln", NUMERIC, |c, a| a[0].decimal().ln(c.meter()).map(Numeric));
    r.add("ln", FLOAT, |_, a| take_logarithm(a, f64::ln));
    r.add("log log10", NUMERIC, |c, a| a[0].decimal().log(&10.into(), c.meter()).map(Numeric));
    r.add("log log10", FLOAT, |_, a| take_logarithm(a, f64::log10));
    r.add("log", NUMERIC_PAIR, |c, a| a[1].decimal().log(a[0].decimal(), c.meter()).map(Numeric));
}

fn register_angles(r: &mut FunctionRegistry) {
    r.add("pi", "-> float8", |_, _| Ok(Float(std::f64::consts::PI)));
    r.add("radians", FLOAT, |_, a| apply(a, f64::to_radians));
    r.add("degrees", FLOAT, |_, a| apply_bounded(a, |it| it / 1_f64.to_radians()));
    r.add("sin", FLOAT, |_, a| apply(a, f64::sin));
    r.add("cos", FLOAT, |_, a| apply(a, f64::cos));
    r.add("tan", FLOAT, |_, a| apply(a, f64::tan));
    r.add("cot", FLOAT, |_, a| apply(a, |it| it.tan().recip()));
    r.add("asin", FLOAT, |_, a| apply(a, f64::asin));
    r.add("acos", FLOAT, |_, a| apply(a, f64::acos));
    r.add("atan", FLOAT, |_, a| apply(a, f64::atan));
    r.add("atan2", FLOAT_PAIR, |_, a| Ok(Float(a[0].float().atan2(a[1].float()))));
    r.add("sind", FLOAT, |_, a| apply(a, find_sine));
    r.add("cosd", FLOAT, |_, a| apply(a, find_cosine));
    // Adding zero turns a negative zero into a positive one.
    r.add("tand", FLOAT, |_, a| apply(a, |it| find_sine(it) / find_cosine(it) + 0.0));
    r.add("cotd", FLOAT, |_, a| apply(a, |it| find_cosine(it) / find_sine(it) + 0.0));
    r.add("asind", FLOAT, |_, a| apply(a, |it| convert_angle(it.asin())));
    r.add("acosd", FLOAT, |_, a| apply(a, |it| convert_angle(it.acos())));
    r.add("atand", FLOAT, |_, a| apply(a, |it| convert_angle(it.atan())));
    r.add("atan2d", FLOAT_PAIR, |_, a| Ok(Float(convert_angle(a[0].float().atan2(a[1].float())))));
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    register_powers(r);
    register_angles(r);
    r.add("sinh", FLOAT, |_, a| apply(a, f64::sinh));
    r.add("cosh", FLOAT, |_, a| apply(a, f64::cosh));
    r.add("tanh", FLOAT, |_, a| apply(a, f64::tanh));
    r.add("asinh", FLOAT, |_, a| apply(a, libm::asinh));
    r.add("acosh", FLOAT, |_, a| apply(a, |it| if it < 1.0 { f64::NAN } else { libm::acosh(it) }));
    r.add("atanh", FLOAT, |_, a| apply(a, libm::atanh));
    r.add_recent("erf", FLOAT, |_, a| apply(a, libm::erf));
    r.add_recent("erfc", FLOAT, |_, a| apply(a, libm::erfc));
    r.add_recent("gamma", FLOAT, |_, a| apply_nonzero(a, libm::tgamma));
    r.add_recent("lgamma", FLOAT, |_, a| apply_bounded(a, libm::lgamma));
}
