//! Roles and the settings of roles and databases. A request runs with the role of its user, so the
//! model keeps only the names.

use aerodb_sql::{SqlError, SqlResult};

use super::cursor::{StatementCursor, exceed, refuse};
use super::grants::read_roles;
use super::model::API_ROLES;
use super::reader::{DefinitionReader, accept_setting};

/// The roles that statements can create.
const CREATED_ROLES_MAX: usize = 1_000;

/// Whether it is one of Supabase's roles as which no request runs.
pub(super) fn is_internal_role(role: &str) -> bool {
    role.starts_with("supabase_") || ["postgres", "authenticator", "dashboard_user"].contains(&role)
}

fn is_built_in(role: &str) -> bool {
    API_ROLES.contains(&role) || is_internal_role(role)
}

impl DefinitionReader {
    pub(super) fn create_role(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let name = cursor.read_name()?;
        if is_built_in(&name) || self.model.roles.contains(&name) {
            return Err(SqlError::new("42710", format!("role \"{name}\" already exists")));
        }
        if self.model.roles.len() >= CREATED_ROLES_MAX {
            return Err(exceed("created_roles_max", CREATED_ROLES_MAX));
        }
        self.read_role_options(cursor, &name)?;
        self.model.roles.insert(name);
        Ok(())
    }

    pub(super) fn alter_role(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let name = cursor.read_name()?;
        if cursor.eat("in database") {
            cursor.read_name()?;
        }
        if name == "authenticator" && self.read_exposure(cursor)? {
            return Ok(());
        }
        if cursor.is_at("set") || cursor.is_at("reset") {
            return read_stored_setting(cursor);
        }
        if API_ROLES.contains(&name.as_str()) {
            return Err(cursor.refuse_next("Change privileges and policies instead."));
        }
        self.read_role_options(cursor, &name)
    }

    fn read_role_options(&mut self, cursor: &mut StatementCursor<'_>, name: &str) -> SqlResult<()> {
        const INERT: [&str; 12] = [
            "with",
            "nologin",
            "inherit",
            "noinherit",
            "nosuperuser",
            "createdb",
            "nocreatedb",
            "createrole",
            "nocreaterole",
            "noreplication",
            "nobypassrls",
            "password null",
        ];
        while !cursor.is_done() {
            if cursor.eat_any(&["encrypted password", "valid until"]).is_some()
                || !cursor.is_at("password null") && cursor.eat("password")
            {
                cursor.read_string()?;
            } else if cursor.eat("connection limit") {
                cursor.read_integer()?;
            } else if let Some(option) = cursor.eat_any(&["login", "replication", "bypassrls"]) {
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
        for name in read_roles(cursor)? {
            let mut tables = self.model.tables.values();
            let user = tables.find(|table| {
                table.grants.iter().any(|grant| grant.0 == name)
                    || table.policies.iter().any(|policy| policy.roles.contains(&name))
            });
            if user.is_some() || is_built_in(&name) {
                let message = format!("role \"{name}\" cannot be dropped: objects depend on it");
                return Err(SqlError::new("2BP01", message));
            }
            if !self.model.roles.remove(&name) {
                let error = SqlError::new("42704", format!("role \"{name}\" does not exist"));
                self.fail_unless(is_optional, error)?;
            }
        }
        Ok(())
    }
}

/// Reads `GRANT role TO member` or its `REVOKE`. Every role of a user is a member of
/// `authenticated`, and the memberships of internal roles do not matter.
pub(super) fn read_membership(cursor: &mut StatementCursor<'_>, is_granted: bool) -> SqlResult<()> {
    let (start, roles) = (*cursor, read_roles(cursor)?);
    cursor.expect(if is_granted { "to" } else { "from" })?;
    let members = read_roles(cursor)?;
    cursor.eat("with admin option");
    let is_implied = |member: &String| {
        is_internal_role(member)
            || is_granted && !API_ROLES.contains(&member.as_str()) && roles == ["authenticated"]
    };
    if members.iter().all(is_implied) {
        return Ok(());
    }
    let alternative = "Grant privileges on objects directly to each role.";
    Err(start.locate(refuse("this role membership", alternative)))
}

/// Reads the `SET` or `RESET` of `ALTER ROLE` and `ALTER DATABASE`.
pub(super) fn read_stored_setting(cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
    if cursor.eat("reset") {
        cursor.take_until(&[]);
        return Ok(());
    }
    cursor.expect("set")?;
    accept_setting(cursor)
}
