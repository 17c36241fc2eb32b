//! Finds what SQL has derived from a table's grants and policies besides its native policies.
//!
//! From feature level 12 on, that is in the table's own record. A table that has not been converted
//! yet has its entries in the lists of the shared definitions.

use aerodb_proto::{
    Collection, SqlAuthGrant, SqlClientRules, SqlClosedAccess, SqlDefinitions, SqlTableAccess,
};

use crate::catalog::Catalog;

pub(super) fn find_own_access(collection: &Collection) -> Option<&SqlTableAccess> {
    collection.sql_table.as_ref()?.access.as_deref()
}

impl Catalog {
    /// The list that has the entries of the collection `name`: its own, or else a shared one.
    fn select_entries<'c, T>(
        &'c self,
        name: &str,
        select_own: impl Fn(&'c SqlTableAccess) -> &'c [T],
        select_shared: impl Fn(&'c SqlDefinitions) -> &'c [T],
    ) -> &'c [T] {
        match self.get(name).and_then(|collection| find_own_access(collection)) {
            Some(access) => select_own(access),
            None => self.sql_definitions().map(select_shared).unwrap_or_default(),
        }
    }

    /// How PostgreSQL responds to the operations on `collection` that no policy allows.
    pub(crate) fn list_closed_access(
        &self,
        collection: &str,
    ) -> impl Iterator<Item = &SqlClosedAccess> {
        let all = self.select_entries(collection, |it| &it.closed_access, |it| &it.closed_access);
        all.iter().filter(move |it| it.collection == collection)
    }

    /// The privileges of `supabase_auth_admin` on `collection`.
    pub(crate) fn list_auth_grants(&self, collection: &str) -> impl Iterator<Item = &SqlAuthGrant> {
        let all = self.select_entries(collection, |it| &it.auth_grants, |it| &it.auth_grants);
        all.iter().filter(move |it| it.collection == collection)
    }

    /// What clients can read of `collection` besides its rows, unless it has the defaults.
    pub(crate) fn find_stored_client_rules(&self, collection: &str) -> Option<&SqlClientRules> {
        let all =
            self.select_entries(collection, |it| it.client_rules.as_slice(), |it| &it.client_rules);
        all.iter().find(|it| it.collection == collection)
    }
}
