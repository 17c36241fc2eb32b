//! The publication `supabase_realtime`, which selects the changes that realtime sends to clients.

use std::collections::BTreeSet;

use aerodb_proto::SqlClientRules;
use aerodb_sql::FullName;

use super::{DefinitionModel, ModelTable};

pub(crate) const PUBLICATION: &str = "supabase_realtime";
pub(crate) const PUBLISHED_OPERATIONS: [&str; 3] = ["insert", "update", "delete"];

/// The options of the publication. A table that is added by name has its own flag, `is_published`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RealtimePublication {
    pub(crate) has_all_tables: bool,
    pub(crate) schemas: BTreeSet<String>,
    /// The operations that its option `publish` omits.
    pub(crate) withheld: Vec<&'static str>,
}

impl RealtimePublication {
    pub(crate) fn list_operations(&self) -> Vec<String> {
        let published = PUBLISHED_OPERATIONS.into_iter().filter(|it| !self.withheld.contains(it));
        published.map(str::to_owned).collect()
    }
}

impl DefinitionModel {
    pub(crate) fn is_published(&self, key: &FullName) -> bool {
        self.publication.has_all_tables
            || self.publication.schemas.contains(&key.schema)
            || self.tables().get(key).is_some_and(|table| table.is_published)
    }

    /// For each table whose changes or history clients can read, the published operations and the
    /// columns of the old row that an event includes.
    pub(crate) fn describe_client_rules(
        &self,
        tables: &[(&FullName, &ModelTable)],
    ) -> Vec<SqlClientRules> {
        let tables = tables
            .iter()
            .copied()
            .filter(|(key, table)| table.has_client_history || self.is_published(key));
        let records = tables.map(|(key, table)| {
            let list_columns = |includes_all_columns: bool| {
                let names = table.columns.iter().map(|column| &column.name);
                names
                    .filter(|it| includes_all_columns || table.is_key_column(it))
                    .cloned()
                    .collect()
            };
            SqlClientRules {
                collection: table.name_collection(key),
                has_history: table.has_client_history,
                published: self.publication.list_operations(),
                // An event has only the old primary key, unless `REPLICA IDENTITY FULL` is set.
                update_columns: list_columns(table.has_full_identity),
                // Supabase cannot check policies for a deleted row, and so sends only its key.
                delete_columns: list_columns(table.has_full_identity && !table.has_row_security),
            }
        });
        records.collect()
    }
}
