//! The statements that carry a source's settings over, and that protect later objects as it does.

use super::report::returns;
use super::script::quote_name;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::server::api_settings::{AUTO_ENABLE_RLS, SCHEMAS, render_api_setting};
use crate::{DatabaseSchema, SqlStatement};

/// The statement that exposes the source's schemas, unless that is only `public`.
pub(super) fn render_exposure(schema: &DatabaseSchema) -> Option<String> {
    let others = schema.exposed_schemas.iter().map(String::as_str).filter(|it| *it != "public");
    // Another cluster can have an app that needs `public`, so only the migrated objects are closed.
    let public = (schema.is_exposed("public") || !schema.fails_closed).then_some("public");
    let mut names: Vec<&str> = public.into_iter().chain(others).collect();
    let served =
        schema.served_schemas.as_deref().filter(|_| schema.fails_closed).unwrap_or_default();
    names.sort_by_key(|name| served.iter().position(|it| it == name).unwrap_or(usize::MAX));
    (names != ["public"]).then(|| render_api_setting(SCHEMAS, &names.join(", ")))
}

/// The statements that follow the definitions.
pub(super) fn render_settings(schema: &DatabaseSchema) -> Vec<String> {
    if !schema.fails_closed {
        return Vec::new();
    }
    let limits = schema.api_limits.iter().map(|(name, value)| render_api_setting(name, value));
    let custom = schema
        .custom_settings
        .iter()
        .map(|name| format!("alter database postgres set {} from current", quote_name(name)));
    // `supabase db dump` omits event triggers, but has their functions.
    let secures_new_tables = schema.routines.iter().any(|function| {
        function.source.as_ref().is_some_and(|it| returns(&it.text, "event_trigger"))
            && function.body.to_lowercase().contains("enable row level security")
    });
    let secured = (secures_new_tables || schema.secures_new_tables)
        .then(|| render_api_setting(AUTO_ENABLE_RLS, "on"));
    limits.chain(custom).chain(secured).collect()
}

/// Rebuilt definitions lack the source's default privileges. If those can be narrower than a new
/// cluster's, later objects get none.
pub(super) fn render_closed_defaults(schema: &DatabaseSchema, source: &[SqlStatement]) -> String {
    let mut script = String::new();
    if !schema.fails_closed {
        return script;
    }
    let revocations = source.iter().map(|statement| tokenize(&statement.text)).filter(|tokens| {
        let cursor = TokenCursor(tokens);
        cursor.starts_with("alter default privileges") && cursor.contains("revoke")
    });
    let revocations: Vec<_> = revocations.collect();
    if schema.has_all_grants || schema.lacks_grants || !revocations.is_empty() {
        for objects in ["tables", "functions", "sequences"] {
            script += &format!(
                "alter default privileges in schema public revoke all on {objects} from anon, \
                 authenticated;\n"
            );
        }
    }
    let mut grantees = revocations.iter().flat_map(|it| TokenCursor(it).after_each("from"));
    if grantees.any(|roles| roles.contains("public")) {
        script += "alter default privileges revoke all on functions from public;\n";
    }
    script
}
