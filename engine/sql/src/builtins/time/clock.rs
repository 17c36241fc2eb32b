//! Functions that read the host's clock, including time-ordered UUIDs.

use super::time_fields::round_seconds;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionBody, FunctionRegistry};
use crate::value::SqlValue;
use crate::value::SqlValue::*;
use crate::value::datetime::time::DAY;

/// The version field of a version 7 UUID, within its first 64 bits.
const UUID_VERSION_7_BITS: i64 = 0x7000;

/// `uuidv7([shift])`. The 12 bits after the milliseconds hold the fraction of a millisecond, so
/// that the UUIDs of one transaction ascend.
fn generate_ordered_uuid(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let now = context.session.read_clock()?;
    let shift = a.first().map(SqlValue::interval).unwrap_or_default();
    let micros = context.zone().add_interval(now, shift)?;

    // The UUID has 48 bits for the milliseconds since 1970.
    if !(0..1_000 << 48).contains(&micros) {
        bail!(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamp out of range for UUID version 7");
    }
    let fraction = micros % 1_000 * 4_096 / 1_000;
    let time = ((micros / 1_000) << 16) | UUID_VERSION_7_BITS | fraction;
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&time.to_be_bytes());
    context.session.fill_random(&mut bytes[8..]);

    // Set the two variant bits to `10`.
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    Ok(Uuid(bytes))
}

/// The UUID, if it has the layout of RFC 9562.
fn read_standard_uuid(value: &SqlValue) -> Option<uuid::Uuid> {
    let Uuid(bytes) = value else { return None };
    Some(uuid::Uuid::from_bytes(*bytes)).filter(|it| it.get_variant() == uuid::Variant::RFC4122)
}

/// Returns the timestamp of a version 1 or 7 UUID, in microseconds since 1970.
fn extract_uuid_time(id: uuid::Uuid) -> Option<i64> {
    /// Version 1 counts units of 100 ns from 1582-10-15.
    const GREGORIAN_START_MICROS: i64 = -12_219_292_800_000_000;
    // The leading fields have 32, 16 and 16 bits. Version 1 stores the lowest bits of the time
    // first, and version 7 the highest.
    let (first, second, third, _) = id.as_fields();
    let first = i64::from(first);
    let second = i64::from(second);
    // The top four bits of the third field are the version.
    let third = i64::from(third & 0xfff);
    match id.get_version_num() {
        1 => Some(((third << 48) | (second << 32) | first) / 10 + GREGORIAN_START_MICROS),
        7 => Some(((first << 16) | second) * 1_000),
        _ => None,
    }
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("now transaction_timestamp", "-> timestamptz", |c, _| {
        Ok(TimestampTz(c.session.now_micros()))
    });
    r.add("statement_timestamp", "-> timestamptz", |c, _| {
        let elapsed_micros = c.session.elapsed_micros();
        Ok(TimestampTz(c.session.now_micros() + elapsed_micros))
    });
    r.add(
        "current_timestamp",
        "unprinted -> timestamptz; unprinted int4 -> timestamptz",
        |c, a| round_seconds(TimestampTz(c.session.now_micros()), a.first()),
    );
    r.add("localtimestamp", "unprinted -> timestamp; unprinted int4 -> timestamp", |c, a| {
        round_seconds(Timestamp(c.read_local_clock()?), a.first())
    });
    r.add("current_time", "unprinted -> timetz; unprinted int4 -> timetz", |c, a| {
        round_seconds(c.zone().to_zoned_time(c.session.now_micros()), a.first())
    });
    r.add("localtime", "unprinted -> time; unprinted int4 -> time", |c, a| {
        round_seconds(Time(c.read_local_clock()?.rem_euclid(DAY)), a.first())
    });
    r.add("current_date", "unprinted -> date", |c, _| {
        Ok(Date(c.read_local_clock()?.div_euclid(DAY)))
    });
    r.add_volatile("clock_timestamp", "-> timestamptz", |c, _| {
        c.session.read_clock().map(TimestampTz)
    });
    r.add_volatile("timeofday", "-> text", |c, _| {
        c.meter().spend(128)?;
        let now = TimestampTz(c.session.read_clock()?);
        let template = "Dy Mon DD HH24:MI:SS.US YYYY TZ";
        crate::builtins::templates::format_time_value(&now, template, c.zone()).map(SqlValue::text)
    });
    // `recent` marks functions that PostgreSQL 15 lacks. An app's own version takes precedence.
    let generate = FunctionBody::Scalar(generate_ordered_uuid);
    r.register("uuidv7", "-> uuid; shift: interval -> uuid", generate, |it| {
        it.is_volatile = true;
        it.is_recent = true;
    });
    r.add_recent("uuid_extract_version", "uuid -> int2", |_, a| {
        Ok(read_standard_uuid(&a[0]).map_or(Null, |it| Int(it.get_version_num() as i64)))
    });
    r.add_recent("uuid_extract_timestamp", "uuid -> timestamptz", |_, a| {
        Ok(read_standard_uuid(&a[0]).and_then(extract_uuid_time).map_or(Null, TimestampTz))
    });
}
