//! The rows that describe publications other than `supabase_realtime`.

use crate::model::inert_publications::PublicationMembership;
use crate::model::{AnnotationKind, ObjectName};
use crate::syntax::options::parse_switch;
use crate::system_catalog::objects::{
    RelationEntry, RelationKind, derive_oid, find_publication_oid,
};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, build_vector};
use crate::system_catalog::snapshot::CatalogSnapshot;

fn find_option<'c>(
    catalog: &'c CatalogSnapshot,
    publication: &ObjectName,
    name: &str,
) -> Option<&'c str> {
    let options = catalog.identities.list_values(publication, AnnotationKind::Options);
    options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
}

/// Whether a publication lists partitioned tables instead of their partitions.
fn is_via_root(catalog: &CatalogSnapshot, publication: &ObjectName) -> bool {
    find_option(catalog, publication, "publish_via_partition_root").and_then(parse_switch)
        == Some(true)
}

fn find_membership(
    catalog: &CatalogSnapshot,
    table: &RelationEntry,
    publication: &str,
) -> Option<PublicationMembership> {
    let memberships = catalog.identities.list_memberships(&ObjectName::Relation(table.key.clone()));
    memberships.into_iter().find(|it| it.publication == publication)
}

/// Adds to `pg_publication`.
pub(super) fn add_publications(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, object) in catalog.identities.list_inert_publications() {
        let operations = find_option(catalog, object, "publish");
        let publishes = |operation: &str| operations.is_none_or(|it| it.contains(operation));
        add_row!(rows, {
            oid: find_publication_oid(name),
            pubname: name,
            puballtables: catalog.identities.publishes_all_tables(object),
            pubinsert: publishes("insert"),
            pubupdate: publishes("update"),
            pubdelete: publishes("delete"),
            pubtruncate: publishes("truncate"),
            pubviaroot: is_via_root(catalog, object),
        });
    }
}

/// Adds to `pg_publication_namespace`.
pub(super) fn add_schemas(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, object) in catalog.identities.list_inert_publications() {
        for schema in catalog.identities.list_values(object, AnnotationKind::Schemas) {
            add_row!(rows, {
                oid: derive_oid(&["published schema", schema, name]),
                pnpubid: find_publication_oid(name),
                pnnspid: catalog.find_schema_oid(schema),
            });
        }
    }
}

/// Adds to `pg_publication_rel`.
pub(super) fn add_memberships(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for (name, _) in catalog.identities.list_inert_publications() {
        let Some(membership) = find_membership(catalog, relation, name) else { continue };
        let publication = find_publication_oid(name);
        add_row!(rows, {
            oid: derive_oid(&["published table", &relation.oid.to_string(), name]),
            prpubid: publication,
            prrelid: relation.oid,
        });
        if !membership.columns.is_empty() {
            let columns = catalog.list_columns(relation).iter();
            let listed = columns.filter(|column| membership.lists_column(&column.name));
            set_columns!(rows, { prattrs: build_vector(listed.map(|column| column.number)) });
        }
        if !membership.filter.is_empty() {
            set_columns!(rows, { prqual: TextKind::RowFilter.of_part(relation.oid, publication) });
        }
    }
}

/// Adds to `pg_publication_tables`.
pub(super) fn add_table(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    if !relation.kind.is_table()
        || relation.is_system
        || relation.is_temporary()
        || catalog.is_unlogged(relation)
    {
        return;
    }
    for (name, object) in catalog.identities.list_inert_publications() {
        let schemas = catalog.identities.list_values(object, AnnotationKind::Schemas);
        let includes = |table: &RelationEntry| {
            catalog.identities.publishes_all_tables(object)
                || schemas.contains(&table.key.schema)
                || find_membership(catalog, table, name).is_some()
        };
        let includes_parent = relation.is_partition() && includes(catalog.find_root(relation));
        let is_listed = if is_via_root(catalog, object) {
            includes(relation) && !includes_parent
        } else {
            relation.kind == RelationKind::Table && (includes(relation) || includes_parent)
        };
        if !is_listed {
            continue;
        }
        let membership = find_membership(catalog, relation, name);
        let mut names: Vec<_> = catalog.list_columns(relation).iter().map(|it| &it.name).collect();
        if let Some(membership) = &membership
            && !membership.columns.is_empty()
        {
            names.retain(|column| membership.lists_column(column));
        }
        add_row!(rows, {
            pubname: name,
            schemaname: relation.schema(),
            tablename: relation.name(),
            attnames: names,
        });
        // Publishing the schema overrides the filter of a table.
        if membership.is_some_and(|it| !it.filter.is_empty())
            && !schemas.contains(&relation.key.schema)
        {
            let filter = TextKind::RowFilter.of_part(relation.oid, find_publication_oid(name));
            set_columns!(rows, { rowfilter: filter });
        }
    }
}
