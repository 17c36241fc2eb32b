//! Roles, their memberships, and the settings of roles and databases.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{BACKEND_ROLE, READ_ALL_ROLE, SqlError, SqlResult};

use super::connection_objects::is_at_exposure;
use super::grants::read_roles;
use super::ownership::deny;
use super::reader::DefinitionReader;
use super::unapplied::report_missing_role;
use crate::model::API_ROLES;
use crate::model::grants::GrantObject;
use crate::model::roles::{
    AUTHENTICATOR, CLIENT_ROLES, INHERITING_INTERNAL_ROLES, SERVICE_ROLE, is_built_in,
    is_internal_role,
};
use crate::rendering::settings::ROLE_SETTINGS;
use crate::syntax::cursor::{StatementCursor, exceed, refuse};

/// The maximum number of custom roles.
const CREATED_ROLES_MAX: usize = 1_000;
/// The maximum number of memberships across all roles.
const MEMBERSHIPS_MAX: usize = 1_000;

impl DefinitionReader {
    /// `CREATE USER` implies `LOGIN`.
    pub(super) fn create_user(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let mut options = *cursor;
        let name = options.read_name()?;
        self.create_role(cursor)?;
        if !options.tokens.0.iter().any(|token| token.is("nologin")) {
            self.allow_login(&name);
        }
        Ok(())
    }

    pub(crate) fn create_role(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let name = cursor.read_name()?;
        // An earlier release can have stored a role of this name.
        let is_predefined = name == READ_ALL_ROLE && self.is_strict();
        if is_built_in(&name) || is_predefined || self.model.roles.contains(&name) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_OBJECT,
                format!("role \"{name}\" already exists"),
            ));
        }
        if self.model.roles.names().count() >= CREATED_ROLES_MAX {
            return Err(exceed("created_roles_max", CREATED_ROLES_MAX));
        }
        self.model.roles.edit(&name, |role| role.is_created = true);
        self.read_role_options(cursor, &name).inspect_err(|_| {
            self.model.roles.remove(&name);
        })
    }

    pub(super) fn alter_role(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let name = self.author.read_role(cursor)?;
        if self.author.login().is_some_and(|login| login != name) {
            return Err(deny("to alter another role"));
        }
        if cursor.eat("in database") {
            cursor.read_name()?;
        }
        if is_at_exposure(*cursor) {
            return self.change_login_exposure(cursor, name);
        }
        if name == "authenticator" && self.read_api_setting(cursor, &ROLE_SETTINGS)? {
            return Ok(());
        }
        if cursor.is_at("set") || cursor.is_at("reset") {
            return self.change_parameter_default(cursor, Some(name.as_str()));
        }
        if API_ROLES.contains(&name.as_str()) {
            return Err(cursor.refuse_next("Change privileges and policies instead."));
        }
        self.require_roles(std::slice::from_ref(&name))?;
        self.read_role_options(cursor, &name)
    }

    fn read_role_options(&mut self, cursor: &mut StatementCursor<'_>, name: &str) -> SqlResult<()> {
        const INERT: [&str; 7] = [
            "with",
            "nosuperuser",
            "createdb",
            "nocreatedb",
            "createrole",
            "nocreaterole",
            "noreplication",
        ];
        self.is_stale = true;
        while !cursor.is_done() {
            if self.read_login_option(cursor, name)? {
                continue;
            }
            if let Some(option) = cursor.eat_any(&["inherit", "noinherit"]) {
                if !is_built_in(name) {
                    self.model.roles.edit(name, |role| role.inherits = option == "inherit");
                }
            } else if cursor.eat("in role") {
                for role in read_roles(cursor, &self.author)? {
                    self.change_membership(&role, name, true)?;
                }
            } else if name == "postgres" && cursor.is_at("nobypassrls") {
                return Err(cursor.refuse_next("Use security invoker functions and views."));
            } else if cursor.eat("nobypassrls") {
                self.model.roles.edit(name, |role| role.bypasses_policies = false);
            } else if !is_built_in(name) && cursor.eat("bypassrls") {
                self.model.roles.edit(name, |role| role.bypasses_policies = true);
                let message = format!(
                    "BYPASSRLS has no effect on {name}, except in its connections and functions"
                );
                self.notify("warning", message);
            } else if let Some(option) = cursor.eat_any(&["replication", "bypassrls"]) {
                self.notify(
                    "warning",
                    format!("{} has no effect on {name}", option.to_uppercase()),
                );
            } else if cursor.eat_any(&INERT).is_none() {
                return Err(cursor.refuse_next("Remove this option."));
            }
        }
        Ok(())
    }

    pub(super) fn drop_roles(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        self.collect_routines();
        for name in read_roles(cursor, &self.author)? {
            let is_used_by_table = self.model.tables().values().any(|table| {
                table.grants.list(GrantObject::Itself).any(|(role, _)| role == name)
                    || table.policies.iter().any(|policy| policy.roles.contains(&name))
            });
            let owns_function =
                self.model.functions.iter().any(|it| it.owner.as_ref() == Some(&name));
            let has_defaults = self.list_default_grantees().contains(&name);
            let is_owner = self.model.list_owners().iter().any(|(_, owner)| *owner == name);
            let is_fixed =
                is_built_in(&name) || (name == READ_ALL_ROLE && !self.model.roles.contains(&name));
            if is_used_by_table || owns_function || is_owner || has_defaults || is_fixed {
                let message = format!("role \"{name}\" cannot be dropped: objects depend on it");
                return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
            }
            // A later role of the same name must not inherit privileges.
            self.revoke_all_privileges(&name);
            if !self.model.roles.remove(&name) {
                self.fail_unless(is_optional, report_missing_role(&name))?;
            }
            self.model.statement_timeouts_ms.remove(&name);
            self.model.parameter_defaults.retain(|default| default.role.as_ref() != Some(&name));
        }
        Ok(())
    }

    /// Removes every grant to the role `name`, including default privileges.
    pub(super) fn revoke_all_privileges(&mut self, name: &str) {
        self.collect_routines();
        self.model.roles.edit_all(|role| {
            role.grants.remove_if(|grant| grant.role == name);
        });
        self.model.edit_all_grants(|grants| {
            grants.remove_if(|grant| grant.role == name);
        });
        self.forget_database_privileges(name);
        for function in self.model.functions.iter_mut() {
            function.grants.remove_if(|grant| grant.role == name);
        }
        self.is_stale = true;
    }

    /// Reads `GRANT role TO member` or its `REVOKE`.
    pub(crate) fn read_membership(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_granted: bool,
    ) -> SqlResult<()> {
        let start = *cursor;
        let roles = read_roles(cursor, &self.author)?;
        cursor.expect(if is_granted { "to" } else { "from" })?;
        for member in read_roles(cursor, &self.author)? {
            for role in &roles {
                self.change_membership(role, &member, is_granted).map_err(|it| start.locate(it))?;
            }
        }
        cursor.eat_any(&["with admin option", "cascade", "restrict"]);
        Ok(())
    }

    /// Fails if `GRANT role TO member` would make a role of the API's clients a member of
    /// `pg_read_all_data`. `NOINHERIT` is no exception, because it can change later.
    fn refuse_reading_clients(&self, role: &str, member: &str) -> SqlResult<()> {
        let roles = &self.model.roles;
        if !roles.list_all_groups(role).contains(READ_ALL_ROLE) {
            return Ok(());
        }
        let becomes_client = member == AUTHENTICATOR && role != READ_ALL_ROLE;
        let is_client = CLIENT_ROLES.contains(&member)
            || roles.list_assumable().any(|it| roles.list_all_groups(it).contains(member));
        if becomes_client || is_client {
            let alternative = "Grant SELECT on each table that clients need.";
            return Err(refuse("pg_read_all_data for a role of the API's clients", alternative));
        }
        Ok(())
    }

    /// Applies `GRANT role TO member`, or its `REVOKE`. As in PostgREST, the memberships of
    /// `authenticator` decide which roles API requests can have.
    fn change_membership(&mut self, role: &str, member: &str, is_granted: bool) -> SqlResult<()> {
        self.require_grantees(&[role.to_owned(), member.to_owned()], is_granted)?;
        if is_granted {
            self.refuse_reading_clients(role, member)?;
        }
        // Dumps list these members. They are implied, so that they end if clients get the role.
        if role == BACKEND_ROLE
            && is_granted
            && self.is_strict()
            && self.model.list_backend_roles().contains(&member)
        {
            return Ok(());
        }
        let is_default = matches!(role, "anon" | "authenticated");
        let is_for_clients = is_default || !is_built_in(role) && !role.starts_with("pg_");
        if member == AUTHENTICATOR && is_for_clients {
            self.model.roles.change_membership(role, member, is_granted);
        }
        if member == AUTHENTICATOR && is_granted {
            if self.model.roles.list_assumable().count() > CREATED_ROLES_MAX {
                return Err(exceed("created_roles_max", CREATED_ROLES_MAX));
            }
        } else if member == AUTHENTICATOR {
            if is_for_clients {
                self.warn_of_native_collections();
            } else {
                let what = format!("revoking {role} from authenticator");
                if role == SERVICE_ROLE {
                    self.reject_restriction(&what, "Revoke the secret API keys instead.")?;
                } else {
                    self.notify("warning", format!("{what} has no effect"));
                }
            }
        }
        // An import has no logins, and must not lose the memberships of client roles over this one.
        let grants_reading =
            role == READ_ALL_ROLE && self.stores_owners() && !member.starts_with("pg_");
        if is_internal_role(member) {
            let inherits = is_for_clients && INHERITING_INTERNAL_ROLES.contains(&member);
            if !inherits {
                return Ok(());
            }
        } else if is_built_in(member) || !(is_for_clients || grants_reading) {
            let alternative = "Grant privileges on objects directly to each role.";
            return Err(refuse("this role membership", alternative));
        }
        self.model.roles.change_membership(role, member, is_granted);
        if self.model.roles.list_memberships().len() > MEMBERSHIPS_MAX {
            return Err(exceed("memberships_max", MEMBERSHIPS_MAX));
        }
        Ok(())
    }
}
