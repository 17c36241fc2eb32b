//! Functions and operators on `inet` and `cidr`.

use super::FunctionRegistry;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::SqlValue;
use crate::value::SqlValue::*;
use crate::value::StructuredType::{self, Cidr, Inet};
use crate::value::structured::NetworkAddress;

fn read_address(value: &SqlValue) -> SqlResult<NetworkAddress> {
    NetworkAddress::parse(&value.to_string())
        .ok_or_else(|| error!(sqlstate::INTERNAL_ERROR, "expected an address"))
}

fn read_same_family(a: &[SqlValue]) -> SqlResult<[NetworkAddress; 2]> {
    let pair = [read_address(&a[0])?, read_address(&a[1])?];
    if pair[0].width() != pair[1].width() {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "cannot combine addresses of different families");
    }
    Ok(pair)
}

fn out_of_range() -> SqlError {
    error!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

fn contains(outer: &SqlValue, inner: &SqlValue) -> SqlResult<bool> {
    Ok(read_address(outer)?.contains(read_address(inner)?))
}

fn contains_strictly(outer: &SqlValue, inner: &SqlValue) -> SqlResult<bool> {
    Ok(contains(outer, inner)? && !contains(inner, outer)?)
}

/// The bits of the address as a number that are not part of the network.
fn find_host_mask(address: NetworkAddress) -> u128 {
    u128::MAX.checked_shr(128 - address.width() + address.prefix_bits).unwrap_or(0)
}

/// Replaces the address, and keeps the length of its prefix.
fn map_address(value: &SqlValue, map: fn(NetworkAddress) -> u128) -> SqlResult<SqlValue> {
    let address = read_address(value)?;
    Ok(address.with_number(map(address), address.prefix_bits).into_value(Inet))
}

fn build_mask(value: &SqlValue, build: fn(NetworkAddress) -> u128) -> SqlResult<SqlValue> {
    let address = read_address(value)?;
    Ok(address.with_number(build(address), address.width()).into_value(Inet))
}

fn combine_bits(a: &[SqlValue], combine: fn(u128, u128) -> u128) -> SqlResult<SqlValue> {
    let [a, b] = read_same_family(a)?;
    let number = combine(a.to_number(), b.to_number());
    Ok(a.with_number(number, a.prefix_bits.max(b.prefix_bits)).into_value(Inet))
}

fn add_offset(value: &SqlValue, offset: i128) -> SqlResult<SqlValue> {
    let address = read_address(value)?;
    let number = address.to_number().checked_add_signed(offset).ok_or_else(out_of_range)?;
    let sum = address.with_number(number, address.prefix_bits);
    // `with_number` truncates an IPv4 address to 32 bits, so a difference means overflow.
    if sum.to_number() == number { Ok(sum.into_value(Inet)) } else { Err(out_of_range()) }
}

/// Implements `set_masklen(address, bits)`, where -1 selects the full width of the address.
fn set_prefix(a: &[SqlValue], kind: StructuredType) -> SqlResult<SqlValue> {
    let mut address = read_address(&a[0])?;
    address.prefix_bits = match a[1].int() {
        -1 => address.width(),
        bits if (0..=i64::from(address.width())).contains(&bits) => bits as u32,
        bits => bail!(sqlstate::INVALID_PARAMETER_VALUE, "invalid mask length: {bits}"),
    };
    Ok(address.into_value(kind))
}

/// Writes a network without the bytes after its prefix.
fn abbreviate_network(network: NetworkAddress) -> SqlResult<SqlValue> {
    if !network.address.is_ipv4() {
        refuse!("abbrev of an IPv6 network", "Cast it to text.");
    }
    let address = network.address.to_string();
    let bytes: Vec<_> =
        address.split('.').take(network.prefix_bits.div_ceil(8).max(1) as usize).collect();
    Ok(SqlValue::text(format!("{}/{}", bytes.join("."), network.prefix_bits)))
}

fn register_operators(r: &mut FunctionRegistry) {
    const PAIR: &str = "inet, inet -> bool";
    r.add_typed("<<", PAIR, |_, a| contains_strictly(&a[1], &a[0]).map(Bool));
    r.add_typed("<<=", PAIR, |_, a| contains(&a[1], &a[0]).map(Bool));
    r.add_typed(">>", PAIR, |_, a| contains_strictly(&a[0], &a[1]).map(Bool));
    r.add_typed(">>=", PAIR, |_, a| contains(&a[0], &a[1]).map(Bool));
    r.add_typed("&&", PAIR, |_, a| Ok(Bool(contains(&a[0], &a[1])? || contains(&a[1], &a[0])?)));
    r.add_typed("~", "inet -> inet", |_, a| map_address(&a[0], |it| !it.to_number()));
    r.add_typed("&", "inet, inet -> inet", |_, a| combine_bits(a, |a, b| a & b));
    r.add_typed("|", "inet, inet -> inet", |_, a| combine_bits(a, |a, b| a | b));
    r.add_typed("+", "inet, int8 -> inet", |_, a| add_offset(&a[0], a[1].int().into()));
    r.add_typed("+", "int8, inet -> inet", |_, a| add_offset(&a[1], a[0].int().into()));
    r.add_typed("-", "inet, int8 -> inet", |_, a| add_offset(&a[0], -i128::from(a[1].int())));
    r.add_typed("-", "inet, inet -> int8", |_, a| {
        let [a, b] = read_same_family(a)?.map(NetworkAddress::to_number);
        i64::try_from(a.wrapping_sub(b).cast_signed()).map(Int).map_err(|_| out_of_range())
    });
}

pub(super) fn register(r: &mut FunctionRegistry) {
    register_operators(r);
    r.add("host", "inet -> text", |_, a| {
        Ok(SqlValue::text(read_address(&a[0])?.address.to_string()))
    });
    r.add("abbrev", "inet -> text", |_, a| Ok(SqlValue::text(a[0].to_string())));
    r.add_typed("abbrev", "cidr -> text", |_, a| abbreviate_network(read_address(&a[0])?));
    r.add("masklen", "inet -> int4", |_, a| Ok(Int(read_address(&a[0])?.prefix_bits.into())));
    r.add("family", "inet -> int4", |_, a| {
        Ok(Int(if read_address(&a[0])?.address.is_ipv4() { 4 } else { 6 }))
    });
    r.add("network", "inet -> cidr", |_, a| Ok(read_address(&a[0])?.into_value(Cidr)));
    r.add("broadcast", "inet -> inet", |_, a| {
        map_address(&a[0], |it| it.to_number() | find_host_mask(it))
    });
    r.add("hostmask", "inet -> inet", |_, a| build_mask(&a[0], find_host_mask));
    r.add("netmask", "inet -> inet", |_, a| build_mask(&a[0], |it| !find_host_mask(it)));
    r.add("set_masklen", "inet, int4 -> inet", |_, a| set_prefix(a, Inet));
    r.add("set_masklen", "cidr, int4 -> cidr", |_, a| set_prefix(a, Cidr));
    r.add("inet_same_family", "inet, inet -> bool", |_, a| Ok(Bool(read_same_family(a).is_ok())));
    r.add("inet_merge", "inet, inet -> cidr", |_, a| {
        let [mut a, b] = read_same_family(a)?;
        // Count the equal leading bits, without the 96 that an IPv4 address leaves unused.
        let common_bits = (a.to_number() ^ b.to_number()).leading_zeros() + a.width() - 128;
        a.prefix_bits = common_bits.min(a.prefix_bits).min(b.prefix_bits);
        Ok(a.into_value(Cidr))
    });
    r.add("inet", "text -> inet", |_, a| Inet.parse(a[0].str()));
    // SQL has no network connection, and PostgreSQL returns null for a local one.
    r.add("inet_client_addr inet_server_addr", "-> inet", |_, _| Ok(Null));
    r.add("inet_client_port inet_server_port", "-> int4", |_, _| Ok(Null));
}
