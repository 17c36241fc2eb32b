//! System information functions that need no system catalog: the IDs of the server, process and
//! transaction, and `pg_input_is_valid`.

use super::SessionCall;
use crate::base::{ErrorKind, SqlError, SqlResult, sqlstate};
use crate::builtins::session::server::ServerFunction;
use crate::value::SqlValue::*;
use crate::value::{SqlType, SqlValue};

/// The number of process IDs on Linux.
const PROCESS_ID_COUNT: i64 = 1 << 22;
// The format versions that PostgreSQL 15 reports.
const CONTROL_VERSION: i64 = 1_300;
const CATALOG_VERSION: i64 = 202_209_061;

/// Tries the cast that `pg_input_is_valid(string, type_name)` tests, and returns its error.
fn find_input_error(
    context: &mut SessionCall<'_, '_>,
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

fn return_row(context: &SessionCall<'_, '_>, values: Vec<SqlValue>) -> SqlResult<SqlValue> {
    let SqlType::Row(row_type) = context.result else {
        bail!(sqlstate::INTERNAL_ERROR, "expected a row type")
    };
    Ok(SqlValue::row(row_type, values))
}

pub(super) fn call(
    function: ServerFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        ServerFunction::IsValidInput => Ok(Bool(find_input_error(c, a)?.is_none())),
        ServerFunction::TransactionId => Ok(Int(c.session.host.identify_transaction()?)),
        ServerFunction::ProcessId => {
            if let Some(connection) = c.session.connection {
                return Ok(Int(connection.process_id.into()));
            }
            // Without a connection there is no process ID, so derive a plausible one from the time.
            Ok(Int((c.session.host.now_micros() / 1_000).rem_euclid(PROCESS_ID_COUNT) + 1))
        }
        ServerFunction::ControlSystem => {
            let identifier = Int(i64::from_be_bytes(*b"aerodb\0\0"));
            return_row(
                c,
                vec![Int(CONTROL_VERSION), Int(CATALOG_VERSION), identifier, TimestampTz(0)],
            )
        }
    }
}
