//! The rows that describe the database: schemas, extensions, comments and publications.

use super::inert_publications;
use crate::model::extensions::QUEUE_EXTENSION;
use crate::model::publications::PUBLICATION;
use crate::model::{AnnotationKind, ObjectName};
use crate::system_catalog::declarations::find_class_oid;
use crate::system_catalog::objects::{
    RelationEntry, derive_oid, find_bundled_version, find_extension_oid, find_extension_version,
    find_publication_oid, print_acl, print_owned_acl,
};
use crate::system_catalog::row_set::{RowSet, RowSubject};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// Fills `pg_database`.
pub(super) fn add_database(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let database = ObjectName::of_database();
    let grants = catalog.list_annotated_grants(&database, AnnotationKind::DatabasePrivileges);
    add_row!(rows, { datacl: print_acl(&grants) });
}

/// Fills `pg_namespace`.
pub(super) fn add_namespaces(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, oid) in catalog.schemas() {
        let acl =
            print_owned_acl(catalog.find_schema_owner(name), &catalog.list_schema_grants(name));
        let owner = catalog.find_role_oid(catalog.find_schema_owner(name));
        add_row!(rows, { oid: *oid, nspname: name, nspowner: owner, nspacl: acl });
    }
}

/// Fills `information_schema.schemata`.
pub(super) fn add_standard_schemas(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, oid) in catalog.schemas() {
        rows.subject = RowSubject::Schema(*oid);
        add_row!(rows, { schema_name: name, schema_owner: catalog.find_schema_owner(name) });
    }
}

/// Whether PostgreSQL can move the extension to another schema. `None` if that is unknown.
fn is_relocatable(extension: &str) -> Option<bool> {
    match extension {
        "pg_cron" | "pg_net" | "pgjwt" | "plpgsql" | "supabase_vault" | QUEUE_EXTENSION => {
            Some(false)
        }
        "vector" => Some(true),
        _ => find_bundled_version(extension).is_some().then_some(true),
    }
}

/// Fills `pg_extension`.
pub(super) fn add_extensions(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for name in catalog.list_extensions() {
        add_row!(rows, {
            oid: find_extension_oid(name),
            extname: name,
            extrelocatable: is_relocatable(name),
            extversion: catalog.find_installed_version(name),
            extnamespace: catalog.find_schema_oid(catalog.find_extension_schema(name)),
        });
    }
}

/// Fills `pg_available_extensions`.
pub(super) fn add_available_extensions(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let installed = catalog.list_extensions();
    for name in catalog.list_available_extensions() {
        add_row!(rows, { name: name, default_version: find_extension_version(name) });
        if installed.contains(name) {
            // Null would mean that it is not installed.
            let version = catalog.find_installed_version(name).unwrap_or("unknown");
            set_columns!(rows, { installed_version: version });
        }
    }
}

/// Fills `pg_available_extension_versions`.
pub(super) fn add_extension_versions(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let installed = catalog.list_extensions();
    for name in catalog.list_available_extensions() {
        add_row!(rows, {
            name: name,
            version: catalog.find_installed_version(name),
            installed: installed.contains(name),
            relocatable: is_relocatable(name),
        });
    }
}

/// Fills `pg_description`.
pub(super) fn add_comments(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let roles = find_class_oid("pg_authid");
    for (object, comment) in catalog.comments().iter().filter(|(it, _)| it.class != roles) {
        add_row!(rows, {
            objoid: object.oid,
            classoid: object.class,
            objsubid: object.column,
            description: comment,
        });
    }
}

/// Fills `pg_shdescription`.
pub(super) fn add_role_comments(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let roles = find_class_oid("pg_authid");
    for (object, comment) in catalog.comments().iter().filter(|(it, _)| it.class == roles) {
        add_row!(rows, { objoid: object.oid, classoid: object.class, description: comment });
    }
}

/// Fills `pg_publication`.
pub(super) fn add_publication(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let publication = &catalog.model.publication;
    add_row!(rows, {
        oid: find_publication_oid(PUBLICATION),
        pubname: PUBLICATION,
        puballtables: publication.has_all_tables,
        pubinsert: !publication.withheld.contains(&"insert"),
        pubupdate: !publication.withheld.contains(&"update"),
        pubdelete: !publication.withheld.contains(&"delete"),
        pubtruncate: publication.withheld.is_empty(),
    });
    inert_publications::add_publications(catalog, rows);
}

/// Fills `pg_publication_namespace`.
pub(super) fn add_published_schemas(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for schema in &catalog.model.publication.schemas {
        add_row!(rows, {
            oid: derive_oid(&["published schema", schema]),
            pnpubid: find_publication_oid(PUBLICATION),
            pnnspid: catalog.find_schema_oid(schema),
        });
    }
    inert_publications::add_schemas(catalog, rows);
}

/// Fills `pg_publication_rel`.
pub(super) fn add_publication_member(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if catalog.find_table(relation).is_some_and(|table| table.is_published) {
        add_row!(rows, {
            oid: derive_oid(&["published table", &relation.oid.to_string()]),
            prpubid: find_publication_oid(PUBLICATION),
            prrelid: relation.oid,
        });
    }
    inert_publications::add_memberships(catalog, relation, rows);
}

/// Fills `pg_publication_tables`.
pub(super) fn add_published_table(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if relation.kind.is_table()
        && !relation.is_system
        && !relation.is_temporary()
        && catalog.model.is_published(&relation.key)
    {
        let names: Vec<_> = catalog.list_columns(relation).iter().map(|it| &it.name).collect();
        add_row!(rows, {
            pubname: PUBLICATION,
            schemaname: relation.schema(),
            tablename: relation.name(),
            attnames: names,
        });
    }
    inert_publications::add_table(catalog, relation, rows);
}

/// Fills `pg_timezone_names`. The other columns depend on the time, so each scan computes them.
pub(super) fn add_time_zones(_: &CatalogSnapshot, rows: &mut RowSet) {
    for name in aerodb_sql::SessionZone::list_names() {
        add_row!(rows, { name: name });
    }
}
