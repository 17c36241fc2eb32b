//! Computes the grants that a new object starts with, from the default privileges.
//!
//! The result depends on who creates the object. A login role has its own default privileges. For
//! `postgres`, `InitialGrants` selects which defaults of the API's clients apply. `BACKEND_ROLE` is
//! a grantee that stands for `PUBLIC` without those clients.

use aerodb_engine::view::InitialGrants;
use aerodb_sql::{BACKEND_ROLE, FullName};

use crate::commands::reader::DefinitionReader;
use crate::model::API_ROLES;
use crate::model::grants::{DefaultGrant, FutureKind, GrantObject, GrantSet, GrantState};
use crate::model::roles::SERVICE_ROLE;

impl DefinitionReader {
    /// Whether `PUBLIC` in a new grant excludes the API's clients. To an application on a
    /// connection, it means the roles that can log in.
    pub(super) fn limits_public(&self) -> bool {
        self.author.login().is_some()
            || matches!(self.initial_grants, InitialGrants::Declared | InitialGrants::Private)
    }

    /// Whether `default` applies to a new object of `postgres`.
    fn applies_default(&self, default: DefaultGrant<'_>) -> bool {
        // Loading project files or stored definitions also creates objects that are older than the
        // defaults. Their SQL resets only the grants of the API roles, so a default for any other
        // role would wrongly stay on them.
        if !self.is_strict() && !API_ROLES.contains(&default.role) {
            return false;
        }
        match self.initial_grants {
            InitialGrants::All => true,
            InitialGrants::OfProject => {
                !default.is_built_in() || self.model.has_supabase_default_grants()
            }
            InitialGrants::Declared => !default.is_built_in(),
            InitialGrants::Private => !["public", "anon", "authenticated"].contains(&default.role),
        }
    }

    /// The grants that a table or view in `schema` starts with.
    pub(in crate::commands) fn list_initial_table_grants(&self, schema: &str) -> GrantSet {
        let mut grants = self.list_initial_grants(FutureKind::Tables, schema);
        // In `public`, `service_role` needs no grant, so none is stored.
        if schema == "public" {
            grants.remove_if(|grant| grant.role == SERVICE_ROLE);
        }
        grants
    }

    /// The grants that the sequence `key` starts with.
    pub(in crate::commands) fn list_initial_sequence_grants(&self, key: &FullName) -> GrantSet {
        if self.is_loading() {
            return GrantSet::of_open_sequence();
        }
        let mut grants = self.list_initial_grants(FutureKind::Sequences, &key.schema);
        if self.initial_grants == InitialGrants::OfProject && self.open_sequences.contains(key) {
            let built_in = self.model.grants.list_defaults().filter(|it| {
                it.kind == FutureKind::Sequences && it.applies_in(&key.schema) && it.is_built_in()
            });
            grants.grant(GrantObject::Itself, built_in.map(|it| (it.role, it.privilege)));
        }
        grants.remove_if(|grant| grant.role == SERVICE_ROLE);
        grants
    }

    /// The default privileges that apply to a new object in `schema`.
    pub(in crate::commands) fn list_initial_grants(
        &self,
        kind: FutureKind,
        schema: &str,
    ) -> GrantSet {
        let mut grants = GrantSet::EMPTY;
        if let Some(login) = self.author.login() {
            let own = &self.model.roles.get(login).grants;
            let defaults =
                own.list_recorded_defaults().filter(|it| it.kind == kind && it.applies_in(schema));
            for DefaultGrant { role, privilege, .. } in defaults {
                let role = if role == "public" { BACKEND_ROLE } else { role };
                grants.grant(GrantObject::Itself, [(role, privilege)]);
            }
            if kind == FutureKind::Functions && !own.has_private_functions() {
                grants.grant(GrantObject::Itself, [(BACKEND_ROLE, "execute")]);
            }
            return grants;
        }
        let defaults = self.model.grants.list_recorded_defaults();
        for default in defaults.filter(|it| it.kind == kind && it.applies_in(schema)) {
            let DefaultGrant { role, privilege, .. } = default;
            if self.applies_default(default) {
                grants.grant(GrantObject::Itself, [(role, privilege)]);
            } else if role == "public" && privilege == "execute" {
                // PostgreSQL lets `PUBLIC` execute a new function. Keep that for everyone except
                // the API's clients, because read-only logins and an application's own roles rely
                // on it.
                grants.grant(GrantObject::Itself, [(BACKEND_ROLE, privilege)]);
            }
        }
        for privilege in self.model.list_default_revocations(kind, schema) {
            grants.set(GrantObject::Itself, SERVICE_ROLE, privilege, GrantState::Revoked);
        }
        grants
    }
}
