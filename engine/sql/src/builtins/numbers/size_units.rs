//! Formats and parses sizes such as `10 MB`.

use crate::base::{SqlResult, sqlstate};
use crate::builtins::FunctionRegistry;
use crate::value::cast::check_integer;
use crate::value::number::decimal::RoundingMode;
use crate::value::{ExactDecimal, SqlType, SqlValue};

const SIZE_UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];

/// `pg_size_pretty` uses the smallest unit in which the amount is below this.
const SHOWN_SIZE_END: i64 = 10 * 1_024;

fn format_size(bytes: &ExactDecimal) -> SqlResult<SqlValue> {
    let mut amount = bytes.clone();
    let mut unit = 0_usize;
    while amount.abs() >= SHOWN_SIZE_END.into() && unit + 1 < SIZE_UNITS.len() {
        unit += 1;
        amount =
            bytes.divide_to(&(1_i64 << (10 * unit)).into(), 0, RoundingMode::HalfAwayFromZero)?;
    }
    Ok(SqlValue::text(format!("{amount} {}", SIZE_UNITS[unit])))
}

fn parse_size(text: &str) -> SqlResult<SqlValue> {
    let text = text.trim_ascii();
    let number = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = match &text[number.len()..] {
        "" | "b" | "B" => Some(0),
        name => SIZE_UNITS.iter().position(|it| it.eq_ignore_ascii_case(name)),
    };
    let (Ok(amount), Some(unit)) = (ExactDecimal::parse(number), unit) else {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "invalid size \"{text}\": expected one like 10 MB")
    };
    check_integer(amount.multiply(&(1_i64 << (10 * unit)).into())?.to_integer(), &SqlType::Int8)
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("pg_size_pretty", "int8 -> text", |_, a| format_size(&a[0].int().into()));
    r.add("pg_size_pretty", "numeric -> text", |_, a| format_size(a[0].decimal()));
    r.add("pg_size_bytes", "text -> int8", |_, a| parse_size(a[0].str()));
}
