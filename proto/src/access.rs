//! Builds and searches the stored roles and grants of SQL objects.

use crate::{SqlAccess, SqlGrantEntry, SqlGrantObject, SqlGrantState, SqlRoleDeclaration};

impl SqlGrantEntry {
    fn key(&self) -> (i32, &str, &str, &str) {
        (self.object, &self.name, &self.role, &self.privilege)
    }
}

impl SqlAccess {
    /// Creates the record. It sorts `grants`, so that equal sets are stored identically. Of two
    /// entries for the same object, role and privilege, the later one is kept.
    pub fn new(mut grants: Vec<SqlGrantEntry>, roles: Vec<SqlRoleDeclaration>) -> Self {
        grants.reverse();
        grants.sort_by(|a, b| a.key().cmp(&b.key()));
        grants.dedup_by(|a, b| a.key() == b.key());
        Self { grants, roles }
    }

    fn list(&self, object: SqlGrantObject) -> impl Iterator<Item = &SqlGrantEntry> {
        self.grants.iter().filter(move |grant| grant.object == i32::from(object))
    }

    /// The grants on this kind of object that are in force.
    pub fn list_granted(&self, object: SqlGrantObject) -> impl Iterator<Item = &SqlGrantEntry> {
        self.list(object).filter(|grant| grant.state() != SqlGrantState::Revoked)
    }

    /// The privileges on this kind of object that a role would have by default, but that were
    /// revoked.
    pub fn list_revoked(&self, object: SqlGrantObject) -> impl Iterator<Item = &SqlGrantEntry> {
        self.list(object).filter(|grant| grant.state() == SqlGrantState::Revoked)
    }
}
