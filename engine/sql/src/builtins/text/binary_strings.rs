//! Built-in functions that build, search, edit and checksum a `bytea`.

use std::collections::BTreeSet;

use crate::base::SqlResult;
use crate::base::sqlstate::{ARRAY_SUBSCRIPT_ERROR, INVALID_PARAMETER_VALUE, SUBSTRING_ERROR};
use crate::builtins::{AggregateKind, CallContext, FunctionRegistry};
use crate::value::SqlType;
use crate::value::SqlValue::{self, Bytes, Int};
use crate::value::bytes::encode_integer;

/// The byte and the mask of the bit that `(bytes, index)` select.
fn locate_bit(arguments: &[SqlValue]) -> SqlResult<(usize, u8)> {
    let last = arguments[0].bytes().len() as i64 * 8 - 1;
    let at = arguments[1].int();
    if !(0..=last).contains(&at) {
        bail!(ARRAY_SUBSCRIPT_ERROR, "index {at} out of valid range, 0..{last}");
    }
    Ok((at as usize / 8, 1 << (at % 8)))
}

fn set_bit(_: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let (at, mask) = locate_bit(arguments)?;
    let mut bytes = arguments[0].bytes().to_vec();
    match arguments[2].int() {
        0 => bytes[at] &= !mask,
        1 => bytes[at] |= mask,
        _ => bail!(INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"),
    }
    Ok(Bytes(bytes.into()))
}

fn trim_start<'b>(bytes: &'b [u8], removed: &[u8]) -> &'b [u8] {
    let removed: BTreeSet<u8> = removed.iter().copied().collect();
    &bytes[bytes.iter().take_while(|it| removed.contains(it)).count()..]
}

fn trim_end<'b>(bytes: &'b [u8], removed: &[u8]) -> &'b [u8] {
    let removed: BTreeSet<u8> = removed.iter().copied().collect();
    &bytes[..bytes.iter().rposition(|it| !removed.contains(it)).map_or(0, |last| last + 1)]
}

fn find_position(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let wanted = arguments[1].bytes();
    if wanted.is_empty() {
        return Ok(Int(1));
    }
    for (at, candidate) in arguments[0].bytes().windows(wanted.len()).enumerate() {
        if candidate[0] == wanted[0] {
            context.spend(1 + wanted.len() / 256)?;
            if candidate == wanted {
                return Ok(Int(at as i64 + 1));
            }
        }
    }
    Ok(Int(0))
}

fn overlay(_: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let bytes = arguments[0].bytes();
    let inserted = arguments[1].bytes();
    let start = arguments[2].int() - 1;
    if start < 0 {
        bail!(SUBSTRING_ERROR, "negative substring length not allowed");
    }
    let end = start + arguments.get(3).map_or(inserted.len() as i64, SqlValue::int);
    let clamp = |at: i64| at.clamp(0, bytes.len() as i64) as usize;
    Ok(Bytes([&bytes[..clamp(start)], inserted, &bytes[clamp(end)..]].concat().into()))
}

/// `string_agg`. Each row has a value and the delimiter that precedes it.
fn join_rows(_: &mut CallContext<'_, '_>, pairs: &[SqlValue]) -> SqlResult<SqlValue> {
    let parts = pairs.chunks(2).flat_map(|pair| [&pair[1], &pair[0]]).skip(1);
    let parts: Vec<&[u8]> = parts.filter(|part| !part.is_null()).map(SqlValue::bytes).collect();
    Ok(Bytes(parts.concat().into()))
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    const PAIR: &str = "bytea, bytea -> bytea";
    r.add("int2send", "int2 -> bytea", |_, a| Ok(encode_integer(a[0].int(), &SqlType::Int2)));
    r.add("int4send", "int4 -> bytea", |_, a| Ok(encode_integer(a[0].int(), &SqlType::Int4)));
    r.add("int8send", "int8 -> bytea", |_, a| Ok(encode_integer(a[0].int(), &SqlType::Int8)));
    r.add("get_bit", "bytea, int8 -> int4", |_, a| {
        locate_bit(a).map(|(at, mask)| Int((a[0].bytes()[at] & mask != 0).into()))
    });
    r.add("set_bit", "bytea, int8, int4 -> bytea", set_bit);
    r.add("bit_count", "bytea -> int8", |_, a| {
        Ok(Int(a[0].bytes().iter().map(|it| i64::from(it.count_ones())).sum()))
    });
    r.add("ltrim", PAIR, |_, a| Ok(Bytes(trim_start(a[0].bytes(), a[1].bytes()).into())));
    r.add("rtrim", PAIR, |_, a| Ok(Bytes(trim_end(a[0].bytes(), a[1].bytes()).into())));
    r.add("btrim", PAIR, |_, a| {
        Ok(Bytes(trim_start(trim_end(a[0].bytes(), a[1].bytes()), a[1].bytes()).into()))
    });
    r.add("position", "bytea, bytea -> int4", find_position);
    r.add("overlay", "bytea, bytea, int4 -> bytea; bytea, bytea, int4, int4 -> bytea", overlay);
    r.add("reverse", "bytea -> bytea", |_, a| {
        Ok(Bytes(a[0].bytes().iter().rev().copied().collect()))
    });
    r.add("crc32", "bytea -> int8", |_, a| {
        let mut checksum = flate2::Crc::new();
        checksum.update(a[0].bytes());
        Ok(Int(checksum.sum().into()))
    });
    r.add("crc32c", "bytea -> int8", |_, a| Ok(Int(crc32c::crc32c(a[0].bytes()).into())));
    r.add_aggregate(
        "string_agg",
        "value: bytea as bytea, delimiter: bytea as bytea -> bytea",
        AggregateKind::Collect(join_rows),
    );
}
