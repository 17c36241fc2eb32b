//! The rows that describe foreign servers and their wrappers.

use crate::model::{AnnotationKind, ObjectName, ObjectPart};
use crate::system_catalog::row_set::{RowSet, RowSubject};
use crate::system_catalog::snapshot::CatalogSnapshot;

fn find_wrapper<'c>(catalog: &'c CatalogSnapshot, server: &ObjectName) -> Option<&'c String> {
    catalog.identities.find_annotation(server, &ObjectPart::WHOLE, AnnotationKind::Wrapper)?.first()
}

/// Fills `pg_foreign_data_wrapper`.
pub(super) fn add_wrappers(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for object in catalog.identities.names() {
        if let ObjectName::ForeignWrapper(name) = object {
            let oid = catalog.identities.find_id(object, &ObjectPart::WHOLE);
            add_row!(rows, { oid: oid, fdwname: name });
        }
    }
}

/// Fills `pg_foreign_server`.
pub(super) fn add_servers(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let find_oid = |object: &ObjectName| catalog.identities.find_id(object, &ObjectPart::WHOLE);
    for object in catalog.identities.names() {
        if let ObjectName::ForeignServer(name) = object {
            let wrapper = find_wrapper(catalog, object).cloned().map(ObjectName::ForeignWrapper);
            let wrapper = wrapper.as_ref().and_then(find_oid);
            add_row!(rows, { oid: find_oid(object), srvname: name, srvfdw: wrapper });
        }
    }
}

/// Fills `information_schema.foreign_data_wrappers`.
pub(super) fn add_standard_wrappers(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    rows.subject = RowSubject::OwnerOnly;
    for object in catalog.identities.names() {
        if let ObjectName::ForeignWrapper(name) = object {
            add_row!(rows, { foreign_data_wrapper_name: name });
        }
    }
}

/// Fills `information_schema.foreign_servers`.
pub(super) fn add_standard_servers(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    rows.subject = RowSubject::OwnerOnly;
    for object in catalog.identities.names() {
        if let ObjectName::ForeignServer(name) = object {
            let wrapper = find_wrapper(catalog, object);
            add_row!(rows, { foreign_server_name: name, foreign_data_wrapper_name: wrapper });
        }
    }
}
