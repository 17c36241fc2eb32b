//! Refuses the statements that would leave access wider than they say: those that name a role which
//! does not exist, and restrictions that AeroDB cannot enforce. Dumps must load, and only warn.

use aerodb_engine::credential::ADMIN;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{BACKEND_ROLE, SqlError, SqlResult};

use super::ownership::DefinitionAuthor;
use super::reader::DefinitionReader;
use crate::model::roles::is_built_in;
use crate::syntax::cursor::{advise, refuse};

/// The statement that `pg_dump` writes at the start of every file.
const DUMP_MARK: &str = "pg_catalog.set_config('search_path', '', false)";
/// The grantees that stand for kinds of callers, and the roles of Supabase's tools.
const RESERVED_ROLES: [&str; 5] = [ADMIN, BACKEND_ROLE, "scoped_key", "pgbouncer", "pgtle_admin"];
/// The prefixes of the roles of PostgreSQL and of Supabase's extensions.
const RESERVED_PREFIXES: [&str; 2] = ["pg_", "pgsodium_"];

/// What happens to a statement that names an unknown role, or whose restriction has no effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UnappliedStatements {
    /// It fails.
    #[default]
    Refuse,
    /// It is accepted with a warning, because it comes from a dump or was checked before.
    Warn,
}

impl UnappliedStatements {
    /// The treatment of the statements in `script`.
    pub fn of_script(script: &str) -> Self {
        if script.contains(DUMP_MARK) { Self::Warn } else { Self::Refuse }
    }
}

impl DefinitionReader {
    /// Whether the statement must fail if it cannot take effect.
    pub(super) fn refuses_unapplied(&self) -> bool {
        self.unapplied == UnappliedStatements::Refuse
            && !self.is_loading()
            && !matches!(self.author, DefinitionAuthor::Import)
    }

    /// Refuses the restriction `what`, which would have no effect.
    pub(super) fn reject_restriction(&mut self, what: &str, alternative: &str) -> SqlResult<()> {
        if self.refuses_unapplied() {
            return Err(refuse(what, alternative));
        }
        self.notify("warning", format!("{what} is not enforced; access remains"));
        Ok(())
    }

    /// Whether `role` exists. One that was never created does if a definition names it, as after
    /// `aerodb move` or in a cluster of an earlier release.
    pub(super) fn has_role(&self, role: &str) -> bool {
        is_built_in(role)
            || self.model.roles.contains(role)
            || RESERVED_ROLES.contains(&role)
            || RESERVED_PREFIXES.iter().any(|prefix| role.starts_with(prefix))
            || self.model.list_named_roles().contains(role)
            || self.earlier.as_ref().is_some_and(|earlier| {
                // A role that was created has been dropped since, unless files replace it.
                (self.is_reading_files || !earlier.model.roles.contains(role))
                    && earlier.model.list_named_roles().contains(role)
            })
    }

    /// Fails unless all `roles` exist. Project files only warn, because earlier releases wrote them
    /// with roles that they do not create.
    pub(super) fn require_roles(&mut self, roles: &[String]) -> SqlResult<()> {
        self.check_roles(roles, self.refuses_unapplied() && !self.is_reading_files)
    }

    /// Like [`Self::require_roles`], for the roles of a `GRANT` or `REVOKE`. No generated file
    /// revokes from a role that it does not create.
    pub(super) fn require_grantees(&mut self, roles: &[String], is_granted: bool) -> SqlResult<()> {
        if is_granted {
            self.require_roles(roles)
        } else {
            self.check_roles(roles, self.refuses_unapplied())
        }
    }

    fn check_roles(&mut self, roles: &[String], is_required: bool) -> SqlResult<()> {
        if self.is_loading() || matches!(self.author, DefinitionAuthor::Import) {
            return Ok(());
        }
        for role in roles {
            if self.has_role(role) {
                continue;
            }
            let error = report_missing_role(role);
            if is_required {
                return Err(error);
            }
            self.notify("warning", error.message.clone());
        }
        Ok(())
    }
}

pub(super) fn report_missing_role(role: &str) -> SqlError {
    let message = format!("role \"{role}\" does not exist");
    let error = SqlError::new(sqlstate::UNDEFINED_OBJECT, message);
    advise(error, "Check its spelling, or create it first with CREATE ROLE.")
}
