//! Declares the functions that identify the caller, such as `auth.uid()`, those that send HTTP
//! requests, and the internal ones in `aerodb_guards` into which some statements are rewritten.

use super::SessionFunction::{self, Context};
use crate::base::sqlstate;
use crate::builtins::{FunctionBody, FunctionRegistry};
use crate::value::SqlValue;

#[derive(Clone, Copy, Debug)]
pub(crate) enum ContextFunction {
    RefreshView,
    SetConstraints,
    UserId,
    ClaimedRole,
    Email,
    Claims,
    CurrentUser,
    SessionUser,
    CurrentSchema,
    CheckDomain,
    CheckElements,
    TriggerDepth,
    RandomBytes,
    SerialSequence,
    HttpPost,
    HttpGet,
    HttpDelete,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    // The parser rewrites `REFRESH MATERIALIZED VIEW` into a call of this function.
    r.register(
        "aerodb_guards.refresh",
        "text, bool, bool, is_concurrent: bool = false -> void",
        FunctionBody::Session(Context(ContextFunction::RefreshView)),
        |it| (it.is_volatile, it.is_writing) = (true, true),
    );
    // The parser rewrites `SET CONSTRAINTS` into a call of this function.
    r.register(
        "aerodb_guards.set_constraints",
        "text[], bool -> void",
        FunctionBody::Session(Context(ContextFunction::SetConstraints)),
        |it| (it.is_volatile, it.is_writing) = (true, true),
    );
    r.declare("auth.uid", "-> uuid", Context(ContextFunction::UserId));
    r.declare("auth.role", "-> text", Context(ContextFunction::ClaimedRole));
    r.declare("auth.email", "-> text", Context(ContextFunction::Email));
    r.declare("auth.jwt", "-> jsonb", Context(ContextFunction::Claims));
    r.declare("current_user", "-> name", Context(ContextFunction::CurrentUser));
    r.declare("user", "unprinted -> name", Context(ContextFunction::CurrentUser));
    r.declare("session_user", "-> name", Context(ContextFunction::SessionUser));
    for (name, signature) in
        [("current_database", "-> name"), ("current_catalog", "unprinted -> name")]
    {
        r.add(name, signature, |_, _| Ok(SqlValue::text("postgres")));
    }
    r.declare("current_schema", "-> name", Context(ContextFunction::CurrentSchema));
    // A cast to a constrained domain calls this with `(value, schema, domain name)`.
    r.declare_non_strict(
        "aerodb_guards.check_domain",
        "T, text, text -> T",
        Context(ContextFunction::CheckDomain),
    );
    r.declare(
        "aerodb_guards.check_elements",
        "T[], text, text -> T[]",
        Context(ContextFunction::CheckElements),
    );
    r.declare("pg_trigger_depth", "-> int4", Context(ContextFunction::TriggerDepth));

    // Stands in for an unsupported expression in a stored definition, and fails when evaluated.
    r.add_volatile("aerodb_guards.refuse", "text -> bool", |_, a| {
        Err(error!(sqlstate::FEATURE_NOT_SUPPORTED, "{} is not supported", a[0].str()))
    });
    r.declare_volatile(
        "gen_random_bytes",
        "extension int4 -> bytea",
        Context(ContextFunction::RandomBytes),
    );
    r.declare_volatile(
        "pg_get_serial_sequence",
        "text, text -> text",
        Context(ContextFunction::SerialSequence),
    );

    let mut add_writing = |names, signatures, body: SessionFunction| {
        r.register(names, signatures, FunctionBody::Session(body), |it| {
            it.is_volatile = true;
            it.is_writing = true;
            it.is_strict = false;
        })
    };
    add_writing(
        "net.http_post",
        "url: text, body: jsonb = {}, params: jsonb = {}, \
         headers: jsonb = {\"Content-Type\":\"application/json\"}, \
         timeout_milliseconds: int4 = 5000 -> int8",
        Context(ContextFunction::HttpPost),
    );
    add_writing(
        "net.http_get",
        "url: text, params: jsonb = {}, headers: jsonb = {}, \
         timeout_milliseconds: int4 = 5000 -> int8",
        Context(ContextFunction::HttpGet),
    );
    add_writing(
        "net.http_delete",
        "url: text, params: jsonb = {}, headers: jsonb = {}, \
         timeout_milliseconds: int4 = 5000, body: jsonb = null -> int8",
        Context(ContextFunction::HttpDelete),
    );
}
