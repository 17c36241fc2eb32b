//! Assigns rows to hash partitions, whose names row triggers see.
//!
//! Rows land in the same partitions as in PostgreSQL, unless the key has an enum. PostgreSQL hashes
//! the OID of its label, which differs from one database to the next. Here its text is hashed.

use std::net::IpAddr;

use ipnet::IpNet;

use aerodb_search::unicode17;

use super::FunctionRegistry;
use super::text::strings::hash_text;
use crate::value::SqlValue::*;
use crate::value::datetime::time::{DAY, SECOND};
use crate::value::range::ValueRange;
use crate::value::structured::{StructuredValue, parse_network};
use crate::value::{JsonValue, SqlValue, StructuredType};

const SEED: i64 = 0x7a5b_2236_7996_dcfd;
/// Added for each column of the key.
const COLUMN_SALT: u64 = 0x49a0_f4dd_15e5_a8e3;
/// Dates are hashed relative to the year 2000.
const EPOCH_DAYS: i64 = 10_957;
/// A `numeric` is hashed in groups of this many decimal digits.
const GROUP_DIGITS: usize = 4;
/// Mixed in at the start of each array and object of a `jsonb` value.
const JSON_ARRAY_SALT: i64 = 0x4000_0000_4000_0000;
const JSON_OBJECT_SALT: i64 = 0x2000_0000_2000_0000;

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

/// Rotates each half of `hash` by one bit.
fn rotate_halves(hash: i64) -> i64 {
    let high = ((hash >> 32) as u32).rotate_left(1);
    let low = (hash as u32).rotate_left(1);
    (i64::from(high) << 32) | i64::from(low)
}

/// Adds an element of an array, or a field of a row, to `hash`.
fn add_item(hash: i64, item: &SqlValue) -> i64 {
    hash.wrapping_mul(31).wrapping_add(hash_value(item))
}

/// Adds the elements of all dimensions to `hash`.
fn add_elements(hash: i64, value: &SqlValue) -> i64 {
    match value {
        Array(items) => items.iter().fold(hash, add_elements),
        _ => add_item(hash, value),
    }
}

fn add_json(hash: i64, json: &JsonValue) -> i64 {
    let scalar = match json {
        JsonValue::Null => SEED + 1,
        JsonValue::Bool(flag) => hash_integer(i64::from(*flag)),
        JsonValue::Number(_) => hash_decimal(&json.to_string()),
        JsonValue::String(text) => hash_text(text.as_bytes(), SEED),
        JsonValue::Array(items) => return items.iter().fold(hash ^ JSON_ARRAY_SALT, add_json),
        JsonValue::Object(members) => {
            return members.iter().fold(hash ^ JSON_OBJECT_SALT, |hash, (key, member)| {
                add_json(rotate_halves(hash) ^ hash_text(key.as_bytes(), SEED), member)
            });
        }
    };
    rotate_halves(hash) ^ scalar
}

fn hash_json(json: &JsonValue) -> i64 {
    match json {
        JsonValue::Array(items) if items.is_empty() => SEED,
        JsonValue::Object(members) if members.is_empty() => SEED,
        JsonValue::Array(_) | JsonValue::Object(_) => add_json(0, json),
        // A scalar counts as an array of one.
        _ => add_json(JSON_ARRAY_SALT, json),
    }
}

fn hash_network(network: IpNet) -> i64 {
    const IPV4_FAMILY: u8 = 2;
    const IPV6_FAMILY: u8 = 3;

    let family = if network.addr().is_ipv4() { IPV4_FAMILY } else { IPV6_FAMILY };
    let mut bytes = vec![family, network.prefix_len()];
    match network.addr() {
        IpAddr::V4(address) => bytes.extend(address.octets()),
        IpAddr::V6(address) => bytes.extend(address.octets()),
    }
    hash_text(&bytes, SEED)
}

fn hash_range(range: &ValueRange) -> i64 {
    const EMPTY: i64 = 1;
    // The flags of the lower bound. Those of the upper bound are one bit higher.
    const INCLUSIVE: i64 = 2;
    const UNBOUNDED: i64 = 8;

    let Some((lower, upper)) = &range.0 else { return rotate_halves(hash_integer(EMPTY)) };
    let mut flags = 0;
    for (shift, bound) in [lower, upper].into_iter().enumerate() {
        if bound.infinity != 0 {
            flags |= UNBOUNDED << shift;
        } else if bound.side == 0 {
            flags |= INCLUSIVE << shift;
        }
    }
    rotate_halves(hash_integer(flags) ^ hash_value(&lower.value)) ^ hash_value(&upper.value)
}

fn hash_structured(value: &SqlValue, structured: &StructuredValue) -> i64 {
    match structured.kind {
        StructuredType::Inet | StructuredType::Cidr => {
            parse_network(&structured.text).map_or(0, hash_network)
        }
        StructuredType::MacAddress | StructuredType::MacAddress8 | StructuredType::ObjectId => {
            hash_value(&structured.parts[0])
        }
        StructuredType::TimeTz => {
            hash_integer(structured.local_time()) ^ hash_integer(-structured.offset() / SECOND)
        }
        StructuredType::Int4Range
        | StructuredType::Int8Range
        | StructuredType::NumericRange
        | StructuredType::DateRange
        | StructuredType::TimestampRange
        | StructuredType::TimestampTzRange => hash_range(&ValueRange::from_value(value)),
        _ => hash_value(&structured.cast_to_text()),
    }
}

fn hash_value(value: &SqlValue) -> i64 {
    match value {
        Null => 0,
        Bool(flag) => hash_integer(i64::from(*flag)),
        Int(number) | Time(number) => hash_integer(*number),
        Date(sign) if value.is_infinite() => {
            hash_integer(i64::from(if *sign < 0 { i32::MIN } else { i32::MAX }))
        }
        Timestamp(sign) | TimestampTz(sign) if value.is_infinite() => {
            hash_integer(if *sign < 0 { i64::MIN } else { i64::MAX })
        }
        Date(days) => hash_integer(days.saturating_sub(EPOCH_DAYS)),
        Timestamp(micros) | TimestampTz(micros) => {
            hash_integer(micros.saturating_sub(EPOCH_DAYS * DAY))
        }
        Real(number) => hash_float(f64::from(*number)),
        Float(number) => hash_float(*number),
        Numeric(number) if !number.is_finite() => SEED,
        Numeric(_) => hash_decimal(&value.to_string()),
        Bytes(bytes) => hash_text(bytes, SEED),
        Uuid(bytes) => hash_text(bytes, SEED),
        Citext(text) => hash_text(unicode17::lowercase_text(text).as_bytes(), SEED),
        Structured(structured) => hash_structured(value, structured),
        Interval(interval) => {
            let days = i64::from(interval.months) * 30 + i64::from(interval.days);
            hash_integer(days.wrapping_mul(DAY).wrapping_add(interval.micros))
        }
        Json(json) => hash_json(json),
        Array(_) => add_elements(1, value),
        Row(_, fields) => fields.iter().fold(0, add_item),
        _ => hash_text(value.to_string().as_bytes(), SEED),
    }
}

/// The hash of a partition key.
pub(crate) fn hash_key(key: &[SqlValue]) -> u64 {
    let mut hash = 0_u64;
    for value in key.iter().filter(|value| !value.is_null()) {
        let salted = hash_value(value).cast_unsigned().wrapping_add(COLUMN_SALT);
        hash ^= salted.wrapping_add(hash << 54).wrapping_add(hash >> 7);
    }
    hash
}

pub(super) fn register(r: &mut FunctionRegistry) {
    // The arguments are the modulus and the columns of the partition key.
    r.add_non_strict("aerodb_guards.hash_remainder", "int8, any, any... -> int8", |c, a| {
        let Int(modulus @ 1..) = a[0] else { return Ok(Null) };
        c.meter().spend(SqlValue::count_bytes(a) / 8)?;
        Ok(Int((hash_key(&a[1..]) % modulus.cast_unsigned()).cast_signed()))
    });
}
