//! The objects of `CREATE STATISTICS`.

use super::{ColumnEntry, RelationEntry};
use crate::model::inert_parts::{ExtendedStatistics, identify_statistics};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::snapshot::CatalogSnapshot;

pub(crate) struct StatisticsEntry<'c> {
    pub(crate) oid: Oid,
    pub(crate) table: &'c RelationEntry,
    /// The targets that are plain columns, in the order of the table.
    pub(crate) columns: Vec<&'c ColumnEntry>,
    pub(crate) definition: ExtendedStatistics,
}

impl CatalogSnapshot {
    pub(crate) fn list_statistics(&self) -> Vec<StatisticsEntry<'_>> {
        let mut entries = Vec::new();
        for table in self.relations().iter().filter(|it| !it.is_system && it.index.is_none()) {
            for definition in self.model.list_statistics(&table.key) {
                let part = identify_statistics(&definition.key);
                let oid = self.find_part_oid(&table.key, part.kind, &part.name);
                let mut columns: Vec<_> = self.list_columns(table).iter().collect();
                columns
                    .retain(|column| definition.targets.iter().any(|it| it.source == column.name));
                entries.push(StatisticsEntry { oid, table, columns, definition });
            }
        }
        entries
    }
}
