//! The functions that describe what is installed and stored: extensions and the sizes of tables.

use aerodb_sql::{SqlResult, SqlValue};

use super::{FunctionCall, FunctionTable};
use crate::system_catalog::objects::{RelationKind, find_extension_version};
use crate::system_catalog::row_set::CatalogCell;

/// Measuring a temporary table reads its rows.
const MEASURED_BYTES_PER_STEP: u64 = 32;

fn list_available_extensions(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let describe = |name: &str| {
        let version = find_extension_version(name).map(SqlValue::text).unwrap_or_default();
        vec![SqlValue::text(name), version, SqlValue::Null]
    };
    call.return_rows(call.catalog.list_available_extensions().into_iter().map(describe).collect())
}

/// The size is null for a relation that has no collection of its own, such as an index.
fn measure_table(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let Some(relation) = call.catalog.relations().get(call.oid(0)) else {
        return Ok(CatalogCell::default());
    };
    if relation.kind == RelationKind::View {
        return Ok(0_i64.into());
    }
    if relation.is_temporary() && !relation.ends_with_migration && relation.kind.is_table() {
        let bytes = (call.measure_table)(relation.oid)?;
        call.printer_steps.set((bytes / MEASURED_BYTES_PER_STEP) as usize);
        return Ok(bytes.cast_signed().into());
    }
    let table = call.catalog.compiled.table(&relation.key.0, relation.name());
    let bytes = table.map(|table| (call.measure_table)(table.definition.id)).transpose()?;
    Ok(bytes.map(u64::cast_signed).into())
}

pub(super) fn register(table: &mut FunctionTable) {
    let extensions = "-> setof row name:text default_version:text comment:text";
    table.add("pg_available_extensions", extensions, list_available_extensions);
    table.add("pg_table_size", "regclass -> int8", measure_table);
}
