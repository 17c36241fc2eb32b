//! The timeouts that `ALTER DATABASE` and `ALTER ROLE` give to new connections.

use aerodb_api_core::state::ApiState;

/// The names and values of the timeouts of `login`. A later entry overrides an earlier one.
pub(super) fn list_default_timeouts(state: &ApiState, login: &str) -> Vec<(String, String)> {
    let catalog = state.catalog();
    let Some(definitions) = catalog.sql_definitions() else { return Vec::new() };
    let mut settings = Vec::new();
    // `None` is the database. Every login also has the settings of `postgres`.
    for role in [Some("all"), None, Some("postgres"), Some(login)] {
        for timeout in definitions.default_timeouts.iter().filter(|it| it.role.as_deref() == role) {
            settings.push((timeout.name.clone(), timeout.milliseconds.to_string()));
        }
        if let Some(milliseconds) = role.and_then(|it| definitions.statement_timeouts_ms.get(it)) {
            settings.push(("statement_timeout".to_owned(), milliseconds.to_string()));
        }
    }
    settings
}
