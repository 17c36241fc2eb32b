//! Builds the views of `information_schema` that list what columns, domains, triggers and views
//! use, such as `view_table_usage`.

use std::collections::BTreeSet;

use aerodb_sql::FullName;

use super::dependencies::list_needed;
use crate::system_catalog::declarations::{Oid, find_class_oid};
use crate::system_catalog::objects::{ColumnEntry, RelationEntry, RelationKind};
use crate::system_catalog::row_set::{RowSet, RowSubject};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// Starts a row about `table`. The caller sets its other columns.
fn add_table(table: &RelationEntry, rows: &mut RowSet) {
    rows.subject = RowSubject::OwnerOnly;
    add_row!(rows, { table_schema: table.schema(), table_name: table.name() });
}

fn list_columns<'r>(catalog: &CatalogSnapshot, relation: &'r RelationEntry) -> &'r [ColumnEntry] {
    if relation.kind.is_table_or_view() { catalog.list_columns(relation) } else { &[] }
}

/// Fills `column_udt_usage`.
pub(super) fn add_column_types(
    catalog: &CatalogSnapshot,
    table: &RelationEntry,
    rows: &mut RowSet,
) {
    for column in list_columns(catalog, table) {
        let FullName { schema, name } = &catalog.describe_base_type(column.column_type).key;
        add_table(table, rows);
        set_columns!(rows, { column_name: &column.name, udt_schema: schema, udt_name: name });
    }
}

/// Fills `column_domain_usage`.
pub(super) fn add_column_domains(
    catalog: &CatalogSnapshot,
    table: &RelationEntry,
    rows: &mut RowSet,
) {
    for column in list_columns(catalog, table) {
        let key = &catalog.describe_type(column.column_type.oid).key;
        if catalog.model.domains().contains_key(key) {
            add_table(table, rows);
            set_columns!(rows, {
                column_name: &column.name,
                domain_schema: &key.schema,
                domain_name: &key.name,
            });
        }
    }
}

/// Fills `domain_constraints`.
pub(super) fn add_domain_constraints(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for constraint in catalog.list_domain_constraints() {
        let FullName { schema, name } = &constraint.parent;
        add_row!(rows, {
            constraint_schema: schema,
            constraint_name: &constraint.name,
            domain_schema: schema,
            domain_name: name,
        });
    }
}

/// Fills `triggered_update_columns`.
pub(super) fn add_trigger_columns(
    catalog: &CatalogSnapshot,
    table: &RelationEntry,
    rows: &mut RowSet,
) {
    for trigger in catalog.list_triggers(table) {
        for column in &trigger.columns {
            add_row!(rows, {
                trigger_schema: table.schema(),
                trigger_name: &trigger.name,
                event_object_schema: table.schema(),
                event_object_table: table.name(),
                event_object_column: column,
            });
        }
    }
}

/// The relations and columns that a view reads, as pairs of an OID and a column number. The number
/// 0 stands for the relation as a whole.
fn list_view_inputs(catalog: &CatalogSnapshot, view: &RelationEntry) -> Vec<(Oid, i32)> {
    let (RelationKind::View, Some(source)) = (view.kind, catalog.find_view(view)) else {
        return Vec::new();
    };
    let needed = list_needed(catalog, &catalog.compiled.bind_query_names(&source.query));
    let relations = needed.into_iter().filter(|it| it.class == find_class_oid("pg_class"));
    relations.map(|it| (it.oid, it.column)).collect()
}

/// Fills `view_table_usage`.
pub(super) fn add_view_tables(catalog: &CatalogSnapshot, view: &RelationEntry, rows: &mut RowSet) {
    let oids: BTreeSet<_> = list_view_inputs(catalog, view).iter().map(|(oid, _)| *oid).collect();
    let relations = oids.into_iter().filter_map(|oid| catalog.relations().get(oid));
    for table in relations.filter(|it| it.kind.is_table_or_view()) {
        add_table(table, rows);
        set_columns!(rows, { view_schema: view.schema(), view_name: view.name() });
    }
}

/// Fills `view_column_usage`.
pub(super) fn add_view_columns(catalog: &CatalogSnapshot, view: &RelationEntry, rows: &mut RowSet) {
    for (oid, number) in list_view_inputs(catalog, view) {
        if let Some(table) = catalog.relations().get(oid)
            && let Some(column) = list_columns(catalog, table).iter().find(|it| it.number == number)
        {
            add_table(table, rows);
            set_columns!(rows, {
                view_schema: view.schema(),
                view_name: view.name(),
                column_name: &column.name,
            });
        }
    }
}
