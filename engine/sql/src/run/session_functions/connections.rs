//! The functions for PostgreSQL connections: `pg_notify` and `pg_sleep`.

use std::time::Duration;

use super::SessionCall;
use crate::base::{ErrorKind, SqlError, SqlResult, sqlstate};
use crate::builtins::session::connections::ConnectionFunction;
use crate::run::SqlSession;
use crate::value::SqlValue::{self, Null, Text};
use crate::value::datetime::time::SECOND;

/// The limits of a notification, as in PostgreSQL.
const CHANNEL_BYTES_MAX: usize = 63;
const PAYLOAD_BYTES_MAX: usize = 7_999;
/// The maximum total of one statement's `pg_sleep` calls. It keeps its snapshot meanwhile, and with
/// it the space of overwritten data.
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

impl SqlError {
    /// The error of a sleep that finds `total_max` statements asleep, or `login_max` of its login.
    pub fn too_many_sleeps(total_max: usize, login_max: usize) -> Self {
        let message = format!(
            "too many statements are in pg_sleep: the limit is {total_max}, and {login_max} of one \
             login"
        );
        let mut error = Self::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, message);
        error.hint = Some("Wait in the client.".to_owned());
        error.with_kind(ErrorKind::Limit)
    }

    /// The error that ends a statement whose sleep was cancelled, or has timed out.
    pub fn interrupted_sleep() -> Self {
        Self::new(sqlstate::QUERY_CANCELED, "the call was cancelled").with_kind(ErrorKind::Host)
    }
}

impl SqlSession<'_> {
    /// Lets the query that begins next see what others have committed during a sleep.
    #[inline]
    pub(in crate::run) fn renew_snapshot_after_sleep(&mut self) -> SqlResult<()> {
        if let Some(connection) = &mut self.connection
            && connection.is_snapshot_outdated
        {
            self.host.renew_snapshot()?;
            connection.is_snapshot_outdated = false;
        }
        Ok(())
    }
}

fn sleep(context: &mut SessionCall<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let Some(connection) = &mut context.session.connection else {
        return Err(SqlError::unsupported_sleep());
    };
    let micros = ((arguments[0].float() * SECOND as f64) as i64).max(0);
    let total = connection.slept_micros.saturating_add(micros);
    if total > SLEEP_SECONDS_MAX * SECOND {
        let code = sqlstate::PROGRAM_LIMIT_EXCEEDED;
        let mut error = SqlError::limit(code, "sleep_seconds_max", SLEEP_SECONDS_MAX);
        error.hint = Some("Wait in the client.".to_owned());
        return Err(error);
    }
    connection.slept_micros = total;
    connection.is_snapshot_outdated = true;
    context.session.host.sleep(Duration::from_micros(micros.unsigned_abs()))?;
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
