//! Computes the columns of system relations that depend on stored data, such as `reltuples`. The
//! rest of a row is cached, but each scan computes these again.

use aerodb_sql::catalog::system::{LISTED_TEMPORARY_SCHEMA, SourceAccess};
use aerodb_sql::{FullName, SqlResult, SqlValue, SystemContext};

use super::objects::RelationKind;
use super::row_set::{CatalogRow, RowSubject};
use super::snapshot::CatalogSnapshot;

/// The cost of counting the rows of one relation, in work units.
const ROW_COUNT_UNITS: usize = 64;

#[derive(Clone, Copy)]
pub(super) enum LiveColumn {
    LastValue,
    RowEstimate,
    RowCount,
    IsPopulated,
}

impl LiveColumn {
    pub(super) fn find(name: &str) -> Option<Self> {
        match name {
            "last_value" => Some(Self::LastValue),
            "reltuples" => Some(Self::RowEstimate),
            "n_live_tup" => Some(Self::RowCount),
            "ispopulated" | "relispopulated" => Some(Self::IsPopulated),
            _ => None,
        }
    }

    /// The value in `row`, or `None` if the column's default applies.
    pub(super) fn read(
        self,
        catalog: &CatalogSnapshot,
        row: &CatalogRow,
        context: &mut dyn SystemContext,
    ) -> SqlResult<Option<SqlValue>> {
        Ok(match self {
            Self::LastValue => Some(read_last_value(catalog, row, context)?),
            Self::RowEstimate => {
                count_rows(catalog, row, context)?.map(|it| SqlValue::Real(it as f32))
            }
            Self::RowCount => count_rows(catalog, row, context)?.map(|it| SqlValue::Int(it as i64)),
            Self::IsPopulated => Some(SqlValue::Bool(is_populated(catalog, row, context)?)),
        })
    }
}

/// False only if `row` describes a materialized view `WITH NO DATA`.
fn is_populated(
    catalog: &CatalogSnapshot,
    row: &CatalogRow,
    context: &mut dyn SystemContext,
) -> SqlResult<bool> {
    if let RowSubject::Relation(oid) = row.subject
        && let Some(view) = catalog.relations().get(oid)
        && view.kind == RelationKind::MaterializedView
        && let Some(table) = catalog.compiled.table(view.schema(), view.name())
    {
        context.meter().count_read(0)?;
        return context.is_populated(table);
    }
    Ok(true)
}

/// The number of committed rows in the table or index whose OID is the first value of `row`.
/// Returns `None` if that is unknown, or if privileges or policies could hide rows from the caller.
fn count_rows(
    catalog: &CatalogSnapshot,
    row: &CatalogRow,
    context: &mut dyn SystemContext,
) -> SqlResult<Option<u64>> {
    let described = row.values[0].as_oid().and_then(|oid| catalog.relations().get(oid));
    let Some(mut relation) = described else { return Ok(None) };
    // An index that is not partial has as many rows as its table.
    if relation.index.as_ref().is_some_and(|index| index.condition.is_none()) {
        relation = catalog.find_root(relation);
    }
    if relation.is_system || relation.is_temporary() {
        return Ok(None);
    }
    let Some(table) = catalog.compiled.table(relation.schema(), relation.name()) else {
        return Ok(None);
    };
    context.meter().spend(ROW_COUNT_UNITS)?;
    let is_visible = context.source_access() != SourceAccess::Denied
        || (catalog.find_table(relation).is_some_and(|it| !it.has_row_security)
            && catalog
                .list_held(context.role(), &catalog.list_covering_grants(relation, None))
                .contains(&"select"));
    if is_visible { context.count_committed_rows(table.definition.id) } else { Ok(None) }
}

/// The last value of the sequence that a row of `pg_sequences` describes.
fn read_last_value(
    catalog: &CatalogSnapshot,
    row: &CatalogRow,
    context: &mut dyn SystemContext,
) -> SqlResult<SqlValue> {
    // The first two columns are the schema and the name of the sequence.
    let key = FullName::new(row.values[0].to_string(), row.values[1].to_string());
    // The counter of a temporary table's serial column is looked up by its table and column.
    if key.schema == LISTED_TEMPORARY_SCHEMA
        && let Some(sequence) = catalog.model.sequences().get(&key)
        && let Some((FullName { name: table, .. }, column)) = &sequence.owner
    {
        return Ok(context
            .read_temporary_serial(table, column)
            .map_or(SqlValue::Null, SqlValue::Int));
    }
    context.read_last_value(&format!("{}.{}", key.schema, key.name))
}
