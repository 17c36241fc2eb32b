//! Keeps the code of a login role from running with more rights than that role has.
//!
//! In PostgreSQL, a trigger, default or `SECURITY INVOKER` function runs with all the rights of
//! whoever causes it to run, so its owner could borrow an administrator's rights. AeroDB treats
//! login roles as untrusted, or *confined*, and calls the confined role that owns such code its
//! *author*.
//!
//! If the database owner runs the code, it runs with the author's rights instead. Any other caller
//! keeps its own role, but can use only the privileges that the author has too, and read or write
//! only the rows that the policies of both admit.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::base::{SqlResult, sqlstate};
use crate::catalog::SqlTable;
use crate::catalog::logins::ConfinedRole;
use crate::plan::host::FieldUse;
use crate::run::SqlSession;

/// The work units that the meter charges for switching to a custom role and back.
const ROLE_SWITCH_UNITS: usize = 64;

/// The login role of a session, and the authors of its running code.
#[derive(Default)]
pub(crate) struct SessionConfinement {
    pub(crate) login: Option<Arc<str>>,
    pub(crate) authors: Vec<Arc<ConfinedRole>>,
}

impl SqlSession<'_> {
    /// The authors whose privileges limit the running code. There are none while it runs with the
    /// database owner's rights.
    pub(in crate::run) fn list_authors(&self) -> &[Arc<ConfinedRole>] {
        if self.is_definer { &[] } else { &self.confinement.authors }
    }

    /// Whether a login role has sent or written the running code.
    pub(crate) fn is_confined(&self) -> bool {
        !self.is_definer && (self.confinement.login.is_some() || !self.list_authors().is_empty())
    }

    /// Whether the running code has an author besides the session's own role.
    pub(in crate::run) fn has_other_author(&self) -> bool {
        let login = self.confinement.login.as_deref();
        self.list_authors().iter().any(|author| login != Some(author.name.as_str()))
    }

    /// Fails if the running code has an author other than the session's login role. `action`
    /// describes the refused operation in the error.
    pub(crate) fn refuse_other_authors(&self, action: &str) -> SqlResult<()> {
        if self.has_other_author() {
            bail!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "permission denied to {action} in code that another login role owns"
            );
        }
        Ok(())
    }

    /// Whether the running code has the rights of the owner of a table or view.
    pub(in crate::run) fn owns_table(&self, table: &SqlTable) -> bool {
        if self.has_owner_rights() {
            return true;
        }
        let Some(owner) = self.catalog.logins.find_owner(table) else { return false };
        // An API request never acts as an owner.
        self.host.list_role_grantees().is_some()
            && self.is_granted(&BTreeSet::from([owner.role.clone()]))
    }

    /// Returns the author of code that the role `owner` owns, or `None` if that role is not
    /// confined.
    #[inline]
    pub(in crate::run) fn find_author(&self, owner: Option<&str>) -> Option<Arc<ConfinedRole>> {
        self.catalog.logins.roles.get(owner?).cloned()
    }

    /// The author of the expressions and triggers of a table, view or domain.
    #[inline]
    pub(in crate::run) fn find_table_author(&self, table: &SqlTable) -> Option<Arc<ConfinedRole>> {
        if table.is_temporary {
            return self.find_author(self.confinement.login.as_deref());
        }
        self.find_author(self.catalog.logins.find_owner(table).map(|owner| owner.role.as_str()))
    }

    /// Calls `run`, which executes code that `author` owns, with the rights that the module header
    /// describes. Without an author, the rights do not change.
    #[inline]
    pub(in crate::run) fn run_as_author<T>(
        &mut self,
        author: Option<Arc<ConfinedRole>>,
        run: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let Some(author) = author else { return run(self) };
        // The database owner is running the code, so switch to the author's role entirely.
        if self.has_owner_rights() {
            let outer = std::mem::replace(&mut self.confinement.authors, vec![author.clone()]);
            let was_definer = self.set_definer(false);
            let result = self.run_as_role(&author.name, run);
            self.set_definer(was_definer);
            self.confinement.authors = outer;
            return result;
        }
        // Any other caller keeps its role, and is also limited by the author's privileges. That
        // adds nothing if the caller is the author, or if the author is already listed.
        let is_own = self.confinement.login.as_deref() == Some(author.name.as_str())
            && !self.is_in_definer();
        if is_own || self.list_authors().iter().any(|known| known.name == author.name) {
            return run(self);
        }
        self.confinement.authors.push(author);
        let result = run(self);
        self.confinement.authors.pop();
        result
    }

    /// Calls `run` with the privileges and policies of a custom role.
    pub(super) fn run_as_role<T>(
        &mut self,
        role: &str,
        run: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.meter.spend(ROLE_SWITCH_UNITS)?;
        let outer_role = self.host.function_owner().map(str::to_owned);
        self.host.set_function_owner(Some(role))?;
        let result = run(self);
        self.host.set_function_owner(outer_role.as_deref())?;
        result
    }

    /// Fails unless each author has the privileges for `uses`.
    #[cold]
    pub(in crate::run) fn authorize_authors(&mut self, uses: &[FieldUse]) -> SqlResult<()> {
        self.run_as_each_author(|session| session.host.authorize_fields(uses))
    }

    /// Calls `authorize` for each author, and then for the current role. That comes last, because
    /// the host keeps the row that it has checked for the write that follows.
    #[inline]
    pub(in crate::run) fn authorize_with_authors(
        &mut self,
        mut authorize: impl FnMut(&mut Self) -> SqlResult<()>,
    ) -> SqlResult<()> {
        if !self.list_authors().is_empty() {
            self.run_as_each_author(&mut authorize)?;
        }
        authorize(self)
    }

    /// Calls `run` once with the privileges and policies of each author.
    pub(in crate::run) fn run_as_each_author(
        &mut self,
        mut run: impl FnMut(&mut Self) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let mut others = self.list_authors().to_vec();
        // The current role's rights apply anyway.
        others.retain(|author| author.name != self.current_role());
        for author in others {
            self.run_as_role(&author.name, &mut run)?;
        }
        Ok(())
    }
}
