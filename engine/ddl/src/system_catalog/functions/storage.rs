//! The functions that describe what is installed and stored: extensions and the sizes of tables.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult, SqlValue};

use super::{CALL_UNITS, FunctionCall, FunctionTable};
use crate::syntax::cursor::refuse;
use crate::system_catalog::objects::{RelationEntry, RelationKind, find_extension_version};
use crate::system_catalog::row_set::CatalogCell;

/// The bytes of a temporary table that cost one unit of the work budget. Measuring such a table
/// reads all its rows.
const MEASURED_BYTES_PER_UNIT: u64 = 32;
/// PostgreSQL's page size, which is reported as the size of a sequence and of an empty index.
const PAGE_BYTES: u64 = 8_192;

fn list_available_extensions(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let describe = |name: &str| {
        let version = find_extension_version(name).map(SqlValue::text).unwrap_or_default();
        vec![SqlValue::text(name), version, SqlValue::Null]
    };
    call.return_rows(call.catalog.list_available_extensions().into_iter().map(describe).collect())
}

/// The size in bytes of the rows of a table. All partitions of a table are stored in one
/// collection, so each reports an equal share of it.
fn measure_rows(call: &FunctionCall<'_>, relation: &RelationEntry) -> SqlResult<u64> {
    if relation.is_temporary() {
        let bytes = (call.measure_table)(relation.oid)?;
        // Charge the work budget. Despite its name, `printer_units` also counts this work.
        call.printer_units.set((bytes / MEASURED_BYTES_PER_UNIT) as usize);
        return Ok(bytes);
    }
    let Some(table) = call.catalog.compiled.table(relation.schema(), relation.name()) else {
        return Ok(0);
    };
    (call.measure_table)(table.definition.id)
}

/// Estimates the size of an index, which is not tracked, as the table's size times the fraction of
/// its columns that the index has.
fn estimate_index(call: &FunctionCall<'_>, entry: &RelationEntry) -> SqlResult<u64> {
    let table = call.catalog.find_root(entry);
    if table.kind == RelationKind::PartitionedTable {
        return Ok(0);
    }
    let key_count = entry.index.as_ref().map_or(0, |index| index.keys.len()) as u64;
    let column_count = call.catalog.list_columns(table).len().max(1) as u64;
    Ok(PAGE_BYTES + measure_rows(call, table)? * key_count / column_count)
}

/// The size of a relation without its indexes.
fn measure_relation(call: &FunctionCall<'_>, relation: &RelationEntry) -> SqlResult<u64> {
    match relation.kind {
        RelationKind::View | RelationKind::PartitionedTable | RelationKind::CompositeType => Ok(0),
        RelationKind::Sequence => Ok(PAGE_BYTES),
        RelationKind::Index => estimate_index(call, relation),
        RelationKind::Table | RelationKind::MaterializedView => measure_rows(call, relation),
    }
}

fn measure_indexes(call: &FunctionCall<'_>, table: &RelationEntry) -> SqlResult<u64> {
    let indexes = table.index_oids.iter().filter_map(|oid| call.catalog.relations().get(*oid));
    indexes.map(|index| estimate_index(call, index)).sum()
}

/// Implements `pg_relation_size(relation, fork)`. Only PostgreSQL has forks besides `main`.
fn measure_fork(call: &FunctionCall<'_>, relation: &RelationEntry) -> SqlResult<u64> {
    let fork = if call.arguments.len() > 1 { call.text(1) } else { "main" };
    match fork {
        "main" => measure_relation(call, relation),
        "fsm" | "init" | "vm" => Ok(0),
        _ => {
            let message = format!("invalid fork name \"{fork}\": expected main, fsm, vm or init");
            Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message))
        }
    }
}

/// Measures the relation in the first argument. The result is null only for an unknown OID.
fn report_size(
    call: &FunctionCall<'_>,
    measure: fn(&FunctionCall<'_>, &RelationEntry) -> SqlResult<u64>,
) -> SqlResult<CatalogCell> {
    let relation = call.catalog.relations().get(call.oid(0));
    Ok(relation.map(|it| measure(call, it)).transpose()?.map(u64::cast_signed).into())
}

fn measure_database(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    if !call.find_database(0)? {
        return Ok(CatalogCell::default());
    }
    let mut bytes = 0_u64;
    for relation in call.catalog.relations().iter().filter(|it| !it.is_system && !it.is_temporary())
    {
        bytes += measure_relation(call, relation)?;
        call.printer_units.set(call.printer_units.get() + CALL_UNITS);
    }
    Ok(bytes.cast_signed().into())
}

pub(super) fn register(table: &mut FunctionTable) {
    let extensions = "-> setof row name:name default_version:text comment:text";
    table.add("pg_available_extensions", extensions, list_available_extensions);
    table.add("pg_table_size", "regclass -> int8", |call| report_size(call, measure_relation));
    table.add("pg_indexes_size", "unprinted regclass -> int8", |call| {
        report_size(call, measure_indexes)
    });
    table.add(
        "pg_relation_size",
        "unprinted regclass -> int8; unprinted regclass, text -> int8",
        |call| report_size(call, measure_fork),
    );
    table.add("pg_total_relation_size", "unprinted regclass -> int8", |call| {
        report_size(call, |call, it| Ok(measure_relation(call, it)? + measure_indexes(call, it)?))
    });
    table.add(
        "pg_database_size",
        "unprinted text -> int8; unprinted oid -> int8",
        measure_database,
    );
    // The only tablespace is the default one, for which PostgreSQL reports no path.
    table.add("pg_tablespace_location", "unprinted oid -> text", |_| Ok("".into()));
    // Monitoring exporters call these for each row of `pg_stat_replication`. That view is empty, so
    // the functions only have to exist, and fail if they are called.
    for (name, signature) in [
        ("pg_current_wal_lsn", "unprinted -> text"),
        ("pg_last_wal_receive_lsn", "unprinted -> text"),
        ("pg_lsn", "unprinted text -> text"),
        ("pg_wal_lsn_diff", "unprinted text, text -> numeric"),
    ] {
        table.add(name, signature, |_| Err(refuse("a WAL location", "Read the node's metrics.")));
    }
}
