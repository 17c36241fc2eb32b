//! Chooses the default privileges of new SQL objects. Clients of the HTTP API need no key, so an
//! object starts closed to them unless a statement or a setting opens it.

use super::StateView;

/// The default privileges of `anon`, `authenticated` and `PUBLIC` that apply to a new object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InitialGrants {
    /// All of them, including the built-in ones of a Supabase project.
    #[default]
    All,
    /// For scripts, migrations and project files: like `All` while `aerodb.supabase_default_grants`
    /// is on, and otherwise like `Declared`.
    OfProject,
    /// For a connection: those that `ALTER DEFAULT PRIVILEGES` has granted.
    Declared,
    /// None of them, because `aerodb.expose_connection_objects` is off for the login.
    Private,
}

impl StateView {
    /// Returns the default privileges for the objects that a connection of `login` creates. An HTTP
    /// request has no login.
    pub fn choose_initial_grants(&self, login: Option<&str>) -> InitialGrants {
        let Some(login) = login else { return InitialGrants::OfProject };
        let settings = self.sql_schema().api_settings();
        // A setting for `postgres` applies to every login that can create objects, because all of
        // them have that role.
        if settings.private_logins.iter().any(|name| name == login || name == "postgres") {
            InitialGrants::Private
        } else if settings.exposes_connection_objects == Some(true) {
            InitialGrants::All
        } else {
            InitialGrants::Declared
        }
    }
}
