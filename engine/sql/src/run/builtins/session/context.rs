//! Built-in functions that depend on the session or the host: the caller's identity, random
//! bytes and `net.http_*` requests.
//!
//! The functions in the schema `aerodb_guards` are internal. Statements such as `SET CONSTRAINTS`
//! are rewritten into calls of them.

use crate::base::{SqlResult, sqlstate};
use crate::plan::host::HttpRequest;
use crate::run::builtins::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::run::materialized::RefreshOptions;
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::SqlValue::*;
use crate::value::{SqlType, SqlValue};

/// The maximum length for `gen_random_bytes`, as in pgcrypto.
const RANDOM_BYTES_MAX: i64 = 1_024;

fn read_claim(context: &mut CallContext<'_, '_>, name: &str) -> SqlResult<SqlValue> {
    let claims = context.session.read_claims()?;
    Ok(claims.and_then(|claims| claims.get(name)?.to_text()).map_or(Null, Text))
}

/// Counts the work and memory of parsing a qualified name against the call's limits.
pub(in crate::run::builtins) fn charge_name(
    context: &mut CallContext<'_, '_>,
    name: &SqlValue,
) -> SqlResult<()> {
    /// Each byte of the name can become a token of this size.
    const TOKEN_BYTES: usize = 96;
    context.meter().spend(32 + name.str().len())?;
    context.meter().check_memory(name.str().len() * TOKEN_BYTES)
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
    if context.session.is_confined() {
        bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for schema net");
    }
    let (Text(url), Int(timeout_ms)) = (url, &rest[2]) else {
        bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "the URL and the timeout must not be null")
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
pub(in crate::run::builtins) fn register(r: &mut FunctionRegistry) {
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
    r.add("session_user", "-> text", |c, _| Ok(SqlValue::text(c.session.name_session_user())));
    r.add("current_database current_catalog", "-> text", |_, _| Ok(SqlValue::text("postgres")));
    r.add("current_schema", "-> text", |c, _| {
        let Some(path) = c.path else { return Ok(SqlValue::text("public")) };
        let first = path.iter().find(|schema| !matches!(schema.as_str(), "" | "$user"));
        Ok(first.map_or(Null, |schema| SqlValue::text(&**schema)))
    });
    // A cast to a constrained domain calls this with `(value, schema, domain name)`.
    r.add_non_strict("aerodb_guards.check_domain", "T, text, text -> T", |c, a| {
        let name = QualifiedName { schema: Some(a[1].to_string()), name: a[2].to_string() };
        c.session
            .check_domain(&TypeSyntax::Named(name, crate::base::SourcePosition::default()), &a[0])
            .map(|()| a[0].clone())
    });
    r.add("aerodb_guards.check_elements", "T[], text, text -> T[]", |c, a| {
        let name = QualifiedName { schema: Some(a[1].to_string()), name: a[2].to_string() };
        c.session
            .check_domain(
                &TypeSyntax::Array(
                    TypeSyntax::Named(name, crate::base::SourcePosition::default()).into(),
                ),
                &a[0],
            )
            .map(|()| a[0].clone())
    });
    r.add("pg_trigger_depth", "-> int4", |c, _| Ok(Int(c.session.trigger_depth as i64)));

    // Stands in for an unsupported expression in a stored definition, and fails when evaluated.
    r.add_volatile("aerodb_guards.refuse", "text -> bool", |_, a| {
        Err(error!(sqlstate::FEATURE_NOT_SUPPORTED, "{} is not supported", a[0].str()))
    });
    r.add_volatile("gen_random_bytes", "int4 -> bytea", |c, a| {
        if !(1..=RANDOM_BYTES_MAX).contains(&a[0].int()) {
            bail!(
                sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                "the length must be between 1 and {RANDOM_BYTES_MAX}"
            );
        }
        let mut bytes = vec![0; a[0].int() as usize];
        c.session.host.fill_random(&mut bytes);
        Ok(Bytes(bytes.into()))
    });
    r.add_volatile("pg_get_serial_sequence", "text, text -> text", |c, a| {
        charge_name(c, &a[0])?;
        if c.session.catalog.find_table(&QualifiedName::parse(a[0].str())?, c.path).is_err() {
            // Other relations, such as views, own no sequence. This fails if there is none.
            let relation =
                c.session.cast_value(a[0].clone(), &SqlType::Text, &SqlType::RELATION, c.path);
            return relation.map(|_| Null);
        }
        let name = c.session.catalog.find_serial_sequence((a[0].str(), a[1].str()), c.path)?;
        let parts =
            name.map(|key| [key.schema, key.name].map(|it| crate::base::quoting::quote_ident(&it)));
        Ok(parts.map_or(SqlValue::Null, |parts| SqlValue::text(parts.join("."))))
    });

    let mut add_writing = |names, signatures, body: ScalarBody| {
        r.register(names, signatures, FunctionBody::Scalar(body), |it| {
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
