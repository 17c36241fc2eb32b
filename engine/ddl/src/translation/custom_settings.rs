//! Which settings belong to the app, such as `app.settings.url`.

use aerodb_sql::is_tuning_setting;

/// The prefixes of the settings that PostgREST or an extension acts on.
const RESERVED_PREFIXES: [&str; 9] = [
    "cron",
    "pg_net",
    "pg_trgm",
    "pgrst",
    "plpgsql",
    "request",
    "response",
    "safeupdate",
    "supautils",
];

/// Whether a setting has no effect until the app's own SQL reads it.
pub(crate) fn is_custom_setting(name: &str) -> bool {
    name.split_once('.').is_some_and(|(prefix, _)| !RESERVED_PREFIXES.contains(&prefix))
        && !name.split('.').any(str::is_empty)
        && !is_tuning_setting(name)
}
