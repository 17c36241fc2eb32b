//! The functions that SQL calls, and who may execute them.

use std::collections::BTreeSet;

use crate::model::names::is_app_schema;
use crate::model::source_schema::{DatabaseSchema, Routine};
use crate::syntax::tokens::{SqlToken, TokenCursor, WrittenName, tokenize};

/// Names that make an expression depend on the caller.
const CALLER_WORDS: [&str; 5] =
    ["auth", "current_user", "current_role", "session_user", "current_setting"];

/// Whether an expression asks who the caller is.
pub(super) fn depends_on_caller(tokens: &[SqlToken]) -> bool {
    tokens.iter().filter_map(SqlToken::name).any(|name| CALLER_WORDS.contains(&name))
}

/// The functions that a call can mean. Without a schema, that is `public` if it has one.
pub(super) fn find_routines<'s>(
    schema: &'s DatabaseSchema,
    called: &WrittenName,
) -> Vec<&'s Routine> {
    let mut found: Vec<_> = schema.routines.iter().filter(|it| it.name.1 == called.name).collect();
    let wanted = called.schema.as_deref().unwrap_or("public");
    if called.schema.is_some() || found.iter().any(|routine| routine.name.0 == wanted) {
        found.retain(|routine| routine.name.0 == wanted);
    }
    found
}

/// The bodies of the app's functions that `code` calls, directly or through others.
pub(super) fn called_bodies(schema: &DatabaseSchema, code: &[SqlToken]) -> Vec<Vec<SqlToken>> {
    let mut pending: Vec<WrittenName> = TokenCursor(code).calls().collect();
    let (mut seen, mut bodies) = (BTreeSet::new(), Vec::new());
    while let Some(called) = pending.pop() {
        for routine in find_routines(schema, &called) {
            if is_app_schema(&routine.name.0) && seen.insert((&routine.name, routine.arguments)) {
                let body = tokenize(&routine.body);
                pending.extend(TokenCursor(&body).calls());
                bodies.push(body);
            }
        }
    }
    bodies
}

/// Whether PL/pgSQL code, or a function that it calls, raises an error on purpose.
pub(crate) fn raises_error(schema: &DatabaseSchema, code: &[SqlToken]) -> bool {
    let raises = |code: &[SqlToken]| {
        let code = TokenCursor(code);
        let is_message = |mut level: TokenCursor<'_>| {
            level.eat_any(&["debug", "log", "info", "notice", "warning"])
        };
        !code.after_each("raise").all(is_message)
            || code.contains("assert")
            || code.contains("into strict")
    };
    raises(code) || called_bodies(schema, code).iter().any(|body| raises(body))
}

/// A role, and all roles whose privileges and policies it inherits.
pub(crate) fn inherited_roles<'s>(schema: &'s DatabaseSchema, role: &'s str) -> BTreeSet<&'s str> {
    let (mut roles, mut pending) = (BTreeSet::from(["public"]), vec![role]);
    while let Some(role) = pending.pop() {
        if roles.insert(role) {
            let groups = schema.memberships.iter().filter(|(_, member)| member == role);
            pending.extend(groups.map(|(group, _)| group.as_str()));
        }
    }
    roles
}

/// The grantees whose privileges a caller has. Dumps omit memberships, and the app's own roles are
/// usually members of `authenticated`.
fn grantees_of<'s>(schema: &'s DatabaseSchema, role: &'s str) -> BTreeSet<&'s str> {
    let mut grantees = inherited_roles(schema, role);
    if role != "anon" && !schema.has_postgres_rules {
        grantees.insert("authenticated");
    }
    grantees
}

/// Whether a role has `EXECUTE` on a function that is granted to `executors`.
pub(super) fn may_execute(
    schema: &DatabaseSchema,
    executors: &BTreeSet<String>,
    role: &str,
) -> bool {
    grantees_of(schema, role).into_iter().any(|grantee| executors.contains(grantee))
}

/// Whether the `CREATE FUNCTION` statement has this result type, which dumps write in quotes.
pub(crate) fn returns(function: &Routine, result: &str) -> bool {
    let tokens = tokenize(&function.source.text);
    tokens.windows(2).any(|pair| pair[0].is("returns") && pair[1].name() == Some(result))
}

/// Whether a role has `USAGE` on the schema `name`.
pub(super) fn may_use_schema(schema: &DatabaseSchema, name: &str, role: &str) -> bool {
    if schema.revoked_roles.contains(role) {
        return false;
    }
    grantees_of(schema, role).into_iter().any(|grantee| {
        let mut grants = schema.schema_grants.iter().rev();
        match grants.find(|grant| grant.schema == name && grant.role == grantee) {
            Some(grant) => !grant.revoked,
            // The defaults of PostgreSQL and Supabase.
            None if name == "public" => grantee == "public" || !schema.has_all_grants,
            None => !is_app_schema(name),
        }
    })
}
