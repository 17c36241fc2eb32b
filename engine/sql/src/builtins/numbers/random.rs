//! Random numbers and UUIDs. After `setseed`, numbers come from a repeatable generator. UUIDs
//! always come from the host, because they are used as tokens.

use num_bigint::{BigInt, Sign};

use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::value::SqlValue::*;
use crate::value::{ExactDecimal, SqlValue};

/// The generator xoroshiro128**, seeded by SplitMix64, which gives PostgreSQL's sequence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeededGenerator(pub(crate) [u64; 2]);

impl SeededGenerator {
    fn new(seed: u64) -> Self {
        Self([1_u64, 2].map(|round| {
            let mut bits = seed.wrapping_add(round.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            bits ^ (bits >> 31)
        }))
    }

    fn draw(&mut self) -> u64 {
        let [first, second] = self.0;
        let mixed = first ^ second;
        self.0 = [first.rotate_left(24) ^ mixed ^ (mixed << 16), mixed.rotate_left(37)];
        first.wrapping_mul(5).rotate_left(7).wrapping_mul(9)
    }
}

fn draw_bits(context: &mut CallContext<'_, '_>) -> u64 {
    if let Some(generator) = context.session.seeded_generator() {
        return generator.draw();
    }
    let mut bytes = [0; 8];
    context.session.fill_random(&mut bytes);
    u64::from_le_bytes(bytes)
}

/// Draws a uniform value in [0, 1) from the top 52 bits, as many as the fraction of an `f64` has.
fn draw_fraction(context: &mut CallContext<'_, '_>) -> f64 {
    (draw_bits(context) >> 12) as f64 / (1_u64 << 52) as f64
}

/// A uniform integer from zero to `last`, by rejection sampling.
fn draw_up_to(context: &mut CallContext<'_, '_>, last: &BigInt) -> SqlResult<BigInt> {
    let words = last.bits().div_ceil(64);
    loop {
        context.meter().spend(8 * words as usize)?;
        let bytes: Vec<u8> = (0..words).flat_map(|_| draw_bits(context).to_be_bytes()).collect();
        let drawn = BigInt::from_bytes_be(Sign::Plus, &bytes) >> (words * 64 - last.bits());
        if drawn <= *last {
            return Ok(drawn);
        }
    }
}

/// `random(min, max)`.
fn draw_between(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let [low, high] = [&a[0], &a[1]].map(|bound| match bound {
        Int(number) => ExactDecimal::from(*number),
        other => other.decimal().clone(),
    });
    if low > high || !low.is_finite() || !high.is_finite() {
        bail!(
            sqlstate::INVALID_PARAMETER_VALUE,
            "the bounds must be finite, and the lower must not exceed the upper"
        );
    }
    // Draw a whole number of the smallest decimal unit: 0 to 150 hundredths for a width of 1.50.
    let width = high.add(&low.negate())?;
    let drawn =
        low.add(&ExactDecimal::new(draw_up_to(context, &width.units())?, width.scale())?)?;
    Ok(if matches!(a[0], Int(_)) { drawn.to_integer().map_or(Null, Int) } else { Numeric(drawn) })
}

/// `random_normal(mean, stddev)`, by the Box-Muller transform.
fn draw_normal(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let radius = (-2.0 * (1.0 - draw_fraction(context)).ln()).sqrt();
    let angle = std::f64::consts::TAU * (1.0 - draw_fraction(context));
    Ok(Float(a[0].float() + a[1].float() * (radius * angle.sin())))
}

fn draw_uuid(context: &mut CallContext<'_, '_>, _: &[SqlValue]) -> SqlResult<SqlValue> {
    let mut bytes = [0; 16];
    context.session.fill_random(&mut bytes);
    Ok(Uuid(uuid::Builder::from_random_bytes(bytes).into_uuid().into_bytes()))
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add_volatile("random", "-> float8", |c, _| Ok(Float(draw_fraction(c))));
    r.add_volatile("gen_random_uuid", "-> uuid", draw_uuid);
    r.add_volatile("uuid_generate_v4", "extension -> uuid", draw_uuid);
    r.add_volatile("setseed", "float8 -> void", |c, a| {
        if !(-1.0..=1.0).contains(&a[0].float()) {
            bail!(sqlstate::INVALID_PARAMETER_VALUE, "the seed must be from -1 to 1");
        }
        let seed = (a[0].float() * ((1_u64 << 52) - 1) as f64) as i64;
        *c.session.seeded_generator() = Some(SeededGenerator::new(seed.cast_unsigned()));
        Ok(Null)
    });
    // PostgreSQL 15 lacks these "recent" functions, so an app's own definitions take precedence.
    let mut add_recent = |name, signatures, body: ScalarBody| {
        r.register(name, signatures, FunctionBody::Scalar(body), |it| {
            it.is_volatile = true;
            it.is_recent = true;
        })
    };
    add_recent(
        "random",
        "min: int4, max: int4 -> int4; min: int8, max: int8 -> int8; \
         min: numeric, max: numeric -> numeric",
        draw_between,
    );
    add_recent("random_normal", "mean: float8 = 0, stddev: float8 = 1 -> float8", draw_normal);
    add_recent("uuidv4", "-> uuid", draw_uuid);
}
