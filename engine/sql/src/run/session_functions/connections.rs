//! The functions for PostgreSQL connections: `pg_notify` and `pg_sleep`.

use super::SessionCall;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::builtins::session::connections::ConnectionFunction;
use crate::value::SqlValue::{self, Null, Text};
use crate::value::datetime::time::SECOND;

/// The limits of a notification, as in PostgreSQL.
const CHANNEL_BYTES_MAX: usize = 63;
const PAYLOAD_BYTES_MAX: usize = 7_999;
/// The maximum total of one statement's `pg_sleep` calls. Its snapshot never changes, so a loop
/// that sleeps until a row appears would otherwise never end.
const SLEEP_SECONDS_MAX: i64 = 86_400;

fn notify(context: &mut SessionCall<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let [channel, payload] =
        [0, 1].map(|at| if let Text(text) = &arguments[at] { &**text } else { "" });
    if channel.is_empty() {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "channel name cannot be empty");
    }
    if payload.len() > PAYLOAD_BYTES_MAX {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "payload string too long");
    }
    let session = &mut *context.session;
    if !session.catalog.has_listeners {
        return Ok(Null);
    }
    if channel.len() > CHANNEL_BYTES_MAX {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "channel name too long");
    }
    session.effect_count += 1;
    // A notification that the host writes as a row counts toward the limits on writes.
    // A view or policy could pass on rows that only its reader can see.
    if session.trigger_depth == 0 {
        session.refuse_other_authors("notify")?;
    }
    if session.host.send_notification(channel, payload)? {
        session.meter.count_message(channel.len() + payload.len())?;
    } else {
        session.meter.spend(channel.len() + payload.len())?;
    }
    Ok(Null)
}

/// Adds to the time for which the connection waits after the statement. No thread sleeps.
fn sleep(context: &mut SessionCall<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let Some(connection) = &mut context.session.connection else {
        refuse!("the function pg_sleep", "Wait in the client, or use a PostgreSQL connection.");
    };
    let micros = (arguments[0].float() * SECOND as f64) as i64;
    let total = connection.sleep_micros.saturating_add(micros.max(0));
    if total > SLEEP_SECONDS_MAX * SECOND {
        let code = sqlstate::PROGRAM_LIMIT_EXCEEDED;
        let mut error = SqlError::limit(code, "sleep_seconds_max", SLEEP_SECONDS_MAX);
        error.hint = Some("Wait in the client.".to_owned());
        return Err(error);
    }
    connection.sleep_micros = total;
    Ok(Null)
}

pub(super) fn call(
    function: ConnectionFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        ConnectionFunction::Notify => notify(c, a),
        ConnectionFunction::Sleep => sleep(c, a),
    }
}
