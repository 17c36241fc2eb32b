//! Applies the options of `CREATE ROLE` and `ALTER ROLE` that concern logging in: `LOGIN`,
//! `PASSWORD`, `VALID UNTIL` and `CONNECTION LIMIT`.
//!
//! A password takes effect only if an owner of the cluster or the role itself sets it directly. One
//! that comes from a migration file or a dump is ignored with a warning. Except in a dump, it is
//! refused if an earlier password would stay valid.

use aerodb_engine::credential::ADMIN;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{BACKEND_ROLE, SqlError, SqlResult, SqlType, SqlValue};

use super::ownership::DefinitionAuthor;
use super::reader::DefinitionReader;
use super::unapplied::report_missing_role;
use crate::model::roles::{can_be_login, is_built_in};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// The length of `md5` followed by a hexadecimal digest.
const MD5_PASSWORD_BYTES: usize = 35;

fn is_md5_hash(password: &str) -> bool {
    password.len() == MD5_PASSWORD_BYTES
        && password
            .strip_prefix("md5")
            .is_some_and(|it| it.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Whether `statement` has the form in which `pg_dumpall` restores a role. Such a dump arrives over
/// a connection, so only this form tells it from a statement that an owner types. Its password is
/// not trusted, because the dump may have been edited.
fn is_dumped_role(statement: &str) -> bool {
    const ATTRIBUTES: [[&str; 2]; 4] = [
        ["inherit", "noinherit"],
        ["createrole", "nocreaterole"],
        ["createdb", "nocreatedb"],
        ["login", "nologin"],
    ];
    let tokens = tokenize(statement);
    let mut cursor = TokenCursor(&tokens);
    cursor.eat("alter role")
        && cursor.name().is_some()
        && cursor.eat_any(&["with nosuperuser", "with"])
        && ATTRIBUTES.iter().all(|spellings| cursor.eat_any(spellings))
}

/// The roles whose logins `statement` ends: by `NOLOGIN`, by a new password, or by dropping them.
/// `tag` is its command tag.
pub fn list_suspended_roles(tag: &str, statement: &str) -> Vec<String> {
    if !tag.ends_with(" ROLE") && !tag.ends_with(" USER") {
        return Vec::new();
    }
    let tokens = tokenize(statement);
    let mut cursor = TokenCursor(&tokens);
    if cursor.eat_any(&["drop role", "drop user"]) {
        cursor.eat("if exists");
        return cursor.names();
    }
    if !cursor.eat_any(&["alter role", "alter user"]) {
        return Vec::new();
    }
    let name = cursor.name();
    let is_suspended =
        cursor.contains("nologin") || (cursor.contains("password") && !is_dumped_role(statement));
    if is_suspended { Vec::from_iter(name.map(str::to_owned)) } else { Vec::new() }
}

impl DefinitionReader {
    /// Whether the role `name` can be given a login. Names such as `scoped_key` cannot, because in
    /// grants they stand for other kinds of callers.
    fn can_have_login(&self, name: &str) -> bool {
        let is_reserved = [ADMIN, BACKEND_ROLE, "all", "none", "scoped_key"].contains(&name)
            || name.starts_with("pg_");
        self.stores_owners()
            && self.model.roles.contains(name)
            && !is_built_in(name)
            && !is_reserved
    }

    pub(super) fn allow_login(&mut self, name: &str) {
        if self.can_have_login(name) {
            self.model.roles.edit(name, |role| role.can_log_in = true);
        } else {
            self.notify("warning", format!("LOGIN has no effect on {name}"));
        }
    }

    /// Applies the next option of the role `name` if it concerns logins. Returns whether it does.
    pub(super) fn read_login_option(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        name: &str,
    ) -> SqlResult<bool> {
        let is_restriction = ["nologin", "encrypted password", "password", "valid until"]
            .iter()
            .any(|option| cursor.is_at(option));
        if is_restriction && self.refuses_change(cursor.text) {
            self.require_login_role(name)?;
        }
        if cursor.eat("login") {
            self.allow_login(name);
        } else if cursor.eat("nologin") {
            self.model.roles.edit(name, |role| role.can_log_in = false);
        } else if cursor.eat("password null") {
            self.change_password(name, "", cursor.text)?;
        } else if cursor.eat_any(&["encrypted password", "password"]).is_some() {
            self.change_password(name, &cursor.read_string()?, cursor.text)?;
        } else if cursor.eat("valid until") {
            let time = cursor.read_string()?;
            if self.can_have_login(name)
                && let SqlValue::TimestampTz(micros) =
                    SqlValue::parse(&time, &SqlType::TimestampTz)?
            {
                self.model.roles.edit(name, |role| role.valid_until_micros = Some(micros));
            }
        } else if cursor.eat("connection limit") {
            self.limit_connections(name, cursor.read_integer()?, cursor.text)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Sets the `CONNECTION LIMIT` of the role `name`, or removes it if `written` is -1.
    fn limit_connections(&mut self, name: &str, written: i64, statement: &str) -> SqlResult<()> {
        if !(-1..=i64::from(i32::MAX)).contains(&written) {
            let message = format!("invalid connection limit: {written}");
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        }
        let limit = u32::try_from(written).ok();
        if self.can_have_login(name) {
            self.model.roles.edit(name, |role| role.connection_limit = limit);
        } else if limit.is_some() {
            if self.refuses_change(statement) {
                let what = format!("CONNECTION LIMIT for {name}");
                return Err(refuse(&what, "Connect with a login role, and limit that."));
            }
            self.notify("warning", format!("CONNECTION LIMIT has no effect on {name}"));
        }
        Ok(())
    }

    /// Whether `statement` must fail if one of its options cannot take effect.
    fn refuses_change(&self, statement: &str) -> bool {
        self.refuses_unapplied() && !is_dumped_role(statement)
    }

    /// Fails if `name` can log in by other means than the options of a role, or was never created.
    fn require_login_role(&self, name: &str) -> SqlResult<()> {
        if is_built_in(name) && can_be_login(name) {
            let what = format!("changing the login of {name}");
            return Err(refuse(&what, "Its password is an API key. Replace or revoke that key."));
        }
        if !is_built_in(name) && !self.model.roles.contains(name) && self.is_strict() {
            return Err(report_missing_role(name));
        }
        Ok(())
    }

    /// Leaves the password of the role `name` as it is. Fails if `statement` should replace one.
    fn ignore_password(&mut self, name: &str, statement: &str, remedy: &str) -> SqlResult<()> {
        // Project files are read into an empty model, and their `CREATE ROLE` replaces nothing.
        let roles = match &self.earlier {
            Some(earlier) if self.is_reading_files => &earlier.model.roles,
            _ => &self.model.roles,
        };
        let is_change = roles.get(name).password.is_some()
            && tokenize(statement).first().is_some_and(|token| token.is("alter"));
        if is_change && self.refuses_change(statement) {
            let what = format!("changing the password of role {name} in this way");
            return Err(refuse(&what, remedy));
        }
        let message = format!(
            "this password of role {name} enables no login, and any earlier one stays valid. \
             {remedy}"
        );
        self.notify("warning", message);
        Ok(())
    }

    /// Sets the password of the role `name`, or removes it if `written` is empty. An MD5 hash, or a
    /// password from a script or a dump, cannot take effect.
    fn change_password(&mut self, name: &str, written: &str, statement: &str) -> SqlResult<()> {
        if !self.can_have_login(name) {
            return Ok(());
        }
        let password = match self.author.clone() {
            _ if written.is_empty() => None,
            _ if is_md5_hash(written) => {
                let remedy = "Set the password itself or its SCRAM verifier, not an MD5 hash.";
                return self.ignore_password(name, statement, remedy);
            }
            DefinitionAuthor::Owner(hash) if !is_dumped_role(statement) => Some(hash(written)),
            DefinitionAuthor::Login(_, hash) => {
                // Keep the password's ID. Connections last only as long as that ID, and a role that
                // changes its own password must stay connected.
                let mut password = hash(written);
                if let Some(former) = &self.model.roles.get(name).password {
                    password.id.clone_from(&former.id);
                }
                Some(password)
            }
            DefinitionAuthor::Owner(_) | DefinitionAuthor::Script | DefinitionAuthor::Import => {
                let remedy = "An owner must confirm it by running ALTER ROLE ... PASSWORD as a \
                              statement of its own, with check_function_bodies on.";
                return self.ignore_password(name, statement, remedy);
            }
        };
        self.model.roles.edit(name, |role| role.password = password);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::list_suspended_roles;
    use crate::classify_script;

    #[test]
    fn statements_that_end_a_login_are_recognized() {
        for (statement, roles) in [
            ("ALTER ROLE wiki NOLOGIN", "wiki"),
            ("alter user \"Wiki\" with password 'x'", "Wiki"),
            ("drop role if exists wiki, shop", "wiki shop"),
            ("alter role wiki set application_name = 'nologin'", ""),
            ("alter role wiki with inherit nocreaterole nocreatedb login password 'x'", ""),
            ("create role wiki nologin", ""),
        ] {
            let tag = &classify_script(statement).unwrap()[0].command;
            assert_eq!(list_suspended_roles(tag, statement).join(" "), roles, "{statement}");
        }
    }
}
