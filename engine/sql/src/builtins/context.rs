//! Built-in functions that depend on the session or the host: the clock, the caller's identity,
//! randomness, sequences and `net.http_*` requests.
//!
//! The functions in the schema `aerodb_guards` are internal. Statements such as `SET CONSTRAINTS`
//! are rewritten into calls of them.

use super::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::SqlValue::{self, *};
use crate::run::materialized::RefreshOptions;
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::time::DAY;
use crate::{HttpRequest, SqlResult, SqlType};

/// The maximum length for `gen_random_bytes`, as in pgcrypto.
const RANDOM_BYTES_MAX: i64 = 1_024;
/// A payload of `pg_notify` must be shorter than this, as in PostgreSQL.
const NOTIFICATION_BYTES_MAX: usize = 8_000;

fn read_claim(context: &mut CallContext<'_, '_>, name: &str) -> SqlResult<SqlValue> {
    let claims = context.session.read_claims()?;
    Ok(claims.and_then(|claims| claims.get(name)?.to_text()).map_or(Null, Text))
}

fn draw_bytes<const N: usize>(context: &mut CallContext<'_, '_>) -> [u8; N] {
    let mut bytes = [0; N];
    context.session.host.fill_random(&mut bytes);
    bytes
}

/// Counts the work and memory of parsing a qualified name against the call's limits.
fn charge_name(context: &mut CallContext<'_, '_>, name: &SqlValue) -> SqlResult<()> {
    /// Each byte of the name can become a token of this size.
    const TOKEN_BYTES: usize = 96;
    context.meter().spend(32 + name.str().len())?;
    context.meter().check_memory(name.str().len() * TOKEN_BYTES)
}

/// Resolves a sequence name, and checks that the caller may call `function` on it.
fn find_sequence(
    context: &mut CallContext<'_, '_>,
    function: &str,
    name: &SqlValue,
) -> SqlResult<String> {
    charge_name(context, name)?;
    let catalog = context.session.catalog;
    let key = (catalog.find_sequence(name.str(), context.path)?, function.to_owned());
    if catalog.sequence_grantees.get(&key).is_some_and(|it| !context.session.is_granted(it)) {
        bail!("42501", "permission denied for sequence {}", key.0);
    }
    Ok(key.0)
}

/// Queues an HTTP request, to be sent after the commit. `rest` holds the query parameters, the
/// headers and the timeout.
fn enqueue(
    context: &mut CallContext<'_, '_>,
    method: &str,
    url: &SqlValue,
    body: &SqlValue,
    rest: &[SqlValue],
) -> SqlResult<SqlValue> {
    let (Text(url), Int(timeout_ms)) = (url, &rest[2]) else {
        bail!("22004", "the URL and the timeout must not be null")
    };
    let (body, parameters, headers) = (body.to_json()?, rest[0].to_json()?, rest[1].to_json()?);
    context.meter().count_request(url.len() + body.measure().0 + SqlValue::count_bytes(rest))?;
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

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    // The parser rewrites `REFRESH MATERIALIZED VIEW` into a call of this function.
    r.register(
        "aerodb_guards.refresh",
        "text, bool, bool, is_concurrent: bool = false -> void",
        FunctionBody::Scalar(|c, a| {
            let [has_data, is_initial, is_concurrent] = [1, 2, 3].map(|at| a[at].is_true());
            let options = RefreshOptions { has_data, is_initial, is_concurrent };
            c.session.refresh_view(a[0].str(), options, c.path).map(|()| Null)
        }),
        |it| (it.is_volatile, it.is_writing) = (true, true),
    );
    // The parser rewrites `SET CONSTRAINTS` into a call of this function.
    r.register(
        "aerodb_guards.set_constraints",
        "text[], bool -> void",
        FunctionBody::Scalar(|c, a| {
            let names: Vec<_> = a[0].items().iter().map(ToString::to_string).collect();
            c.session.set_constraints(&names, a[1].is_true()).map(|()| Null)
        }),
        |it| (it.is_volatile, it.is_writing) = (true, true),
    );
    r.add(
        "now current_timestamp transaction_timestamp statement_timestamp clock_timestamp",
        "-> timestamptz",
        |c, _| Ok(TimestampTz(c.session.host.now_micros())),
    );
    r.add("localtimestamp", "-> timestamp", |c, _| Ok(Timestamp(c.read_local_clock()?)));
    r.add("current_date", "-> date", |c, _| Ok(Date(c.read_local_clock()?.div_euclid(DAY))));
    r.add("localtime", "-> time", |c, _| Ok(Time(c.read_local_clock()?.rem_euclid(DAY))));

    r.add("auth.uid", "-> uuid", |c, _| {
        // Fail if `sub` is not a UUID. Returning null would bypass a guard such as `IF auth.uid()
        // <> owner THEN RAISE`.
        read_claim(c, "sub")?.cast(&SqlType::Text, &SqlType::Uuid, c.meter()).map_err(
            |mut error| {
                error.hint = Some("Use auth.jwt() ->> 'sub' if user IDs are not UUIDs.".to_owned());
                error
            },
        )
    });
    r.add("auth.role", "-> text", |c, _| read_claim(c, "role"));
    r.add("auth.email", "-> text", |c, _| read_claim(c, "email"));
    r.add("auth.jwt", "-> jsonb", |c, _| Ok(c.session.read_claims()?.map_or(Null, Json)));
    r.add("current_user user", "-> text", |c, _| Ok(SqlValue::text(c.session.current_role())));
    r.add("session_user", "-> text", |c, _| {
        let caller = c.session.host.caller();
        Ok(SqlValue::text(if caller.is_owner {
            "postgres"
        } else if caller.role == "supabase_auth_admin" {
            &caller.role
        } else {
            "authenticator"
        }))
    });
    r.add("current_database current_catalog", "-> text", |_, _| Ok(SqlValue::text("postgres")));
    r.add("current_schema", "-> text", |c, _| {
        let Some(path) = c.path else { return Ok(SqlValue::text("public")) };
        let first = path.iter().find(|schema| !matches!(schema.as_str(), "" | "$user"));
        Ok(first.map_or(Null, |schema| SqlValue::text(&**schema)))
    });
    // No client can LISTEN, so a notification has no recipients.
    r.add_non_strict("pg_notify", "text, text -> void", |_, a| match (&a[0], &a[1]) {
        (Text(_), Text(payload)) if payload.len() >= NOTIFICATION_BYTES_MAX => {
            bail!("22023", "payload string too long")
        }
        (Text(channel), _) if !channel.is_empty() => Ok(Null),
        _ => bail!("22023", "channel name cannot be empty"),
    });
    // A cast to a constrained domain calls this with `(value, schema, domain name)`.
    r.add_non_strict("aerodb_guards.check_domain", "T, text, text -> T", |c, a| {
        let name = QualifiedName { schema: Some(a[1].to_string()), name: a[2].to_string() };
        c.session
            .check_domain(&TypeSyntax::Named(name, crate::SourcePosition::default()), &a[0])
            .map(|()| a[0].clone())
    });
    r.add("aerodb_guards.check_elements", "T[], text, text -> T[]", |c, a| {
        let name = QualifiedName { schema: Some(a[1].to_string()), name: a[2].to_string() };
        c.session
            .check_domain(
                &TypeSyntax::Array(
                    TypeSyntax::Named(name, crate::SourcePosition::default()).into(),
                ),
                &a[0],
            )
            .map(|()| a[0].clone())
    });
    r.add("pg_trigger_depth", "-> int4", |c, _| Ok(Int(c.session.trigger_depth as i64)));
    // Advisory locks are no-ops that always succeed, because writes are serialized and no lock
    // outlives its call.
    r.add(
        "pg_advisory_xact_lock pg_advisory_xact_lock_shared pg_advisory_lock \
         pg_advisory_lock_shared",
        "int8 -> void; int4, int4 -> void",
        |_, _| Ok(Null),
    );
    r.add(
        "pg_try_advisory_xact_lock pg_try_advisory_xact_lock_shared pg_try_advisory_lock \
         pg_try_advisory_lock_shared pg_advisory_unlock pg_advisory_unlock_shared",
        "int8 -> bool; int4, int4 -> bool",
        |_, _| Ok(Bool(true)),
    );

    let mut add_volatile = |names, signatures, body: ScalarBody| {
        r.register(names, signatures, FunctionBody::Scalar(body), |it| it.is_volatile = true)
    };
    // Stands in for an unsupported expression in a stored definition, and fails when evaluated.
    add_volatile("aerodb_guards.refuse", "text -> bool", |_, a| {
        Err(error!("0A000", "{} is not supported", a[0].str()))
    });
    add_volatile("random", "-> float8", |c, _| {
        // Use 53 random bits, the precision of `f64`, for a uniform value in [0, 1).
        Ok(Float((u64::from_le_bytes(draw_bytes(c)) >> 11) as f64 / (1_u64 << 53) as f64))
    });
    add_volatile("gen_random_uuid uuid_generate_v4", "-> uuid", |c, _| {
        Ok(Uuid(uuid::Builder::from_random_bytes(draw_bytes(c)).into_uuid().into_bytes()))
    });
    add_volatile("gen_random_bytes", "int4 -> bytea", |c, a| {
        if !(1..=RANDOM_BYTES_MAX).contains(&a[0].int()) {
            bail!("39000", "the length must be between 1 and {RANDOM_BYTES_MAX}");
        }
        let mut bytes = vec![0; a[0].int() as usize];
        c.session.host.fill_random(&mut bytes);
        Ok(Bytes(bytes.into()))
    });
    add_volatile("pg_get_serial_sequence", "text, text -> text", |c, a| {
        charge_name(c, &a[0])?;
        let name = c.session.catalog.find_serial_sequence((a[0].str(), a[1].str()), c.path)?;
        let parts = name.map(|key| [key.0, key.1].map(|it| super::strings::quote_identifier(&it)));
        Ok(parts.map_or(SqlValue::Null, |parts| SqlValue::text(parts.join("."))))
    });
    add_volatile("currval", "text -> int8", |c, a| {
        let name = find_sequence(c, "currval", &a[0])?;
        c.session.sequence_values.get(&name).copied().map(Int).ok_or_else(|| {
            error!("55000", "currval of sequence \"{name}\" is not yet defined in this session")
        })
    });

    let mut add_writing = |names, signatures, body: ScalarBody| {
        r.register(names, signatures, FunctionBody::Scalar(body), |it| {
            // The sequence functions return null for a null argument. The `net.http_*` functions,
            // which have at least four parameters, handle nulls themselves.
            (it.is_volatile, it.is_writing, it.is_strict) = (true, true, it.parameters.len() < 4);
        })
    };
    add_writing("nextval", "text -> int8", |c, a| {
        let name = find_sequence(c, "nextval", &a[0])?;
        let value = c.session.host.advance_sequence(&name, None)?;
        c.session.sequence_values.insert(name, value);
        Ok(Int(value))
    });
    add_writing("setval", "text, int8, is_called: bool = true -> int8", |c, a| {
        let name = find_sequence(c, "setval", &a[0])?;
        c.session.host.advance_sequence(&name, Some((a[1].int(), a[2].is_true())))?;
        c.session.sequence_values.extend(a[2].is_true().then_some((name, a[1].int())));
        Ok(a[1].clone())
    });
    add_writing(
        "net.http_post",
        "url: text, body: jsonb = {}, params: jsonb = {}, \
         headers: jsonb = {\"Content-Type\":\"application/json\"}, \
         timeout_milliseconds: int4 = 5000 -> int8",
        |c, a| enqueue(c, "POST", &a[0], &a[1], &a[2..]),
    );
    add_writing(
        "net.http_get",
        "url: text, params: jsonb = {}, headers: jsonb = {}, \
         timeout_milliseconds: int4 = 5000 -> int8",
        |c, a| enqueue(c, "GET", &a[0], &Null, &a[1..]),
    );
    add_writing(
        "net.http_delete",
        "url: text, params: jsonb = {}, headers: jsonb = {}, \
         timeout_milliseconds: int4 = 5000, body: jsonb = null -> int8",
        |c, a| enqueue(c, "DELETE", &a[0], &a[4], &a[1..4]),
    );
}
