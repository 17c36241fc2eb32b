//! The signatures of the functions for realtime channels.

use super::SessionFunction::Realtime;
use crate::builtins::{FunctionBody, FunctionRegistry};

#[derive(Clone, Copy, Debug)]
pub(crate) enum RealtimeFunction {
    Topic,
    Send,
    BroadcastChanges,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    // The realtime service sets the topic before it evaluates the policies of a channel.
    r.declare("realtime.topic", "-> text", Realtime(RealtimeFunction::Topic));
    for (name, signature, body) in [
        (
            "realtime.send",
            "payload: jsonb, event: text, topic: text, private: bool = true -> void",
            Realtime(RealtimeFunction::Send),
        ),
        (
            "realtime.broadcast_changes",
            "topic_name: text, event_name: text, operation: text, table_name: text, \
             table_schema: text, new: any, old: any, level: text = ROW -> void",
            Realtime(RealtimeFunction::BroadcastChanges),
        ),
    ] {
        r.register(name, signature, FunctionBody::Session(body), |it| {
            (it.is_volatile, it.is_writing, it.is_strict) = (true, true, false);
        });
    }
}
