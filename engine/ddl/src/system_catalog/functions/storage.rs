//! The functions that describe what is installed and stored: extensions and the sizes of tables.

use aerodb_sql::{SqlResult, SqlValue};

use super::{FunctionCall, FunctionTable};
use crate::system_catalog::objects::{RelationEntry, RelationKind, find_extension_version};
use crate::system_catalog::row_set::CatalogCell;

/// Measuring a temporary table reads its rows.
const MEASURED_BYTES_PER_STEP: u64 = 32;
/// The size of a sequence, and of an empty index.
const PAGE_BYTES: u64 = 8_192;

fn list_available_extensions(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let describe = |name: &str| {
        let version = find_extension_version(name).map(SqlValue::text).unwrap_or_default();
        vec![SqlValue::text(name), version, SqlValue::Null]
    };
    call.return_rows(call.catalog.list_available_extensions().into_iter().map(describe).collect())
}

/// The size of the rows of a table. Partitions share a collection, so each gets an equal part.
fn measure_rows(call: &FunctionCall<'_>, relation: &RelationEntry) -> SqlResult<u64> {
    if relation.is_temporary() {
        let bytes = (call.measure_table)(relation.oid)?;
        call.printer_steps.set((bytes / MEASURED_BYTES_PER_STEP) as usize);
        return Ok(bytes);
    }
    let root = call.catalog.find_root(relation);
    let Some(table) = call.catalog.compiled.table(root.schema(), root.name()) else { return Ok(0) };
    let partition_count =
        call.catalog.find_table(root).map_or(0, |it| it.list_partitions().count());
    Ok((call.measure_table)(table.definition.id)?.div_ceil(partition_count.max(1) as u64))
}

/// No counter has the size of an index, so it is estimated from its share of the columns.
fn estimate_index(call: &FunctionCall<'_>, entry: &RelationEntry) -> SqlResult<u64> {
    let table = call.catalog.find_root(entry);
    if table.kind == RelationKind::PartitionedTable {
        return Ok(0);
    }
    let key_count = entry.index.as_ref().map_or(0, |index| index.keys.len()) as u64;
    let column_count = call.catalog.list_columns(table).len().max(1) as u64;
    Ok(PAGE_BYTES + measure_rows(call, table)? * key_count / column_count)
}

/// Implements `pg_table_size`, which is null only for an unknown OID.
fn measure_table(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let Some(relation) = call.catalog.relations().get(call.oid(0)) else {
        return Ok(CatalogCell::default());
    };
    let bytes = match relation.kind {
        RelationKind::View | RelationKind::PartitionedTable | RelationKind::CompositeType => 0,
        RelationKind::Sequence => PAGE_BYTES,
        RelationKind::Index => estimate_index(call, relation)?,
        RelationKind::Table | RelationKind::MaterializedView => measure_rows(call, relation)?,
    };
    Ok(bytes.cast_signed().into())
}

pub(super) fn register(table: &mut FunctionTable) {
    let extensions = "-> setof row name:text default_version:text comment:text";
    table.add("pg_available_extensions", extensions, list_available_extensions);
    table.add("pg_table_size", "regclass -> int8", measure_table);
}
