//! The defaults that `ALTER DATABASE` and `ALTER ROLE` give to new connections.

use aerodb_api_core::state::ApiState;

use super::AuthenticatedClient;

/// Lists the default settings of `client` as names and values. A later entry overrides an earlier
/// one.
pub(super) fn list_parameter_defaults(
    state: &ApiState,
    client: &AuthenticatedClient,
) -> Vec<(String, String)> {
    let catalog = state.catalog();
    let Some(definitions) = catalog.sql_definitions() else { return Vec::new() };
    let mut settings = Vec::new();
    let login = client.user.as_str();
    // From lowest to highest precedence: `ALTER ROLE ALL`, `ALTER DATABASE` (stored without a
    // role), the role `postgres`, and the login's own role. The defaults of `postgres` apply only
    // to logins that use an API key, and not to SQL roles that log in with their own password.
    let mut roles = vec![Some("all"), None, Some("postgres"), Some(login)];
    if client.caller.login_role().is_some() {
        roles.retain(|role| *role != Some("postgres"));
    }
    for role in roles {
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
