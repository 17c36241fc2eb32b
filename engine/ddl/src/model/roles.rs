//! Roles: those that exist in every project, and those that statements define.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::SqlPassword;

use super::grants::GrantSet;
use super::{API_ROLES, DefinitionModel};

pub(crate) const SERVICE_ROLE: &str = "service_role";
/// The built-in roles of an app's users.
pub(crate) const CLIENT_ROLES: [&str; 2] = ["anon", "authenticated"];
/// As in PostgREST, an API request can run as any role of which this role is a member.
pub(crate) const AUTHENTICATOR: &str = "authenticator";

/// A placeholder in generated `REVOKE` statements. It stands for all roles besides [`API_ROLES`]
/// that have default privileges. No real role has this name, because PostgreSQL reserves the prefix
/// `pg_`.
pub(crate) const DEFAULT_GRANTEES: &str = "pg_default_grantees";
/// In a dump, this comment marks an `ALTER DEFAULT PRIVILEGES` that only repeats built-in defaults.
/// Without it, a restore would count them as explicit grants, which would expose new objects to the
/// API's clients.
pub(crate) const BUILT_IN_MARK: &str = "/* aerodb: built-in */";
/// The internal role that can read all data.
pub(crate) const READ_ONLY_ROLE: &str = "supabase_read_only_user";
/// The internal roles that inherit the privileges of the roles that are granted to them.
pub(crate) const INHERITING_INTERNAL_ROLES: [&str; 2] = ["dashboard_user", READ_ONLY_ROLE];

/// Whether `role` is one of Supabase's administrative roles, which API requests never use.
pub(crate) fn is_internal_role(role: &str) -> bool {
    role.starts_with("supabase_") || ["postgres", "authenticator", "dashboard_user"].contains(&role)
}

/// Whether the settings of `role` can apply to a PostgreSQL connection.
pub(crate) fn can_be_login(role: &str) -> bool {
    ["postgres", "service_role", "supabase_admin", READ_ONLY_ROLE].contains(&role)
        || !is_built_in(role)
}

/// Whether only servers and administrators use `role`, and never an app's users.
pub(crate) fn is_server_role(role: &str) -> bool {
    [SERVICE_ROLE, aerodb_sql::BACKEND_ROLE].contains(&role) || is_internal_role(role)
}

pub(crate) fn is_built_in(role: &str) -> bool {
    API_ROLES.contains(&role) || is_internal_role(role)
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Role {
    /// Whether `CREATE ROLE` defined it. Statements can also refer to roles that were never
    /// created.
    pub(crate) is_created: bool,
    /// `INHERIT`: it has the privileges and policies of its groups.
    pub(crate) inherits: bool,
    /// `BYPASSRLS`, which never applies to API requests.
    pub(crate) bypasses_policies: bool,
    /// The roles of which it is a direct member.
    pub(crate) groups: BTreeSet<String>,
    /// `LOGIN`. To log in, the role also needs a `password`.
    pub(crate) can_log_in: bool,
    pub(crate) password: Option<SqlPassword>,
    /// When the password expires, in microseconds since 1970.
    pub(crate) valid_until_micros: Option<i64>,
    /// `CONNECTION LIMIT`: how many connections it can have on each node.
    pub(crate) connection_limit: Option<u32>,
    /// Whether a login has ever run DDL with this role's privileges, so that the role's objects can
    /// contain untrusted code. It stays set after `NOLOGIN`.
    pub(crate) has_login_code: bool,
    /// The default privileges of the objects that it creates.
    pub(crate) grants: GrantSet,
}

impl Role {
    /// Whether it is meant for connections, even if it has no password yet.
    pub(crate) fn is_for_logins(&self) -> bool {
        self.can_log_in || self.has_login_code
    }

    /// Its options in `CREATE ROLE`, each after a space. The password and its expiry are omitted.
    pub(crate) fn render_options(&self) -> String {
        let inherit = if self.inherits { "" } else { " noinherit" };
        let bypass = if self.bypasses_policies { " bypassrls" } else { "" };
        let login = if self.can_log_in { " login" } else { "" };
        let limit = self.connection_limit.map(|count| format!(" connection limit {count}"));
        format!("{inherit}{bypass}{login}{}", limit.unwrap_or_default())
    }

    /// Its connection limit as PostgreSQL shows it, where -1 stands for none.
    pub(crate) fn show_connection_limit(&self) -> i64 {
        self.connection_limit.map_or(-1, i64::from)
    }
}

/// A role that no statement has changed.
static PLAIN_ROLE: Role = Role {
    is_created: false,
    inherits: true,
    bypasses_policies: false,
    groups: BTreeSet::new(),
    can_log_in: false,
    password: None,
    valid_until_micros: None,
    connection_limit: None,
    has_login_code: false,
    grants: GrantSet::EMPTY,
};

/// The roles that differ from [`PLAIN_ROLE`], by name.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RoleSet(BTreeMap<String, Role>);

impl Default for RoleSet {
    fn default() -> Self {
        let groups = BTreeSet::from(CLIENT_ROLES.map(str::to_owned));
        let authenticator = Role { inherits: false, groups, ..PLAIN_ROLE.clone() };
        Self(BTreeMap::from([(AUTHENTICATOR.to_owned(), authenticator)]))
    }
}

impl RoleSet {
    pub(crate) fn get(&self, name: &str) -> &Role {
        self.0.get(name).unwrap_or(&PLAIN_ROLE)
    }

    /// All roles that differ from a plain one, sorted by name.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&String, &Role)> {
        self.0.iter()
    }

    /// Whether a statement has created the role.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.get(name).is_created
    }

    /// The roles that statements have created.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.select(|role| role.is_created)
    }

    /// The names of the custom roles that pass `test`.
    pub(crate) fn select(&self, test: fn(&Role) -> bool) -> impl Iterator<Item = &String> {
        let selected = self.0.iter().filter(move |(name, role)| !is_built_in(name) && test(role));
        selected.map(|(name, _)| name)
    }

    pub(crate) fn edit(&mut self, name: &str, edit: impl FnOnce(&mut Role)) {
        let role = self.0.entry(name.to_owned()).or_insert_with(|| PLAIN_ROLE.clone());
        edit(role);
        if *role == PLAIN_ROLE {
            self.0.remove(name);
        }
    }

    pub(crate) fn edit_all(&mut self, edit: impl Fn(&mut Role)) {
        self.0.values_mut().for_each(edit);
        self.0.retain(|_, role| *role != PLAIN_ROLE);
    }

    /// Removes a role with its memberships. Returns whether it had been created.
    pub(crate) fn remove(&mut self, name: &str) -> bool {
        self.edit_all(|role| {
            role.groups.remove(name);
        });
        self.0.remove(name).is_some_and(|role| role.is_created)
    }

    pub(crate) fn change_membership(&mut self, group: &str, member: &str, is_granted: bool) {
        self.edit(member, |role| {
            if is_granted {
                role.groups.insert(group.to_owned());
            } else {
                role.groups.remove(group);
            }
        });
    }

    /// `name`, and the roles of which it is a direct or indirect member.
    pub(crate) fn list_all_groups<'s>(&'s self, name: &'s str) -> BTreeSet<&'s str> {
        let mut groups = BTreeSet::new();
        let mut pending = vec![name];
        while let Some(name) = pending.pop() {
            if groups.insert(name) {
                pending.extend(self.get(name).groups.iter().map(String::as_str));
            }
        }
        groups
    }

    /// Pairs of a role and one of its members, except for [`AUTHENTICATOR`].
    pub(crate) fn list_memberships(&self) -> BTreeSet<(&str, &str)> {
        let mut memberships = BTreeSet::new();
        for (name, role) in self.0.iter().filter(|(name, _)| *name != AUTHENTICATOR) {
            memberships.extend(role.groups.iter().map(|group| (group.as_str(), name.as_str())));
        }
        memberships
    }

    /// The custom roles that API requests can run as, because they were granted to
    /// [`AUTHENTICATOR`].
    pub(crate) fn list_assumable(&self) -> impl Iterator<Item = &str> {
        self.get(AUTHENTICATOR).groups.iter().map(String::as_str).filter(|it| !is_built_in(it))
    }

    /// Whether `name` is one of [`CLIENT_ROLES`] and was revoked from [`AUTHENTICATOR`].
    pub(crate) fn is_revoked(&self, name: &str) -> bool {
        CLIENT_ROLES.contains(&name) && !self.get(AUTHENTICATOR).groups.contains(name)
    }

    pub(crate) fn list_revoked(&self) -> Vec<&str> {
        CLIENT_ROLES.into_iter().filter(|name| self.is_revoked(name)).collect()
    }

    /// Whether every role has the same groups and the same `INHERIT` option in `other`.
    pub(crate) fn has_same_memberships(&self, other: &Self) -> bool {
        self.0.keys().chain(other.0.keys()).all(|name| {
            let role = self.get(name);
            role.groups == other.get(name).groups && role.inherits == other.get(name).inherits
        })
    }
}

impl DefinitionModel {
    /// The roles that have the privileges of `BACKEND_ROLE`: all that no client can have.
    pub(crate) fn list_backend_roles(&self) -> Vec<&str> {
        let clients = self.list_client_roles();
        let custom = self.roles.names().map(String::as_str);
        let custom = custom.filter(|role| !clients.contains(role) && !is_server_role(role));
        [SERVICE_ROLE, aerodb_engine::sql::AUTH_SERVICE_ROLE].into_iter().chain(custom).collect()
    }

    /// Every role that a definition names. Some were never created.
    pub(crate) fn list_named_roles(&self) -> BTreeSet<String> {
        let mut roles: BTreeSet<_> = self.roles.names().cloned().collect();
        let mut add = |grants: &GrantSet| roles.extend(grants.list_roles().map(str::to_owned));
        add(&self.grants);
        self.tables().values().for_each(|table| add(&table.grants));
        self.sequences().values().for_each(|sequence| add(&sequence.grants));
        self.views().values().for_each(|view| add(&view.grants));
        self.functions.iter().for_each(|function| add(&function.grants));
        let policies = self.tables().values().flat_map(|table| &table.policies);
        let policies = policies.chain(self.service_policies.values().flatten());
        roles.extend(policies.chain(&self.file_policies).flat_map(|policy| policy.roles.clone()));
        for (group, member) in self.roles.list_memberships() {
            roles.extend([group.to_owned(), member.to_owned()]);
        }
        roles.extend(self.roles.list_assumable().map(str::to_owned));
        roles.extend(self.statement_timeouts_ms.keys().cloned());
        roles.retain(|role| !API_ROLES.contains(&role.as_str()) && !role.starts_with("pg_"));
        roles
    }
}
