//! Builds the rows of the `pg_stat_*` and `pg_statio_*` views. These rows are cached, so the values
//! that change are filled in later: each scan counts the live rows, and the node adds its
//! connections and transactions.

use aerodb_sql::SqlValue;

use crate::system_catalog::objects::{RelationEntry, RelationKind};
use crate::system_catalog::row_set::RowSet;
use crate::system_catalog::snapshot::CatalogSnapshot;

/// Adds the only row of a view such as `pg_stat_database`. Its `stats_reset` is a fixed timestamp,
/// because monitoring exporters need one.
pub(super) fn add_totals(_: &CatalogSnapshot, rows: &mut RowSet) {
    add_row!(rows, { stats_reset: SqlValue::TimestampTz(0) });
}

/// Fills the views about tables. System tables are not stored, so they have no statistics.
pub(super) fn add_table(_: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    let has_rows = relation.kind.is_table() || relation.kind == RelationKind::MaterializedView;
    if has_rows && !relation.is_system {
        add_row!(rows, {
            relid: relation.oid,
            schemaname: relation.schema(),
            relname: relation.name(),
        });
    }
}

/// Fills the views about indexes. As in PostgreSQL, they omit partitioned tables.
pub(super) fn add_indexes(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    if relation.kind == RelationKind::PartitionedTable {
        return;
    }
    for (oid, index) in catalog.list_indexes(relation) {
        add_row!(rows, {
            relid: relation.oid,
            indexrelid: oid,
            schemaname: relation.schema(),
            relname: relation.name(),
            indexrelname: &index.name,
        });
    }
}
