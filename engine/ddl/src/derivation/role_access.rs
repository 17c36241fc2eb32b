//! Works out the privileges and policies of each role that a client can have.
//!
//! Native policies know nothing of role membership. So inheritance is resolved before translation:
//! after `GRANT editor TO chief`, each grant and policy for `editor` is also given to `chief`.

use std::collections::BTreeSet;

use aerodb_engine::credential::ADMIN;
use aerodb_engine::policy::{ANON, AUTHENTICATED, AUTHENTICATED_ONLY, UNEXPOSED_POLICY};
use aerodb_engine::sql::AUTH_SERVICE_ROLE;
use aerodb_proto::{Policy, SqlRole, SqlSchemaUsage};

use crate::model::DefinitionModel;
use crate::model::grants::GrantObject;
use crate::model::roles::{is_built_in, is_server_role};
use crate::translation::layout::TableLayout;
use crate::translation::policies::{is_policy_role, list_user_roles};

impl DefinitionModel {
    /// `anon`, `authenticated`, and the custom roles of which `authenticator` is a member.
    pub(crate) fn list_client_roles(&self) -> BTreeSet<&str> {
        let named = self.roles.list_assumable().flat_map(|role| self.list_grantees(role));
        let custom = named.filter(|role| !is_built_in(role) && *role != ADMIN);
        custom.chain([ANON, AUTHENTICATED]).collect()
    }

    /// The custom roles that get their own native policies .
    fn list_resolved_roles(&self) -> Vec<&str> {
        self.list_client_roles().into_iter().filter(|role| is_policy_role(role)).collect()
    }

    /// The roles of users to whom policies for `authenticated` do not apply.
    pub(super) fn list_user_roles(&self) -> BTreeSet<String> {
        let policies = self.tables().values().flat_map(|table| &table.policies);
        let mut roles = list_user_roles(policies.chain(&self.file_policies));
        roles.extend(self.list_resolved_roles().into_iter().map(str::to_owned));
        roles
    }

    /// Returns a `(group, member)` pair for each role from which a custom client role inherits,
    /// including itself and `public`.
    pub(super) fn resolve_memberships(&self) -> BTreeSet<(String, String)> {
        let mut memberships = BTreeSet::new();
        for role in self.list_resolved_roles() {
            let grantees = self.list_grantees(role).into_iter();
            memberships.extend(grantees.map(|grantee| (grantee.to_owned(), role.to_owned())));
        }
        memberships
    }

    /// `role`, `public`, and the roles from which `role` inherits privileges and policies.
    pub(crate) fn list_grantees<'m>(&'m self, role: &'m str) -> BTreeSet<&'m str> {
        let mut grantees = BTreeSet::from(["public"]);
        let mut pending = vec![role];
        while let Some(role) = pending.pop() {
            if grantees.insert(role) && self.roles.get(role).inherits {
                pending.extend(self.roles.get(role).groups.iter().map(String::as_str));
            }
        }
        grantees
    }

    /// Whether `role` has the privileges of `pg_read_all_data`.
    pub(crate) fn reads_all_data(&self, role: &str) -> bool {
        self.list_grantees(role).contains(aerodb_sql::READ_ALL_ROLE)
    }

    /// Whether `key` is a table that `pg_read_all_data` covers. A materialized view is not: its
    /// query runs with its owner's rights, so it can hold rows of `auth.users` or the vault.
    pub(crate) fn is_open_to_readers(&self, key: &aerodb_sql::FullName) -> bool {
        self.tables().contains_key(key)
            && crate::model::names::is_app_schema(&key.schema)
            && self.find_query_view(key).is_none()
    }

    /// Whether `role` has `USAGE` on the schema `storage`. A custom role needs a grant only if it
    /// inherits from a role that has lost the privilege.
    pub(crate) fn can_use_storage(&self, role: &str) -> bool {
        let mut is_revoked = false;
        for grantee in self.list_grantees(role) {
            if self.is_usage_revoked("storage", grantee) {
                is_revoked = true;
            } else if [ANON, AUTHENTICATED].contains(&grantee)
                || self.grants.has_usage("storage", grantee)
            {
                return true;
            }
        }
        !is_revoked
    }

    /// The roles that can name the functions in `storage`, or `None` if all can. The schema is open
    /// until `USAGE` is revoked, because earlier releases did not store the grants on it.
    pub(super) fn describe_storage_usage(&self) -> Option<SqlSchemaUsage> {
        let is_revoked = |role: &str| self.is_usage_revoked("storage", role);
        let is_restricted = is_revoked(ANON) || is_revoked(AUTHENTICATED);
        if !is_restricted {
            return None;
        }
        let initial = [ANON, AUTHENTICATED, "service_role", AUTH_SERVICE_ROLE].into_iter();
        let mut grantees: Vec<_> =
            initial.filter(|role| !is_revoked(role)).map(str::to_owned).collect();
        grantees.extend(self.grants.list_schema_users("storage").map(str::to_owned));
        Some(SqlSchemaUsage { schema: "storage".to_owned(), grantees })
    }

    /// The stored list of client roles. One that was revoked from `authenticator` has no grantees.
    pub(super) fn describe_roles(&self) -> Vec<SqlRole> {
        let revoked = self.roles.list_revoked().into_iter().map(str::to_owned);
        let mut roles: Vec<_> =
            revoked.map(|name| SqlRole { name, grantees: Vec::new() }).collect();
        let others = self.list_client_roles().into_iter();
        roles.extend(others.filter(|it| !self.roles.is_revoked(it)).map(|role| SqlRole {
            name: role.to_owned(),
            grantees: self.list_grantees(role).into_iter().map(str::to_owned).collect(),
        }));
        roles
    }
}

/// Gives each role its privileges on a table.
pub(super) fn add_grants(model: &DefinitionModel, layout: &mut TableLayout) {
    for role in [ANON, AUTHENTICATED].into_iter().chain(model.list_resolved_roles()) {
        inherit_access(model, role, layout);
    }
}

/// Gives `role` the privileges and policies that it inherits.
fn inherit_access(model: &DefinitionModel, role: &str, layout: &mut TableLayout) {
    let TableLayout { key, declaration, access, .. } = layout;
    let grantees = model.list_grantees(role);
    // An insert also needs the privilege on the sequence that generates the table's IDs.
    let can_insert = model.can_use_id_counter(key, &grantees);
    let table_grants =
        declaration.grants.list(GrantObject::Itself).filter(|(holder, _)| !is_server_role(holder));
    let table_grants = table_grants.map(|(holder, operation)| (holder, operation, None));
    let columns = declaration.grants.list_columns();
    let columns = columns.map(|(holder, operation, column)| (holder, operation, Some(column)));
    let mut has_privilege = false;
    for (_, operation, column) in table_grants.chain(columns).filter(|it| grantees.contains(it.0)) {
        has_privilege = true;
        match column {
            _ if operation == "insert" && !can_insert => {}
            Some(column) => access.grant_column(role, operation, column),
            None => access.grant(role, operation),
        }
    }
    // Built-in roles inherit no policies, and a role without privileges needs none.
    if !has_privilege || is_built_in(role) {
        return;
    }
    for policy in &mut declaration.policies {
        // An empty list means `public`, which must stay in force when a role is added.
        if policy.roles.is_empty() {
            policy.roles.push("public".to_owned());
        }
        let applies = policy.roles.iter().any(|it| grantees.contains(it.as_str()));
        if applies && policy.roles.iter().all(|it| it != role) {
            policy.roles.push(role.to_owned());
        }
    }
}

/// In a native policy, `authenticated` includes users with custom roles. This replaces it by a name
/// that excludes them, except in the policy that hides an unexposed table from everyone.
pub(super) fn exclude_custom_roles(policies: &mut [Policy]) {
    let narrowed =
        policies.iter_mut().filter(|it| !(it.restrictive && it.name == UNEXPOSED_POLICY));
    for role in narrowed.flat_map(|policy| &mut policy.roles) {
        if role == AUTHENTICATED {
            AUTHENTICATED_ONLY.clone_into(role);
        }
    }
}
