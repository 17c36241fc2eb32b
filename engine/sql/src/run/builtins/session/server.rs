//! System information functions that need no catalog: the identity of the server and the
//! transaction, sizes in bytes, and tests of input.

use crate::base::{ErrorKind, SqlError, SqlResult, sqlstate};
use crate::run::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::*;
use crate::value::cast::check_integer;
use crate::value::number::decimal::RoundingMode;
use crate::value::{ExactDecimal, SqlType, SqlValue};

const SIZE_UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
/// A size is shown in the first unit in which it is below this.
const SHOWN_SIZE_END: i64 = 10 * 1_024;
/// The number of process IDs on Linux.
const PROCESS_ID_COUNT: i64 = 1 << 22;
// The format versions that PostgreSQL 15 reports.
const CONTROL_VERSION: i64 = 1_300;
const CATALOG_VERSION: i64 = 202_209_061;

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

/// Tries the cast that `pg_input_is_valid(string, type_name)` tests, and returns its error.
fn find_input_error(
    context: &mut CallContext<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<Option<SqlError>> {
    super::context::charge_name(context, &a[1])?;
    let tokens = crate::syntax::tokens::tokenize(a[1].str())?;
    let mut cursor = crate::syntax::tokens::TokenCursor::new(&tokens);
    let written = cursor.read_type()?;
    cursor.expect_end()?;
    let session = &mut *context.session;
    let target = session.catalog.resolve_type(&written, context.path)?;
    let value = session.cast_value(a[0].clone(), &SqlType::Text, &target, context.path);
    match value.and_then(|value| session.check_domain(&written, &value)) {
        // Errors such as an exceeded limit say nothing about the input, so they are raised.
        Err(error) if error.kind != ErrorKind::Ordinary => Err(error),
        outcome => Ok(outcome.err()),
    }
}

fn return_row(context: &CallContext<'_, '_>, values: Vec<SqlValue>) -> SqlResult<SqlValue> {
    let SqlType::Row(row_type) = context.result else {
        bail!(sqlstate::INTERNAL_ERROR, "expected a row type")
    };
    Ok(SqlValue::row(row_type, values))
}

pub(in crate::run::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("pg_size_pretty", "int8 -> text", |_, a| format_size(&a[0].int().into()));
    r.add("pg_size_pretty", "numeric -> text", |_, a| format_size(a[0].decimal()));
    r.add("pg_size_bytes", "text -> int8", |_, a| parse_size(a[0].str()));
    r.add_recent("pg_input_is_valid", "text, text -> bool", |c, a| {
        Ok(Bool(find_input_error(c, a)?.is_none()))
    });
    r.add("txid_current pg_current_xact_id", "-> int8", |c, _| {
        Ok(Int(c.session.host.identify_transaction()?))
    });

    // A request without a PostgreSQL connection gets an ID derived from its start time.
    r.add("pg_backend_pid", "-> int4", |c, _| {
        if let Some(connection) = c.session.connection {
            return Ok(Int(connection.process_id.into()));
        }
        Ok(Int((c.session.host.now_micros() / 1_000).rem_euclid(PROCESS_ID_COUNT) + 1))
    });

    // The identifier is the same in every cluster.
    r.add(
        "pg_control_system",
        "-> row pg_control_version:int4 catalog_version_no:int4 system_identifier:int8 \
         pg_control_last_modified:timestamptz",
        |c, _| {
            let identifier = Int(i64::from_be_bytes(*b"aerodb\0\0"));
            return_row(
                c,
                vec![Int(CONTROL_VERSION), Int(CATALOG_VERSION), identifier, TimestampTz(0)],
            )
        },
    );
}
