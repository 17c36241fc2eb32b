//! Assigns rows to hash partitions, whose names row triggers see.
//!
//! Numbers, strings, UUIDs, dates and times land in the same partitions as in PostgreSQL, whose
//! manual does not specify the hash function. Other values are hashed by their text.

use super::FunctionRegistry;
use super::strings::hash_text;
use crate::SqlValue::{self, *};
use crate::value::time::DAY;

const SEED: i64 = 0x7a5b_2236_7996_dcfd;
/// Added for each column of the key.
const COLUMN_SALT: u64 = 0x49a0_f4dd_15e5_a8e3;
/// Dates are hashed relative to the year 2000.
const EPOCH_DAYS: i64 = 10_957;
/// A `numeric` is hashed in groups of this many decimal digits.
const GROUP_DIGITS: usize = 4;

/// Folds `number` to 32 bits first, so that all integer types agree.
fn hash_integer(number: i64) -> i64 {
    let high = if number < 0 { !(number >> 32) } else { number >> 32 };
    hash_text(&((number ^ high) as u32).to_le_bytes(), SEED)
}

fn hash_float(number: f64) -> i64 {
    if number == 0.0 { SEED } else { hash_text(&number.to_le_bytes(), SEED) }
}

/// Hashes the significant groups of digits, and the position of the first.
fn hash_decimal(text: &str) -> i64 {
    let text = text.trim_start_matches('-');
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole_width = whole.len().next_multiple_of(GROUP_DIGITS);
    let fraction_width = fraction.len().next_multiple_of(GROUP_DIGITS);
    let mut digits = "0".repeat(whole_width - whole.len());
    digits.extend([whole, fraction, "0".repeat(fraction_width - fraction.len()).as_str()]);
    let starts = (0..digits.len()).step_by(GROUP_DIGITS);
    let groups: Vec<u16> =
        starts.map(|at| digits[at..at + GROUP_DIGITS].parse().unwrap_or(0)).collect();
    let Some(first) = groups.iter().position(|group| *group != 0) else { return SEED - 1 };
    let last = groups.iter().rposition(|group| *group != 0).unwrap_or(first);
    let bytes: Vec<u8> = groups[first..=last].iter().flat_map(|it| it.to_le_bytes()).collect();
    let weight = (whole_width / GROUP_DIGITS) as i64 - 1 - first as i64;
    hash_text(&bytes, SEED) ^ weight
}

fn hash_value(value: &SqlValue) -> i64 {
    match value {
        Bool(flag) => hash_integer(i64::from(*flag)),
        Int(number) | Time(number) => hash_integer(*number),
        Date(days) => hash_integer(days.saturating_sub(EPOCH_DAYS)),
        Timestamp(micros) | TimestampTz(micros) => {
            hash_integer(micros.saturating_sub(EPOCH_DAYS * DAY))
        }
        Real(number) => hash_float(f64::from(*number)),
        Float(number) => hash_float(*number),
        Numeric(_) => hash_decimal(&value.to_string()),
        Bytes(bytes) => hash_text(bytes, SEED),
        Uuid(bytes) => hash_text(bytes, SEED),
        Citext(text) => hash_text(text.to_lowercase().as_bytes(), SEED),
        Structured(structured) => hash_value(&structured.cast_to_text()),
        _ => hash_text(value.to_string().as_bytes(), SEED),
    }
}

pub(super) fn register(r: &mut FunctionRegistry) {
    // The arguments are the modulus and the columns of the partition key.
    r.add_non_strict("aerodb_guards.hash_remainder", "int8, any, any... -> int8", |c, a| {
        let Int(modulus @ 1..) = a[0] else { return Ok(Null) };
        c.meter().spend(SqlValue::count_bytes(a) / 8)?;
        let mut hash = 0_u64;
        for value in a[1..].iter().filter(|value| !value.is_null()) {
            let salted = hash_value(value).cast_unsigned().wrapping_add(COLUMN_SALT);
            hash ^= salted.wrapping_add(hash << 54).wrapping_add(hash >> 7);
        }
        Ok(Int((hash % modulus.cast_unsigned()).cast_signed()))
    });
}
