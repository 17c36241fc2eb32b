//! Applies the options of `CREATE ROLE` and `ALTER ROLE` that concern logging in: `LOGIN`,
//! `PASSWORD`, `VALID UNTIL` and `CONNECTION LIMIT`.
//!
//! A password takes effect only if an owner of the cluster or the role itself sets it directly. One
//! that comes from a migration file or a dump is ignored with a warning. Except in a dump, it is
//! refused if an earlier password would stay valid.

use aerodb_engine::credential::ADMIN;
use aerodb_sql::{BACKEND_ROLE, SqlResult, SqlType, SqlValue};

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
            if cursor.read_integer()? >= 0 {
                if self.refuses_change(cursor.text) {
                    return Err(refuse("CONNECTION LIMIT", "Limit the client's connection pool."));
                }
                self.notify("warning", format!("CONNECTION LIMIT has no effect on {name}"));
            }
        } else {
            return Ok(false);
        }
        Ok(true)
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
