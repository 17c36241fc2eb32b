//! Chooses the default privileges of new SQL objects. An application that uses a PostgreSQL
//! connection may be unaware of the HTTP API, so the objects that it creates are not accessible
//! through that API by default.

use aerodb_proto::FEATURE_LEVEL_11;

use super::StateView;

/// The default privileges of `anon`, `authenticated` and `PUBLIC` that apply to a new object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InitialGrants {
    /// All of them, including the built-in ones of a Supabase project.
    #[default]
    All,
    /// Those that `ALTER DEFAULT PRIVILEGES` has granted.
    Declared,
    /// None of them, because `aerodb.expose_connection_objects` is off for the login.
    Private,
}

impl StateView {
    /// Returns the default privileges for the objects that a connection of `login` creates. An HTTP
    /// request has no login, and its objects get all default privileges.
    pub fn choose_initial_grants(&self, login: Option<&str>) -> InitialGrants {
        let Some(login) = login else { return InitialGrants::All };
        let settings = self.sql_schema().api_settings();
        // A setting for `postgres` applies to every login that can create objects, because all of
        // them have that role.
        if settings.private_logins.iter().any(|name| name == login || name == "postgres") {
            InitialGrants::Private
        } else if settings.exposes_connection_objects == Some(true)
            || self.feature_level() < FEATURE_LEVEL_11
            || self.has_inherited_exposure()
        {
            InitialGrants::All
        } else {
            InitialGrants::Declared
        }
    }

    /// Whether `aerodb.expose_connection_objects` is on only because the cluster was upgraded.
    pub fn has_inherited_exposure(&self) -> bool {
        self.meta.is_upgraded_from_level_10
            && self.sql_schema().api_settings().exposes_connection_objects.is_none()
    }
}
