//! Declares `pg_notify` and `pg_sleep`.

use super::SessionFunction::Connection;
use crate::builtins::{FunctionBody, FunctionRegistry};

#[derive(Clone, Copy, Debug)]
pub(crate) enum ConnectionFunction {
    Notify,
    Sleep,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.register(
        "pg_notify",
        "text, text -> void",
        FunctionBody::Session(Connection(ConnectionFunction::Notify)),
        |it| {
            it.is_volatile = true;
            it.is_strict = false;
        },
    );
    r.declare_volatile("pg_sleep", "float8 -> void", Connection(ConnectionFunction::Sleep));
}
