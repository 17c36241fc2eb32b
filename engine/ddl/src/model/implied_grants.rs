//! The privileges that roles have without any `GRANT`. Those of a new Supabase project are stored
//! as ordinary grants. The *implied* ones, such as most privileges of `service_role`, are not
//! stored: the model records only their revocations.

use aerodb_sql::{BACKEND_ROLE, SUPABASE_DEFAULT_GRANTS};

use super::grants::{FutureKind, GrantObject, GrantSet, Privilege, SEQUENCE_PRIVILEGES};
use super::names::EXTENSIONS_SCHEMA;
use super::roles::{CLIENT_ROLES, SERVICE_ROLE};
use super::table_parts::ROW_OPERATIONS;
use super::{CHANNEL_OPERATIONS, DefinitionModel};

impl GrantSet {
    fn grant_to_clients(&mut self, object: GrantObject, privileges: &[Privilege]) {
        for role in CLIENT_ROLES {
            self.grant(object.clone(), privileges.iter().map(|privilege| (role, *privilege)));
        }
    }

    /// The grants and default privileges that a new Supabase project starts with.
    pub(crate) fn of_new_project() -> Self {
        let future = |kind| GrantObject::future(kind, "public");
        let mut grants = Self::EMPTY;
        // As in PostgreSQL, everyone can execute new functions. `""` stands for all schemas.
        grants.grant(GrantObject::future(FutureKind::Functions, ""), [("public", "execute")]);
        grants.grant(future(FutureKind::Functions), [(SERVICE_ROLE, "execute")]);
        grants.grant(GrantObject::schema("public"), [("public", "usage")]);
        grants.grant_to_clients(future(FutureKind::Functions), &["execute"]);
        grants.grant_to_clients(future(FutureKind::Tables), &ROW_OPERATIONS);
        grants.grant_to_clients(future(FutureKind::Sequences), &SEQUENCE_PRIVILEGES);
        grants.grant_to_clients(GrantObject::schema("public"), &["usage"]);
        grants.grant_to_clients(GrantObject::Channels, &CHANNEL_OPERATIONS);
        grants
    }

    /// The roles with `USAGE` on a language.
    pub(crate) fn list_language_users(&self, language: &str) -> Vec<&str> {
        let object = GrantObject::Language(language.to_owned());
        let mut roles: Vec<_> = self.list(object.clone()).map(|(role, _)| role).collect();
        if !self.is_revoked(object, "public", "usage") {
            roles.push("public");
        }
        roles
    }

    /// Removes the grants with which version 0.4.0 marked a sequence as closed to clients: exactly
    /// `UPDATE` and `USAGE` for `BACKEND_ROLE`. Unlike a grant to `PUBLIC`, they exclude logins.
    pub(crate) fn remove_closure_mark(&mut self) {
        let has = |privilege| self.has(GrantObject::Itself, BACKEND_ROLE, privilege);
        if has("update") && has("usage") && !has("select") {
            self.remove_if(|grant| grant.role == BACKEND_ROLE);
        }
    }

    /// The grants on a sequence that count for login roles, and that the catalog shows.
    pub(crate) fn without_closure_mark(&self) -> Self {
        let mut grants = self.clone();
        grants.remove_closure_mark();
        grants
    }

    /// Supabase's defaults for a sequence: `anon` and `authenticated` have all privileges.
    pub(crate) fn of_open_sequence() -> Self {
        let mut grants = Self::EMPTY;
        grants.grant_to_clients(GrantObject::Itself, &SEQUENCE_PRIVILEGES);
        grants
    }
}

impl DefinitionModel {
    /// Whether `aerodb.supabase_default_grants` is on.
    pub(crate) fn has_supabase_default_grants(&self) -> bool {
        self.database_settings.contains(SUPABASE_DEFAULT_GRANTS)
    }

    /// The names of the app's own settings, whose values are not stored.
    pub(crate) fn list_custom_settings(&self) -> impl Iterator<Item = &String> {
        self.database_settings.iter().filter(|name| *name != SUPABASE_DEFAULT_GRANTS)
    }

    /// The roles and privileges on `storage.objects`, including the implied ones.
    pub(crate) fn list_file_grants(&self) -> Vec<(&str, Privilege)> {
        let mut grants: Vec<_> = self.grants.list(GrantObject::Files).collect();
        for role in CLIENT_ROLES {
            grants.extend(ROW_OPERATIONS.map(|operation| (role, operation)));
        }
        grants.retain(|&(role, privilege)| {
            !self.grants.is_revoked(GrantObject::Files, role, privilege)
        });
        grants
    }

    /// The implied privileges on `storage.objects` that were revoked from clients. The privilege
    /// `usage` refers to the schema `storage`.
    pub(crate) fn list_file_revocations(&self) -> Vec<(&str, Privilege)> {
        let mut revoked: Vec<_> = self.grants.list_revoked(GrantObject::Files).collect();
        revoked.extend(self.grants.list_revoked(GrantObject::schema("storage")));
        revoked.sort_unstable();
        revoked
    }

    /// Whether `role` has lost its implied `USAGE` on `schema`.
    pub(crate) fn is_usage_revoked(&self, schema: &str, role: &str) -> bool {
        self.grants.is_revoked(GrantObject::schema(schema), role, "usage")
    }

    /// Whether `service_role` has `USAGE` on `schema`. It needs no grant for `public` unless that
    /// was revoked, for `extensions`, or for the schema that holds the queries of materialized
    /// views.
    pub(crate) fn can_service_use(&self, schema: &str) -> bool {
        (schema == "public" && !self.is_usage_revoked(schema, SERVICE_ROLE))
            || [EXTENSIONS_SCHEMA, aerodb_sql::MATERIALIZED_SCHEMA].contains(&schema)
            || self.grants.has_usage(schema, SERVICE_ROLE)
            || self.grants.has_usage(schema, "public")
    }

    /// The privileges that `service_role` lacks on a new relation in `schema`, sorted.
    pub(crate) fn list_default_revocations(
        &self,
        kind: FutureKind,
        schema: &str,
    ) -> Vec<Privilege> {
        // Default privileges are set either for one schema, or for all schemas (`""`).
        let scopes = [schema, ""].map(|scope| GrantObject::future(kind, scope));
        // In `public`, take only the first scope, because a revocation for all schemas does not
        // undo Supabase's default grant in that schema. Elsewhere, revocations in both scopes
        // count.
        let revoking = scopes.iter().take(if schema == "public" { 1 } else { 2 });
        let entries = revoking.flat_map(|scope| self.grants.list_revoked(scope.clone()));
        let mut revoked: Vec<_> = entries.map(|(_, privilege)| privilege).collect();
        // For sequences, a revocation can be in one scope and a later grant in the other. That
        // grant is stored explicitly (see `change_service_defaults`), and overrides it.
        if kind == FutureKind::Sequences {
            revoked.retain(|&privilege| {
                !scopes.iter().any(|scope| self.grants.has(scope.clone(), SERVICE_ROLE, privilege))
            });
        }
        revoked.sort_unstable();
        revoked.dedup();
        revoked
    }

    /// Applies `edit` to the grants of the model and of its relations.
    pub(crate) fn edit_all_grants(&mut self, edit: impl Fn(&mut GrantSet)) {
        edit(&mut self.grants);
        for table in self.objects.tables_mut().values_mut() {
            // Edit a copy and assign it only if it differs. Mutable access would copy the table,
            // and an unchanged table must stay shared with the stored model.
            let mut grants = table.grants.clone();
            edit(&mut grants);
            if grants != table.grants {
                table.grants = grants;
            }
        }
        for view in self.objects.views_mut().values_mut() {
            edit(&mut view.grants);
        }
        for sequence in self.objects.sequences_mut().values_mut() {
            edit(&mut sequence.grants);
        }
    }
}
