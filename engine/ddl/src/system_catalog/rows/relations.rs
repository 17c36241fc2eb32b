//! The rows that describe tables and views.

use aerodb_sql::{FullName, SqlStatement};

use super::indexes::find_method_oid;
use crate::model::inert_parts::decode_key;
use crate::model::{AnnotationKind, ObjectPart, PartKind};
use crate::rendering::partitions::split_list;
use crate::rendering::quote_key;
use crate::system_catalog::objects::{
    ConstraintKind, RelationEntry, RelationKind, print_owned_acl,
};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, build_vector};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// PostgreSQL enforces foreign keys with triggers on both tables, and psql relies on that.
fn has_triggers(catalog: &CatalogSnapshot, relation: &RelationEntry) -> bool {
    catalog.list_linked_tables().contains(&relation.key)
        || !catalog.list_triggers(relation).is_empty()
}

/// Whether a table or a view accepts writes without a trigger.
pub(super) fn is_updatable(catalog: &CatalogSnapshot, relation: &RelationEntry) -> bool {
    if relation.kind != RelationKind::View || relation.is_system {
        return relation.kind.is_table();
    }
    let view = catalog.compiled.view(relation.schema(), relation.name());
    // A view whose columns are all computed has no column to write to.
    if view.is_some_and(|view| view.origins.iter().all(Option::is_none)) {
        return false;
    }
    // Ask the binder whether the view is writable. The probe is a `MERGE` that does nothing, so an
    // `INSTEAD OF` trigger cannot make it valid.
    let name = quote_key(&relation.key);
    let write =
        format!("merge into {name} t using (select) s on false when matched then do nothing");
    SqlStatement::parse(&write)
        .is_ok_and(|it| catalog.compiled.list_statement_errors(&it).is_empty())
}

/// Returns `relreplident`: `f` (full), `i` (index), `d` (default) or `n` (nothing).
fn encode_replica_identity(catalog: &CatalogSnapshot, relation: &RelationEntry) -> &'static str {
    // The annotation is on the index for `USING INDEX`, and on the whole table for `NOTHING`.
    let has_clause = |part: ObjectPart| {
        catalog.has_annotation(&relation.key, &part, AnnotationKind::ReplicaIdentity)
    };
    let indexes = catalog.list_indexes(relation);
    let uses_index =
        indexes.iter().any(|(_, index)| has_clause(ObjectPart::new(PartKind::Index, &index.name)));
    let has_rows = relation.kind.is_table() || relation.kind == RelationKind::MaterializedView;
    if catalog.find_table(relation).is_some_and(|table| table.has_full_identity) {
        "f"
    } else if uses_index {
        "i"
    } else if has_rows && !has_clause(ObjectPart::WHOLE) {
        "d"
    } else {
        "n"
    }
}

/// Fills `pg_class`.
pub(super) fn add_class(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    let is_stored = matches!(relation.kind, RelationKind::Table | RelationKind::MaterializedView);
    let method = match &relation.index {
        Some(index) => find_method_oid(&index.method),
        None if is_stored => find_method_oid("heap"),
        None => 0,
    };
    let is_forced = catalog.has_annotation(
        &relation.key,
        &ObjectPart::WHOLE,
        AnnotationKind::ForcedRowSecurity,
    );
    let is_partitioned_index = relation.index.is_some()
        && catalog.find_root(relation).kind == RelationKind::PartitionedTable;
    let has_file = is_stored
        || relation.kind == RelationKind::Sequence
        || (relation.index.is_some() && !is_partitioned_index);
    let constraints = catalog.list_constraints(relation);
    let checks = constraints.iter().filter(|it| matches!(it.kind, ConstraintKind::Check(_)));
    let acl = (!relation.is_temporary()).then(|| {
        let mut grants = catalog.list_relation_grants(relation);
        if !relation.is_system {
            grants = catalog.name_clients(grants);
        }
        print_owned_acl(catalog.find_relation_owner(relation), &grants)
    });
    let is_view = catalog.find_view(relation).is_some();
    let persistence = if relation.is_temporary() {
        "t"
    } else if catalog.is_unlogged(relation) {
        "u"
    } else {
        "p"
    };
    add_row!(rows, {
        oid: relation.oid,
        relname: relation.name(),
        relnamespace: catalog.find_schema_oid(relation.schema()),
        reltype: relation.row_type,
        relowner: catalog.find_role_oid(catalog.find_relation_owner(relation)),
        relam: method,
        relfilenode: if has_file { relation.oid } else { 0 },
        relhasindex: !relation.index_oids.is_empty(),
        relkind: if is_partitioned_index { "I" } else { relation.kind.letter() },
        relnatts: catalog.list_columns(relation).last().map_or(0, |column| column.number),
        relchecks: checks.count(),
        relhasrules: is_view || !catalog.list_rules(relation).is_empty(),
        relhastriggers: has_triggers(catalog, relation),
        relhassubclass: relation.kind == RelationKind::PartitionedTable
            && !catalog.model.list_partitions(&relation.key).is_empty(),
        relrowsecurity: relation.has_row_security,
        relreplident: encode_replica_identity(catalog, relation),
        relispartition: relation.is_partition() || catalog.find_parent_index(relation).is_some(),
        relacl: acl,
        reloptions: catalog.list_options(relation),
        relpersistence: persistence,
        relforcerowsecurity: is_forced,
        relpartbound: relation.is_partition().then(|| TextKind::PartitionBound.of(relation.oid)),
    });
}

/// Fills `pg_inherits`.
pub(super) fn add_inheritance(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if relation.is_partition() {
        add_row!(rows, { inhrelid: relation.oid, inhparent: relation.parent });
    } else if let Some(parent) = catalog.find_parent_index(relation) {
        add_row!(rows, { inhrelid: relation.oid, inhparent: parent });
    }
}

/// Fills `pg_partitioned_table`.
pub(super) fn add_partitioning(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    let table = catalog.find_table(relation).filter(|it| it.is_partitioned());
    if let Some(partitioning) = table.and_then(|it| it.partitioning.as_ref()) {
        // The strategy is the first letter of `range`, `list` or `hash`.
        add_row!(rows, { partrelid: relation.oid, partstrat: &partitioning.method[..1] });
        let keys = split_list(&partitioning.key).unwrap_or_default();
        let names: Vec<_> = keys.iter().map(|key| decode_key(key).source).collect();
        let default = catalog.model.find_default_partition(&relation.key);
        let default = default.and_then(|key| catalog.find_relation(key));
        set_columns!(rows, {
            partnatts: names.len(),
            partattrs: build_vector(catalog.list_numbers(relation, &names)),
            partdefid: default.map_or(0, |partition| partition.oid),
        });
    }
}

/// Fills `pg_statistic_ext`.
pub(super) fn add_statistics(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for entry in catalog.list_statistics() {
        let FullName { schema, name } = entry.definition.key;
        add_row!(rows, {
            oid: entry.oid,
            stxrelid: entry.table.oid,
            stxname: name,
            stxnamespace: catalog.find_schema_oid(&schema),
            stxkeys: build_vector(entry.columns.iter().map(|column| column.number)),
            stxkind: entry.definition.kinds,
        });
    }
}

/// Fills `pg_tables`.
pub(super) fn add_table(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    if relation.kind.is_table() {
        add_row!(rows, {
            schemaname: relation.schema(),
            tablename: relation.name(),
            tableowner: catalog.find_relation_owner(relation),
            hasindexes: !relation.index_oids.is_empty(),
            hasrules: !catalog.list_rules(relation).is_empty(),
            hastriggers: has_triggers(catalog, relation),
            rowsecurity: relation.has_row_security,
        });
    }
}

/// Fills `pg_views`.
pub(super) fn add_view(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    if relation.kind == RelationKind::View {
        add_row!(rows, {
            schemaname: relation.schema(),
            viewname: relation.name(),
            viewowner: catalog.find_relation_owner(relation),
            definition: TextKind::ViewQuery.of(relation.oid),
        });
    }
}

/// Fills `pg_matviews`.
pub(super) fn add_materialized_view(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if relation.kind == RelationKind::MaterializedView {
        add_row!(rows, {
            schemaname: relation.schema(),
            matviewname: relation.name(),
            matviewowner: catalog.find_relation_owner(relation),
            hasindexes: !relation.index_oids.is_empty(),
            definition: TextKind::ViewQuery.of(relation.oid),
        });
    }
}

/// Fills `information_schema.tables`.
pub(super) fn add_standard_table(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if relation.kind.is_table_or_view() {
        let kind = if relation.kind.is_table() { "BASE TABLE" } else { "VIEW" };
        add_row!(rows, {
            table_schema: relation.schema(),
            table_name: relation.name(),
            table_type: if relation.is_temporary() { "LOCAL TEMPORARY" } else { kind },
            is_insertable_into: is_updatable(catalog, relation),
        });
    }
}

/// Fills `information_schema.views`.
pub(super) fn add_standard_view(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if relation.kind == RelationKind::View {
        let options = catalog.list_options(relation);
        let check = options.iter().find_map(|option| option.strip_prefix("check_option="));
        let accepts_writes = is_updatable(catalog, relation);
        let triggers = catalog.list_triggers(relation);
        let replacing = triggers.iter().filter(|trigger| trigger.timing == "INSTEAD OF");
        let replaced: Vec<_> = replacing.flat_map(|trigger| trigger.list_events()).collect();
        add_row!(rows, {
            table_schema: relation.schema(),
            table_name: relation.name(),
            view_definition: TextKind::ViewQuery.of(relation.oid),
            check_option: check.unwrap_or("none").to_uppercase(),
            is_updatable: accepts_writes,
            is_insertable_into: accepts_writes,
            is_trigger_updatable: replaced.contains(&"UPDATE"),
            is_trigger_deletable: replaced.contains(&"DELETE"),
            is_trigger_insertable_into: replaced.contains(&"INSERT"),
        });
    }
}
