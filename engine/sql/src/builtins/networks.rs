//! Functions and operators on `inet` and `cidr`.

use std::net::IpAddr;

use ipnet::IpNet;

use super::FunctionRegistry;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::SqlValue;
use crate::value::SqlValue::*;
use crate::value::StructuredType::{self, Cidr, Inet};
use crate::value::structured::{address_to_number, build_network, parse_network};

fn read_address(value: &SqlValue) -> SqlResult<IpNet> {
    parse_network(&value.to_string())
        .ok_or_else(|| error!(sqlstate::INTERNAL_ERROR, "expected an address"))
}

fn read_same_family(a: &[SqlValue]) -> SqlResult<[IpNet; 2]> {
    let pair = [read_address(&a[0])?, read_address(&a[1])?];
    if pair[0].max_prefix_len() != pair[1].max_prefix_len() {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "cannot combine addresses of different families");
    }
    Ok(pair)
}

fn out_of_range() -> SqlError {
    error!(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

fn contains(outer: &SqlValue, inner: &SqlValue) -> SqlResult<bool> {
    Ok(read_address(outer)?.contains(&read_address(inner)?))
}

fn contains_strictly(outer: &SqlValue, inner: &SqlValue) -> SqlResult<bool> {
    Ok(contains(outer, inner)? && !contains(inner, outer)?)
}

/// Another address of the family of `network`. Excess bits of `number` are dropped.
fn number_to_address(network: IpNet, number: u128) -> IpAddr {
    match network {
        IpNet::V4(_) => IpAddr::from((number as u32).to_be_bytes()),
        IpNet::V6(_) => IpAddr::from(number.to_be_bytes()),
    }
}

fn build_value(address: IpAddr, prefix_bits: i64, kind: StructuredType) -> SqlResult<SqlValue> {
    let network = u8::try_from(prefix_bits).ok().and_then(|bits| IpNet::new(address, bits).ok());
    let Some(network) = network else {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "invalid mask length: {prefix_bits}");
    };
    Ok(build_network(network, kind))
}

/// Replaces the address, and keeps the length of its prefix.
fn map_address(value: &SqlValue, map: fn(IpNet) -> IpAddr) -> SqlResult<SqlValue> {
    let network = read_address(value)?;
    build_value(map(network), network.prefix_len().into(), Inet)
}

fn combine_bits(a: &[SqlValue], combine: fn(u128, u128) -> u128) -> SqlResult<SqlValue> {
    let [a, b] = read_same_family(a)?;
    let number = combine(address_to_number(a.addr()), address_to_number(b.addr()));
    build_value(number_to_address(a, number), a.prefix_len().max(b.prefix_len()).into(), Inet)
}

fn add_offset(value: &SqlValue, offset: i128) -> SqlResult<SqlValue> {
    let network = read_address(value)?;
    let number =
        address_to_number(network.addr()).checked_add_signed(offset).ok_or_else(out_of_range)?;
    let sum = number_to_address(network, number);
    // An IPv4 address was truncated to 32 bits, so a difference means overflow.
    if address_to_number(sum) != number {
        return Err(out_of_range());
    }
    build_value(sum, network.prefix_len().into(), Inet)
}

/// Implements `set_masklen(address, bits)`, where -1 selects the full width of the address.
fn set_prefix(a: &[SqlValue], kind: StructuredType) -> SqlResult<SqlValue> {
    let network = read_address(&a[0])?;
    let prefix_bits = match a[1].int() {
        -1 => network.max_prefix_len().into(),
        bits => bits,
    };
    build_value(network.addr(), prefix_bits, kind)
}

/// Writes a network without the bytes after its prefix.
fn abbreviate_network(network: IpNet) -> SqlResult<SqlValue> {
    if !network.addr().is_ipv4() {
        refuse!("abbrev of an IPv6 network", "Cast it to text.");
    }
    let address = network.addr().to_string();
    let bytes: Vec<_> =
        address.split('.').take(network.prefix_len().div_ceil(8).max(1).into()).collect();
    Ok(SqlValue::text(format!("{}/{}", bytes.join("."), network.prefix_len())))
}

fn register_operators(r: &mut FunctionRegistry) {
    const PAIR: &str = "inet, inet -> bool";
    r.add_typed("<<", PAIR, |_, a| contains_strictly(&a[1], &a[0]).map(Bool));
    r.add_typed("<<=", PAIR, |_, a| contains(&a[1], &a[0]).map(Bool));
    r.add_typed(">>", PAIR, |_, a| contains_strictly(&a[0], &a[1]).map(Bool));
    r.add_typed(">>=", PAIR, |_, a| contains(&a[0], &a[1]).map(Bool));
    r.add_typed("&&", PAIR, |_, a| Ok(Bool(contains(&a[0], &a[1])? || contains(&a[1], &a[0])?)));
    r.add_typed("~", "inet -> inet", |_, a| {
        map_address(&a[0], |it| number_to_address(it, !address_to_number(it.addr())))
    });
    r.add_typed("&", "inet, inet -> inet", |_, a| combine_bits(a, |a, b| a & b));
    r.add_typed("|", "inet, inet -> inet", |_, a| combine_bits(a, |a, b| a | b));
    r.add_typed("+", "inet, int8 -> inet", |_, a| add_offset(&a[0], a[1].int().into()));
    r.add_typed("+", "int8, inet -> inet", |_, a| add_offset(&a[1], a[0].int().into()));
    r.add_typed("-", "inet, int8 -> inet", |_, a| add_offset(&a[0], -i128::from(a[1].int())));
    r.add_typed("-", "inet, inet -> int8", |_, a| {
        let [a, b] = read_same_family(a)?.map(|it| address_to_number(it.addr()));
        i64::try_from(a.wrapping_sub(b).cast_signed()).map(Int).map_err(|_| out_of_range())
    });
}

pub(super) fn register(r: &mut FunctionRegistry) {
    register_operators(r);
    r.add("host", "inet -> text", |_, a| {
        Ok(SqlValue::text(read_address(&a[0])?.addr().to_string()))
    });
    r.add("abbrev", "inet -> text", |_, a| Ok(SqlValue::text(a[0].to_string())));
    r.add_typed("abbrev", "cidr -> text", |_, a| abbreviate_network(read_address(&a[0])?));
    r.add("masklen", "inet -> int4", |_, a| Ok(Int(read_address(&a[0])?.prefix_len().into())));
    r.add("family", "inet -> int4", |_, a| {
        Ok(Int(if read_address(&a[0])?.addr().is_ipv4() { 4 } else { 6 }))
    });
    r.add("network", "inet -> cidr", |_, a| Ok(build_network(read_address(&a[0])?, Cidr)));
    r.add("broadcast", "inet -> inet", |_, a| map_address(&a[0], |it| it.broadcast()));
    r.add("hostmask", "inet -> inet", |_, a| {
        Ok(build_network(read_address(&a[0])?.hostmask().into(), Inet))
    });
    r.add("netmask", "inet -> inet", |_, a| {
        Ok(build_network(read_address(&a[0])?.netmask().into(), Inet))
    });
    r.add("set_masklen", "inet, int4 -> inet", |_, a| set_prefix(a, Inet));
    r.add("set_masklen", "cidr, int4 -> cidr", |_, a| set_prefix(a, Cidr));
    r.add("inet_same_family", "inet, inet -> bool", |_, a| Ok(Bool(read_same_family(a).is_ok())));
    r.add("inet_merge", "inet, inet -> cidr", |_, a| {
        let [a, b] = read_same_family(a)?;
        // Count the equal leading bits, without the 96 that an IPv4 address leaves unused.
        let difference = address_to_number(a.addr()) ^ address_to_number(b.addr());
        let common_bits = difference.leading_zeros() + u32::from(a.max_prefix_len()) - 128;
        let prefix_bits = common_bits.min(a.prefix_len().min(b.prefix_len()).into());
        build_value(a.addr(), prefix_bits.into(), Cidr)
    });
    r.add("inet", "unprinted text -> inet", |_, a| Inet.parse(a[0].str()));
    // SQL has no network connection, and PostgreSQL returns null for a local one.
    r.add("inet_client_addr inet_server_addr", "-> inet", |_, _| Ok(Null));
    r.add("inet_client_port inet_server_port", "-> int4", |_, _| Ok(Null));
}
