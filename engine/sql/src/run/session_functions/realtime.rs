//! Broadcasts from the database: `realtime.send`, `realtime.broadcast_changes` and
//! `realtime.topic`.

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::realtime::RealtimeFunction;
use crate::plan::host::ChannelMessage;
use crate::value::SqlValue::*;
use crate::value::{JsonValue, SqlValue};

/// The limits of the realtime service.
const TOPIC_BYTES_MAX: usize = 240;
const EVENT_BYTES_MAX: usize = 255;

/// `realtime.send(payload, event, topic, private)`. As in Supabase, a message that cannot be sent
/// gives a warning and does not fail the write.
fn send_message(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let session = &mut *context.session;
    let problem = match (&a[1], &a[2]) {
        _ if !session.has_owner_rights() => {
            "only security definer functions and the service key can send"
        }
        (Text(event), Text(topic))
            if (1..=EVENT_BYTES_MAX).contains(&event.len())
                && (1..=TOPIC_BYTES_MAX).contains(&topic.len()) =>
        {
            session.meter.count_message(SqlValue::count_bytes(a))?;
            let (payload, is_private) = (a[0].to_json()?, a[3] != Bool(false));
            let message = ChannelMessage { topic, event, payload, is_private };
            return session.host.enqueue_broadcast(&message).map(|()| Null);
        }
        _ => "the topic or the event is empty or too long",
    };
    session.host.report_notice("warning", &format!("the message was not broadcast: {problem}"));
    Ok(Null)
}

/// `realtime.broadcast_changes(topic, event, operation, table, schema, new, old, level)`. The
/// arguments from `operation` to `old` become the payload.
fn send_change(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let (topic, event, operation, level) = (&a[0], &a[1], &a[2], &a[7]);
    let is_write = ["INSERT", "UPDATE", "DELETE"].map(SqlValue::text).contains(operation);
    if !is_write || *level == SqlValue::text("STATEMENT") {
        bail!(
            sqlstate::RAISE_EXCEPTION,
            "realtime.broadcast_changes needs an INSERT, UPDATE or DELETE of a row"
        );
    }
    let names = ["operation", "table", "schema", "record", "old_record"];
    let members = names
        .into_iter()
        .zip(&a[2..])
        .map(|(name, it)| Ok((name.into(), context.narrow().convert_to_json(it)?)));
    let payload = Json(JsonValue::object(members.collect::<SqlResult<_>>()?));
    send_message(context, &[payload, event.clone(), topic.clone(), Bool(true)])
}

pub(super) fn call(
    function: RealtimeFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        RealtimeFunction::Topic => {
            let topic = c.session.settings.get("realtime.topic").filter(|it| !it.is_empty());
            Ok(topic.cloned().map_or(Null, Text))
        }
        RealtimeFunction::Send => send_message(c, a),
        RealtimeFunction::BroadcastChanges => send_change(c, a),
    }
}
