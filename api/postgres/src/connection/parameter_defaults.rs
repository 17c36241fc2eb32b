//! The defaults that `ALTER DATABASE` and `ALTER ROLE` give to new connections.

use aerodb_api_core::state::ApiState;

/// The names and values of the defaults of `login`. A later entry overrides an earlier one.
pub(super) fn list_parameter_defaults(state: &ApiState, login: &str) -> Vec<(String, String)> {
    let catalog = state.catalog();
    let Some(definitions) = catalog.sql_definitions() else { return Vec::new() };
    let mut settings = Vec::new();
    // `None` is the database. Every login also has the settings of `postgres`.
    for role in [Some("all"), None, Some("postgres"), Some(login)] {
        for default in definitions.parameter_defaults.iter().filter(|it| it.role.as_deref() == role)
        {
            settings.push((default.name.clone(), default.value.clone()));
        }
        if let Some(milliseconds) = role.and_then(|it| definitions.statement_timeouts_ms.get(it)) {
            settings.push(("statement_timeout".to_owned(), milliseconds.to_string()));
        }
    }
    settings
}
