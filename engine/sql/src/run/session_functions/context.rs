//! Built-in functions that depend on the session or the host: the caller's identity, random
//! bytes and `net.http_*` requests.
//!
//! The functions in the schema `aerodb_guards` are internal. Statements such as `SET CONSTRAINTS`
//! are rewritten into calls of them.

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::context::ContextFunction;
use crate::plan::host::HttpRequest;
use crate::run::materialized::RefreshOptions;
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::SqlValue::*;
use crate::value::{SqlType, SqlValue};

/// The maximum length for `gen_random_bytes`, as in pgcrypto.
const RANDOM_BYTES_MAX: i64 = 1_024;

/// The claim `name` of the caller's JWT as text, or null if there is none.
fn read_claim(context: &mut SessionCall<'_, '_>, name: &str) -> SqlResult<SqlValue> {
    let claims = context.session.read_claims()?;
    Ok(claims.and_then(|claims| claims.get(name)?.to_text()).map_or(Null, Text))
}

/// Counts the work and memory of parsing a qualified name against the call's limits.
pub(super) fn charge_name(context: &mut SessionCall<'_, '_>, name: &SqlValue) -> SqlResult<()> {
    /// Each byte of the name can become a token of this size.
    const TOKEN_BYTES: usize = 96;
    // Charge a fixed 32 work units, plus one for each byte.
    context.meter().spend(32 + name.str().len())?;
    context.meter().check_memory(name.str().len() * TOKEN_BYTES)
}

/// Queues an HTTP request, to be sent after the commit. `rest` holds the query parameters, the
/// headers and the timeout.
fn enqueue(
    context: &mut SessionCall<'_, '_>,
    method: &str,
    url: &SqlValue,
    body: &SqlValue,
    rest: &[SqlValue],
) -> SqlResult<SqlValue> {
    if context.session.is_confined() {
        bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for schema net");
    }
    let (Text(url), Int(timeout_ms)) = (url, &rest[2]) else {
        bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "the URL and the timeout must not be null")
    };
    let (body, parameters, headers) = (body.to_json()?, rest[0].to_json()?, rest[1].to_json()?);
    context.meter().count_message(url.len() + body.measure().0 + SqlValue::count_bytes(rest))?;
    let request = HttpRequest {
        method: method.to_owned(),
        url: url.to_string(),
        parameters,
        headers,
        body,
        timeout_ms: *timeout_ms,
    };
    context.session.host.enqueue_request(request).map(Int)
}

/// Runs `function` with the arguments `a`. Its signature is in `builtins/session/context.rs`.
pub(super) fn call(
    function: ContextFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        ContextFunction::RefreshView => {
            let [has_data, is_initial, is_concurrent] = [1, 2, 3].map(|at| a[at].is_true());
            let options = RefreshOptions { has_data, is_initial, is_concurrent };
            c.session.refresh_view(a[0].str(), options, c.path).map(|()| Null)
        }
        ContextFunction::SetConstraints => {
            let names: Vec<_> = a[0].items().iter().map(ToString::to_string).collect();
            c.session.set_constraints(&names, a[1].is_true()).map(|()| Null)
        }
        ContextFunction::UserId => {
            // Fail if `sub` is not a UUID. Returning null would bypass a guard such as
            // `IF auth.uid() <> owner THEN RAISE`.
            read_claim(c, "sub")?.cast(&SqlType::Text, &SqlType::Uuid, c.meter()).map_err(
                |mut error| {
                    error.hint =
                        Some("Use auth.jwt() ->> 'sub' if user IDs are not UUIDs.".to_owned());
                    error
                },
            )
        }
        ContextFunction::ClaimedRole => read_claim(c, "role"),
        ContextFunction::Email => read_claim(c, "email"),
        ContextFunction::Claims => Ok(c.session.read_claims()?.map_or(Null, Json)),
        ContextFunction::CurrentUser => Ok(SqlValue::text(c.session.current_role())),
        ContextFunction::SessionUser => Ok(SqlValue::text(c.session.name_session_user())),
        ContextFunction::CurrentSchema => {
            let Some(path) = c.path else { return Ok(SqlValue::text("public")) };
            // Skip the entries that name no schema.
            let first = path.iter().find(|schema| !matches!(schema.as_str(), "" | "$user"));
            Ok(first.map_or(Null, |schema| SqlValue::text(&**schema)))
        }
        // This and `CheckElements` take a value, and the schema and name of a domain. They return
        // the value if it, or each of its elements, satisfies the domain's constraints.
        ContextFunction::CheckDomain => {
            let name = QualifiedName { schema: Some(a[1].to_string()), name: a[2].to_string() };
            c.session
                .check_domain(
                    &TypeSyntax::Named(name, crate::base::SourcePosition::default()),
                    &a[0],
                )
                .map(|()| a[0].clone())
        }
        ContextFunction::CheckElements => {
            let name = QualifiedName { schema: Some(a[1].to_string()), name: a[2].to_string() };
            c.session
                .check_domain(
                    &TypeSyntax::Array(
                        TypeSyntax::Named(name, crate::base::SourcePosition::default()).into(),
                    ),
                    &a[0],
                )
                .map(|()| a[0].clone())
        }
        ContextFunction::TriggerDepth => Ok(Int(c.session.trigger_depth as i64)),
        ContextFunction::RandomBytes => {
            if !(1..=RANDOM_BYTES_MAX).contains(&a[0].int()) {
                bail!(
                    sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                    "the length must be between 1 and {RANDOM_BYTES_MAX}"
                );
            }
            let mut bytes = vec![0; a[0].int() as usize];
            c.session.host.fill_random(&mut bytes);
            Ok(Bytes(bytes.into()))
        }
        ContextFunction::SerialSequence => {
            charge_name(c, &a[0])?;
            if c.session.catalog.find_table(&QualifiedName::parse(a[0].str())?, c.path).is_err() {
                // Other relations, such as views, own no sequence, so the result is null. The cast
                // only raises the error for a relation that does not exist.
                let relation =
                    c.session.cast_value(a[0].clone(), &SqlType::Text, &SqlType::RELATION, c.path);
                return relation.map(|_| Null);
            }
            let name = c.session.catalog.find_serial_sequence((a[0].str(), a[1].str()), c.path)?;
            let parts = name
                .map(|key| [key.schema, key.name].map(|it| crate::base::quoting::quote_ident(&it)));
            Ok(parts.map_or(SqlValue::Null, |parts| SqlValue::text(parts.join("."))))
        }
        // The URL comes first. The body is the second argument of `http_post`, and the last of
        // `http_delete`.
        ContextFunction::HttpPost => enqueue(c, "POST", &a[0], &a[1], &a[2..]),
        ContextFunction::HttpGet => enqueue(c, "GET", &a[0], &Null, &a[1..]),
        ContextFunction::HttpDelete => enqueue(c, "DELETE", &a[0], &a[4], &a[1..4]),
    }
}
