//! Builds the *entries* of a table: what follows from its grants, policies and owner besides its
//! native policies, and the privileges on its ID counter.
//!
//! From feature level 12 on, they are in the table's own record, so that a change of one table does
//! not rewrite the shared record. Until a table is converted, the shared record lists them.

use aerodb_proto::{SqlClosedAccess, SqlDefinitions, SqlTableAccess};
use aerodb_sql::FullName;

use super::CatalogDerivation;
use super::auth_grants::describe_auth_grants;

impl CatalogDerivation {
    /// The entries of the table `key`, for its own record.
    pub(crate) fn describe_access(&self, key: &FullName) -> SqlTableAccess {
        let model = &self.model;
        let tables = [(key, model.tables().expect(key))];
        SqlTableAccess {
            closed_access: self.tables[key].translation.closed_access.clone(),
            client_rules: model.describe_client_rules(&tables).pop(),
            auth_grants: describe_auth_grants(model, &tables),
            sequence_usage: model.describe_counter_usage(key),
            ..model.describe_login_entries(key)
        }
    }

    /// For each operation on `tables`, files and buckets that no native policy allows, the response
    /// that PostgreSQL would give: an error, or no rows.
    pub(crate) fn list_closed_access(&self, tables: &[&FullName]) -> Vec<SqlClosedAccess> {
        let tables = tables.iter().flat_map(|key| &self.tables[*key].translation.closed_access);
        tables.chain(&self.files.closed_access).cloned().collect()
    }

    /// Returns the shared `record` with the entries of `listed`, which must be sorted, and those of
    /// the objects that belong to no table.
    pub(crate) fn add_entries(
        &self,
        record: SqlDefinitions,
        listed: &[&FullName],
    ) -> SqlDefinitions {
        let model = &self.model;
        let tables: Vec<_> = listed.iter().map(|&key| (key, model.tables().expect(key))).collect();
        SqlDefinitions {
            closed_access: self.list_closed_access(listed),
            client_rules: model.describe_client_rules(&tables),
            auth_grants: describe_auth_grants(model, &tables),
            sequence_usage: model.describe_shared_usage(&record, listed),
            login_access: model.describe_login_access(listed),
            ..record
        }
    }
}
