//! Arithmetic, mathematical functions, vectors, and the aggregates and window functions on them.

use std::cmp::Ordering;

use super::{AggregateKind, FunctionBody, FunctionRegistry, WindowKind};
use crate::SqlValue::{self, *};
use crate::value::cast::{check_integer, narrow_float};
use crate::value::decimal::RoundingMode;
use crate::{ExactDecimal, SqlResult, SqlType};

const BINARY_INTEGER: &str = "int2, int2 -> int2; int4, int4 -> int4; int8, int8 -> int8";
const BINARY_NUMERIC: &str = "int2, int2 -> int2; int4, int4 -> int4; int8, int8 -> int8; \
         numeric, numeric -> numeric; float4, float4 -> float4; \
         float8, float8 -> float8; float4, float8 -> float8; \
         float8, float4 -> float8";
const UNARY_NUMERIC: &str = "int2 -> int2; int4 -> int4; int8 -> int8; numeric -> numeric; \
         float4 -> float4; float8 -> float8";
const UNARY_FRACTIONAL: &str = "numeric -> numeric; float8 -> float8";

fn check_bigint(number: Option<i64>) -> SqlResult<SqlValue> {
    check_integer(number, &SqlType::Int8)
}

/// Wraps a floating-point result. Fails if finite `inputs` overflowed to infinity, or underflowed
/// to zero although `can_be_zero` is false.
fn check_float(result: f64, inputs: &[&SqlValue], can_be_zero: bool) -> SqlResult<SqlValue> {
    let is_finite = inputs.iter().all(|input| input.float().is_finite());
    if is_finite && (result.is_infinite() || result == 0.0 && !can_be_zero) {
        bail!("22003", "value out of range: overflow or underflow");
    }
    if inputs.iter().all(|input| matches!(input, Real(_))) {
        narrow_float(result)
    } else {
        Ok(Float(result))
    }
}

pub(crate) fn add_values(a: &SqlValue, b: &SqlValue) -> SqlResult<SqlValue> {
    match a {
        Int(a) => check_bigint(a.checked_add(b.int())),
        Numeric(a) => a.add(b.decimal()).map(Numeric),
        Interval(a) => a.add(b.interval(), 1).map(Interval),
        _ => check_float(a.float() + b.float(), &[a, b], true),
    }
}

fn negate(value: &SqlValue) -> SqlResult<SqlValue> {
    match value {
        Int(number) => check_bigint(number.checked_neg()),
        Numeric(number) => Ok(Numeric(number.negate())),
        Real(number) => Ok(Real(-number)),
        other => Ok(Float(-other.float())),
    }
}

fn check_divisor(divisor: &SqlValue) -> SqlResult<()> {
    if matches!(divisor, Int(0) | Real(0.0) | Float(0.0)) {
        Err(error!("22012", "division by zero"))
    } else {
        Ok(())
    }
}

fn round(
    arguments: &[SqlValue],
    mode: RoundingMode,
    round_float: fn(f64) -> f64,
) -> SqlResult<SqlValue> {
    match &arguments[0] {
        Numeric(number) => {
            number.round(arguments.get(1).map_or(0, SqlValue::int), mode).map(Numeric)
        }
        other => Ok(Float(round_float(other.float()))),
    }
}

/// Applies a transcendental function. For `numeric`, the result has 15 significant digits.
fn approximate(
    arguments: &[SqlValue],
    compute: impl Fn(&[f64]) -> SqlResult<f64>,
) -> SqlResult<SqlValue> {
    let inputs: Vec<_> = arguments
        .iter()
        .map(|it| if let Numeric(number) = it { number.to_float() } else { it.float() })
        .collect();
    let result = compute(&inputs)?;
    if result.is_infinite() && inputs.iter().all(|input| input.is_finite()) {
        bail!("22003", "value out of range: overflow");
    }
    if matches!(arguments[0], Numeric(_)) {
        ExactDecimal::from_float(result, 15).map(Numeric)
    } else {
        Ok(Float(result))
    }
}

fn check_logarithm(number: f64) -> SqlResult<f64> {
    if number <= 0.0 {
        Err(error!("2201E", "cannot take logarithm of zero or a negative number"))
    } else {
        Ok(number)
    }
}

fn compute_power(arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    if let [Numeric(base), Numeric(exponent)] = arguments
        && base.sign() != 0
        && exponent.is_integer()
        && let Some(exponent) = exponent.to_integer()
    {
        return base.raise(exponent).map(Numeric);
    }
    approximate(arguments, |it| {
        if it[0] == 0.0 && it[1] < 0.0 || it[0] < 0.0 && it[1].fract() != 0.0 {
            bail!("2201F", "the power is undefined or not a real number");
        }
        Ok(it[0].powf(it[1]))
    })
}

/// The sum of `term` over the dimensions of two vectors.
fn sum_terms(a: &SqlValue, b: &SqlValue, term: fn(f32, f32) -> f32) -> SqlResult<f64> {
    let (a, b) = (a.vector(), b.vector());
    if a.len() != b.len() {
        bail!("22000", "different vector dimensions {} and {}", a.len(), b.len());
    }
    Ok(a.iter().zip(b).map(|(a, b)| term(*a, *b)).sum::<f32>().into())
}

fn dot_product(a: &SqlValue, b: &SqlValue) -> SqlResult<f64> {
    sum_terms(a, b, |a, b| a * b)
}

/// `to_char` for numbers. `9` is a digit that is blank if it is a leading zero, and `0` a digit
/// that is always shown. The prefix `FM` removes padding and optional trailing zeros.
fn format_number(number: &ExactDecimal, template: &str) -> SqlResult<SqlValue> {
    let pattern = template.strip_prefix("FM").or(template.strip_prefix("fm")).unwrap_or(template);
    // The locale is English, so the group separator `G` is a comma and `D` is a decimal point.
    let pattern = &*pattern.replace(['G', 'g'], ",").replace(['D', 'd'], ".");
    let (is_padded, has_point) = (pattern.len() == template.len(), pattern.contains('.'));
    let (whole, fraction) = pattern.split_once('.').unwrap_or((pattern, ""));
    let is_digit = |symbol: char| matches!(symbol, '9' | '0');
    if !whole.starts_with(is_digit)
        || !whole.chars().all(|it| is_digit(it) || it == ',')
        || !fraction.chars().all(is_digit)
        || pattern.ends_with('.')
    {
        refuse!(
            format!("the to_char pattern \"{template}\""),
            "Use FM, 9, 0, G, D, comma and point."
        );
    }
    let rounded = number.round(fraction.len() as i64, RoundingMode::HalfAwayFromZero)?;
    let (written, sign) = (
        rounded.to_string(),
        if rounded.sign() < 0 {
            "-"
        } else if is_padded {
            " "
        } else {
            ""
        },
    );
    let (digits, decimals) = written
        .trim_start_matches('-')
        .split_once('.')
        .unwrap_or((written.trim_start_matches('-'), ""));
    // A number with too many digits for the pattern is shown as `#` signs.
    let Some(leading_zeros) = whole.matches(is_digit).count().checked_sub(digits.len()) else {
        return Ok(SqlValue::text(sign.to_owned() + &pattern.replace(is_digit, "#")));
    };
    // With `FM`, drop trailing zeros, except up to the pattern's last `0`.
    let decimals = if is_padded {
        decimals
    } else {
        &decimals
            [..decimals.trim_end_matches('0').len().max(fraction.rfind('0').map_or(0, |at| at + 1))]
    };
    // A zero before the point is shown only if the pattern asks for it or nothing else would be.
    let hides_zero = digits == "0" && !decimals.is_empty();
    let (mut source, mut output) =
        (std::iter::repeat_n('0', leading_zeros).chain(digits.chars()), String::new());
    for symbol in whole.chars() {
        let digit = if symbol == ',' { None } else { source.next() };
        let is_last = digit.is_some() && source.clone().next().is_none();
        // Output starts at the first `0` of the pattern, the first nonzero digit or the ones digit.
        if !output.is_empty()
            || symbol == '0'
            || digit.is_some_and(|it| it != '0')
            || is_last && !hides_zero
        {
            output.push(digit.unwrap_or(','));
        }
    }
    let output = format!("{sign}{output}{}{decimals}", if has_point { "." } else { "" });
    Ok(SqlValue::text(
        " ".repeat(if is_padded { pattern.len() + 1 - output.len() } else { 0 }) + &output,
    ))
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    r.add("+", BINARY_NUMERIC, |_, a| add_values(&a[0], &a[1]));
    r.add("-", BINARY_NUMERIC, |_, a| match a {
        [Int(a), Int(b)] => check_bigint(a.checked_sub(*b)),
        _ => add_values(&a[0], &negate(&a[1])?),
    });
    r.add("*", BINARY_NUMERIC, |_, a| match a {
        [Int(a), Int(b)] => check_bigint(a.checked_mul(*b)),
        [Numeric(a), Numeric(b)] => a.multiply(b).map(Numeric),
        _ => check_float(
            a[0].float() * a[1].float(),
            &[&a[0], &a[1]],
            a[0].float() == 0.0 || a[1].float() == 0.0,
        ),
    });
    r.add("/", BINARY_NUMERIC, |_, a| match check_divisor(&a[1]).map(|()| a)? {
        [Int(a), Int(b)] => check_bigint(a.checked_div(*b)),
        [Numeric(a), Numeric(b)] => a.divide(b).map(Numeric),
        _ => check_float(a[0].float() / a[1].float(), &[&a[0], &a[1]], a[0].float() == 0.0),
    });
    r.add("% mod", BINARY_INTEGER, |_, a| {
        check_divisor(&a[1]).map(|()| Int(a[0].int().wrapping_rem(a[1].int())))
    });
    r.add("% mod", "numeric, numeric -> numeric", |_, a| {
        a[0].decimal().remainder(a[1].decimal()).map(Numeric)
    });
    r.add("div", "numeric, numeric -> numeric", |_, a| {
        a[0].decimal().divide_to(a[1].decimal(), 0, RoundingMode::TowardZero).map(Numeric)
    });
    r.add("-", UNARY_NUMERIC, |_, a| negate(&a[0]));
    r.add("+", UNARY_NUMERIC, |_, a| Ok(a[0].clone()));
    r.add("abs", UNARY_NUMERIC, |_, a| {
        let is_negative = match &a[0] {
            Int(number) => *number < 0,
            Numeric(number) => number.sign() < 0,
            other => other.float().is_sign_negative(),
        };
        if is_negative { negate(&a[0]) } else { Ok(a[0].clone()) }
    });
    r.add("&", BINARY_INTEGER, |_, a| Ok(Int(a[0].int() & a[1].int())));
    r.add("|", BINARY_INTEGER, |_, a| Ok(Int(a[0].int() | a[1].int())));
    r.add("#", BINARY_INTEGER, |_, a| Ok(Int(a[0].int() ^ a[1].int())));
    r.add("~", "int2 -> int2; int4 -> int4; int8 -> int8", |_, a| Ok(Int(!a[0].int())));
    r.add("<<", "int4, int4 -> int4", |_, a| {
        Ok(Int((a[0].int() as i32).wrapping_shl(a[1].int() as u32).into()))
    });
    r.add("<<", "int8, int4 -> int8", |_, a| Ok(Int(a[0].int().wrapping_shl(a[1].int() as u32))));
    r.add(">>", "int4, int4 -> int4", |_, a| {
        Ok(Int((a[0].int() as i32).wrapping_shr(a[1].int() as u32).into()))
    });
    r.add(">>", "int8, int4 -> int8", |_, a| Ok(Int(a[0].int().wrapping_shr(a[1].int() as u32))));

    const SCALED: &str = "numeric -> numeric; float8 -> float8; numeric, int4 -> numeric";
    r.add("round", SCALED, |_, a| round(a, RoundingMode::HalfAwayFromZero, f64::round_ties_even));
    r.add("trunc", SCALED, |_, a| round(a, RoundingMode::TowardZero, f64::trunc));
    r.add("floor", UNARY_FRACTIONAL, |_, a| round(a, RoundingMode::Floor, f64::floor));
    r.add("ceil ceiling", UNARY_FRACTIONAL, |_, a| round(a, RoundingMode::Ceiling, f64::ceil));
    r.add("sign", "numeric -> numeric", |_, a| Ok(Numeric(a[0].decimal().sign().into())));
    r.add("sign", "float8 -> float8", |_, a| {
        Ok(Float(f64::from(i8::from(a[0].float() > 0.0) - i8::from(a[0].float() < 0.0))))
    });
    r.add(
        "to_char",
        "int4, text -> text; int8, text -> text; numeric, text -> text; float8, text -> text",
        |c, a| {
            c.meter().spend(16 + a[1].str().len())?;
            format_number(
                a[0].clone().cast(&SqlType::Unknown, &SqlType::NUMERIC, c.meter())?.decimal(),
                a[1].str(),
            )
        },
    );
    r.add("gcd", "int4, int4 -> int4; int8, int8 -> int8", |_, a| {
        let (mut a, mut b) = (a[0].int(), a[1].int());
        while b != 0 {
            (a, b) = (b, a.wrapping_rem(b));
        }
        check_bigint(a.checked_abs())
    });
    r.add("scale", "numeric -> int4", |_, a| Ok(Int(a[0].decimal().scale())));
    r.add("trim_scale", "numeric -> numeric", |_, a| Ok(Numeric(a[0].decimal().trim_scale())));
    r.add("sqrt", UNARY_FRACTIONAL, |_, a| match &a[0] {
        Numeric(number) => number.square_root().map(Numeric),
        other if other.float() < 0.0 => {
            bail!("2201F", "cannot take square root of a negative number")
        }
        other => Ok(Float(other.float().sqrt())),
    });
    r.add("^ power pow", "numeric, numeric -> numeric; float8, float8 -> float8", |c, a| {
        c.meter().spend(64).and_then(|()| compute_power(a))
    });
    r.add("exp", UNARY_FRACTIONAL, |_, a| approximate(a, |it| Ok(it[0].exp())));
    r.add("ln", UNARY_FRACTIONAL, |_, a| approximate(a, |it| check_logarithm(it[0]).map(f64::ln)));
    r.add("log log10", UNARY_FRACTIONAL, |_, a| {
        approximate(a, |it| check_logarithm(it[0]).map(f64::log10))
    });
    r.add("log", "numeric, numeric -> numeric", |_, a| {
        approximate(a, |it| Ok(check_logarithm(it[1])?.log(check_logarithm(it[0])?)))
    });
    r.add("pi", "-> float8", |_, _| Ok(Float(std::f64::consts::PI)));
    r.add("cbrt", "float8 -> float8", |_, a| Ok(Float(a[0].float().cbrt())));
    r.add("radians", "float8 -> float8", |_, a| Ok(Float(a[0].float().to_radians())));
    r.add("degrees", "float8 -> float8", |_, a| Ok(Float(a[0].float() / 1_f64.to_radians())));
    r.add("sin", "float8 -> float8", |_, a| apply_trigonometric(&a[0], f64::sin));
    r.add("cos", "float8 -> float8", |_, a| apply_trigonometric(&a[0], f64::cos));
    r.add("tan", "float8 -> float8", |_, a| apply_trigonometric(&a[0], f64::tan));
    r.add("asin", "float8 -> float8", |_, a| apply_trigonometric(&a[0], f64::asin));
    r.add("acos", "float8 -> float8", |_, a| apply_trigonometric(&a[0], f64::acos));
    r.add("atan", "float8 -> float8", |_, a| apply_trigonometric(&a[0], f64::atan));
    r.add("atan2", "float8, float8 -> float8", |_, a| Ok(Float(a[0].float().atan2(a[1].float()))));

    const VECTORS: &str = "vector, vector -> float8";
    r.add("<-> l2_distance", VECTORS, |_, a| {
        Ok(Float(sum_terms(&a[0], &a[1], |a, b| (a - b) * (a - b))?.sqrt()))
    });
    r.add("inner_product", VECTORS, |_, a| dot_product(&a[0], &a[1]).map(Float));
    r.add("<#>", VECTORS, |_, a| Ok(Float(-dot_product(&a[0], &a[1])?)));
    r.add("<=> cosine_distance", VECTORS, |_, a| {
        let lengths = (dot_product(&a[0], &a[0])? * dot_product(&a[1], &a[1])?).sqrt();
        Ok(Float(1.0 - (dot_product(&a[0], &a[1])? / lengths).clamp(-1.0, 1.0)))
    });
    r.add("vector_dims", "vector -> int4", |_, a| Ok(Int(a[0].vector().len() as i64)));

    r.add_aggregate("count", "-> int8; any -> int8", AggregateKind::Count);
    r.add_aggregate(
        "sum",
        "int2 -> int8; int4 -> int8; int8 -> numeric; numeric -> numeric; \
         float4 -> float4; float8 -> float8; interval -> interval",
        AggregateKind::Sum,
    );
    r.add_aggregate(
        "avg",
        "int2 -> numeric; int4 -> numeric; int8 -> numeric; numeric -> numeric; \
         float8 -> float8; interval -> interval",
        AggregateKind::Average,
    );
    r.add_aggregate("min", "T -> T", AggregateKind::Extreme(Ordering::Less));
    r.add_aggregate("max", "T -> T", AggregateKind::Extreme(Ordering::Greater));
    r.add_aggregate("bool_and every", "bool -> bool", AggregateKind::Extreme(Ordering::Less));
    r.add_aggregate("bool_or", "bool -> bool", AggregateKind::Extreme(Ordering::Greater));

    const SHIFTED: &str = "T -> T; T, int4 -> T; T, int4, T -> T";
    for (name, signatures, kind) in [
        ("row_number", "-> int8", WindowKind::RowNumber),
        ("rank", "-> int8", WindowKind::Rank),
        ("dense_rank", "-> int8", WindowKind::DenseRank),
        ("percent_rank", "-> float8", WindowKind::PercentRank),
        ("cume_dist", "-> float8", WindowKind::CumulativeShare),
        ("lag", SHIFTED, WindowKind::Shift(-1)),
        ("lead", SHIFTED, WindowKind::Shift(1)),
        ("first_value", "T -> T", WindowKind::First),
        ("last_value", "T -> T", WindowKind::Last),
    ] {
        r.register(name, signatures, FunctionBody::Window(kind), |_| {});
    }
}

fn apply_trigonometric(input: &SqlValue, function: fn(f64) -> f64) -> SqlResult<SqlValue> {
    let result = function(input.float());
    if result.is_nan() && !input.float().is_nan() {
        Err(error!("22003", "input is out of range"))
    } else {
        Ok(Float(result))
    }
}
