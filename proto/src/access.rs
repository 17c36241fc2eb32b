//! Builds and searches the stored roles and grants of SQL objects.

use crate::{SqlAccess, SqlGrantEntry, SqlGrantObject, SqlGrantState, SqlRoleDeclaration};

impl SqlGrantEntry {
    fn key(&self) -> (i32, &str, &str, &str) {
        (self.object, &self.name, &self.role, &self.privilege)
    }
}

impl SqlAccess {
    /// Sorts `grants`, so that equal sets have equal records. Of two entries for the same
    /// privilege, the later one counts.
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

    /// The implied privileges on this kind of object that were revoked.
    pub fn list_revoked(&self, object: SqlGrantObject) -> impl Iterator<Item = &SqlGrantEntry> {
        self.list(object).filter(|grant| grant.state() == SqlGrantState::Revoked)
    }
}
