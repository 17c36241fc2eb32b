//! Computes the grants that a new object starts with, from the default privileges.
//!
//! The result depends on who creates the object. A login role has its own default privileges. For
//! `postgres`, `InitialGrants` selects which defaults of the API's clients apply. `BACKEND_ROLE` is
//! a grantee that stands for `PUBLIC` without those clients.

use aerodb_engine::view::InitialGrants;
use aerodb_sql::BACKEND_ROLE;

use crate::commands::reader::DefinitionReader;
use crate::model::API_ROLES;
use crate::model::grants::{DefaultGrant, FutureKind, GrantObject, GrantSet, GrantState};
use crate::model::roles::SERVICE_ROLE;

impl DefinitionReader {
    /// The grants that a table or view in `schema` starts with.
    pub(in crate::commands) fn list_initial_table_grants(&self, schema: &str) -> GrantSet {
        let mut grants = self.list_initial_grants(FutureKind::Tables, schema);
        // In `public`, `service_role` needs no grant, so none is stored.
        if schema == "public" {
            grants.remove_if(|grant| grant.role == SERVICE_ROLE);
        }
        grants
    }

    /// The grants that a sequence in `schema` starts with.
    pub(in crate::commands) fn list_initial_sequence_grants(&self, schema: &str) -> GrantSet {
        if self.is_loading() {
            return GrantSet::of_open_sequence();
        }
        let mut grants = self.list_initial_grants(FutureKind::Sequences, schema);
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
            grants.grant(GrantObject::Itself, defaults.map(|it| (it.role, it.privilege)));
            if kind == FutureKind::Functions && !own.has_private_functions() {
                grants.grant(GrantObject::Itself, [(BACKEND_ROLE, "execute")]);
            }
            return grants;
        }
        let defaults = self.model.grants.list_recorded_defaults();
        for default in defaults.filter(|it| it.kind == kind && it.applies_in(schema)) {
            let DefaultGrant { role, privilege, .. } = default;
            let applies = match self.initial_grants {
                // Loading project files or stored definitions also creates objects that are older
                // than the defaults. Their SQL resets only the grants of the API roles, so a
                // default for any other role would wrongly stay on them.
                InitialGrants::All => self.is_strict() || API_ROLES.contains(&role),
                InitialGrants::Declared => !default.is_built_in(),
                InitialGrants::Private => !["public", "anon", "authenticated"].contains(&role),
            };
            if applies {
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
