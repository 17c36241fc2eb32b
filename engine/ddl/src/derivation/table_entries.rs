//! Builds the *table entries* of the shared record, `SqlDefinitions`, which stores everything that
//! is not in a table's own record. These are its four lists that have entries for each table or
//! sequence. They grow with the catalog, so a plan builds them only if it must store that record.

use aerodb_proto::{SqlClosedAccess, SqlDefinitions};

use super::auth_grants::describe_auth_grants;
use super::{CatalogDerivation, is_local_change};
use crate::model::AnnotationKind;

impl CatalogDerivation {
    /// For each operation on a table that no native policy allows, the response that PostgreSQL
    /// would give: an error, or no rows.
    pub(crate) fn list_closed_access(&self) -> Vec<SqlClosedAccess> {
        let tables = self.tables.values().flat_map(|table| &table.translation.closed_access);
        tables.chain(&self.files.closed_access).cloned().collect()
    }

    /// Returns `record` with its table entries filled in.
    pub(crate) fn add_table_entries(&self, record: SqlDefinitions) -> SqlDefinitions {
        let tables: Vec<_> = self.model.tables.iter().collect();
        SqlDefinitions {
            closed_access: self.list_closed_access(),
            client_rules: self.model.describe_client_rules(&tables),
            auth_grants: describe_auth_grants(&self.model, &tables),
            sequence_usage: self.model.describe_sequence_usage(),
            ..record
        }
    }

    /// Returns `record` with its table entries cleared, or `None` if they differ from those that
    /// this derivation would build.
    pub(crate) fn remove_table_entries(&self, record: &SqlDefinitions) -> Option<SqlDefinitions> {
        let derived = self.add_table_entries(record.clone());
        (derived == *record).then(|| SqlDefinitions {
            closed_access: Vec::new(),
            client_rules: Vec::new(),
            auth_grants: Vec::new(),
            sequence_usage: Vec::new(),
            ..derived
        })
    }

    /// Whether `earlier` is certain to have the same table entries. This avoids building the full
    /// lists, and can return false even if they are equal.
    pub(crate) fn has_same_entries(&self, earlier: &Self) -> bool {
        let describe_edited = |own: &Self, other: &Self| {
            let tables = own.model.list_edited_tables(&other.model);
            (own.model.describe_client_rules(&tables), describe_auth_grants(&own.model, &tables))
        };
        // A local change keeps all tables and all uses of sequences, so only the owners and the
        // entries of the changed tables can differ.
        is_local_change(&earlier.model, &self.model)
            && self
                .model
                .identities
                .has_same_annotations(&earlier.model.identities, AnnotationKind::Owner)
            && self.files.closed_access == earlier.files.closed_access
            && self.list_unshared(earlier).all(|(key, table)| {
                table.translation.closed_access == earlier.tables[key].translation.closed_access
            })
            && describe_edited(self, earlier) == describe_edited(earlier, self)
    }
}
